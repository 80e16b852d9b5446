"""A User cannot run an upstream task of a request again without clearing the request."""

from __future__ import annotations

import itertools

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import task, task_group
from dev.payments import Payments, add_step, invoices, pay, review
from tests.tiers import mark_full

from airflow_handoff._store import dags
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator
from airflow_handoff.server.services.tasks import graphs


def quoting(operator=ApprovalOperator, **arguments):
    """Return a builder of ``total >> describe >> approve >> pay(total)``. The total grows with each run."""
    amounts = itertools.accumulate(itertools.repeat(100), int.__mul__, initial=42)

    def build():
        total = task(task_id="total")(lambda: next(amounts))()
        subject = task(task_id="describe")(lambda amount: f"Pay {amount}?")(total)
        operator(task_id="approve", subject=subject, **arguments) >> pay(total)

    return build


@pytest.mark.parametrize("votes", [("ada",), *mark_full((), ("ada", "cleo"))], ids=len)
def test_clear_must_include_the_request_and_the_tasks_between(airflow, votes):
    run = Payments(airflow, quoting(required_approvals=2))
    for user in votes:
        run.answer("approve", "Approve", user=user)
    for cleared, missing in ((["total"], "approve, describe"), (["total", "approve"], "describe")):
        response = run.clear(*cleared)
        assert (response.status_code, f"Also clear {missing} " in response.text) == (409, True)
    assert airflow.task_instance(run.dag_id, "total").try_number == 1
    run.paid.clear()
    assert run.clear("total", include_downstream=True).status_code == 200
    run.answer("approve", "Approve", user="cleo")
    assert run.paid == []
    run.answer("approve", "Approve")
    assert run.paid == [4200]


def test_other_ways_to_run_the_task_again(airflow):
    run = Payments(airflow, quoting())
    assert run.call("bob", "DELETE", f"{run.path}/taskInstances/total").status_code in (405, 409)
    assert run.mark("total", "failed").status_code == 200
    assert run.call("bob", "POST", f"{run.path}/clear", dry_run=False, only_failed=True).status_code == 409
    assert run.call("bob", "POST", f"{run.path}/clear", dry_run=False).status_code == 200


@pytest.mark.parametrize("state", ["failed", *mark_full("skipped")])
def test_closing_the_request_first_does_not_keep_an_outdated_subject(airflow, state):
    run = Payments(airflow, quoting())
    run.mark("approve", state)
    assert "Also clear describe " in run.clear("total").text
    assert run.clear("total", "describe").status_code == 200


def test_marking_the_input_as_failed_first_does_not_exempt_it(airflow):
    run = Payments(airflow, quoting())
    airflow.call("bob", "PATCH", f"{run.path}/taskInstances/total", json={"new_state": "failed"})
    run.clear("approve")
    run.answer("approve", "Approve")
    assert "Also clear approve " in run.clear("total", "describe", "pay").text


@pytest.mark.full
def test_task_that_failed_before_the_request_opened_can_be_retried(airflow):
    def build():
        task(task_id="load")(lambda: 1 / 0)() >> ApprovalOperator(
            task_id="approve", subject="Continue?", trigger_rule="all_done"
        )

    run = Payments(airflow, build)
    assert (run.state("approve"), run.clear("load").status_code) == ("pending", 200)


@pytest.mark.parametrize("has_latest", [True, False])
def test_missing_serialized_dag_does_not_allow_the_clear(airflow, monkeypatch, has_latest):
    run, read = Payments(airflow, quoting()), dags.read_serialized_dag
    graphs.CACHE.clear()
    monkeypatch.setattr(
        dags,
        "read_serialized_dag",
        lambda dag_id, version: read(dag_id, None) if has_latest and not version else {},
    )
    response = run.clear("total")
    assert (response.status_code, "Also clear" in response.text) == (409, has_latest)


def test_automatic_approval_is_protected(airflow):
    run = Payments(airflow, quoting(approve_if=True))
    assert (run.clear("total", "pay").status_code, run.paid) == (409, [42])


def test_op_is_exempt(airflow):
    run = Payments(airflow, quoting())
    assert run.clear("total", user="olaf").status_code == 200
    run.answer("approve", "Approve")
    assert run.paid == [4200]


@pytest.mark.parametrize("operator", [ExternalCallbackOperator, *mark_full(HITLEntryOperator)])
def test_tasks_that_approve_nothing_do_not_restrict_clearing(airflow, operator):
    assert Payments(airflow, quoting(operator)).clear("total").status_code == 200


def test_clearing_a_payment_with_its_setup_task_is_allowed(airflow):
    def build():
        login = add_step("login").as_setup()
        (
            login
            >> ApprovalOperator(task_id="approve", subject="Pay?")
            >> pay("A")
            >> add_step("logout").as_teardown(setups=login)
        )

    run = Payments(airflow, build)
    run.answer("approve", "Approve")
    assert (run.clear("login", "pay").status_code, run.paid) == (200, ["A", "A"])


def test_teardown_that_airflow_adds_to_a_clear_is_exempt(airflow):
    def build():
        login = add_step("login").as_setup()
        login >> add_step("export") >> add_step("close").as_teardown(setups=login)
        login >> add_step("load") >> add_step("logout").as_teardown(setups=login) >> review("A")

    assert Payments(airflow, build).clear("export", include_downstream=True).status_code == 200


@pytest.mark.full
def test_one_item_of_a_mapped_group_can_be_cleared(airflow):
    def build():
        @task_group(prefix_group_id=False)
        def each(item):
            pay(review(task(task_id="load")(lambda value: value)(item)))

        each.expand(item=invoices())

    run = Payments(airflow, build)
    refused = run.clear(["load", 1], ["review", 0])
    assert (refused.status_code, "Also clear more instances of review " in refused.text) == (409, True)
    assert run.clear(["load", 1], ["review", 1]).status_code == 200


def test_deleting_one_instance_of_a_mapped_approval_is_refused(airflow):
    run = Payments(airflow, lambda: review.expand(invoice=invoices()) >> pay("all"))
    for index in (0, 1):
        run.answer("review", "Approve", index=index)
    response = run.call("bob", "DELETE", f"{run.path}/taskInstances/review?map_index=2")
    assert (response.status_code in (405, 409), run.paid) == (True, [])


@pytest.mark.skipif(not HAS_REGIONS, reason="requires the bulk endpoint for runs")
def test_denied_bulk_mark_changes_only_the_other_runs(airflow):
    pending, other = Payments(airflow, quoting()), Payments(airflow, lambda: add_step("work"))
    other.call("bob", "PATCH", other.path, state="failed")
    runs = [{"dag_id": run.dag_id, "dag_run_id": "R", "state": "success"} for run in (pending, other)]
    body = {"actions": [{"action": "update", "entities": runs}]}
    result = airflow.call("bob", "PATCH", "/api/v2/dags/~/dagRuns", json=body).json()["update"]
    assert (result["success"], [one["status_code"] for one in result["errors"]]) == (
        [f"{other.dag_id}.R"],
        [403],
    )
    pending.answer("approve", "Approve")
    assert pending.paid == [42]


def test_shared_empty_operator_can_be_cleared_with_another_branch(airflow):
    def build():
        EmptyOperator(task_id="start") >> [
            add_step("report"),
            ApprovalOperator(task_id="approve", subject="Pay?"),
        ]

    run = Payments(airflow, build)
    assert run.clear("report", include_upstream=True).status_code == 200
    assert run.state("approve") == "pending"


@pytest.mark.parametrize(("chosen", "status"), [("other", 200), ("approve", 409)])
def test_input_of_a_branch_can_be_cleared_if_nobody_was_asked(airflow, chosen, status):
    def build():
        branch = task.branch(task_id="branch")(lambda: chosen)()
        add_step("plan") >> branch >> [add_step("other"), ApprovalOperator(task_id="approve", subject="Pay?")]

    run = Payments(airflow, build)
    assert run.clear("plan").status_code == status
    run.clear("approve")
    assert run.state("approve") == ("pending" if chosen == "approve" else "skipped")
