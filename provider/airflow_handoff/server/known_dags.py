"""Determine which Dags may have approvals, so that an error in Handoff affects only those.

This module must load when the guards do not, so it imports none of Airflow's models.
"""

from __future__ import annotations

import contextlib
import functools
import logging
from collections.abc import Collection, Iterator

from starlette.exceptions import HTTPException

from airflow_handoff._store.sql import list_dag_hashes, read_dag_json
from airflow_handoff.hitl.guards.graph import mentions_approvals

log = logging.getLogger(__name__)

#: The Dags in which this process has seen a Handoff HITL task.
KNOWN_DAGS: set[str] = set()


class ApprovalsUnknown(Exception):
    """Raised after an error while reading a Dag that may have approvals.

    It is no ``HTTPException``, because Airflow's bulk endpoints catch those and then commit.
    """


def may_have_approvals(dag_ids: Collection[str]) -> bool:
    """Return whether any version of these Dags has a Handoff HITL task, or that cannot be ruled out."""
    if not KNOWN_DAGS.isdisjoint(dag_ids):  # Their serialized versions may have been deleted.
        return True
    try:
        return any(_has_approvals(dag_id, dag_hash) for dag_id, dag_hash in list_dag_hashes(dag_ids))
    except Exception:
        log.exception("Could not read the Dags %s", dag_ids)
        return True


@functools.lru_cache(maxsize=32_768)
def _has_approvals(dag_id: str, dag_hash: str) -> bool:
    return mentions_approvals(read_dag_json(dag_id, dag_hash))


@contextlib.contextmanager
def suppress_errors_without_approvals(dag_id: str) -> Iterator[None]:
    """Log an error in this context, and continue after the context if the Dag has no approvals.

    :raises ApprovalsUnknown: If it may have some.
    """
    try:
        yield
    except (HTTPException, ApprovalsUnknown):
        raise
    except Exception as error:
        log.exception("Could not read the approvals of Dag %s", dag_id)
        if may_have_approvals([dag_id]):
            raise ApprovalsUnknown(dag_id) from error
