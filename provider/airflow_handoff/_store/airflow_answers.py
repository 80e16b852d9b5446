"""The entries that Airflow's own answer endpoint writes, such as those for the standard operators.

Airflow writes one before it checks the answer, so only a HITL row confirms it. It has no attempt, and its map
index is in its details.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any

from airflow.models.log import Log
from sqlalchemy import Text, and_, func, literal, or_, select, type_coerce
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import SERVED_ANSWER_PREFIXES, Event
from airflow_handoff._store import audit_log, tries
from airflow_handoff._store.entry_conditions import match_same_task
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._store.records import TaskKey
from airflow_handoff._store.sql import cache_by_dialect, fetch_rows, match_time_range, select_json_between

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnySelect

_MAP_INDEX_MARKER = '"map_index": "'


def match_written_by_airflow() -> Any:
    """Match these entries."""
    return (Log.event == Event.AIRFLOW_ANSWER) & ~_match_own_fields()


def match_unserved() -> Any:
    """Match these entries, and those of all other events."""
    return (Log.event != Event.AIRFLOW_ANSWER) | ~_match_own_fields()


def _match_own_fields() -> Any:
    return or_(*(Log.extra.startswith(prefix) for prefix in SERVED_ANSWER_PREFIXES))


@cache_by_dialect
def match_unconfirmed() -> Any:
    """Match the answers of which nothing else is known. The query needs ``tries.include_all``."""
    is_unconfirmed = [~_select_confirming_tries(source).exists() for source in tries.list_tables()]
    return and_(match_written_by_airflow(), ~_match_forwarded(), ~_match_bypassed(), *is_unconfirmed)


def match_confirmed(list_conditions: Callable[[tries.Tries], Sequence[Any]]) -> Any:
    """Match the entries whose row meets conditions. The query needs ``tries.include_all``."""
    return or_(
        *(
            _select_confirming_tries(source).where(*list_conditions(source)).exists()
            for source in tries.list_tables()
        )
    )


def read_unconfirmed(task_key: TaskKey, where: Sequence[Any]) -> list[audit_log.AnyLogEntry]:
    """Read the unconfirmed answers to all instances of a task that meet SQL conditions, oldest first."""
    of_task = RequestFilters(dag_ids=[task_key.dag_id], run_id=task_key.run_id, task_id=task_key.task_id)
    conditions = (*of_task.build_conditions(Log), match_unconfirmed(), *where)
    return audit_log.read_matching_entries(*conditions)


def read_by_id(entry_ids: Collection[int]) -> list[audit_log.AnyLogEntry]:
    """Read entries that have been found before."""
    return audit_log.read_matching_entries(Log.id.in_(entry_ids))


def read_confirming_attempts(entry_ids: Collection[int]) -> dict[int, str | None]:
    """Map entries to the attempt that confirms them, if any. Omit those that Handoff has recorded."""
    attempt_ids = [
        _select_confirming_tries(source).limit(1).scalar_subquery() for source in tries.list_tables()
    ]
    query = select(Log.id, *attempt_ids).where(Log.id.in_(entry_ids), ~_match_forwarded(), ~_match_bypassed())
    return {
        entry_id: next((str(ti_id) for ti_id in ti_ids if ti_id), None)
        for entry_id, *ti_ids in fetch_rows(tries.include_all(query))
    }


def has_answers(filters: RequestFilters) -> bool:
    """Return whether the filters leave any such entry. This is quicker than planning the other queries."""
    return bool(fetch_rows(select(Log.id).where(*_match_filters(filters)).limit(1)))


def count_answers(filters: RequestFilters, *, only_bypassed: bool) -> dict[tuple[str, str], int]:
    """Count the answers that Handoff has not seen, by Dag and task. Some of them may have failed.

    :param only_bypassed: Whether to count only those to Handoff's own requests.
    """
    if not has_answers(filters):
        return {}
    query = select(Log.dag_id, Log.task_id, func.count()).where(
        *_match_filters(filters), *filters.entry_conditions, ~_match_forwarded()
    )
    if only_bypassed:
        query = query.where(_match_bypassed())
    rows = fetch_rows(query.group_by(Log.dag_id, Log.task_id))
    return {(dag_id, task_id): count for dag_id, task_id, count in rows}


def _match_filters(filters: RequestFilters) -> list[Any]:
    in_period = match_time_range(Log.dttm, filters.since, filters.until)
    return [match_written_by_airflow(), *filters.build_conditions(Log), *in_period]


def _select_confirming_tries(source: tries.Tries) -> AnySelect:
    detail = source.detail
    name = detail.responded_by_user_name
    query = source.select(source.id).where(
        *match_same_task(source.task, Log),
        _match_map_index(source.map_index),
        (name == Log.owner) | (name == Log.owner_display_name),
        detail.created_at <= Log.dttm,
        _match_last_before(detail.responded_at),
    )
    return query.correlate(Log)


@cache_by_dialect
def _match_forwarded() -> Any:
    """Handoff forwards the answers to other providers' requests, and records them afterwards."""
    answer = aliased(Log)
    answers = select(answer.id).where(
        *match_same_task(answer, Log),
        answer.event == Event.ANSWER,
        answer.owner == Log.owner,
        _match_map_index(answer.map_index),
        _match_last_before(answer.dttm),
    )
    return answers.correlate(Log).exists()


@cache_by_dialect
def _match_bypassed() -> Any:
    """Match the entries that were written while a request of Handoff's was open."""
    asked, closed = aliased(Log), aliased(Log)
    outcomes = select(closed.id).where(
        *match_same_task(closed, asked),
        closed.map_index == asked.map_index,
        closed.event == Event.OUTCOME,
        closed.id.between(asked.id, Log.id),
    )
    requests = select(asked.id).where(
        *match_same_task(asked, Log),
        asked.event == Event.REQUESTED,
        asked.id < Log.id,
        _match_map_index(asked.map_index),
        ~outcomes.correlate_except(closed).exists(),
    )
    return requests.correlate(Log).exists()


def _match_last_before(time: Any) -> Any:
    """Match the last answer that its user has sent to its task instance before a time."""
    later = aliased(Log)
    is_same_instance = (_select_map_index(later) == _select_map_index(Log)) | _match_map_index(
        later.map_index
    )
    later_entries = select(later.id).where(
        *match_same_task(later, Log),
        audit_log.match_task_events([Event.AIRFLOW_ANSWER], later),
        later.owner == Log.owner,
        later.id > Log.id,
        later.dttm <= time,
        is_same_instance,
    )
    return (Log.dttm <= time) & ~later_entries.correlate_except(later).exists()


def _select_map_index(log_table: Any) -> Any:
    return select_json_between(log_table.extra, _MAP_INDEX_MARKER, '"')


def _match_map_index(column: Any) -> Any:
    """Compare as text, because a caller can send anything."""
    return Log.extra.contains(literal(_MAP_INDEX_MARKER, Text) + type_coerce(column, Text) + '"')
