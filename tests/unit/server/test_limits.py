"""Concurrency limits for writes."""

from __future__ import annotations

import asyncio
import threading
import time
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.intake import TaskPhase
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.limits import WriteLimiter
from airflow_handoff.server.services.answers import answer
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import Access


@pytest.mark.parametrize("at_once", [1, 3])
def test_limit_works_across_event_loops(at_once: int) -> None:
    """A semaphore is bound to the first loop that waits on it."""
    turn, inside, most = WriteLimiter(at_once), 0, 0

    async def write() -> None:
        nonlocal inside, most
        async with turn:
            inside += 1
            most = max(most, inside)
            await asyncio.sleep(0)
            inside -= 1

    async def many() -> None:
        await asyncio.gather(*(write() for _ in range(5)))

    for _ in range(2):
        asyncio.run(many())
    assert most == at_once


@pytest.mark.parametrize(("sqlite", "at_once"), [(True, 1), (False, 4)])
def test_concurrent_answers_are_limited(monkeypatch: pytest.MonkeyPatch, sqlite: bool, at_once: int) -> None:
    """Each may hold a database connection while it waits for a lock: the pool has 15 by default."""
    monkeypatch.setattr(answer.answers, "is_sqlite", lambda: sqlite)
    service = answer.AnswerService.from_settings.__wrapped__(answer.AnswerService)
    assert isinstance(service.write_limiter, WriteLimiter)
    assert service.write_limiter.max_concurrent == at_once


def test_traced_invalid_answers_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Recording each one needs the row lock."""
    inside, most, noted, counting = 0, 0, 0, threading.Lock()

    def note(request: Any, code: str) -> None:
        nonlocal inside, most, noted
        with counting:
            inside, noted = inside + 1, noted + 1
            most = max(most, inside)
        time.sleep(0.02)
        with counting:
            inside -= 1

    def refuse(*_: Any) -> Any:
        raise answer.ApiError(409, "No.", code="answered")

    def read(_place: Any) -> Any:
        state = SimpleNamespace(events=("asked",), votes=(), deadline=None)
        return SimpleNamespace(
            state=state,
            record=None,
            status=None,
            phase=TaskPhase.CLOSED,
            accepts_answer=False,
            is_paused=False,
            is_late=lambda _arrived_at: False,
        )

    monkeypatch.setattr(answer.telemetry, "record_answer_error", note)
    monkeypatch.setattr(StoredRequest, "load", read)
    monkeypatch.setattr("airflow_handoff._store.tickets.read_tickets", lambda record: [])
    monkeypatch.setattr(answer, "evaluate_answer", refuse)
    monkeypatch.setattr(
        answer.Viewer, "check_access", lambda viewer, request: Access(request, Respondent.from_value("ada"))
    )
    service = answer.AnswerService(timedelta(0), write_limiter=WriteLimiter(2))

    async def many() -> list[Any]:
        place, given = TaskKey("d", "r", "t"), Submission(object(), ("a",), {}, "handoff")
        answers = (service.submit_answer(place, given) for _ in range(12))
        return await asyncio.gather(*answers, return_exceptions=True)

    assert [found.status for found in asyncio.run(many())] == [409] * 12
    assert (noted, most) == (12, 2)
