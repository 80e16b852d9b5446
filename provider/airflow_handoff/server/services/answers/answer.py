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
from typing import Any, NamedTuple

from pydantic_core import to_jsonable_python
from sqlalchemy.exc import OperationalError
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.compat.suspension import resume_delay
from airflow_handoff.hitl.approvers import was_admitted
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import LOOK_UP, RequestState
from airflow_handoff.hitl.verdict import Counted, Decision, Rejected, Revised
from airflow_handoff.hitl.votes import progress, tally
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services import telemetry
from airflow_handoff.server.services.answers import other_providers
from airflow_handoff.server.services.answers.tickets import Place
from airflow_handoff.server.services.answers.validation import (
    Submission,
    as_decided,
    asked_again,
    evaluate_answer,
    is_late,
)
from airflow_handoff.server.services.audit import masking, recording
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import SignedUser

log = logging.getLogger(__name__)

#: Seconds that a task may need to suspend after it has created its request.
RUNNING_WAIT = 15.0
#: The longest wait on the endpoints of the Python client, which retries and has an HTTP timeout of 60 s.
CLIENT_WAIT = 45.0
#: Seconds between polls of a task that is not ready.
POLL_INTERVAL = 0.4
#: Attempts to store an answer. After losing a race with a timer, the request may be pending again.
ATTEMPTS = 4
#: Attempts under a policy, where each lost race may be another vote.
MAX_VOTE_ATTEMPTS = 20
#: Seconds before retrying a transaction that was rolled back.
AFTER_ROLLBACK = 0.5
#: Maximum concurrent waiters for a row lock per process. Each holds a database connection, and Airflow
#: acquires one on its event loop for the audit log. If the pool is exhausted, the loop blocks (30 s by
#: default) and cannot commit the answer that holds the lock.
AT_ONCE = 4
#: Triggers that can be cancelled while they poll. Others can kill Airflow 3.1's triggerer.
RESUMABLE_TRIGGERS = ("airflow_handoff.triggers.hitl.HITLTrigger",)
_REASONS = {
    "counting": "Another vote is being counted",
    "earlier": "An earlier answer is waiting to be saved",
    "running": "The task is still running",
    "settling": "The task is not ready",
}


@dataclass(frozen=True)
class AcceptedAnswer:
    """A stored answer, with the response body in Airflow's format and the voting progress."""

    response: Mapping[str, Any]
    request: OpenRequest
    progress: str | None = None


class NotSavedYet(ApiError):
    """Raised when an answer has waited as long as one HTTP request may.

    :param reason: What it is waiting for, as a sentence.
    """

    def __init__(self, detail: str, reason: str, seen: Mapping[str, Any]) -> None:
        super().__init__(425, detail, retry_after=5, **seen)
        self.reason = reason


class _Delay(NamedTuple):
    """Why an answer must wait, and the seconds until the next check."""

    why: str
    seconds: float


class _Watch:
    """Follows a request while an answer to it waits, and raises if its question changes."""

    def __init__(self, task_key: TaskKey, request: OpenRequest, expected: Mapping[str, Any]) -> None:
        self.request = request
        self._task_key = task_key
        self._expected = expected
        self._compare_with = self._baseline()

    async def reload(self) -> None:
        self.request = await _read(self._task_key, self._compare_with)
        # Only its row identifies the question of a busy request, and the next vote rewrites the row.
        if self.request.status is not RequestStatus.BUSY:
            self._compare_with = self._baseline()

    def _baseline(self) -> OpenRequest | None:
        """Return the request with the question that is answered, or ``None`` if that is yet to be stored.

        The user may have seen a correction that is still being counted. Validation then checks the markers.
        """
        request = self.request
        seen = self._expected.get("digest")
        if request.state is None or not self._expected.get("ti_id") or seen == request.digest:
            return request
        return None if seen == request.once_counted().digest else request


@dataclass(frozen=True)
class AnswerService:
    """Accepts answers in one API server process.

    :param settle: The resume delay: how long a task must be suspended before it is answered.
    :param running_wait: Seconds to wait for a task that is about to suspend.
    :param turn: Limits the number of concurrent waiters for row locks.
    :param configured_wait: ``[handoff] max_answer_wait``, if it is set.
    """

    settle: timedelta
    running_wait: float = RUNNING_WAIT
    turn: contextlib.AbstractAsyncContextManager[Any] = field(default_factory=contextlib.nullcontext)
    configured_wait: float | None = None

    @classmethod
    @functools.cache
    def configured(cls) -> AnswerService:
        """Return the service of this process, with the settings in ``[handoff]``."""
        return cls(
            resume_delay(),
            turn=WriteLimiter(1 if answers.is_sqlite() else AT_ONCE),
            configured_wait=settings.optional_number("max_answer_wait"),
        )

    @property
    def max_wait(self) -> float:
        """Seconds after which a delayed answer gets 425. The default of 30 grows with a long resume delay."""
        return self.configured_wait or self.running_wait + max(self.running_wait, self.settle.total_seconds())

    def place_for(self, given: Submission) -> Place:
        """Return the place of an answer among the delayed ones."""
        is_from_client = given.channel in ("approve", "answer")
        return Place(given, min(self.max_wait, CLIENT_WAIT) if is_from_client else self.max_wait, self.turn)

    async def answer(
        self,
        task_key: TaskKey,
        given: Submission,
        airflow: AirflowClient | None = None,
        *,
        since: float | None = None,
    ) -> AcceptedAnswer:
        """Validate and store an answer.

        :param airflow: A client with the user's credentials, required for other providers' requests.
        :param since: When the wait began (``time.monotonic``), if one HTTP request has several answers.
        :raises ApiError: If the answer is not accepted. It is a :class:`NotSavedYet` if a retry can succeed.
        """
        try:
            async with self.place_for(given) as place:
                give_up = (time.monotonic() if since is None else since) + place.max_wait
                return await self._take(task_key, place, airflow, give_up)
        except ApiError as error:
            telemetry.refused(error.code)
            raise

    async def answer_together(
        self, asked: Sequence[tuple[OpenRequest, Submission]]
    ) -> list[AcceptedAnswer | None]:
        """Store all answers that are ready in one transaction.

        :param asked: Freshly loaded requests, with answers as for :meth:`answer`.
        :returns: One result per answer; ``None`` if it is invalid or must be delayed.
        """
        async with self.turn:
            return await run_in_threadpool(self._write_together, asked)

    def _ready_at_once(
        self, request: OpenRequest, given: Submission
    ) -> tuple[OpenRequest, Decision | None] | None:
        """Return the validated answer if its task is ready. Only the write then looks for tickets."""
        is_open = request.state is not None and request.status is RequestStatus.OPEN
        if is_open and not request.settled_in(datetime.now(timezone.utc), self.settle):
            with contextlib.suppress(ApiError):
                return _evaluate(request, given)
        return None

    def _write_together(self, asked: Sequence[tuple[OpenRequest, Submission]]) -> list[AcceptedAnswer | None]:
        validated = {
            number: (ready[0], given, ready[1])
            for number, (request, given) in enumerate(asked)
            if (ready := self._ready_at_once(request, given))
        }
        try:
            results = dict(zip(validated, _store(list(validated.values())), strict=True))
        except Exception:
            log.exception("Could not store %d answers as a batch; retrying them individually", len(validated))
            results = {}
        return [
            one if isinstance(one := results.get(number), AcceptedAnswer) else None
            for number in range(len(asked))
        ]

    async def _take(
        self, task_key: TaskKey, place: Place, airflow: AirflowClient | None, give_up: float
    ) -> AcceptedAnswer:
        watch = _Watch(task_key, await _read(task_key), place.given.expected)
        ready = await run_in_threadpool(self._ready_at_once, watch.request, place.given)
        if ready and isinstance(result := await self._write(*ready, place, airflow), AcceptedAnswer):
            return result
        for attempt in itertools.count(1):
            request, decided = await self._ready(watch, place, give_up)
            result = await self._write(request, decided, place, airflow)
            if isinstance(result, AcceptedAnswer):
                place.ticket = None  # The same transaction has released it.
                return result
            if request.state and request.state.policy:
                await _prepare_to_wait(
                    request, place, give_up if attempt < MAX_VOTE_ATTEMPTS else 0, "counting"
                )
            elif attempt >= ATTEMPTS:
                break
            await watch.reload()
        raise ApiError(409, str(result))

    async def _ready(
        self, watch: _Watch, place: Place, give_up: float
    ) -> tuple[OpenRequest, Decision | None]:
        """Wait until the answer is valid and can be stored, at most until *give_up*."""
        has_waited = False
        while isinstance(found := await self._check(watch.request, place), _Delay):
            await _prepare_to_wait(watch.request, place, give_up, found.why)
            if not has_waited:
                telemetry.held(found.why)
            has_waited = True
            await asyncio.sleep(min(found.seconds, give_up - time.monotonic()))
            await watch.reload()
        return found

    async def _check(
        self, request: OpenRequest, place: Place
    ) -> tuple[OpenRequest, Decision | None] | _Delay:
        """Return the validated answer if it can be stored now, and otherwise why it must wait."""
        await place.look(request)
        if request.vote_being_counted is not None:
            return _Delay("counting", POLL_INTERVAL)
        is_running = request.status is RequestStatus.BUSY or request.has_defaults_applied
        if is_running and not (is_late(request, place.given) and request.is_timing_out):
            return _Delay("running", POLL_INTERVAL)
        # Earlier answers can change whether this one is valid. Without a ticket, it may be late or denied.
        if place.ticket and not place.is_first and request.status is RequestStatus.OPEN:
            return _Delay("earlier", POLL_INTERVAL)
        if (validated := await self._validate(request, place.given)) is None:
            return _Delay("running", 0)
        if (wait := request.settled_in(datetime.now(timezone.utc), self.settle)) > 0:
            # Add a margin, because the resume delay must be strictly exceeded.
            return _Delay("settling", wait + 0.02)
        return validated if place.is_first else _Delay("earlier", POLL_INTERVAL)

    async def _validate(
        self, request: OpenRequest, given: Submission
    ) -> tuple[OpenRequest, Decision | None] | None:
        """Authorize and validate an answer. Return ``None`` if the task must run its resolver first."""
        try:
            return await run_in_threadpool(_evaluate, request, given)
        except ApiError as error:
            if error.code == "not_assigned" and await self._asks_resolver(request, given.user):
                return None
            if request.state is not None and request.state.events:
                # The task is traced, so add the error to its span.
                async with self.turn:
                    await run_in_threadpool(telemetry.record_answer_error, request, error.code)
            raise

    async def _asks_resolver(self, request: OpenRequest, user: Any) -> bool:
        """Resume the task to run its resolver again, and return whether it was resumed.

        A resolver is Dag code, so it must never run in the API server.
        """
        now = datetime.now(timezone.utc)
        if isinstance(user, SignedUser) or request.settled_in(now, self.settle) > 0:
            return False
        if not request.can_refresh_assignees(now):
            return False
        event = {"error": "Resolving the assignees again.", "error_type": "timeout", LOOK_UP: True}
        async with self.turn:
            return await run_in_threadpool(answers.wake, request.record, event, RESUMABLE_TRIGGERS)

    async def _write(
        self, request: OpenRequest, decided: Decision | None, place: Place, airflow: AirflowClient | None
    ) -> AcceptedAnswer | str:
        """Store the answer, or return how the request has changed since it was validated."""
        given = place.given
        ticket = place.ticket and place.ticket.key
        async with self.turn:
            if request.state is not None or request.record.non_python:
                return (await run_in_threadpool(_store, [(request, given, decided)], ticket))[0]
            if airflow is None:
                raise ApiError(403, "Log in to answer this request.")
            response = await other_providers.forward(request, given, airflow)
        telemetry.accepted(request, given, decided)
        return AcceptedAnswer(response, request)


def _evaluate(request: OpenRequest, given: Submission) -> tuple[OpenRequest, Decision | None]:
    access = Viewer(given.user).access(request)
    return access.request, evaluate_answer(access, given)


async def _prepare_to_wait(request: OpenRequest, place: Place, give_up: float, why: str) -> None:
    """Hold the answer's place, and raise if it cannot wait any longer."""
    record = request.record
    given = place.given
    # `airflow dags test` also runs the tasks of a paused Dag.
    if record.dag_paused and record.state == "scheduled" and record.triggered_by != "test":
        text = f"Dag {record.dag_id} is paused, so your answer cannot be counted and was not saved. "
        raise ApiError(409, f"{text}Answer again when the Dag is unpaused.", code="paused")
    await place.hold(request)
    if time.monotonic() >= give_up:
        text = f"{_REASONS[why]}, so your answer was not saved. Try again in a few seconds."
        reason = f"{_REASONS[why]}."
        voter = record.row and record.row.responded_by
        if voter and given.respondent_of(request).is_same_as(Respondent.of(voter)):
            reason = "Your earlier vote was saved and is being counted."
            text = f"{reason} This answer was not saved."
        # A client sends these with its retry, so that it cannot approve a correction made in the meantime.
        has_votes = request.state is not None and request.state.policy is not None
        seen = {"digest": request.digest, "try_number": record.try_number} if has_votes else {}
        raise NotSavedYet(text, reason, seen)


async def _read(task_key: TaskKey, earlier: OpenRequest | None = None) -> OpenRequest:
    """Load the request at *task_key*, and raise if its question differs from *earlier*."""
    request = await run_in_threadpool(OpenRequest.at, task_key)
    is_over = request.status is RequestStatus.OVER  # Validation explains why.
    if earlier is not None and not is_over and not request.same_question_as(earlier):
        raise asked_again(request.once_counted())
    return request


def wake(ti_id: str, event: Mapping[str, Any]) -> bool:
    """Resume a pending request's task without an answer. Blocks until the resume delay has passed.

    :param event: The resume event.
    :returns: Whether the task was resumed.
    """
    settle = AnswerService.configured().settle
    while (record := records.read_attempt(ti_id)) is not None:
        request = OpenRequest.leniently(record)
        if request.status is not RequestStatus.OPEN or request.state is None:
            break
        if not (wait := request.settled_in(datetime.now(timezone.utc), settle)):
            return answers.wake(record, event, RESUMABLE_TRIGGERS)
        time.sleep(wait + 0.02)
    return False


def _progress(request: OpenRequest, decided: Decision | None) -> str | None:
    """Describe the progress after a vote: ``1 of 2: Ada approved. Needs one more.``

    A final rejection reads ``0 of 2: Ada rejected. It is rejected.``
    """
    if request.state is None or not isinstance(decided, Counted) or isinstance(decided, Revised):
        return None
    found = progress(request.state.model_copy(update={"votes": decided.votes}))
    if found is None or not isinstance(decided, Rejected):
        return found.sentence if found else None
    return f"{tally(request.state.model_copy(update={'votes': decided.votes}))} It is rejected."


def _valid_answer(
    request: OpenRequest, given: Submission, decided: Decision | None, ticket: str | None
) -> answers.ValidAnswer:
    user = given.respondent_of(request)
    kwargs = request.record.next_kwargs
    state = request.state
    details = recording.answer_details(request, given, decided, is_delayed=ticket is not None)
    logged: list[entries.Answer | entries.AirflowAnswer] = [details]
    if not isinstance(given.user, SignedUser):
        logged.append(
            entries.AirflowAnswer(**masking.masked(given.values), map_index=request.record.map_index)
        )
    if state is not None:
        # The task cannot ask the auth manager, and delegations may change before it resumes.
        admitted = () if was_admitted(state, user) else (user.id,)
        channel = given.channel if state.policy is not None or state.events else None
        kwargs = RequestState.amended(
            kwargs, admitted=admitted, channel=channel, delegations=state.delegations
        )
    return answers.ValidAnswer(
        request.record,
        kwargs,
        **given.values,
        person=user.model_dump(),
        username=str(given.user.get_name()),
        audit=logged,
        display_name=None if isinstance(given.user, SignedUser) else apiserver.display_name(given.user),
        ticket=ticket,
    )


def _write_with_retries(valid: Sequence[answers.ValidAnswer]) -> list[datetime | str]:
    """Retry on SQLite, which gives up after a few seconds if another process is writing."""
    for _ in range(ATTEMPTS - 1 if answers.is_sqlite() else 0):
        with contextlib.suppress(OperationalError):
            return answers.write(valid, RESUMABLE_TRIGGERS)
        time.sleep(AFTER_ROLLBACK)
    return answers.write(valid, RESUMABLE_TRIGGERS)


def _store(
    validated: Sequence[tuple[OpenRequest, Submission, Decision | None]], ticket: str | None = None
) -> list[AcceptedAnswer | str]:
    """Write answers in one transaction. Every answer to a Handoff request passes through here.

    :param ticket: The key of the ticket, if a single answer was delayed.
    :returns: For each answer, the result or the reason why its request no longer accepts it.
    """
    validated = [
        (request, as_decided(request, given, decided), decided) for request, given, decided in validated
    ]
    valid = [_valid_answer(*one, ticket) for one in validated]
    results = list[AcceptedAnswer | str]()
    written = _write_with_retries(valid)
    for (request, given, decided), answer, at in zip(validated, valid, written, strict=True):
        if isinstance(at, str):
            results.append(at)
            continue
        telemetry.accepted(request, given, decided)
        response = {**given.values, "responded_by": answer.person, "responded_at": to_jsonable_python(at)}
        results.append(AcceptedAnswer(response, request, _progress(request, decided)))
    return results
