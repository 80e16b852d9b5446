"""The answer service: load the request, validate the answer, store it and resume the task.

An invalid answer gets a 4xx response and the request stays pending. An answer that arrives too early for
Airflow to handle safely is delayed, without holding a database connection.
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
from typing import Any

from pydantic_core import to_jsonable_python
from sqlalchemy.exc import OperationalError
from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import answers, keys, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat.suspension import resume_delay
from airflow_handoff.hitl.approvers import was_admitted
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import LOOK_UP, RequestState
from airflow_handoff.hitl.verdict import Counted, Decision, Rejected, Revised
from airflow_handoff.hitl.votes import progress, tally
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services import audit, other_providers, telemetry
from airflow_handoff.server.services.access import Viewer
from airflow_handoff.server.services.identity import SignedUser
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.validation import Submission, as_decided, asked_again, evaluate_answer

log = logging.getLogger(__name__)

#: Seconds that a task may need to suspend after it has created its request.
RUNNING_WAIT = 15.0
#: Seconds between polls of such a task.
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
    "running": "The task is still running",
    "settling": "The task is not ready",
}


@dataclass(frozen=True)
class AcceptedAnswer:
    """A stored answer, with the response body in Airflow's format and the voting progress."""

    response: Mapping[str, Any]
    request: OpenRequest
    progress: str | None = None


@dataclass(frozen=True)
class AnswerService:
    """Accepts answers in one API server process.

    :param settle: The resume delay: how long a task must be suspended before it is answered.
    :param running_wait: Seconds to wait for a task that is about to suspend.
    :param turn: Limits the number of concurrent waiters for row locks.
    """

    settle: timedelta
    running_wait: float = RUNNING_WAIT
    turn: contextlib.AbstractAsyncContextManager[Any] = field(default_factory=contextlib.nullcontext)

    @classmethod
    @functools.cache
    def configured(cls) -> AnswerService:
        """Return the service of this process, configured by ``[handoff] settle_seconds``."""
        return cls(resume_delay(), turn=WriteLimiter(1 if answers.is_sqlite() else AT_ONCE))

    @property
    def max_wait(self) -> float:
        """Seconds after which a delayed answer gets 425: 30, unless the resume delay is unusually long."""
        return self.running_wait + max(self.running_wait, self.settle.total_seconds())

    async def answer(
        self, task_key: TaskKey, given: Submission, airflow: AirflowClient | None = None
    ) -> AcceptedAnswer:
        """Validate and store an answer.

        :param airflow: A client with the user's credentials, required for other providers' requests.
        :raises ApiError: If the answer is not accepted.
        """
        try:
            return await self._take(task_key, given, airflow)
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

    def _write_together(self, asked: Sequence[tuple[OpenRequest, Submission]]) -> list[AcceptedAnswer | None]:
        now, validated = datetime.now(timezone.utc), {}
        for number, (request, given) in enumerate(asked):
            if (
                request.state
                and request.status is RequestStatus.OPEN
                and not request.settled_in(now, self.settle)
            ):
                with contextlib.suppress(ApiError):
                    access = Viewer(given.user).access(request)
                    validated[number] = access.request, given, evaluate_answer(access, given)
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
        self, task_key: TaskKey, given: Submission, airflow: AirflowClient | None
    ) -> AcceptedAnswer:
        request = read = await _read(task_key)
        give_up = time.monotonic() + self.max_wait
        for attempt in itertools.count(1):
            request, decided = await self._ready(task_key, given, request, read, give_up)
            async with self.turn:
                result = await self._write(request, given, decided, airflow)
            if isinstance(result, AcceptedAnswer):
                return result
            if request.state and request.state.policy:
                _check_can_wait(request, given, give_up if attempt < MAX_VOTE_ATTEMPTS else 0, "counting")
            elif attempt >= ATTEMPTS:
                break
            request, read = await _read(task_key, request), request
        raise ApiError(409, str(result))

    async def _ready(
        self, task_key: TaskKey, given: Submission, request: OpenRequest, read: OpenRequest, give_up: float
    ) -> tuple[OpenRequest, Decision | None]:
        """Validate the answer and wait until Airflow can safely accept it, at most until *give_up*.

        :param read: The request with the question that the answer is for. *request* is its latest version.
        """
        delayed = False
        # The user may already have seen a correction that is being counted. Validation checks the digest.
        is_ahead = (
            request.digest != given.expected.get("digest") == request.once_counted().digest
            if request.state
            else False
        )
        while True:
            counting = request.vote_being_counted is not None
            if counting or request.status is RequestStatus.BUSY:
                why, wait = "counting" if counting else "running", POLL_INTERVAL
            elif (validated := await self._validate(request, given)) is None:
                delayed, why, wait = True, "running", 0.0
            elif (wait := request.settled_in(datetime.now(timezone.utc), self.settle)) <= 0:
                return validated
            else:
                # Add a margin, because the resume delay must be strictly exceeded.
                why, wait = "settling", wait + 0.02
            _check_can_wait(request, given, give_up, why)
            if not delayed:
                telemetry.held(why)
            delayed = True
            await asyncio.sleep(min(wait, give_up - time.monotonic()))
            request = await _read(task_key, None if is_ahead and given.expected.get("ti_id") else read)
            # Only its row identifies the question of a busy request, and the next vote rewrites the row.
            read = read if request.status is RequestStatus.BUSY else request

    async def _validate(
        self, request: OpenRequest, given: Submission
    ) -> tuple[OpenRequest, Decision | None] | None:
        """Authorize and validate an answer. Return ``None`` if the task must run its resolver first."""
        access = await run_in_threadpool(Viewer(given.user).access, request)
        try:
            return access.request, await run_in_threadpool(evaluate_answer, access, given)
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
        self, request: OpenRequest, given: Submission, decided: Decision | None, airflow: AirflowClient | None
    ) -> AcceptedAnswer | str:
        """Store the answer, or return how the request has changed since it was validated."""
        if request.state is not None or request.record.non_python:
            return (await run_in_threadpool(_store, [(request, given, decided)]))[0]
        if airflow is None:
            raise ApiError(403, "Log in to answer this request.")
        response = await other_providers.forward(request, given, airflow)
        telemetry.accepted(request, given, decided)
        return AcceptedAnswer(response, request)


def _check_can_wait(request: OpenRequest, given: Submission, give_up: float, why: str) -> None:
    record = request.record
    # `airflow dags test` also runs the tasks of a paused Dag.
    if record.dag_paused and record.state == "scheduled" and record.triggered_by != "test":
        text = f"Dag {record.dag_id} is paused, so your answer cannot be counted and was not saved. "
        raise ApiError(409, f"{text}Answer again when the Dag is unpaused.", code="paused")
    if time.monotonic() >= give_up:
        text = f"{_REASONS[why]}, so your answer was not saved. Try again in a few seconds."
        voter = record.row and record.row.responded_by
        if voter and given.respondent_of(request).is_same_as(Respondent.of(voter)):
            text = "Your earlier vote was saved and is being counted. This answer was not saved."
        # A client sends these with its retry, so that it cannot approve a correction made in the meantime.
        has_votes = request.state is not None and request.state.policy is not None
        seen: Any = {"digest": request.digest, "try_number": record.try_number} if has_votes else {}
        raise ApiError(425, text, retry_after=5, **seen)


async def _read(task_key: TaskKey, earlier: OpenRequest | None = None) -> OpenRequest:
    """Load the request at *task_key*, and raise if its question differs from *earlier*."""
    request = await run_in_threadpool(OpenRequest.at, task_key)
    if earlier is not None and not request.same_question_as(earlier):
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


def _valid_answer(request: OpenRequest, given: Submission, decided: Decision | None) -> answers.ValidAnswer:
    user, kwargs, state = given.respondent_of(request), request.record.next_kwargs, request.state
    entries = {keys.Event.ANSWER: audit.answer_facts(request, given, decided)}
    if not isinstance(given.user, SignedUser):
        entries[keys.Event.AIRFLOW_ANSWER] = {
            **audit.masked(given.values),
            "map_index": request.record.map_index,
        }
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
        audit=entries,
        display_name=None if isinstance(given.user, SignedUser) else apiserver.display_name(given.user),
    )


def _write_with_retries(valid: Sequence[answers.ValidAnswer]) -> list[datetime | str]:
    """Retry on SQLite, which gives up after a few seconds if another process is writing."""
    for _ in range(ATTEMPTS - 1 if answers.is_sqlite() else 0):
        with contextlib.suppress(OperationalError):
            return answers.write(valid, RESUMABLE_TRIGGERS)
        time.sleep(AFTER_ROLLBACK)
    return answers.write(valid, RESUMABLE_TRIGGERS)


def _store(
    validated: Sequence[tuple[OpenRequest, Submission, Decision | None]],
) -> list[AcceptedAnswer | str]:
    """Write answers in one transaction. Every answer to a Handoff request passes through here.

    :returns: For each answer, the result or the reason why its request no longer accepts it.
    """
    validated = [
        (request, as_decided(request, given, decided), decided) for request, given, decided in validated
    ]
    valid, results = [_valid_answer(*one) for one in validated], list[AcceptedAnswer | str]()
    written = _write_with_retries(valid)
    for (request, given, decided), answer, at in zip(validated, valid, written, strict=True):
        if isinstance(at, str):
            results.append(at)
            continue
        telemetry.accepted(request, given, decided)
        response = {**given.values, "responded_by": answer.person, "responded_at": to_jsonable_python(at)}
        results.append(AcceptedAnswer(response, request, _progress(request, decided)))
    return results
