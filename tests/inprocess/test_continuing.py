"""Tests meet the plugin's guards, and can continue a run."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators.trigger_dagrun import TriggerDagRunOperator
from airflow.sdk import DAG, Param, task, task_group

from airflow_handoff._airflow.testruns import RunStuck
from airflow_handoff.decorators import task as handoff_task
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.testing.human import CallRefused, Human
from airflow_handoff.testing.script import AnswerNotAccepted, UnansweredRequest


def build_payment(paid, dag_id="payment", dag_arguments=None, **arguments):
    """Return a Dag whose task ``pay`` appends the run's ID to *paid*."""
    with DAG(dag_id, **(dag_arguments or {})) as flow:
        pay = task(task_id="pay")(lambda run_id: paid.append(run_id))
        ApprovalOperator(task_id="ask", subject="Pay?", **arguments) >> pay()
    return flow


def test_start_check_stops_the_work_of_a_rejected_item(human):
    """Airflow alone would start it, because its other parent, the list, has succeeded."""
    dropped = []
    with DAG("dropping") as flow:
        tables = task(task_id="tables")(lambda: ["orders", "drafts"])()
        back_up = task(task_id="back_up", trigger_rule="none_failed")(lambda name: name).expand(name=tables)
        drop = task(task_id="drop", trigger_rule="none_failed_min_one_success")(
            lambda name: dropped.append(name)
        )
        ApprovalOperator.partial(task_id="ask").expand(subject=tables) >> back_up >> drop.expand(name=tables)
    human.will("ask", "Reject", map_index=0)
    human.will("ask", "Approve", map_index=1)
    run = human.run(flow)
    assert (dropped, run.states["drop", 0], run.errors) == (["drafts"], "skipped", {})


def test_task_with_a_non_ascii_id_stores_its_result(human):
    """The ID is part of a URL."""
    with DAG("zahlung") as flow:
        ApprovalOperator(task_id="prüfen", subject="Zahlen?")
    human.will("prüfen", "Approve")
    assert human.run(flow).xcom("prüfen")["chosen_options"] == ["Approve"]


def test_run_continues_where_it_has_waited(human):
    """Time does not go back in between."""
    paid = []
    human.will("ask", "Approve", by="ada", after=timedelta(days=2))
    first = human.run(build_payment(paid, assigned_users=["ada", "grace"], required_approvals=2), wait=False)
    assert (first.state, first.states["pay"], paid) == ("running", None, [])
    human.will("ask", "Approve", by="grace")
    run = human.resume(first)
    assert (run.state, paid) == ("success", [first.run_id])
    earlier, later = (vote["responded_at"] for vote in run.xcom("ask", "votes"))
    assert earlier < later


def test_unanswered_request_does_not_hold_back_other_answers(human):
    """Asking one item again then asks only about that one."""
    paid = []

    @task_group
    def settle(item):
        ApprovalOperator(task_id="ask", subject=item) >> task(task_id="pay")(lambda item: paid.append(item))(
            item
        )

    with DAG("batch") as flow:
        settle.expand(item=["A", "B"])
    human.will("settle.ask", "Approve", map_index=1)
    run = human.run(flow, wait=False)
    assert paid == ["B"]
    human.will("settle.ask", "Reject", map_index=0)
    run = human.resume(run)
    human.will("settle.ask", "Approve", map_index=0)
    run = human.resume(run, ask_again=("settle.ask", 0))
    assert (run.state, paid) == ("success", ["B", "A"])
    assert [request.subject for request in run.asked] == ["A", "B", "A"]


def test_asking_again_pays_only_the_item_that_was_rejected(human):
    """A finished report is repeated only if it is named."""
    paid, reports = [], []
    with DAG("asking_again") as flow:
        items = task(task_id="items")(lambda: ["A", "B"])()
        ask = ApprovalOperator.partial(task_id="ask").expand(subject=items)
        pay = task(task_id="pay")(lambda item: paid.append(item)).expand(item=items)
        report = task(task_id="report", trigger_rule="all_done")(lambda: reports.append(list(paid)))
        ask >> pay >> report()
    human.will("ask", "Reject", map_index=0)
    human.will("ask", "Approve", map_index=1)
    run = human.run(flow)
    with pytest.raises(CallRefused, match="409"):
        human.resume(run, ask_again=("ask", 1))
    human.will("ask", "Approve", map_index=0)
    run = human.resume(run, ask_again=("ask", 0), rerun=["report"])
    assert (run.state, reports) == ("success", [["B"], ["B", "A"]])


def test_clear_includes_downstream_and_meets_the_guards(human):
    """Clearing only the skipped task must not pay."""
    paid = []
    human.will("ask", "Reject")
    run = human.run(build_payment(paid))
    with pytest.raises(LookupError, match="'ask', 'pay'"):
        human.resume(run, clear="aks")
    assert human.resume(run, clear="pay").states["pay"] == "skipped"
    human.will("ask", "Approve")
    run = human.resume(run, clear="ask", by="ada")
    assert (run.states["pay"], len(paid), len(run.asked)) == ("success", 1, 2)


def test_refused_clear_leaves_the_run_unchanged(human):
    """The guard's reason reaches the test."""
    with DAG("reviewing") as flow:
        task(task_id="total")(lambda: 420)() >> ApprovalOperator(task_id="ask", subject="Pay?")
    run = human.run(flow, wait=False)
    with pytest.raises(CallRefused, match=r"409.*Also clear ask"):
        human.resume(run, clear="total", downstream=False)
    assert human.resume(run, wait=False).states == run.states


def test_newer_run_supersedes_a_pending_one(human):
    """The plugin must resume the older task, also on Airflow 3.1."""
    paid, events = [], []
    flow = build_payment(
        paid, supersede=True, cancelled_notifiers=[lambda context: events.append("cancelled")]
    )
    first = human.run(flow, wait=False)
    human.will("ask", "Approve")
    second = human.run(flow)
    assert human.resume(first).xcom("ask", "handoff")["outcome"] == "superseded"
    assert (paid, events) == ([second.run_id], ["cancelled"])


def test_second_run_respects_max_active_runs(human):
    """It starts when the first has ended."""
    flow = build_payment([], dag_arguments={"max_active_runs": 1})
    first = human.run(flow, wait=False)
    with pytest.raises(RunStuck, match="max_active_runs"):
        human.run(flow)
    second = human.run(flow, wait=False)
    assert second.state == "queued"
    human.will("ask", "Reject")
    human.resume(first)
    assert human.resume(second, wait=False).order == ["ask"]


def test_run_times_out_before_a_late_answer(human):
    """The Dag's ``dagrun_timeout`` applies."""
    paid = []
    human = Human()  # The answer stays unused.
    human.will("ask", "Approve", after=timedelta(days=2))
    run = human.run(build_payment(paid, dag_arguments={"dagrun_timeout": timedelta(days=1)}))
    assert (run.state, paid) == ("failed", [])


def test_parent_waits_for_the_request_of_its_child(human):
    """The operator would block the only worker, so it is deferred."""
    paid = []
    with DAG("parent") as parent:
        TriggerDagRunOperator(task_id="trigger", trigger_dag_id="child", wait_for_completion=True)
    human.will("ask", "Reject")
    run = human.run(parent, also=[build_payment(paid, "child", fail_on_reject=True)])
    (child,) = run.children
    assert (child.dag_id, child.order, child.state) == ("child", ["ask"], "failed")
    assert (run.state, run.asked, paid) == ("failed", [], [])
    alone = Human().run(parent)  # Another test does not see that Dag.
    assert alone.children == []
    assert "also=" in str(alone.errors["trigger"])


def test_request_that_reopens_says_why_its_task_has_refused_an_answer(human):
    """Otherwise the test only learns that an answer is missing."""
    with DAG("lost") as flow:
        review = handoff_task.approval(task_id="review", edit=["amount"])(lambda: {"to": "A", "amount": 420})
        task(task_id="pay")(lambda to: None)(review()["to"])
    human.will("review", "Approve", form={"amount": 399})
    with pytest.raises(UnansweredRequest, match="would not get this correction"):
        human.run(flow)


def test_invalid_conf_starts_no_run(human):
    """The error names the param."""
    flow = build_payment([], dag_arguments={"params": {"amount": Param(1, type="integer")}})
    with pytest.raises(CallRefused, match="amount"):
        human.run(flow, conf={"amount": "much"})


@pytest.mark.parametrize(
    ("result", "form"), [("Pay 420", {"value": "Pay 400"}), ({"sum": 420, "to": "Ada"}, {"sum": 400})]
)
def test_body_shows_a_correction_to_the_next_approver(human, result, form):
    """The first request keeps what it showed."""
    with DAG("correcting") as flow:
        edit = True if isinstance(result, str) else ["sum"]
        handoff_task.approval(task_id="review", edit=edit, required_approvals=2)(lambda: result)()
    human.will("review", "Approve", by="ada", form=form)
    first, second = human.run(flow, wait=False).asked
    assert "420" in first.body
    assert second.body == first.body.replace("420", "400")


def test_tuple_names_a_row_with_several_key_columns(human):
    """The error for an unknown row shows valid keys."""
    rows = [{"day": 4, "region": "eu", "sales": 1}, {"day": 4, "region": "us", "sales": 2}]
    with DAG("selling") as flow:
        options = {"row_key": ["day", "region"], "edit": ["sales"], "allow_exclude": True}
        handoff_task.approval(task_id="review", **options)(lambda: rows)()
    human.will("review", "Approve", changes={(4, "eu"): {"sales": 3}}, exclude={(4, "us"): "Late."})
    assert human.run(flow).xcom("review") == [{"day": 4, "region": "eu", "sales": 3}]
    human = Human()
    human.will("review", "Approve", exclude={"eu": "Late."})
    with pytest.raises(AnswerNotAccepted, match="Valid keys include '4 / eu', '4 / us'"):
        human.run(flow)
