"""A summary counts each approval at least once, and only the answers that still stand."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from airflow.sdk import task, task_group
from dev.payments import Payments, add_step, invoices, pay, review

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator


def ask(task_id="ask", **arguments):
    return ApprovalOperator(task_id=task_id, subject="Pay?", **arguments)


def ask_each(task_id, subjects):
    return ApprovalOperator.partial(task_id=task_id).expand(subject=subjects)


def summarize(*approvals, **arguments):
    list(approvals) >> ApprovalSummaryOperator(task_id="all", **arguments) >> pay("A")


def read_counts(run):
    """Return the approved, rejected and undecided requests of the summary."""
    path = f"{run.path}/taskInstances/all/xcomEntries/return_value"
    counts = run.airflow.call("admin", "GET", path, params={"stringify": False}).json()["value"]
    return counts["approved"], counts["rejected"], counts["undecided"]


def change(run, method, path, user="bob", **body):
    """Send a request without letting the tasks run."""
    response = run.airflow.call(user, method, path, json=body or None)
    assert response.is_success, response.text


def clear_run(run):
    change(run, "POST", f"{run.path}/clear", dry_run=False)


@pytest.mark.compat
@pytest.mark.parametrize(
    ("require", "paid"), [("all", []), pytest.param("any", ["A"], marks=pytest.mark.full)]
)
def test_deleted_approval_is_undecided(airflow, require, paid):
    run = Payments(airflow, lambda: summarize(ask("legal"), ask_each("finance", ["Pay?"]), require=require))
    run.answer("legal", "Reject")
    change(run, "DELETE", f"{run.path}/taskInstances/legal")
    run.answer("finance", "Approve", index=0)
    assert (read_counts(run), run.paid) == ((1, 0, 1), paid)


@pytest.mark.full
def test_approval_that_airflow_leaves_out_is_undecided(airflow):
    later = datetime(2200, 1, 1, tzinfo=UTC)
    run = Payments(airflow, lambda: summarize(ask("legal", start_date=later), ask_each("finance", ["Pay?"])))
    change(run, "PATCH", run.path, state="failed")
    change(run, "DELETE", run.path)
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="R", logical_date="2020-01-01T00:00:00Z")
    run.answer("finance", "Approve", index=0)
    assert (read_counts(run), run.paid) == ((1, 0, 1), [])


def test_deleting_every_item_cannot_shrink_a_majority(airflow):
    run = Payments(airflow, lambda: summarize(ask_each("legal", ["A?", "B?"]), ask(), require="majority"))
    entities = [{"task_id": "legal", "map_index": index} for index in (0, 1)]
    response = run.call(
        "bob", "PATCH", f"{run.path}/taskInstances", actions=[{"action": "delete", "entities": entities}]
    )
    assert (response.status_code, run.state("legal", 0), run.state("legal", 1)) == (409, "pending", "pending")
    change(run, "PATCH", run.path, state="failed")
    assert run.call("bob", "DELETE", run.path).status_code == 204


@pytest.mark.compat
@pytest.mark.parametrize(
    ("option", "user", "state"),
    [
        ("Approve", "bob", "failed"),
        pytest.param("Approve", "bob", "skipped", marks=pytest.mark.full),
        pytest.param("Approve", "olaf", "success", marks=pytest.mark.full),
        pytest.param("Reject", "bob", "failed", marks=pytest.mark.full),
    ],
)
def test_answer_from_before_a_clear_is_ignored(airflow, option, user, state):
    run = Payments(airflow, lambda: summarize(add_step("compute") >> ask()))
    run.answer("ask", option)
    run.paid.clear()
    clear_run(run)
    assert run.mark("ask", state, user=user).status_code == 200
    assert (read_counts(run), run.paid) == ((0, 0, 1), [])


@pytest.mark.full
def test_states_are_checked_without_the_plugin(airflow, separate_execution_api):
    run = Payments(airflow, lambda: summarize(add_step("compute") >> ask()))
    run.answer("ask", "Approve")
    clear_run(run)
    run.mark("ask", "failed")
    assert (read_counts(run), run.paid) == ((0, 0, 1), ["A"])


@pytest.mark.full
def test_unfinished_indirect_approval_is_undecided(airflow):
    run = Payments(airflow, lambda: summarize(add_step("compute") >> ask() >> add_step("prepare"), of="ask"))
    run.answer("ask", "Approve")
    clear_run(run)
    change(run, "PATCH", f"{run.path}/taskInstances/prepare", new_state="success")
    (summary,) = [ti for ti in airflow.schedule(run.dag_id) if ti.task_id == "all"]
    airflow.execute(summary)
    assert read_counts(run) == (0, 0, 1)


def test_outcomes_that_are_not_approvals(airflow):
    """A failed rejection is rejected. An Op's mark and an empty expansion are undecided."""

    def build():
        nothing = task(task_id="nothing")(lambda: [])()
        approvals = [ask("failing", fail_on_reject=True), ask("marked"), ask_each("empty", nothing), ask()]
        summarize(*approvals, require="any")

    run = Payments(airflow, build)
    run.answer("failing", "Reject")
    run.mark("marked", user="olaf")
    run.answer("ask", "Approve")
    assert (read_counts(run), run.paid) == ((1, 1, 2), ["A"])


@pytest.mark.full
@pytest.mark.parametrize(("option", "paid"), [("Approve", ["A", "A"]), ("Reject", ["A"])])
def test_item_that_is_no_longer_listed_does_not_count(airflow, option, paid):
    lists = [["A?", "B?"], ["A?"]]

    def build():
        summarize(ask_each("ask", task(task_id="subjects")(lambda: lists.pop(0))()), require="majority")

    run = Payments(airflow, build)
    for index in (0, 1):
        run.answer("ask", "Approve", index=index)
    clear_run(run)
    airflow.advance(run.dag_id)
    run.answer("ask", option, index=0)
    assert (sum(read_counts(run)), run.paid) == (1, paid)


@pytest.mark.parametrize("require", ["any", pytest.param("all", marks=pytest.mark.full)])
def test_summary_in_a_mapped_group_counts_its_own_item(airflow, require):
    def build():
        @task_group(prefix_group_id=False)
        def each(item):
            review(item) >> ApprovalSummaryOperator(task_id="all", require=require) >> pay(item)

        each.expand(item=invoices())

    run = Payments(airflow, build)
    run.answer("review", "Approve", index=1)
    run.answer("review", "Reject", index=0)
    assert run.paid == ["B"]


@pytest.mark.full
@pytest.mark.skipif(not HAS_REGIONS, reason="no loops")
@pytest.mark.parametrize(("ending", "counts"), [("mark", (1, 0, 1)), ("reject", (1, 1, 0))])
def test_summary_after_a_loop_counts_a_failed_last_iteration(airflow, ending, counts):
    def build():
        @task_group(prefix_group_id=False)
        def rounds():
            ask(fail_on_reject=True)

        summarize(rounds.loop(max_iterations=2), of="ask")

    run = Payments(airflow, build)
    answer_path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
    run.call("ada", "POST", answer_path, options=["Approve"])
    if ending == "reject":
        run.call("ada", "POST", answer_path, options=["Reject"])
    else:
        region = f"region_id={airflow.task_instance(run.dag_id, 'ask', 2).region_id}&region_index=2"
        run.call("bob", "PATCH", f"{run.path}/taskInstances/ask?{region}", new_state="failed")
    assert (read_counts(run), run.paid) == (counts, [])
