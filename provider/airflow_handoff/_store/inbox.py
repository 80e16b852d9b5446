"""Lists of requests, filtered, sorted and cut into pages by Airflow's database."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timezone
from typing import Any, Literal

from airflow_handoff._airflow import apiserver
from airflow_handoff._store.records import SUSPENDED_STATES, RequestRecord, as_record, native, request_columns

Order = Literal["oldest", "newest", "deadline", "dag", "subject"]
#: Of a search; more would only slow the database down.
MOST_WORDS = 12


@dataclass(frozen=True)
class Filters:
    """Which requests.

    :param dag_ids: of these Dags only.
    :param answered: those that are answered, or those that wait; ``None`` for all.
    :param started_by: only of runs that somebody of this name has started.
    :param dag: part of the Dag's id, whatever its case.
    :param run_id: the whole id of the run.
    :param text: words, whatever their case; each is in the subject, the body, the Dag's id or the run's.
    :param assignees: only with one of these lists of assignees, as :func:`assignee_lists` has them.
    :param only: only these attempts.
    :param without: not these attempts.
    """

    dag_ids: Sequence[str]
    answered: bool | None = False
    started_by: Sequence[str] | None = None
    dag: str = ""
    run_id: str = ""
    text: str = ""
    assignees: Sequence[str] | None = None
    only: Sequence[str] | None = None
    without: Sequence[str] = ()


def waiting_dag_ids(*, answered: bool | None = False) -> set[str]:
    """Return the ids of the Dags that have requests of this kind."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = _narrowed(
        _joined(select(TI.dag_id).distinct()), Filters(dag_ids=(), answered=answered), all_dags=True
    )
    with create_session(scoped=False) as session:
        return set(session.scalars(query))


def waiting_by_dag(filters: Filters | None = None) -> dict[str, tuple[int, datetime]]:
    """Return, by Dag, how many requests wait and since when the oldest of them does.

    :param filters: of all Dags where left out.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import func, select

    columns = select(TI.dag_id, func.count(TI.id), func.min(HITLDetail.created_at))
    query = _narrowed(_joined(columns), filters or Filters(dag_ids=()), all_dags=filters is None)
    query = query.group_by(TI.dag_id)
    with create_session(scoped=False) as session:
        return {dag_id: (number, _aware(oldest)) for dag_id, number, oldest in session.execute(query)}


def _aware(at: datetime) -> datetime:
    """SQLite's ``min`` gives the time back without its zone."""
    return at if at.tzinfo else at.replace(tzinfo=timezone.utc)


def assignee_lists(filters: Filters) -> dict[str, list[dict[str, Any]]]:
    """Return the different lists of assignees among the requests: as stored, and read."""
    from airflow.utils.session import create_session
    from sqlalchemy import select

    query = _narrowed(_joined(select(_assignees()).distinct()), filters)
    with create_session(scoped=False) as session:
        return {text: json.loads(text) or [] for text in session.scalars(query)}


def abandoned(dag_ids: Sequence[str]) -> Filters:
    """Return what finds the requests that nobody is left to answer, as far as the auth manager can tell."""
    found = Filters(dag_ids=dag_ids)
    lists = {text: people for text, people in assignee_lists(found).items() if people}
    gone = [text for text, left in zip(lists, have_left(list(lists.values())), strict=True) if left]
    return replace(found, assignees=gone)


def have_left(lists: Sequence[Sequence[Mapping[str, Any]]]) -> list[bool]:
    """Say of each list of assignees whether none of them may log in any more."""
    called = [{str(one.get(part)) for one in people for part in ("id", "name")} for people in lists]
    known = apiserver.known_users(set().union(*called)) if any(called) else None
    if known is None:
        return [False] * len(called)
    # A system that answers has no account.
    return [bool(names) and not names & known and not any(":" in name for name in names) for names in called]


def with_state(filters: Filters, limit: int, has: str, has_not: str = "") -> list[RequestRecord]:
    """Return the requests whose state has a text as our operators write it, the oldest first."""
    from airflow.utils.session import create_session
    from sqlalchemy import Text, cast, literal_column

    kwargs = cast(literal_column("task_instance.next_kwargs"), Text)
    query = _narrowed(request_columns(), filters)
    query = query.where(kwargs.contains(has), *([~kwargs.contains(has_not)] if has_not else ()))
    with create_session(scoped=False) as session:
        by = _by("oldest", False, session.get_bind().dialect.name)
        return [as_record(found) for found in session.execute(query.order_by(*by).limit(limit))]


def count(filters: Filters) -> int:
    """Count the requests."""
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import func, select

    with create_session(scoped=False) as session:
        return int(session.scalar(_narrowed(_joined(select(func.count(TI.id))), filters)) or 0)


def page(filters: Filters, order: Order, limit: int, offset: int) -> list[RequestRecord]:
    """Return one page of the requests."""
    from airflow.utils.session import create_session

    query = _narrowed(request_columns(), filters)
    with create_session(scoped=False) as session:
        by = _by(order, filters.answered, session.get_bind().dialect.name)
        return [
            as_record(found) for found in session.execute(query.order_by(*by).limit(limit).offset(offset))
        ]


def _joined(query: Any) -> Any:
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI

    return query.select_from(TI).join(HITLDetail, HITLDetail.ti_id == TI.id)


def _assignees() -> Any:
    from airflow.models.hitl import HITLDetail
    from sqlalchemy import Text, cast, func

    return func.coalesce(cast(HITLDetail.assignees, Text), "null")


def _narrowed(query: Any, filters: Filters, *, all_dags: bool = False) -> Any:
    from airflow.models.dagrun import DagRun
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import or_, select

    if filters.started_by is not None:
        mine = select(DagRun.id).where(DagRun.dag_id == TI.dag_id, DagRun.run_id == TI.run_id)
        mine = mine.where(DagRun.triggering_user_name.in_(filters.started_by)).correlate(TI)
        query = query.where(mine.exists())
    if filters.answered is None:
        query = query.where(HITLDetail.ti_id.is_not(None))
    elif filters.answered:
        query = query.where(HITLDetail.responded_at.is_not(None))
    else:
        query = query.where(HITLDetail.responded_at.is_(None), TI.state.in_(sorted(SUSPENDED_STATES)))
    if not all_dags:
        query = query.where(TI.dag_id.in_(sorted(filters.dag_ids)))
    if filters.dag:
        query = query.where(TI.dag_id.icontains(filters.dag, autoescape=True))
    if filters.run_id:
        query = query.where(TI.run_id == filters.run_id)
    for word in filters.text.split()[:MOST_WORDS]:
        searched = (HITLDetail.subject, HITLDetail.body, TI.dag_id, TI.run_id)
        query = query.where(or_(*(column.icontains(word, autoescape=True) for column in searched)))
    if filters.assignees is not None:
        query = query.where(_assignees().in_(list(filters.assignees)))
    if filters.only is not None:
        query = query.where(TI.id.in_([native(TI.id, ti_id) for ti_id in filters.only]))
    if filters.without:
        query = query.where(TI.id.not_in([native(TI.id, ti_id) for ti_id in filters.without]))
    return query


def _by(order: Order, answered: bool | None, dialect: str) -> tuple[Any, ...]:
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI

    at = HITLDetail.responded_at if answered else HITLDetail.created_at
    return {
        "oldest": (at.asc(), TI.id),
        "newest": (at.desc(), TI.id),
        "deadline": (*_deadline(dialect), at.asc(), TI.id),
        "dag": (TI.dag_id.asc(), at.asc(), TI.id),
        "subject": (HITLDetail.subject.asc(), at.asc(), TI.id),
    }[order]


def _deadline(dialect: str) -> tuple[Any, ...]:
    """Sort by the deadline in the resume kwargs, which our operators write in UTC; without one comes last."""
    from sqlalchemy import Text, case, cast, func, literal_column

    kwargs = func.coalesce(cast(literal_column("task_instance.next_kwargs"), Text), "")
    start = '"deadline": "'
    found = (func.strpos if dialect == "postgresql" else func.instr)(kwargs, start)
    return (
        case((found > 0, 0), else_=1),
        func.substr(kwargs, found + len(start), len("2026-01-01T00:00:00")),
    )
