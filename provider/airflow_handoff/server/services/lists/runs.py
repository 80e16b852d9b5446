"""Report a Dag run's status, and find its requests by approval key."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import formats, keys
from airflow_handoff._schema.envelopes import unwrapped
from airflow_handoff._store import dags, records, xcoms
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Interrupt, RunError, RunStatus
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.users.identity import require_session

RETURN_VALUE = "return_value"
#: The maximum size, in characters, of the result in a run's status.
MAX_RESULT = 1 << 20


class Run(NamedTuple):
    """A Dag run in a URL. The Dag ID may be omitted if the run ID is unique."""

    dag_id: str | None
    run_id: str


class RequestPath(NamedTuple):
    """A request in a URL.

    :param key: The approval key, or the task ID if several tasks share the key.
    :param map_index: Required if several instances of a mapped task share the key.
    :param iteration: The loop iteration. Defaults to the latest.
    """

    run: Run
    key: str
    map_index: int | None
    iteration: int | None


#: The record that a task pushes when its request is decided.
Outcome = Mapping[str, Any]


class Asked(NamedTuple):
    """A request of a run, with its approval key and its outcome, which is empty until it is decided."""

    request: OpenRequest
    key: str
    outcome: Outcome


def _find_run(user: Any, named: Run) -> records.RunRecord:
    dag_id, run_id = named
    if dag_id is not None and not apiserver.may_access(user, "GET", "RUN", dag_id):
        raise ApiError(403, f"You may not read the runs of {dag_id}.")
    runs = records.read_runs(run_id, dag_id)
    if dag_id is None:
        runs = [run for run in runs if apiserver.may_access(user, "GET", "RUN", run.dag_id)]
    if not runs:
        require_session(user)
        raise ApiError(404, f"There is no run {run_id}" + (f" of {dag_id}." if dag_id else "."))
    if len(runs) > 1:
        names = [run.dag_id for run in runs]
        text = f"Several Dags have a run {run_id}. Use /handoff/v1/dags/... with one of: {', '.join(names)}."
        raise ApiError(409, text, dags=names)
    return runs[0]


def find_by_key(user: Any, ref: RequestPath) -> OpenRequest:
    """Find a request by approval key. Blocks on the database."""
    run = _find_run(user, ref.run)
    if not apiserver.may_access(user, "PUT", "HITL_DETAIL", run.dag_id):
        raise ApiError(403, f"You may not answer requests of {run.dag_id}.")
    asked = _requests_with_key(run, ref.key)
    if ref.iteration is not None:
        asked = [request for request in asked if request.record.iteration == ref.iteration]
        if not asked:
            raise ApiError(404, f"Request {ref.key} does not exist in iteration {ref.iteration}.")
    # In a loop, use the latest iteration.
    latest = {(one.record.task_id, one.record.map_index): one for one in asked}
    return _only_instance(list(latest.values()), ref.key, ref.map_index)


def _requests_with_key(run: records.RunRecord, key: str) -> list[OpenRequest]:
    """Return at least one request. If several tasks share a key, the task ID selects one."""
    known = asked_in(run)
    by_key = [one.request for one in known if one.key == key]
    by_task = [one.request for one in known if one.request.record.task_id == key]
    if by_key or by_task:
        return by_key or by_task
    if key in approval_keys.of_dag(run.dag_id, None).values():
        raise ApiError(404, f"Request {key} has not been created yet.")
    keys = ", ".join(sorted({one.key for one in known})) or "none"
    raise ApiError(404, f"This run has no request {key}. Existing requests: {keys}.")


def _only_instance(asked: list[OpenRequest], key: str, map_index: int | None) -> OpenRequest:
    found = [request for request in asked if map_index in (None, request.record.map_index)]
    indexes = sorted(request.record.map_index for request in found or asked)
    if not found:
        instances = "is not mapped: omit map_index" if indexes == [-1] else "has no such map index"
        raise ApiError(404, f"Request {key} {instances}.", map_indexes=indexes)
    if len(tasks := sorted({request.record.task_id for request in found})) > 1:
        text = f"Several tasks have the key {key}. Use a task ID instead: {', '.join(tasks)}."
        raise ApiError(409, text, task_ids=tasks)
    if len(found) > 1:
        text = f"Request {key} has several mapped instances. Add ?map_index=."
        raise ApiError(409, text, map_indexes=indexes)
    return found[0]


def asked_in(run: records.RunRecord) -> list[Asked]:
    """List a run's requests in order of creation. Blocks on the database."""
    found = [OpenRequest.leniently(record) for record in records.read_run_requests(run.dag_id, run.run_id)]
    outcomes = outcomes_of([one for one in found if one.status is not RequestStatus.OPEN])
    asked = []
    for request in found:
        record = request.record
        outcome = outcomes.get(request.record.ti_id, {})
        key = request.state.approval_key if request.state else outcome.get("approval_key")
        if not isinstance(key, str):
            key = approval_keys.of_dag(record.dag_id, record.dag_version_id).get(record.task_id, "")
            key = record.task_id if not key or "{{" in key or "{%" in key else key
        asked.append(Asked(request, key, outcome))
    return asked


def outcomes_of(requests: Sequence[OpenRequest]) -> dict[str, Outcome]:
    """Read the outcomes of the latest attempts of *requests*, by attempt; blocks on the database."""
    attempts = {one.record.coordinates: one.record for one in requests}
    found: dict[str, Outcome] = {}
    for name in (keys.XCom.OUTCOME, keys.XCom.OUTCOME_SUMMARY):
        for task_key, value in xcoms.read_xcoms_of(attempts.values(), name).items():
            outcome = unwrapped(value)
            record = attempts[task_key]
            formats.OUTCOME.check(outcome)
            # With a custom XCom backend, the value may be only a reference.
            if isinstance(outcome, Mapping) and isinstance(outcome.get("outcome"), str):
                del attempts[task_key]
                if outcome.get("try_number", record.try_number) == record.try_number:
                    found[record.ti_id] = outcome
    return found


def status(user: Any, named: Run) -> RunStatus:
    """Describe the state of a run; blocks on the database."""
    run = _find_run(user, named)
    asked = asked_in(run)
    interrupts = [_interrupt(one) for one in asked if _awaits_answer(one.request)]
    ended = {"success": "Completed", "failed": "Failed"}.get(run.state)
    outcomes = [one.outcome["outcome"] for one in asked if one.outcome]
    return RunStatus(
        dag_id=run.dag_id,
        run_id=run.run_id,
        status=ended or ("Interrupted" if interrupts else "Running"),
        interrupt=interrupts[0] if interrupts else None,
        interrupts=interrupts,
        outcome=outcomes[-1] if outcomes else None,
        error=_error(asked) if ended == "Failed" else None,
        **(_result(user, run) if ended == "Completed" else {"result": None}),
    )


def _awaits_answer(request: OpenRequest) -> bool:
    """Return whether a request is open, or its task has resumed without an answer, as for a reminder."""
    record = request.record
    if request.status is not RequestStatus.BUSY or request.state is None or record.row is None:
        return request.status is RequestStatus.OPEN
    # A newer row belongs to a question that the stored state does not describe yet.
    has_same_row = record.state == "scheduled" or (
        record.queued_at and record.row.created_at < record.queued_at
    )
    return bool(has_same_row) and withdrawal.withdrawn(request) is None


def _interrupt(asked: Asked) -> Interrupt:
    record = asked.request.record
    state = asked.request.state
    assert record.row is not None  # noqa: S101 - it is open
    return Interrupt(
        approval_key=asked.key,
        kind=state.kind if state else "hitl",
        task_id=record.task_id,
        map_index=record.map_index,
        iteration=record.iteration,
        try_number=record.try_number,
        created_at=record.row.created_at,
        expires_at=asked.request.deadline,
    )


def _error(asked: Iterable[Asked]) -> RunError:
    for request, _, outcome in asked:
        if isinstance(outcome.get("code"), str):
            where = {name: getattr(request.record, name) for name in ("task_id", "map_index", "iteration")}
            return RunError(code=outcome["code"], approval_key=outcome.get("approval_key"), **where)
    return RunError(code="TaskFailed")


def _result(user: Any, run: records.RunRecord) -> dict[str, Any]:
    """Return the ``result`` field, and ``result_omitted`` if the result is too large."""
    if not apiserver.may_access(user, "GET", "XCOM", run.dag_id):
        return {"result": None}
    version = records.read_run_version(run.dag_id, run.run_id)
    tasks = dags.read_dag(run.dag_id, version)
    leaves = sorted(task_id for task_id, task in tasks.items() if not task.get("downstream_task_ids"))
    size = xcoms.xcom_size(run.dag_id, run.run_id, RETURN_VALUE, leaves)
    if size > MAX_RESULT:
        # Each client that polls would make an API server worker load it.
        text = f"The result has {size} characters, more than {MAX_RESULT}: read the XComs of "
        text += f"{', '.join(leaves[:5])} individually through Airflow's REST API."
        return {"result": None, "result_omitted": text}
    values = xcoms.read_xcoms(run.dag_id, run.run_id, RETURN_VALUE, task_ids=leaves)
    result: dict[str, Any] = {}
    for task_id in leaves:
        mine = {task_key[3]: unwrapped(value) for task_key, value in values.items() if task_key[2] == task_id}
        if -1 in mine:
            result[task_id] = mine[-1]
        elif mine:
            result[task_id] = [mine[index] for index in sorted(mine)]
    return {"result": result}
