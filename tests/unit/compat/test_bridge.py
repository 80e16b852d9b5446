"""Test programs that run inside a Python task."""

from __future__ import annotations

from typing import Any

import pytest
from airflow.sdk.bases.xcom import BaseXCom
from airflow.sdk.execution_time import comms, task_runner, xcom

from airflow_handoff._supervisor.bridge import TaskBridge

KEPT = {"s3://one": [1, 2], "s3://two": "two"}


class Elsewhere(BaseXCom):
    """An XCom backend that stores a reference in the database."""

    @staticmethod
    def deserialize_value(result: Any) -> Any:
        """Fetch the value."""
        return KEPT[result.value]


class Supervisor:
    """A supervisor with a fixed reply."""

    def __init__(self, message: Any) -> None:
        self.message = message

    def send(self, request: Any) -> Any:
        """Return the reply."""
        return self.message


@pytest.mark.parametrize(
    ("message", "field", "value"),
    [
        (comms.XComResult(key="k", value="s3://one"), "value", [1, 2]),
        (comms.XComResult(key="k", value=None), "value", None),
        (comms.XComSequenceIndexResult(root="s3://two"), "root", "two"),
        (comms.XComSequenceSliceResult(root=["s3://one", "s3://two"]), "root", [[1, 2], "two"]),
        (comms.VariableResult(key="k", value="s3://one"), "value", "s3://one"),
    ],
)
def test_xcom_backend_is_resolved(
    message: Any, field: str, value: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The Python task reads the value for the program."""
    monkeypatch.setattr(xcom, "XCom", Elsewhere)
    monkeypatch.setattr(task_runner, "SUPERVISOR_COMMS", Supervisor(message), raising=False)
    request = comms.GetXCom(key="k", dag_id="d", run_id="r", task_id="t")
    assert TaskBridge(ti=None, dag_run=None).answer_request(request, 1, None).body[field] == value
