"""Write runs, task instances and requests directly to Airflow's database, for tests."""

from __future__ import annotations

import importlib
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

from airflow.models.dag import DagModel
from airflow.models.dagbundle import DagBundleModel
from airflow.models.dagrun import DagRun
from airflow.models.hitl import HITLDetail
from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.taskinstance import uuid7
from airflow.utils.session import create_session
from sqlalchemy import delete, insert, select, update

from airflow_handoff._store.records import Region, to_id_column_type
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_REGIONS
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Answer, FormField, Question, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Counted, apply_decision, evaluate_event

SUSPENDED = "awaiting_input" if HAS_AWAITING_INPUT else "deferred"
#: The column of ``task_instance`` that has the index of a mapped task.
MAP_INDEX = "region_index" if HAS_REGIONS else "map_index"
COUNT = FormField(name="n", schema={"type": "integer", "minimum": 3}, has_default=True, value=5)


def utcnow() -> datetime:
    """Return the current time in UTC."""
    return datetime.now(UTC)


def add_dag(dag_id: str) -> None:
    """Write a Dag."""
    with create_session() as session:
        if session.get(DagBundleModel, "bundle") is None:
            session.add(DagBundleModel(name="bundle"))
            session.flush()
        values = _add_required_columns(
            DagModel, dag_id=dag_id, bundle_name="bundle", is_paused=False, is_stale=False
        )
        session.execute(insert(DagModel.__table__).values(values))


def add_run(dag_id: str, run_id: str, state: str = "running") -> None:
    """Write a run."""
    values = _add_required_columns(
        DagRun,
        dag_id=dag_id,
        run_id=run_id,
        state=state,
        run_type="manual",
        logical_date=utcnow(),
        run_after=utcnow(),
    )
    with create_session() as session:
        session.execute(insert(DagRun.__table__).values(values))


def change_dag(dag_id: str, **values: Any) -> None:
    """Change the row of a Dag."""
    with create_session() as session:
        session.execute(update(DagModel).where(DagModel.dag_id == dag_id).values(**values))


def change_run(dag_id: str, run_id: str, **values: Any) -> None:
    """Change the row of a run."""
    with create_session() as session:
        session.execute(
            update(DagRun).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id).values(**values)
        )


def set_run_state(dag_id: str, run_id: str, state: str) -> None:
    """End a run."""
    with create_session() as session:
        session.execute(
            update(DagRun).where(DagRun.dag_id == dag_id, DagRun.run_id == run_id).values(state=state)
        )


def _add_required_columns(model: Any, **given: Any) -> dict[str, Any]:
    """Fill the columns that may not be null and have no default."""
    values = dict(given)
    for column in model.__table__.columns:
        if column.name in values or column.nullable or column.default is not None or column.server_default:
            continue
        if column.primary_key and column.name == "id" and column.type.python_type is int:
            continue
        kind = column.type.python_type if column.name not in ("context_carrier",) else dict
        values[column.name] = utcnow() if kind is datetime else kind()
    return values


def build_question(subject: str = "Buy it?", **fields: Any) -> Question:
    """Return a question with one form field."""
    return Question(**{"options": ("Approve", "Reject"), "form": {"n": COUNT}, "subject": subject, **fields})


def add_task(
    dag_id: str,
    run_id: str,
    task_id: str,
    *,
    state: str | None = SUSPENDED,
    ours: bool = True,
    asked: Question | None = None,
    age: float = 60.0,
    row: bool = True,
    row_age: float | None = None,
    queued_age: float | None = None,
    map_index: int = -1,
    approval_key: str | None = None,
    row_people: tuple[Any, ...] | None = None,
    signed_links: bool = False,
    policy: Rules | None = None,
    votes: tuple[Vote, ...] = (),
    region: Region | None = None,
    **state_fields: Any,
) -> str:
    """Write a task instance with its request, and return the attempt ID.

    :param age: Seconds since the task was suspended.
    :param region: The loop iteration, from :func:`add_passes`.
    :param row_people: The row's assignees according to the task. Defaults to the question's.
    :param state_fields: Additional fields of the request state.
    :param row_age: Seconds since the request was created. Defaults to *age*.
    """
    ti_id, asked = str(uuid7()), asked or build_question()
    request_state = RequestState(
        approval_key=approval_key or task_id,
        kind=state_fields.pop("kind", "approval"),
        question=asked,
        digest=asked.digest,
        ti_id=ti_id,
        row_people=asked.assigned_users if row_people is None else row_people,
        signed_links=signed_links,
        policy=policy,
        votes=votes,
        asked_at=None if policy is None else utcnow() - timedelta(seconds=age),
        **state_fields,
    )
    now = utcnow()
    values = _add_required_columns(
        TI,
        id=to_id_column_type(TI.id, ti_id),
        dag_id=dag_id,
        run_id=run_id,
        task_id=task_id,
        try_number=1,
        state=state,
        pool="default_pool",
        pool_slots=1,
        executor_config={},
        updated_at=now - timedelta(seconds=age),
        queued_dttm=now - timedelta(seconds=age + 1 if queued_age is None else queued_age),
        next_method="execute_complete" if ours else None,
        next_kwargs=request_state.to_kwargs() if ours else None,
        task_display_name=task_id,
        context_carrier={},
        **({"region_id": UUID(region.region_id)} if region else {}),
        **{MAP_INDEX: region.region_index if region else map_index},
    )
    with create_session() as session:
        session.execute(insert(TI.__table__).values(values))
        if row:
            session.add(
                _build_detail(ti_id, asked, now - timedelta(seconds=age if row_age is None else row_age))
            )
    return ti_id


def add_passes(dag_id: str, run_id: str, task_id: str, *, mapped: bool, **more: Any) -> list[Region | None]:
    """Write a task in two loop iterations (one before Airflow 3.4) and return their regions, oldest first.

    :param mapped: Whether it is the first instance of a mapped task.
    :param more: Arguments for :func:`add_task`.
    """
    passes: list[Region | None] = [None]
    if HAS_REGIONS:
        model = importlib.import_module("airflow.models.dynamic_region").DynamicRegion
        with create_session() as session:
            place = {"dag_id": dag_id, "run_id": run_id, "session": session}
            loop = model.get_or_create(node_id="revise", **place)
            session.flush()
            passes = [Region(str(loop.id), number) for number in (1, 2)]
            if mapped:
                inner = [
                    model.get_or_create(
                        node_id=task_id, parent_region_id=loop.id, parent_region_index=number, **place
                    )
                    for number in (1, 2)
                ]
                session.flush()
                passes = [Region(str(region_row.id), 0) for region_row in inner]
    for region in passes:
        add_task(dag_id, run_id, task_id, map_index=0 if mapped else -1, region=region, **more)
    return passes


def _build_detail(ti_id: str, asked: Question, created_at: datetime) -> HITLDetail:
    return HITLDetail(
        ti_id=to_id_column_type(HITLDetail.ti_id, ti_id),
        options=list(asked.options),
        subject=asked.subject,
        body=asked.body,
        defaults=None,
        multiple=asked.multiple,
        params={
            name: {"value": field.value, "description": None, "schema": field.schema}
            for name, field in asked.form.items()
        },
        assignees=[person.model_dump() for person in asked.assigned_users],
        created_at=created_at,
    )


def add_xcom(dag_id: str, task_id: str, key: str, value: object) -> None:
    """Write an XCom of a task in the run ``run``."""
    xcom = importlib.import_module("airflow.models.xcom")
    with create_session() as session:
        if HAS_REGIONS:
            query = select(TI.id).where(TI.dag_id == dag_id, TI.run_id == "run", TI.task_id == task_id)
            model, owner = xcom.XComModelV2, {"id": uuid7(), "task_instance_id": session.scalar(query)}
        else:
            query = select(DagRun.id).where(DagRun.dag_id == dag_id, DagRun.run_id == "run")
            model, owner = xcom.XComModel, {"dag_run_id": session.scalar(query), "map_index": -1}
            owner |= {"dag_id": dag_id, "run_id": "run", "task_id": task_id}
        session.execute(insert(model.__table__).values(key=key, value=value, timestamp=utcnow(), **owner))


def change_task(dag_id: str, run_id: str, task_id: str, **values: Any) -> None:
    """Change a task instance as a scheduler or a person would; ``updated_at`` stays unless it is given."""
    with create_session() as session:
        where = (TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id)
        new_values = {"updated_at": session.scalar(select(TI.updated_at).where(*where)), **values}
        session.execute(update(TI.__table__).where(*where).values(new_values))


def clear_task(dag_id: str, run_id: str, task_id: str) -> str:
    """Clear a waiting task as Airflow does: a new attempt id, no resume kwargs, the old request stays."""
    ti_id = str(uuid7())
    with create_session() as session:
        old = session.scalar(select(TI.id).where(TI.dag_id == dag_id, TI.task_id == task_id))
        detail = session.scalar(select(HITLDetail).where(HITLDetail.ti_id == old))
        detail_values = {
            c.name: getattr(detail, c.name) for c in HITLDetail.__table__.columns if c.name != "ti_id"
        }
        session.execute(delete(HITLDetail.__table__).where(HITLDetail.__table__.c.ti_id == old))
        session.execute(
            update(TI.__table__)
            .where(TI.__table__.c.id == old)
            .values(
                id=to_id_column_type(TI.id, ti_id),
                state=None,
                next_method=None,
                next_kwargs=None,
                try_number=2,
                queued_dttm=None,
                updated_at=utcnow(),
            )
        )
        session.execute(
            insert(HITLDetail.__table__).values(
                ti_id=to_id_column_type(HITLDetail.ti_id, ti_id), **detail_values
            )
        )
    return ti_id


def clear_with_history(dag_id: str) -> None:
    """Clear a Dag's tasks with Airflow's own function, which archives their attempts."""
    from airflow.models.taskinstance import clear_task_instances

    with create_session() as session:
        clear_task_instances(list(session.scalars(select(TI).filter_by(dag_id=dag_id))), session)


def ask_again(dag_id: str, run_id: str, task_id: str, asked: Question) -> None:
    """Replace the current attempt's question, and suspend it with a past timestamp."""
    ti_id = str(read_task(dag_id, run_id, task_id)[1].ti_id)
    request_state = RequestState(
        approval_key=task_id, kind="approval", question=asked, digest=asked.digest, ti_id=ti_id
    )
    suspended_at = utcnow() - timedelta(seconds=60)
    with create_session() as session:
        detail = session.scalar(
            select(HITLDetail).where(HITLDetail.ti_id == to_id_column_type(HITLDetail.ti_id, ti_id))
        )
        detail.subject, detail.created_at = asked.subject, suspended_at
    change_task(
        dag_id,
        run_id,
        task_id,
        state=SUSPENDED,
        next_method="execute_complete",
        next_kwargs=request_state.to_kwargs(),
        updated_at=suspended_at,
    )


def count_vote(dag_id: str, run_id: str, task_id: str) -> None:
    """Count the task's latest vote, and suspend it with a past timestamp."""
    _, detail = read_task(dag_id, run_id, task_id)
    with create_session() as session:
        raw = session.scalar(select(TI.next_kwargs).where(TI.dag_id == dag_id, TI.task_id == task_id))
    state = RequestState.from_kwargs(raw)
    assert state is not None
    answer = Answer(
        chosen_options=tuple(detail.chosen_options),
        params_input=detail.params_input,
        respondent=detail.responded_by,
        channel=state.channel,
    )
    counted = evaluate_event(state, answer, detail.responded_at)
    assert isinstance(counted, Counted), counted
    next_state = apply_decision(state, counted, detail.responded_at).model_copy(update={"channel": None})
    suspended_at = utcnow() - timedelta(seconds=60)
    with create_session() as session:
        row = session.scalar(select(HITLDetail).where(HITLDetail.ti_id == detail.ti_id))
        row.responded_at = row.responded_by = row.chosen_options = None
        row.params_input, row.created_at = {}, suspended_at
    change_task(
        dag_id,
        run_id,
        task_id,
        state=SUSPENDED,
        next_method="execute_complete",
        next_kwargs=next_state.to_kwargs(),
        updated_at=suspended_at,
    )


def answer_directly(
    dag_id: str, run_id: str, task_id: str, options: list[str], params: dict[str, Any]
) -> None:
    """Answer as Airflow's API does without the plugin."""
    ti_id = read_task(dag_id, run_id, task_id)[1].ti_id
    with create_session() as session:
        row = session.scalar(select(HITLDetail).where(HITLDetail.ti_id == ti_id))
        row.responded_at, row.responded_by = utcnow(), {"id": "7", "name": "mona"}
        row.chosen_options, row.params_input = options, params


def read_task(dag_id: str, run_id: str, task_id: str) -> tuple[str | None, HITLDetail | None]:
    """Return the task's state and its request."""
    with create_session() as session:
        instance = session.scalar(
            select(TI).where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id)
        )
        detail = session.scalar(select(HITLDetail).where(HITLDetail.ti_id == instance.id))
        session.expunge_all()
        return instance.state, detail


def remove_task(dag_id: str, run_id: str, task_id: str) -> None:
    """Remove a task instance."""
    with create_session() as session:
        session.execute(
            delete(TI.__table__).where(TI.dag_id == dag_id, TI.run_id == run_id, TI.task_id == task_id)
        )
