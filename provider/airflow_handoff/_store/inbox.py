"""Filter and sort requests.

Queries select narrow keys first and load full rows only for one page. Sorting full rows is slow.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from airflow.models.dag import DagModel
from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.xcom import XComModel
from sqlalchemy import (
    JSON,
    DateTime,
    LargeBinary,
    Text,
    and_,
    case,
    cast,
    func,
    literal_column,
    null,
    or_,
    select,
    type_coerce,
)
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import STATE, Event, XCom
from airflow_handoff._store.entry_conditions import (
    match_same_task,
    match_tasks_with_answer,
    match_word_in_vote,
)
from airflow_handoff._store.records import (
    SUSPENDED_STATES,
    RequestRecord,
    parse_request_record,
    select_request_columns,
    to_id_column_type,
)
from airflow_handoff._store.sql import (
    fetch_rows,
    get_dialect,
    match_exactly,
    match_json_substring,
    match_substring,
    open_read_session,
    select_json_as_text,
    sort_query,
)
from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.compat.versions import HAS_PARTITIONS, HAS_REGIONS

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

Order = Literal["oldest", "newest", "deadline", "dag", "subject"]
#: Further search terms are ignored.
MAX_SEARCH_WORDS = 12
_AMOUNT = re.compile(r"(?P<whole>[0-9]{1,3}([,.'\u2019][0-9]{3})+|[0-9]+)([.,](?P<fraction>[0-9]{1,2}))?")
#: The states of a task that is waiting for an answer or processing one.
ACTIVE_STATES = sorted({*SUSPENDED_STATES, "scheduled", "queued", "running"})


@dataclass(frozen=True)
class RequestFilters:
    """Conditions on requests.

    :param dag_ids: The allowed Dags, or ``None`` for all.
    :param run_ids: The allowed runs, or ``None`` for all.
    :param dag: A case-insensitive part of the Dag ID.
    :param text: Case-insensitive words, each of which must occur in the subject, body, form, table, votes,
        origin or the requester's name.
    :param usernames_by_word: For each of those words, the accounts whose full name has it.
    :param approver: For closed requests, part of the name of a user who answered, or of their delegator.
    :param usernames: The accounts that *approver* matches. Many entries have only a username.
    :param user_ids: The IDs of those accounts. A HITL row has only the ID and a display name.
    :param awaited_names: For pending requests, the lowercase names of a user whose answer must be needed.
    :param is_pending: Whether to omit closed requests from a list that has both.
    :param started_by: The allowed names of the user who triggered the run.
    :param since: For closed requests, the earliest time of the last activity. *until* is the latest.
    :param after: For :func:`read_keys`, ``asked_at`` and the ID of the previous page's last request.
    :param ti_ids: For :func:`read_keys`, the allowed attempts, or ``None`` for all.
    :param entry_conditions: For closed requests, SQL conditions on the entries that the reader may see.
    """

    dag_ids: Collection[str] | None = None
    dag: str = ""
    run_id: str = ""
    task_id: str = ""
    text: str = ""
    started_by: Sequence[str] | None = None
    since: datetime | None = None
    until: datetime | None = None
    after: tuple[datetime, str] | None = None
    approver: str = ""
    usernames: Sequence[str] = ()
    user_ids: Sequence[str] = ()
    awaited_names: frozenset[str] = frozenset()
    is_pending: bool = False
    run_ids: Collection[str] | None = None
    ti_ids: Sequence[str] | None = None
    entry_conditions: Sequence[Any] = ()
    usernames_by_word: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def build_conditions(self, table: Any) -> list[Any]:
        """Return the conditions on the Dag, run and task columns of a model."""
        conditions = []
        if self.dag_ids is not None:
            conditions.append(table.dag_id.in_(sorted(self.dag_ids)))
        if self.run_ids is not None:
            conditions.append(table.run_id.in_(sorted(self.run_ids)))
        if self.dag:
            conditions.append(match_substring(table.dag_id, self.dag))
        if self.run_id:
            conditions.append(match_exactly(table.run_id, self.run_id))
        if self.task_id:
            conditions.append(match_exactly(table.task_id, self.task_id))
        return conditions

    @property
    def words(self) -> list[str]:
        """The search terms."""
        return split_search_text(self.text)


def split_search_text(text: str) -> list[str]:
    """Return the search terms, without the punctuation with which a list joins the parts of an origin."""
    words = [word.strip("()") or word for word in text.split() if word != "·"]
    return words[:MAX_SEARCH_WORDS]


def list_spellings(word: str) -> list[str]:
    """Return a search term, and the stored form of an amount such as ``1,250.50`` or ``1.250,50``."""
    match = _AMOUNT.fullmatch(word)
    if match is None:
        return [word]
    digits = re.sub(r"\D", "", match["whole"])
    number = f"{digits}.{(match['fraction'] or '').rstrip('0')}".removesuffix(".")
    return list(dict.fromkeys((word, number)))


class RequestKey(NamedTuple):
    """The columns that determine whether a request belongs in a user's list.

    :param assignees: JSON text, which is cheap to use as a cache key.
    :param is_open: Whether the task is suspended and has no unprocessed answer.
    """

    ti_id: str
    dag_id: str
    assignees: str
    is_open: bool
    asked_at: datetime


def select_requests(filters: RequestFilters, *columns: Any) -> AnySelect:
    """Select columns of the task instances that have a matching request."""
    from airflow.models.hitl import HITLDetail

    query = select(*columns).select_from(TI).join(HITLDetail, HITLDetail.ti_id == TI.id)
    if filters.started_by is not None:
        run = select(DagRun.id).where(DagRun.dag_id == TI.dag_id, DagRun.run_id == TI.run_id)
        run = run.where(DagRun.triggering_user_name.in_(filters.started_by)).correlate(TI)
        query = query.where(run.exists())
    in_requests = (
        match_word_in_request(word, filters) | _match_word_in_table(word) for word in filters.words
    )
    return query.where(*filters.build_conditions(TI), *in_requests)


def _match_word_in_table(word: str) -> ColumnElement[bool]:
    """Match the pending requests that have a search term in the file of their current rows."""
    xcom_model: Any = XComModel
    if HAS_REGIONS:
        is_own = [xcom_model.task_instance_id == TI.id]
    else:
        is_own = [*match_same_task(xcom_model, TI), xcom_model.map_index == TI.map_index]
    sha256 = _select_state_field("result", "table", "released", "sha256")
    cells = select_json_as_text(type_coerce(xcom_model.value, JSON)["cells"].as_string())
    files = select(xcom_model.key).where(
        *is_own,
        xcom_model.key == XCom.FILE + sha256,
        or_(*(match_json_substring(cells, text) for text in list_spellings(word))),
    )
    return and_(TI.custom_operator_name == "@task.approval", files.correlate(TI).exists())


def select_pending_result() -> Any:
    """Select the JSON of the result under review, without its table."""
    return select_json_as_text(_select_state_field("result", "value"))


def select_question_subject() -> Any:
    """Select the subject in the request state. Airflow's row can have that of an earlier question."""
    return _select_state_field("question", "subject")


def match_word_in_request(word: str, filters: RequestFilters) -> ColumnElement[bool]:
    """Match the requests of :func:`select_requests` that contain a search term."""
    from airflow.models.hitl import HITLDetail

    return match_word_in_detail(HITLDetail, word) | match_word_in_task(word, filters)


def match_word_in_detail(detail: Any, word: str) -> ColumnElement[bool]:
    """Match the rows of ``hitl_detail``, or of an alias, that contain a search term."""
    forms = (detail.params, detail.params_input)
    spellings = list_spellings(word)
    return or_(
        *(match_substring(column, text) for column in (detail.subject, detail.body) for text in spellings),
        *(match_json_substring(select_json_as_text(column), text) for column in forms for text in spellings),
    )


def match_word_in_origin(table: Any, word: str, filters: RequestFilters) -> ColumnElement[bool]:
    """Match the rows of a model that have a search term in what a list says of their Dag and their run."""
    named_dags = select(DagModel.dag_id).where(match_substring(DagModel._dag_display_property_value, word))
    return or_(
        match_substring(table.dag_id, word),
        table.dag_id.in_(named_dags),
        match_substring(table.run_id, word),
        _match_word_in_run(table, word, filters.usernames_by_word.get(word, ())),
    )


def _match_word_in_run(table: Any, word: str, usernames: Sequence[str]) -> ColumnElement[bool]:
    """Match the rows of a model by their run's partition or requester, who may have changed their name."""
    run = aliased(DagRun)
    conditions = [match_substring(column, word) for column in list_searched_run_columns(run)]
    if usernames:
        entry = aliased(Log)
        triggers = select(entry.id).where(
            entry.dag_id == run.dag_id,
            entry.task_id.is_(None),
            entry.run_id == run.run_id,
            entry.event == Event.RUN_TRIGGERED,
            entry.owner.in_(usernames),
            entry.owner_display_name == run.triggering_user_name,
        )
        conditions += [run.triggering_user_name.in_(usernames), triggers.correlate_except(entry).exists()]
    runs = select(run.id).where(run.dag_id == table.dag_id, run.run_id == table.run_id, or_(*conditions))
    return runs.correlate_except(run).exists()


def list_searched_run_columns(run: Any) -> list[Any]:
    """Return the columns of ``dag_run``, or of an alias, that a list shows in addition to the IDs."""
    return [run.triggering_user_name, *([run.partition_key] if HAS_PARTITIONS else [])]


def match_word_in_task(word: str, filters: RequestFilters) -> ColumnElement[bool]:
    """Match the task instances that have a search term in their origin, the result under review or a vote."""
    spellings = list_spellings(word)
    return or_(
        match_word_in_origin(TI, word, filters),
        match_substring(TI._rendered_map_index, word),
        *(match_json_substring(select_pending_result(), text) for text in spellings),
        *(match_substring(_select_state_field("result", "table", "sums"), text) for text in spellings[1:]),
        match_tasks_with_answer(lambda answer: match_word_in_vote(answer, word)),
    )


def read_keys(
    filters: RequestFilters,
    order: Order,
    *,
    active: bool = True,
    with_votes: bool = False,
    voter_id: str = "",
) -> list[RequestKey]:
    """Return the sorted keys of all matching requests.

    :param active: Whether to include only tasks in :data:`ACTIVE_STATES`. Otherwise those come first.
    :param with_votes: Whether to omit open requests without a vote. The others may be counting their first.
    :param voter_id: Omit the open requests whose first vote is by this user. The others may be counting
        a correction, which discards that vote.
    """
    query = _select_keys(filters, active)
    if with_votes:
        query = query.where(~_match_open_requests() | (_select_state_field("votes") != "[]"))
    if voter_id:
        query = query.where(~_match_open_requests() | ~_match_first_voter(voter_id))
    sort_columns = _build_sort_columns(order)
    if not active:
        sort_columns = (_rank_by_progress(), *sort_columns)
    with open_read_session() as session:
        # Holding all rows as well as their keys would cause more full garbage collections.
        return [RequestKey._make(row) for row in session.execute(sort_query(query, *sort_columns))]


def sample_suspended_ids(size: int, voter_id: str) -> list[str]:
    """Return the IDs of any *size* suspended tasks, without those whose first vote is by this user."""
    query = select(TI.id).where(TI.state.in_(sorted(SUSPENDED_STATES)), ~_match_first_voter(voter_id))
    return [str(ti_id) for (ti_id,) in fetch_rows(query.limit(size))]


def read_id_page(filters: RequestFilters, after_ti_id: str | None, limit: int) -> dict[str, str]:
    """Map a page of active requests to their Dags, in the order of their IDs. No other order has an index."""
    from airflow.models.hitl import HITLDetail

    query = select_requests(filters, cast(TI.id, Text), TI.dag_id).where(TI.state.in_(ACTIVE_STATES))
    if after_ti_id is not None:
        query = query.where(
            TI.id > to_id_column_type(TI.id, after_ti_id),
            HITLDetail.ti_id > to_id_column_type(TI.id, after_ti_id),
        )
    return dict(fetch_rows(sort_query(query, TI.id).limit(limit)))


def load_records(ti_ids: Sequence[str]) -> dict[str, RequestRecord]:
    """Read requests in the given order, omitting any that have been deleted since."""
    rows = _fetch_rows_by_id(select_request_columns(), ti_ids)
    return {ti_id: parse_request_record(row) for ti_id, row in rows.items() if row.subject is not None}


def stream_records(ti_ids: Sequence[str]) -> Iterator[RequestRecord]:
    """Like :func:`load_records`, but parse lazily."""
    return (
        parse_request_record(row)
        for row in _fetch_rows_by_id(select_request_columns(), ti_ids).values()
        if row.subject is not None
    )


def count_pending_by_dag() -> dict[str, tuple[int, datetime]]:
    """Return the number of unanswered requests and when the oldest was asked, by Dag."""
    from airflow.models.hitl import HITLDetail

    query = select_requests(RequestFilters(), TI.dag_id, func.count(TI.id), func.min(_select_asked_at()))
    # This includes a task that has resumed without an answer, for example to send a reminder.
    is_waiting = TI.state.in_(sorted(SUSPENDED_STATES)) | TI.next_method.is_not(None)
    query = query.where(TI.state.in_(ACTIVE_STATES), is_waiting, HITLDetail.responded_at.is_(None))
    rows = fetch_rows(query.group_by(TI.dag_id))
    # SQLite's min() drops the time zone.
    return {dag_id: (count, assume_utc(asked_at)) for dag_id, count, asked_at in rows}


def read_undelivered_requests(limit: int) -> list[RequestRecord]:
    """Return the oldest open requests for which no notification was delivered."""
    query = _select_keys(RequestFilters(), active=True).where(
        _match_open_requests(), _select_state_field("untold", "nobody").in_(["true", "1"])
    )
    rows = fetch_rows(sort_query(query, *_build_sort_columns("oldest")).limit(limit))
    ti_ids = [row[0] for row in rows]
    return list(load_records(ti_ids).values())


def _fetch_rows_by_id(query: AnySelect, ti_ids: Sequence[str]) -> dict[str, Any]:
    """Run a query in batches, and key its rows by the given spelling of each ID."""
    rows_by_id: dict[str, Any] = {}
    for start in range(0, len(ti_ids), 1000):
        batch = {ti_id: to_id_column_type(TI.id, ti_id) for ti_id in ti_ids[start : start + 1000]}
        rows = {row.id: row for row in fetch_rows(query.where(TI.id.in_(batch.values())))}
        rows_by_id |= {ti_id: rows[value] for ti_id, value in batch.items() if value in rows}
    return rows_by_id


def _match_open_requests() -> ColumnElement[bool]:
    from airflow.models.hitl import HITLDetail

    return HITLDetail.responded_at.is_(None) & TI.state.in_(sorted(SUSPENDED_STATES))


def _match_first_voter(user_id: str) -> ColumnElement[bool]:
    """Match the requests whose first current vote is by a user. The result is never NULL."""
    voter_id = func.coalesce(_select_after_resume(_select_state_field("votes", 0, "respondent", "id")), "")
    if get_dialect() == "mysql":  # Its text comparisons ignore case and accents.
        return cast(voter_id, LargeBinary) == user_id.encode()
    return voter_id == user_id


def _select_after_resume(column: Any) -> Any:
    """Select a part of the state, or NULL if the task has never resumed. Reading the state is slow.

    A task that resumes is queued again, but keeps its start date.
    """
    return case((TI.queued_dttm <= TI.start_date, null()), else_=column)


def _rank_by_progress() -> ColumnElement[int]:
    """Rank unanswered requests first, and then those whose answer may be a vote that is being counted."""
    from airflow.models.hitl import HITLDetail

    is_active = TI.state.in_(ACTIVE_STATES)
    return case((is_active & HITLDetail.responded_at.is_(None), 0), (is_active, 1), else_=2)


def _select_keys(filters: RequestFilters, active: bool) -> AnySelect:
    from airflow.models.hitl import HITLDetail

    assignees = func.coalesce(cast(HITLDetail.assignees, Text), "null")
    query = select_requests(
        filters, cast(TI.id, Text), TI.dag_id, assignees, _match_open_requests(), _select_asked_at()
    )
    if filters.after is not None:
        asked_at, ti_id = filters.after
        query = query.where(
            _select_asked_at() >= asked_at,
            (_select_asked_at() > asked_at) | (TI.id > to_id_column_type(TI.id, ti_id)),
        )
    if filters.ti_ids is not None:
        query = query.where(TI.id.in_([to_id_column_type(TI.id, ti_id) for ti_id in filters.ti_ids]))
    if active:
        query = query.where(TI.state.in_(ACTIVE_STATES))
    return query


def _select_state_field(*path: str | int) -> Any:
    """Select a field of the request state as text, with or without the envelopes of Airflow 3.1."""
    kwargs = literal_column("task_instance.next_kwargs", JSON)
    plain_path = (STATE, *path)
    envelope_path: tuple[str | int, ...] = ()
    for step in plain_path:  # Only mappings have an envelope.
        envelope_path += ("__var", step) if isinstance(step, str) else (step,)
    return cast(func.coalesce(kwargs[plain_path].as_string(), kwargs[envelope_path].as_string()), Text)


def _select_asked_at() -> Any:
    """Select when a request was asked. Its row is created again after each vote."""
    return _build_asked_at_column(get_dialect())


@functools.cache
def _build_asked_at_column(dialect: str) -> Any:
    from airflow.models.hitl import HITLDetail

    text = func.coalesce(_select_state_field("first_asked_at"), _select_state_field("asked_at"))
    timestamp: Any
    if dialect == "postgresql":
        timestamp = cast(text, DateTime(timezone=True))
    else:
        timestamp = func.replace(func.replace(text, "T", " "), "Z", "")
    if dialect == "mysql":
        timestamp = func.timestamp(timestamp)
    stored_time = _select_after_resume(timestamp)
    return func.coalesce(stored_time, HITLDetail.created_at, type_=HITLDetail.created_at.type).label(
        "asked_at"
    )


def _build_sort_columns(order: Order) -> tuple[Any, ...]:
    from airflow.models.hitl import HITLDetail

    if order == "newest":
        return _select_asked_at().desc(), TI.id
    # Deadlines are stored in UTC. Requests without one come last.
    deadline = func.substr(
        func.coalesce(_select_state_field("deadline"), "9999"), 1, len("2026-01-01T00:00:00")
    )
    leading_columns: dict[str, list[Any]] = {
        "deadline": [deadline],
        "dag": [TI.dag_id],
        "subject": [func.substr(HITLDetail.subject, 1, 200)],
    }
    return *leading_columns.get(order, []), _select_asked_at(), TI.id
