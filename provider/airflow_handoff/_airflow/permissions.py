"""Authorize many Dags at once. Each check can be a network call, so only the given Dags are checked."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from airflow_handoff._airflow.apiserver import Entity, Method, needs_task_access
from airflow_handoff._store import dags


def permitted_dags(user: Any, dag_ids: Collection[str], *access: tuple[Method, Entity]) -> set[str]:
    """Return the existing Dags among *dag_ids* that *user* may read and has all of *access* to."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.base_auth_manager import BaseAuthManager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails

    if any(needs_task_access(*one) for one in access):
        access += (("GET", "TASK_INSTANCE"),)
    manager, teams = get_auth_manager(), dags.read_teams(dag_ids)
    checks: list[tuple[Method, Any]] = [(method, DagAccessEntity[entity]) for method, entity in access]
    found = set(teams)
    if type(manager).get_authorized_dag_ids is BaseAuthManager.get_authorized_dag_ids:
        checks.insert(0, ("GET", None))  # The default implementation would check every Dag.
    elif found:
        found &= set(manager.get_authorized_dag_ids(user=user, method="GET"))

    def is_permitted(dag_id: str) -> bool:
        details = DagDetails(id=dag_id, team_name=teams[dag_id])
        return all(
            manager.is_authorized_dag(method=method, access_entity=entity, details=details, user=user)
            for method, entity in checks
        )

    return set(filter(is_permitted, found))
