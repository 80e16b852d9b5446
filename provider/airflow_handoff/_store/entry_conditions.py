"""SQL conditions on audit log entries. *log_table* is the model of the audit log, or an alias of it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, and_, cast, false, func, or_, select
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store.records import build_iteration_column, build_map_index_column
from airflow_handoff._store.sql import (
    get_dialect,
    match_json_substring,
    match_substring,
    select_json_between,
    select_text_after,
)
from airflow_handoff.compat.versions import HAS_REGIONS, HAS_REPLACED_QUESTIONS

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement


def select_attempt_id(log_table: Any) -> Any:
    """Select the ID of the attempt that an entry is about."""
    return select_text_after(log_table.extra, '"ti_id": "', 36)


def match_same_task(left: Any, right: Any) -> tuple[Any, ...]:
    """Match the Dag, run and task IDs of two models."""
    return left.dag_id == right.dag_id, left.run_id == right.run_id, left.task_id == right.task_id


def match_retry(log_table: Any, earlier_table: Any) -> ColumnElement[bool]:
    """Match the entries that list the attempt of another entry, as those of its retries do."""
    earlier_id = select_attempt_id(earlier_table)
    return and_(
        log_table.try_number > earlier_table.try_number,
        log_table.event != Event.ANSWER,  # It has no such list, but its form values could imitate one.
        earlier_id != "",  # Some entries of version 1 have no ID.
        select_json_between(log_table.extra, '"attempts": [', "]").contains(earlier_id),
    )


def select_comparable_ids(log_table: Any, id_column: Any = TI.id) -> tuple[Any, Any]:
    """Select the IDs of an attempt, by default the current one, and of an entry's, in the same spelling."""
    if get_dialect() == "postgresql":
        return cast(id_column, Text), select_attempt_id(log_table)
    return func.replace(id_column, "-", ""), func.replace(select_attempt_id(log_table), "-", "")


def match_current_attempt(log_table: Any) -> Any:
    """Match the entries that have the ID of the current attempt."""
    current_id, logged_id = select_comparable_ids(log_table)
    if HAS_REGIONS:  # Most entries also have it in a column, which need not be decompressed.
        has_id = func.coalesce(log_table.task_instance_id == TI.id, false())
        return has_id | (current_id == logged_id)
    return current_id == logged_id


def match_answered_row(log_table: Any) -> ColumnElement[bool]:
    """Match the entries of a task that were written since its HITL row, if that is answered.

    Before Airflow 3.4, a cleared or retried task gets a new ID and keeps its row until it asks again.
    """
    from airflow.models.hitl import HITLDetail

    is_since = HITLDetail.created_at <= log_table.dttm
    if not HAS_REPLACED_QUESTIONS:  # Another provider's row also keeps its time of creation after that.
        is_forwarded = log_table.extra.contains('"expects_outcome": false')
        is_since &= (HITLDetail.responded_at <= log_table.dttm) | ~is_forwarded
    return and_(
        HITLDetail.responded_at.is_not(None),
        is_since,
        build_map_index_column() == log_table.map_index,
        build_iteration_column().is_(None),
    )


def match_attempt_of_row(log_table: Any) -> ColumnElement[bool]:
    """Match those entries of a task instance whose attempt has its HITL row."""
    # Some entries of version 1 have no ID. An older one belongs to a deleted run with the same ID.
    has_same_number = and_(
        select_attempt_id(log_table) == "",
        log_table.try_number == TI.try_number,
        TI.start_date.is_(None) | (log_table.dttm >= TI.start_date),
    )
    is_inherited = false() if HAS_REGIONS else match_answered_row(log_table)
    return or_(match_current_attempt(log_table), is_inherited, has_same_number)


def match_tasks_with_answer(match_answer: Callable[[Any], Any]) -> ColumnElement[bool]:
    """Match the task instances that have received a matching answer since they were last cleared.

    :param match_answer: Builds the condition on the entry of an answer.
    """
    answer = aliased(Log)
    current = aliased(Log)
    query = select(answer.id).where(
        answer.event == Event.ANSWER,
        match_answer(answer),
        *match_same_task(current, answer),
        current.map_index == answer.map_index,
        current.event.in_((Event.REQUESTED, Event.ANSWER, Event.OUTCOME)),
        (current.id == answer.id) | match_retry(current, answer),
        *match_same_task(current, TI),
        current.map_index == build_map_index_column(),
        match_attempt_of_row(current),
    )
    return query.correlate_except(answer, current).exists()


def select_delegator(log_table: Any) -> Any:
    """Select the name of the user for whom an answer was given, as JSON."""
    return select_text_after(select_json_between(log_table.extra, '"on_behalf_of": {', "}"), '"name": ')


def match_name_in_answer(log_table: Any, name: str) -> ColumnElement[bool]:
    """Match the entries of answers by part of the name of their user, or of their delegator."""
    return or_(
        match_substring(log_table.owner, name),
        match_substring(log_table.owner_display_name, name),
        match_json_substring(select_delegator(log_table), name),
    )


def match_word_in_vote(log_table: Any, word: str) -> ColumnElement[bool]:
    """Match the entries of votes by their voter, or by a value before or after their corrections."""
    # Other answers do not have the field ``changed``.
    is_vote = log_table.extra.contains('"changed": {')
    corrections = select_json_between(log_table.extra, '"changed": {"', '"changes')
    return or_(match_name_in_answer(log_table, word) & is_vote, match_json_substring(corrections, word))
