"""SQL conditions on audit log entries. *log_table* is the model of the audit log, or an alias of it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import and_, or_, select
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store.records import build_map_index_column
from airflow_handoff._store.sql import (
    match_json_substring,
    match_substring,
    select_json_between,
    select_text_after,
)

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement


def select_attempt_id(log_table: Any) -> Any:
    """Select the ID of the attempt that an entry is about."""
    return select_text_after(log_table.extra, '"ti_id": "', 36)


def match_same_task(left: Any, right: Any) -> tuple[Any, ...]:
    """Match the Dag, run and task IDs of two models."""
    return left.dag_id == right.dag_id, left.run_id == right.run_id, left.task_id == right.task_id


def match_retry(log_table: Any, earlier_table: Any) -> ColumnElement[bool]:
    """Match the entries that name the attempt of another entry, as those of its retries do."""
    earlier_id = select_attempt_id(earlier_table)
    # Some entries of version 1 have no ID.
    return and_(earlier_id != "", log_table.extra.contains(earlier_id))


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
        current.try_number == TI.try_number,
        # An older entry belongs to a deleted run with the same ID.
        TI.start_date.is_(None) | (current.dttm >= TI.start_date),
    )
    return query.correlate_except(answer, current).exists()


def match_name_in_answer(log_table: Any, name: str) -> ColumnElement[bool]:
    """Match the entries of answers by part of the name of their user, or of their delegator."""
    delegator = select_text_after(select_json_between(log_table.extra, '"on_behalf_of": {', "}"), '"name": ')
    return or_(
        match_substring(log_table.owner, name),
        match_substring(log_table.owner_display_name, name),
        match_json_substring(delegator, name),
    )


def match_word_in_vote(log_table: Any, word: str) -> ColumnElement[bool]:
    """Match the entries of votes by their voter, or by a value before or after their corrections."""
    # Other answers do not have the field ``changed``.
    is_vote = log_table.extra.contains('"changed": {')
    corrections = select_json_between(log_table.extra, '"changed": {"', '"changes')
    return or_(match_name_in_answer(log_table, word) & is_vote, match_json_substring(corrections, word))
