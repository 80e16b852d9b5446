"""Authorize many Dags at once. Each check can be a network call, so only the given Dags are checked."""

from __future__ import annotations

import functools
import logging
import time
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from airflow_handoff._airflow.apiserver import Entity, Method, needs_task_access
from airflow_handoff._store import dags
from airflow_handoff.exceptions import HandoffError

log = logging.getLogger(__name__)

#: The number of concurrent calls to a remote auth manager, which is the size of Keycloak's connection pool.
CONCURRENT_CALLS = 10
#: The longest time in seconds for which lists reuse a permission that a remote auth manager has granted.
CACHE_SECONDS = 10


def permitted_dags(user: Any, dag_ids: Collection[str], *access: tuple[Method, Entity]) -> set[str]:
    """Return the existing Dags among *dag_ids* that *user* may read and has all of *access* to.

    The result may be slightly outdated, so use it only to read.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails

    if any(needs_task_access(*one) for one in access):
        access += (("GET", "TASK_INSTANCE"),)
    manager = get_auth_manager()
    teams = dags.read_teams(dag_ids)
    checks: list[tuple[Method, Any]] = [(method, DagAccessEntity[entity]) for method, entity in access]
    found = set(teams)
    has_own_list = _overrides(manager, "get_authorized_dag_ids")
    if not has_own_list:
        checks.insert(0, ("GET", None))  # The default implementation would check every Dag.
    elif found:
        found &= set(manager.get_authorized_dag_ids(user=user, method="GET"))

    def is_permitted(dag_id: str) -> bool:
        details = DagDetails(id=dag_id, team_name=teams[dag_id])
        return all(
            manager.is_authorized_dag(method=method, access_entity=entity, details=details, user=user)
            for method, entity in checks
        )

    # The Keycloak and AWS auth managers have their own filter, because each check is an HTTP request.
    if not has_own_list and _overrides(manager, "filter_authorized_dag_ids"):
        return _ask_remotely(found, is_permitted, (str(user.get_id()), access))
    return set(filter(is_permitted, found))


def _overrides(manager: Any, method: str) -> bool:
    from airflow.api_fastapi.auth.managers.base_auth_manager import BaseAuthManager

    return getattr(type(manager), method) is not getattr(BaseAuthManager, method)


def _ask_remotely(dag_ids: set[str], is_permitted: Callable[[str], bool], key: object) -> set[str]:
    """Check Dags concurrently. A denial is not cached, because it may be due to an expired session."""
    granted = _granted(time.monotonic() // CACHE_SECONDS).setdefault(key, set())
    unknown = list(dag_ids - granted)
    try:
        with ThreadPoolExecutor(CONCURRENT_CALLS) as pool:
            results = list(pool.map(is_permitted, unknown))
    except Exception as error:
        log.exception("The auth manager could not check permissions")
        raise HandoffError("Your permissions could not be checked. Try again later.") from error
    granted.update(dag_id for dag_id, allowed in zip(unknown, results, strict=True) if allowed)
    return dag_ids & granted


@functools.lru_cache(maxsize=1)
def _granted(_period: float) -> dict[object, set[str]]:
    """Return the Dags that were permitted in the current period, by user and access."""
    return {}
