"""Append to the note of a Dag run."""

from __future__ import annotations

from airflow.models.dagrun import DagRun, DagRunNote
from airflow.utils.session import create_session
from sqlalchemy import func, insert, literal, select, update
from sqlalchemy.exc import IntegrityError

#: Characters that Airflow allows in a note.
MAX_NOTE_CHARS = 1000


def append_to_run_note(dag_id: str, run_id: str, text: str) -> bool:
    """Append a Markdown paragraph to a run's note, and return whether it fit.

    Each step is a single statement, because several tasks may finish at once. As in Airflow, a note that a
    task has changed has no author.
    """
    run = select(DagRun.id).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id)
    append_text = (
        update(DagRunNote)
        .where(DagRunNote.dag_run_id == run.scalar_subquery())
        .where(func.length(DagRunNote.content) + len(text) + 2 <= MAX_NOTE_CHARS)
        .values(content=DagRunNote.content + f"\n\n{text}", user_id=None)
        .execution_options(synchronize_session=False)
    )
    create_note = insert(DagRunNote).from_select(
        ["dag_run_id", "content"], run.add_columns(literal(text[:MAX_NOTE_CHARS]))
    )
    # Another task may create the note in between, so try to append again.
    for statement in (append_text, create_note, append_text):
        try:
            with create_session(scoped=False) as session:
                if session.execute(statement).rowcount:  # type: ignore[attr-defined]
                    return True
        except IntegrityError:
            continue
    return False
