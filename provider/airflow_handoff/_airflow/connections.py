"""Look up connections in the metadata database from the CLI."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from unittest import mock


@contextlib.contextmanager
def use_metadata_database() -> Iterator[None]:
    """Make hooks look there too. The task SDK does that only in a process that is marked as a server."""
    with mock.patch.dict(os.environ, {"_AIRFLOW_PROCESS_CONTEXT": "server"}):
        yield


def can_find_connection(conn_id: str) -> bool:
    """Return whether a hook in this process would find a connection."""
    from airflow.sdk import BaseHook

    try:
        BaseHook.get_connection(conn_id)
    except Exception:
        return False
    return True
