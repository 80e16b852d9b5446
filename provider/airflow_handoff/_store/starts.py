"""Queries of the start check, and the write that stops a denied task."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from airflow.models.log import Log
from airflow.models.serialized_dag import SerializedDagModel
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from sqlalchemy import Text, and_, case, cast, func, or_, select

from airflow_handoff._store import audit_log
from airflow_handoff._store.keys import Event, XCom
from airflow_handoff._store.records import RequestRecord, iteration_column, map_index_column, native
from airflow_handoff._store.sql import fetch, parse_json
from airflow_handoff.compat.versions import HAS_REGIONS

_OUTCOMES = (XCom.OUTCOME, XCom.OUTCOME_SUMMARY)


class Selection(NamedTuple):
    """Some instances of a task. ``None`` selects all map indexes or iterations."""

    map_index: int | None = None
    iteration: int | None = None


class Instances:
    """Selected task instances of a run. Each query returns a few rows, however many instances there are."""

    def __init__(self, dag_id: str, run_id: str, selected: Mapping[str, Selection]) -> None:
        def matches(task_id: str, one: Selection) -> Any:
            found = [TI.task_id == task_id]
            found += [] if one.map_index is None else [TI.map_index == one.map_index]
            return and_(*found, *([] if one.iteration is None else [iteration_column() == one.iteration]))

        self._ti: Any = TI
        self._where = and_(
            TI.dag_id == dag_id, TI.run_id == run_id, or_(*map(matches, selected, selected.values()))
        )

    def states(self, map_index: int) -> list[tuple[str, str | None, int, int, int, int]]:
        """Count each task's instances by state: all, the started ones, and the same for one map index."""
        TI = self._ti
        counted = (TI.id, TI.pid, *(case((TI.map_index == map_index, one)) for one in (TI.id, TI.pid)))
        query = select(TI.task_id, TI.state, *map(func.count, counted)).where(self._where)
        return fetch(query.group_by(TI.task_id, TI.state))

    def routings(self) -> list[tuple[str, int, str, Any]]:
        """Return the task, map index, key and value of the XComs that record an exclusion or a rejection."""
        TI = self._ti
        stored: Any = XComModel
        names = ("dag_id", "run_id", "task_id", "map_index")
        pairs = [("task_instance_id", "id")] if HAS_REGIONS else zip(names, names, strict=True)
        own = and_(*(getattr(stored, left) == getattr(TI, right) for left, right in pairs))
        value = cast(stored.value, Text)
        is_rejection = stored.key.in_(_OUTCOMES) & value.contains("rejected")
        query = self._finished(stored.key, value).join(stored, own)
        rows = fetch(query.where(stored.key.in_((XCom.ROUTING, XCom.SKIPPED)) | is_rejection))
        return [(task_id, index, key, _parsed(text)) for task_id, index, key, text in rows]

    def audited_rejections(self) -> list[tuple[str, int, Any]]:
        """Return the task, map index and details of each rejection in the audit log."""
        TI = self._ti
        own = and_(Log.dag_id == TI.dag_id, Log.task_id == TI.task_id, Log.run_id == TI.run_id)
        query = self._finished(TI.id, Log.extra).join(Log, own & (Log.try_number == TI.try_number))
        query = query.where(Log.event == Event.OUTCOME, Log.extra.contains('"outcome": "rejected"'))
        rows = fetch(query.where(or_(Log.map_index == map_index_column(), Log.map_index.is_(None))))
        found = ((task_id, index, str(ti_id), parse_json(extra)) for task_id, index, ti_id, extra in rows)
        return [
            (task_id, index, facts) for task_id, index, ti_id, facts in found if facts.get("ti_id") == ti_id
        ]

    def rejected_rows(self) -> list[tuple[str, int]]:
        """Return the task and map index of each HITL row whose answer is Reject."""
        from airflow.models.hitl import HITLDetail

        query = self._finished().join(HITLDetail, HITLDetail.ti_id == self._ti.id)
        return fetch(
            query.where(cast(HITLDetail.chosen_options, Text) == '["Reject"]', self._ti.state == "success")
        )

    def _finished(self, *columns: Any) -> Any:
        """Marking an instance as failed or skipped does not undo its decision."""
        TI = self._ti
        query = select(TI.task_id, map_index_column(), *columns).select_from(TI)
        return query.where(self._where, TI.state.in_(("success", "skipped", "failed")))


def _parsed(text: str) -> Any:
    value = parse_json(text)
    return parse_json(value) if isinstance(value, str) and value.startswith("{") else value


def dag_version_of(ti_id: str) -> tuple[str, str, Any, str | None] | None:
    """Return the Dag ID, the task ID, and the ID and hash of the Dag version of a task instance."""
    query = select(TI.dag_id, TI.task_id, TI.dag_version_id, SerializedDagModel.dag_hash)
    query = query.outerjoin(SerializedDagModel, SerializedDagModel.dag_version_id == TI.dag_version_id)
    return next(map(tuple, fetch(query.where(TI.id == native(TI.id, ti_id)))), None)


def latest_iteration(dag_id: str, run_id: str, task_ids: list[str]) -> int | None:
    """Return the last iteration of the loop that contains these tasks."""
    query = select(iteration_column()).select_from(TI).where(TI.task_id.in_(task_ids))
    rows = fetch(query.where(TI.dag_id == dag_id, TI.run_id == run_id))
    return max((number for (number,) in rows if number is not None), default=None)


def stop(record: RequestRecord, state: str, reason: str, facts: Mapping[str, Any], *, callback: bool) -> None:
    """Finish a task instance that must not run, with a note and an audit log entry.

    :param callback: Whether the Dag processor must run the task's failure callback.
    """
    with create_session(scoped=False) as session:
        ti: Any = session.scalar(
            select(TI).where(TI.id == native(TI.id, record.ti_id)).with_for_update(of=TI)
        )
        if ti is None or ti.state != "running":
            return
        ti.set_state(state, session=session)
        earlier = [line for line in (ti.note or "").split("\n\n") if line and line != reason]
        ti.note = ("\n\n".join([*earlier, reason])[-1000:], None)
        session.add(audit_log.entry(Event.START_DENIED, record, "handoff", {"detail": reason, **facts}))
        if callback:
            session.add(_failure_callback(ti, record.map_index, reason))


def _failure_callback(ti: Any, map_index: int, reason: str) -> Any:
    from airflow.api_fastapi.execution_api.datamodels import taskinstance as models
    from airflow.callbacks.callback_requests import TaskCallbackRequest
    from airflow.models.db_callback_request import DbCallbackRequest

    fields = {name: getattr(ti, name) for name in models.TaskInstance.model_fields if hasattr(ti, name)}
    request = TaskCallbackRequest(
        filepath=ti.dag_model.relative_fileloc,
        bundle_name=ti.dag_model.bundle_name,
        bundle_version=ti.dag_run.bundle_version,
        ti=models.TaskInstance.model_validate({**fields, "map_index": map_index}),
        msg=reason,
        context_from_server=models.TIRunContext(
            dag_run=models.DagRun.model_validate(ti.dag_run, from_attributes=True),
            max_tries=ti.max_tries,
            variables=[],
            connections=[],
            xcom_keys_to_clear=[],
        ),
    )
    return DbCallbackRequest(callback=request, priority_weight=1)
