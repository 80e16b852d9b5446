"""Root middleware for the API server, which routes answers to Handoff tasks through the answer service.

Every Airflow process imports this module with the plugin, so expensive imports are deferred until needed.
"""

from __future__ import annotations

import functools
import importlib
import logging
import re
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote_to_bytes

from airflow_handoff._airflow.routes import START_CHECK_PROBE
from airflow_handoff._schema.keys import CALLS, OPTIONS_HEADER, XCom
from airflow_handoff.server.scope import AIRFLOW_CLIENT_KEY, HIDDEN_QUERY_KEY, VALIDATED_KEY, is_link_route

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.types import ASGIApp, Receive, Scope, Send

    from airflow_handoff._store.records import TaskKey
    from airflow_handoff.server.exchanges import BufferedResponse, Exchange

    ResponseTransform = Callable[[Exchange], BufferedResponse]

log = logging.getLogger(__name__)

# Must match exactly like Starlette's router, whose "$" also allows a trailing newline.
_ANSWER_PATH = re.compile(r"/api/v2/dags/([^/]+)/dagRuns/([^/]+)/taskInstances/([^/]+)/([^/]+)/hitlDetails$")
_DAG_LIST_PATH = re.compile(r"/ui/dags$")
_UPSERT_PATH = re.compile(r"/execution/hitlDetails/[^/]*\Z")
_NEW_RUN_PATH = re.compile(r"/api/v2/(dags/[^/]+/dagRuns|backfills|assets/[^/]+/materialize)$")
_TASK_START_PATH = re.compile(r"/execution/task-instances/[^/]+/run$")
_TASK_STATE_PATH = re.compile(r"/execution/task-instances/[^/]+/state$")
_TASK_CHANGE_PATH = re.compile(r"/api/v2/(dags/[^/]+/|backfills)")
_RECORD_PATH = re.compile(
    r"/api/v2/dags/([^/]+)/dagRuns/([^/]+)/taskInstances/([^/]+)/(xcomEntries|state-store)(?:/(.*))?$",
    re.DOTALL,
)
_INTERCEPTED_XCOMS = (XCom.RUN_NOTE, XCom.ONCE, XCom.DRAFT, XCom.BATCH, XCom.OUTCOME, XCom.OUTCOME_SUMMARY)


class HandoffMiddleware:
    """Intercepts the following requests and passes all others through unchanged.

    * ``PATCH /api/v2/.../hitlDetails`` for a Handoff task goes to the answer service.
    * ``GET /api/v2/.../hitlDetails`` from a browser is extended; see :mod:`.airflow_ui`.
    * Reads of those details, also in the list of Dags, and of the task state store are masked; see
      :mod:`.secret_values`.
    * Requests that mark, clear or delete task instances are guarded; see :mod:`.marks`.
    * So are changes to XComs and to the task state store; see :mod:`.records`.
    * ``PATCH /execution/task-instances/{ti_id}/run`` checks approvals; see :mod:`.start_check`.
      For a stub, the reply also gets its options; see :mod:`.stub_options`.
    * ``PATCH /execution/task-instances/{ti_id}/state`` logs a failure on Airflow 3.1; see :mod:`.failures`.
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
            _warn_if_untested()
            _start_gauges()
            _watch_new_accounts()
        path = _get_relative_path(scope) if scope["type"] == "http" else ""
        if path.startswith("/execution/"):
            await self._route_execution_api(path, scope, receive, send)
        elif path.startswith("/handoff/"):
            if is_link_route(path):
                # Modify the server's own scope, so that the token does not appear in access logs.
                scope[HIDDEN_QUERY_KEY] = scope.get("query_string", b"")
                scope["query_string"] = b""
            await self._serve_handoff_api(scope, receive, send)
        elif "/api/v2/" in path:
            await self._route_public_api(path, scope, receive, send)
        elif _DAG_LIST_PATH.match(path) and b"has_pending_actions" in unquote_to_bytes(scope["query_string"]):
            await self._serve_masked(self.app, None, scope, receive, send)
        elif (
            scope.get("method") == "GET"
            and path in ("", "/")
            and (login := _try_import("middleware.login_return"))
        ):
            await login.redirect_after_login(self.app, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _serve_handoff_api(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import respond_unavailable

        if _try_import("api.rest"):
            await self.app(self._add_client_to_scope(scope), receive, send)
        else:
            await respond_unavailable(scope, receive, send)

    async def _route_public_api(self, path: str, scope: Scope, receive: Receive, send: Send) -> None:
        method = scope["method"]
        is_change = method not in ("GET", "HEAD", "OPTIONS")
        if is_change and (record_match := _RECORD_PATH.match(path)):
            await self._serve_record_change(record_match, scope, receive, send)
        elif method == "PATCH" and _ANSWER_PATH.match(path):
            await self._route_answer(scope, receive, send)
        elif method == "GET" and "/hitlDetails" in path:
            await self._serve_masked(self._serve_hitl_details, None, scope, receive, send)
        elif (
            method == "GET" and (store_match := _RECORD_PATH.match(path)) and store_match[4] == "state-store"
        ):
            await self._serve_masked(self.app, store_match[1], scope, receive, send)
        elif (
            method == "POST"
            and _NEW_RUN_PATH.match(path)
            and (requester := _try_import("middleware.requester"))
        ):
            await requester.record_requester(self._serve_with_guards, scope, receive, send)
        elif is_change and _TASK_CHANGE_PATH.match(path):
            await self._serve_with_guards(scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _serve_hitl_details(self, scope: Scope, receive: Receive, send: Send) -> None:
        if _is_browser(scope) and (ui := _try_import("middleware.airflow_ui")):
            await self._transform_response(ui.extend_hitl_details, {200}, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _serve_masked(
        self, app: ASGIApp, dag_id: str | None, scope: Scope, receive: Receive, send: Send
    ) -> None:
        if secret_values := _try_import("middleware.secret_values"):
            await secret_values.serve_masked(app, dag_id, scope, receive, send)
        elif dag_id is None and self._is_setting_enabled("guards"):
            from airflow_handoff.server.middleware.fallback import withhold_dags_with_approvals

            await withhold_dags_with_approvals(self.app, scope, receive, send)
        else:
            await self._serve_fallback(scope, receive, send)

    async def _serve_with_guards(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import report_unknown_approvals

        guards_marks = self._is_setting_enabled("guard_mark_success")
        guards_clears = self._is_setting_enabled("guard_partial_clears")
        if not self._is_setting_enabled("guards"):
            await self.app(scope, receive, send)
        elif guards := _try_import("middleware.marks"):
            async with report_unknown_approvals(scope, receive, send):
                await guards.guard_state_changes(
                    self.app, scope, receive, send, marks=guards_marks, partial_clears=guards_clears
                )
        else:
            await self._serve_fallback(scope, receive, send)

    async def _serve_record_change(
        self, match: re.Match[str], scope: Scope, receive: Receive, send: Send
    ) -> None:
        from airflow_handoff.server.middleware.fallback import report_unknown_approvals

        if not self._is_setting_enabled("guards"):
            await self.app(scope, receive, send)
        elif records := _try_import("middleware.records"):
            path = records.RecordPath(*match.groups())
            async with report_unknown_approvals(scope, receive, send):
                await records.guard_record_changes(self.app, path, scope, receive, send)
        else:
            await self._serve_fallback(scope, receive, send)

    async def _serve_fallback(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import block_dags_with_approvals

        if self._is_setting_enabled("guards"):
            await block_dags_with_approvals(self.app, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _route_execution_api(self, path: str, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.compat.versions import HAS_STATE_ENTRIES

        method = scope["method"]
        xcom = path.rpartition("/")[2] if path.startswith("/execution/xcoms/") else ""
        is_push = xcom in _INTERCEPTED_XCOMS or xcom.startswith(XCom.FILE)
        is_call = (method == "GET" and xcom.startswith(CALLS)) or (method == "POST" and is_push)
        if method == "POST" and _UPSERT_PATH.match(path) and (refresh := _try_import("middleware.refresh")):
            await self._transform_response(refresh.refresh_request, {201}, scope, receive, send)
        elif method == "PATCH" and _TASK_START_PATH.match(path) and self._is_setting_enabled("start_check"):
            await self._transform_response(_choose_start_transform(scope), {200}, scope, receive, send)
        elif (
            not HAS_STATE_ENTRIES
            and method == "PATCH"
            and _TASK_STATE_PATH.match(path)
            and (failures := _try_import("middleware.failures"))
        ):
            await self._transform_response(failures.log_failure, {204}, scope, receive, send)
        elif (
            method == "GET"
            and path == f"/execution/{START_CHECK_PROBE}"
            and self._is_setting_enabled("start_check")
        ):
            await send({"type": "http.response.start", "status": 204, "headers": []})
            await send({"type": "http.response.body"})
        elif is_call and (calls := _try_import("middleware.worker_calls")):
            if method == "GET":
                await self._transform_response(calls.serve_read, {200, 404}, scope, receive, send)
            elif xcom in (XCom.DRAFT, XCom.BATCH):
                await calls.serve_private_push(self.app, scope, receive, send)
            else:
                await self._transform_response(calls.serve_push, {201}, scope, receive, send)
        elif is_call:
            await self._serve_fallback(scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _transform_response(
        self, transform: ResponseTransform, statuses: set[int], scope: Scope, receive: Receive, send: Send
    ) -> None:
        from airflow_handoff.server.exchanges import transform_response

        await transform_response(transform, statuses, self.app, scope, receive, send)

    async def _route_answer(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_guarded = self._is_setting_enabled("guard_airflow_api") and not scope.get(VALIDATED_KEY)
        if is_guarded and not _try_import("api.airflow_answer"):
            await self._serve_fallback(scope, receive, send)
            return
        task_key = _parse_task_key(scope) if is_guarded else None
        try:
            is_handoff_request = task_key is not None and await _is_handoff_request(task_key)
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
        answer_app = _try_import("api.airflow_answer").build_answer_app()
        await answer_app(self._add_client_to_scope(scope), receive, send)

    def _add_client_to_scope(self, scope: Scope) -> Scope:
        from airflow_handoff.server.client import AirflowClient

        return {**scope, AIRFLOW_CLIENT_KEY: AirflowClient(self._serve_own_call, scope)}

    async def _serve_own_call(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a call from Handoff's endpoints, which pass on what they read."""
        if scope["method"] == "GET" and "/hitlDetails" in scope["path"]:
            await self._serve_masked(self.app, None, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    def _is_setting_enabled(self, name: str) -> bool:
        if name not in self._switches:
            from airflow_handoff.compat.settings import get_boolean

            self._switches[name] = get_boolean(name)
        return self._switches[name]


def _choose_start_transform(scope: Scope) -> ResponseTransform:
    from airflow_handoff.server.middleware.start_check import check_start

    wants_options = any(name == OPTIONS_HEADER.encode() for name, _ in scope["headers"])
    stub_options = _try_import("middleware.stub_options") if wants_options else None
    return stub_options.check_start_and_add_options if stub_options else check_start


@functools.cache
def _try_import(name: str) -> Any:
    """Import a module of this package, or return ``None`` if a later Airflow lacks what it needs."""
    try:
        return importlib.import_module(f"airflow_handoff.server.{name}")
    except (ImportError, AttributeError):
        log.exception("Could not load %s of the Handoff plugin. Run `handoff doctor` for details", name)
        return None


def _warn_if_untested() -> None:
    from airflow_handoff.compat import versions

    if versions.IS_UNTESTED:
        log.warning(
            "Handoff was tested up to Airflow %d.%d, so its guards may be incomplete on this version. Run "
            "`handoff doctor`, and upgrade Handoff.",
            *versions.LATEST_TESTED,
        )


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


def _get_relative_path(scope: Scope) -> str:
    """Return the path relative to ``[api] base_url``, as Starlette's router sees it."""
    path: str = scope["path"]
    root: str = scope.get("root_path", "")
    if root and f"{path}/".startswith(f"{root}/"):
        return path.removeprefix(root)
    return path


def _parse_task_key(scope: Scope) -> TaskKey | None:
    """Parse an answer's task instance exactly as Airflow does. Return ``None`` if the URL is invalid."""
    from pydantic import TypeAdapter
    from starlette.datastructures import QueryParams

    from airflow_handoff._store.records import Region, TaskKey

    match = _ANSWER_PATH.match(_get_relative_path(scope))
    if match is None:
        return None
    dag_id, run_id, task_id, index_text = match.groups()
    try:
        map_index = TypeAdapter(int).validate_python(index_text)
        region = Region.from_mapping(QueryParams(scope.get("query_string", b"")))
    except ValueError:
        return None
    if abs(map_index) >= 2**31:  # It would overflow the database column.
        return None
    return TaskKey(dag_id, run_id, task_id, map_index, region)


async def _is_handoff_request(task_key: TaskKey) -> bool:
    from starlette.concurrency import run_in_threadpool

    from airflow_handoff._store import records
    from airflow_handoff.exceptions import HandoffError
    from airflow_handoff.server.services.lists.approval_keys import has_handoff_instance
    from airflow_handoff.server.services.request import is_handled_by_handoff

    def check_in_database() -> bool:
        try:
            record = records.read_request(*task_key)
        except (ImportError, AttributeError):
            # Airflow's HITL models have changed. Other providers' requests must keep working.
            dag_id, run_id, task_id, *_ = task_key
            if has_handoff_instance(dag_id, run_id, task_id):
                raise
            return False
        try:
            return record is not None and is_handled_by_handoff(record)
        except HandoffError:
            return True  # The answer service reports the error to authorized users.

    return await run_in_threadpool(check_in_database)
