"""A user who answers in time is not overruled, however long the task waits for a worker."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from airflow.models import TaskInstance
from airflow.models.hitl import HITLDetail
from airflow.sdk import DAG, task
from airflow.utils.session import create_session
from tests.model.delayed_answers import (
    MINUTE,
    finish_answer,
    no_call_is_left,  # noqa: F401
    send_delayed_answer,
    start_counting_run,
    start_pending_run,
)
from tests.model.run import CHANNELS, Forms, Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM, SCENARIOS, TIMEOUT
from tests.tiers import mark_full

from airflow_handoff._store.answers import can_resume_with_event, is_sqlite
from airflow_handoff.decorators import ask
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import Question

HOUR = timedelta(hours=1)


@pytest.fixture
def impatient(monkeypatch):
    """A delayed answer gets 425 at once, and its ticket expires."""
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)
    monkeypatch.setattr("airflow_handoff.server.services.answers.tickets.RETRY_WINDOW_SECONDS", 0)


@pytest.fixture
def resumable():
    if not can_resume_with_event():
        pytest.skip("before Airflow 3.3, the API server cannot resume a task on SQLite")


def wake_task(run, after):
    """Let time pass until a timer has woken the task, which then waits for a worker."""
    run.airflow.clock.shift(after + MINUTE)
    assert run.airflow.schedule(run.dag_id)


def start_reminded_run(airflow, scenario=APPROVAL, **arguments):
    run = start_pending_run(airflow, scenario, remind_after=HOUR, **arguments)
    wake_task(run, HOUR)
    return run


def set_paused(run, is_paused):
    run.ok("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=is_paused)


def pass_deadline(run):
    run.airflow.clock.shift(TIMEOUT + MINUTE)
    run.advance()
    run.airflow.clock.shift(MINUTE)
    run.advance()


def read_page(run, user="ada"):
    return run.airflow.call(user, "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text


def write_answer_to_row(run, user, option):
    """Save an answer without resuming the task, as Airflow's own endpoint does before 3.3."""
    with create_session(scoped=False) as session:
        row = session.get(HITLDetail, run.airflow.task_instance(run.dag_id, "ask").id)
        row.chosen_options = [option]
        row.responded_by = {"id": str(run.airflow.user_ids[user]), "name": user}
        row.responded_at = datetime.now(UTC)


def assert_not_overruled(run, user):
    assert (run.state(), run.received) == ("failed", [])
    assert type(run.airflow.last_error).__name__ == "HumanTimeout"
    assert user in str(run.airflow.last_error)


@pytest.mark.parametrize(
    "channel",
    ["airflow", *(pytest.param(name, marks=pytest.mark.full) for name in CHANNELS if name != "airflow")],
)
def test_rejection_counts_in_a_paused_dag_after_a_reminder(airflow, impatient, channel):
    run = start_reminded_run(airflow, defaults="Approve")
    set_paused(run, True)
    assert run.answer("bob", "Reject", channel=channel).status_code in (200, 303)
    set_paused(run, False)
    pass_deadline(run)
    assert (run.state(), run.state("pay"), run.received) == ("success", "skipped", [])


@pytest.mark.full
@pytest.mark.parametrize("scenario", [item for item in SCENARIOS if item is not CALLBACK], ids=repr)
def test_every_kind_of_request_accepts_an_answer_while_it_waits_for_a_worker(airflow, impatient, scenario):
    run = start_reminded_run(airflow, scenario)
    assert run.answer("ada", quantity=7).status_code == 200
    run.advance()
    if scenario.quorum > 1:
        run.approve("bob")
    assert [values["quantity"] for values in run.received] == [7]


def test_answer_keeps_a_queued_task_on_its_way_to_the_worker(airflow, impatient):
    run = start_reminded_run(airflow)
    woken = airflow.task_instance(run.dag_id, "ask")
    with create_session(scoped=False) as session:
        session.get(TaskInstance, woken.id).state = "queued"
    assert run.answer("bob", "Reject").status_code == (425 if is_sqlite() else 200)
    queued = airflow.task_instance(run.dag_id, "ask")
    assert (queued.state, queued.scheduled_dttm) == ("queued", woken.scheduled_dttm)


@pytest.mark.full
def test_late_answer_does_not_replace_a_reminder(airflow, impatient):
    run = start_reminded_run(airflow, on_timeout="reject")
    airflow.clock.shift(TIMEOUT)
    response = run.answer("ada")
    assert (response.status_code, "after the deadline" in response.text) == (409, True)


@pytest.mark.full
def test_reminder_is_sent_after_a_vote_that_has_replaced_it(airflow, impatient):
    reminders = []
    run = start_reminded_run(airflow, QUORUM, reminder_notifiers=lambda context: reminders.append(1))
    assert run.answer("ada").status_code == 200
    run.advance()
    assert (run.voters(), reminders) == (["ada"], [1])


@pytest.mark.parametrize("status", ["success", "progress"])
@pytest.mark.full
def test_callback_is_saved_while_its_task_waits_for_a_worker(airflow, impatient, status):
    run = start_pending_run(airflow, CALLBACK, retries=0)
    airflow.clock.shift(TIMEOUT / 2)
    assert run.answer("ada", "progress").is_success
    wake_task(run, TIMEOUT / 2)
    assert run.answer("ada", status, 5).is_success
    airflow.clock.shift(TIMEOUT * 0.75)
    run.advance()
    assert run.state() == ("success" if status == "success" else "pending")


@pytest.mark.full
def test_vote_that_leaves_the_request_open_waits_until_a_new_assignee_is_told(airflow, impatient, resumable):
    run = start_pending_run(airflow)
    assert run.reassign("cleo", "dan").status_code == 200
    assert run.answer("ada").status_code == 425
    assert run.answer("bob", "Reject").status_code == 200


@pytest.mark.full
def test_answer_does_not_replace_a_withdrawal(airflow, impatient, resumable):
    run = start_pending_run(airflow, APPROVAL)
    action, values = next(form for form in Forms(read_page(run, "rita")).forms if "withdraw" in form[0])
    assert airflow.call("rita", "POST", action, data=values).status_code == 303
    assert run.answer("ada").status_code == 425
    run.advance()
    assert (run.state(), run.received) == ("failed", [])


def test_answer_in_the_row_beats_the_timeout_without_the_plugin(airflow, separate_execution_api):
    run = start_reminded_run(airflow, defaults="Approve")
    write_answer_to_row(run, "bob", "Reject")
    pass_deadline(run)
    assert (run.state("pay"), run.received) == ("skipped", [])


def test_answer_in_the_row_beats_the_event_of_the_deadline(airflow):
    run = start_pending_run(airflow, APPROVAL, on_timeout="auto_approve")
    wake_task(run, TIMEOUT)
    write_answer_to_row(run, "bob", "Reject")
    pass_deadline(run)
    assert (run.state("pay"), run.received) == ("skipped", [])


@pytest.mark.full
def test_new_delegation_does_not_erase_an_answer_in_the_row(airflow):
    run = start_reminded_run(airflow, defaults="Approve")
    run.delegate("ada", "dan")
    write_answer_to_row(run, "bob", "Reject")
    run.advance()
    pass_deadline(run)
    assert (run.state("pay"), run.received) == ("skipped", [])


@pytest.mark.full
def test_retry_of_a_notification_does_not_apply_the_defaults(airflow, resumable):
    calls = []

    def notify(context):
        calls.append(1)
        if len(calls) == 2:
            raise ConnectionError

    run = start_pending_run(airflow, APPROVAL, defaults="Approve", notifiers=notify)
    assert run.reassign("ada", "dan").status_code == 200
    run.advance()
    airflow.clock.shift(2 * MINUTE)
    run.advance()
    assert (run.state(), run.received, len(calls)) == ("pending", [], 3)


def test_timeout_does_not_approve_over_a_vote_that_a_pause_has_turned_away(airflow, resumable):
    mail = RequestMail(addresses={"ada": "ada@example.org"})
    run = start_counting_run(airflow, timeout_notifiers=mail, on_timeout="auto_approve")
    set_paused(run, True)
    assert run.answer("bob", "Reject").status_code == 409
    assert run.answer("rita").status_code == 403  # The requester is not told to answer again later.
    set_paused(run, False)
    pass_deadline(run)
    assert_not_overruled(run, "bob")
    assert "bob sent an answer in time" in read_page(run)
    assert "bob sent an answer in time" in " ".join(
        airflow.emails[-1].get_body("plain").get_content().split()
    )


@pytest.mark.parametrize(
    ("arguments", "states"),
    [
        ({"on_timeout": "reject"}, ("success", "skipped")),
        ({"defaults": "Reject"}, ("success", "skipped")),
        ({"on_timeout": "skip"}, ("skipped", "skipped")),
    ],
)
@pytest.mark.full
def test_other_timeouts_ignore_who_was_turned_away(airflow, impatient, arguments, states):
    run = start_counting_run(airflow, **arguments)
    assert run.answer("bob").status_code == 425
    pass_deadline(run)
    assert (run.state(), run.state("pay")) == states


def test_defaults_that_airflow_has_written_are_removed(airflow, impatient, resumable):
    run = start_pending_run(airflow, APPROVAL, defaults="Approve")
    assert run.reassign("ada", "dan").status_code == 200
    assert run.act_while_running(lambda: run.answer("bob", "Reject")).status_code == 425
    pass_deadline(run)
    assert_not_overruled(run, "bob")
    assert "Approved on timeout" not in read_page(run)


@pytest.mark.parametrize("is_delayed", [True, False])
def test_timeout_does_not_approve_over_a_rejection_that_a_correction_has_outdated(airflow, is_delayed):
    run = start_pending_run(airflow, on_timeout="auto_approve")
    body = {"options": ["Reject"], "digest": run.request()["handoff"]["digest"]}
    assert run.answer("ada", quantity=4).status_code == 200
    if is_delayed:
        rejection = send_delayed_answer(run, "bob", "Reject")
        run.advance()
        assert finish_answer(rejection) == 409
    else:
        run.advance()
        assert airflow.call("bob", "POST", f"{run.handoff_path}/answer/ask", json=body).status_code == 409
    pass_deadline(run)
    assert_not_overruled(run, "bob")


@pytest.mark.parametrize(
    ("user", "quantity"),
    [("ada", 4), ("dan", None), ("rita", None)],
    ids=["double click", "unassigned", "requester"],
)
@pytest.mark.full
def test_answer_that_could_not_count_does_not_prevent_automatic_approval(airflow, impatient, user, quantity):
    run = start_pending_run(airflow, on_timeout="auto_approve")
    assert run.answer("ada", quantity=4).status_code == 200
    assert run.answer(user, quantity=quantity).status_code == 425
    pass_deadline(run)
    assert len(run.received) == 1


@pytest.mark.full
def test_user_whose_later_answer_was_saved_is_not_turned_away(airflow, impatient):
    run = start_counting_run(airflow, required_rejections=2, on_timeout="auto_approve")
    assert run.answer("bob").status_code == 425
    run.advance()
    assert run.answer("bob", "Reject").status_code == 200
    pass_deadline(run)
    assert len(run.received) == 1


@pytest.mark.full
def test_user_who_was_turned_away_from_an_earlier_round_does_not_count(airflow, impatient):
    revised = Question(subject="Pay less?", options=("Approve", "Reject"))
    run = start_counting_run(airflow, revise=lambda *_: revised, max_rounds=2, on_timeout="auto_approve")
    assert run.answer("bob").status_code == 425
    run.advance()
    assert run.answer("cleo", "Reject").status_code == 200
    run.advance()
    pass_deadline(run)
    assert len(run.received) == 1


@pytest.mark.parametrize(("question", "state"), [(1, "success"), (2, "failed")])
@pytest.mark.full
def test_only_the_current_call_of_ask_counts(airflow, impatient, question, state):
    def ask_twice():
        for subject in ("First?", "Second?"):
            ask(subject, defaults="OK", response_timeout=TIMEOUT)

    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        task.asking(task_id="ask", remind_after=HOUR)(ask_twice)()
    run.replace_dag(dag)
    statuses = []
    for number in (1, 2):
        run.advance()
        if number == question:
            wake_task(run, HOUR)
            response = run.act_while_running(lambda: run.answer("bob", "OK"))
            statuses.append(response.status_code)
        if number == 1:
            assert run.answer("ada", "OK").status_code == 200
    pass_deadline(run)
    assert (statuses, run.state()) == ([425], state)


@pytest.mark.full
def test_user_who_was_turned_away_counts_after_a_retry(airflow, impatient):
    run = start_counting_run(airflow, on_timeout="auto_approve")
    assert run.answer("bob", "Reject").status_code == 425
    assert run.advance(kill_after=1)
    pass_deadline(run)
    assert_not_overruled(run, "bob")


@pytest.mark.parametrize(
    "arguments",
    [pytest.param({"on_timeout": "auto_approve"}, marks=pytest.mark.full), {"defaults": "Approve"}],
)
@pytest.mark.parametrize(("option", "payments"), [("Reject", 0), ("Approve", 2)])
def test_clearing_a_rejection_after_its_due_date_does_not_approve(airflow, arguments, option, payments):
    due_date = datetime.now(UTC) + TIMEOUT
    run = start_pending_run(airflow, APPROVAL, response_timeout=due_date, **arguments)
    assert run.answer("bob", option).status_code == 200
    pass_deadline(run)
    run.clear()
    run.advance()
    pass_deadline(run)
    assert len(run.received) == payments
    if option == "Reject":
        assert_not_overruled(run, "bob")


@pytest.mark.full
def test_revision_after_the_due_date_does_not_approve(airflow):
    revised = Question(subject="Pay less?", options=("Approve", "Reject"))
    due_date = datetime.now(UTC) + TIMEOUT
    run = start_pending_run(
        airflow,
        APPROVAL,
        response_timeout=due_date,
        revise=lambda *_: revised,
        max_rounds=2,
        on_timeout="auto_approve",
    )
    assert run.answer("bob", "Reject").status_code == 200
    pass_deadline(run)
    assert_not_overruled(run, "bob")


@pytest.mark.full
def test_rejection_before_a_clear_does_not_affect_a_request_that_can_be_answered(airflow):
    """This holds only with the standard provider's arguments, so the links are not signed."""
    run = start_pending_run(airflow, APPROVAL, defaults="Approve", signed_links=False)
    assert run.answer("bob", "Reject").status_code == 200
    run.advance()
    run.clear()
    run.advance()
    pass_deadline(run)
    assert len(run.received) == 1


def test_correction_stays_visible_during_every_call_of_the_task(airflow):
    run = start_pending_run(airflow)
    assert run.answer("ada", quantity=4).status_code == 200
    pages = []
    airflow.execute(airflow.schedule(run.dag_id)[0], before_call=lambda: pages.append(read_page(run, "bob")))
    assert len(pages) > 3
    assert {("1 of 2" in page, 'value="4"' in page) for page in pages} == {(True, True)}


@pytest.mark.parametrize("channel", ["airflow", *mark_full("rest")])
@pytest.mark.parametrize(("has_seen_correction", "status"), [(True, 200), (False, 409)])
def test_vote_counts_as_soon_as_airflow_shows_the_correction(airflow, channel, has_seen_correction, status):
    """The task reopens its row before it stores its state."""
    run = start_pending_run(airflow)
    assert run.answer("ada", quantity=4).status_code == 200
    calls = [] if has_seen_correction else [send_delayed_answer(run, "bob", channel=channel)]

    def send_or_poll():
        if calls:
            calls[0].resume()
        elif not run.ok("bob", "GET", f"{run.path}/taskInstances/ask/-1/hitlDetails")["response_received"]:
            calls.append(send_delayed_answer(run, "bob", channel=channel))

    airflow.execute(airflow.schedule(run.dag_id)[0], before_call=send_or_poll)
    assert finish_answer(calls[0]) == status
    run.advance()
    assert run.state() == ("success" if has_seen_correction else "pending")
