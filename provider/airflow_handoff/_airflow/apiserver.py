"""Authentication and authorization in Airflow's API server."""

from __future__ import annotations

import functools
import logging
from typing import TYPE_CHECKING, Any, Literal

from airflow_handoff._airflow import accounts
from airflow_handoff.compat.settings import read_airflow_option
from airflow_handoff.compat.versions import HAS_AUDIT_LOGS_ALL, HAS_DISPLAY_NAMES, HITL_READ_NEEDS_TASK_ACCESS

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from airflow.api_fastapi.auth.managers.models.base_user import BaseUser

log = logging.getLogger(__name__)

#: The scope key through which the authenticator returns the user.
_USERS_SCOPE_KEY = "airflow_handoff.users"
#: No Dag can have this ID, so only a permission for all Dags covers it.
_IMPOSSIBLE_DAG_ID = "~"
#: The names of Airflow's ``DagAccessEntity``.
Entity = Literal["HITL_DETAIL", "RUN", "XCOM", "AUDIT_LOG", "TASK", "TASK_INSTANCE"]
Method = Literal["GET", "PUT", "POST", "DELETE"]


def get_user_dependency() -> Callable[..., Any]:
    """Return Airflow's FastAPI dependency that authenticates by bearer token or cookie."""
    from airflow.api_fastapi.core_api.security import get_user

    return get_user


async def authenticate_bearer_token(request: Any) -> Any:
    """Authenticate by bearer token only, because other sites could use a cookie.

    :raises fastapi.HTTPException: 401 if the token is missing.
    """
    from airflow.api_fastapi.core_api.security import resolve_user_from_token

    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer" or not token:
        return await resolve_user_from_token(None)
    return await resolve_user_from_token(token)


def list_recorded_names(user: BaseUser) -> tuple[str, ...]:
    """Return the names that Airflow may record for a user: the username and, on 3.4+, the display name."""
    read_display_name = getattr(user, "get_display_name", user.get_name)
    return tuple({str(user.get_name()), str(read_display_name())})


def get_display_name(user: BaseUser) -> str:
    """Return the name that Airflow shows for a user in its audit log."""
    if HAS_DISPLAY_NAMES:
        return str(user.get_display_name())
    return str(user.get_name())


def build_access_dependency(method: Method, entity: Entity) -> Callable[..., Any]:
    """Return Airflow's FastAPI dependency that requires access to the Dag in the path."""
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity
    from airflow.api_fastapi.core_api.security import requires_access_dag
    from fastapi import Depends

    entity_dependency = requires_access_dag(method=method, access_entity=DagAccessEntity[entity])
    if not needs_task_access(method, entity):
        return entity_dependency
    task_dependency = build_access_dependency("GET", "TASK_INSTANCE")

    def require_both(
        _requests: None = Depends(entity_dependency), _tasks: None = Depends(task_dependency)
    ) -> None:
        pass

    return require_both


def needs_task_access(method: Method, entity: Entity) -> bool:
    """Return whether Airflow also requires permission to read task instances for this access."""
    return HITL_READ_NEEDS_TASK_ACCESS and (method, entity) == ("GET", "HITL_DETAIL")


def build_configuration_dependency() -> Callable[..., Any]:
    """Return a FastAPI dependency that requires permission to read the configuration and edit connections.

    Neither is enough alone: viewers can read the configuration under the simple auth manager, and FAB has no
    permission to change it.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.core_api.security import get_user
    from fastapi import Depends, HTTPException

    def check_permissions(user: Any = Depends(get_user)) -> None:  # noqa: B008
        manager = get_auth_manager()
        may_read_config = manager.is_authorized_configuration(method="GET", user=user)
        if not (may_read_config and manager.is_authorized_connection(method="PUT", user=user)):
            raise HTTPException(403, "Forbidden")

    return check_permissions


def may_access(user: BaseUser, method: Method, entity: Entity, dag_id: str | None) -> bool:
    """Return whether *user* may access an entity of a Dag, or of any Dag for ``None``."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails
    from airflow.models.dag import DagModel

    if needs_task_access(method, entity) and not may_access(user, "GET", "TASK_INSTANCE", dag_id):
        return False
    details = None
    if dag_id is not None:
        details = DagDetails(id=dag_id, team_name=DagModel.get_team_name(dag_id))
    return bool(
        get_auth_manager().is_authorized_dag(
            method=method, access_entity=DagAccessEntity[entity], details=details, user=user
        )
    )


def may_access_in_any_team(user: BaseUser, method: Method, entity: Entity) -> bool:
    """Return whether *user* may access an entity of Dags without a team, or of the Dags of some team."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails

    from airflow_handoff._store import dags

    if may_access(user, method, entity, dag_id=None):
        return True
    return any(
        get_auth_manager().is_authorized_dag(
            method=method,
            access_entity=DagAccessEntity[entity],
            details=DagDetails(team_name=name),
            user=user,
        )
        for name in dags.read_team_names()
    )


def may_audit_all_dags(user: BaseUser) -> bool:
    """Return whether *user* may read the audit log of every Dag, in every team."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity, DagDetails
    from airflow.configuration import conf

    from airflow_handoff._store import dags

    team_names: list[str | None] = [None]
    if conf.getboolean("core", "multi_team", fallback=False):
        if not may_read_entries_without_dag(user):
            return False
        team_names += dags.read_team_names()
    # Without an ID, FAB would accept a permission for any one Dag.
    return all(
        get_auth_manager().is_authorized_dag(
            method="GET",
            access_entity=DagAccessEntity.AUDIT_LOG,
            details=DagDetails(id=_IMPOSSIBLE_DAG_ID, team_name=name),
            user=user,
        )
        for name in team_names
    )


def may_read_entries_without_dag(user: BaseUser) -> bool:
    """Return whether a reader of the audit log may also read the entries that belong to no Dag."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import AccessView

    if not HAS_AUDIT_LOGS_ALL:
        return True
    return bool(get_auth_manager().authorize_view(access_view=AccessView.AUDIT_LOGS_ALL, user=user))


def is_authorized_assignee(user: BaseUser, assigned_ids: Collection[Any]) -> bool:
    """Ask the auth manager whether *user* may answer a request that is assigned to these IDs.

    A custom auth manager may interpret them as groups. *assigned_ids* must not be empty.
    """
    from airflow.api_fastapi.app import get_auth_manager

    if not hasattr(get_auth_manager(), "is_authorized_hitl_task"):  # Before 3.1.6, Airflow compares IDs.
        return str(user.get_id()) in map(str, assigned_ids)
    return bool(get_auth_manager().is_authorized_hitl_task(assigned_users=set(assigned_ids), user=user))


def filter_known_users(names: Collection[str]) -> frozenset[str] | None:
    """Return the *names* that identify active users, or ``None`` if the auth manager cannot tell."""
    from airflow.api_fastapi.app import create_auth_manager, get_auth_manager
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager
    from airflow.configuration import conf

    try:
        manager = get_auth_manager()  # Up to Airflow 3.2, creating one replaces the API server's.
    except RuntimeError:  # The CLI has none.
        manager = create_auth_manager()
    if type(manager) is not SimpleAuthManager:
        return accounts.filter_active_users(manager, names)
    if conf.getboolean("core", "simple_auth_manager_all_admins"):
        return None
    usernames = set()
    for user in manager.get_users():
        # Dictionaries on Airflow 3.1 and 3.2, objects later.
        username = user["username"] if isinstance(user, dict) else user.username
        usernames.add(str(username))
    return frozenset(usernames) & frozenset(names)


def get_answer_payload_model() -> Any:
    """Return Airflow's request body model for an answer."""
    from airflow.api_fastapi.core_api.datamodels.hitl import UpdateHITLDetailPayload

    return UpdateHITLDetailPayload


def get_base_url() -> str:
    """Return ``[api] base_url``, or an empty string."""
    return read_airflow_option("api", "base_url")


def may_edit_variable(user: BaseUser, name: str, dag_id: str | None = None) -> bool:
    """Return whether *user* may edit a global Variable, or a Variable of the team that owns *dag_id*."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import VariableDetails

    from airflow_handoff._store import dags

    manager = get_auth_manager()
    if manager.is_authorized_variable(method="PUT", details=VariableDetails(key=name), user=user):
        return True
    team_name = dags.read_teams([dag_id]).get(dag_id) if dag_id else None
    if team_name is None:
        return False
    details = VariableDetails(key=name, team_name=team_name)
    return bool(manager.is_authorized_variable(method="PUT", details=details, user=user))


async def authenticate_request(scope: Any) -> Any:
    """Return the user whom Airflow authenticates for a request, or ``None``.

    This runs Airflow's own dependency, because the rules for cookies differ by version and auth manager.
    """
    users: list[Any] = []

    async def receive() -> dict[str, str]:
        return {"type": "http.request"}

    async def discard_response(_message: object) -> None:
        pass

    try:
        authenticator_app = _build_authenticator_app()
        app_scope = {**scope, "method": "GET", "path": "/", "root_path": "", _USERS_SCOPE_KEY: users}
        await authenticator_app(app_scope, receive, discard_response)
    except Exception:
        log.exception("Could not authenticate the caller of %s", scope["path"])
    return users[0] if users else None


@functools.cache
def _build_authenticator_app() -> Any:
    from fastapi import Depends, FastAPI, Request

    async def store_user(request: Any, user: Any = Depends(get_user_dependency())) -> None:  # noqa: B008
        request.scope[_USERS_SCOPE_KEY].append(user)

    # FastAPI cannot resolve a name that is imported locally.
    store_user.__annotations__["request"] = Request
    app = FastAPI(openapi_url=None)
    app.get("/")(store_user)
    return app
