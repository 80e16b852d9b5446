"""Look up connections in the metadata database from the CLI."""

from __future__ import annotations

import contextlib

from airflow_handoff._airflow.dagfiles import set_environment


def use_metadata_database() -> contextlib.AbstractContextManager[None]:
    """Make hooks look there too. The task SDK does that only in a process that is marked as a server."""
    return set_environment({"_AIRFLOW_PROCESS_CONTEXT": "server"})


def can_find_connection(conn_id: str) -> bool:
    """Return whether a hook in this process would find a connection."""
    from airflow.sdk import BaseHook

    try:
        BaseHook.get_connection(conn_id)
    except Exception:
        return False
    return True
