"""Report a Dag run's status, and find its requests by approval key."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store import dags, records, xcoms
from airflow_handoff.hitl.question import extract_comment
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Interrupt, RunError, RunStatus
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.lists.run_outcome import (
    RunRequest,
    combine_outcomes,
    read_superseded_before_asking,
)
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.identity import require_session

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

RETURN_VALUE = "return_value"
#: The maximum size, in characters, of the result in a run's status.
MAX_RESULT_CHARS = 1 << 20


class RunPath(NamedTuple):
    """A Dag run in a URL. The Dag ID may be omitted if the run ID is unique."""

    dag_id: str | None
    run_id: str


class RequestPath(NamedTuple):
    """A request in a URL.

    :param key: The approval key, or the task ID if several tasks share the key.
    :param map_index: Required if several instances of a mapped task share the key.
    :param iteration: The loop iteration. Defaults to the latest.
    """

    run: RunPath
    key: str
    map_index: int | None
    iteration: int | None


def _find_run(user: BaseUser, run_path: RunPath) -> records.RunRecord:
    dag_id, run_id = run_path
    if dag_id is not None and not apiserver.may_access(user, "GET", "RUN", dag_id):
        raise ApiError(403, f"You may not read the runs of {dag_id}.")
    runs = records.read_runs(run_id, dag_id)
    if dag_id is None:
        runs = [run for run in runs if apiserver.may_access(user, "GET", "RUN", run.dag_id)]
    if not runs:
        require_session(user)
        dag_suffix = f" of {dag_id}" if dag_id else ""
        raise ApiError(404, f"There is no run {run_id}{dag_suffix}.")
    if len(runs) > 1:
        names = [run.dag_id for run in runs]
        text = f"Several Dags have a run {run_id}. Use /handoff/v1/dags/... with one of: {', '.join(names)}."
        raise ApiError(409, text, dags=names)
    return runs[0]


def find_request_by_key(user: BaseUser, path: RequestPath) -> StoredRequest:
    """Find a request by approval key. Blocks on the database."""
    run = _find_run(user, path.run)
    if not apiserver.may_access(user, "PUT", "HITL_DETAIL", run.dag_id):
        raise ApiError(403, f"You may not answer requests of {run.dag_id}.")
    requests = _find_requests_by_key(run, path.key)
    if path.iteration is not None:
        requests = [request for request in requests if request.record.iteration == path.iteration]
        if not requests:
            raise ApiError(404, f"Request {path.key} does not exist in iteration {path.iteration}.")
    # In a loop, use the latest iteration.
    latest = {(request.record.task_id, request.record.map_index): request for request in requests}
    return _pick_single_instance(list(latest.values()), path.key, path.map_index)


def _find_requests_by_key(run: records.RunRecord, key: str) -> list[StoredRequest]:
    """Return at least one request. If several tasks share a key, the task ID selects one."""
    run_requests = read_run_requests(run)
    by_key = [run_request.request for run_request in run_requests if run_request.key == key]
    by_task = [request for request, _, _ in run_requests if request.record.task_id == key]
    if by_key or by_task:
        return by_key or by_task
    if key in approval_keys.read_approval_keys(run.dag_id, None).values():
        raise ApiError(404, f"Request {key} has not been created yet.")
    keys = ", ".join(sorted({run_request.key for run_request in run_requests})) or "none"
    raise ApiError(404, f"This run has no request {key}. Existing requests: {keys}.")


def _pick_single_instance(requests: list[StoredRequest], key: str, map_index: int | None) -> StoredRequest:
    matches = [request for request in requests if map_index in (None, request.record.map_index)]
    indexes = sorted(request.record.map_index for request in matches or requests)
    if not matches and indexes == [-1]:
        raise ApiError(404, f"Request {key} is not mapped: omit map_index.", map_indexes=indexes)
    if not matches:
        raise ApiError(404, f"Request {key} has no such map index.", map_indexes=indexes)
    tasks = sorted({request.record.task_id for request in matches})
    if len(tasks) > 1:
        text = f"Several tasks have the key {key}. Use a task ID instead: {', '.join(tasks)}."
        raise ApiError(409, text, task_ids=tasks)
    if len(matches) > 1:
        text = f"Request {key} has several mapped instances. Add ?map_index=."
        raise ApiError(409, text, map_indexes=indexes)
    return matches[0]


def read_run_requests(run: records.RunRecord) -> list[RunRequest]:
    """List a run's requests in order of creation. Blocks on the database."""
    requests = [
        StoredRequest.from_record_ignoring_errors(record)
        for record in records.read_run_requests(run.dag_id, run.run_id)
    ]
    outcomes = read_outcomes([request for request in requests if request.status is not RequestStatus.OPEN])
    run_requests = []
    for request in requests:
        record = request.record
        outcome = outcomes.get(request.record.ti_id, {})
        key = request.state.approval_key if request.state else outcome.get("approval_key")
        if not isinstance(key, str):
            key = approval_keys.read_approval_keys(record.dag_id, record.dag_version_id).get(
                record.task_id, ""
            )
            if not key or "{{" in key or "{%" in key:
                key = record.task_id
        run_requests.append(RunRequest(request, key, outcome))
    return run_requests


def read_run_status(user: BaseUser, run_path: RunPath) -> RunStatus:
    """Describe the state of a run; blocks on the database."""
    run = _find_run(user, run_path)
    run_requests = read_run_requests(run)
    if run.state in ("success", "failed"):
        run_requests += read_superseded_before_asking(run)
    interrupts = [
        _build_interrupt(run_request) for run_request in run_requests if _awaits_answer(run_request.request)
    ]
    run_status = "Interrupted" if interrupts else "Running"
    error = None
    result_fields: dict[str, Any] = {"result": None}
    if run.state == "success":
        run_status = "Completed"
        result_fields = _read_result_fields(user, run)
        error = _find_interrupted_request(run_requests)
    elif run.state == "failed":
        run_status = "Failed"
        error = _build_run_error(run_requests)
    outcome, deciding_request = combine_outcomes(run_requests)
    return RunStatus(
        dag_id=run.dag_id,
        run_id=run.run_id,
        status=run_status,
        interrupt=interrupts[0] if interrupts else None,
        interrupts=interrupts,
        outcome=outcome,
        comment=_read_deciding_comment(user, deciding_request) if deciding_request else None,
        error=error,
        **result_fields,
    )


def _read_deciding_comment(user: BaseUser, request: StoredRequest) -> str | None:
    row = request.record.row
    comment = extract_comment(row.params_input) if row and row.responded_by else None
    if comment and apiserver.may_access(user, "GET", "HITL_DETAIL", request.record.dag_id):
        return comment
    return None


def _awaits_answer(request: StoredRequest) -> bool:
    """Return whether a request is open, or its task has resumed without an answer, as for a reminder."""
    record = request.record
    if request.status is not RequestStatus.BUSY or request.state is None or record.row is None:
        return request.status is RequestStatus.OPEN
    # A newer row belongs to a question that the stored state does not describe yet.
    has_same_row = record.state == "scheduled" or (
        record.queued_at and record.row.created_at < record.queued_at
    )
    return bool(has_same_row) and not request.is_withdrawn


def _build_interrupt(run_request: RunRequest) -> Interrupt:
    record = run_request.request.record
    state = run_request.request.state
    assert record.row is not None  # noqa: S101 - it is open
    return Interrupt(
        approval_key=run_request.key,
        kind=state.kind if state else "hitl",
        task_id=record.task_id,
        map_index=record.map_index,
        iteration=record.iteration,
        try_number=record.try_number,
        created_at=record.row.created_at,
        expires_at=run_request.request.deadline,
    )


def _build_run_error(run_requests: Sequence[RunRequest]) -> RunError:
    for request, _, outcome in run_requests:
        if isinstance(outcome.get("code"), str):
            return _build_request_error(request, outcome["code"], outcome.get("approval_key"))
    return RunError(code="TaskFailed")


def _find_interrupted_request(run_requests: Sequence[RunRequest]) -> RunError | None:
    """Name a request that failed without a decision. A run with a teardown succeeds after Mark Failed."""
    for request, approval_key, outcome in run_requests:
        if request.record.state == "failed" and not outcome:
            return _build_request_error(request, "TaskFailed", approval_key)
    return None


def _build_request_error(request: StoredRequest, code: str, approval_key: str | None) -> RunError:
    task_fields = {name: getattr(request.record, name) for name in ("task_id", "map_index", "iteration")}
    return RunError(code=code, approval_key=approval_key, **task_fields)


def _read_result_fields(user: BaseUser, run: records.RunRecord) -> dict[str, Any]:
    """Return the ``result`` field, and ``result_omitted`` if the result is too large."""
    if not apiserver.may_access(user, "GET", "XCOM", run.dag_id):
        return {"result": None}
    version = records.read_run_version(run.dag_id, run.run_id)
    tasks = dags.read_serialized_tasks(run.dag_id, version)
    leaves = sorted(task_id for task_id, task in tasks.items() if not task.get("downstream_task_ids"))
    size = xcoms.measure_xcom_chars(run.dag_id, run.run_id, RETURN_VALUE, leaves)
    if size > MAX_RESULT_CHARS:
        # Each client that polls would make an API server worker load it.
        text = f"The result has {size} characters, more than {MAX_RESULT_CHARS}: read the XComs of "
        text += f"{', '.join(leaves[:5])} individually through Airflow's REST API."
        return {"result": None, "result_omitted": text}
    values = xcoms.read_run_xcoms(run.dag_id, run.run_id, RETURN_VALUE, task_ids=leaves)
    result: dict[str, Any] = {}
    for task_id in leaves:
        values_by_index = {
            task_key.map_index: strip_envelopes(value)
            for task_key, value in values.items()
            if task_key.task_id == task_id
        }
        if -1 in values_by_index:
            result[task_id] = values_by_index[-1]
        elif values_by_index:
            result[task_id] = [values_by_index[index] for index in sorted(values_by_index)]
    return {"result": result}
