"""Deriving a request's status from its rows."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff._store.records import RequestRecord, RequestRow
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.request import (
    HEARTBEAT_POLL_SECONDS,
    RequestStatus,
    StoredRequest,
    UnreadableState,
)

NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
SETTLE = timedelta(seconds=8)
QUESTION = Question(subject="s", options=("a", "b"))
STATE = RequestState(approval_key="k", kind="hitl", question=QUESTION, digest=QUESTION.digest)


def ago(seconds: float) -> datetime:
    """Return a moment before now."""
    return NOW - timedelta(seconds=seconds)


ROW = RequestRow("s", None, ("a", "b"), False, {}, (), ago(60), None, None, (), {})
SUSPENDED = RequestRecord(
    "d", "r", "t", -1, "id-1", 1, "deferred", ago(60), ago(90), STATE.to_kwargs(), None, ROW, ago(1)
)
ANSWERED = replace(ROW, responded_at=ago(1))


@pytest.mark.parametrize("state", ["deferred", "awaiting_input"])
def test_suspended_request_is_open(state):
    """Covers both suspended states."""
    assert StoredRequest.from_record(replace(SUSPENDED, state=state)).status is RequestStatus.OPEN
    assert (
        StoredRequest.from_record(replace(SUSPENDED, state=state, row=ANSWERED)).status
        is RequestStatus.ANSWERED
    )


@pytest.mark.parametrize("state", ["scheduled", "queued", "running"])
def test_resuming_task_may_suspend_again(state):
    """An answer waits while a timer is processed."""
    assert StoredRequest.from_record(replace(SUSPENDED, state=state)).status is RequestStatus.BUSY
    for kwargs in (SUSPENDED.next_kwargs, {"handoff_sdk_subject": "s"}):
        answered = replace(SUSPENDED, state=state, row=ANSWERED, next_kwargs=kwargs, queued_at=ago(0))
        assert StoredRequest.from_record(answered).status is RequestStatus.ANSWERED


@pytest.mark.parametrize("state", [None, "scheduled", "queued", "running", "up_for_retry", "restarting"])
def test_a_row_of_an_earlier_attempt_is_not_asked_yet(state):
    """A clear or a retry has removed the resume kwargs, and the row predates the new attempt."""
    cleared = replace(SUSPENDED, state=state, next_kwargs=None, queued_at=ago(10))
    assert StoredRequest.from_record(cleared).status is RequestStatus.NOT_ASKED


def test_a_row_of_this_attempt_is_there_and_the_task_still_runs():
    """This is the time between the upsert and the suspension."""
    running = replace(SUSPENDED, state="running", next_kwargs=None, queued_at=ago(61))
    assert StoredRequest.from_record(running).status is RequestStatus.BUSY
    assert StoredRequest.from_record(replace(running, row=ANSWERED)).status is RequestStatus.ANSWERED


@pytest.mark.parametrize("state", ["success", "failed", "skipped", "upstream_failed", "removed"])
def test_finished_task_is_closed(state):
    """The task was marked manually, has timed out, or was decided."""
    assert StoredRequest.from_record(replace(SUSPENDED, state=state)).status is RequestStatus.OVER


def test_without_a_row_nothing_was_asked():
    """The row does not exist yet while the notifiers run."""
    assert (
        StoredRequest.from_record(replace(SUSPENDED, state="running", row=None)).status
        is RequestStatus.NOT_ASKED
    )


def test_resume_delay_elapses():
    """An answer is accepted once the delay has passed."""
    assert (
        StoredRequest.from_record(replace(SUSPENDED, updated_at=ago(3))).compute_resume_wait(NOW, SETTLE)
        == 5.0
    )
    assert StoredRequest.from_record(SUSPENDED).compute_resume_wait(NOW, SETTLE) == 0.0


def test_resume_delay_waits_for_scheduler():
    """A lagging scheduler has not handled the process exit yet."""
    old = replace(SUSPENDED, updated_at=ago(20))
    assert (
        StoredRequest.from_record(replace(old, scheduler_seen_at=ago(15))).compute_resume_wait(NOW, SETTLE)
        == HEARTBEAT_POLL_SECONDS
    )
    assert (
        StoredRequest.from_record(replace(old, scheduler_seen_at=ago(12))).compute_resume_wait(NOW, SETTLE)
        == 0.0
    )
    much = replace(old, updated_at=ago(40), scheduler_seen_at=ago(10))
    assert (
        StoredRequest.from_record(much).compute_resume_wait(NOW, timedelta(seconds=33))
        == HEARTBEAT_POLL_SECONDS
    )


@pytest.mark.parametrize("seen", [None, ago(31)])
def test_a_scheduler_that_is_gone_is_not_waited_for(seen):
    """The scheduler that replaces it does not track the old process."""
    old = replace(SUSPENDED, updated_at=ago(20), scheduler_seen_at=seen)
    assert StoredRequest.from_record(old).compute_resume_wait(NOW, SETTLE) == 0.0


def test_zero_disables_resume_delay():
    """Answers are delivered immediately."""
    assert (
        StoredRequest.from_record(replace(SUSPENDED, updated_at=NOW)).compute_resume_wait(NOW, timedelta(0))
        == 0.0
    )


def test_a_later_round_is_another_question():
    """A new attempt or upsert changes the question. A timer does not."""
    first = StoredRequest.from_record(SUSPENDED)
    assert first.has_same_question(StoredRequest.from_record(replace(SUSPENDED, updated_at=NOW)))
    assert not first.has_same_question(StoredRequest.from_record(replace(SUSPENDED, ti_id="id-2")))
    later = replace(SUSPENDED, row=replace(ROW, created_at=NOW))
    assert not first.has_same_question(StoredRequest.from_record(later))


def test_the_question_of_another_operator_is_read_from_its_row():
    """Airflow validates its form."""
    row = replace(ROW, params={"n": {"value": 5, "schema": {"type": "integer"}}}, assignees=({"id": "1"},))
    request = StoredRequest.from_record(replace(SUSPENDED, next_kwargs=None, row=row))
    assert request.state is None
    assert request.question.form["n"].schema == {"type": "integer"}
    assert request.question.assigned_users[0].id == "1"


def test_invalid_state_is_unreadable():
    """Lists still show the request."""
    broken = replace(SUSPENDED, next_kwargs={"handoff": {"version": 1, "question": 7}})
    with pytest.raises(UnreadableState, match="Clear the task"):
        StoredRequest.from_record(broken)
    assert StoredRequest.from_record_ignoring_errors(broken).state is None


def test_unreadable_state_error_omits_question():
    """The message reaches logs and callers."""
    secret = {"version": 1, "approval_key": "k", "kind": "hitl", "question": {"subject": ["top secret"]}}
    with pytest.raises(UnreadableState, match=r"question\.subject") as caught:
        StoredRequest.from_record(replace(SUSPENDED, next_kwargs={"handoff": secret}))
    assert "top secret" not in str(caught.value)
    assert caught.value.__cause__ is None


def test_changed_question_before_suspension():
    """The row is new, but the resume kwargs are from the previous round."""
    rules = Rules()
    first = STATE.model_copy(update={"policy": rules})
    changed = first.model_copy(update={"round": 2, "digest": "another"})
    row = replace(ROW, created_at=ago(1))
    busy = StoredRequest.from_record(
        replace(SUSPENDED, state="running", next_kwargs=first.to_kwargs(), row=row)
    )
    suspended = StoredRequest.from_record(replace(SUSPENDED, next_kwargs=changed.to_kwargs(), row=row))
    assert busy.status is RequestStatus.BUSY
    assert suspended.has_same_question(busy)
    before = StoredRequest.from_record(replace(SUSPENDED, state="running", next_kwargs=first.to_kwargs()))
    assert not suspended.has_same_question(before), "the row was written after the answer had come"
