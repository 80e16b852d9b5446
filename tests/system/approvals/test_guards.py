"""With Airflow's scheduler and workers, the guards pass no rejected item and stop no honest work."""

from __future__ import annotations

import shutil

import pytest
from dev.stack import Stack
from tests.system.conftest import DAGS, Run
from tests.system.xcoms import results

DEPLOYMENTS = ["eu/db", "eu/web", "us/db", "us/web"]


def decide(run, *rejected):
    """Reject the pending requests whose subject, or subject and body, is listed. Approve the others."""

    def requests():
        states = {state for key, state in run.states().items() if key == "ask" or key[0] == "ask"}
        return states - {"skipped"} == {run.stack.suspended_state} and run.hitl(task_id="ask")

    for request in run.stack.until("all requests", requests):
        shown = "/".join(filter(None, (request["subject"], request["body"])))
        option, index = "Reject" if shown in rejected else "Approve", request["task_instance"]["map_index"]
        assert run.answer("ask", option, map_index=index).status_code == 200
    assert run.wait_run() == "success", run.describe()


def mark(run, task_id, state):
    response = run.stack.client("alice").patch(
        f"{run.api}/taskInstances/{task_id}", json={"new_state": state}
    )
    assert response.status_code == 200, response.text


def settle(run):
    (run.stack.home / f"settled_{run.run_id}").touch()


@pytest.mark.full
@pytest.mark.run("guards_swapped_product")
def test_rejected_item_of_a_cross_product_in_another_order_does_not_run(run):
    decide(run, "eu/db")
    assert "eu/db" not in results(run, "deploy")


@pytest.mark.run("guards_products")
def test_cross_products_do_not_depend_on_the_key_order_of_the_database(run):
    decide(run, "eu/db")
    assert (results(run, "deploy"), results(run, "swapped")) == (DEPLOYMENTS[1:], [])
    run.clear(["deploy", "swapped"])
    assert run.wait_run() == "success", run.describe()
    assert (results(run, "deploy"), results(run, "swapped")) == (DEPLOYMENTS[1:], [])


@pytest.mark.full
@pytest.mark.run("guards_products")
def test_cross_product_in_any_order_runs_if_nothing_is_rejected(run):
    decide(run)
    assert results(run, "deploy") == results(run, "swapped") == DEPLOYMENTS


@pytest.mark.full
@pytest.mark.run("guards_teardown")
def test_marked_teardown_does_not_replace_the_approval(run):
    mark(run, "drop", "success")
    assert "ask is still pending" in run.wait_tasks({"pay": "failed"})["pay"]["note"]


@pytest.mark.run("guards_empty")
def test_first_item_does_not_escape_through_an_empty_operator(run):
    decide(run, "A")
    assert results(run, "pay") == ["B", "C"]


@pytest.mark.full
@pytest.mark.run("guards_none_failed")
def test_skipping_a_pending_approval_gets_no_further_than_rejecting_it(run):
    mark(run, "ask", "skipped")
    run.wait_tasks({"pay": "skipped"})


@pytest.mark.full
@pytest.mark.run("guards_cleanup", until={"work": "failed"})
def test_failed_tasks_can_be_cleared_after_a_cleanup(run):
    # Airflow 3.1 updates a task again when the executor reports its end. If the cleanup has started by
    # then, the guard mistakes that update for a mark (see the limits in docs/reference/guards.md).
    log = run.stack.home / "scheduler.log"
    message = f"TaskInstance Finished: dag_id={run.dag_id}, task_id=work, run_id={run.run_id},"
    run.stack.until("the executor's report", lambda: message in log.read_text())
    settle(run)
    assert run.wait_run() == "failed"
    response = run.stack.client("alice").post(
        f"{run.api}/clear", json={"dry_run": False, "only_failed": True}
    )
    assert response.status_code == 200, response.text
    decide(run)
    assert run.states()["pay"] == "success"


@pytest.mark.full
@pytest.mark.run("guards_deputy")
def test_payment_is_booked_although_the_deputy_rejects_it_later(run):
    run.wait_tasks(dict.fromkeys(("ask", "deputy"), run.stack.suspended_state))
    assert run.answer("ask", "Approve").status_code == 200
    run.wait_tasks({"pay": "success", "settled": "up_for_reschedule"})
    assert run.answer("deputy", "Reject").status_code == 200
    run.wait_tasks({"deputy": "success"})
    settle(run)
    run.wait_tasks({"book": "success"})


@pytest.mark.full
@pytest.mark.run("guards_subjects")
def test_items_are_matched_through_a_mapped_task_that_writes_the_subjects(run):
    decide(run, "Pay B?")
    assert results(run, "pay") == ["A", "C"]


@pytest.mark.full
@pytest.mark.run("guards_small_items")
def test_items_that_need_no_approval_stop_nothing(run):
    decide(run)
    assert results(run, "pay") == ["eu", "us"]


@pytest.fixture(scope="class")
def separate(airflow_version, tmp_path_factory):
    """An Airflow whose Dags and database a test may change."""
    folder = tmp_path_factory.mktemp("guards")
    shutil.copy(DAGS[0] / "guards_payments.py", folder)
    with Stack(airflow_version, folder, database="postgresql") as stack:
        yield stack


def edit(run, old, new, task_id):
    """Change the Dag file, and wait until the run has the new task."""
    file = run.stack.dags_folders[0] / "guards_payments.py"
    file.write_text(file.read_text().replace(old, new))
    # Airflow 3.1 commits a Dag version before its tasks, and cannot list a run's tasks in between.
    task_path = f"/api/v2/dags/{run.dag_id}/tasks/{task_id}"
    run.stack.until("the new Dag version", lambda: run.stack.client().get(task_path).is_success)
    run.stack.until("the new task", lambda: task_id in run.states())


@pytest.mark.full
@pytest.mark.needs("postgresql")
class TestChanges:
    """Changes that would disturb the shared deployment."""

    def test_rejection_by_a_subclass_outlasts_db_clean(self, separate):
        run = Run(separate, "guards_subclass", separate.trigger("guards_subclass"))
        decide(run, "Pay?")
        everything = ("--clean-before-timestamp", "2099-01-01T00:00:00+00:00", "--yes", "--skip-archive")
        separate.airflow("db", "clean", "--tables", "xcom,log", *everything)
        assert separate.get(f"dags/{run.dag_id}/dagRuns/~/taskInstances/~/xcomEntries")["total_entries"] == 0
        run.clear(["pay"])
        run.wait_run()
        assert run.states()["pay"] == "skipped"

    def test_task_that_is_added_before_finished_inputs_stops_nothing(self, separate):
        run = Run(separate, "guards_edited", separate.trigger("guards_edited"))
        run.wait_tasks({"settled": "up_for_reschedule"})
        sensor = 'task.sensor(task_id="added", mode="reschedule")(lambda: False)() >> extract'
        edit(run, "# The test adds a task here.", sensor, "added")
        settle(run)
        run.wait_tasks({"ask": separate.suspended_state})
        assert run.answer("ask", "Approve").status_code == 200
        run.wait_tasks({"pay": "success", "added": "up_for_reschedule"})

    def test_run_can_be_finished_after_its_approval_is_renamed(self, separate):
        """The sensor fails until the renamed request is approved, which is a documented limit."""
        run = Run(separate, "guards_renamed", separate.trigger("guards_renamed"))
        run.wait_tasks({"ask": separate.suspended_state})
        assert run.answer("ask", "Approve").status_code == 200
        run.wait_tasks({"settled": "up_for_reschedule"})
        edit(run, 'approval("ask")', 'approval("review")', "review")
        found = run.wait_tasks({"settled": "failed", "review": separate.suspended_state})
        assert "review" in found["settled"]["note"]
        assert run.answer("review", "Approve").status_code == 200
        run.wait_run()
        settle(run)
        run.clear(["settled"], include_downstream=True)
        run.wait_tasks({"pay": "success"})
