"""Root middleware for the API server, which routes answers to Handoff tasks through the answer service.

Every Airflow process imports this module with the plugin, so expensive imports are deferred until needed.
"""

from __future__ import annotations

import functools
import importlib
import logging
import re
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import unquote_to_bytes

from airflow_handoff._airflow.routes import START_CHECK_PROBE
from airflow_handoff._schema.keys import CALLS, OPTIONS_HEADER, XCom
from airflow_handoff.server.scope import (
    AIRFLOW_CLIENT_KEY,
    HIDDEN_QUERY_KEY,
    PLANNED_CLEAR_KEY,
    VALIDATED_KEY,
    is_link_route,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from starlette.types import ASGIApp, Receive, Scope, Send

    from airflow_handoff._store.records import TaskKey
    from airflow_handoff.server.exchanges import BufferedResponse, Exchange

    ResponseTransform = Callable[[Exchange], BufferedResponse]

log = logging.getLogger(__name__)

_INSTANCE = r"/api/v2/dags/([^/]+)/dagRuns/([^/]+)/taskInstances/([^/]+)"
# Must match exactly like Starlette's router, whose "$" also allows a trailing newline.
_ANSWER_PATH = re.compile(rf"{_INSTANCE}/([^/]+)/hitlDetails$")
_RECORD_PATH = re.compile(rf"{_INSTANCE}/(xcomEntries|state-store)(?:/(.*))?$", re.DOTALL)
_NEW_RUN_PATH = "/api/v2/(dags/[^/]+/dagRuns|backfills|assets/[^/]+/materialize)$"
_XCOM = "/execution/xcoms/(?:.*/)?"
_KEPT_XCOMS = (XCom.RUN_NOTE, XCom.ONCE, XCom.DRAFT, XCom.BATCH, XCom.OUTCOME, XCom.OUTCOME_SUMMARY)
_READS = ("GET", "HEAD", "OPTIONS")


class _Route(NamedTuple):
    """The requests that one method of the middleware serves.

    :param method: An HTTP method, ``"change"`` for all that do not read, or ``"any"``.
    :param module: A module that must load, and *setting* one that must be on, or the route is passed over.
    """

    method: str
    path: str
    serve: Callable[[HandoffMiddleware, Scope, Receive, Send], Awaitable[None]]
    module: str = ""
    setting: str = ""


class HandoffMiddleware:
    """Serves each request by the first of ``_ROUTES`` that matches, and passes all others through.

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
        route = self._find_route(scope) if scope["type"] == "http" else None
        if route is None:
            await self.app(scope, receive, send)
        else:
            await route.serve(self, scope, receive, send)

    def _find_route(self, scope: Scope) -> _Route | None:
        path = _get_relative_path(scope)
        methods = (scope["method"], "any", "read" if scope["method"] in _READS else "change")
        for pattern, route in _ROUTES:
            if route.method not in methods or not pattern.match(path):
                continue
            if route.setting and not self._is_setting_enabled(route.setting):
                continue
            if not route.module or _try_import(route.module):
                return route
        return None

    async def _serve_handoff_api(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import respond_unavailable

        if is_link_route(_get_relative_path(scope)):
            # Modify the server's own scope, so that the token does not appear in access logs.
            scope[HIDDEN_QUERY_KEY] = scope.get("query_string", b"")
            scope["query_string"] = b""
        if _try_import("api.rest"):
            await self.app(self._add_client_to_scope(scope), receive, send)
        else:
            await respond_unavailable(scope, receive, send)

    async def _redirect_after_login(self, scope: Scope, receive: Receive, send: Send) -> None:
        await _try_import("middleware.login_return").redirect_after_login(self.app, scope, receive, send)

    async def _mask_hitl_details(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._serve_masked(self._serve_hitl_details, None, scope, receive, send)

    async def _mask_event_logs(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import withhold_entry_details

        if event_logs := _try_import("middleware.event_logs"):
            await event_logs.serve_event_logs(self.app, scope, receive, send)
        else:
            await withhold_entry_details(self.app, scope, receive, send)

    async def _record_requester(self, scope: Scope, receive: Receive, send: Send) -> None:
        requester = _try_import("middleware.requester")
        await requester.record_requester(self._serve_with_guards, scope, receive, send)

    async def _mask_dag_list(self, scope: Scope, receive: Receive, send: Send) -> None:
        if b"has_pending_actions" in unquote_to_bytes(scope["query_string"]):
            await self._serve_masked(self.app, None, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _mask_state_store(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._serve_masked(self.app, _parse_record_path(scope)[0], scope, receive, send)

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

    async def _serve_record_change(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.fallback import report_unknown_approvals

        if not self._is_setting_enabled("guards"):
            await self.app(scope, receive, send)
        elif records := _try_import("middleware.records"):
            path = records.RecordPath(*_parse_record_path(scope))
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

    async def _refresh_request(self, scope: Scope, receive: Receive, send: Send) -> None:
        refresh = _try_import("middleware.refresh")
        await self._transform_response(refresh.refresh_request, {201}, scope, receive, send)

    async def _check_start(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.server.middleware.start_check import check_start

        wants_options = any(name == OPTIONS_HEADER.encode() for name, _ in scope["headers"])
        stub_options = _try_import("middleware.stub_options") if wants_options else None
        transform = stub_options.check_start_and_add_options if stub_options else check_start
        await self._transform_response(transform, {200}, scope, receive, send)

    async def _log_failure(self, scope: Scope, receive: Receive, send: Send) -> None:
        from airflow_handoff.compat.versions import HAS_STATE_ENTRIES

        if not HAS_STATE_ENTRIES and (failures := _try_import("middleware.failures")):
            await self._transform_response(failures.log_failure, {204}, scope, receive, send)
        else:
            await self.app(scope, receive, send)

    async def _confirm_start_check(self, scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 204, "headers": []})
        await send({"type": "http.response.body"})

    async def _serve_worker_call(self, scope: Scope, receive: Receive, send: Send) -> None:
        calls = _try_import("middleware.worker_calls")
        if calls is None:
            await self._serve_fallback(scope, receive, send)
        elif scope["method"] == "GET":
            await self._transform_response(calls.serve_read, {200, 404}, scope, receive, send)
        elif scope["path"].rpartition("/")[2] in (XCom.DRAFT, XCom.BATCH):
            await calls.serve_private_push(self.app, scope, receive, send)
        else:
            await self._transform_response(calls.serve_push, {201}, scope, receive, send)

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
        elif PLANNED_CLEAR_KEY in scope:  # Before Airflow 3.4, the guards also delete the item's stale skip.
            from airflow_handoff.server.middleware.marks import guard_state_changes

            await guard_state_changes(self.app, scope, receive, send, marks=False, partial_clears=False)
        else:
            await self.app(scope, receive, send)

    def _is_setting_enabled(self, name: str) -> bool:
        if name not in self._switches:
            from airflow_handoff.compat.settings import get_boolean

            self._switches[name] = get_boolean(name)
        return self._switches[name]


_M = HandoffMiddleware
_ROUTES = [
    (re.compile(route.path, re.DOTALL), route)
    for route in (
        # Workers read virtual XComs, and push data that must outlive the attempt.
        _Route("GET", rf"{_XCOM}({'|'.join(CALLS)})[^/]*\Z", _M._serve_worker_call),
        _Route("POST", rf"{_XCOM}({'|'.join(_KEPT_XCOMS)}|{XCom.FILE}[^/]*)\Z", _M._serve_worker_call),
        _Route("POST", r"/execution/hitlDetails/[^/]*\Z", _M._refresh_request, "middleware.refresh"),
        _Route("PATCH", "/execution/task-instances/[^/]+/run$", _M._check_start, setting="start_check"),
        _Route("PATCH", "/execution/task-instances/[^/]+/state$", _M._log_failure),
        _Route("GET", rf"/execution/{START_CHECK_PROBE}\Z", _M._confirm_start_check, setting="start_check"),
        _Route("any", "/handoff/", _M._serve_handoff_api),
        _Route("change", _RECORD_PATH.pattern, _M._serve_record_change),
        _Route("PATCH", _ANSWER_PATH.pattern, _M._route_answer),
        _Route("GET", ".*/api/v2(/.*)?/hitlDetails", _M._mask_hitl_details),
        _Route("GET", rf"{_INSTANCE}/state-store(/.*)?$", _M._mask_state_store),
        _Route("GET", "/api/v2/eventLogs", _M._mask_event_logs),
        _Route("GET", "/ui/dags$", _M._mask_dag_list),
        _Route("POST", _NEW_RUN_PATH, _M._record_requester, "middleware.requester"),
        _Route("change", "/api/v2/(dags/[^/]+/|backfills)", _M._serve_with_guards),
        _Route("GET", r"/?\Z", _M._redirect_after_login, "middleware.login_return"),
    )
]


def _parse_record_path(scope: Scope) -> tuple[Any, ...]:
    match = _RECORD_PATH.match(_get_relative_path(scope))
    return match.groups() if match else ()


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
