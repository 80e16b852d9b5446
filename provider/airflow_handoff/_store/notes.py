"""Write Handoff's paragraphs in the notes of Dag runs and task instances."""

from __future__ import annotations

from collections.abc import Callable

from airflow.models.dagrun import DagRun, DagRunNote
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.taskinstance import TaskInstanceNote
from airflow.utils.session import create_session
from sqlalchemy import delete, func, insert, literal, select, update
from sqlalchemy.exc import IntegrityError

from airflow_handoff._store.records import to_id_column_type
from airflow_handoff._store.sql import borrow_session, fetch_rows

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


def replace_paragraph(note: str | None, prefix: str, paragraph: str) -> str:
    """Return a note without the paragraphs that start with *prefix*, and with *paragraph* at its end."""
    kept = [text for text in (note or "").split("\n\n") if not text.startswith(prefix)]
    return "\n\n".join(filter(None, [*kept, paragraph]))


def replace_in_run_note(dag_id: str, run_id: str, prefix: str, build_paragraph: Callable[[], str]) -> None:
    """Replace the paragraph of a run's note that starts with *prefix*, unless the new one does not fit.

    :param build_paragraph: Called while the note is locked, so that the last task to write sees all others.
    """
    run = select(DagRun.id).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id)
    is_own = DagRunNote.dag_run_id == run.scalar_subquery()
    for _ in range(2):  # Another task may create the note in between.
        try:
            with create_session(scoped=False) as session, borrow_session(session):
                row = session.execute(select(DagRunNote.content).where(is_own).with_for_update()).first()
                old_content = (row and row.content) or ""
                content = replace_paragraph(old_content, prefix, build_paragraph())
                if content == old_content or len(content) > MAX_NOTE_CHARS:
                    return
                options = {"synchronize_session": False}
                if row is None:
                    columns = ["dag_run_id", "content"]
                    session.execute(
                        insert(DagRunNote).from_select(columns, run.add_columns(literal(content)))
                    )
                elif content:
                    statement = update(DagRunNote).where(is_own).values(content=content, user_id=None)
                    session.execute(statement.execution_options(**options))
                else:
                    session.execute(delete(DagRunNote).where(is_own).execution_options(**options))
        except IntegrityError:
            continue
        return


def remove_from_task_note(ti_id: str, prefix: str) -> None:
    """Remove the paragraphs of a task instance's note that start with *prefix*."""
    query = select(TaskInstanceNote).where(TaskInstanceNote.ti_id == to_id_column_type(TI.id, ti_id))
    with create_session(scoped=False) as session:
        if (note := session.scalar(query.with_for_update())) is None:
            return
        if content := replace_paragraph(note.content, prefix, ""):
            note.content = content
        else:
            session.delete(note)


def list_tasks_by_note(dag_id: str, run_id: str, text: str, *, without: str) -> list[str]:
    """Return the tasks of a run that have an instance whose note contains one text and not another."""
    content = TaskInstanceNote.content
    query = select(TI.task_id).join(TaskInstanceNote, TaskInstanceNote.ti_id == TI.id)
    query = query.where(
        TI.dag_id == dag_id, TI.run_id == run_id, content.contains(text), ~content.contains(without)
    )
    query = query.where(TI.state.is_distinct_from("success"), TI.state.is_distinct_from("removed"))
    return sorted(task_id for (task_id,) in fetch_rows(query.distinct()))
