"""Resuming an answered task at once, and when it is left to its trigger (Airflow 3.1 and 3.2)."""

from __future__ import annotations

import pytest
from dev import rows

from airflow_handoff._store import answers, records, tickets
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.server.services.answers.saving import RESUMABLE_TRIGGERS

pytestmark = [
    pytest.mark.compat,
    pytest.mark.skipif(HAS_AWAITING_INPUT, reason="this Airflow resumes answered tasks itself"),
]


@pytest.mark.parametrize(
    ("trigger", "dialect", "state"),
    [
        (RESUMABLE_TRIGGERS[0], "another", "scheduled"),
        ("some.other.Trigger", "another", "deferred"),
        (RESUMABLE_TRIGGERS[0], "sqlite", "deferred"),
    ],
)
def test_answer_resumes_a_deferred_task_only_if_that_is_safe(
    api, dag_id, monkeypatch, trigger, dialect, state
):
    """The trigger must be Handoff's, and SQLite reuses trigger IDs."""
    from airflow import settings
    from airflow.models.trigger import Trigger
    from airflow.utils.session import create_session

    rows.add_task(dag_id, "run", "gate")
    with create_session() as session:
        session.add(waiting := Trigger(classpath=trigger, kwargs={}))
    rows.change_task(dag_id, "run", "gate", trigger_id=waiting.id)
    record = records.read_request(dag_id, "run", "gate", -1)
    answer = answers.ValidAnswer(
        record, record.next_kwargs, ["Approve"], {}, {"id": "1", "name": "ada"}, "ada", ()
    )
    monkeypatch.setitem(tickets._UNIX_TIME_SQL, dialect, tickets._UNIX_TIME_SQL["sqlite"])
    monkeypatch.setattr(settings.engine.dialect, "name", dialect)
    results = [answers.store_answers([answer], RESUMABLE_TRIGGERS)[0] for _ in range(2)]
    monkeypatch.undo()
    assert [isinstance(result, answers.Conflict) for result in results] == [False, True]
    assert rows.read_task(dag_id, "run", "gate")[0] == state
