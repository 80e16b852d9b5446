"""A request, loaded from Airflow's database rows and the state in its task's resume kwargs."""

from __future__ import annotations

import contextlib
import functools
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from enum import Enum
from typing import Any

from pydantic import ValidationError

from airflow_handoff._schema.envelopes import strip_envelopes, unwrap_mapping
from airflow_handoff._store import answers, dags, records
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord, TaskKey
from airflow_handoff.compat import secrets
from airflow_handoff.exceptions import HandoffError, UnknownStateVersion
from airflow_handoff.hitl import KEEP_TOTALS_KEY, approvers, events, replay, votes
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.intake import ACCEPTING_PHASES, WOKEN_PHASES, TaskPhase
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.presentation.result import ENGLISH, render_full_body
from airflow_handoff.hitl.question import COMMENT, FINAL_KEY, REJECT, Answer, FormField, Question, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.recovery import Call
from airflow_handoff.hitl.request_uploads import list_result_uploads
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.tables.correction import Redact
from airflow_handoff.hitl.uploads import Upload, find_uploads
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import (
    Approved,
    Counted,
    Decision,
    Rejected,
    Revised,
    apply_decision,
    evaluate_event,
)
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.lists import approval_keys

FINISHED_STATES = frozenset({"success", "failed", "skipped", "upstream_failed", "removed"})
#: The states that a suspended task passes through when it resumes.
_RESUMING_STATES = frozenset({"scheduled", "queued", "running"})

#: A scheduler with no heartbeat for this long is considered dead. Its replacement cannot fail the task.
SCHEDULER_HEARTBEAT_TIMEOUT = timedelta(seconds=30)
#: An Edge worker that has not reported the exit of a suspended task after this long is considered dead.
_EDGE_REPORT_TIMEOUT = timedelta(minutes=2)
#: A heartbeat counts if it is at most this long before the end of the resume delay.
_HEARTBEAT_TOLERANCE = timedelta(seconds=1)
#: Seconds between polls of the scheduler's heartbeat.
HEARTBEAT_POLL_SECONDS = 0.5


class RequestStatus(Enum):
    """The status that users see. :attr:`StoredRequest.phase` decides whether an answer can be saved now."""

    OPEN = "open"
    BUSY = "busy"
    ANSWERED = "answered"
    NOT_ASKED = "not asked"
    OVER = "over"


class UnreadableState(HandoffError):
    """Raised when a Handoff task's resume kwargs are invalid."""


@dataclass(frozen=True)
class StoredRequest:
    """A request's database record and Handoff state.

    :param state: ``None`` for another provider's task, and until the task has suspended.
    :param is_vote_restored: Whether the vote came from the resume event, because the row was reopened.
    """

    record: RequestRecord
    state: RequestState | None
    is_vote_restored: bool = False

    @classmethod
    def load(cls, task_key: TaskKey) -> StoredRequest:
        """Read the request at *task_key*; blocks on the database."""
        record = records.read_request(*task_key)
        if record is None:
            raise ApiError(404, f"There is no task instance {task_key}.")
        return cls.from_record(record)

    @classmethod
    def from_record(cls, record: RequestRecord) -> StoredRequest:
        """Parse the state in the resume kwargs.

        :raises UnknownStateVersion: If a newer version of Handoff wrote it.
        :raises UnreadableState: If it is invalid.
        """
        try:
            state = RequestState.from_kwargs(record.next_kwargs, plain=record.plain_kwargs)
        except UnknownStateVersion:
            raise
        except ValueError as error:
            raise UnreadableState(
                f"The stored state of {record.task_id} cannot be read ({_describe_invalid_fields(error)}). "
                "Clear the task to ask again."
            ) from None
        return cls(record, state)._restore_vote_in_row()

    def _restore_vote_in_row(self) -> StoredRequest:
        """Keep a vote visible after the task has reopened its row, until it has also stored its new state."""
        record = self.record
        if record.state != "running" or record.row is None or record.row.responded_at is not None:
            return self
        vote = self._parse_resume_event()
        if not isinstance(vote, Answer) or vote.respondent is None or vote.responded_at is None:
            return self
        row = replace(
            record.row,
            responded_at=vote.responded_at,
            responded_by=vote.respondent.model_dump(),
            chosen_options=vote.chosen_options,
            params_input=vote.params_input,
        )
        restored = replace(self, record=replace(record, row=row), is_vote_restored=True)
        return self if restored.vote_being_counted is None else restored

    def _read_resume_argument(self, name: str) -> Any:
        """Return one of the resume kwargs of a Handoff task, or ``None``."""
        if self.state is None or self.record.next_kwargs is None:
            return None
        return strip_envelopes(unwrap_mapping(self.record.next_kwargs).get(name))

    def _parse_resume_event(self) -> events.ResumeEvent | None:
        """Return the event that has woken the task, if any."""
        event = self._read_resume_argument("event")
        if self.state is None or not event:
            return None
        return events.parse_event(event, self.state)

    @classmethod
    def from_record_ignoring_errors(cls, record: RequestRecord) -> StoredRequest:
        """Like :meth:`from_record`, but ignore a state that is invalid or from a newer version."""
        try:
            return cls.from_record(record)
        except HandoffError:
            return cls(record, None)

    @property
    def task_key(self) -> TaskKey:
        """The task instance."""
        return self.record.task_key

    @property
    def status(self) -> RequestStatus:
        """The current status."""
        record = self.record
        row = self.record.row
        if record.state in FINISHED_STATES:
            return RequestStatus.OVER
        if row is None:
            return RequestStatus.NOT_ASKED
        is_suspended = record.state in SUSPENDED_STATES
        is_resuming = record.next_kwargs is not None and record.state in _RESUMING_STATES
        # An older row belongs to the previous attempt.
        is_new = record.queued_at is None or row.created_at >= record.queued_at
        if not (is_suspended or is_resuming or (record.state == "running" and is_new)):
            return RequestStatus.NOT_ASKED
        if row.responded_at is not None:
            return RequestStatus.ANSWERED
        return RequestStatus.OPEN if is_suspended else RequestStatus.BUSY

    @property
    def phase(self) -> TaskPhase:
        """What the task is doing."""
        status = self.status
        if status is RequestStatus.NOT_ASKED:
            return TaskPhase.NOT_ASKED
        if status is RequestStatus.OPEN:
            return TaskPhase.WAITING
        if status is RequestStatus.BUSY:
            return self._find_busy_phase()
        if self.has_defaults_applied:
            return TaskPhase.TIMING_OUT if self._is_woken_for_deadline() else TaskPhase.WORKING
        if self.vote_being_counted is not None:
            return TaskPhase.COUNTING
        return TaskPhase.CLOSED

    def _find_busy_phase(self) -> TaskPhase:
        if self.record.state in answers.list_woken_states():
            match self._parse_resume_event():
                case events.TimerFired() | events.RefreshAssignees():
                    return TaskPhase.WOKEN_BY_TIMER
                case events.AssigneesChanged():
                    return TaskPhase.WOKEN_TO_NOTIFY
        return TaskPhase.TIMING_OUT if self._is_woken_for_deadline() else TaskPhase.WORKING

    def _is_woken_for_deadline(self) -> bool:
        """Return whether the task was resumed to apply its timeout, so that its deadline cannot move."""
        state = self.state
        if state is None or not (state.deadline and state.wakes_at) or state.wakes_at < state.deadline:
            return False
        return isinstance(self._parse_resume_event(), events.TimerFired | events.DefaultsApplied)

    @property
    def accepts_answer(self) -> bool:
        """Whether an answer can be saved without waiting for the task."""
        return self.phase in ACCEPTING_PHASES

    @property
    def is_paused(self) -> bool:
        """Whether the task has been woken, and cannot start until its Dag is unpaused."""
        return self.is_dag_paused and self.record.state == "scheduled"

    @property
    def is_dag_paused(self) -> bool:
        """Whether the Dag is paused. That does not affect a run of ``airflow dags test``."""
        return self.record.dag_paused and self.record.triggered_by != "test"

    @property
    def is_withdrawn(self) -> bool:
        """Whether the task has been woken to announce a withdrawal."""
        return self.withdrawal is not None

    @property
    def withdrawal(self) -> events.Withdrawn | None:
        """The withdrawal that has woken the task, if one has."""
        event = self._parse_resume_event() if self.status is RequestStatus.BUSY else None
        return event if isinstance(event, events.Withdrawn) else None

    @property
    def is_pending(self) -> bool:
        """Whether the request is open, or will be once its task has processed a vote or a timer."""
        if (status := self.status) is RequestStatus.BUSY:
            return self.state is not None and not self.is_withdrawn
        return status is RequestStatus.OPEN or self.vote_being_counted is not None

    @property
    def is_open(self) -> bool:
        """Whether its row awaits an answer, even if the task has not suspended yet."""
        return self.status in (RequestStatus.OPEN, RequestStatus.BUSY) and not self.is_withdrawn

    def is_late(self, arrived_at: datetime) -> bool:
        """Return whether an answer arrived after the deadline, which a running task may still move."""
        deadline = None
        if self.state:
            deadline = self.state.deadline
        elif self.record.non_python:
            deadline = self.record.times_out_at
        return deadline is not None and arrived_at > deadline

    def list_current_assignees(self, now: datetime) -> list[Respondent]:
        """Return the assignees and delegates whom the policy lets answer, or else all of them."""
        state = self.state
        if state is None:
            return list(self.question.assigned_users)
        eligible_users = approvers.map_voters_to_delegators(state, now) if state.policy else ()
        return list(eligible_users or approvers.list_assignees_and_delegates(state, now))

    def list_awaited_users(self, now: datetime) -> list[Respondent]:
        """Return the assignees and delegates whose answer is still needed."""
        if self.state is None or self.state.policy is None:
            return self.list_current_assignees(now)
        return list(votes.map_awaited_users(self.state, now))

    @property
    def question_number(self) -> int:
        """The number of the round or of the ``ask()`` call, starting at 1."""
        if self.state is None:
            return 1
        return self.state.round + len(self._list_answered_calls())

    def _list_answered_calls(self) -> list[replay.QuestionRecord]:
        answered = self._read_resume_argument("answered")
        if not isinstance(answered, list):
            return []
        # A subclass can store its own values under these names.
        with contextlib.suppress(LookupError, TypeError, ValueError):
            return replay.insert_passed_questions(answered, self._read_resume_argument(replay.PASSED_KEY))
        return answered

    @property
    def call(self) -> Call | None:
        """The ``ask()`` call that is open, if the request belongs to one."""
        asked = self._read_resume_argument("asked")
        # A subclass can store its own values under these names.
        with contextlib.suppress(LookupError, TypeError, ValueError):
            return Call.from_records(asked, self._list_answered_calls())
        return None

    def compute_resume_wait(self, now: datetime, resume_delay: timedelta) -> float:
        """Return the seconds to wait before checking again, or 0 if it is safe to answer.

        Up to Airflow 3.3, the scheduler fails a task that is queued again before it has seen the previous
        process exit. The process exits within *resume_delay* of suspending, and a scheduler loop must then
        run. EdgeExecutor needs the exit on every version, and records it.
        """
        if self.phase in WOKEN_PHASES:  # Replacing the event does not queue the task again.
            return 0.0
        suspended_at = self.record.updated_at
        if suspended_at and self.record.edge_job_unfinished and now - suspended_at < _EDGE_REPORT_TIMEOUT:
            return HEARTBEAT_POLL_SECONDS
        if suspended_at is None or not resume_delay:
            return 0.0
        remaining_seconds = (suspended_at + resume_delay - now).total_seconds()
        if remaining_seconds > 0:
            return remaining_seconds
        heartbeat_at = self.record.scheduler_seen_at
        if heartbeat_at is None or now - heartbeat_at > SCHEDULER_HEARTBEAT_TIMEOUT:
            return 0.0
        tolerance = min(resume_delay / 8, _HEARTBEAT_TOLERANCE)
        if heartbeat_at >= suspended_at + resume_delay - tolerance:
            return 0.0
        return HEARTBEAT_POLL_SECONDS

    def has_same_question(self, other: StoredRequest) -> bool:
        """Return whether both have the same attempt and question."""
        if self.record.ti_id != other.record.ti_id:
            return False
        if self.state and other.state and (self.state.policy or other.has_defaults_applied):
            # Votes do not change the question, so a user who loaded it earlier can still vote.
            is_same = (self.digest, self.state.round) == (other.digest, other.state.round)
            if is_same or not other.may_have_outdated_state:
                return is_same
        # Each upsert updates created_at. Suspending again after a timer does not.
        row = self.record.row
        other_row = other.record.row
        if row is None or other_row is None:
            return row is None and other_row is None
        return row.created_at == other_row.created_at

    @property
    def may_have_outdated_state(self) -> bool:
        """Whether the row may show a later question than the state, which a task stores when it suspends."""
        return self.status is RequestStatus.BUSY or self.is_vote_restored

    @property
    def has_defaults_applied(self) -> bool:
        """Whether Airflow has answered with the defaults, which the task discards for a delayed answer."""
        row = self.record.row
        return bool(self.state and self.status is RequestStatus.ANSWERED and row and not row.responded_by)

    @functools.cached_property
    def decision_in_row(self) -> Decision | None:
        """What the policy makes of the answer in the HITL row, until the task has processed it."""
        state = self.state
        row = self.record.row
        if state is None or state.policy is None or row is None:
            return None
        if row.responded_at is None or row.responded_by is None:
            return None
        answer = Answer(
            chosen_options=row.chosen_options,
            params_input={
                name: value
                for name, value in row.params_input.items()
                if name in (COMMENT, FINAL_KEY, KEEP_TOTALS_KEY, *state.question.form)
            },
            respondent=Respondent.from_value(row.responded_by),
        )
        return evaluate_event(state, answer, row.responded_at)

    @property
    def vote_being_counted(self) -> Decision | None:
        """The decision for the unprocessed vote in the HITL row, if the request will reopen after it.

        The row holds only one answer, so other votes must wait until the task has counted it.
        """
        if self.status is not RequestStatus.ANSWERED:
            return None
        decision = self.decision_in_row
        # Revised is a subclass of Rejected, and is followed by a different question.
        will_reopen = isinstance(decision, Refused | Counted) and not isinstance(
            decision, Approved | Rejected
        )
        return decision if will_reopen else None

    @property
    def is_being_revised(self) -> bool:
        """Whether the answer in the HITL row starts another round, whose draft is not ready yet."""
        return self.status is RequestStatus.ANSWERED and isinstance(self.decision_in_row, Revised)

    def copy_with_vote_counted(self) -> StoredRequest:
        """Return the request as it will be once the vote in its row is counted."""
        decision = self.vote_being_counted
        row = self.record.row
        state = self.state
        if decision is None or row is None or row.responded_at is None or state is None:
            return self
        if isinstance(decision, Counted):
            state = apply_decision(state, decision, row.responded_at)
        unanswered_row = replace(row, responded_at=None, responded_by=None)
        return StoredRequest(replace(self.record, row=unanswered_row), state)

    def can_refresh_assignees(self, now: datetime) -> bool:
        """Return whether the task can run its resolver again now to find new assignees."""
        return (
            self.state is not None
            and approvers.can_refresh_assignees(self.state, now)
            and answers.can_resume_with_event()
        )

    @property
    def deadline(self) -> datetime | None:
        """The response deadline, or the timeout of the Dag run if that is earlier."""
        response_deadline = self.state.deadline if self.state else self.record.times_out_at
        return min(filter(None, (response_deadline, self.run_deadline)), default=None)

    @property
    def run_deadline(self) -> datetime | None:
        """When ``dagrun_timeout`` fails the Dag run. May block on the database."""
        record = self.record
        if record.started_at is None or record.dag_version_id is None:
            return None
        timeout = dags.read_run_timeout(record.dag_id, record.dag_version_id)
        return record.started_at + timeout if timeout else None

    @property
    def digest(self) -> str:
        """The digest of the open question."""
        if self.state and self.state.digest:
            return self.state.digest
        return self.question.digest

    def build_masker(self, result: ShownResult | None = None) -> Redact:
        """Return the form's masker for the API server.

        :param result: The result of a request that has no state any more, for its ``not_secret``.
        """
        form = self.question.form if self.state or self.record.row else {}
        return build_form_masker(
            secrets.redact_on_server, form, self.state, result.not_secret if result else ()
        )

    def list_uploads(self) -> list[Upload]:
        """Return the uploaded files that the request shows, which excludes those of secret fields."""
        row = self.record.row
        if row is None:
            return []
        values = get_default_values(self.question.form)
        if row.responded_at and tuple(row.chosen_options) != (REJECT,):
            values |= row.params_input
        result_uploads = list_result_uploads(self.state.result) if self.state else []
        return list(dict.fromkeys([*self._find_shown_uploads([values]), *result_uploads]))

    def list_replaced_uploads(self) -> list[Upload]:
        """Return the files that the form has had before the latest corrections."""
        if self.state is None:
            return []
        versions = [get_default_values(self.question.form)]
        for vote in (*self.state.earlier, *self.state.votes):
            versions += [{name: value} for name, values in vote.changed.items() for value in values]
        earlier_uploads = self._find_shown_uploads(versions)
        current_uploads = self.list_uploads() if earlier_uploads else ()
        return [upload for upload in earlier_uploads if upload not in current_uploads]

    def _find_shown_uploads(self, versions: list[dict[str, Any]]) -> list[Upload]:
        if not find_uploads(versions):  # Masking is slow, and few forms have a file.
            return []
        return find_uploads(*map(self.build_masker(), versions))

    def render_body_and_result(self, formats: Formats = ENGLISH) -> str:
        """Return the body and any result in Markdown."""
        if self.state is None:
            return self.question.body or ""
        return render_full_body(self.state, formats) or ""

    @property
    def question(self) -> Question:
        """The question, from the Handoff state or else from the HITL row."""
        if self.state is not None:
            return self.state.question
        row = self.record.row
        if row is None:
            raise LookupError(f"{self.record.task_id} has not created a request yet")
        return Question(
            subject=row.subject,
            body=row.body,
            options=row.options,
            multiple=row.multiple,
            form={
                name: FormField(
                    name,
                    field.get("schema") or {},
                    field.get("description"),
                    has_default=True,
                    value=field["value"],
                )
                for name, field in row.fields.items()
            },
            assigned_users=tuple(Respondent.from_value(user) for user in row.assignees),
        )


def _describe_invalid_fields(error: ValueError) -> str:
    """List the invalid fields of a state. Values are omitted because they may be confidential."""
    if not isinstance(error, ValidationError):
        return type(error).__name__
    descriptions = []
    for problem in error.errors(include_input=False, include_url=False, include_context=False)[:3]:
        location = ".".join(map(str, problem["loc"][:3]))
        descriptions.append(f"{location}: {problem['type']}")
    return "; ".join(descriptions)


def is_handled_by_handoff(record: RequestRecord) -> bool:
    """Return whether the answer service handles this request. May block on the database.

    It handles Handoff operators, identified by the serialized Dag if the task is not suspended. It also
    handles non-Python tasks, because Airflow would lose an early answer to them.
    """
    if record.non_python and record.row is not None:
        return True
    has_state = StoredRequest.from_record(record).state is not None
    return has_state or record.task_id in approval_keys.read_approval_keys(
        record.dag_id, record.dag_version_id
    )
