"""Look up connections in the metadata database from the CLI."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

_PROCESS_CONTEXT = "_AIRFLOW_PROCESS_CONTEXT"


@contextlib.contextmanager
def use_metadata_database() -> Iterator[None]:
    """Make hooks look there too. The task SDK does that only in a process that is marked as a server."""
    previous = os.environ.get(_PROCESS_CONTEXT)
    os.environ[_PROCESS_CONTEXT] = "server"
    try:
        yield
    finally:
        if previous is None:
            del os.environ[_PROCESS_CONTEXT]
        else:
            os.environ[_PROCESS_CONTEXT] = previous


def can_find_connection(conn_id: str) -> bool:
    """Return whether a hook in this process would find a connection."""
    from airflow.sdk import BaseHook

    try:
        BaseHook.get_connection(conn_id)
    except Exception:
        return False
    return True
