"""Airflow's state-changing endpoints, as its OpenAPI schema lists them."""

from __future__ import annotations

import functools
import re

#: They use POST or PATCH, but change nothing.
READ_ONLY = re.compile(r"dry_run|_batch$")
#: The User role has no permission on these resources.
DENIED = re.compile(r"connection|pool|variable|xcom|asset_state_store|queued_event")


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
    """Return the IDs of the operations with which the User role can change something."""
    names = {name for name in operations(airflow) if not READ_ONLY.search(name) and not DENIED.search(name)}
    # In early 3.1 releases, backfills have their own permission, which only the Op role has.
    if airflow.call("ada", "POST", "/api/v2/backfills", json={"dag_id": "unknown"}).status_code == 403:
        return {name for name in names if "backfill" not in name}
    return names
