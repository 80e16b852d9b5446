"""The answer service: load the request, validate the answer, store it and resume the task.

An invalid answer gets a 4xx response and the request stays pending. An answer that arrives too early for
Airflow to handle safely is delayed, without holding a database connection. Delayed answers keep their order
through tickets; see ``tickets.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from starlette.concurrency import run_in_threadpool

from airflow_handoff._store import answers, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.compat.suspension import get_resume_delay
from airflow_handoff.hitl.intake import WOKEN_PHASES, Intake, TaskPhase, decide_intake
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import REFRESH_ASSIGNEES_KEY
from airflow_handoff.hitl.verdict import Counted, Decision
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services import telemetry
from airflow_handoff.server.services.answers import other_providers
from airflow_handoff.server.services.answers.saving import (
    RESUMABLE_TRIGGERS,
    AcceptedAnswer,
    ValidatedAnswer,
    save_answers,
)
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.tickets import QueuePlace
from airflow_handoff.server.services.answers.validation import (
    Submission,
    build_outdated_error,
    evaluate_answer,
    require_possible_respondent,
)
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser

log = logging.getLogger(__name__)

#: Seconds that a task may need to suspend after it has created its request.
RUNNING_WAIT_SECONDS = 15.0
#: The longest wait on the endpoints of the Python client, which retries and has an HTTP timeout of 60 s.
CLIENT_WAIT_SECONDS = 45.0
#: Seconds between polls of a task that is not ready, and for each answer that is waiting ahead.
POLL_SECONDS = 0.4
#: The longest time between the polls of an answer at the end of a queue.
MAX_QUEUE_POLL_SECONDS = 6.0
#: Attempts to store an answer. After losing a race with a timer, the request may be pending again.
MAX_WRITE_ATTEMPTS = 4
#: Attempts under a policy, where each lost race may be another vote.
MAX_VOTE_ATTEMPTS = 20
#: Maximum concurrent waiters for a row lock per process. Each holds a database connection, and Airflow
#: acquires one on its event loop for the audit log. If the pool is exhausted, the loop blocks (30 s by
#: default) and cannot commit the answer that holds the lock.
MAX_CONCURRENT_WRITES = 4
_DELAY_MESSAGES = {
    "counting": "Another vote is being counted",
    "earlier": "An earlier answer is waiting to be saved",
    "running": "The task is still running",
    "settling": "The task is not ready",
}


class NotSavedYet(ApiError):
    """Raised when an answer has waited as long as one HTTP request may.

    :param reason: What it is waiting for, as a sentence.
    """

    def __init__(self, detail: str, reason: str, retry_markers: Mapping[str, Any]) -> None:
        super().__init__(425, detail, retry_after=5, **retry_markers)
        self.reason = reason


class _Delay(NamedTuple):
    """Why an answer must wait, and the seconds until the next check."""

    cause: str
    seconds: float = POLL_SECONDS


class _RequestWatcher:
    """Follows a request while an answer to it waits, and raises if its question changes."""

    def __init__(self, task_key: TaskKey, request: StoredRequest, expected: ShownQuestion) -> None:
        self.request = request
        self._task_key = task_key
        self._expected = expected
        self._baseline_request = self._choose_baseline()

    async def reload(self) -> None:
        self.request = await _load_request(self._task_key, self._baseline_request)
        # Only the row identifies the question until the state is stored, and the next vote rewrites the row.
        if not self.request.may_have_outdated_state or self.request.accepts_answer:
            self._baseline_request = self._choose_baseline()

    def _choose_baseline(self) -> StoredRequest | None:
        """Return the request with the question that is answered, or ``None`` if that is yet to be stored.

        The user may have seen a correction that is still being counted. Validation then checks the markers.
        """
        request = self.request
        expected_digest = self._expected.digest
        if request.state is None or not self._expected.ti_id or expected_digest == request.digest:
            return request
        if expected_digest == request.copy_with_vote_counted().digest:
            return None
        return request


@dataclass(frozen=True)
class AnswerService:
    """Accepts answers in one API server process.

    :param resume_delay: The resume delay: how long a task must be suspended before it is answered.
    :param running_wait: Seconds to wait for a task that is about to suspend.
    :param write_limiter: Limits the number of concurrent waiters for row locks.
    :param configured_wait: ``[handoff] max_answer_wait``, if it is set.
    """

    resume_delay: timedelta
    running_wait: float = RUNNING_WAIT_SECONDS
    write_limiter: contextlib.AbstractAsyncContextManager[Any] = field(default_factory=contextlib.nullcontext)
    configured_wait: float | None = None

    @classmethod
    @functools.cache
    def from_settings(cls) -> AnswerService:
        """Return the service of this process, with the settings in ``[handoff]``."""
        max_writers = 1 if answers.is_sqlite() else MAX_CONCURRENT_WRITES
        return cls(
            get_resume_delay(),
            write_limiter=WriteLimiter(max_writers),
            configured_wait=settings.get_optional_number("max_answer_wait"),
        )

    @property
    def max_wait(self) -> float:
        """Seconds after which a delayed answer gets 425. The default of 30 grows with a long resume delay."""
        return self.configured_wait or self.running_wait + max(
            self.running_wait, self.resume_delay.total_seconds()
        )

    def create_queue_place(self, submission: Submission) -> QueuePlace:
        """Return the place of an answer among the delayed ones."""
        max_wait = self.max_wait
        if submission.channel in ("approve", "answer"):  # The endpoints of the Python client.
            max_wait = min(max_wait, CLIENT_WAIT_SECONDS)
        return QueuePlace(submission, max_wait, self.write_limiter)

    async def submit_answer(
        self,
        task_key: TaskKey,
        submission: Submission,
        airflow: AirflowClient | None = None,
        *,
        waiting_since: float | None = None,
    ) -> AcceptedAnswer:
        """Validate and store an answer.

        :param airflow: A client with the user's credentials, required for other providers' requests.
        :param waiting_since: When the wait began (``time.monotonic``), if it covers several answers.
        :raises ApiError: If the answer is not accepted. It is a :class:`NotSavedYet` if a retry can succeed.
        """
        try:
            async with self.create_queue_place(submission) as place:
                if waiting_since is None:
                    waiting_since = time.monotonic()
                give_up_at = waiting_since + place.max_wait
                return await self._submit_with_retries(task_key, place, airflow, give_up_at)
        except ApiError as error:
            telemetry.count_refused_answer(error.code)
            raise

    async def check_unconfirmed(self, request: StoredRequest, submission: Submission) -> None:
        """Count the user as turned away if an unreadable file keeps them from confirming this answer."""
        if request.state is None:
            return
        require_files = submission.attachment_check.require_attachments
        try:
            await run_in_threadpool(
                require_files, request.record, request.state, submission.build_answer(request)
            )
        except ApiError as error:
            await self.turn_away(request, submission, error)

    async def turn_away(self, request: StoredRequest, submission: Submission, error: ApiError) -> None:
        """Note an error that has kept a user from submitting an answer, so that no timeout overrules them."""
        place = self.create_queue_place(submission)
        await place.refresh_position(request)
        await place.leave(error)

    async def submit_batch(
        self, submissions: Sequence[tuple[StoredRequest, Submission]]
    ) -> list[AcceptedAnswer | None]:
        """Store all answers that are ready in one transaction.

        :param submissions: Freshly loaded requests, with answers as for :meth:`submit_answer`.
        :returns: One result per answer; ``None`` if it is invalid or must be delayed.
        """
        async with self.write_limiter:
            return await run_in_threadpool(self._write_batch, submissions)

    def _validate_if_ready(self, request: StoredRequest, submission: Submission) -> ValidatedAnswer | None:
        """Return the validated answer if its task is ready. Only the write then looks for tickets."""
        if request.state is None or not request.accepts_answer or self._compute_resume_wait(request):
            return None
        try:
            validated = _authorize_and_evaluate(request, submission)
        except ApiError:
            return None
        if _decide_intake(request, submission, validated.decision) is not Intake.SAVE:
            return None
        return validated

    def _compute_resume_wait(self, request: StoredRequest) -> float:
        return request.compute_resume_wait(datetime.now(UTC), self.resume_delay)

    def _write_batch(
        self, submissions: Sequence[tuple[StoredRequest, Submission]]
    ) -> list[AcceptedAnswer | None]:
        ready_answers = {}
        for index, (request, submission) in enumerate(submissions):
            if validated := self._validate_if_ready(request, submission):
                ready_answers[index] = validated
        try:
            results = dict(zip(ready_answers, save_answers(list(ready_answers.values())), strict=True))
        except Exception:
            log.exception(
                "Could not store %d answers as a batch; retrying them individually", len(ready_answers)
            )
            results = {}
        accepted_answers = {
            index: result for index, result in results.items() if isinstance(result, AcceptedAnswer)
        }
        return [accepted_answers.get(index) for index in range(len(submissions))]

    async def _submit_with_retries(
        self, task_key: TaskKey, place: QueuePlace, airflow: AirflowClient | None, give_up_at: float
    ) -> AcceptedAnswer:
        watcher = _RequestWatcher(task_key, await _load_request(task_key), place.submission.expected)
        validated = await run_in_threadpool(self._validate_if_ready, watcher.request, place.submission)
        if validated is not None:
            result = await self._write_answer(validated, place, airflow)
            if isinstance(result, AcceptedAnswer):
                return result
        attempt = 0
        while True:
            attempt += 1
            validated = await self._wait_until_ready(watcher, place, give_up_at)
            result = await self._write_answer(validated, place, airflow)
            if isinstance(result, AcceptedAnswer):
                place.ticket = None  # The same transaction has released it.
                return result
            request = validated.request
            if request.state and request.state.policy:
                await place.hold_ticket(request)
                if attempt >= MAX_VOTE_ATTEMPTS or time.monotonic() >= give_up_at:
                    raise _build_not_saved_error(request, place.submission, "counting")
            elif attempt >= MAX_WRITE_ATTEMPTS:
                raise ApiError(409, result.reason)
            await watcher.reload()

    async def _wait_until_ready(
        self, watcher: _RequestWatcher, place: QueuePlace, give_up_at: float
    ) -> ValidatedAnswer:
        """Wait until the answer is valid and can be stored, at most until *give_up_at*."""
        has_waited = False
        while True:
            result = await self._validate_or_delay(watcher.request, place)
            if isinstance(result, ValidatedAnswer):
                return result
            await place.hold_ticket(watcher.request)
            if time.monotonic() >= give_up_at:
                raise _build_not_saved_error(watcher.request, place.submission, result.cause)
            if not has_waited:
                telemetry.count_delayed_answer(result.cause)
            has_waited = True
            # Each answer ahead takes a task start, and polls use the connections that workers need.
            queue_seconds = min(POLL_SECONDS * place.count_answers_ahead(), MAX_QUEUE_POLL_SECONDS)
            sleep_seconds = max(result.seconds, queue_seconds)
            await asyncio.sleep(min(sleep_seconds, give_up_at - time.monotonic()))
            await watcher.reload()

    async def _validate_or_delay(self, request: StoredRequest, place: QueuePlace) -> ValidatedAnswer | _Delay:
        """Return the validated answer if it can be stored now, and otherwise why it must wait.

        Validation explains a refusal, because it checks first what the user may learn about the request.
        """
        await place.refresh_position(request)
        intake = _decide_intake(request, place.submission)
        if intake is Intake.REFUSE_PAUSED:
            await run_in_threadpool(require_possible_respondent, request, place.submission)
        if intake.needs_task:
            return _wait_for_task(request, intake)
        # Earlier answers can change whether this one is valid. Without a ticket, it may be late or denied.
        if intake is Intake.SAVE and place.ticket and not place.is_first:
            return _Delay("earlier")
        result = await self._validate_answer(request, place.submission)
        if isinstance(result, _Delay):
            return result
        intake = _decide_intake(request, place.submission, result.decision)
        if intake.needs_task:
            return _wait_for_task(request, intake)
        if wait_seconds := self._compute_resume_wait(request):
            # Add a margin, because the resume delay must be strictly exceeded.
            return _Delay("settling", wait_seconds + 0.02)
        if not place.is_first:
            return _Delay("earlier")
        return result

    async def _validate_answer(
        self, request: StoredRequest, submission: Submission
    ) -> ValidatedAnswer | _Delay:
        """Authorize and validate an answer, unless the task must run its resolver first."""
        try:
            return await run_in_threadpool(_authorize_and_evaluate, request, submission)
        except ApiError as error:
            if error.code == "not_assigned" and _will_run_resolver(request):
                intake = decide_intake(TaskPhase.WORKING, is_paused=request.is_paused)
                return _wait_for_task(request, intake)
            if error.code == "not_assigned" and await self._rerun_resolver(request, submission.user):
                return _Delay("running", 0)
            if request.state is not None and request.state.events:
                # The task is traced, so add the error to its span.
                async with self.write_limiter:
                    await run_in_threadpool(telemetry.record_answer_error, request, error.code)
            raise

    async def _rerun_resolver(self, request: StoredRequest, user: AnyUser) -> bool:
        """Resume the task to run its resolver again, and return whether it was resumed.

        A resolver is Dag code, so it must never run in the API server.
        """
        if isinstance(user, SignedUser) or self._compute_resume_wait(request):
            return False
        if not request.can_refresh_assignees(datetime.now(UTC)):
            return False
        event = {
            "error": "Resolving the assignees again.",
            "error_type": "timeout",
            REFRESH_ASSIGNEES_KEY: True,
        }
        async with self.write_limiter:
            return await run_in_threadpool(
                answers.resume_with_event, request.record, event, RESUMABLE_TRIGGERS
            )

    async def _write_answer(
        self, validated: ValidatedAnswer, place: QueuePlace, airflow: AirflowClient | None
    ) -> AcceptedAnswer | answers.Conflict:
        """Store the answer, unless its request has changed since it was validated."""
        request, submission, decision = validated
        ticket_key = place.ticket.key if place.ticket else None
        async with self.write_limiter:
            if request.state is not None or request.record.non_python:
                results = await run_in_threadpool(save_answers, [validated], ticket_key)
                return results[0]
            if airflow is None:
                raise ApiError(403, "Log in to answer this request.")
            response = await other_providers.forward_answer(request, submission, airflow)
        telemetry.count_accepted_answer(request, submission, decision)
        return AcceptedAnswer(response, request)


def _authorize_and_evaluate(request: StoredRequest, submission: Submission) -> ValidatedAnswer:
    access = Viewer(submission.user).check_access(request)
    return ValidatedAnswer(access.request, submission, evaluate_answer(access, submission))


def _decide_intake(
    request: StoredRequest, submission: Submission, decision: Decision | None = None
) -> Intake:
    """Decide what happens to an answer. Before it is validated, it is assumed to be a deciding one."""
    return decide_intake(
        request.phase,
        is_late=request.is_late(submission.arrived_at),
        is_paused=request.is_paused,
        is_partial_vote=type(decision) is Counted,  # Its subclasses decide or change the question.
    )


def _will_run_resolver(request: StoredRequest) -> bool:
    """Return whether the task has been woken, and will look for new assignees when it runs."""
    return request.phase in WOKEN_PHASES and request.state is not None and request.state.people_at is not None


def _wait_for_task(request: StoredRequest, intake: Intake) -> _Delay:
    """Return the delay of an answer that needs its task to run first, and raise if that cannot start."""
    if intake is Intake.REFUSE_PAUSED:
        text = f"Dag {request.record.dag_id} is paused, so your answer cannot be counted and was not saved. "
        raise ApiError(409, f"{text}Answer again when the Dag is unpaused.", code=intake.value)
    return _Delay(intake.value)


def _build_not_saved_error(request: StoredRequest, submission: Submission, cause: str) -> NotSavedYet:
    """Return the error that tells the client to retry."""
    record = request.record
    text = f"{_DELAY_MESSAGES[cause]}, so your answer was not saved. Try again in a few seconds."
    is_queued = cause in ("counting", "earlier")
    reason = "Another answer is being saved first." if is_queued else "The request is not ready for it yet."
    voter = record.row and record.row.responded_by
    if voter and submission.identify_respondent(request).is_same_as(Respondent.from_value(voter)):
        reason = "Your earlier vote was saved and is being processed."
        text = f"{reason} This answer was not saved."
    # A client sends these with its retry, so that it cannot approve a correction made in the meantime.
    retry_markers = {}
    if request.state is not None and request.state.policy is not None:
        retry_markers = {"digest": request.digest, "try_number": record.try_number}
    return NotSavedYet(text, reason, retry_markers)


async def _load_request(task_key: TaskKey, baseline: StoredRequest | None = None) -> StoredRequest:
    """Load the request at *task_key*, and raise if its question differs from *baseline*."""
    request = await run_in_threadpool(StoredRequest.load, task_key)
    is_over = request.status is RequestStatus.OVER  # Validation explains why.
    if baseline is not None and not is_over and not request.has_same_question(baseline):
        raise build_outdated_error(request.copy_with_vote_counted())
    return request


def resume_without_answer(ti_id: str, event: Mapping[str, Any]) -> bool:
    """Resume a pending request's task without an answer. Blocks until the resume delay has passed.

    :param event: The resume event.
    :returns: Whether the task was resumed.
    """
    delay = AnswerService.from_settings().resume_delay
    while (record := records.read_attempt(ti_id)) is not None:
        request = StoredRequest.from_record_ignoring_errors(record)
        if request.status is not RequestStatus.OPEN or request.state is None:
            break
        wait_seconds = request.compute_resume_wait(datetime.now(UTC), delay)
        if not wait_seconds:
            return answers.resume_with_event(record, event, RESUMABLE_TRIGGERS)
        time.sleep(wait_seconds + 0.02)
    return False
