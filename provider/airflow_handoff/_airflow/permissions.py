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


def filter_permitted_dags(user: Any, dag_ids: Collection[str], *access: tuple[Method, Entity]) -> set[str]:
    """Return the existing Dags among *dag_ids* that *user* may read and has all of *access* to.

    The result may be slightly outdated, so use it only to read.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails

    if any(needs_task_access(method, entity) for method, entity in access):
        access += (("GET", "TASK_INSTANCE"),)
    manager = get_auth_manager()
    teams = dags.read_teams(dag_ids)
    checks: list[tuple[Method, Any]] = [(method, DagAccessEntity[entity]) for method, entity in access]
    candidate_ids = set(teams)
    lists_authorized_dags = _overrides_method(manager, "get_authorized_dag_ids")
    if not lists_authorized_dags:
        checks.insert(0, ("GET", None))  # The default implementation would check every Dag.
    elif candidate_ids:
        candidate_ids &= set(manager.get_authorized_dag_ids(user=user, method="GET"))

    def is_permitted(dag_id: str) -> bool:
        details = DagDetails(id=dag_id, team_name=teams[dag_id])
        return all(
            manager.is_authorized_dag(method=method, access_entity=entity, details=details, user=user)
            for method, entity in checks
        )

    if _has_remote_checks(manager):
        return _filter_with_remote_checks(candidate_ids, is_permitted, (str(user.get_id()), access))
    return set(filter(is_permitted, candidate_ids))


def filter_audited_deleted_dags(user: Any, dag_ids: Collection[str]) -> set[str]:
    """Return those *dag_ids* that no Dag has, and whose audit log the auth manager lets *user* read."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails

    manager = get_auth_manager()
    deleted_ids = set(dag_ids) - dags.filter_existing_dags(dag_ids)

    def is_permitted(dag_id: str) -> bool:
        return manager.is_authorized_dag(
            method="GET", access_entity=DagAccessEntity.AUDIT_LOG, details=DagDetails(id=dag_id), user=user
        )

    if _has_remote_checks(manager):
        return _filter_with_remote_checks(deleted_ids, is_permitted, (str(user.get_id()), "deleted"))
    return set(filter(is_permitted, deleted_ids))


def _has_remote_checks(manager: object) -> bool:
    """The Keycloak and AWS auth managers have their own filter, because each check is an HTTP request."""
    has_own_filter = _overrides_method(manager, "filter_authorized_dag_ids")
    return has_own_filter and not _overrides_method(manager, "get_authorized_dag_ids")


def _overrides_method(manager: object, method: str) -> bool:
    from airflow.api_fastapi.auth.managers.base_auth_manager import BaseAuthManager

    return getattr(type(manager), method) is not getattr(BaseAuthManager, method)


def _filter_with_remote_checks(
    dag_ids: set[str], is_permitted: Callable[[str], bool], cache_key: object
) -> set[str]:
    """Check Dags concurrently. A denial is not cached, because it may be due to an expired session."""
    granted_ids = _get_grant_cache(time.monotonic() // CACHE_SECONDS).setdefault(cache_key, set())
    unchecked_ids = list(dag_ids - granted_ids)
    try:
        with ThreadPoolExecutor(CONCURRENT_CALLS) as pool:
            results = list(pool.map(is_permitted, unchecked_ids))
    except Exception as error:
        log.exception("The auth manager could not check permissions")
        raise HandoffError("Your permissions could not be checked. Try again later.") from error
    granted_ids.update(dag_id for dag_id, allowed in zip(unchecked_ids, results, strict=True) if allowed)
    return dag_ids & granted_ids


@functools.lru_cache(maxsize=1)
def _get_grant_cache(_period: float) -> dict[object, set[str]]:
    """Return the Dags that were permitted in the current period, by user and access."""
    return {}
