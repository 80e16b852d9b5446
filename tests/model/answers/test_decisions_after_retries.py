"""A retry or a clear does not forget what a user decided, whatever has changed meanwhile."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from airflow.sdk import task
from dev.payments import Payments, pay
from tests.model.delayed_answers import finish_answer, no_call_is_left, send_delayed_answer  # noqa: F401
from tests.model.retries.history import History
from tests.model.retries.plans import Plan, Step
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM, TIMEOUT, Scenario
from tests.tiers import mark_full

from airflow_handoff._schema import keys
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.server.middleware import worker_calls
from airflow_handoff.server.services.audit import recording

FEATURES = {"due_date": False, "notifies": True, "policy": True, "revises": False}
CONVERSATION = {"named": True, "equal_text": True, "strict": True, "paid_leave": False}


def start(airflow, shape="operator", features=(), **initial):
    """Open a request. The history checks each piece of work against the responses."""
    history = History(airflow, Plan("fixed", 0, shape, FEATURES | CONVERSATION | dict(features), initial, ()))
    history.start()
    return history


def assert_timeout_names(history, user):
    history.take_step(Step("time_out"))
    assert (history.read_task().state, history.world.work) == ("failed", [])
    assert f"because {user} had objected" in str(history.airflow.last_error)
    assert "approve_if can then decide" in str(history.airflow.last_error)


@pytest.mark.parametrize(
    ("shape", "failure"), [("operator", "kill"), pytest.param("mapped", "kill_twice", marks=pytest.mark.full)]
)
@pytest.mark.compat
def test_rule_does_not_override_a_rejection(airflow, shape, failure):
    history = start(airflow, shape)
    history.take_step(Step("object", ("rule",), failure))
    assert (history.read_task().state, history.world.work) == ("success", [])


def test_rule_does_not_override_a_correction(airflow):
    history = start(airflow, "result")
    history.answer("Approve", 60)
    history.world.rule = True
    history.advance("kill")
    assert history.world.work == [(None, "Approve", 60)]


@pytest.mark.full
def test_rule_does_not_override_a_request_for_changes_after_revise_has_raised(airflow):
    history = start(airflow, features={"revises": True})
    history.take_step(Step("object", ("rule",), "own_code"))
    assert (history.shown.round, history.is_pending()) == (2, True)


@pytest.mark.parametrize(
    ("event", "changes", "asks_again"),
    [
        ("object", (), True),
        *(
            pytest.param(*case, marks=pytest.mark.full)
            for case in [
                ("correct", (), True),
                ("withdraw", (), True),
                ("approve", (), False),
                ("object", ("body",), False),
                ("withdraw", ("body",), False),
            ]
        ),
    ],
)
def test_rule_applies_after_a_clear_unless_a_user_objected_to_the_same_question(
    airflow, configure, event, changes, asks_again
):
    configure("audit_snapshots", "False")
    history = start(airflow)
    history.take_step(Step(event))
    history.take_step(Step("clear", ("rule", *changes)))
    assert history.is_pending() == asks_again


@pytest.mark.compat
@pytest.mark.parametrize("change", ["rule", *mark_full("due date")])
def test_objection_follows_its_item_to_another_map_index(airflow, change):
    items, rules = ["A", "B"], [False]
    due_date = datetime.now(UTC) + TIMEOUT

    def build():
        arguments = {
            "approve_if": lambda _: rules[-1],
            "response_timeout": due_date,
            "on_timeout": "auto_approve",
        }
        review = task.approval(task_id="ask", **arguments)(lambda invoice: invoice)
        pay.expand(value=review.expand(invoice=task(task_id="items")(lambda: items)()))

    run = Payments(airflow, build)
    run.answer("ask", "Reject", index=0)
    run.answer("ask", "Approve", index=1)
    items.reverse()
    rules.append(change == "rule")
    airflow.clock.shift(2 * TIMEOUT * (change != "rule"))
    run.clear("items", include_downstream=True)
    airflow.clock.shift(timedelta(minutes=1))
    airflow.advance(run.dag_id)
    assert run.state("ask", 1) == ("pending" if change == "rule" else "failed")
    assert run.state("ask", 0) == "success" or change != "rule"
    assert "A" not in run.paid


@pytest.mark.parametrize("shape", ["result", *mark_full("choice", "branch")])
@pytest.mark.parametrize("event", ["object", *mark_full("correct")])
def test_timeout_does_not_override_an_objection_to_a_question_that_has_changed(airflow, shape, event):
    history = start(airflow, shape)
    history.take_step(Step(event, ("body",), "kill"))
    assert_timeout_names(history, history.responses[0].user)


@pytest.mark.full
@pytest.mark.parametrize(("changes", "amounts"), [(("body",), []), ((), [60])])
def test_only_a_lost_correction_stops_the_timeout(airflow, changes, amounts):
    history = start(airflow, "result", quorum=2)
    history.answer("Approve", 60)
    history.take_step(Step("wait", changes, "kill"))
    history.take_step(Step("time_out"))
    assert [amount for _, _, amount in history.world.work] == amounts


@pytest.mark.full
def test_timeout_applies_once_the_objector_has_answered_again(airflow):
    history = start(airflow, quorum=2)
    history.answer("Reject", 100, user="ada")
    history.take_step(Step("wait", ("body",), "kill"))
    history.answer("Approve", 100, user="ada")
    history.take_step(Step("wait", ("subject",), "kill"))
    history.take_step(Step("time_out"))
    assert history.world.work == [(None, "Approve", 100)]


@pytest.mark.full
def test_rejection_that_had_decided_stops_the_timeout_if_more_are_required_now(airflow):
    history = start(airflow)
    history.take_step(Step("object", ("rejections",), "kill"))
    assert_timeout_names(history, history.responses[0].user)


@pytest.mark.parametrize("shape", ["ask", *mark_full("operator", "choice")])
def test_withdrawal_survives_its_worker_and_ends_with_a_clear(airflow, shape):
    history = start(airflow, shape)
    history.take_step(Step("withdraw", ("body",), "kill"))
    assert (history.read_task().state, str(airflow.last_error)) == ("failed", "rita has withdrawn 'ask'.")
    history.take_step(Step("clear"))
    assert history.is_pending()


@pytest.mark.parametrize("change", ["assignees", *mark_full("quorum")])
def test_smaller_quorum_does_not_hide_a_veto(airflow, change):
    history = start(airflow, quorum="all", assignees=("ada", "bob"))
    history.answer("Approve", 100, user="bob")
    history.advance()
    history.answer("Reject", 100, user="ada")
    setattr(history.world, change, ("bob",) if change == "assignees" else 1)
    history.advance("kill")
    assert (history.read_task().state, history.world.work) == ("success", [])


@pytest.mark.parametrize("named", [True, *mark_full(False)])
def test_answer_does_not_move_to_an_equal_question(airflow, named):
    history = start(airflow, "ask", {"named": named}, continues=False)
    for step in (Step("time_out"), Step("approve"), Step("approve", failure="own_code")):
        history.take_step(step)
    assert (history.read_task().state, [item for item, _, _ in history.world.work]) == ("success", [2, 3])


def test_timeout_of_ask_does_not_override_a_rejection_of_the_same_call(airflow):
    history = start(airflow, "ask", {"strict": False})
    history.take_step(Step("object", ("body",), "kill"))
    history.take_step(Step("time_out"))
    history.take_step(Step("time_out"))
    assert [item for item, _, _ in history.world.work] == [2]


@pytest.mark.parametrize(
    ("shape", "option"), [("operator", "Approve"), pytest.param("choice", "pay", marks=pytest.mark.full)]
)
@pytest.mark.parametrize("policy", [True, *mark_full(False)])
def test_recorded_timeout_is_not_asked_again(airflow, shape, option, policy):
    history = start(airflow, shape, {"policy": policy})
    history.take_step(Step("time_out", ("rule",), "post_execute"))
    assert (history.read_task().try_number, history.read_task().state) == (2, "success")
    assert history.world.work == [(None, option, 100)]
    assert history.find_cause(None) == "timeout"


@pytest.mark.full
@pytest.mark.parametrize(
    ("on_timeout", "state"), [("reject", "success"), ("fail", "failed"), ("skip", "skipped")]
)
def test_recorded_timeout_survives_its_worker(airflow, on_timeout, state):
    run = Run(airflow, APPROVAL, on_timeout=on_timeout)
    run.advance()
    airflow.clock.shift(2 * TIMEOUT)
    (ti,) = airflow.schedule(run.dag_id)
    assert airflow.execute(ti, kill_if=lambda: '"timedout": true' in airflow.read_audit_log(run.dag_id))
    run.advance()
    assert (run.state(), run.received) == (state, [])


@pytest.mark.full
def test_log_says_why_an_approved_draft_is_asked_again(airflow, monkeypatch, capfd):
    monkeypatch.delitem(worker_calls._CALLS_WITH_ARGUMENT, keys.Call.DRAFTS)  # As in an earlier API server.
    history = start(airflow, features={"revises": True})
    history.take_step(Step("object"))
    history.answer("Approve", 100, user="bob")
    history.take_step(Step("wait", ("revision",), "kill"))
    assert (history.is_pending(), history.shown.round) == (True, 2)
    assert "The earlier answer of bob does not count, because the question has changed" in "".join(
        capfd.readouterr()
    )


@pytest.mark.full
@pytest.mark.parametrize(("event", "change"), [("object", "rule"), ("object", "body"), ("correct", "body")])
def test_entries_without_a_recovery_record_protect_too(airflow, monkeypatch, event, change):
    build_details = recording.build_answer_details

    def build_as_before(*args, **kwargs):
        details = build_details(*args, **kwargs)
        details.model_fields_set.discard("recovery")
        return details

    monkeypatch.setattr(recording, "build_answer_details", build_as_before)
    history = start(airflow)
    history.take_step(Step(event, (change,), "kill"))
    assert '"recovery"' not in airflow.read_audit_log(history.dag_id)
    if history.is_pending():
        history.take_step(Step("time_out"))
    assert history.world.work == []


@pytest.mark.full
@pytest.mark.parametrize("is_told_first", [False, True])
def test_rule_does_not_override_an_answer_that_was_waiting_for_the_lost_worker(airflow, is_told_first):
    conditions = [False]
    run = Run(airflow, APPROVAL)
    run.replace_dag(lambda: APPROVAL.dag(run.dag_id, approve_if=lambda context: conditions[-1]))
    run.advance()
    assert run.reassign("ada", "dan").is_success
    calls = []

    def send_rejection():
        if run.state() == "running" and not calls:
            calls.append(send_delayed_answer(run, "bob", option="Reject"))

    airflow.execute(airflow.schedule(run.dag_id)[0], before_call=send_rejection, kill_if=lambda: bool(calls))
    if is_told_first:
        assert finish_answer(calls[0]) in (404, 409)
    conditions.append(True)
    run.advance()
    assert (run.state(), run.received) == ("pending", [])
    if not is_told_first:
        assert finish_answer(calls[0]) == 409


@pytest.mark.sql
@pytest.mark.parametrize("scenario", [Scenario("HITLOperator", "OK"), *mark_full(QUORUM, CALLBACK)], ids=repr)
def test_huge_number_counts_or_is_refused_on_arrival(airflow, database_url, scenario):
    run = Run(airflow, scenario, **({} if scenario == CALLBACK else {"params": {"quantity": 1.5}}))
    run.advance()
    response = run.answer("ada", quantity=1e22)
    run.advance()
    if database_url.startswith("postgresql"):
        assert (response.status_code, "too large" in response.text, run.state()) == (400, True, "pending")
    else:
        assert run.received == [{"quantity": 1e22}] or run.voters() == ["ada"]


def test_first_attempt_asks_the_plugin_nothing_about_earlier_ones(airflow, monkeypatch):
    calls = []
    dispatch_call = worker_calls._dispatch_call
    monkeypatch.setattr(
        worker_calls, "_dispatch_call", lambda *args: calls.append(args[1]) or dispatch_call(*args)
    )
    run = Run(airflow, APPROVAL, approve_if=False, on_timeout="auto_approve", notifiers=[])
    run.advance()
    airflow.clock.shift(2 * TIMEOUT)
    run.advance()
    assert len(run.received) == 1
    # The delegations replace the call that read their Variable.
    assert calls == [keys.Call.DELEGATIONS, keys.Call.DELAYED_ANSWERS]


class RaisingHook(ApprovalOperator):
    def process_trigger_event_error(self, event):
        raise RuntimeError("Ask again.")


class CatchingSubclass(ApprovalOperator):
    def execute_complete(self, context, event):
        try:
            return super().execute_complete(context, event)
        except Exception as error:
            raise RuntimeError("Ask again.") from error


@pytest.mark.parametrize("operator", [RaisingHook, *mark_full(CatchingSubclass)])
def test_subclass_that_retries_a_timeout_asks_again(airflow, operator):
    arguments = {"response_timeout": TIMEOUT, "retries": 2, "retry_delay": timedelta(0)}
    run = Payments(airflow, lambda: operator(task_id="ask", subject="Pay?", **arguments) >> pay("A"))
    for try_number in (2, 3):
        airflow.clock.shift(2 * TIMEOUT)
        airflow.advance(run.dag_id)
        assert (run.state("ask"), airflow.task_instance(run.dag_id, "ask").try_number) == (
            "pending",
            try_number,
        )
    run.answer("ask", "Approve")
    assert run.paid == ["A"]
