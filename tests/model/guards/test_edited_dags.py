"""After a Dag is edited, marks and clears are checked against the version that the run uses."""

from __future__ import annotations

import pytest
from airflow.models import DagRun, TaskInstance
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, add_step, pay
from sqlalchemy import update

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.decorators import ask
from airflow_handoff.operators.hitl import ApprovalOperator, HITLBranchOperator, HITLEntryOperator

pytestmark = pytest.mark.full


def payment(approval=None):
    """Return a builder of ``total >> form >> pay``, with an approval of this name before ``pay``."""

    def build():
        last = add_step("total") >> HITLEntryOperator(task_id="form", subject="Cost center?")
        if approval:
            last = last >> ApprovalOperator(task_id=approval, subject="Pay?")
        last >> pay("A")

    return build


def change(model, run, **values):
    with create_session() as session:
        session.execute(update(model).filter_by(dag_id=run.dag_id).values(**values))


@pytest.mark.parametrize("before", [None, "ask"], ids=["added", "renamed"])
def test_clear_must_include_a_new_approval(airflow, before):
    run = Payments(airflow, payment(before))
    run.deploy(payment("review"))
    run.answer("form", "OK")
    assert run.state("review") == "pending"
    response = run.clear("total")
    assert (response.status_code, "Also clear form, review" in response.text) == (409, True)
    assert run.clear("total", include_downstream=True).status_code == 200


@pytest.mark.parametrize(("bundle_version", "status"), [(None, 200), ("commit", 409)])
def test_removed_approval_restricts_only_a_run_that_still_uses_it(airflow, bundle_version, status):
    run = Payments(airflow, payment("ask"))
    run.answer("form", "OK")
    run.answer("ask", "Approve")
    run.deploy(payment())
    change(DagRun, run, bundle_version=bundle_version)
    assert run.clear("total").status_code == status


def test_task_that_became_an_approval_cannot_be_marked(airflow):
    """Airflow 3.2 and 3.3 leave the old version on a task that has no state."""

    def build():
        HITLEntryOperator(task_id="form", subject="Cost center?") >> add_step("review") >> pay("A")

    run = Payments(airflow, build)
    old = airflow.task_instance(run.dag_id, "review").dag_version_id
    run.deploy(payment("review"))
    airflow.advance(run.dag_id)
    change(TaskInstance, run, dag_version_id=old)
    assert (run.mark("review").status_code, run.state("review"), run.paid) == (403, None, [])


def with_form(build):
    """Add a pending request to a Dag, so that its run stays active."""
    return lambda: (build(), HITLEntryOperator(task_id="form", subject="Cost center?"))


def remove_and_restore(run, build):
    """Airflow restores a task with the resume method of its last attempt, but without an event."""
    for version, state in ((lambda: None, "removed"), (build, "pending")):
        run.deploy(with_form(version))
        run.airflow.advance(run.dag_id)
        assert run.state("ask") == state


@pytest.mark.parametrize("restored", ["A", "B"])
def test_restored_approval_keeps_votes_only_for_the_same_result(airflow, restored):
    def build(result):
        return lambda: pay(task.approval(task_id="ask", required_approvals=2)(lambda: result)())

    run = Payments(airflow, with_form(build("A")))
    run.answer("ask", "Approve")
    remove_and_restore(run, build(restored))
    run.answer("ask", "Approve", user="cleo")
    if restored != "A" or HAS_REGIONS:  # Airflow 3.4 restores the task with a new ID.
        assert run.paid == []
        run.answer("ask", "Approve")
    assert run.paid == [restored]


@pytest.mark.parametrize(
    ("request_task", "option"),
    [
        (lambda: ApprovalOperator(task_id="ask", subject="Pay?"), "Approve"),
        (lambda: HITLEntryOperator(task_id="ask", subject="Pay?"), "OK"),
        (lambda: HITLBranchOperator(task_id="ask", subject="Pay?", options=["pay"]), "pay"),
        (lambda: task.asking(task_id="ask")(lambda: bool(ask("Pay?", options=["Yes"])))(), "Yes"),
    ],
    ids=["approval", "entry", "branch", "asking"],
)
def test_request_opens_again_if_its_removal_is_reverted(airflow, request_task, option):
    def build():
        request_task() >> pay("A")

    run = Payments(airflow, with_form(build))
    remove_and_restore(run, build)
    assert run.paid == []
    run.answer("ask", option)
    assert run.paid == ["A"]
