"""``before`` works for dictionaries, dataclasses and models."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import pytest
from dev.harness import build_event
from pydantic import BaseModel, Field, SecretStr
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question
from airflow_handoff.hitl.presentation import result
from airflow_handoff.hitl.presentation.field_changes import format_difference

TWO_APPROVERS = {"assigned_users": ["ada", "bob"], "required_approvals": 2}


@dataclass
class Metrics:
    """What a model has achieved."""

    recall: float
    trained: date


class Account(BaseModel):
    """Has a secret whose name does not sound like one."""

    host: str
    door_code: str = Field(alias="doorCode", json_schema_extra={"format": "password"})


class Settings(BaseModel):
    """Has two fields that it never releases."""

    host: str
    code: SecretStr
    internal: str = Field("", exclude=True)


def list_changes(approval):
    """Return the label, the action and both values of each difference."""
    differences = result.read_comparison(approval.state.result).differences
    return [format_difference(difference, result.ENGLISH)[:4] for difference in differences]


@pytest.mark.parametrize(
    ("before", "new", "changes"),
    [
        (
            {"replicas": 3, "env": {"LOG": "debug", "TZ": "UTC"}, "canary": True},
            {"replicas": 6, "env": {"LOG": "info", "TZ": "UTC"}, "owner": None},
            [
                ("Replicas", "changed", "3", "6"),
                ("Env \u203a LOG", "changed", "debug", "info"),
                ("Owner", "added", "", "\N{EN DASH}"),
                ("Canary", "removed", "Yes", ""),
            ],
        ),
        ({"zones": ["a", "b"]}, {"zones": ["b", "a"]}, [("Zones", "changed", '["a", "b"]', '["b", "a"]')]),
        ({"n": "18"}, {"n": 18}, [("N", "changed", "18", "18 (changed)")]),
        ({"n": [1]}, {"n": [True]}, [("N", "changed", "[1]", "[true]")]),
        ({"a": Decimal("1.5"), "b": 1, "c": {0, 8}}, {"a": Decimal("1.50"), "b": 1.0, "c": {8, 0}}, []),
        ({}, {"n": 1}, [("N", "added", "", "1")]),
        (
            Metrics(0.91, date(2027, 1, 1)),
            Metrics(0.934, date(2027, 1, 1)),
            [("Recall", "changed", "0.91", "0.934")],
        ),
    ],
)
@pytest.mark.parametrize("edit", [False, True])
def test_the_request_starts_with_the_differences(driver, before, new, changes, edit):
    """The result is released as it is."""
    approval = Approval(driver, Question(result=new, before=before), type(new), edit=edit)
    assert list_changes(approval) == changes
    assert result.render_full_body(approval.state).startswith("**Changes**")
    assert approval.approve().released == new


@pytest.mark.parametrize(
    ("before", "new"),
    [
        ({"password": "old-4711"}, {"password": "new-4711"}),
        (Account(host="a", doorCode="old-4711"), Account(host="a", doorCode="new-4711")),
        ({"host": "a", "door_code": "old-4711"}, Account(host="a", doorCode="new-4711")),
    ],
)
def test_a_changed_secret_is_masked_and_marked(driver, before, new):
    """A dictionary is also masked by the password fields of the result."""
    approval = Approval(driver, Question(result=new, before=before), type(new))
    assert [change[2:] for change in list_changes(approval)] == [("***", "*** (changed)")]
    assert "-4711" not in f"{approval.attachments} {approval.state}"


def test_what_a_model_never_releases_is_left_out_of_before(driver):
    """A dictionary from a file has those values."""
    before = {"host": "a", "code": "old-4711", "internal": "old-4711"}
    approval = Approval(driver, Question(result=Settings(host="b", code="new"), before=before), Settings)
    assert list_changes(approval) == [("Host", "changed", "a", "b")]
    assert "-4711" not in f"{approval.attachments} {approval.state}"


def test_the_digest_covers_before_but_not_the_order_of_its_keys(driver):
    """A retry must keep its votes, unless approvers saw another comparison."""
    first, reordered, other = (
        Approval(driver, Question(result={"a": 1}, before=before)).state.digest
        for before in ({"a": 2, "b": 3}, {"b": 3, "a": 2}, {"a": 2, "b": 4})
    )
    assert first == reordered != other


def test_the_corrected_result_is_compared(driver):
    """A shared channel gets no value that approvers can correct."""
    question = Question(result={"replicas": 6, "cpu": 2}, before={"replicas": 3, "cpu": 2})
    approval = Approval(driver, question, edit=True, **TWO_APPROVERS).approve(replicas=3, cpu=7777)
    assert list_changes(approval) == [("Cpu", "changed", "2", "7777")]
    assert "777" not in result.render_shared_body(approval.state)


def test_a_revision_keeps_before_and_its_masks(driver):
    """The class of ``before`` is not needed again."""
    question = Question(result={"host": "b"}, before=Account(host="a", doorCode="old-4711"))
    approval = Approval(driver, question, revise=lambda comment, context: Question(result={"host": "c"}))
    approval.outcome = driver.resume(approval.task, approval.outcome, build_event("Reject", comment="Use c"))
    assert list_changes(approval) == [("Host", "changed", "a", "c"), ("Door code", "removed", "***", "")]
    assert json.loads(approval.attachments["before-fields.json"]) == {"host": "a", "doorCode": "***"}


def test_a_changed_xcom_is_not_compared(driver):
    """The request is asked again."""
    approval = Approval(driver, Question(result={"n": 6}, before={"n": 3}), edit=True)
    stored = driver.supervisor.xcoms["review", -1, "handoff_before"]
    stored["handoff_fields"] = stored["handoff_fields"].replace("3", "5")
    assert list_changes(approval.approve(n=5)) == [("N", "changed", "3", "6")]


def test_large_values_stay_out_of_the_state(driver):
    """The attachment has them."""
    before = {"notes": "x" * 300_000, **{f"k{number}": number for number in range(300)}}
    approval = Approval(driver, Question(result={"notes": "y"}, before=before))
    assert len(approval.state.result.comparison) < 20_000
    assert "101 more" in result.render_full_body(approval.state)
    assert json.loads(approval.attachments["before-fields.json"]) == before
