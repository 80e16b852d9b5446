"""The answer service: load the request, validate the answer, store it and resume the task.

An invalid answer gets a 4xx response and the request stays pending. An answer that arrives too early for
Airflow to handle safely is delayed, without holding a database connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import logging
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any

from starlette.concurrency import run_in_threadpool

from airflow_handoff._store import answers, records
from airflow_handoff.compat.park import settle_time
from airflow_handoff.compat.versions import HAS_ASYNC_AUDIT
from airflow_handoff.hitl.people import listed, open_to, was_admitted
from airflow_handoff.hitl.state import LOOK_UP, RequestState
from airflow_handoff.hitl.verdict import Counted, Decision, Rejected, Revised
from airflow_handoff.hitl.votes import progress
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.exchanges import BufferedResponse
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services import audit, telemetry
from airflow_handoff.server.services.request import OpenRequest, Place, RequestStatus
from airflow_handoff.server.services.respondents import SignedUser, asked_about
from airflow_handoff.server.services.validation import Submission, asked_again, evaluate_answer

log = logging.getLogger(__name__)

#: Seconds that an answer waits for a task that has created its request but is still running.
RUNNING_WAIT = 15.0
#: Seconds between polls of such a task.
POLL_INTERVAL = 0.4
#: Attempts to store an answer. After losing a race with a timer, the request may be pending again.
ATTEMPTS = 4
#: Attempts under a policy, where each lost race may be another vote.
MAX_VOTE_ATTEMPTS = 20
#: Seconds before retrying an answer that was rolled back.
AFTER_ROLLBACK = 0.5
#: Maximum concurrent waiters for a row lock per process. Each holds a database connection, and Airflow
#: acquires one on its event loop for the audit log. If the pool is exhausted, the loop blocks (30 s by
#: default) and cannot commit the answer that holds the lock.
AT_ONCE = 4
#: Triggers that can be cancelled while they poll. Others can kill Airflow 3.1's triggerer.
RESUMABLE_TRIGGERS = ("airflow_handoff.triggers.hitl.HITLTrigger",)
_COUNTING = "Another vote is being counted. Try again in a few seconds."
_RUNNING = "The task is still running. Try again in a few seconds."
#: The response if the request changed between validation and the write.
_CHANGED = BufferedResponse(409, (), b'{"detail": "This request was asked again while it was answered."}')


@dataclass(frozen=True)
class Taken:
    """A stored answer, with the HTTP response and the voting progress."""

    reply: BufferedResponse
    request: OpenRequest
    progress: str | None = None


@dataclass(frozen=True)
class AnswerService:
    """Accepts answers in one API server process.

    :param settle: The resume delay: how long a task must be suspended before it is answered.
    :param running_wait: Seconds to wait for a task that is about to suspend.
    :param turn: Limits the number of concurrent waiters for row locks.
    :param one_writer: Whether the database allows only one writer (SQLite). If so, Airflow's endpoint runs in
        a separate event loop when necessary, and rolled back answers are retried.
    """

    settle: timedelta
    running_wait: float = RUNNING_WAIT
    turn: contextlib.AbstractAsyncContextManager[Any] = field(default_factory=contextlib.nullcontext)
    one_writer: bool = False

    @classmethod
    @functools.cache
    def configured(cls) -> AnswerService:
        """Return the service of this process, configured by ``[handoff] settle_seconds``."""
        one_writer = answers.is_sqlite()
        return cls(settle_time(), turn=WriteLimiter(1 if one_writer else AT_ONCE), one_writer=one_writer)

    async def answer(self, place: Place, given: Submission, airflow: AirflowClient | None = None) -> Taken:
        """Validate and store an answer.

        :param given: The answer. The caller must have checked the user's permission on the Dag.
        :param airflow: A client with the user's credentials. Not needed for a :class:`SignedUser`.
        :raises ApiError: If the answer is not accepted.
        """
        try:
            return await self._take(place, given, airflow)
        except ApiError as refused:
            telemetry.refused(refused.code)
            raise

    async def answer_together(self, asked: Sequence[tuple[OpenRequest, Submission]]) -> list[Taken | None]:
        """Store all answers that are ready in one transaction, bypassing Airflow's endpoint.

        :param asked: Freshly loaded requests, with answers as for :meth:`answer`.
        :returns: One result per answer; ``None`` if it is invalid or must be delayed.
        """
        async with self.turn:
            return await run_in_threadpool(self._write_together, asked)

    def _write_together(self, asked: Sequence[tuple[OpenRequest, Submission]]) -> list[Taken | None]:
        now = datetime.now(timezone.utc)
        taken: list[Taken | None] = [None] * len(asked)
        found: dict[int, tuple[Decision | None, answers.Judged]] = {}
        for number, (request, given) in enumerate(asked):
            # Only Airflow's endpoint can validate an answer to another provider's request.
            is_open = request.state is not None and request.status is RequestStatus.OPEN
            if is_open and not request.settled_in(now, self.settle):
                with contextlib.suppress(ApiError):
                    decided = evaluate_answer(request, given)
                    found[number] = decided, _judged(request, given, decided)
        try:
            written = answers.write([one for _, one in found.values()], RESUMABLE_TRIGGERS) if found else []
        except Exception:
            log.exception("Could not store %d answers as a batch; retrying them individually", len(found))
            return taken
        for (number, (decided, judged)), answered_at in zip(found.items(), written, strict=True):
            if isinstance(answered_at, datetime):
                request, given = asked[number]
                telemetry.taken(request, given, decided)
                taken[number] = Taken(_reply(judged, answered_at), request, _progress(request, decided))
        return taken

    async def _take(self, place: Place, given: Submission, airflow: AirflowClient | None) -> Taken:
        request = await _read(place)
        attempts = ATTEMPTS
        for attempt in range(1, MAX_VOTE_ATTEMPTS + 1):
            request, decided = await self._ready(place, given, request)
            if request.state is not None and request.state.policy is not None:
                attempts = MAX_VOTE_ATTEMPTS
            async with self.turn:
                reply = await self._write(request, given, decided, airflow)
                if reply.status == 200:
                    await self._after_write(request, given, decided, reply)
                    return Taken(reply, request, _progress(request, decided))
            rolled_back = self.one_writer and reply.status >= 500
            if attempt >= attempts or not (rolled_back or reply.status == 409):
                break
            if rolled_back:
                await asyncio.sleep(AFTER_ROLLBACK)
            request = await _read(place, request)
        raise _refused_by_airflow(reply)

    async def _ready(
        self, place: Place, given: Submission, request: OpenRequest
    ) -> tuple[OpenRequest, Decision | None]:
        """Validate the answer and wait until Airflow can safely accept it."""
        read, give_up, counted, held = request, 0.0, None, False
        while True:
            if (votes := len(request.state.votes) if request.state else 0) != counted:
                # Other votes are being counted, one after the other.
                give_up, counted = time.monotonic() + self.running_wait, votes
            counting = request.vote_being_counted is not None
            if counting or request.status is RequestStatus.BUSY:
                if time.monotonic() >= give_up:
                    raise ApiError(425, _COUNTING if counting else _RUNNING, retry_after=5)
                why, wait = "counting" if counting else "running", POLL_INTERVAL
            else:
                try:
                    # Run in a thread, because a regular expression in the form's schema may be slow.
                    decided = await run_in_threadpool(evaluate_answer, request, given)
                except ApiError as refused:
                    if refused.code != "not_assigned" or not await self._asks_resolver(request, given.user):
                        if request.state is not None and request.state.events:
                            # The task is traced, so add the error to its span.
                            async with self.turn:
                                await run_in_threadpool(telemetry.note_refusal, request, refused.code)
                        raise
                    give_up, held, why, wait = time.monotonic() + self.running_wait, True, "running", 0.0
                else:
                    wait = request.settled_in(datetime.now(timezone.utc), self.settle)
                    if wait <= 0:
                        return request, decided
                    # Add a margin, because the resume delay must be strictly exceeded.
                    why, wait = "settling", wait + 0.02
            if not held:
                telemetry.held(why)
            held = True
            await asyncio.sleep(wait)
            request = await _read(place, read)

    async def _asks_resolver(self, request: OpenRequest, user: Any) -> bool:
        """Resume the task to run its resolver again, and return whether it was resumed.

        A resolver is Dag code, so it must never run in the API server.
        """
        now = datetime.now(timezone.utc)
        if isinstance(user, SignedUser) or request.settled_in(now, self.settle) > 0:
            return False
        if not request.may_name_others(now):
            return False
        event = {"error": "Resolving the assignees again.", "error_type": "timeout", LOOK_UP: True}
        async with self.turn:
            return await run_in_threadpool(answers.wake, request.record, event, RESUMABLE_TRIGGERS)

    async def _write(
        self, request: OpenRequest, given: Submission, decided: Decision | None, airflow: AirflowClient | None
    ) -> BufferedResponse:
        """Store the answer, unless the request has changed since it was validated."""
        if isinstance(given.user, SignedUser):
            return await run_in_threadpool(_write_past_airflow, _judged(request, given, decided))
        assert airflow is not None  # noqa: S101 - all other users are logged in
        record = request.record
        kwargs = _kwargs_for_task(request, given)
        if kwargs is not record.next_kwargs and not await run_in_threadpool(
            answers.replace_kwargs, record.ti_id, record.next_kwargs, kwargs
        ):
            return _CHANGED
        expected = answers.Expectation(record.ti_id, kwargs)
        if request.state is not None:
            people = asked_about(given.user, open_to(request.state, datetime.now(timezone.utc)))
            expected = answers.Expectation(record.ti_id, kwargs, people, given.person.model_dump())
        with answers.expecting(expected):
            return await airflow.call(
                *("dags", record.dag_id, "dagRuns", record.run_id, "taskInstances", record.task_id),
                *(str(record.map_index), "hitlDetails"),
                query=record.region.query if record.region else {},
                patch=given.values,
                apart=self.one_writer and not HAS_ASYNC_AUDIT,
            )

    async def _after_write(
        self, request: OpenRequest, given: Submission, decided: Decision | None, reply: BufferedResponse
    ) -> None:
        """Resume the task, and record the audit entry and metrics. Errors do not undo the answer."""
        record = request.record
        telemetry.taken(request, given, decided)
        if isinstance(given.user, SignedUser):
            return  # Both happened in the transaction that stored the answer.
        try:
            await run_in_threadpool(answers.resume, record, RESUMABLE_TRIGGERS, self.settle)
        except Exception:
            log.exception("Could not resume %s; its trigger will resume it on the next poll", record.task_id)
        try:
            line = audit.line(request, given, decided, reply.json())
            await run_in_threadpool(records.write_audit, audit.ANSWER, record, given.person.name, line)
        except Exception:
            log.exception("Could not write the audit log entry for the answer to %s", record.task_id)


async def _read(place: Place, earlier: OpenRequest | None = None) -> OpenRequest:
    """Load the request at *place*, and raise if its question differs from *earlier*."""
    request = await run_in_threadpool(OpenRequest.at, place)
    if earlier is not None and not request.same_question_as(earlier):
        raise asked_again(request)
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


def _judged(request: OpenRequest, given: Submission, decided: Decision | None) -> answers.Judged:
    lines = {audit.ANSWER: audit.line(request, given, decided)}
    if not isinstance(given.user, SignedUser):
        lines[answers.ROUTE] = json.dumps({**given.values, "map_index": request.record.map_index})
    kwargs = _kwargs_for_task(request, given)
    return answers.Judged(
        request.record, kwargs, **given.values, person=given.person.model_dump(), audit=lines
    )


def _write_past_airflow(judged: answers.Judged) -> BufferedResponse:
    """Store an answer given without a login, and return a response in Airflow's format."""
    try:
        [answered_at] = answers.write([judged], RESUMABLE_TRIGGERS)
    except Exception:
        # The whole transaction was rolled back, so the service can retry.
        log.exception(
            "Could not store the answer to %s from a signed link or callback", judged.record.task_id
        )
        return BufferedResponse(500, (), b"")
    return _reply(judged, answered_at)


def _reply(judged: answers.Judged, answered_at: datetime | str) -> BufferedResponse:
    if isinstance(answered_at, str):
        return BufferedResponse(409, (), json.dumps({"detail": answered_at}).encode())
    answer = {"chosen_options": judged.chosen_options, "params_input": judged.params_input}
    body = {**answer, "responded_by": judged.person, "responded_at": answered_at.isoformat()}
    return BufferedResponse(200, (), json.dumps(body).encode())


def _kwargs_for_task(request: OpenRequest, given: Submission) -> Any:
    """Return the resume kwargs, extended with the answer's authorization and channel."""
    state, kwargs = request.state, request.record.next_kwargs
    if state is None:
        return kwargs
    # The task cannot ask the auth manager, so it gets the result.
    unknown = () if was_admitted(state, given.person) else (given.person.id,)
    # The channel is kept with a vote, and shown in the span of a traced task.
    keeps = state.policy is not None or bool(state.events)
    channel = given.channel if keeps and state.channel != given.channel else None
    if not unknown and channel is None:
        return kwargs
    return RequestState.amended(kwargs, admitted=unknown, channel=channel)


def _progress(request: OpenRequest, decided: Decision | None) -> str | None:
    """Describe the progress after a vote: ``1 of 2: Ada approved. Needs one more.``

    A final rejection reads ``0 of 2: Ada rejected. It is rejected.``
    """
    if request.state is None or not isinstance(decided, Counted) or isinstance(decided, Revised):
        return None
    found = progress(request.state.model_copy(update={"votes": decided.votes}))
    if found is None or not isinstance(decided, Rejected):
        return found.sentence if found else None
    still = f" Needs {listed(found.missing)}." if found.missing else ""
    return f"{found.sentence.removesuffix(still)} It is rejected."


def _refused_by_airflow(reply: BufferedResponse) -> ApiError:
    if reply.status >= 500:
        return ApiError(502, "Airflow could not store the answer. Check the API server log.")
    if reply.status == 401:
        return ApiError(
            401,
            "Your login has expired, and the answer was not saved. Log in and answer again.",
            code="expired",
        )
    body = reply.json()
    detail = body.get("detail") if isinstance(body, dict) else None
    return ApiError(reply.status, detail if isinstance(detail, str) else json.dumps(detail))
