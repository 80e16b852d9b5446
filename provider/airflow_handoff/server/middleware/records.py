"""Require the permission to edit Variables to change an XCom in a Dag with a request, or a ``once()``.

The simple auth manager and Keycloak let the User role edit XComs, and every auth manager lets it edit the
task state store.
"""

from __future__ import annotations

import unicodedata
from typing import NamedTuple

from fastapi import HTTPException
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import audit_log, dags, xcoms
from airflow_handoff._store.records import TaskKey
from airflow_handoff.server.exchanges import parse_json_object, replay_body
from airflow_handoff.server.middleware.guarded_call import GuardedCall
from airflow_handoff.server.services.lists import approval_keys

#: The permission that Airflow requires for each HTTP method.
_PERMISSIONS: dict[str, apiserver.Method] = {"POST": "POST", "PUT": "PUT", "PATCH": "PUT", "DELETE": "DELETE"}
#: Airflow cannot store a longer key.
_MAX_KEY_LENGTH = 512


class RecordPath(NamedTuple):
    """The parts of the path of an XCom or a state store entry.

    :param collection: ``xcomEntries`` or ``state-store``.
    :param key: ``None`` to create an XCom, or to delete all entries of the state store.
    """

    dag_id: str
    run_id: str
    task_id: str
    collection: str
    key: str | None

    @property
    def is_xcom(self) -> bool:
        """Whether it addresses an XCom."""
        return self.collection == "xcomEntries"


async def guard_record_changes(
    app: ASGIApp, path: RecordPath, scope: Scope, receive: Receive, send: Send
) -> None:
    """Run *app* unless the request would change a protected record and its user is no Op."""
    request = Request(scope, receive)
    body = await request.body()
    fields = parse_json_object(body)
    if path.is_xcom and path.key is None:
        path = path._replace(key=str(fields.get("key") or ""))
    map_index = fields.get("map_index", request.query_params.get("map_index"))
    try:
        await run_in_threadpool(_check_change, GuardedCall(scope), path, _parse_map_index(map_index))
    except HTTPException as error:
        await JSONResponse({"detail": error.detail}, error.status_code)(scope, receive, send)
        return
    await app(scope, replay_body(body, request), send)


def _parse_map_index(value: object) -> int:
    """Return the map index for the audit log. The guard itself treats all instances of a task alike."""
    text = str(value)
    return int(text) if text.isdecimal() and len(text) < 10 else -1


def _check_change(call: GuardedCall, path: RecordPath, map_index: int) -> None:
    """Raise 401 or 403 if the user may not make the change. Only the guard's own denial is audited."""
    method = call.scope["method"]
    if method not in _PERMISSIONS or not _is_protected(call, path) or call.is_op(path.dag_id):
        return
    # Never pass the request on: Airflow might identify or authorize its user after all.
    if call.user is None:
        raise HTTPException(401, "Not authenticated")
    entity: apiserver.Entity = "XCOM" if path.is_xcom else "TASK_INSTANCE"
    if not apiserver.may_access(call.user, _PERMISSIONS[method], entity, path.dag_id):
        raise HTTPException(403, "Forbidden")
    reason = _describe_denial(path)
    details = entries.EditDenied(
        detail=reason,
        method=method,
        store="xcom" if path.is_xcom else "state_store",
        key=path.key and path.key[:_MAX_KEY_LENGTH],
    )
    task_key = TaskKey(path.dag_id, path.run_id, path.task_id, map_index)
    audit_log.append_entry(
        details, task_key, str(call.user.get_name()), apiserver.get_display_name(call.user)
    )
    raise HTTPException(403, reason)


def _is_protected(call: GuardedCall, path: RecordPath) -> bool:
    """Start from a stored task instance, because the database may match other spellings of its IDs."""
    if "\0" in path.dag_id + path.run_id + path.task_id:  # No task has such an ID, and PostgreSQL raises.
        return False
    ti = dags.read_any_instance(path.dag_id, path.run_id, path.task_id)
    if ti is None:  # Airflow returns 404.
        return False
    graph = call.read_run_graph(ti.dag_id, ti.run_id, ti.dag_version_id)
    if path.is_xcom and graph:
        return True
    # This also finds a request that the Dag no longer has.
    is_request = approval_keys.has_handoff_instance(ti.dag_id, ti.run_id, ti.task_id)
    if path.is_xcom:
        return is_request
    if not is_request and not (graph and ti.task_id in graph.nodes and graph.nodes[ti.task_id].kind):
        return False
    if path.key is not None:
        return _normalize_key(path.key).startswith(keys.ONCE_RESULT)
    return xcoms.may_have_once_results(ti.dag_id, ti.run_id, ti.task_id)


def _normalize_key(key: str) -> str:
    """Depending on its collation, MySQL ignores trailing spaces, case and accents."""
    return unicodedata.normalize("NFKD", key).encode("ascii", "ignore").decode().strip().lower()


def _describe_denial(path: RecordPath) -> str:
    if path.is_xcom:
        return (
            f"Dag {path.dag_id} has a Handoff request, so its XComs can decide who approves and what runs. "
            f"Clear {path.task_id} with Downstream to run it again, or ask a user with permission to edit "
            "Variables."
        )
    return (
        f"The state store of {path.task_id} has Handoff's record of the once() calls that must not be "
        "repeated. Change other entries by their key, or ask a user with permission to edit Variables."
    )
