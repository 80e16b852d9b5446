"""Keep delayed answers in the order in which they arrived; ``_store/tickets.py`` stores the tickets."""

from __future__ import annotations

import contextlib
import functools
import hmac
import json
import logging
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from airflow.configuration import conf
from starlette.concurrency import run_in_threadpool

from airflow_handoff._schema import entries
from airflow_handoff._store import records, tickets
from airflow_handoff._store.tickets import Ticket
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import evaluate_event
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers import tables
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import StoredRequest, is_handled_by_handoff
from airflow_handoff.server.services.users.access import Access, Viewer

log = logging.getLogger(__name__)

#: Seconds for which a ticket outlasts the longest wait, so that a retry finds it.
RETRY_WINDOW_SECONDS = 15.0
#: The errors that turn away an answer through no fault of its user.
_TURNED_AWAY_CODES = ("paused", "dag_gone", "asked_again", "file_store", "file_missing")


class QueuePlace:
    """The place of one answer in the queue of its request, during one HTTP request.

    As a context manager, it keeps the ticket if the client is told to retry, lets it expire if the user is
    turned away, and otherwise releases it.

    :param max_wait: Seconds after which the answer gets 425.
    :param write_limiter: Limits concurrent writes.
    """

    def __init__(
        self,
        submission: Submission,
        max_wait: float,
        write_limiter: contextlib.AbstractAsyncContextManager[Any],
    ) -> None:
        #: The answer. A retry has the arrival time of its first try.
        self.submission = submission
        #: Whether no other answer is waiting ahead of this one.
        self.is_first = True
        #: Its valid ticket, if it has one.
        self.ticket: Ticket | None = None
        self.max_wait = max_wait
        self._write_limiter = write_limiter
        #: The request as it was when its tickets were last read.
        self._request: StoredRequest | None = None
        self._queued_tickets: list[Ticket] = []
        self._is_renewed = False

    async def __aenter__(self) -> QueuePlace:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        await self.leave(error)

    async def leave(self, error: BaseException | None) -> None:
        """Keep, expire or release the ticket, depending on the *error* that has ended the answer."""
        will_retry = isinstance(error, ApiError) and error.status == 425
        # The client of a server that is shutting down gets no response, and may retry on another one.
        is_cancelled = not isinstance(error, Exception | None)
        if self._request is None or will_retry or is_cancelled:
            return
        try:
            if error is not None and await run_in_threadpool(self._is_turned_away, self._request, error):
                async with self._write_limiter:
                    await run_in_threadpool(self._write_ticket, self._request, lifetime=0)
            elif self.ticket is not None:
                async with self._write_limiter:
                    await run_in_threadpool(
                        tickets.release_ticket, self._request.record, self._username, self.ticket.key
                    )
        except Exception:
            log.exception("Could not end the ticket of an answer to %s", self._request.task_key)

    def _is_turned_away(self, request: StoredRequest, error: BaseException) -> bool:
        """Return whether *error* ends an answer that could have counted."""
        if self.ticket is not None and _has_lost_worker(request):
            return True
        if isinstance(error, ApiError) and error.code not in _TURNED_AWAY_CODES:
            return False
        if self.ticket is not None:
            return True
        is_outdated = isinstance(error, ApiError) and error.code == "asked_again"
        # Without a correction, the answer was meant for an earlier attempt, round or ask() call.
        if is_outdated and not _was_corrected(request):
            return False
        return self._may_take_ticket(request)

    async def refresh_position(self, request: StoredRequest) -> None:
        """Call :meth:`read_position` in a thread."""
        await run_in_threadpool(self.read_position, request)

    def read_position(self, request: StoredRequest) -> None:
        """Read the request's tickets, including one that an earlier try of this answer has taken."""
        queued_tickets = tickets.read_tickets(request.record)
        self._request = request
        self._queued_tickets = queued_tickets
        self.ticket = next((ticket for ticket in queued_tickets if ticket.key == self._ticket_key), None)
        self.is_first = not queued_tickets or queued_tickets[0] == self.ticket
        if self.ticket is not None:
            self.submission = replace(self.submission, arrived_at=self.ticket.arrived_at)

    def count_answers_ahead(self) -> int:
        """Return how many answers were waiting ahead of this one when the tickets were last read."""
        return sum(self.ticket is None or ticket < self.ticket for ticket in self._queued_tickets)

    async def hold_ticket(self, request: StoredRequest) -> None:
        """Take or renew a ticket before waiting, unless the answer could not count."""
        if self.ticket is not None and self._is_renewed:
            return
        if self.ticket is not None or await run_in_threadpool(self._may_take_ticket, request):
            async with self._write_limiter:
                await run_in_threadpool(self._write_ticket, request, self.max_wait + RETRY_WINDOW_SECONDS)

    def _may_take_ticket(self, request: StoredRequest) -> bool:
        if request.is_late(self.submission.arrived_at) or not is_handled_by_handoff(request.record):
            return False
        access = Viewer(self.submission.user).check_access(request.copy_with_vote_counted())
        return access.denial is None and not _repeats_vote(access, self.submission)

    def _write_ticket(self, request: StoredRequest, lifetime: float) -> None:
        now = tickets.read_database_time()
        arrived_at = self.submission.arrived_at
        waited_seconds = (datetime.now(UTC) - arrived_at).total_seconds()
        ticket = self.ticket or Ticket(
            now - waited_seconds, self._ticket_key, arrived_at, request.question_number, request.digest
        )
        user = self.submission.identify_respondent(request)
        respondent = entries.User(id=user.id, name=user.name)
        tickets.write_ticket(request.record, self._username, respondent, ticket, expires=now + lifetime)
        self.ticket = ticket
        self._request = request
        self._is_renewed = True

    @property
    def _username(self) -> str:
        return str(self.submission.user.get_name())

    @functools.cached_property
    def _ticket_key(self) -> str:
        """Identify the user and all that they sent, so that a retry after the deadline changes nothing."""
        content = json.dumps(
            [str(self.submission.user.get_id()), self.submission.values], sort_keys=True, default=str
        )
        return hmac.new(_read_shared_secret(), content.encode(), "sha256").hexdigest()[:32]


def _repeats_vote(access: Access, submission: Submission) -> bool:
    """Return whether the user has already cast this vote, as after a double click."""
    state = access.request.state
    if state is None or not access.has_voted:
        return False
    answer = tables.validate_corrections(
        access.request.record, state, submission.build_answer(access.request)
    )
    if isinstance(answer, Refused):
        return False
    decision = evaluate_event(state, answer, datetime.now(UTC), admitted=True)
    return isinstance(decision, Refused) and decision.cause == "voted"


def _has_lost_worker(request: StoredRequest) -> bool:
    """Return whether the attempt that an answer was waiting for has been replaced, as by a retry."""
    current_record = records.read_request(*request.task_key)
    return current_record is not None and current_record.ti_id != request.record.ti_id


def _was_corrected(request: StoredRequest) -> bool:
    """Return whether a current vote has corrected the question."""
    state = request.copy_with_vote_counted().state
    return state is not None and any(vote.changed for vote in state.votes)


@functools.cache
def _read_shared_secret() -> bytes:
    """Return a key that all API servers have. Without one, readers of the log could guess form values."""
    return str(conf.get("core", "fernet_key", fallback="")).encode()
