"""Require the permission to edit Variables for state changes that would bypass an approval.

Airflow lets any user who can edit task instances mark an approval as successful, or run its upstream tasks
again. A user who can edit Variables could delegate the request to themselves anyway. This module wraps
unrelated requests too, so it loads as little as possible and identifies the user only if necessary.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from fastapi import HTTPException
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import audit_log, dags, programs, records, task_changes
from airflow_handoff.hitl.guards import branches, clearing
from airflow_handoff.hitl.guards.edits import NewPaths
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.hitl.reopening.run import Endings, Run
from airflow_handoff.server.exchanges import BufferedResponse, buffer_response, parse_json_object, replay_body
from airflow_handoff.server.known_dags import KNOWN_DAGS, suppress_errors_without_approvals
from airflow_handoff.server.middleware.guarded_call import GuardedCall
from airflow_handoff.server.scope import PLANNED_CLEAR_KEY
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.tasks import decisions, endings, slips

if TYPE_CHECKING:
    from uuid import UUID

    from airflow_handoff._store.airflow_types import Log
    from airflow_handoff.server.services.tasks.asking_again import PlannedClear

_BULK_RUNS_PATH = re.compile(r"/api/v2/dags/([^/]+)/dagRuns$")
_RUN_PATH = re.compile(r"/api/v2/dags/([^/]+)/dagRuns/([^/]+)$")
_MARKED_PATH = re.compile(r"/api/v2/dags/[^/]+/dagRuns/([^/]+)")
#: Marking a run sets the state of these task instances, and skips the ones that have not started.
_ACTIVE_STATES = ("running", "deferred", "awaiting_input", "up_for_reschedule")


async def guard_state_changes(
    app: ASGIApp, scope: Scope, receive: Receive, send: Send, *, marks: bool, partial_clears: bool
) -> None:
    """Run *app* with the guards that are enabled."""
    is_patch = scope["method"] == "PATCH"
    bulk_match = None
    if marks and is_patch:
        bulk_match = _BULK_RUNS_PATH.search(scope["path"])
    guard = _Guard(scope, marks=marks and is_patch, partial_clears=partial_clears, is_atomic=bool(bulk_match))
    dag_id = scope["path"].partition("/api/v2/dags/")[2].partition("/")[0]
    if (guard.guards_marks or partial_clears) and dag_id in KNOWN_DAGS:
        # The auth manager may need a connection, which it should not wait for while Airflow holds one.
        await run_in_threadpool(guard.is_op, dag_id)
    with task_changes.observe_changes(guard):
        if bulk_match:
            receive, send = await _remove_denied_runs(guard, bulk_match[1], Request(scope, receive), send)
        elif guard.guards_marks and (run_match := _RUN_PATH.search(scope["path"])):
            request = Request(scope, receive)
            receive = replay_body(await request.body(), request)
            # Airflow 3.3.1 commits the tasks that it skips before it marks the ones that the guard protects.
            if await _marks_success(request):
                reason = await run_in_threadpool(guard.find_run_denial, run_match[1], run_match[2])
                if reason:
                    await JSONResponse({"detail": reason}, 403)(scope, receive, send)
                    return
        has_succeeded = await _run_app(app, scope, receive, send)
    marked_run = _MARKED_PATH.search(scope["path"])
    if is_patch and has_succeeded and marked_run and dag_id in KNOWN_DAGS:
        from airflow_handoff.server.services import unused_uploads

        # A marked task does not run again to close its request.
        await run_in_threadpool(unused_uploads.remove_unused_uploads, dag_id, marked_run[1])


async def _run_app(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> bool:
    """Return whether Airflow has accepted the request."""
    statuses = []

    async def note_status(message: Message) -> None:
        if message["type"] == "http.response.start":
            statuses.append(message["status"])
        await send(message)

    await app(scope, receive, note_status)
    return statuses == [200]


async def _marks_success(request: Request) -> bool:
    """Return whether a request to update a Dag run sets its state to success."""
    content = parse_json_object(await request.body())
    mask = request.query_params.getlist("update_mask")
    return content.get("state") == "success" and (not mask or "state" in mask)


class _Guard(GuardedCall):
    """The checks for one HTTP request. They run in the thread of Airflow's endpoint.

    :param is_atomic: Whether a denial also prevents the commit. Bulk endpoints catch errors, and then commit.
    """

    def __init__(self, scope: Scope, *, marks: bool, partial_clears: bool, is_atomic: bool) -> None:
        super().__init__(scope)
        self.guards_marks = marks
        self.guards_partial_clears = partial_clears
        self.is_atomic = is_atomic
        self._denial = ""
        self._has_marked = False
        #: By Dag and run. A clear removes the records of a choice, so they are read before it.
        self._new_paths: dict[tuple[str, str], Mapping[tuple[str, int], NewPaths]] = {}
        self._endings: dict[tuple[str, str], Endings] = {}
        self._planned: PlannedClear | None = scope.get(PLANNED_CLEAR_KEY)

    def should_check_clears(self, dag_id: str, run_id: str, dag_version_id: UUID | str | None) -> bool:
        """Return whether the user's clears in this run are checked."""
        if self._planned:
            return True
        graph = self.read_run_graph(dag_id, run_id, dag_version_id) if self.guards_partial_clears else None
        if graph is None:
            return False
        self._endings[dag_id, run_id] = endings.read_endings(graph, dag_id, run_id)
        if not self.is_op(dag_id):
            self._new_paths[dag_id, run_id] = decisions.read_new_paths(graph, dag_id, run_id)
        return True

    def check_success(self, ti: Any) -> None:
        """Raise 403 if the user may not mark a task instance as successful."""
        if self.guards_marks and (reason := self.find_mark_denial(ti)):
            self._denial = reason
            # The same action may have marked other tasks, for example with Upstream.
            self.is_atomic = self.is_atomic or self._has_marked
            raise HTTPException(403, reason)
        self._has_marked = True

    def check_commit(self, runs: Sequence[task_changes.ChangedRun]) -> Sequence[Log]:
        """Raise 403 or 409 if a transaction must be rolled back."""
        if self.is_atomic and self._denial:
            raise HTTPException(403, self._denial)
        for run in runs:
            instances = {key: clearing.Instance(*fields) for key, fields in run.instances_before.items()}
            cleared = [instance for key, instance in instances.items() if key in run.cleared_keys]
            run_key = run.dag_id, run.run_id
            problem = None
            if self._planned:  # Its plan has passed the other checks.
                problem = self._planned.find_change(instances.values(), cleared)
            elif graph := self.read_run_graph(*run_key, run.dag_version_id):
                before = Run(graph, instances.values(), self._endings[run_key])
                problem = slips.explain_slip(before, cleared, *run_key)
                if problem is None and run_key in self._new_paths:
                    _check_clear(graph, run, self._new_paths[run_key])
            if problem:
                raise HTTPException(409, problem)
        return [self._planned.build_entry()] if self._planned and runs else []

    def find_mark_denial(self, ti: Any) -> str | None:
        """Return why the user may not mark a task instance as successful, or ``None``."""
        kind = self._get_task_kind(ti)
        # The start check detects a summary or loop gate that is marked before it has started.
        is_guarded = kind == "decision" or (kind and ti.pid is not None) or _is_request(ti)
        if not is_guarded or self.is_op(ti.dag_id):
            return None
        return (
            f"Marking {ti.task_id} as successful would run its downstream tasks without an answer. "
            "Answer the request, or ask a user with permission to edit Variables to mark it."
        )

    def build_mark_entry(self, ti: Any) -> Any:
        """Return the audit log entry for marking a deciding task or a branch before one, or ``None``."""
        if self.scope["method"] != "PATCH":
            return None
        graph = self.read_run_graph(ti.dag_id, ti.run_id, ti.dag_version_id)
        if graph and ti.task_id in branches.find_branches(graph):
            return self._build_entry(ti, entries.BranchMarked(state=ti.state))
        if ti.state == "skipped":
            return self._build_entry(ti, entries.MarkedSkipped()) if self._get_task_kind(ti) else None
        if not _is_request(ti):
            return None
        from airflow_handoff.server.services.audit import recording

        return recording.build_mark_entry(str(ti.id), self.user)

    def _build_entry(self, ti: Any, details: entries.Details) -> Any:
        record = records.read_attempt(str(ti.id))
        if record is None:
            return None
        username = str(self.user.get_name()) if self.user else ""
        return audit_log.build_entry(details, record, username)

    def find_run_denial(self, dag_id: str, run_id: str) -> str | None:
        """Return why the user may not mark a run. Airflow itself reports a missing permission."""
        reason = dags.find_first_instance_value(dag_id, run_id, _ACTIVE_STATES, self.find_mark_denial)
        if reason and self.user and apiserver.may_access(self.user, "PUT", "RUN", dag_id):
            return reason
        return None

    def _get_task_kind(self, ti: Any) -> str | None:
        graph = self.read_run_graph(ti.dag_id, ti.run_id, ti.dag_version_id)
        if graph and ti.task_id in graph.nodes:
            return graph.nodes[ti.task_id].kind
        return None


def _is_request(ti: Any) -> bool:
    return approval_keys.is_handoff_task(ti) or is_asking_program(ti)


async def _remove_denied_runs(
    guard: _Guard, dag_id: str, request: Request, send: Send
) -> tuple[Receive, Send]:
    """Remove the runs that the user may not mark from a bulk request, and report them as errors.

    Airflow would stop at the first error, and commit what it has done to that run so far.
    """
    body = await request.body()
    errors = list[dict[str, Any]]()

    def is_allowed(run: object) -> bool:
        if not isinstance(run, dict) or run.get("state") != "success":
            return True
        reason = guard.find_run_denial(str(run.get("dag_id") or dag_id), str(run.get("dag_run_id")))
        if reason:
            errors.append({"error": f"Run {run['dag_run_id']}: {reason}", "status_code": 403})
        return reason is None

    def filter_body() -> bytes:
        try:
            content = json.loads(body)
            for action in content["actions"]:
                if action["action"] == "update":
                    action["entities"] = list(filter(is_allowed, action["entities"]))
        except (ValueError, LookupError, TypeError, RecursionError):  # Airflow reports an invalid body.
            errors.clear()
        return json.dumps(content).encode() if errors else body

    receive = replay_body(await run_in_threadpool(filter_body), request)

    async def add_errors(reply: BufferedResponse) -> None:
        content = reply.parse_json()
        content["update"]["errors"] += errors
        await reply.copy_with_json(content).send_to(send)

    if not errors:
        return receive, send
    return receive, buffer_response(add_errors, {200}, send)


def _check_clear(
    graph: Graph, run: task_changes.ChangedRun, new_paths: Mapping[tuple[str, int], NewPaths]
) -> None:
    """Raise 409 if an approval would be applied to an input that its approvers have not seen."""
    changed_keys = run.cleared_keys | run.deleted_keys
    instances = {key: clearing.Instance(*fields) for key, fields in run.instances_before.items()}
    kept_instances = [instance for key, instance in instances.items() if key not in changed_keys]
    cleared_instances = [instance for key, instance in instances.items() if key in changed_keys]
    deleted_instances = [instance for key, instance in instances.items() if key in run.deleted_keys]
    remaining_tasks = {instance.task_id for key, instance in instances.items() if key not in run.deleted_keys}
    if names := sorted(clearing.find_undeletable_tasks(graph, deleted_instances, remaining_tasks)):
        raise HTTPException(
            409,
            f"Deleting these instances of {', '.join(names)} in run {run.run_id} would let "
            "downstream tasks run without their answers. Clear them or mark them as failed instead.",
        )
    if names := sorted(clearing.find_tasks_to_clear(graph, cleared_instances, kept_instances)):
        cleared_tasks = {instance.task_id for instance in cleared_instances}
        task_list = ", ".join(
            f"more instances of {name}" if name in cleared_tasks else name for name in names
        )
        if not run.cleared_keys:
            raise HTTPException(
                409,
                f"Clear {task_list} in run {run.run_id} before you delete these task instances. Otherwise a "
                "decision would outlast the tasks that it is based on.",
            )
        raise HTTPException(
            409,
            f"Also clear {task_list} in run {run.run_id}, for example with Downstream and without Only "
            "Failed. Otherwise an approval would apply to a result that its approvers have not seen.",
        )
    if names := sorted(clearing.find_displaced_tasks(graph, cleared_instances, kept_instances, new_paths)):
        raise HTTPException(
            409,
            f"Also clear {', '.join(names)} in run {run.run_id}. Airflow skipped these tasks because the Dag "
            "was edited after a branch had chosen, so an approval would be left out without being asked.",
        )


def is_asking_program(ti: Any) -> bool:
    """Return whether one of Airflow's task instance objects runs a program that has opened a request.

    It need not be waiting. Otherwise a user could mark it as failed first, or after a rejection.
    """
    if ti.next_method == keys.ASK_METHOD:
        return True
    if not ti.try_number:
        return False
    if (ti.custom_operator_name or ti.operator) in records.NON_PYTHON_OPERATORS:
        return _has_request(ti)
    with suppress_errors_without_approvals(ti.dag_id):
        return _has_request(ti) and programs.is_native_task(ti)
    return False


def _has_request(ti: Any) -> bool:
    record = records.read_attempt(str(ti.id))
    return record is not None and record.row is not None
