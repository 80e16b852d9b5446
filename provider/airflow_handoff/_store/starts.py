"""Queries of the start check, and the write that stops a denied task."""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.dag_version import DagVersion
from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from airflow.models.serialized_dag import SerializedDagModel
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.taskinstance import TaskInstanceNote
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from sqlalchemy import Text, and_, bindparam, case, cast, func, or_, select, tuple_

from airflow_handoff._schema.entries import Details, StartDenied, parse_details
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._schema.keys import Event, XCom
from airflow_handoff._store import audit_log, notes
from airflow_handoff._store.records import (
    RequestRecord,
    build_iteration_column,
    build_map_index_column,
    to_id_column_type,
)
from airflow_handoff._store.sql import fetch_rows, fetch_scalar, open_read_session, parse_json
from airflow_handoff._store.xcoms import match_xcom_keys
from airflow_handoff.compat.versions import HAS_REGIONS

if TYPE_CHECKING:
    from uuid import UUID

    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

_ENDED_STATES = ("success", "failed", "skipped", "upstream_failed", "removed")
_OUTCOME_KEYS = (XCom.OUTCOME, XCom.OUTCOME_SUMMARY)
_EXCLUSION_KEYS = (XCom.ROUTING, XCom.SKIPPED, XCom.RUN_NOTE)
_CLOSING_EVENTS = (Event.OUTCOME, Event.MARKED, Event.MARKED_SKIPPED, Event.BRANCH_MARKED)


class InstanceSelector(NamedTuple):
    """Some instances of a task. ``None`` selects all map indexes or iterations."""

    map_index: int | None = None
    iteration: int | None = None


class Ending(NamedTuple):
    """When a task instance finished, and the Dag version that Airflow has recorded for it."""

    at: datetime | None
    version_id: UUID | str | None
    started_at: datetime | None = None


class Attempt(NamedTuple):
    """The current attempt of a task instance.

    :param fields: The fields of ``TaskRecords``.
    """

    task_id: str
    map_index: int
    ti_id: str
    ending: Ending
    fields: dict[str, Any]


class SuccessfulInstance(NamedTuple):
    """A task instance in the state ``success``."""

    task_id: str
    map_index: int
    iteration: int | None
    ending: Ending


class EffectiveVersion(NamedTuple):
    """A task instance, with the Dag version that it runs.

    :param created_at: When that version was stored.
    :param is_pinned: Whether the run has a bundle version.
    """

    dag_id: str
    run_id: str
    task_id: str
    task_note: str | None
    version_id: Any
    dag_hash: str | None
    created_at: datetime | None
    is_pinned: bool


class InstanceReader:
    """Reads what is stored about the selected task instances of a run.

    It selects XComs and log entries by constants, and never joins them to the instances. On Airflow 3.4,
    ``XComModel`` is a union, into which PostgreSQL does not push the condition of a join. It also expects one
    instance in a run, and so would read a mapped task's rows once for each of its instances.
    """

    def __init__(self, dag_id: str, run_id: str, selectors: Mapping[str, InstanceSelector]) -> None:
        self.dag_id = dag_id
        self.run_id = run_id
        self._selectors = selectors

    def count_by_task(self) -> dict[str, int]:
        """Count the instances of each task."""
        return dict(fetch_rows(self._select_instances(func.count(TI.id)).group_by(TI.task_id)))

    def read_tasks_with_same_indexes(self) -> list[tuple[str, Any]]:
        """Return the task ID and value of each distinct XCom that lists tasks with the same map indexes."""
        instances = self._select_instances(TI.id if HAS_REGIONS else TI.map_index)
        owner = tuple_(XComModel.task_id, _select_xcom_owner())
        # IS TRUE makes PostgreSQL read the instances once, instead of turning this into a join.
        is_selected = owner.in_(instances).is_(True)
        query = select(XComModel.task_id, cast(XComModel.value, Text)).distinct()
        rows = fetch_rows(query.where(self._match_rows(XComModel), match_xcom_keys(XCom.ITEMS), is_selected))
        return [(task_id, _parse_xcom_value(text)) for task_id, text in rows]

    def read_attempts(self, known_ending: Ending | None) -> list[Attempt]:
        """Return the current attempt of each instance.

        :param known_ending: Stands for that of every instance, whose dates are slow to read.
        """
        from airflow.models.hitl import HITLDetail

        ending_columns = (
            () if known_ending else (TI.start_date, TI.end_date, TI.updated_at, TI.dag_version_id)
        )
        query = self._select_instances(
            build_map_index_column(),
            TI.id,
            TI.state,
            TI.pid,
            TI.next_method,
            TI.try_number,
            HITLDetail.ti_id,
            cast(HITLDetail.chosen_options, Text),
            cast(HITLDetail.responded_by, Text),
            *ending_columns,
        )
        rows = fetch_rows(query.outerjoin(HITLDetail, HITLDetail.ti_id == TI.id))
        attempts = []
        for row in rows:
            task_id, index, ti_id, state, pid, next_method, try_number = row[:7]
            request_id, options_json, user_json = row[7:10]
            ending = known_ending or _build_ending(state, *row[10:])
            chosen_options = None
            # After a timeout, Airflow writes the defaults, which on_timeout may have overruled.
            if parse_json(user_json):
                chosen_options = parse_json(options_json)
            fields = {
                "state": state,
                "has_started": pid is not None,
                "is_suspended": next_method is not None,
                "try_number": try_number,
                "has_request": request_id is not None,
                "chosen": chosen_options or (),
            }
            attempts.append(Attempt(task_id, index, str(ti_id), ending, fields))
        return attempts

    def read_decision_xcoms(self, attempts: Iterable[Attempt]) -> list[tuple[str, int, str, Any]]:
        """Return the task, map index, key and value of these attempts' XComs about decisions.

        The value is ``None`` unless it can exclude a downstream task.
        """
        attempts_by_owner = {
            (attempt.task_id, attempt.ti_id if HAS_REGIONS else str(attempt.map_index)): attempt
            for attempt in attempts
        }
        xcoms = []
        for task_id, owner, key, text, superseded_text in fetch_rows(self._select_decision_xcoms()):
            attempt = attempts_by_owner.get((task_id, str(owner)))
            if attempt is None:
                continue
            is_superseded = superseded_text and _was_stopped_by(attempt, superseded_text)
            value = _parse_xcom_value(superseded_text if is_superseded else text)
            xcoms.append((task_id, attempt.map_index, key, value))
        return xcoms

    def _select_decision_xcoms(self) -> AnySelect:
        key = XComModel.key
        value = cast(XComModel.value, Text)
        is_outcome = key.in_(_OUTCOME_KEYS)
        value_if_excluding = case(
            (key.in_(_EXCLUSION_KEYS), value), (is_outcome, case((value.contains("rejected"), value)))
        )
        value_if_superseded = case((is_outcome, case((value.contains("superseded"), value))))
        query = select(XComModel.task_id, _select_xcom_owner(), key, value_if_excluding, value_if_superseded)
        is_wanted = match_xcom_keys(*_EXCLUSION_KEYS, *_OUTCOME_KEYS, "return_value")
        return query.where(self._match_rows(XComModel), is_wanted)

    def read_closing_entries(self, attempts: Iterable[Attempt]) -> list[tuple[str, int, str, Details]]:
        """Return the task, map index, event and details of the log entries that ended these attempts."""
        attempts_by_id = {attempt.ti_id: attempt for attempt in attempts}
        query = select(Log.id, Log.try_number, Log.event, Log.extra)
        query = query.where(self._match_rows(Log), audit_log.match_task_events(_CLOSING_EVENTS))
        entries = []
        for _, try_number, event, extra in sorted(fetch_rows(query)):
            details = parse_details(event, extra)
            attempt = attempts_by_id.get(details.ti_id or "")
            if attempt and attempt.fields["try_number"] == try_number:
                entries.append((attempt.task_id, attempt.map_index, event, details))
        return entries

    def _select_instances(self, *columns: Any) -> AnySelect:
        iterations = (
            (TI.task_id != task_id) | (build_iteration_column() == selector.iteration)
            for task_id, selector in self._selectors.items()
            if selector.iteration is not None
        )
        query = select(TI.task_id, *columns).select_from(TI)
        return query.where(self._match_rows(TI), TI.state.is_distinct_from("removed"), *iterations)

    def _match_rows(self, model: Any) -> ColumnElement[bool]:
        """Match instances, XComs or log entries of all iterations, which ``map_index`` can also number."""
        tasks = []
        for task_id, selector in self._selectors.items():
            is_selected = model.task_id == task_id
            if selector.map_index is not None:
                is_own_index = model.map_index == selector.map_index
                if model is Log:  # An entry may have none.
                    is_own_index |= Log.map_index.is_(None)
                is_selected &= is_own_index
            tasks.append(is_selected)
        return and_(model.dag_id == self.dag_id, model.run_id == self.run_id, or_(*tasks))


def _select_xcom_owner() -> Any:
    """Select what tells the XComs of a task's instances apart."""
    xcom_model: Any = XComModel
    return xcom_model.task_instance_id if HAS_REGIONS else xcom_model.map_index


def _was_stopped_by(attempt: Attempt, outcome_text: str) -> bool:
    """Before Airflow 3.4, a cleared task keeps the outcome of its previous attempt until it starts."""
    is_own_outcome = attempt.ti_id.replace("-", "") in outcome_text.replace("-", "")
    return attempt.fields["state"] in ("skipped", "failed") and is_own_outcome


def _build_ending(
    state: str | None,
    started_at: datetime | None,
    ended_at: datetime | None,
    updated_at: datetime | None,
    version_id: UUID | str | None,
) -> Ending:
    # Before Airflow 3.4, a task that is cleared and then skipped keeps the end date of its last run.
    return Ending(updated_at if state == "skipped" else ended_at, version_id, started_at)


def _parse_xcom_value(text: str | None) -> Any:
    value = parse_json(text)
    if isinstance(value, str) and value.startswith("{"):
        value = parse_json(value)
    return strip_envelopes(value)


def read_effective_dag_version(ti_id: str) -> EffectiveVersion | None:
    """Return the Dag version that a task instance runs.

    Without a versioned bundle, that is the latest one. The instance itself can name an earlier version: after
    a clear, and on Airflow 3.2 and 3.3 if it had no state when the Dag was edited.
    """
    with open_read_session() as session:
        parameters = {"ti_id": to_id_column_type(TI.id, ti_id)}
        row = session.execute(_select_effective_version(), parameters).first()
    return None if row is None else EffectiveVersion(*row)


def read_run_version(dag_id: str, run_id: str) -> EffectiveVersion | None:
    """Return the Dag version that a run uses, with any one of its task instances."""
    ti_id = fetch_scalar(select(TI.id).where(TI.dag_id == dag_id, TI.run_id == run_id).limit(1))
    return None if ti_id is None else read_effective_dag_version(str(ti_id))


@functools.cache  # Building this query takes longer than running it.
def _select_effective_version() -> Any:
    versions = select(DagVersion.id).where(DagVersion.dag_id == TI.dag_id).correlate(TI)
    latest = versions.order_by(DagVersion.version_number.desc()).limit(1).scalar_subquery()
    version = case((DagRun.bundle_version.is_(None), latest), else_=TI.dag_version_id)
    query = select(
        TI.dag_id,
        TI.run_id,
        TI.task_id,
        TaskInstanceNote.content,
        version,
        SerializedDagModel.dag_hash,
        SerializedDagModel.created_at,
        DagRun.bundle_version.is_not(None),
    ).select_from(TI)
    query = query.outerjoin(TaskInstanceNote, TaskInstanceNote.ti_id == TI.id)
    query = query.join(DagRun, and_(DagRun.dag_id == TI.dag_id, DagRun.run_id == TI.run_id))
    query = query.outerjoin(SerializedDagModel, SerializedDagModel.dag_version_id == version)
    return query.where(TI.id == bindparam("ti_id"))


def read_latest_iteration(dag_id: str, run_id: str, task_ids: list[str]) -> int | None:
    """Return the last iteration of the loop that contains these tasks."""
    query = select(build_iteration_column()).select_from(TI).where(TI.task_id.in_(task_ids))
    rows = fetch_rows(query.where(TI.dag_id == dag_id, TI.run_id == run_id))
    return max((number for (number,) in rows if number is not None), default=None)


def read_earlier_successes(
    record: RequestRecord, task_ids: Collection[str], current: EffectiveVersion
) -> list[SuccessfulInstance]:
    """Return the successful instances of these tasks that may have run in another version, oldest first."""
    columns = (TI.task_id, build_map_index_column(), build_iteration_column(), TI.end_date, TI.dag_version_id)
    query = select(*columns).select_from(TI).where(TI.dag_id == record.dag_id, TI.run_id == record.run_id)
    query = query.where(TI.task_id.in_(task_ids), TI.state == "success")
    query = query.where(or_(TI.end_date < current.created_at, TI.dag_version_id != current.version_id))
    return [
        SuccessfulInstance(task_id, index, iteration, Ending(ended_at, version_id))
        for task_id, index, iteration, ended_at, version_id in fetch_rows(query.order_by(TI.end_date))
    ]


def has_unasked_instance(dag_id: str, run_id: str, task_ids: Collection[str]) -> bool:
    """Return whether one of these tasks has an unfinished instance without a request."""
    from airflow.models.hitl import HITLDetail

    is_unfinished = TI.state.is_(None) | TI.state.not_in(_ENDED_STATES)
    query = select(TI.id).outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    query = query.where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id.in_(task_ids))
    return bool(fetch_rows(query.where(is_unfinished, HITLDetail.ti_id.is_(None)).limit(1)))


def stop_task_instance(
    record: RequestRecord, state: str, details: StartDenied, task: Mapping[str, Any], *, note_prefix: str
) -> bool:
    """Finish a task instance that must not run, with a note and an audit log entry.

    :param task: The serialized task. If it fails, the Dag processor runs its callback and sends its email.
    :param note_prefix: The start of the paragraphs in its note that this one replaces.
    :returns: Whether it was still running.
    """
    with create_session(scoped=False) as session:
        ti: Any = session.scalar(
            select(TI).where(TI.id == to_id_column_type(TI.id, record.ti_id)).with_for_update(of=TI)
        )
        if ti is None or ti.state != "running":
            return False
        ti.set_state(state, session=session)
        ti.note = notes.replace_paragraph(ti.note, note_prefix, details.detail)[-notes.MAX_NOTE_CHARS :]
        session.add(audit_log.build_entry(details, record, "handoff"))
        if state == "failed":
            session.add_all(_build_failure_callbacks(ti, record.map_index, details.detail, task))
    return True


def _build_failure_callbacks(ti: Any, map_index: int, reason: str, task: Mapping[str, Any]) -> list[Any]:
    """Build what the scheduler sends for a task that fails outside its runner."""
    from airflow.api_fastapi.execution_api.datamodels import taskinstance as models
    from airflow.callbacks import callback_requests
    from airflow.models.db_callback_request import DbCallbackRequest

    request_classes: list[Any] = []
    if task.get("has_on_failure_callback"):
        request_classes.append(callback_requests.TaskCallbackRequest)
    if task.get("email"):  # The Dag processor checks email_on_failure.
        request_classes.append(callback_requests.EmailNotificationRequest)
    if not request_classes:
        return []
    run = ti.dag_run
    version = ti.dag_run.created_dag_version
    version_data = None
    if run.bundle_version is not None and run.bundle_version == getattr(version, "bundle_version", None):
        version_data = getattr(version, "version_data", None)
    _ = run.consumed_asset_events  # Airflow's model omits a relationship that is not loaded.
    fields = {name: getattr(ti, name) for name in models.TaskInstance.model_fields if hasattr(ti, name)}
    request_fields = {
        "filepath": ti.dag_model.relative_fileloc,
        "bundle_name": (ti.dag_version or ti.dag_model).bundle_name,
        "bundle_version": run.bundle_version,
        "version_data": version_data,
        "ti": models.TaskInstance.model_validate({**fields, "map_index": map_index}),
        "msg": reason,
        "context_from_server": models.TIRunContext(
            dag_run=models.DagRun.model_validate(run, from_attributes=True),
            max_tries=ti.max_tries,
            variables=[],
            connections=[],
            xcom_keys_to_clear=[],
        ),
    }
    return [
        DbCallbackRequest(callback=request_class(**request_fields), priority_weight=1)
        for request_class in request_classes
    ]
