"""Import costs, which every Airflow process pays during provider discovery."""

from __future__ import annotations

import json
import subprocess
import sys
from importlib.metadata import distribution

import pytest

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT

pytestmark = pytest.mark.slow

PROBE = """
import json, sys
before = set(sys.modules)
{statement}
print(json.dumps(sorted(set(sys.modules) - before)))
"""


def loaded_by(statement: str, env: dict[str, str] | None = None) -> set[str]:
    """Return the modules that a statement loads in a fresh interpreter."""
    done = subprocess.run(
        [sys.executable, "-c", PROBE.format(statement=statement)],
        capture_output=True,
        text=True,
        check=False,
        env=env,
    )
    assert done.returncode == 0, done.stderr
    return set(json.loads(done.stdout.splitlines()[-1]))


def tops(modules: set[str]) -> set[str]:
    """Return the top-level names that are not in the standard library."""
    return {name.split(".")[0] for name in modules} - sys.stdlib_module_names


def test_the_package_root_imports_nothing():
    """``import airflow_handoff`` loads itself, no Airflow and no third-party module."""
    assert loaded_by("import airflow_handoff") - sys.stdlib_module_names == {"airflow_handoff"}


def test_provider_discovery_imports_nothing():
    """The entry point loads no Airflow, subpackage or third-party module."""
    statement = "from airflow_handoff.get_provider_info import get_provider_info; get_provider_info()"
    modules = loaded_by(statement)
    assert {m for m in modules if m.split(".")[0] not in sys.stdlib_module_names} == {
        "airflow_handoff",
        "airflow_handoff.get_provider_info",
    }


def test_the_plugin_entry_point_is_light():
    """What Airflow loads as our plugin brings no web framework or HTTP client. Airflow itself needs Jinja."""
    entries = [
        e for e in distribution("airflow-provider-handoff").entry_points if e.group == "airflow.plugins"
    ]
    for entry in entries:
        ours = "import airflow.plugins_manager, airflow.listeners, jinja2\n"
        ours += f"before = set(sys.modules)\nimport {entry.module}"
        assert tops(loaded_by(ours)) <= {"airflow_handoff", "airflow"}


def test_cli_help_imports_no_subpackage():
    """It also loads neither Airflow nor optional dependencies."""
    modules = loaded_by(
        "from airflow_handoff.cli import main\ntry: main(['--help'])\nexcept SystemExit: pass"
    )
    assert tops(modules) <= {"airflow_handoff", "click", "_colorama"}
    rooms = {m.split(".")[1] for m in modules if m.startswith("airflow_handoff.")}
    assert rooms <= {"cli", "exceptions", "_utils"}


def test_client_commands_do_not_import_pydantic():
    """That would take a third of the time of ``handoff pending``."""
    assert "pydantic" not in tops(loaded_by("import airflow_handoff.client.cli"))


def test_operators_import_no_web_libraries():
    """Importing the operators loads none of these beyond what Airflow's own ``airflow.sdk`` has loaded."""
    modules = loaded_by(
        "from airflow.sdk import BaseOperator\n"
        "before = set(sys.modules)\n"
        "import airflow_handoff.operators.hitl"
    )
    assert not tops(modules) & {"fastapi", "starlette", "jinja2", "httpx", "itsdangerous", "uvicorn"}
    assert not {m for m in modules if m.startswith(("airflow_handoff.server", "airflow_handoff.client"))}


def test_workers_do_not_load_the_queries():
    """Those import Airflow's database models."""
    modules = loaded_by(
        "from airflow_handoff.operators import callback, conversation, runtime\n"
        "import airflow_handoff.notifications.smtp, airflow_handoff.triggers.hitl"
    )
    store = {name.rpartition(".")[2] for name in modules if name.startswith("airflow_handoff._store.")}
    assert store <= {"sql", "users", "variables"}
    assert "airflow_handoff._schema.entries" not in modules


@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="they load no Airflow: once is enough, with the newest")
@pytest.mark.parametrize(
    "room", ["exceptions", "hitl", "wire", "bundles", "capabilities", "conformance", "_process", "client"]
)
def test_core_subpackages_do_not_import_airflow(room):
    """Hooks and SDK authors use them without Airflow."""
    statement = (
        "import pkgutil, importlib\n"
        f"room = importlib.import_module('airflow_handoff.{room}')\n"
        "for found in pkgutil.walk_packages(getattr(room, '__path__', []), room.__name__ + '.'):\n"
        "    if not found.name.endswith('__main__'): importlib.import_module(found.name)"
    )
    loaded = tops(loaded_by(statement))
    assert "airflow" not in loaded
    optional = {"httpx", "rich", "jinja2", "itsdangerous", "fastapi"}
    assert room == "client" or not loaded & optional


def test_pytest_plugin_imports_lazily():
    """The pytest plugin loads neither Airflow nor pydantic before a fixture is used."""
    modules = loaded_by("import pytest\nbefore = set(sys.modules)\nimport airflow_handoff.testing.plugin")
    assert tops(modules) <= {"airflow_handoff"}
    assert {name for name in modules if name.startswith("airflow_handoff.")} == {
        "airflow_handoff.testing",
        "airflow_handoff.testing.inherited",
        "airflow_handoff.testing.plugin",
    }


def test_the_decorators_cost_parsing_nothing():
    """Airflow knows them by name; their module is imported when a Dag first uses one."""
    loaded = loaded_by("from airflow.sdk import DAG, dag, task")
    assert not {name for name in loaded if name.startswith("airflow_handoff.decorators")}
    assert not {name for name in loaded if name.startswith("airflow_handoff.operators")}
