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


def _expand_routes(methods: str, *paths: str) -> set[str]:
    return {f"{method} {path}" for method in methods.split() for path in paths}


#: The guards wrap these.
GUARDED_ROUTES = frozenset().union(
    # They can create a run, or mark, clear or delete task instances.
    _expand_routes("POST", "/api/v2/backfills", f"{_ASSET}/materialize", f"{DAG}/dagRuns", f"{RUN}/clear"),
    _expand_routes("POST", f"{DAG}/clearDagRuns", f"{DAG}/clearPartitions", f"{DAG}/clearTaskInstances"),
    _expand_routes(
        "PATCH", f"{DAG}/dagRuns", f"{RUN}/taskInstances", f"{RUN}/taskGroupInstances/{{group_id}}"
    ),
    _expand_routes("PATCH", f"{TASK}/{{map_index}}"),
    _expand_routes("PATCH DELETE", RUN, TASK),
    _expand_routes("PUT", f"{_BACKFILL}/cancel"),
    # They can change the XComs of a decision, or the results of once().
    _expand_routes("POST", f"{TASK}/xcomEntries"),
    _expand_routes("PATCH DELETE", f"{TASK}/xcomEntries/{{xcom_key}}"),
    _expand_routes("DELETE", f"{TASK}/state-store"),
    _expand_routes("PUT PATCH DELETE", f"{TASK}/state-store/{{key}}"),
)
#: These need no guard.
UNGUARDED_ROUTES = frozenset().union(
    # The answer service replaces it.
    _expand_routes("PATCH", REQUEST),
    # They only read, or issue a token for the caller.
    _expand_routes("POST", "/ui/auth/token"),
    _expand_routes("POST", "/api/v2/backfills/dry_run", f"{DAG}/dagRuns/list", f"{RUN}/taskInstances/list"),
    _expand_routes("PATCH", f"{TASK}/dry_run", f"{TASK}/{{map_index}}/dry_run"),
    _expand_routes("PATCH", f"{RUN}/taskGroupInstances/{{group_id}}/dry_run"),
    # They pause, delete or reparse an entire Dag, or let the scheduler create runs.
    _expand_routes("PATCH", "/api/v2/dags", "/api/v2/dags/bulk"),
    _expand_routes("PATCH DELETE", DAG),
    _expand_routes("POST", f"{DAG}/favorite", f"{DAG}/unfavorite", "/api/v2/assets/events"),
    _expand_routes("PUT", f"{_BACKFILL}/pause", f"{_BACKFILL}/unpause", "/api/v2/parseDagFile/{file_token}"),
    _expand_routes("DELETE", f"{_ASSET}/queuedEvents", f"{DAG}/assets/queuedEvents"),
    _expand_routes("DELETE", f"{DAG}/assets/{{asset_id}}/queuedEvents"),
    # Handoff stores nothing with assets.
    _expand_routes("DELETE", f"{_ASSET}/state-store"),
    _expand_routes("PUT DELETE", f"{_ASSET}/state-store/{{key}}"),
    # They require the Op role with FAB, the simple auth manager and Keycloak.
    _expand_routes("PATCH DELETE", "/api/v2/connections/{connection_id}"),
    _expand_routes("PATCH DELETE", "/api/v2/pools/{pool_name}", "/api/v2/variables/{variable_key}"),
    _expand_routes("POST PATCH", "/api/v2/connections", "/api/v2/pools", "/api/v2/variables"),
    _expand_routes("POST", *(f"/api/v2/connections/{name}" for name in ("defaults", "enqueue-test", "test"))),
)


@functools.cache
def list_installed_routes() -> frozenset[str]:
    """Return the routes of the REST, UI and execution APIs, such as ``PATCH /api/v2/dags/{dag_id}``."""
    from airflow.api_fastapi.core_api.routes.public import public_router
    from airflow.api_fastapi.core_api.routes.ui import ui_router
    from airflow.api_fastapi.execution_api.routes import execution_api_router

    return frozenset(
        (
            *_iter_routes(public_router),
            *_iter_routes(ui_router),
            *_iter_routes(execution_api_router, "/execution"),
        )
    )


def _iter_routes(router: Any, prefix: str = "") -> Iterator[str]:
    from fastapi import routing

    # Recent versions of FastAPI keep included routers as a tree.
    flatten_routes = getattr(routing, "iter_route_contexts", iter)
    for route in flatten_routes(router.routes):
        yield from (f"{method} {prefix}{route.path_format}" for method in route.methods)


def find_unreviewed_routes() -> list[str]:
    """Return the state-changing routes that are on neither list. Users cannot call the execution API."""
    return sorted(
        route
        for route in list_installed_routes() - GUARDED_ROUTES - UNGUARDED_ROUTES
        if not route.startswith(("GET ", "HEAD ")) and " /execution/" not in route
    )
