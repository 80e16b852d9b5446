"""A request has one place for a reason, and its page says what happens at the deadline."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import Param, task
from dev.payments import Payments, pay
from pydantic import BaseModel
from tests.standard_provider import needs_current_standard_provider

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_REGIONS
from airflow_handoff.operators import hitl

pytestmark = pytest.mark.full

HOUR = timedelta(hours=1)


class Review(BaseModel):
    """A form that declares the comment."""

    comment: str = ""


def asking(airflow, cls=hitl.ApprovalOperator, **arguments):
    return Payments(airflow, lambda: pay(cls(task_id="ask", subject="Go?", **arguments).output))


def page(run):
    return run.airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text


def boxes(run):
    """Return the names of the text inputs that are visible when the page opens."""
    form = re.search(r'<form id="answer".*?</form>', page(run), re.DOTALL)[0]
    form = re.sub(r"<details.*?</details>", "", form, flags=re.DOTALL)
    return re.findall(r'<(?:textarea|input type="text")[^>]* name="([^"]+)"', form)


def submit(run, option, **texts):
    hidden = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page(run)))
    path = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask"
    response = run.airflow.call("ada", "POST", path, data={**hidden, **texts, "option": option})
    run.airflow.advance(run.dag_id)
    return response


def test_a_declared_comment_is_the_comment(airflow):
    run = asking(airflow, params={"comment": ""}, on_reject="continue", comment="required_on_reject")
    assert boxes(run) == ["field-0"]
    assert submit(run, "Reject", **{"field-0": " "}).status_code == 400
    submit(run, "Reject", **{"field-0": "Wrong rows"})
    [answer] = run.paid
    assert (answer["params_input"], answer["comment"]) == ({"comment": "Wrong rows"}, "Wrong rows")
    [entry] = run.call("admin", "GET", f"/handoff/v1/audit?dag_id={run.dag_id}").json()["entries"]
    assert entry["comment"] == "Wrong rows"
    assert page(run).count("Wrong rows") == 1


def test_the_comment_of_the_rest_api_fills_in_a_form_model(airflow):
    run = Payments(airflow, lambda: pay(task.hitl_entry(task_id="ask", form=Review)(lambda: None)()))
    assert boxes(run) == ["field-0"]
    run.call(
        "ada", "POST", f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask", options=["OK"], comment="Fine"
    )
    assert run.paid == [Review(comment="Fine")]


@pytest.mark.parametrize("retried", [False, True])
@pytest.mark.parametrize(("default", "first", "second"), [("", "Fine", "Agreed"), (False, True, False)])
def test_different_comments_are_not_corrections(airflow, default, first, second, retried):
    params = {"amount": 5, "comment": default}
    run = asking(airflow, params=params, required_approvals=2, retries=1, retry_delay=timedelta(0))
    path = f"{run.path}/taskInstances/ask/-1/hitlDetails"
    body = {"chosen_options": ["Approve"], "params_input": {"amount": 5, "comment": first}}
    assert airflow.call("ada", "PATCH", path, json=body).status_code == 200
    assert airflow.advance(run.dag_id, kill_after=1 if retried else None) is retried
    airflow.clock.shift(timedelta(minutes=1))
    airflow.advance(run.dag_id)
    assert run.call("bob", "GET", path).json()["params"]["comment"]["value"] == default
    run.answer("ask", "Approve", user="bob", amount=5, comment=second)
    [answer] = run.paid
    assert [vote["params_input"]["comment"] for vote in answer["votes"]] == [first, second]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({}, ["comment"]),
        ({"params": {"why": ""}}, ["field-0"]),
        ({"params": {"why": ""}, "cls": standard.ApprovalOperator}, ["field-0"]),
        ({"params": {"why": ""}, "comment": True}, ["field-0", "comment"]),
        ({"params": {"amount": 1}}, ["field-0", "comment"]),
    ],
)
def test_a_text_field_outranks_the_comment_unless_the_dag_asks_for_one(airflow, arguments, expected):
    assert boxes(asking(airflow, **arguments)) == expected


def test_a_field_of_a_result_is_never_the_comment(airflow):
    run = Payments(airflow, lambda: pay(task.approval(task_id="ask", edit=True)(lambda: {"comment": "a"})()))
    assert boxes(run) == ["field-0", "comment"]
    submit(run, "Approve", comment="Fine")
    assert run.paid == [{"comment": "a"}]


@pytest.mark.parametrize(("schema", "accepted"), [({}, True), ({"minLength": 1}, False)])
def test_an_empty_text_is_accepted_unless_the_schema_forbids_it(airflow, schema, accepted):
    run = asking(airflow, params={"why": Param("", type="string", **schema)})
    assert ("(required)" in page(run)) is not accepted
    submit(run, "Approve", **{"field-0": ""})
    assert bool(run.paid) is accepted


def test_only_airflows_endpoint_accepts_values_without_a_form(airflow):
    run = asking(airflow)
    own = f"/handoff/v1/dags/{run.dag_id}/runs/R/approve/ask"
    assert run.call("ada", "POST", own, approved=True, data={"note": "no"}).status_code == 400
    run.answer("ask", "Approve", note="no")
    assert run.paid[0]["params_input"] == {"note": "no"}


@pytest.mark.parametrize(
    ("arguments", "highlighted", "sentence"),
    [
        ({}, "Approve", "the request expires."),
        ({"defaults": "Reject"}, "Approve", "“Reject” is chosen automatically."),
        ({"defaults": "Approve", "params": {"n": Param(type="integer")}}, "Approve", "the request expires."),
        ({"on_timeout": "auto_approve"}, "Approve", "the request is approved automatically."),
        ({"cls": hitl.HITLOperator, "options": ["Send", "Hold"], "defaults": "Hold"}, "", "“Hold” is"),
        pytest.param(
            {"cls": standard.HITLOperator, "options": ["Send", "Hold"], "defaults": "Hold"},
            "",
            "“Hold” is",
            marks=needs_current_standard_provider,
        ),
    ],
)
def test_the_default_is_named_at_the_deadline_and_never_fills_a_button(
    airflow, arguments, highlighted, sentence
):
    shown = page(asking(airflow, response_timeout=HOUR, **arguments))
    assert re.findall(r'name="option" value="(\w+)"[^>]*class="primary"', shown) == highlighted.split()
    # The deadline of a deferred standard task is only in its trigger.
    knows_deadline = HAS_AWAITING_INPUT or arguments.get("cls") is not standard.HITLOperator
    assert (f"If there is no decision by then, {sentence}" in shown) is knows_deadline


@pytest.mark.parametrize(
    "cls",
    [pytest.param(standard.ApprovalOperator, marks=needs_current_standard_provider), hitl.ApprovalOperator],
)
def test_a_late_answer(airflow, cls):
    """Airflow 3.4 refuses it for the standard provider too."""
    run = asking(airflow, cls, response_timeout=HOUR)
    airflow.clock.shift(2 * HOUR)
    airflow.advance(run.dag_id)
    run.answer("ask", "Approve", status=409 if cls is hitl.ApprovalOperator or HAS_REGIONS else 200)
    assert (run.state("ask"), run.paid) == ("failed", [])
