"""Narrow a search of the history to a few Dag runs, with one cheap scan.

The exact conditions cut each entry apart, in several scans. A request can meet them only if its run contains
every search term somewhere, so the runs that contain one rare term have all results.
"""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from airflow.models.dag import DagModel
from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, cast, func, or_, select

from airflow_handoff._store import airflow_answers, history, tries
from airflow_handoff._store.inbox import (
    RequestFilters,
    list_searched_run_columns,
    list_spellings,
    select_pending_result,
    select_requests,
)
from airflow_handoff._store.sql import fetch_rows, get_dialect

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnySelect

#: A term that occurs in more entries and rows is frequent. A request has about four.
MAX_MATCHES = 2_000
#: A vote can be older than the period, so the scan ignores that. A shorter period costs less without it.
_MIN_PERIOD = timedelta(days=365)
#: Each frequent term costs part of a scan.
_MAX_SCANS = 3


def narrow_search(filters: RequestFilters) -> RequestFilters:
    """Return filters with the same results, restricted to some runs if that makes the search quicker."""
    until = filters.until or datetime.now(UTC)
    if get_dialect() != "postgresql" or (filters.since and until - filters.since < _MIN_PERIOD):
        return filters
    # An amount and a user's full name also match what is stored differently.
    words = [word for word in filters.words if list_spellings(word) == [word]]
    words = [word for word in words if not filters.usernames_by_word.get(word)]
    fragments = sorted(filter(None, map(_find_plain_fragment, words)), key=len, reverse=True)
    for fragment in fragments[:_MAX_SCANS]:
        if (runs := _find_runs(filters, fragment)) is not None:
            dag_ids = {dag_id for dag_id, _ in runs}
            return replace(filters, dag_ids=dag_ids, run_ids={run_id for _, run_id in runs})
    return filters


def _find_plain_fragment(word: str) -> str:
    """Return the longest part of a term that all its matches contain, in either case."""
    # JSON escapes these characters.
    # A non-ASCII term is compared by the database's locale, in which other letters can equal i and k.
    separators = r'[^ -~]|["\\]' if word.isascii() else r'[^ -~]|["\\iIkK]'
    return max(re.split(separators, word), key=len).lower()


def _find_runs(filters: RequestFilters, fragment: str) -> list[tuple[str, str]] | None:
    """Return the Dag and run IDs of everything that contains *fragment*, or ``None`` if it is frequent."""
    runs: list[tuple[str, str]] = []
    for query in _list_scans(replace(filters, text=""), fragment):
        runs += fetch_rows(query.limit(MAX_MATCHES + 1 - len(runs)))
        if len(runs) > MAX_MATCHES:
            return None
    return runs


def _list_scans(filters: RequestFilters, fragment: str) -> list[AnySelect]:
    from airflow.models.hitl import HITLDetail

    named_dags = select(DagModel.dag_id).where(_match_any(fragment, DagModel._dag_display_property_value))
    entries = select(Log.dag_id, Log.run_id).where(
        Log.dag_id.is_not(None), Log.run_id.is_not(None), *filters.build_conditions(Log)
    )
    # In one query with both kinds of events, PostgreSQL would read the whole log instead of its index.
    in_entries = entries.where(
        Log.event.in_(history.EVENTS),
        _match_any(fragment, Log.extra, Log.owner, Log.owner_display_name, Log.dag_id, Log.run_id),
    )
    in_airflow_answers = entries.where(
        airflow_answers.match_written_by_airflow(),
        _match_any(fragment, Log.dag_id, Log.run_id) | Log.dag_id.in_(named_dags),
    )
    in_ids = select(DagRun.dag_id, DagRun.run_id).where(
        *replace(filters, task_id="").build_conditions(DagRun),
        _match_any(fragment, DagRun.dag_id, DagRun.run_id, *list_searched_run_columns(DagRun))
        | DagRun.dag_id.in_(named_dags),
    )
    answered = select_requests(filters, TI.dag_id, TI.run_id).where(HITLDetail.responded_at.is_not(None))
    in_results = answered.where(TI.next_method.is_not(None), _match_any(fragment, select_pending_result()))
    in_rows = [_scan_closed_rows(source, filters, fragment) for source in tries.list_tables()]
    return [in_entries, in_airflow_answers, in_ids, *in_rows, in_results]


def _scan_closed_rows(source: tries.Tries, filters: RequestFilters, fragment: str) -> AnySelect:
    task, detail = source.task, source.detail
    columns = [detail.subject, detail.body, detail.params, detail.params_input]
    return source.select(task.dag_id, task.run_id).where(
        *filters.build_conditions(task),
        detail.responded_at.is_not(None) | (task.state == "failed"),
        _match_any(fragment, *columns, task.__table__.c.rendered_map_index),
    )


def _match_any(fragment: str, *columns: Any) -> Any:
    """Use only ``strpos`` and the C collation. With ``ILIKE``, the scan would cost more than it saves."""
    texts: list[Any] = [cast(column, Text).collate("C") for column in columns]
    if fragment != fragment.upper():
        texts = [func.lower(text) for text in texts]
    return or_(*(func.strpos(text, fragment) > 0 for text in texts))
