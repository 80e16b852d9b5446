"""The ``human`` fixture and its error messages."""

from __future__ import annotations

from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, BaseOperator, Param, dag, task, task_group
from airflow.triggers.base import BaseTrigger, TriggerEvent

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff._airflow.testruns import RunStuck
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    EscalationStep,
    HITLEntryOperator,
    HITLOperator,
    HumanRejected,
    HumanTimeout,
)
from airflow_handoff.testing.human import Human
from airflow_handoff.testing.script import (
    AnswerNotAccepted,
    UnansweredRequest,
    UnexpectedRequest,
    UnusedAnswers,
)


def one(**arguments: Any) -> Any:
    """A Dag with one request and a task after it."""

    @dag(schedule=None)
    def flow():
        @task
        def after(): ...

        given = {"options": ["a", "b"], **arguments}
        HITLOperator(task_id="ask", subject="Which?", body="One of two.", **given) >> after()

    return flow()


def test_a_missing_answer_fails_the_test_with_the_question(human: Human) -> None:
    """Nothing hangs, and the message says what to add."""
    human.will("aks", "a")
    with pytest.raises(UnansweredRequest) as caught:
        human.run(one(params={"n": Param(type="integer")}))
    human._script.answers.clear()
    message = str(caught.value)
    for part in (
        "ask asks: Which?",
        "One of two.",
        "a | b",
        "field n",
        "human.will('ask', 'a', form={'n': 1})",
        "aks: a",
    ):
        assert part in message


def test_unused_answer_fails_the_test(human: Human) -> None:
    """A step that was removed from the Dag does not go unnoticed."""
    human.will("ask", "a")
    human.will("gone", "Approve")
    human.run(one())
    with pytest.raises(UnusedAnswers, match="gone: Approve"):
        human.check_all_asked()
    human._script.answers.clear()


def test_an_answer_that_breaks_the_rules_fails_the_test(human: Human) -> None:
    """The errors are the same as the answer service's."""
    human.will("ask", "c")
    with pytest.raises(AnswerNotAccepted, match=r"'c'.* human.will\('ask', 'a'\)"):
        human.run(one())
    human._script.answers.clear()


def test_unassigned_user_cannot_answer(human: Human) -> None:
    """The request stays pending."""
    human.will("ask", "a", by="eve", refused=True)
    human.will("ask", "a", by="ada")
    run = human.run(one(assigned_users=[{"id": "ada", "name": "Ada"}]))
    assert run.asked[0].assigned_users == ("ada",)
    assert run.xcom("ask")["responded_by_user"]["id"] == "ada"


def test_an_order_is_kept(human: Human) -> None:
    """A request that opens out of order fails the test."""

    @dag(schedule=None)
    def flow():
        first = HITLEntryOperator(task_id="first", subject="Form", params={"n": 1})
        first >> ApprovalOperator(task_id="second", subject="Go?")

    human.will_answer_in_order([("first", "OK", {"n": 2}), human.answer("second", "Approve", by="ada")])
    run = human.run(flow)
    assert run.order == ["first", "second"]
    assert run.xcom("first")["params_input"] == {"n": 2}
    human.will_answer_in_order([("second", "Approve"), ("first", "OK")])
    with pytest.raises(UnexpectedRequest, match="second: Approve"):
        human.run(flow)
    human._script.in_order.clear()


def test_timeouts_need_no_waiting(human: Human) -> None:
    """The clock advances for the tasks and is restored afterwards."""
    before = datetime.now(UTC)
    human.will_time_out("ask")
    run = human.run(one(response_timeout=timedelta(days=3), retries=2))
    assert run.states == {"ask": "failed", "after": "upstream_failed"}
    assert isinstance(run.errors["ask"], HumanTimeout)
    assert run.tries("ask") == 1
    assert datetime.now(UTC) - before < timedelta(hours=1)


def test_defaults_apply_on_timeout(human: Human) -> None:
    """The answer has no respondent and is marked as timed out."""
    human.will_time_out("ask")
    run = human.run(one(response_timeout=timedelta(days=3), defaults=["b"]))
    value = run.xcom("ask")
    assert (value["chosen_options"], value["timedout"], value["responded_by_user"]) == (["b"], True, None)
    assert run.states["after"] == "success"


def test_an_answer_in_time_wins_over_one_that_comes_too_late(human: Human) -> None:
    """An answer before the deadline is used. After the deadline, the default applies."""
    human.will("ask", "a", after=timedelta(hours=2))
    run = human.run(one(response_timeout=timedelta(hours=3), defaults=["b"]))
    assert run.xcom("ask")["chosen_options"] == ["a"]
    human.will("ask", "a", after=timedelta(hours=4))
    run = human.run(one(response_timeout=timedelta(hours=3), defaults=["b"]))
    assert run.xcom("ask")["chosen_options"] == ["b"]
    human._script.answers.clear()


def test_request_without_a_deadline_cannot_time_out(human: Human) -> None:
    """This is reported as an error in the test."""
    human.will_time_out("ask")
    with pytest.raises(AnswerNotAccepted, match="response_timeout"):
        human.run(one())
    human._script.answers.clear()


def test_triggering_user_cannot_approve(human: Human) -> None:
    """Without another answer, the request times out."""

    @dag(schedule=None)
    def flow():
        ApprovalOperator(
            task_id="gate",
            subject="Go?",
            assigned_users=["ada", "grace", "mira"],
            required_approvals=2,
            allow_self_approval=False,
            remind_every=timedelta(hours=1),
            response_timeout=timedelta(hours=4),
            on_timeout="reject",
        )

    human.will("gate", "Approve", by="ada", refused=True)
    human.will("gate", "Approve", by="grace")
    with pytest.raises(UnansweredRequest, match=r"human.will\('gate', 'Approve', by='mira'\)"):
        human.run(flow, started_by="ada")
    human.will_time_out("gate")
    run = human.run(flow, started_by="ada")
    assert (run.xcom("gate", "handoff")["timedout"], len(run.asked)) == (True, 4)


def test_retries_need_no_waiting(human: Human) -> None:
    """The clock jumps over retry_delay."""

    @dag(schedule=None)
    def flow():
        @task(retries=2, retry_delay=timedelta(hours=5))
        def flaky(ti=None):
            if ti.try_number < 3:
                raise ValueError("not yet")

        flaky()

    run = human.run(flow)
    assert (run.state, run.tries("flaky")) == ("success", 3)


def test_a_rejection_that_fails(human: Human) -> None:
    """The test can inspect the task's exception."""

    @dag(schedule=None)
    def flow():
        ApprovalOperator(task_id="gate", subject="Go?", fail_on_reject=True, retries=1)

    human.will("gate", "Reject", by="ada")
    run = human.run(flow)
    assert (run.state, run.states) == ("failed", {"gate": "failed"})
    assert isinstance(run.errors["gate"], HumanRejected)
    assert run.xcom("gate", "handoff")["outcome"] == "rejected"


def test_a_key_and_an_index_name_a_request(human: Human) -> None:
    """The approval key does as well as the task id; mapped instances are distinguished."""

    @dag(schedule=None)
    def flow():
        ApprovalOperator.partial(task_id="gate", approval_key="release", reject_policy="majority").expand(
            subject=["a?", "b?", "c?"]
        )

    human.will("release", "Reject", map_index=1)
    human.will("release", "Approve", map_index=0)
    human.will("release", "Approve", map_index=2)
    run = human.run(flow)
    assert [request.subject for request in run.asked_by("release")] == ["a?", "b?", "c?"]
    assert [run.xcom("gate", map_index=index)["chosen_options"][0] for index in range(3)] == [
        "Approve",
        "Reject",
        "Approve",
    ]


def test_the_standard_operators(human: Human) -> None:
    """Dags that are still to migrate can be tested, too."""

    @dag(schedule=None)
    def flow():
        @task
        def after(): ...

        gate = standard.ApprovalOperator(task_id="gate", subject="Go?", params={"n": 3})
        gate >> after()

    human.will("gate", "Approve", by="ada", form={"n": 4})
    run = human.run(flow)
    assert run.states == {"gate": "success", "after": "success"}
    assert run.xcom("gate")["params_input"] == {"n": 4}


def test_the_configuration_of_the_run(human: Human) -> None:
    """Templates see it."""
    human.will("ask", "a")
    dag_with_conf = one(options=["a", "b"])
    dag_with_conf.get_task("ask").subject = "{{ dag_run.conf['amount'] }} euros?"
    run = human.run(dag_with_conf, conf={"amount": 7})
    assert run.asked[0].subject == "7 euros?"


def test_a_quorum_with_a_reminder_and_an_escalation(human: Human) -> None:
    """Votes are cast in order, and timers that are due fire first."""
    notified: list[str] = []

    def note(name: str) -> Any:
        return lambda context: notified.append(f"{name} {context.get('handoff', {}).get('event', 'asked')}")

    @dag(schedule=None)
    def flow():
        ApprovalOperator(
            task_id="gate",
            subject="Go?",
            required_approvals=2,
            assigned_users=["ada", "grace"],
            remind_after=timedelta(hours=1),
            escalation=[EscalationStep(after=timedelta(hours=3), users=["mira"], notifiers=[note("step")])],
            notifiers=[note("all")],
        )

    human.will("gate", "Approve", by="eve", refused=True)
    human.will("gate", "Approve", by="ada")
    human.will("gate", "Approve", by="ada", refused=True)
    human.will("gate", "Approve", by="mira", after=timedelta(hours=4))
    run = human.run(flow)
    assert run.state == "success"
    assert [vote["respondent"]["id"] for vote in run.xcom("gate", "votes")] == ["ada", "mira"]
    assert notified == ["all asked", "all reminded", "step escalated"]


class OnceTrigger(BaseTrigger):
    """Fires at once."""

    def serialize(self) -> tuple[str, dict[str, Any]]:
        """Return the class path."""
        return f"{__name__}.OnceTrigger", {}

    async def run(self) -> Any:
        """Fire."""
        yield TriggerEvent("fired")


class DeferringOperator(BaseOperator):
    """Defers to a non-HITL trigger."""

    def execute(self, context: Any) -> None:
        """Defer."""
        self.defer(trigger=OnceTrigger(), method_name="resume")

    def resume(self, context: Any, event: Any) -> Any:
        """Return the event."""
        return event


def test_other_triggers_are_run_in_line(human: Human) -> None:
    """The triggers of other operators run in the test's process, as in ``DAG.test``."""

    @dag(schedule=None)
    def flow():
        DeferringOperator(task_id="wait") >> HITLOperator(task_id="ask", subject="Go?", options=["a"])

    human.will("ask", "a")
    run = human.run(flow)
    assert run.state == "success"
    assert run.xcom("wait") == "fired"


def test_a_dag_file(human: Human, tmp_path: Any) -> None:
    """A Dag can be given by path, and errors are reported in one sentence."""
    path = tmp_path / "flows.py"
    path.write_text(
        "from airflow.sdk import DAG\n"
        "from airflow_handoff.operators.hitl import ApprovalOperator\n"
        "for name in ('one', 'two'):\n"
        "    with DAG(name):\n"
        "        ApprovalOperator(task_id='gate', subject='Go?')\n"
    )
    human.will("gate", "Approve")
    assert human.run(path, dag_id="two").state == "success"
    with pytest.raises(DagFileUnreadable, match=r"dag_id.*one, two"):
        human.run(path)
    with pytest.raises(DagFileUnreadable, match="not a file"):
        human.run(tmp_path / "nothing.py")
    path.write_text("import no_such_module_anywhere\n")
    with pytest.raises(DagFileUnreadable, match="no_such_module_anywhere"):
        human.run(path)


def test_task_side_validation_reopens_the_request(human: Human) -> None:
    """The answer service does not know the operator's custom rule."""

    class Picky(HITLOperator):
        def validate_chosen_options(self, chosen_options: list[str]) -> None:
            if chosen_options == ["a"]:
                raise ValueError("not a today")

    @dag(schedule=None)
    def flow():
        Picky(task_id="ask", subject="Which?", options=["a", "b"])

    human.will("ask", "a")
    human.will("ask", "b")
    run = human.run(flow)
    assert [request.round for request in run.asked] == [0, 1]
    assert run.xcom("ask")["chosen_options"] == ["b"]


def test_stuck_run_is_aborted(human: Human) -> None:
    """Here a task depends on its failed previous run."""

    @dag(schedule=None, dag_id="stuck", start_date=datetime(2026, 1, 1, tzinfo=UTC))
    def flow():
        @task(depends_on_past=True)
        def never():
            raise ValueError("no")

        never()

    assert human.run(flow).state == "failed"
    with pytest.raises(RunStuck, match="never: None"):
        human.run(flow)


def test_run_without_tasks_is_not_a_success(human: Human) -> None:
    """Airflow creates no task instances before the start date."""
    with DAG("future", start_date=datetime(2099, 1, 1, tzinfo=UTC)) as future:
        ApprovalOperator(task_id="approve", subject="Pay?")
    with pytest.raises(RunStuck, match="future"):
        human.run(future)


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow has loops from 3.4 on")
def test_each_loop_iteration_has_its_own_answer(human: Human) -> None:
    """Results default to the latest iteration, whether or not the task is mapped."""

    def twice(loop: Any, **context: Any) -> bool:
        return bool(loop.index == 2)

    @task_group  # type: ignore[misc]
    def revise() -> None:
        read = HITLOperator.partial(task_id="read", subject="Fine?", options=["yes", "no"]).expand(
            body=["sales", "legal"]
        )
        read >> ApprovalOperator(task_id="board", subject="Version {{ loop.index }}?")

    @dag(schedule=None)
    def letters() -> None:
        revise.loop(max_iterations=3, until=twice)

    for number, option in ((1, "no"), (2, "yes")):
        human.will("revise.read", option, map_index=0)
        human.will("revise.read", option, map_index=1)
        human.will("revise.board", "Approve", by=f"ada{number}")
    run = human.run(letters())
    assert run.states == {
        "revise.board": "success",
        "revise.twice": "success",
        ("revise.read", 0): "success",
        ("revise.read", 1): "success",
    }
    assert [asked.iteration for asked in run.asked_by("revise.read", 1)] == [1, 2]
    assert [asked.subject for asked in run.asked_by("revise.board")] == ["Version 1?", "Version 2?"]
    chosen = [run.xcom("revise.read", map_index=1, iteration=one)["chosen_options"] for one in (1, 2, None)]
    assert chosen == [["no"], ["yes"], ["yes"]]


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow has loops from 3.4 on")
def test_callback_url_includes_the_iteration(human: Human, monkeypatch: pytest.MonkeyPatch) -> None:
    """The sending and waiting tasks are in the same loop."""
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "http://airflow.example")
    with DAG("paying", schedule=None) as flow:
        booked = ExternalCallbackOperator(task_id="booked")

        @task_group  # type: ignore[misc]
        def pay() -> None:
            paid = ExternalCallbackOperator(task_id="paid")

            @task
            def order(**context: Any) -> list[str]:
                return [one.callback_url(context).partition("?")[2] for one in (paid, booked)]

            order() >> paid

        pay.loop(max_iterations=1) >> booked
    human.will_call_back("pay.paid")
    human.will_call_back("booked")
    run = human.run(flow)
    assert (run.state, run.xcom("pay.order")) == ("success", ["iteration=1", ""])


def test_a_dag_may_change_between_two_runs(human: Human) -> None:
    """Both versions have the same ID but different mapped tasks."""
    for name in ("first", "second"):
        with DAG("changing", schedule=None) as flow:
            HITLOperator.partial(task_id=name, options=["a"]).expand(subject=["One?", "Two?"])
        human.will(name, "a", map_index=0)
        human.will(name, "a", map_index=1)
        assert human.run(flow).state == "success"


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow has loops from 3.4 on")
def test_approvals_are_counted_in_their_iteration_or_after_the_loop(human: Human) -> None:
    """A summary counts one iteration inside the loop, and all of them after it."""
    with DAG("counting", schedule=None) as flow:

        @task_group  # type: ignore[misc]
        def revise() -> None:
            read = ApprovalOperator.partial(task_id="read", subject="Fine?").expand(body=["sales", "legal"])
            read >> ApprovalSummaryOperator(task_id="count", require="any")

        revise.loop(max_iterations=2) >> ApprovalSummaryOperator(
            task_id="all", of="revise.read", require="majority"
        )
    for index, option in ((0, "Approve"), (1, "Approve"), (0, "Reject"), (1, "Approve")):
        human.will("revise.read", option, map_index=index)
    run = human.run(flow)
    counts = [run.xcom("revise.count", iteration=1), run.xcom("revise.count"), run.xcom("all")]
    assert [(count["approved"], count["rejected"], count["total"]) for count in counts] == [
        (2, 0, 2), (1, 1, 2), (3, 1, 4)
    ]  # fmt: skip


def test_a_list_of_options_and_a_date_are_entered(human: Human) -> None:
    """The task gets what a page would send."""
    params = {"start": Param("2027-01-01", type="string", format="date")}
    human.will("ask", ["a", "b"], form={"start": date(2027, 3, 4)})
    result = human.run(one(multiple=True, params=params)).xcom("ask")
    assert (result["chosen_options"], result["params_input"]) == (["a", "b"], {"start": "2027-03-04"})
    with pytest.raises(TypeError, match="must be a string, got 1"):
        human.will("ask", [1])
    with pytest.raises(TypeError, match="must be a timedelta"):
        human.will("ask", "a", after="2:30")
