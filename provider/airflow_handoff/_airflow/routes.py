"""Airflow's routes, and the reviewed list of those that can change state.

The guards in ``server/middleware`` are selected by path, so a new route could bypass them. Review each new
one, and add it to one of the two lists.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any

#: A path below the execution API, which returns 204 if the server runs the start check.
START_CHECK_PROBE = "handoff-start-check"

DAG = "/api/v2/dags/{dag_id}"
RUN = f"{DAG}/dagRuns/{{dag_run_id}}"
TASK = f"{RUN}/taskInstances/{{task_id}}"
REQUEST = f"{TASK}/{{map_index}}/hitlDetails"
_BACKFILL = "/api/v2/backfills/{backfill_id}"
_ASSET = "/api/v2/assets/{asset_id}"


def _routes(methods: str, *paths: str) -> set[str]:
    return {f"{method} {path}" for method in methods.split() for path in paths}


#: These can create a run, or mark, clear or delete task instances. The guards wrap them.
GUARDED = frozenset().union(
    _routes("POST", "/api/v2/backfills", f"{_ASSET}/materialize", f"{DAG}/dagRuns", f"{RUN}/clear"),
    _routes("POST", f"{DAG}/clearDagRuns", f"{DAG}/clearPartitions", f"{DAG}/clearTaskInstances"),
    _routes("PATCH", f"{DAG}/dagRuns", f"{RUN}/taskInstances", f"{RUN}/taskGroupInstances/{{group_id}}"),
    _routes("PATCH", f"{TASK}/{{map_index}}"),
    _routes("PATCH DELETE", RUN, TASK),
    _routes("PUT", f"{_BACKFILL}/cancel"),
)
#: These need no guard against marks and clears.
UNGUARDED = frozenset().union(
    # The answer service replaces it.
    _routes("PATCH", REQUEST),
    # They only read, or issue a token for the caller.
    _routes("POST", "/ui/auth/token"),
    _routes("POST", "/api/v2/backfills/dry_run", f"{DAG}/dagRuns/list", f"{RUN}/taskInstances/list"),
    _routes("PATCH", f"{TASK}/dry_run", f"{TASK}/{{map_index}}/dry_run"),
    _routes("PATCH", f"{RUN}/taskGroupInstances/{{group_id}}/dry_run"),
    # They pause, delete or reparse an entire Dag, or let the scheduler create runs.
    _routes("PATCH", "/api/v2/dags", "/api/v2/dags/bulk"),
    _routes("PATCH DELETE", DAG),
    _routes("POST", f"{DAG}/favorite", f"{DAG}/unfavorite", "/api/v2/assets/events"),
    _routes("PUT", f"{_BACKFILL}/pause", f"{_BACKFILL}/unpause", "/api/v2/parseDagFile/{file_token}"),
    _routes("DELETE", f"{_ASSET}/queuedEvents", f"{DAG}/assets/queuedEvents"),
    _routes("DELETE", f"{DAG}/assets/{{asset_id}}/queuedEvents"),
    # No decision is read from a state store.
    _routes("DELETE", f"{_ASSET}/state-store", f"{TASK}/state-store"),
    _routes("PUT DELETE", f"{_ASSET}/state-store/{{key}}"),
    _routes("PUT PATCH DELETE", f"{TASK}/state-store/{{key}}"),
    # They require the Op role, which the guards exempt.
    _routes("POST", f"{TASK}/xcomEntries"),
    _routes("PATCH DELETE", f"{TASK}/xcomEntries/{{xcom_key}}", "/api/v2/connections/{connection_id}"),
    _routes("PATCH DELETE", "/api/v2/pools/{pool_name}", "/api/v2/variables/{variable_key}"),
    _routes("POST PATCH", "/api/v2/connections", "/api/v2/pools", "/api/v2/variables"),
    _routes("POST", *(f"/api/v2/connections/{name}" for name in ("defaults", "enqueue-test", "test"))),
)


@functools.cache
def installed() -> frozenset[str]:
    """Return the routes of the REST, UI and execution APIs, such as ``PATCH /api/v2/dags/{dag_id}``."""
    from airflow.api_fastapi.core_api.routes.public import public_router
    from airflow.api_fastapi.core_api.routes.ui import ui_router
    from airflow.api_fastapi.execution_api.routes import execution_api_router

    return frozenset((*_of(public_router), *_of(ui_router), *_of(execution_api_router, "/execution")))


def _of(router: Any, prefix: str = "") -> Iterator[str]:
    from fastapi import routing

    # Recent versions of FastAPI keep included routers as a tree.
    flatten_routes = getattr(routing, "iter_route_contexts", iter)
    for route in flatten_routes(router.routes):
        yield from (f"{method} {prefix}{route.path_format}" for method in route.methods)


def unreviewed() -> list[str]:
    """Return the state-changing routes that are on neither list. Users cannot call the execution API."""
    return sorted(
        route
        for route in installed() - GUARDED - UNGUARDED
        if not route.startswith(("GET ", "HEAD ")) and " /execution/" not in route
    )
