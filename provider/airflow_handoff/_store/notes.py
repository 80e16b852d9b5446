"""The note of a Dag run, as Airflow's database has it."""

from __future__ import annotations

#: Characters that Airflow allows in a note.
MOST = 1000


def add_to_note(dag_id: str, run_id: str, text: str) -> bool:
    """Add a paragraph to the note of a run, after what is there.

    Each step is one statement: several tasks may end at the same time. A note that a task has changed is
    nobody's, as in Airflow.

    :param text: Markdown.
    :returns: whether there was room for it.
    """
    from airflow.models.dagrun import DagRun, DagRunNote
    from airflow.utils.session import create_session
    from sqlalchemy import func, insert, literal, select, update
    from sqlalchemy.exc import IntegrityError

    run = select(DagRun.id).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id)
    longer = (
        update(DagRunNote)
        .where(DagRunNote.dag_run_id == run.scalar_subquery())
        .where(func.length(DagRunNote.content) + len(text) + 2 <= MOST)
        .values(content=DagRunNote.content + f"\n\n{text}", user_id=None)
        .execution_options(synchronize_session=False)
    )
    first = insert(DagRunNote).from_select(["dag_run_id", "content"], run.add_columns(literal(text[:MOST])))
    for statement in (longer, first, longer):  # the last one where another task was the first meanwhile
        try:
            with create_session(scoped=False) as session:
                if session.execute(statement).rowcount:  # type: ignore[attr-defined]
                    return True
        except IntegrityError:
            continue
    return False
