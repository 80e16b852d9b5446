"""Answers without a login, written directly under Airflow's locks."""

from __future__ import annotations

import asyncio
import json
from datetime import timedelta
from typing import Any

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from dev import rows
from tests.unit.server.conftest import Api

from airflow_handoff._store import audit_log
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.users.identity import SignedUser

MONA = Respondent(id="7", name="mona")
SERVICE = AnswerService(timedelta(seconds=0.3), running_wait=0.5)


async def answer(dag_id: str, *options: str, person: Respondent = MONA, **given: Any) -> Any:
    """Answer the task ``ask`` as somebody a link speaks for."""
    inputs = given.pop("inputs", {"n": 4})
    asked = Submission(SignedUser(person), options or ("Approve",), inputs, "link", ShownQuestion(**given))
    return await SERVICE.submit_answer(TaskKey(dag_id, "run", "ask"), asked)


def audited(dag_id: str) -> list[audit_log.LogEntry]:
    """The audit lines about answers of a Dag."""
    return audit_log.read_entries((reading.ANSWER,), dag_ids=[dag_id], limit=100)


@pytest.mark.asyncio
async def test_signed_user_answers_once(api: Api, dag_id: str) -> None:
    """The answer is stored and audited. A second one gets 409."""
    ti_id = rows.add_task(dag_id, "run", "ask")
    taken = await answer(dag_id, ti_id=ti_id)
    assert taken.response["chosen_options"] == ["Approve"]
    state, row = rows.read_task(dag_id, "run", "ask")
    assert row is not None
    assert (row.chosen_options, row.params_input) == (["Approve"], {"n": 4})
    assert row.responded_by == {"id": "7", "name": "mona"}
    # Before 3.3 the trigger resumes it on SQLite: ids of triggers are used again there.
    assert state == ("scheduled" if HAS_AWAITING_INPUT else "deferred")
    (line,) = audited(dag_id)
    assert (line.owner, json.loads(line.extra or "")["channel"]) == ("mona", "link")
    with pytest.raises(ApiError, match="already been answered by mona at 20") as late:
        await answer(dag_id, "Reject")
    assert (late.value.status, late.value.extra_fields["answered_by"]) == (409, "mona")
    assert len(audited(dag_id)) == 1


@pytest.mark.asyncio
@pytest.mark.slow
async def test_one_of_fifty_concurrent_answers_wins(api: Api, dag_id: str) -> None:
    """The errors name the respondent."""
    rows.add_task(dag_id, "run", "ask")
    people = [Respondent(id=str(n), name=f"person {n}") for n in range(50)]
    found = await asyncio.gather(*(answer(dag_id, person=p) for p in people), return_exceptions=True)
    refused = [item for item in found if isinstance(item, ApiError)]
    assert len(refused) == 49
    (line,) = audited(dag_id)
    assert {item.status for item in refused} == {409}
    assert all(f"answered by {line.owner} at" in item.detail for item in refused), refused


@pytest.mark.asyncio
async def test_signed_user_must_be_assigned(api: Api, dag_id: str) -> None:
    """They match by ID or name."""
    asked = rows.build_question(assigned_users=(Respondent(id="7", name="mona"),))
    rows.add_task(dag_id, "run", "ask", asked=asked)
    with pytest.raises(ApiError) as refused:
        await answer(dag_id, person=Respondent(id="8", name="otto"))
    assert refused.value.status == 403
    assert (await answer(dag_id)).response["chosen_options"] == ["Approve"]


@pytest.mark.asyncio
@pytest.mark.parametrize("wrong", [{"ti_id": "another"}, {"digest": "another"}])
async def test_another_question_is_not_answered(api: Api, dag_id: str, wrong: dict[str, str]) -> None:
    """The link belongs to another attempt, or to a question with different wording."""
    rows.add_task(dag_id, "run", "ask")
    with pytest.raises(ApiError) as refused:
        await answer(dag_id, **wrong)
    assert refused.value.status == 409
    assert rows.read_task(dag_id, "run", "ask")[1].responded_at is None  # type: ignore[union-attr]


@pytest.mark.asyncio
async def test_change_after_validation_is_detected(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A clear, a manual state change or a new question causes 409."""
    from airflow_handoff._store import answers

    written = answers.store_answers

    def late(change: Any) -> Any:
        def write(*arguments: Any) -> Any:
            change()
            return written(*arguments)

        return write

    rows.add_task(dag_id, "run", "ask")
    changes = [
        lambda: rows.ask_again(dag_id, "run", "ask", rows.build_question("Another?")),
        lambda: rows.change_task(dag_id, "run", "ask", state="failed"),
        lambda: rows.clear_task(dag_id, "run", "ask"),
    ]
    for change in changes:
        monkeypatch.setattr(answers, "store_answers", late(change))
        with pytest.raises(ApiError) as refused:
            await answer(dag_id)
        assert refused.value.status == 409
        assert rows.read_task(dag_id, "run", "ask")[1].responded_at is None  # type: ignore[union-attr]
        rows.ask_again(dag_id, "run", "ask", rows.build_question())
    assert not audited(dag_id)
    monkeypatch.setattr(answers, "store_answers", written)
    assert (await answer(dag_id)).response["chosen_options"] == ["Approve"]
