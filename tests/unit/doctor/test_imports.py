"""The doctor checks every private name of Airflow that the source uses. ``pytest -s`` prints their number."""

from __future__ import annotations

import ast
import functools
import pkgutil
import re
from pathlib import Path

import airflow
import pytest

import airflow_handoff
from airflow_handoff.compat.versions import IS_LATEST_OR_NEWER, IS_UNTESTED
from airflow_handoff.doctor import imports

pytestmark = [
    pytest.mark.compat,
    pytest.mark.slow,
    pytest.mark.skipif(not IS_LATEST_OR_NEWER, reason="Older versions cannot lose a name"),
]

ROOT = Path(airflow_handoff.__file__).parent
PRIVATE_NAME = re.compile(r"\b_[A-Za-z]\w*")
#: Airflow has these words too, but Handoff means its own, Python's, structlog's or SQLAlchemy's.
COINCIDENCES = {
    *("_T", "_asdict", "_date", "_exit", "_fields", "_link_", "_logger", "_mapping", "_name", "_options"),
    *("_original", "_processors", "_replace"),
}
#: These are used only on Airflow 3.1.
OLD_NAMES = {"_get_response", "_is_sensor"}


@functools.cache
def parse_sources():
    # A wheel also has copies of the SDKs, which do not use Airflow.
    paths = (path for path in ROOT.rglob("*.py") if not path.is_relative_to(ROOT / "_sdk"))
    return {str(path.relative_to(ROOT)): ast.parse(path.read_bytes()) for path in paths}


@functools.cache
def read_airflow_source():
    """Return the code of Airflow, and of the providers whose classes Handoff extends."""
    folders = {*airflow.__path__, *pkgutil.resolve_name("airflow.sdk").__path__}
    paths = {
        path for folder in folders for path in Path(folder).rglob("*.py") if "providers" not in path.parts
    }
    for provider in ("smtp", "standard"):
        paths.update(Path(pkgutil.resolve_name(f"airflow.providers.{provider}").__path__[0]).rglob("*.py"))
    return "\n".join(path.read_text(encoding="utf-8") for path in paths)


def list_class_members(node):
    for statement in node.body:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            yield statement.name
        elif isinstance(statement, ast.Assign | ast.AnnAssign):
            names = (name for name in ast.walk(statement) if isinstance(name, ast.Name))
            yield from (name.id for name in names if isinstance(name.ctx, ast.Store))


def find_foreign_names(tree):
    """Return the strings of a module, and the members that it uses but does not define, or the reverse."""
    foreign, defined, assigned, read = set(), set(), set(), set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") in ("self", "cls"):
            (assigned if isinstance(node.ctx, ast.Store) else read).add(node.attr)
        elif isinstance(node, ast.Attribute):
            foreign.add(node.attr)
        elif isinstance(node, ast.Constant | ast.keyword):
            foreign.add(node.arg if isinstance(node, ast.keyword) else node.value)
        elif isinstance(node, ast.ClassDef):
            defined.update(list_class_members(node))
    return foreign | (read - assigned - defined) | (defined - read - assigned)


def find_compared_class_names(tree):
    for node in ast.walk(tree):
        if isinstance(node, ast.Compare) and getattr(node.left, "attr", None) == "__name__":
            yield from (part.value for part in ast.walk(node) if isinstance(part, ast.Constant))


@functools.cache
def find_used_names():
    """Return a file that uses each name. The classes of messages are named by the supervisor's schema."""
    from airflow.sdk.execution_time import comms

    source = read_airflow_source()
    private_names = set(PRIVATE_NAME.findall(source)) - COINCIDENCES - OLD_NAMES
    class_names = set(re.findall(r"^class (\w+)", source, re.MULTILINE)) - set(vars(comms))
    return {
        name: path
        for path, tree in parse_sources().items()
        for name in (find_foreign_names(tree) & private_names)
        | (set(find_compared_class_names(tree)) & class_names)
    }


def list_checked_names():
    return {name for names in imports.load_private_names().values() for name in names}


@pytest.mark.skipif(IS_UNTESTED, reason="A later Airflow has other coincidences")
def test_doctor_checks_every_private_name():
    unlisted = {name: path for name, path in find_used_names().items() if name not in list_checked_names()}
    assert unlisted == {}, "Use a public name, or add these to _airflow/private_names.yaml."
    counts = len(list_checked_names()), len(imports._collect_required_imports())
    print("{} private members, and {} imported names".format(*counts))  # noqa: T201


def test_every_listed_name_is_used():
    words = set(re.findall(r"\w+", " ".join(path.read_text(encoding="utf-8") for path in ROOT.rglob("*.py"))))
    words |= {"_post_execute_hook"}  # It is built from the name of the option.
    assert list_checked_names() - words == set(), "Remove these from _airflow/private_names.yaml."


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("task._new", "_new"),
        ("getattr(task, '_new', None)", "_new"),
        ("task.get(_new=1)", "_new"),
        ("class Task(Base):\n    def _new(self): ...", "_new"),
        ("class Task(Base):\n    _new = True", "_new"),
        ("class Task(Base):\n    def run(self): self._new()", "_new"),
    ],
)
def test_each_kind_of_use_is_found(source, name):
    assert name in find_foreign_names(ast.parse(source))


def test_doctor_reports_only_a_name_that_is_gone(monkeypatch):
    assert list(imports.check_imports()) == []
    names = {"airflow.sdk.bases.operator": ["_pre_execute_hook", "_gone"], "airflow.gone.module": ["_too"]}
    monkeypatch.setattr(imports, "load_private_names", lambda: names)
    assert [(finding.level, finding.subject) for finding in imports.check_imports()] == [
        ("error", "airflow.sdk.bases.operator._gone"),
        ("error", "airflow.gone.module._too"),
    ]


def test_doctor_reports_an_import_that_has_a_fallback(monkeypatch):
    """Handoff would otherwise continue with the class that is never raised."""
    monkeypatch.delattr("airflow.sdk.exceptions.AirflowSecretsBackendAccessDenied")
    (finding,) = imports.check_imports()
    assert finding.subject == "airflow.sdk.exceptions.AirflowSecretsBackendAccessDenied"
