"""Root middleware for the API server, which routes answers to Handoff tasks through the answer service.

Every Airflow process imports this module with the plugin, so expensive imports are deferred until needed.
"""

from __future__ import annotations

import functools
import importlib
import logging
import re
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.routes import START_CHECK_PROBE
from airflow_handoff._schema.keys import CALLS, XCom
from airflow_handoff.server.scope import AIRFLOW, HIDDEN_QUERY, VALIDATED

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.types import ASGIApp, Receive, Scope, Send

    from airflow_handoff._store.records import TaskKey
    from airflow_handoff.server.exchanges import BufferedResponse, Exchange

    Changed = Callable[[Exchange], BufferedResponse]

log = logging.getLogger(__name__)

# Must match exactly like Starlette's router, whose "$" also allows a trailing newline.
_ANSWER = re.compile(r"/api/v2/dags/([^/]+)/dagRuns/([^/]+)/taskInstances/([^/]+)/([^/]+)/hitlDetails$")
_UPSERT = re.compile(r"/execution/hitlDetails/[^/]*\Z")
_NEW_RUN = re.compile(r"/api/v2/(dags/[^/]+/dagRuns|backfills|assets/[^/]+/materialize)$")
_START = re.compile(r"/execution/task-instances/[^/]+/run$")
_CHANGES_TASKS = re.compile(r"/api/v2/(dags/[^/]+/|backfills)")
_PUSHES = (XCom.RUN_NOTE, XCom.ONCE, XCom.OUTCOME, XCom.OUTCOME_SUMMARY)


class HandoffMiddleware:
    """Intercepts the following requests and passes all others through unchanged.

    * ``PATCH /api/v2/.../hitlDetails`` for a Handoff task goes to the answer service.
    * ``GET /api/v2/.../hitlDetails`` from a browser is extended; see :mod:`.airflow_ui`.
    * Requests that mark, clear or delete task instances are guarded; see :mod:`.marks`.
    * ``PATCH /execution/task-instances/{ti_id}/run`` checks approvals; see :mod:`.start_check`.
    * ``GET /execution/handoff-start-check`` tells the doctor that this check is active.
    * ``POST /execution/hitlDetails/{ti_id}`` updates the stored question.
    * ``GET /execution/xcoms/...`` serves virtual XComs; see :mod:`.worker_calls`.
    * A ``POST`` that creates Dag runs records the requester's account.
    * ``POST /execution/xcoms/...`` stores data that must outlive the attempt.
    * Requests to Handoff's endpoints get an Airflow API client.

    If a module cannot be loaded, only Dags with approvals are affected; see :mod:`.fallback`.
    """

    def __init__(self, app: ASGIApp) -> None:
        self.app = app
        self._switches: dict[str, bool] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle an ASGI connection."""
        if scope["type"] == "lifespan":
            _start_gauges()
            _watch_new_accounts()
        path = _inner_path(scope) if scope["type"] == "http" else ""
        if path.startswith("/execution/"):
            await self._route_execution_api(path, scope, receive, send)
        elif path.startswith("/handoff/"):
            if path.rstrip("/") == "/handoff/link":
                # Modify the server's own scope, so that the token does not appear in access logs.
                scope[HIDDEN_QUERY] = scope.get("query_string", b"")
                scope["query_string"] = b""
            await self._own_api(scope, receive, send)
        elif "/api/v2/" in path:
            await self._route_public_api(path, scope, receive, send)
        elif (
            scope.get("method") == "GET" and path in ("", "/") and (login := _load("middleware.login_return"))
        ):
            await login.redirect_after_login(self.app, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _own_api(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import refuse

        if _load("api.rest"):
            await self.app(self._with_client(scope), receive, send)
        else:
            await refuse(scope, receive, send)

    async def _route_public_api(self, path: str, scope: Scope, receive: Receive, send: Send) -> None:
        method = scope["method"]
        if method == "PATCH" and _ANSWER.match(path):
            await self._answer(scope, receive, send)
        elif (
            method == "GET"
            and "/hitlDetails" in path
            and _is_browser(scope)
            and (ui := _load("middleware.airflow_ui"))
        ):
            await self._change(ui.extend_hitl_details, {200}, scope, receive, send)
        elif method == "POST" and _NEW_RUN.match(path) and (requester := _load("middleware.requester")):
            await requester.record_requester(self._guarded, scope, receive, send)
        elif method not in ("GET", "HEAD", "OPTIONS") and _CHANGES_TASKS.match(path):
            await self._guarded(scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _guarded(self, scope: Scope, receive: Receive, send: Send) -> None:
        guards_marks = self._is_on("guard_mark_success")
        guards_clears = self._is_on("guard_partial_clears")
        if not self._is_on("guards"):
            await self.app(scope, receive, send)
        elif guards := _load("middleware.marks"):
            await guards.guard_state_changes(
                self.app, scope, receive, send, marks=guards_marks, partial_clears=guards_clears
            )
        else:
            await self._without_module(scope, receive, send)

    async def _without_module(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import refuse_for_approvals

        if self._is_on("guards"):
            await refuse_for_approvals(self.app, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _route_execution_api(self, path: str, scope: Scope, receive: Receive, send: Send) -> None:
        method = scope["method"]
        xcom = path.rpartition("/")[2] if path.startswith("/execution/xcoms/") else ""
        is_push = xcom in _PUSHES or xcom.startswith(XCom.FILE)
        is_call = (method == "GET" and xcom.startswith(CALLS)) or (method == "POST" and is_push)
        if method == "POST" and _UPSERT.match(path) and (refresh := _load("middleware.refresh")):
            await self._change(refresh.refresh_request, {201}, scope, receive, send)
        elif method == "PATCH" and _START.match(path) and self._is_on("start_check"):
            from airflow_handoff.server.middleware.start_check import check_start

            await self._change(check_start, {200}, scope, receive, send)
        elif method == "GET" and path == f"/execution/{START_CHECK_PROBE}" and self._is_on("start_check"):
            await send({"type": "http.response.start", "status": 204, "headers": []})
            await send({"type": "http.response.body"})
        elif is_call and (calls := _load("middleware.worker_calls")):
            if method == "GET":
                await self._change(calls.serve_read, {200, 404}, scope, receive, send)
            else:
                await self._change(calls.serve_push, {201}, scope, receive, send)
        elif is_call:
            await self._without_module(scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _change(
        self, transform: Changed, statuses: set[int], scope: Scope, receive: Receive, send: Send
    ) -> None:
        from airflow_handoff.server.exchanges import change

        await change(transform, statuses, self.app, scope, receive, send)

    async def _answer(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_guarded = self._is_on("guard_airflow_api") and not scope.get(VALIDATED)
        if is_guarded and not _load("api.airflow_answer"):
            await self._without_module(scope, receive, send)
            return
        task_key = _task_key(scope) if is_guarded else None
        try:
            is_handoff_request = task_key is not None and await _is_managed(task_key)
        except Exception:
            # This may be a Handoff task, which an unvalidated answer could fail.
            from airflow_handoff.server.errors import ProblemResponse

            log.exception("Could not load the request of %s", task_key)
            response = ProblemResponse(503, "The request could not be loaded. Try again.", retry_after=5)
            await response(scope, receive, send)
            return
        if not is_handoff_request:
            await self.app(scope, receive, send)
            return
        answer_app = _load("api.airflow_answer").build_answer_app()
        await answer_app(self._with_client(scope), receive, send)

    def _with_client(self, scope: Scope) -> Scope:
        from airflow_handoff.server.client import AirflowClient

        return {**scope, AIRFLOW: AirflowClient(self.app, scope)}

    def _is_on(self, name: str) -> bool:
        if name not in self._switches:
            from airflow_handoff.compat.settings import switch

            self._switches[name] = switch(name)
        return self._switches[name]


@functools.cache
def _load(name: str) -> Any:
    """Import a module of this package, or return ``None`` if a later Airflow lacks what it needs."""
    try:
        return importlib.import_module(f"airflow_handoff.server.{name}")
    except (ImportError, AttributeError):
        log.exception("Could not load %s of the Handoff plugin. Run `handoff doctor` for details", name)
        return None


def _start_gauges() -> None:
    try:
        from airflow_handoff.server.services.telemetry import start_gauges

        start_gauges()
    except Exception:
        # An error here would skip Airflow's own startup, which breaks the execution API.
        log.exception("Could not start Handoff's metrics")


def _watch_new_accounts() -> None:
    try:
        from airflow_handoff.server.services.users.first_logins import watch_new_accounts

        watch_new_accounts()
    except Exception:
        log.exception("Could not watch for new accounts")


def _is_browser(scope: Scope) -> bool:
    """Return whether the request has headers that are typical of a browser."""
    return any(name.lower() in (b"cookie", b"referer", b"sec-fetch-site") for name, _ in scope["headers"])


def _inner_path(scope: Scope) -> str:
    """Return the path relative to ``[api] base_url``, as Starlette's router sees it."""
    path: str = scope["path"]
    root: str = scope.get("root_path", "")
    if root and f"{path}/".startswith(f"{root}/"):
        return path.removeprefix(root)
    return path


def _task_key(scope: Scope) -> TaskKey | None:
    """Parse an answer's task instance exactly as Airflow does. Return ``None`` if the URL is invalid."""
    from pydantic import TypeAdapter
    from starlette.datastructures import QueryParams

    from airflow_handoff._store.records import Region, TaskKey

    match = _ANSWER.match(_inner_path(scope))
    if match is None:
        return None
    dag_id, run_id, task_id, index_text = match.groups()
    try:
        map_index = TypeAdapter(int).validate_python(index_text)
        region = Region.of(QueryParams(scope.get("query_string", b"")))
    except ValueError:
        return None
    if abs(map_index) >= 2**31:  # It would overflow the database column.
        return None
    return TaskKey(dag_id, run_id, task_id, map_index, region)


async def _is_managed(task_key: TaskKey) -> bool:
    from starlette.concurrency import run_in_threadpool

    from airflow_handoff._store import dags, records
    from airflow_handoff.exceptions import HandoffError
    from airflow_handoff.server.services.lists.approval_keys import is_handoff_task
    from airflow_handoff.server.services.request import is_managed

    def check_in_database() -> bool:
        try:
            record = records.read_request(*task_key)
        except (ImportError, AttributeError):
            # Airflow's HITL models have changed. Other providers' requests must keep working.
            if dags.any_instance(task_key.dag_id, task_key.run_id, task_key.task_id, is_handoff_task):
                raise
            return False
        try:
            return record is not None and is_managed(record)
        except HandoffError:
            return True  # The answer service reports the error to authorized users.

    return await run_in_threadpool(check_in_database)
