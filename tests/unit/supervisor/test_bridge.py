"""Programs that run inside a Python task."""

from __future__ import annotations

import json
import logging
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import structlog
from airflow.sdk.bases.xcom import BaseXCom
from airflow.sdk.execution_time import comms, task_runner, xcom  # noqa: F401 - before a backend is configured

from airflow_handoff._supervisor.bridge import TaskBridge
from airflow_handoff.compat.envelopes import import_serde

pytestmark = pytest.mark.compat

KEPT = {"s3://one": [1, 2], "s3://two": "two"}
TASK = {"dag_id": "d", "run_id": "r", "task_id": "t"}
TI = SimpleNamespace(**TASK, id="id", map_index=-1, region_id=None)
DECIMAL = {"__classname__": "decimal.Decimal", "__version__": 1, "__data__": "0.10000000000000000001"}
#: A class that is not on the allow list.
ORDER = {"__classname__": "shop.Order", "__version__": 3, "__data__": {"total": DECIMAL}}
ORDERS = {"__classname__": "builtins.tuple", "__version__": 1, "__data__": [ORDER]}


class Elsewhere(BaseXCom):
    """An XCom backend that stores a reference in the database."""

    @staticmethod
    def deserialize_value(result: Any) -> Any:
        """Fetch the value."""
        return KEPT[result.value]


@pytest.fixture
def connect(monkeypatch):
    """Return a function that gives the task a supervisor with these replies, and returns its requests."""

    def install(*replies):
        remaining = list(replies)
        requests = []

        def send(request):
            requests.append(request)
            return remaining.pop(0)

        monkeypatch.setattr(task_runner, "SUPERVISOR_COMMS", SimpleNamespace(send=send), raising=False)
        return requests

    return install


@pytest.fixture
def files(monkeypatch, tmp_path):
    """The folder in which common.io's backend stores every value."""
    from airflow.providers.common.io.xcom import backend

    monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", f"{backend.__name__}.XComObjectStorageBackend")
    monkeypatch.setenv("AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_PATH", f"file://{tmp_path}")
    monkeypatch.setenv("AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_THRESHOLD", "0")
    yield tmp_path
    for member in vars(backend).values():
        if hasattr(member, "cache_clear"):
            member.cache_clear()


def send_request(request):
    return TaskBridge(TI, dag_run=None).answer_request(request, 1, None)


@pytest.mark.parametrize(
    ("message", "reply", "value"),
    [
        (comms.GetXCom(key="k", **TASK), comms.XComResult(key="k", value="s3://one"), [1, 2]),
        (comms.GetXCom(key="k", map_index=0, **TASK), comms.XComResult(key="k", value=None), None),
        (
            comms.GetXComSequenceItem(key="k", offset=0, **TASK),
            comms.XComSequenceIndexResult(root="s3://two"),
            "two",
        ),
        (
            comms.GetXComSequenceSlice(key="k", start=None, stop=None, step=None, **TASK),
            comms.XComSequenceSliceResult(root=["s3://one", "s3://two"]),
            [[1, 2], "two"],
        ),
        (comms.GetVariable(key="k"), comms.VariableResult(key="k", value="s3://one"), "s3://one"),
    ],
)
def test_xcom_backend_is_resolved(message, reply, value, connect, monkeypatch):
    monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", f"{__name__}.Elsewhere")
    connect(reply)
    body = send_request(message).body
    assert body["root" if "root" in body else "value"] == value


@pytest.mark.parametrize("key", ["return_value", "totals"])
@pytest.mark.parametrize("value", [{"total": DECIMAL}, [ORDER, ORDERS], "plain"])
def test_backend_stores_every_value_of_a_program(key, value, connect, files):
    requests = connect(None)
    assert send_request(comms.SetXCom(key=key, value=value, **TASK)).error is None
    stored = Path(requests[0].value.removeprefix("file://"))
    assert stored.is_relative_to(files)
    assert json.dumps(DECIMAL) in stored.read_text() or json.loads(stored.read_text()) == "plain"
    with pytest.raises(ImportError, match="allow list"):
        import_serde().deserialize(ORDER)


def test_decimal_returns_from_the_backend_with_all_digits(connect, files):
    requests = connect(None)
    send_request(comms.SetXCom(key="k", value={"total": DECIMAL}, **TASK))
    connect(comms.XComResult(key="k", value=requests[0].value))
    assert send_request(comms.GetXCom(key="k", **TASK)).body["value"] == {"total": DECIMAL}


def test_nothing_is_stored_if_the_backend_fails(connect, files):
    (files / "d").touch()  # The backend needs a folder of this name.
    requests = connect()
    reply = send_request(comms.SetXCom(key="k", value=DECIMAL, **TASK))
    assert "XComObjectStorageBackend cannot store the XCom 'k'" in reply.error["detail"]["message"]
    assert requests == []


def test_records_below_the_level_of_the_task_are_logged():
    with structlog.testing.capture_logs() as records:
        TaskBridge(TI, dag_run=None).log_message(logging.DEBUG, "100%s", {"rows": 3})
    assert records == [{"event": "100%s", "rows": 3, "log_level": "debug"}]


@pytest.mark.parametrize("has_backend", [False, True])
def test_slice_in_reply_to_a_pull_is_the_list_of_a_mapped_task(has_backend, connect, monkeypatch):
    """Airflow 3.5 replies in this way. Stubs share the code."""
    stored = list(KEPT.values())
    if has_backend:
        monkeypatch.setenv("AIRFLOW__CORE__XCOM_BACKEND", f"{__name__}.Elsewhere")
        stored = list(KEPT)
    connect(*[comms.XComSequenceSliceResult(root=stored)] * 2)
    body = send_request(comms.GetXCom(key="k", **TASK)).body
    assert body == {"type": "XComResult", "key": "k", "value": [[1, 2], "two"]}


@pytest.mark.parametrize("earlier_replies", [[], [comms.XComResult(key="k", value=None)]])
@pytest.mark.parametrize("reply", [None, comms.OKResponse(ok=True)])
def test_unknown_reply_to_a_pull_is_an_error(earlier_replies, reply, connect):
    connect(*earlier_replies, reply)
    result = send_request(comms.GetXCom(key="k", **TASK))
    assert result.body is None
    assert "Upgrade Handoff" in result.error["detail"]["message"]
