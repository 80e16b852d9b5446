"""After a Dag is edited, marks and clears are checked against the version that the run uses."""

from __future__ import annotations

import pytest
from airflow.models import DagRun, TaskInstance
from airflow.sdk import task
from airflow.utils.session import create_session
from sqlalchemy import update
from tests.model.payments import Payments, pay, step

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator


def payment(approval=None):
    """Return a builder of ``total >> form >> pay``, with an approval of this name before ``pay``."""

    def build():
        last = step("total") >> HITLEntryOperator(task_id="form", subject="Cost center?")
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
        HITLEntryOperator(task_id="form", subject="Cost center?") >> step("review") >> pay("A")

    run = Payments(airflow, build)
    old = airflow.task_instance(run.dag_id, "review").dag_version_id
    run.deploy(payment("review"))
    airflow.advance(run.dag_id)
    change(TaskInstance, run, dag_version_id=old)
    assert (run.mark("review").status_code, run.state("review"), run.paid) == (403, None, [])


def test_request_opens_again_if_its_removal_is_reverted(airflow):
    """Airflow restores the task with the resume method of its last attempt, but without an event."""

    def build(name):
        def dag():
            @task.approval(task_id=name, required_approvals=2)
            def review():
                return "A"

            pay(review())
            HITLEntryOperator(task_id="form", subject="Cost center?")  # This keeps the run active.

        return dag

    run = Payments(airflow, build("ask"))
    run.answer("ask", "Approve")
    for name, state in (("review", "removed"), ("ask", "pending")):
        run.deploy(build(name))
        airflow.advance(run.dag_id)
        assert run.state("ask") == state
    run.answer("ask", "Approve", user="cleo")
    if HAS_REGIONS:  # Airflow 3.4 restores the task with a new ID, so the earlier vote does not count.
        assert run.paid == []
        run.answer("ask", "Approve")
    assert run.paid == ["A"]
