"""On SQLite, Airflow's endpoint runs in a separate event loop and is retried after a rollback."""

from __future__ import annotations

import asyncio
import contextvars
import threading

import pytest
from dev import rows

from airflow_handoff.server.client import run_in_second_loop
from airflow_handoff.server.services.answers import answer, saving

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]
WHO = contextvars.ContextVar("who", default="nobody")


async def test_blocking_call_does_not_block_main_loop():
    """Context and exceptions are propagated."""
    released = threading.Event()

    async def stops() -> str:
        assert released.wait(30), "the caller's loop stood still"
        return WHO.get()

    async def fails() -> None:
        raise LookupError("inside")

    WHO.set("ada")
    call = asyncio.ensure_future(run_in_second_loop(stops()))
    await asyncio.sleep(0)
    released.set()
    assert await call == "ada"
    with pytest.raises(LookupError, match="inside"):
        await run_in_second_loop(fails())


async def test_sqlite_accepts_answers_while_tasks_start(api, dag_id, monkeypatch):
    """Both requests complete without a deadlock."""
    from airflow.utils.session import create_session
    from sqlalchemy import text

    from airflow_handoff._store import answers

    assert answers.is_sqlite()
    monkeypatch.setattr(answer, "MAX_WRITE_ATTEMPTS", 1)
    rows.add_task(dag_id, "run", "gate")

    async def other_request() -> None:
        """Holds the database's one lock until this loop has turned for a while, as a task's start does."""
        with create_session(scoped=False) as session:
            session.execute(text("UPDATE dag SET is_paused = is_paused"))
            await asyncio.sleep(1)

    answered, _ = await asyncio.gather(api.approve(dag_id, "gate"), other_request())
    assert answered.status_code == 200, answered.text


async def test_an_answer_that_sqlite_rolled_back_is_retried(api, dag_id, monkeypatch):
    """The user gets an error only if the database stays locked."""
    rows.add_task(dag_id, "run", "gate")
    rows.add_task(dag_id, "run", "stuck")
    monkeypatch.setattr(saving, "ROLLBACK_RETRY_SECONDS", 0.01)
    real, failing = saving.answers.store_answers, {"gate": 2, "stuck": 99}

    def locked(valid, triggers):
        task_id = valid[0].record.task_id
        if failing[task_id]:
            failing[task_id] -= 1
            raise saving.OperationalError("UPDATE", {}, Exception("database is locked"))
        return real(valid, triggers)

    monkeypatch.setattr(saving.answers, "store_answers", locked)
    assert (await api.approve(dag_id, "gate")).status_code == 200
    stuck = await api.approve(dag_id, "stuck")
    assert (stuck.status_code, stuck.headers["retry-after"]) == (503, "5")
    assert rows.read_task(dag_id, "run", "stuck")[1].responded_at is None
