"""The answer service: load the request, validate the answer, store it and resume the task.

An invalid answer gets a 4xx response and the request stays pending. An answer that arrives too early for
Airflow to handle safely is delayed, without holding a database connection. Delayed answers keep their order
through tickets; see ``tickets.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import logging
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, NamedTuple

from pydantic_core import to_jsonable_python
from sqlalchemy.exc import OperationalError
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.compat.suspension import get_resume_delay
from airflow_handoff.hitl.approvers import was_admitted
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import REFRESH_ASSIGNEES_KEY, RequestState
from airflow_handoff.hitl.verdict import Counted, Decision, Rejected, Revised
from airflow_handoff.hitl.votes import compute_progress, describe_tally
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services import telemetry
from airflow_handoff.server.services.answers import other_providers
from airflow_handoff.server.services.answers.tickets import QueuePlace
from airflow_handoff.server.services.answers.validation import (
    Submission,
    build_outdated_error,
    copy_with_evaluated_patch,
    evaluate_answer,
    is_late,
)
from airflow_handoff.server.services.audit import masking, recording
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import SignedUser

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)

#: Seconds that a task may need to suspend after it has created its request.
RUNNING_WAIT_SECONDS = 15.0
#: The longest wait on the endpoints of the Python client, which retries and has an HTTP timeout of 60 s.
CLIENT_WAIT_SECONDS = 45.0
#: Seconds between polls of a task that is not ready.
POLL_SECONDS = 0.4
#: Attempts to store an answer. After losing a race with a timer, the request may be pending again.
MAX_WRITE_ATTEMPTS = 4
#: Attempts under a policy, where each lost race may be another vote.
MAX_VOTE_ATTEMPTS = 20
#: Seconds before retrying a transaction that was rolled back.
ROLLBACK_RETRY_SECONDS = 0.5
#: Maximum concurrent waiters for a row lock per process. Each holds a database connection, and Airflow
#: acquires one on its event loop for the audit log. If the pool is exhausted, the loop blocks (30 s by
#: default) and cannot commit the answer that holds the lock.
MAX_CONCURRENT_WRITES = 4
#: Triggers that can be cancelled while they poll. Others can kill Airflow 3.1's triggerer.
RESUMABLE_TRIGGERS = ("airflow_handoff.triggers.hitl.HITLTrigger",)
_DELAY_MESSAGES = {
    "counting": "Another vote is being counted",
    "earlier": "An earlier answer is waiting to be saved",
    "running": "The task is still running",
    "settling": "The task is not ready",
}


@dataclass(frozen=True)
class AcceptedAnswer:
    """A stored answer, with the response body in Airflow's format and the voting progress."""

    response: Mapping[str, Any]
    request: StoredRequest
    progress: str | None = None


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
    seconds: float


class _RequestWatcher:
    """Follows a request while an answer to it waits, and raises if its question changes."""

    def __init__(self, task_key: TaskKey, request: StoredRequest, expected: Mapping[str, Any]) -> None:
        self.request = request
        self._task_key = task_key
        self._expected = expected
        self._baseline_request = self._choose_baseline()

    async def reload(self) -> None:
        self.request = await _load_request(self._task_key, self._baseline_request)
        # Only its row identifies the question of a busy request, and the next vote rewrites the row.
        if self.request.status is not RequestStatus.BUSY:
            self._baseline_request = self._choose_baseline()

    def _choose_baseline(self) -> StoredRequest | None:
        """Return the request with the question that is answered, or ``None`` if that is yet to be stored.

        The user may have seen a correction that is still being counted. Validation then checks the markers.
        """
        request = self.request
        expected_digest = self._expected.get("digest")
        if request.state is None or not self._expected.get("ti_id") or expected_digest == request.digest:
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

    async def submit_batch(
        self, submissions: Sequence[tuple[StoredRequest, Submission]]
    ) -> list[AcceptedAnswer | None]:
        """Store all answers that are ready in one transaction.

        :param submissions: Freshly loaded requests, with answers as for :meth:`submit_answer`.
        :returns: One result per answer; ``None`` if it is invalid or must be delayed.
        """
        async with self.write_limiter:
            return await run_in_threadpool(self._write_batch, submissions)

    def _validate_if_ready(
        self, request: StoredRequest, submission: Submission
    ) -> tuple[StoredRequest, Decision | None] | None:
        """Return the validated answer if its task is ready. Only the write then looks for tickets."""
        is_open = request.state is not None and request.status is RequestStatus.OPEN
        if is_open and not request.compute_resume_wait(datetime.now(timezone.utc), self.resume_delay):
            with contextlib.suppress(ApiError):
                return _authorize_and_evaluate(request, submission)
        return None

    def _write_batch(
        self, submissions: Sequence[tuple[StoredRequest, Submission]]
    ) -> list[AcceptedAnswer | None]:
        validated = {}
        for index, (request, submission) in enumerate(submissions):
            if evaluation := self._validate_if_ready(request, submission):
                current_request, decision = evaluation
                validated[index] = (current_request, submission, decision)
        try:
            results = dict(zip(validated, _store_answers(list(validated.values())), strict=True))
        except Exception:
            log.exception("Could not store %d answers as a batch; retrying them individually", len(validated))
            results = {}
        accepted_answers = {
            index: result for index, result in results.items() if isinstance(result, AcceptedAnswer)
        }
        return [accepted_answers.get(index) for index in range(len(submissions))]

    async def _submit_with_retries(
        self, task_key: TaskKey, place: QueuePlace, airflow: AirflowClient | None, give_up_at: float
    ) -> AcceptedAnswer:
        watcher = _RequestWatcher(task_key, await _load_request(task_key), place.submission.expected)
        evaluation = await run_in_threadpool(self._validate_if_ready, watcher.request, place.submission)
        if evaluation is not None:
            request, decision = evaluation
            result = await self._write_answer(request, decision, place, airflow)
            if isinstance(result, AcceptedAnswer):
                return result
        for attempt in itertools.count(1):
            request, decision = await self._wait_until_ready(watcher, place, give_up_at)
            result = await self._write_answer(request, decision, place, airflow)
            if isinstance(result, AcceptedAnswer):
                place.ticket = None  # The same transaction has released it.
                return result
            if request.state and request.state.policy:
                if attempt >= MAX_VOTE_ATTEMPTS:
                    give_up_at = 0  # Stop waiting, and tell the client to retry.
                await _prepare_to_wait(request, place, give_up_at, "counting")
            elif attempt >= MAX_WRITE_ATTEMPTS:
                break
            await watcher.reload()
        raise ApiError(409, str(result))

    async def _wait_until_ready(
        self, watcher: _RequestWatcher, place: QueuePlace, give_up_at: float
    ) -> tuple[StoredRequest, Decision | None]:
        """Wait until the answer is valid and can be stored, at most until *give_up_at*."""
        has_waited = False
        while True:
            result = await self._validate_or_delay(watcher.request, place)
            if not isinstance(result, _Delay):
                return result
            await _prepare_to_wait(watcher.request, place, give_up_at, result.cause)
            if not has_waited:
                telemetry.count_delayed_answer(result.cause)
            has_waited = True
            await asyncio.sleep(min(result.seconds, give_up_at - time.monotonic()))
            await watcher.reload()

    async def _validate_or_delay(
        self, request: StoredRequest, place: QueuePlace
    ) -> tuple[StoredRequest, Decision | None] | _Delay:
        """Return the validated answer if it can be stored now, and otherwise why it must wait."""
        await place.refresh_position(request)
        if request.vote_being_counted is not None:
            return _Delay("counting", POLL_SECONDS)
        is_running = request.status is RequestStatus.BUSY or request.has_defaults_applied
        if is_running and not (is_late(request, place.submission) and request.is_timing_out):
            return _Delay("running", POLL_SECONDS)
        # Earlier answers can change whether this one is valid. Without a ticket, it may be late or denied.
        if place.ticket and not place.is_first and request.status is RequestStatus.OPEN:
            return _Delay("earlier", POLL_SECONDS)
        if (validated := await self._validate_answer(request, place.submission)) is None:
            return _Delay("running", 0)
        if (wait_seconds := request.compute_resume_wait(datetime.now(timezone.utc), self.resume_delay)) > 0:
            # Add a margin, because the resume delay must be strictly exceeded.
            return _Delay("settling", wait_seconds + 0.02)
        if not place.is_first:
            return _Delay("earlier", POLL_SECONDS)
        return validated

    async def _validate_answer(
        self, request: StoredRequest, submission: Submission
    ) -> tuple[StoredRequest, Decision | None] | None:
        """Authorize and validate an answer. Return ``None`` if the task must run its resolver first."""
        try:
            return await run_in_threadpool(_authorize_and_evaluate, request, submission)
        except ApiError as error:
            if error.code == "not_assigned" and await self._rerun_resolver(request, submission.user):
                return None
            if request.state is not None and request.state.events:
                # The task is traced, so add the error to its span.
                async with self.write_limiter:
                    await run_in_threadpool(telemetry.record_answer_error, request, error.code)
            raise

    async def _rerun_resolver(self, request: StoredRequest, user: BaseUser | SignedUser) -> bool:
        """Resume the task to run its resolver again, and return whether it was resumed.

        A resolver is Dag code, so it must never run in the API server.
        """
        now = datetime.now(timezone.utc)
        if isinstance(user, SignedUser) or request.compute_resume_wait(now, self.resume_delay) > 0:
            return False
        if not request.can_refresh_assignees(now):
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
        self,
        request: StoredRequest,
        decision: Decision | None,
        place: QueuePlace,
        airflow: AirflowClient | None,
    ) -> AcceptedAnswer | str:
        """Store the answer, or return how the request has changed since it was validated."""
        submission = place.submission
        ticket_key = place.ticket.key if place.ticket else None
        async with self.write_limiter:
            if request.state is not None or request.record.non_python:
                results = await run_in_threadpool(
                    _store_answers, [(request, submission, decision)], ticket_key
                )
                return results[0]
            if airflow is None:
                raise ApiError(403, "Log in to answer this request.")
            response = await other_providers.forward_answer(request, submission, airflow)
        telemetry.count_accepted_answer(request, submission, decision)
        return AcceptedAnswer(response, request)


def _authorize_and_evaluate(
    request: StoredRequest, submission: Submission
) -> tuple[StoredRequest, Decision | None]:
    access = Viewer(submission.user).check_access(request)
    return access.request, evaluate_answer(access, submission)


async def _prepare_to_wait(request: StoredRequest, place: QueuePlace, give_up_at: float, cause: str) -> None:
    """Hold the answer's place, and raise if it cannot wait any longer."""
    record = request.record
    submission = place.submission
    # `airflow dags test` also runs the tasks of a paused Dag.
    if record.dag_paused and record.state == "scheduled" and record.triggered_by != "test":
        text = f"Dag {record.dag_id} is paused, so your answer cannot be counted and was not saved. "
        raise ApiError(409, f"{text}Answer again when the Dag is unpaused.", code="paused")
    await place.hold_ticket(request)
    if time.monotonic() >= give_up_at:
        text = f"{_DELAY_MESSAGES[cause]}, so your answer was not saved. Try again in a few seconds."
        reason = f"{_DELAY_MESSAGES[cause]}."
        voter = record.row and record.row.responded_by
        if voter and submission.identify_respondent(request).is_same_as(Respondent.from_value(voter)):
            reason = "Your earlier vote was saved and is being counted."
            text = f"{reason} This answer was not saved."
        # A client sends these with its retry, so that it cannot approve a correction made in the meantime.
        retry_markers = {}
        if request.state is not None and request.state.policy is not None:
            retry_markers = {"digest": request.digest, "try_number": record.try_number}
        raise NotSavedYet(text, reason, retry_markers)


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
        wait_seconds = request.compute_resume_wait(datetime.now(timezone.utc), delay)
        if not wait_seconds:
            return answers.resume_with_event(record, event, RESUMABLE_TRIGGERS)
        time.sleep(wait_seconds + 0.02)
    return False


def _describe_progress(request: StoredRequest, decision: Decision | None) -> str | None:
    """Describe the progress after a vote: ``1 of 2: Ada approved. Needs one more.``

    A final rejection reads ``0 of 2: Ada rejected. It is rejected.``
    """
    if request.state is None or not isinstance(decision, Counted) or isinstance(decision, Revised):
        return None
    state = request.state.model_copy(update={"votes": decision.votes})
    vote_progress = compute_progress(state)
    if vote_progress is None:
        return None
    if isinstance(decision, Rejected):
        return f"{describe_tally(state)} It is rejected."
    return vote_progress.sentence


def _build_valid_answer(
    request: StoredRequest, submission: Submission, decision: Decision | None, ticket_key: str | None
) -> answers.ValidAnswer:
    user = submission.identify_respondent(request)
    kwargs = request.record.next_kwargs
    state = request.state
    details = recording.build_answer_details(request, submission, decision, is_delayed=ticket_key is not None)
    audit_details: list[entries.Answer | entries.AirflowAnswer] = [details]
    display_name = None
    if not isinstance(submission.user, SignedUser):
        display_name = apiserver.get_display_name(submission.user)
        audit_details.append(
            entries.AirflowAnswer(
                **masking.mask_values(submission.values), map_index=request.record.map_index
            )
        )
    if state is not None:
        # The task cannot ask the auth manager, and delegations may change before it resumes.
        admitted = () if was_admitted(state, user) else (user.id,)
        channel = submission.channel if state.policy is not None or state.events else None
        kwargs = RequestState.amend_kwargs(
            kwargs, admitted=admitted, channel=channel, delegations=state.delegations
        )
    return answers.ValidAnswer(
        request.record,
        kwargs,
        **submission.values,
        respondent=user.model_dump(),
        username=str(submission.user.get_name()),
        audit_details=audit_details,
        display_name=display_name,
        ticket_key=ticket_key,
    )


def _write_with_retries(valid_answers: Sequence[answers.ValidAnswer]) -> list[datetime | str]:
    """Retry on SQLite, which gives up after a few seconds if another process is writing."""
    retries = MAX_WRITE_ATTEMPTS - 1 if answers.is_sqlite() else 0
    for _ in range(retries):
        with contextlib.suppress(OperationalError):
            return answers.store_answers(valid_answers, RESUMABLE_TRIGGERS)
        time.sleep(ROLLBACK_RETRY_SECONDS)
    return answers.store_answers(valid_answers, RESUMABLE_TRIGGERS)


def _store_answers(
    validated: Sequence[tuple[StoredRequest, Submission, Decision | None]], ticket_key: str | None = None
) -> list[AcceptedAnswer | str]:
    """Write answers in one transaction. Every answer to a Handoff request passes through here.

    :param ticket_key: The key of the ticket, if a single answer was delayed.
    :returns: For each answer, the result or the reason why its request no longer accepts it.
    """
    validated = [
        (request, copy_with_evaluated_patch(request, submission, decision), decision)
        for request, submission, decision in validated
    ]
    valid_answers = [
        _build_valid_answer(request, submission, decision, ticket_key)
        for request, submission, decision in validated
    ]
    results = list[AcceptedAnswer | str]()
    write_results = _write_with_retries(valid_answers)
    attempted_writes = zip(validated, valid_answers, write_results, strict=True)
    for (request, submission, decision), answer, write_result in attempted_writes:
        if isinstance(write_result, str):
            results.append(write_result)
            continue
        telemetry.count_accepted_answer(request, submission, decision)
        response = {
            **submission.values,
            "responded_by": answer.respondent,
            "responded_at": to_jsonable_python(write_result),
        }
        results.append(AcceptedAnswer(response, request, _describe_progress(request, decision)))
    return results
