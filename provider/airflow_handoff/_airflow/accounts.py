"""Airflow's users, asked about by somebody who is not logged in as them."""

from __future__ import annotations

import importlib
from collections.abc import Collection
from typing import Any

_FAB = "airflow.providers.fab.auth_manager."
#: FAB has no higher id, and PostgreSQL takes none.
_MOST = 2**31 - 1
#: The key of that XCom.
STARTER = "handoff_run_started_by"


class NoAccount(LookupError):
    """Nobody who may log in has this id or name.

    :param certain: whether they could not be meant otherwise: an auth manager of its own may take the ids of
        assignees for groups.
    """

    def __init__(self, name: str, *, certain: bool) -> None:
        super().__init__(name)
        self.certain = certain


def account(person_id: str, name: str) -> Any:
    """Return the user whom the auth manager would have if this person logged in now.

    :returns: ``None`` where it cannot be asked: only Airflow's FAB and simple auth managers can, and the
        simple one tells only of whom its configuration lists.
    :raises NoAccount: if nobody is called so, or their account is not active.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager

    manager, names = get_auth_manager(), tuple(dict.fromkeys((person_id, name)))
    if isinstance(manager, SimpleAuthManager):
        return _of_simple(manager, names)
    fab = next((kind for kind in type(manager).__mro__ if kind.__module__.startswith(_FAB)), None)
    return None if fab is None else _of_fab(type(manager), fab, names)


def active_users(manager: Any, names: Collection[str]) -> frozenset[str] | None:
    """Return those of *names* that FAB's active users have as ids or names; ``None`` for another manager."""
    from airflow.utils.session import create_session
    from sqlalchemy import or_, select

    fab: Any = next((kind for kind in type(manager).__mro__ if kind.__module__.startswith(_FAB)), None)
    if fab is None or type(manager).is_authorized_hitl_task is not fab.is_authorized_hitl_task:
        return None
    User = importlib.import_module(f"{_FAB}models").User
    ids = [min(int(name), _MOST) for name in names if name.isdecimal()]
    meant = or_(User.id.in_(ids), User.username.in_([name for name in names if not name.isdecimal()]))
    query = select(User.id, User.username).where(meant, User.active)
    with create_session(scoped=False) as session:
        return frozenset(str(part) for user in session.execute(query) for part in user) & frozenset(names)


def roles_without_inbox() -> list[str]:
    """Return FAB's roles whose people may answer requests, but whom Airflow shows no inbox."""
    from airflow.api_fastapi.app import get_auth_manager_cls
    from airflow.utils.session import create_session
    from sqlalchemy import select

    if not any(kind.__module__.startswith(_FAB) for kind in get_auth_manager_cls().__mro__):
        return []
    models = importlib.import_module(f"{_FAB}models")
    used = select(models.Role).join(models.User.roles).where(models.User.active)
    answers, sees = ("can_edit", "HITL Detail"), ("can_read", "Plugins")
    with create_session(scoped=False) as session:
        roles = {
            role.name: {(one.action.name, one.resource.name) for one in role.permissions}
            for role in session.scalars(used).unique()
        }
    return sorted(name for name, may in roles.items() if answers in may and sees not in may)


def _of_simple(manager: Any, names: tuple[str, ...]) -> Any:
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser
    from airflow.configuration import conf

    if conf.getboolean("core", "simple_auth_manager_all_admins"):
        return None
    # Dictionaries on Airflow 3.1 and 3.2, objects later.
    users = [SimpleAuthManagerUser(**one) if isinstance(one, dict) else one for one in manager.get_users()]
    return next((user for called in names for user in users if user.username == called), None)


def _of_fab(manager: Any, fab: Any, names: tuple[str, ...]) -> Any:
    from airflow.utils.session import create_session
    from sqlalchemy import select

    User = importlib.import_module(f"{_FAB}models").User
    if names[0].isdecimal():
        # FAB's own id: who has it no more is gone, whoever has got the same name since.
        meant = User.id == min(int(names[0]), _MOST)
    else:
        # Users may choose a number for a name, but nobody is meant by it.
        names = tuple(name for name in names if not name.isdecimal())
        meant = User.username.in_(names)
    # Past the manager's own reader: that one remembers a user for half a minute.
    with create_session(scoped=False) as session:
        found = {name: user for user in session.scalars(select(User).where(meant)) for name in _called(user)}
        # Looked up once more: SQLite finds names whatever their case.
        user = next((found[name] for name in names if name in found), None)
        if user is not None and user.is_active:
            _ = user.perms  # read while the session is open
            return user
    plain = manager.is_authorized_hitl_task is fab.is_authorized_hitl_task
    raise NoAccount(names[0], certain=user is not None or plain)


def _called(user: Any) -> tuple[str, str]:
    return str(user.id), str(user.username)


def ask_starter(ti: Any) -> list[dict[str, str]]:
    """Return who has started the run of *ti*: ``id``, ``name`` and ``mail``. For the worker.

    :returns: nothing where the auth manager does not know it, or has no such names; several people where they
        share the name.
    """
    from airflow_handoff.compat.comms import pull_plainly

    try:
        return list(pull_plainly(ti, STARTER) or ())
    except Exception:  # an api-server without our plugin
        return []


def read_starter(attempt: str) -> list[dict[str, str]]:
    """Return the same out of FAB's accounts. For the api-server.

    :param attempt: the id of a task instance's attempt.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.models.dagrun import DagRun
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import or_, select

    from airflow_handoff._store.records import native

    if not any(kind.__module__.startswith(_FAB) for kind in type(get_auth_manager()).__mro__):
        return []
    User = importlib.import_module(f"{_FAB}models").User
    run = select(DagRun.triggering_user_name).join(TI, TI.run_id == DagRun.run_id)
    run = run.where(TI.dag_id == DagRun.dag_id, TI.id == native(TI.id, attempt))
    with create_session(scoped=False) as session:
        name = session.scalar(run)
        # From version 3.4 on Airflow keeps the full name.
        called = or_(User.username == name, User.first_name + " " + User.last_name == name)
        users = session.scalars(select(User).where(called)) if name else ()
        return [{"id": str(one.id), "name": one.username, "mail": one.email or ""} for one in users]
