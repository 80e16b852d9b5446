"""Test parsing native Dags with Airflow's Dag processor."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from airflow_handoff._utils.sdk_path import python_sdk_path

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
processor = pytest.importorskip("airflow.dag_processing.lang_sdk_processor", reason="Airflow 3.4 parses them")

SALES = """
from airflow_handoff_sdk import dag, task

@dag(schedule="@daily", start_date="2026-01-01")
def sales():
    @task
    def load(): ...
    load()

{call}
"""
TASKS = """
from airflow_handoff_sdk import task

@task("sales", "load")
def load(): ...
"""


@pytest.fixture
def parsed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Any:
    """Pack a program, and have it parsed as a Dag processor does; one coordinator has a folder of its own."""
    from airflow.sdk.execution_time.coordinator import reset_coordinator_manager

    folder = tmp_path / "dags"
    folder.mkdir()
    classpath = "airflow.dag_processing.bundles.local.LocalDagBundle"
    bundle = {"name": "prod", "classpath": classpath, "kwargs": {"path": str(folder)}}
    name = getattr(request, "param", "ExecutableCoordinator")
    coordinator = {"classpath": f"airflow_handoff.coordinators.{name}"}
    monkeypatch.setenv("AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST", json.dumps([bundle]))
    other = {**coordinator, "kwargs": {"executables_root": [str(tmp_path)]}}
    monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps({"other": other, "programs": coordinator}))
    monkeypatch.setenv("AIRFLOW__SDK__QUEUE_TO_COORDINATOR", json.dumps({"native": "programs"}))
    monkeypatch.setenv("SECRET_OF_THE_WORKER", "1")
    reset_coordinator_manager()

    def parse(source: str) -> Any:
        import structlog

        (tmp_path / "program.py").write_text(source)
        pack = [
            sys.executable,
            "-m",
            "airflow_handoff_sdk.pack",
            tmp_path / "program.py",
            "-o",
            folder / "program",
        ]
        subprocess.run(pack, check=True, env={"PYTHONPATH": str(python_sdk_path())})
        return processor.LangSDKDagFileProcessorProcess.run(
            path=folder / "program",
            bundle_path=folder,
            bundle_name="prod",
            dag_file_rel_path="program",
            logger=structlog.get_logger(),
        )

    yield parse
    reset_coordinator_manager()


@pytest.mark.parametrize("parsed", ["ExecutableCoordinator", "GoCoordinator"], indirect=True)
def test_native_dags_are_parsed(parsed: Any) -> None:
    """The source is included, and tasks default to the coordinator's queue."""
    result = parsed(SALES.format(call="sales()"))
    assert result.import_errors is None
    [found] = result.serialized_dags
    assert (found.dag_id, found.relative_fileloc) == ("sales", "program")
    assert [task["__var"]["queue"] for task in found.data["dag"]["tasks"]] == ["native"]
    assert "def load()" in result.dag_source_codes["sales"].source_code


def test_import_error_has_line_number(parsed: Any) -> None:
    """This includes errors that occur only without the worker's environment."""
    call = (
        "import os\nassert 'SECRET_OF_THE_WORKER' in os.environ or '--comm' not in str(os.sys.argv), 'hidden'"
    )
    reported = parsed(SALES.format(call=f"sales()\n{call}")).import_errors["program"]
    assert "line 12" in reported.splitlines()[1]
    assert reported.endswith("AssertionError: hidden\n")


def test_task_only_bundle_defines_no_dags(parsed: Any, capsys: Any) -> None:
    """The program is not started, because it may not support parse requests."""
    result = parsed(TASKS)
    assert (result.serialized_dags, result.import_errors) == ([], None)
    assert "did not exit" not in capsys.readouterr().out


def test_options_match_airflow_schema() -> None:
    """Each SDK option has the name and type that Airflow stores."""
    from airflow.serialization.json_schema import load_dag_schema_dict

    schema = load_dag_schema_dict()["definitions"]
    kinds = {"text": "string", "texts": "array", "flag": "boolean", "moment": "number", "duration": "number"}
    from airflow.task.trigger_rule import TriggerRule

    offered = yaml.safe_load((ROOT / "sdks" / "dags.yaml").read_text())
    assert set(offered["fragments"]["trigger_rules"]) == {rule.value for rule in TriggerRule}
    for owner, stored in (("dag", "dag"), ("task", "operator")):
        properties = schema[stored]["properties"]
        for name, option in offered[owner].items():
            found = properties[option.get("key", name)]
            if "$ref" in found:
                found = schema[found["$ref"].rpartition("/")[2]]
            assert found["type"] in (kinds.get(option["type"], "number"), "integer"), name


def test_coordinator_class_does_not_depend_on_import_order() -> None:
    """Importing Handoff's class first still gives a subclass of Airflow's, and patches nothing."""
    program = """
from airflow_handoff.coordinators import ExecutableCoordinator
from airflow.sdk.coordinators import executable
from airflow.sdk.execution_time.coordinator import CoordinatorManager

assert issubclass(ExecutableCoordinator, executable.ExecutableCoordinator)
assert CoordinatorManager.get_dag_parsing_coordinator_key.__module__ == CoordinatorManager.__module__
"""
    subprocess.run([sys.executable, "-c", program], check=True)
