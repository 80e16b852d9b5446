"""Run the cases in ``tests/rules`` through the answer service."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from dev import rows
from dev.harness import mock_supervisor
from tests.rules import play

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.delegation import DelegationGrant, serialize_delegations
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.users.identity import SignedUser

SERVICE = AnswerService(timedelta())

STATUS_BY_CAUSE = {"answer": 400, "voted": 409, "excluded": 403, "not_assigned": 403, "person": 403}


@pytest.mark.asyncio
@pytest.mark.parametrize("case", [one for one in play.cases() if "then" in one.values[0]])
async def test_rule(api: Any, dag_id: str, monkeypatch: Any, case: dict[str, Any]) -> None:
    """Invalid answers get an error and leave the request open. All others get 200."""
    with mock_supervisor() as driver:
        state = play.suspended_with(play.start(driver, case, play.operator(case)))
    for number, turn in enumerate(play.turns(case, state)):
        if turn.answer is None or turn.answer.respondent is None:
            continue
        name = f"ask{number}"
        active = [DelegationGrant(**dict(one)) for one in turn.state.delegations]
        monkeypatch.setattr(
            "airflow_handoff._store.variables.read_from_database",
            {"handoff_delegations": serialize_delegations(active)}.get,
        )
        rows.add_task(dag_id, "run", name, asked=turn.state.question)
        rows.change_task(dag_id, "run", name, next_kwargs=turn.state.to_kwargs())
        comment = {"comment": turn.answer.comment} if turn.answer.comment is not None else {}
        person, inputs = SignedUser(turn.answer.respondent), {**turn.answer.params_input, **comment}
        given = Submission(person, turn.answer.chosen_options, inputs, "link")
        answering = SERVICE.submit_answer(TaskKey(dag_id, "run", name), given)
        if case.get("id") == "late-timer":
            with pytest.raises(ApiError, match="after the deadline"):
                await answering
            continue
        if not isinstance(turn.decided, Refused):
            assert (await answering).response["responded_at"]
            continue
        with pytest.raises(ApiError) as refused:
            await answering
        assert refused.value.status == STATUS_BY_CAUSE[turn.decided.cause]
        assert turn.step.expected["says"].lower() in refused.value.detail.lower()
