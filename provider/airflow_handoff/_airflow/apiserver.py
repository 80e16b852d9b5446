"""The api-server's HTTP side: who calls, what they may, and Airflow's own models of a request."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Literal

from airflow_handoff._airflow import accounts

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

log = logging.getLogger(__name__)

#: What is accessed of a Dag, as Airflow names it.
Entity = Literal["HITL_DETAIL", "RUN", "XCOM", "AUDIT_LOG", "TASK_INSTANCE"]
Method = Literal["GET", "PUT", "POST"]


def user_dependency() -> Callable[..., Any]:
    """Return Airflow's FastAPI dependency that reads bearer or cookie and answers 401 or 403."""
    from airflow.api_fastapi.core_api.security import get_user

    return get_user


async def user_of(request: Any) -> Any:
    """Return who sends a request with a bearer token; a cookie does not count: other sites could use it.

    :raises fastapi.HTTPException: 401 where nobody is logged in.
    """
    from airflow.api_fastapi.core_api.security import resolve_user_from_token

    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return await resolve_user_from_token(token if scheme.lower() == "bearer" and token else None)


async def user_behind(scope: Any) -> Any:
    """Return who sends a request to Airflow's own API; ``None`` where only Airflow can tell."""
    from airflow.api_fastapi.core_api.security import resolve_user_from_token
    from fastapi import HTTPException, Request

    request = Request(scope)
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    try:
        return await resolve_user_from_token(
            token if scheme.lower() == "bearer" else request.cookies.get("_token")
        )
    except HTTPException:
        return None


def names(user: Any) -> tuple[str, ...]:
    """Return the names under which Airflow remembers who has started a run.

    From 3.4 on it is the one that it shows, which may be the full name.
    """
    return tuple({str(user.get_name()), str(getattr(user, "get_display_name", user.get_name)())})


def access_dependency(method: Method, entity: Entity) -> Callable[..., Any]:
    """Return Airflow's FastAPI dependency that answers 403 unless the caller may access the path's Dag."""
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity
    from airflow.api_fastapi.core_api.security import requires_access_dag

    return requires_access_dag(method=method, access_entity=DagAccessEntity[entity])


def configuration_dependency() -> Callable[..., Any]:
    """Return a FastAPI dependency that answers 403 unless the caller looks after the whole of this Airflow.

    That is who may read its configuration and change its connections. Either alone would not do: under
    the simple auth manager a viewer reads the configuration, and under FAB nobody may change it.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.core_api.security import get_user
    from fastapi import Depends, HTTPException

    def check(user: Any = Depends(get_user)) -> None:  # noqa: B008
        manager = get_auth_manager()
        reads = manager.is_authorized_configuration(method="GET", user=user)
        if not (reads and manager.is_authorized_connection(method="PUT", user=user)):
            raise HTTPException(403, "Forbidden")

    return check


def may_access(user: Any, method: Method, entity: Entity, dag_id: str | None) -> bool:
    """Say whether *user* may access this part of a Dag; asks the database for the Dag's team.

    :param dag_id: ``None`` asks whether there may be such a Dag at all.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails
    from airflow.models.dag import DagModel

    details = None if dag_id is None else DagDetails(id=dag_id, team_name=DagModel.get_team_name(dag_id))
    return bool(
        get_auth_manager().is_authorized_dag(
            method=method, access_entity=DagAccessEntity[entity], details=details, user=user
        )
    )


def admits(user: Any, assigned_ids: Collection[Any]) -> bool:
    """Ask the auth manager whether *user* may answer a request that is assigned to these ids.

    Its ``is_authorized_hitl_task`` may be overridden: the ids may be those of groups, or everybody may
    answer.

    :param assigned_ids: not empty; Airflow does not ask about a request that is assigned to nobody.
    """
    from airflow.api_fastapi.app import get_auth_manager

    return bool(get_auth_manager().is_authorized_hitl_task(assigned_users=set(assigned_ids), user=user))


def readable_dag_ids(user: Any) -> set[str]:
    """Return the ids of the Dags that *user* may read."""
    from airflow.api_fastapi.app import get_auth_manager

    return set(get_auth_manager().get_authorized_dag_ids(user=user, method="GET"))


def known_users(names: Collection[str]) -> frozenset[str] | None:
    """Return those of *names* that are ids or names of people who may log in.

    :returns: ``None`` where it cannot be told. Only Airflow's FAB and simple auth managers can be asked,
        unless everybody is an admin there, or assignees may be groups.
    """
    from airflow.api_fastapi.app import create_auth_manager, get_auth_manager
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager
    from airflow.configuration import conf

    try:
        manager = get_auth_manager()  # to create one would replace the api-server's own up to Airflow 3.2
    except RuntimeError:  # a terminal has none
        manager = create_auth_manager()
    if type(manager) is not SimpleAuthManager:
        return accounts.active_users(manager, names)
    if conf.getboolean("core", "simple_auth_manager_all_admins"):
        return None
    # Dictionaries on Airflow 3.1 and 3.2, objects later.
    users = (user["username"] if isinstance(user, dict) else user.username for user in manager.get_users())
    return frozenset(map(str, users)) & frozenset(names)


def answer_payload_model() -> Any:
    """Return Airflow's own model of an answer: ``chosen_options`` and ``params_input``."""
    from airflow.api_fastapi.core_api.datamodels.hitl import UpdateHITLDetailPayload

    return UpdateHITLDetailPayload


def base_url() -> str:
    """Return ``[api] base_url`` or an empty text."""
    from airflow.configuration import conf

    return str(conf.get("api", "base_url", fallback="") or "")
