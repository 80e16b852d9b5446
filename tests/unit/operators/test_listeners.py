"""``hitl_summary``, which listeners such as the OpenLineage provider send as JSON."""

from __future__ import annotations

import json

import pytest
from dev.harness import build_event
from tests.unit.operators.site_settings import SUBJECTS, build_task


@pytest.mark.parametrize("name", ["ApprovalOperator", "approval", "asking"])
def test_summary_is_json_before_the_task_asks(name):
    """The first event is sent before a decorated function has run."""
    summary = build_task(SUBJECTS[name], "argument", {"assigned_users": {"ada"}}, {}).hitl_summary
    assert json.loads(json.dumps(summary))["assigned_users"] == ["ada"]


def test_summary_names_every_approver(driver):
    """The standard key has only the last one."""
    ask = build_task(SUBJECTS["approval"], "argument", {"required_approvals": 2}, {})
    outcome = driver.start(ask)
    for name in ("ada", "bob"):
        event = build_event("Approve") | {"responded_by_user": {"id": name, "name": name}}
        outcome = driver.resume(ask, outcome, event)
    summary = json.loads(json.dumps(outcome.task.hitl_summary))
    assert [voter["name"] for voter in summary["voters"]] == ["ada", "bob"]
