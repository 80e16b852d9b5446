"""Distinguish the connections of the caller's environment from those that a test sets.

pytest loads this module in every session, so it imports only the standard library.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence

#: The fingerprints of the outermost pytest. Its workers and other subprocesses inherit them.
RECORD_VARIABLE = "HANDOFF_INHERITED_CONNECTIONS"
_PREFIX = "AIRFLOW_CONN_"


def fingerprint_connections() -> str:
    """Return a value for :data:`RECORD_VARIABLE` that has the current connections of the environment."""
    names = [name for name in os.environ if name.startswith(_PREFIX)]
    # Windows would drop an empty variable.
    return " ".join(map(_fingerprint_variable, names)) or "none"


def is_set_by_test(conn_id: str) -> bool:
    """Return whether the environment defines a connection, and did not when pytest started."""
    name = _PREFIX + conn_id.upper()
    record = os.environ.get(RECORD_VARIABLE)
    if record is None or not os.environ.get(name):
        return False
    return _fingerprint_variable(name) not in record.split()


def _fingerprint_variable(name: str) -> str:
    return hashlib.sha256(os.fsencode(f"{name}={os.environ[name]}")).hexdigest()


def describe_withheld(conn_ids: Sequence[str]) -> str:
    """Return a sentence about withheld messages, given the connection of each."""
    count = "1 message was" if len(conn_ids) == 1 else f"{len(conn_ids)} messages were"
    return f"{count} withheld from {', '.join(sorted(set(conn_ids)))}."
