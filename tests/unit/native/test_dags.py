"""Validation and normalization of the Dags that a program reports."""

from __future__ import annotations

import json
from typing import Any

import pytest
from airflow.sdk import DAG, Asset, BaseOperator
from tests.runtimes.native import entry

pytest.importorskip("airflow.dag_processing.lang_sdk_processor", reason="Requires Airflow 3.4")

POLICY = {
    "subject": "Publish?",
    "assigned_users": ["alice", "bob", "carol"],
    "required_approvals": 2,
    "response_timeout": 7200,
    "remind_after": 600,
    "params": {"amount": {"default": 1, "type": "integer"}},
    "escalation": [{"after": 3600, "notifiers": [{"type": "webhook"}]}],
    "notifiers": [{"type": "email", "shared": "team@example.org"}],
}


def sample(schedule: Any = "0 6 * * *", **options: Any) -> dict[str, Any]:
    """Return the entry for a Dag with two tasks."""
    with DAG("sales", schedule=schedule, tags=["finance"]) as dag:
        BaseOperator(task_id="approve") >> BaseOperator(task_id="publish", **options)
    return entry(dag, location="main.go:12")


def edited(value: Any, old: str, new: str) -> Any:
    """Replace text anywhere in a JSON value."""
    assert old in json.dumps(value)
    return json.loads(json.dumps(value).replace(old, new))


def finalize(*entries: Any) -> dict[str, Any]:
    """Process a parse result."""
    from airflow_handoff._native.dags import finalize_result

    return finalize_result({"serialized_dags": entries}, "program")


@pytest.mark.parametrize(
    ("old", "new", "fact"),
    [
        ("0 6 * * *", "6 30 * * *", "6 30 * * *"),
        ("0 6 * * *", "every day at six am", "every day at six am"),
        ('"publish"', '"pub lish"', "pub lish"),
        ("finance", "x" * 101, "100"),
        ('"required_approvals": 2', '"required_approvals": 4', "4"),
        ("required_approvals", "required_aprovals", "required_aprovals"),
        ('"type": "email"', '"type": "mail"', "'email'"),
        ('"remind_after": 600', '"distinct_from": ["missing"]', "missing"),
    ],
)
def test_invalid_dag_is_an_import_error(old: str, new: str, fact: str) -> None:
    """The error has the source location, and the program's other Dags are still imported."""
    valid = {**sample(), "approvals": {"approve": POLICY}}
    result = finalize(edited(valid, old, new), valid)
    assert len(result["serialized_dags"]) == 1, result["import_errors"]
    assert result["import_errors"]["program"].startswith("main.go:12: Dag 'sales'")
    assert fact in result["import_errors"]["program"]


def test_approval_is_serialized_as_the_python_operator() -> None:
    """It has the marker for Handoff's plugin, and parsing again does not create a new Dag version."""
    first, second = (finalize({**sample(), "approvals": {"approve": POLICY}}) for _ in range(2))
    task = first["serialized_dags"][0]["data"]["dag"]["tasks"][0]["__var"]
    assert (task["task_type"], task["_can_skip_downstream"]) == ("ApprovalOperator", True)
    assert "approval_key" in task["template_fields"]
    assert first == second
    assert " at 0x" not in json.dumps(first)


def test_asset_uris_are_normalized(stage: Any) -> None:
    """Schedules, outlets, dependencies and emitted events use the same URI as a Python Dag."""
    raw = "s3://books/ledger/"
    asset = Asset(name="ledger", uri=raw)
    expected = sample([asset], outlets=[asset])
    assert finalize(edited(expected, asset.uri, raw))["serialized_dags"] == [{"data": expected["data"]}]
    key = {"name": "ledger", "uri": raw}
    outlets = {"task_outlets": [{**key, "type": "Asset"}], "outlet_events": [{"dest_asset_key": key}]}
    stage.script(f"ask('SucceedTask', end_date=NOW, **{outlets!r})")
    (body,) = stage.api.bodies("/state")
    assert body["task_outlets"][0]["uri"] == body["outlet_events"][0]["dest_asset_key"]["uri"] == asset.uri


def test_local_dates_use_the_dag_timezone() -> None:
    """Midnight in Berlin is one hour before midnight UTC in January."""
    dag = {**sample(), "local_dates": ["start_date"]}
    dag["data"]["dag"].update(timezone="Europe/Berlin", start_date=1798761600.0)
    assert finalize(dag)["serialized_dags"][0]["data"]["dag"]["start_date"] == 1798761600 - 3600


def test_only_a_teardown_can_fail_the_run_by_its_flag() -> None:
    """Python raises an error for the same task."""
    entry = sample()
    entry["data"]["dag"]["tasks"][0]["__var"]["on_failure_fail_dagrun"] = True
    assert "is not a teardown task" in "".join(finalize(entry)["import_errors"].values())
