"""Stub tasks with a custom XCom backend.

``tests/system/programs/test_parity.py`` compares them with Python tasks.
"""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

import psutil
import pytest
from airflow.sdk.execution_time.xcom import BaseXCom  # The first import must not see a test's backend.

from airflow_handoff._schema import keys
from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_TEAM_SECRETS
from airflow_handoff.coordinators.base import DirectCoordinator
from airflow_handoff.wire.requests import SucceedTask

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:This process .* is multi-threaded"),
    pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on"),
]

OBJECT_STORAGE = "airflow.providers.common.io.xcom.backend.XComObjectStorageBackend"
DECIMAL = {"__classname__": "decimal.Decimal", "__version__": 1, "__data__": "0.10000000000000000001"}
#: A dataclass that is defined in a Dag file, and is not on the allow list.
ORDER = {"__classname__": "unusual_prefix_1_dag.Order", "__version__": 3, "__data__": {"total": DECIMAL}}
PAIR = {"__classname__": "builtins.tuple", "__version__": 1, "__data__": [1, 2]}


class Scripted(BaseXCom):
    """A backend that does what the stored value says."""

    @staticmethod
    def serialize_value(value, **where):
        """Mark the value, or fail."""
        if value == "refuse":
            raise PermissionError("the bucket is read-only")
        return f"stored:{value}"

    @staticmethod
    def deserialize_value(result):
        """Use a connection, or fail in some way."""
        from airflow.sdk import Connection

        if result.value == "connect":
            return Connection.get("storage").host
        if result.value == "raise":
            raise PermissionError(f"{Connection.get('storage').password} is wrong")
        if result.value == "exit":
            os._exit(3)
        if result.value == "hang":
            time.sleep(600)
        return f"loaded:{result.value}"

    @classmethod
    def purge(cls, xcom, *args):
        """Fail."""
        raise PermissionError("the bucket is read-only")


@pytest.fixture(autouse=True)
def no_process_is_left():
    """The backend's process ends with the task."""
    before = set(psutil.Process().children())
    yield
    assert set(psutil.Process().children()) <= before


@pytest.fixture
def scripted(stage, monkeypatch):
    """The stage, with the backend ``Scripted``."""
    monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", f"{__name__}.Scripted")
    stage.api.connections["storage"] = {
        "conn_type": "s3", "host": "bucket.example", "password": "only-for-the-backend",
        **dict.fromkeys(("schema", "login", "port", "extra")),
    }  # fmt: skip
    return stage


@pytest.fixture
def files(stage, monkeypatch):
    """The folder in which common.io's backend stores every value."""
    folder = stage.folder / "xcoms"
    monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", OBJECT_STORAGE)
    monkeypatch.setenv("AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_PATH", f"file://{folder}")
    monkeypatch.setenv("AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_THRESHOLD", "0")
    return folder


def offloaded(folder, value):
    """Store a value as the backend does, and return its reference."""
    folder.mkdir(exist_ok=True)
    (folder / "input.json").write_text(json.dumps(value))
    return f"file://{folder}/input.json"


def test_program_reads_and_writes_values_and_the_database_holds_references(stage, files):
    """Classes that the worker cannot import and the digits of decimals survive."""
    value = ["text", DECIMAL, ORDER, None]
    stage.api.xcoms["input"] = offloaded(files, [*value, PAIR])
    result = stage.script(f"""
        assert get_xcom("up", "input") == {[*value, PAIR]}
        where = dict(dag_id="d", run_id="r", task_id="t", map_index=-1)
        ask("SetXCom", key="return_value", value={value}, mapped_length=4, **where)
        succeed()
    """)
    assert result.state == "success", result.text
    stored = Path(stage.api.xcoms["return_value"].removeprefix("file://"))
    assert stored.is_relative_to(files)
    assert json.loads(stored.read_text()) == value


def test_retry_purges_the_values_of_the_previous_attempt(stage, files):
    """The row is deleted too."""
    stage.api.xcoms["old"], stage.api.stale_xcoms = offloaded(files, "stale"), ["old"]
    assert stage.script("succeed()").state == "success"
    assert list(files.iterdir()) == []
    assert [path for method, path, _ in stage.api.calls if method == "DELETE"] == ["/xcoms/d/r/t/old"]


def test_values_of_a_mapped_task_are_loaded(scripted):
    """A missing value stays missing."""
    scripted.api.mapped_xcoms = ["a", None, "b"]
    result = scripted.script('assert get_xcom("up") == ["loaded:a", None, "loaded:b"]; succeed()')
    assert result.state == "success", result.text


def test_backend_can_use_a_connection_from_the_database(scripted):
    """The worker's process has no such access."""
    scripted.api.xcoms["input"] = "connect"
    scripted.script('set_xcom(get_xcom("up", "input")); succeed()')
    assert scripted.api.xcoms["return_value"] == "stored:bucket.example"


@pytest.mark.skipif(not HAS_TEAM_SECRETS, reason="tasks read team secrets from Airflow 3.4.1 on")
def test_backend_uses_the_teams_connection(scripted, monkeypatch):
    """It would otherwise read from the shared bucket."""
    monkeypatch.setenv("AIRFLOW_CONN_STORAGE", "s3://shared")
    monkeypatch.setenv("AIRFLOW_CONN__FINANCE___STORAGE", "s3://finance")
    scripted.api.team_name = "finance"
    scripted.api.xcoms["input"] = "connect"
    scripted.script('set_xcom(get_xcom("up", "input")); succeed()')
    assert scripted.api.xcoms["return_value"] == "stored:finance"


def test_length_is_that_of_the_value_not_of_its_reference(scripted):
    """The backend has replaced the list when Airflow gets it."""
    scripted.script("set_xcom([1, 2]); succeed()")
    assert (scripted.api.xcoms["return_value"], scripted.api.lengths) == ("stored:[1, 2]", [2])


@pytest.mark.parametrize(
    ("stored", "reason"), [("raise", "PermissionError: *** is wrong"), ("exit", "its process exited")]
)
def test_error_while_loading_is_never_replaced_by_the_reference(scripted, stored, reason):
    """The program gets the error, and can send further requests."""
    scripted.api.xcoms.update(input=stored, other="fine")
    result = scripted.script(f"""
        body, error = ask("GetXCom", key="input", dag_id="d", run_id="r", task_id="up", map_index=-1)
        assert body is None and error["detail"]["message"].endswith({reason!r}), error
        assert get_xcom("up", "other") == "loaded:fine"
        succeed()
    """)
    assert result.state == "success", result.text
    (line,) = result.lines("error")
    assert all(fact in line for fact in ("Scripted", "'input'", "'up'", reason))


def test_error_while_storing_fails_the_task(scripted):
    """The SDK cannot push its result."""
    from airflow_handoff.coordinators import PythonCoordinator

    module = scripted.folder / "tasks.py"
    module.write_text("from airflow_handoff_sdk import task\ntask('d', 't')(lambda: 'refuse')")
    result = scripted.run(PythonCoordinator(module=str(module)))
    assert (result.state, scripted.api.xcoms) == ("failed", {})
    assert "the bucket is read-only" in result.text


def test_error_while_clearing_fails_the_task_before_its_code_runs(scripted):
    """A Python task fails too."""
    scripted.api.xcoms["old"], scripted.api.stale_xcoms = "x", ["old"]
    result = scripted.script("set_xcom(1); succeed()")
    assert (result.state, list(scripted.api.xcoms)) == ("failed", ["old"])
    assert "the bucket is read-only" in result.text


def test_heartbeats_and_the_timeout_continue_while_the_backend_hangs(scripted):
    """Otherwise the scheduler would take the task for dead."""
    scripted.impatient(0.2)
    scripted.api.xcoms["input"] = "hang"
    result = scripted.script('get_xcom("up", "input"); succeed()', execution_timeout=2, kill_grace=0.2)
    assert result.state == "failed"
    assert "execution_timeout" in result.text
    calls = [path.rpartition("/")[2] for _, path, _ in scripted.api.calls]
    assert "heartbeat" in calls[calls.index("input") :]


def test_task_that_airflow_terminates_does_not_wait_for_the_backend(scripted):
    """It was cleared or marked during the request."""
    scripted.impatient(0.2)
    scripted.api.xcoms["input"] = "hang"

    def terminate(method, path):
        if path.endswith("/input"):
            scripted.api.refuse["/heartbeat"] = (409, {"reason": "not_running", "current_state": "failed"})

    scripted.api.on_call = terminate
    result = scripted.script('get_xcom("up", "input"); succeed()', kill_grace=0.2)
    assert "success" not in result.api.states
    assert "had not finished" in result.text


def test_internal_keys_bypass_the_backend(scripted):
    """The outcome of an approval does not, because the operator pushes it through the backend."""
    names = [
        "skipmixin_key",
        keys.XCom.ROUTING,
        keys.Call.PARAMS,
        f"{keys.Call.PAST_EVENTS}1",
        keys.XCom.OUTCOME,
    ]
    scripted.script(f"""
        for key in {names}:
            set_xcom("x", key)
            set_xcom(get_xcom("t", key), f"seen_{{key}}")
        succeed()
    """)
    seen = [scripted.api.xcoms[f"seen_{name}"] for name in names]
    assert seen == [*["stored:x"] * 4, "stored:loaded:stored:x"]


def test_program_can_keep_the_references(scripted):
    """Nothing is loaded, stored or purged."""
    scripted.api.xcoms["input"], scripted.api.stale_xcoms = "s3://a", ["old"]
    result = scripted.script('set_xcom(get_xcom("up", "input")); succeed()', use_xcom_backend=False)
    assert (result.state, scripted.api.xcoms["return_value"]) == ("success", "s3://a")


def test_backend_that_cannot_be_imported_is_named(stage, monkeypatch):
    """Nothing is written in its place."""
    monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", "no_such_module.Backend")
    result = stage.script("set_xcom(1)")
    assert (result.state, stage.api.xcoms) == ("failed", {})
    assert "no_such_module.Backend cannot store" in result.text


def test_direct_coordinator_uses_the_backend(scripted):
    """A coordinator that starts no program also stores its XComs in the backend."""

    class Direct(DirectCoordinator):
        def run_task(self, task):
            task.ask("SetXCom", key="k", value=1, dag_id="d", run_id="r", task_id="t", map_index=-1)
            return SucceedTask(end_date=task.details["start_date"])

    assert (scripted.run(Direct()).state, scripted.api.xcoms) == ("success", {"k": "stored:1"})
