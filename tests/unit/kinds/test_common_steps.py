"""Every kind of request takes the same steps before it asks."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG, BaseOperator
from dev.harness import SUSPENDED
from tests.unit.operators.site_settings import SUBJECTS

from airflow_handoff._native.approvals import build_approval_operator
from airflow_handoff._schema.keys import Call

KINDS = [*(name for name in SUBJECTS if name != "ApprovalSummaryOperator"), "native", "native with a value"]
pytestmark = [pytest.mark.parametrize("kind", KINDS), pytest.mark.compat]


def create_request(kind, *, attributes=None, **arguments):
    """Return a request of this kind, with tasks before and after it."""
    with DAG("kinds"):
        source = BaseOperator(task_id="source")
        if kind.startswith("native"):
            description = {"subject": "Pay?", "value_of": "source" if "value" in kind else None}
            request = build_approval_operator(description, task_id="ask", **arguments)
        else:
            subject = SUBJECTS[kind]
            arguments |= subject.required
            if kind == "ExternalCallbackOperator":
                arguments["manual"] = True
            if subject.function:
                arguments["python_callable"] = subject.function
            operator_class = type("Request", (subject.operator_class,), attributes or {})
            request = operator_class(task_id="ask", **arguments)
        source >> request >> [BaseOperator(task_id="pay"), BaseOperator(task_id="wait")]
    return request


@pytest.fixture(autouse=True)
def source_result(driver):
    """Give a native approval its value."""
    driver.supervisor.xcoms["source", -1, "return_value"] = 420


def has_asked(driver):
    """Return whether a HITL row was written."""
    return bool(driver.supervisor.list_messages("CreateHITLDetailPayload"))


def test_misspelled_restriction_fails_before_asking(driver, kind):
    """Otherwise any user could answer."""
    outcome = driver.start(create_request(kind, default_args={"assigned_user": ["ada"]}))
    assert (outcome.state, has_asked(driver)) == ("failed", False)
    assert "misspelled-default" in str(outcome.error)


def test_ignored_attribute_fails_before_asking(driver, kind):
    """The constructor replaces the attribute of the subclass."""
    if kind.startswith("native"):
        pytest.skip("A native Dag has no subclasses.")
    outcome = driver.start(create_request(kind, attributes={"assigned_users": ["ada"]}))
    assert (outcome.state, has_asked(driver)) == ("failed", False)
    assert "ignored-attribute" in str(outcome.error)


def test_findings_are_logged(driver, kind, mocker):
    """They do not stop the request."""
    log = mocker.patch("airflow_handoff._checks.checks.log")
    assert driver.start(create_request(kind, assigned_users="ada, bob")).state == SUSPENDED
    assert "comma-in-assignee" in [call.args[1] for call in log.warning.call_args_list]


def test_missing_start_check_is_logged(driver, kind, mocker):
    """The supervisor's double has no plugin."""
    log = mocker.patch("airflow_handoff._request.opening.log")
    assert driver.start(create_request(kind)).state == SUSPENDED
    assert ["start check" in call.args[0] for call in log.warning.call_args_list] == [True]


@pytest.mark.parametrize(("is_cleared", "events"), [(True, ["cancelled"]), (False, [])])
def test_only_a_clear_cancels_the_same_question(driver, kind, is_cleared, events):
    """A retry continues the request."""
    sent = []

    def record(context):
        sent.append((context["handoff"]["event"], context["task"].subject))

    assert driver.start(create_request(kind, cancelled_notifiers=record)).state == SUSPENDED
    row = driver.supervisor.row
    shown = {"subject": row.subject, "body": row.body, "options": row.options}
    last_opening = {"try_number": 1, "is_open": True, "is_cleared": is_cleared, "shown": shown}
    driver.supervisor.xcoms["ask", -1, Call.LAST_OPENING] = last_opening
    driver.try_number = 2
    assert driver.start(create_request(kind, cancelled_notifiers=record)).state == SUSPENDED
    assert sent == [(event, row.subject) for event in events]
