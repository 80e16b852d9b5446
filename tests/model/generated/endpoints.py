"""Airflow's state-changing endpoints, as its OpenAPI schema lists them."""

from __future__ import annotations

import functools
import re

#: They use POST or PATCH, but change nothing.
READ_ONLY = re.compile(r"dry_run|_batch$")
_MISSING_ID = "999999"
_BULK_ENTITIES = {
    "bulk_variables": {"key": "k", "value": "v"},
    "bulk_pools": {"name": "n", "slots": 1},
    "bulk_connections": {"connection_id": "c", "conn_type": "http"},
}


@functools.cache
def operations(airflow):
    """Return the method and path of every operation that does not use GET, by its ID."""
    return {
        operation["operationId"]: (method.upper(), path)
        for path, methods in airflow.client.app.openapi()["paths"].items()
        for method, operation in methods.items()
        if method != "get" and path.startswith("/api/v2/")
    }


def offered_to_users(airflow):
    """Return the IDs of the operations with which the auth manager lets the User role change something."""
    return _probe_operations(airflow, airflow.auth_manager)


@functools.cache
def _probe_operations(airflow, _auth_manager):
    """Call each operation for an object that does not exist. Airflow checks the permission first."""
    offered = set()
    for name, (method, template) in operations(airflow).items():
        path = re.sub(r"\{.*?\}", _MISSING_ID, template)
        status = airflow.call("ada", method, path, json=_build_probe_body(name)).status_code
        if status != 403 and not READ_ONLY.search(name):
            offered.add(name)
    return frozenset(offered)


def _build_probe_body(operation):
    """A bulk operation is authorized for each of its entities, and a backfill for the Dag in its body."""
    if entity := _BULK_ENTITIES.get(operation):
        return {"actions": [{"action": "create", "entities": [entity]}]}
    if "connection" in operation:  # One of these validates its body first.
        return _BULK_ENTITIES["bulk_connections"]
    return {"dag_id": _MISSING_ID}
