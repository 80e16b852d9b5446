"""Test the coordinators' dependencies on Airflow."""

from __future__ import annotations

import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.exceptions import EnvironmentUnfit

needs_33 = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")

WATCH = """
import sys, pathlib, pytest
sys.path.insert(0, sys.argv[1])
import conftest
with pytest.MonkeyPatch.context() as patch:
    stage = conftest.Stage(pathlib.Path(sys.argv[2]), patch)
    result = stage.script("say('ran'); succeed()")
assert result.state == "success" and "ran" in result.lines(), result.text
theirs = {name for name in sys.modules if name.startswith("airflow.sdk.coordinators")}
# Airflow 3.4's own task runner asks there who parses a Dag's file.
assert theirs <= {"airflow.sdk.coordinators", "airflow.sdk.coordinators._dag_importer"}, theirs
print("never imported")
"""


@pytest.mark.slow
@needs_33
def test_no_code_of_airflows_own_coordinators_runs(tmp_path: Path) -> None:
    """A whole task runs and none of the coordinators in ``airflow.sdk.coordinators`` was even imported."""
    done = subprocess.run(
        [sys.executable, "-c", WATCH, str(Path(__file__).parent), str(tmp_path)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert "never imported" in done.stdout, done.stderr


@pytest.mark.skipif(HAS_COORDINATORS, reason="this Airflow has coordinators")
@pytest.mark.parametrize(
    "name", ["ExecutableCoordinator", "JavaCoordinator", "NodeCoordinator", "PythonCoordinator"]
)
@pytest.mark.compat
def test_older_airflow_error(name: str) -> None:
    """On 3.1 and 3.2, the error names the required version and the alternative."""
    import importlib

    coordinator = getattr(importlib.import_module("airflow_handoff.coordinators"), name)()
    with pytest.raises(EnvironmentUnfit, match=r"3\.3 .* 3\.[12] .*ExternalRuntimeOperator"):
        coordinator.execute_task(what=None, dag_rel_path="", bundle_info=None, client=None)


@needs_33
def test_concurrent_tasks(stage: Any) -> None:
    """One coordinator runs tasks in several threads at once, each with its own result."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    path = stage.folder / "many.py"
    path.write_text(stage.runtime + "say('hello from ' + ti['task_id']); succeed()")

    class Many(SubprocessCoordinator):
        """Runs the same script for every task."""

        def launch(self, what: Any, **kwargs: Any) -> Launch:
            """Run it."""
            return Launch(command=[sys.executable, str(path)])

    coordinator = Many()
    results: dict[str, Any] = {}

    def one(name: str) -> None:
        results[name] = stage.run(coordinator, task_id=name)

    threads = [threading.Thread(target=one, args=(f"t{n}",)) for n in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert all(f"hello from {name}" in result.lines() for name, result in results.items())
    assert len(results) == 6
    assert stage.api.states == ["success"] * 6


@needs_33
def test_future_airflow_arguments_are_accepted(stage: Any) -> None:
    """Keywords that a later Airflow passes to ``execute_task`` reach ``launch`` and break nothing."""
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.launch import Launch

    path = stage.folder / "next.py"
    path.write_text(stage.runtime + "succeed()")
    seen: dict[str, Any] = {}

    class Next(SubprocessCoordinator):
        """Simulates a call from a future Airflow."""

        def launch(self, what: Any, **kwargs: Any) -> Launch:
            """Record the arguments."""
            seen.update(kwargs)
            return Launch(command=[sys.executable, str(path)])

        def execute_task(self, **kwargs: Any) -> Any:
            """Pass an additional argument."""
            return super().execute_task(**kwargs, task_handler_bundle_name="handlers")

    assert stage.run(Next()).state == "success"
    assert seen["task_handler_bundle_name"] == "handlers"


@needs_33
def test_closing_the_channel_is_not_a_result(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The program is stopped after Airflow's grace period, and the task fails."""
    from airflow.sdk.execution_time import supervisor

    monkeypatch.setattr(supervisor, "TASK_OVERTIME_THRESHOLD", 0.3)
    result = stage.script("comm.close(); time.sleep(600)", kill_grace=0.2)
    assert result.state == "failed"
    assert "after it had closed its channel" in result.text
    assert "had reported" not in result.text


@needs_33
def test_xcom_values_must_be_json(stage: Any) -> None:
    """Valid values are stored unchanged, and NaN is an error instead of becoming null."""
    result = stage.script("""
        set_xcom(["ü", 1.5, True, {"a": -1}], "all")
        set_xcom(None, "none")
        answer = ask("SetXCom", key="odd", dag_id="d", run_id="r", task_id="t", value=[float("nan")])
        say(str(answer))
        succeed()
    """)
    assert result.state == "success"
    assert stage.api.xcoms == {"all": ["ü", 1.5, True, {"a": -1}], "none": None}
    assert "not JSON compliant" in result.text


@needs_33
def test_sensitive_field_check_is_cached(stage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each field name is checked once per task, not once per line."""
    from collections import Counter

    from airflow.sdk.log import _secrets_masker

    masker = _secrets_masker()
    monkeypatch.setattr(masker, "sensitive_variables_fields", ["pass", "token"])
    decide, asked = type(masker).should_hide_value_for_key, Counter[Any]()

    def counted(self: Any, name: Any) -> bool:
        asked[name] += 1
        return bool(decide(self, name))

    monkeypatch.setattr(type(masker), "should_hide_value_for_key", counted)
    body = "[say('line', passphrase='open sesame', city='Rome') for _ in range(20)]; succeed()"
    result = stage.script(body)
    lines = [(line["passphrase"], line["city"]) for line in result.log if line["event"] == "line"]
    assert lines == [("***", "Rome")] * 20
    assert asked["city"] == 1
    assert "should_hide_value_for_key" not in vars(masker)
    monkeypatch.setattr(masker, "sensitive_variables_fields", ["city"])
    assert '"city":"***"' in stage.script(body).text


@needs_33
@pytest.mark.parametrize("key", ["rows", "missing"])
def test_get_xcom_matches_airflow_handler(stage: Any, key: str) -> None:
    """The shortcut for GetXCom makes the same API call and gives the same reply as Airflow's handler."""
    from types import SimpleNamespace
    from uuid import uuid4

    from airflow.sdk.api.client import Client
    from airflow.sdk.execution_time.comms import GetXCom
    from airflow.sdk.execution_time.request_handlers import handle_get_xcom
    from tests.unit.coordinators.conftest import httpx

    from airflow_handoff._supervisor.task import TaskSupervisor

    urls: list[Any] = []
    transport = httpx.MockTransport(lambda request: urls.append(request.url) or stage.api(request))
    client = Client(base_url="http://api.invalid", token="", transport=transport)
    stage.api.xcoms["rows"] = [{"a": None, "b": 1.5, "c": 2**60}]
    flags = {name: True for name, field in GetXCom.model_fields.items() if field.annotation is bool}
    request = GetXCom(key=key, dag_id="d", run_id="r", task_id="t", map_index=2, **flags)
    assert request.model_fields_set == set(GetXCom.model_fields) - {"type"}
    supervisor = TaskSupervisor(
        Workload(SimpleNamespace(id=uuid4(), map_index=-1), "dag.py", None, client), pid=1
    )
    expected, options = handle_get_xcom(client, request)
    assert supervisor.answer_request(request, 1, None).body == expected.model_dump(**options)
    assert urls[0] == urls[1]
