"""Look up user accounts without a login. Only the FAB and simple auth managers support that."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Collection
from typing import Any, NamedTuple

from airflow_handoff.compat.versions import HAS_DISPLAY_NAMES

_FAB = "airflow.providers.fab.auth_manager."
#: The largest user ID. PostgreSQL fails on a comparison with a larger number.
_MOST = 2**31 - 1


class NoAccount(LookupError):
    """Raised when no active account has an ID or name.

    :param certain: False if a custom auth manager might interpret the ID differently, for example as a group.
    """

    def __init__(self, name: str, *, certain: bool) -> None:
        super().__init__(name)
        self.certain = certain


def account(person_id: str, name: str) -> Any:
    """Return the auth manager's user, as if they had just logged in.

    :returns: ``None`` if the auth manager cannot look users up, or the simple one does not list this user.
    :raises NoAccount: If the account does not exist or is deactivated.
    """
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager

    manager, names = get_auth_manager(), tuple(dict.fromkeys((person_id, name)))
    if isinstance(manager, SimpleAuthManager):
        return next((user for one in names for user in _simple_users(manager) if user.username == one), None)
    fab = next((kind for kind in type(manager).__mro__ if kind.__module__.startswith(_FAB)), None)
    return None if fab is None else _of_fab(type(manager), fab, names)


def active_users(manager: Any, names: Collection[str]) -> frozenset[str] | None:
    """Return the *names* that identify active FAB users, or ``None`` for another auth manager."""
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
    """Return the FAB roles that may answer requests but cannot see the inbox in the navigation."""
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


def _of_fab(manager: Any, fab: Any, names: tuple[str, ...]) -> Any:
    from airflow.utils.session import create_session
    from sqlalchemy import select

    User = importlib.import_module(f"{_FAB}models").User
    if names[0].isdecimal():
        # An ID must not fall back to the name, which a new account may have taken.
        meant = User.id == min(int(names[0]), _MOST)
    else:
        # A numeric username could be mistaken for another user's ID.
        names = tuple(name for name in names if not name.isdecimal())
        meant = User.username.in_(names)
    # Bypass the auth manager, which caches users for 30 seconds.
    with create_session(scoped=False) as session:
        found = {name: user for user in session.scalars(select(User).where(meant)) for name in _called(user)}
        # Compare again, because the database may ignore case.
        user = next((found[name] for name in names if name in found), None)
        if user is not None and user.is_active:
            _ = user.perms  # read while the session is open
            return user
    plain = manager.is_authorized_hitl_task is fab.is_authorized_hitl_task
    raise NoAccount(names[0], certain=user is not None or plain)


def _called(user: Any) -> tuple[str, str]:
    return str(user.id), str(user.username)


class Account(NamedTuple):
    """The identity of a user. *email* is empty unless it is known and users cannot edit it."""

    id: str
    username: str
    display_name: str = ""
    email: str = ""

    @classmethod
    def of(cls, user: Any) -> Account:
        """Describe an auth manager's user."""
        shown = getattr(user, "get_full_name", None) or getattr(user, "get_display_name", user.get_name)
        return cls(str(user.get_id()), str(user.get_name()), str(shown()).strip(), email_of(user))


def email_of(user: Any) -> str:
    """Return a user's email address if it is safe to authorize by, and otherwise an empty string."""
    # FAB's profile page lets users edit only their first and last name.
    return str(getattr(user, "email", None) or "") if _is_fab(type(user)) else ""


def has_directory() -> bool:
    """Return whether all accounts can be searched."""
    from airflow.api_fastapi.app import get_auth_manager

    return _is_fab(type(get_auth_manager()))


def records_editable_names() -> bool:
    """Return whether Airflow records users under a name that they can edit. This works on workers."""
    from airflow.configuration import conf

    return HAS_DISPLAY_NAMES and "fab" in str(conf.get("core", "auth_manager", fallback="")).lower()


def called(name: str, usernames: Collection[str]) -> list[Account]:
    """Return the accounts whose username or display name is *name*, and those with the given usernames."""
    if not has_directory():
        return [Account(username, username) for username in sorted(usernames)]
    return _fab_accounts(lambda User, full_name: User.username.in_([name, *usernames]) | (full_name == name))


def search(text: str, limit: int) -> list[Account]:
    """Return active accounts whose username, display name or email address contains *text*."""
    from airflow.api_fastapi.app import get_auth_manager
    from sqlalchemy import func

    def matches(User: Any, full_name: Any) -> Any:
        searched = func.lower(User.username + " " + full_name + " " + User.email)
        return User.active & searched.contains(text.lower(), autoescape=True)

    if has_directory():
        return _fab_accounts(matches, limit)
    users = map(Account.of, _simple_users(get_auth_manager()))
    return [user for user in users if text.lower() in user.username.lower()][:limit]


def _simple_users(manager: Any) -> list[Any]:
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser
    from airflow.configuration import conf

    if not isinstance(manager, SimpleAuthManager) or conf.getboolean(
        "core", "simple_auth_manager_all_admins"
    ):
        return []
    # Dictionaries on Airflow 3.1 and 3.2, and objects later.
    return [SimpleAuthManagerUser(**one) if isinstance(one, dict) else one for one in manager.get_users()]


def _fab_accounts(condition: Callable[[Any, Any], Any], limit: int | None = None) -> list[Account]:
    from airflow.utils.session import create_session
    from sqlalchemy import func, select

    User = importlib.import_module(f"{_FAB}models").User
    full_name = func.trim(User.first_name + " " + User.last_name)
    query = select(User.id, User.username, full_name, User.email).where(condition(User, full_name))
    with create_session(scoped=False) as session:
        return [
            Account(*map(str, row)) for row in session.execute(query.order_by(User.username).limit(limit))
        ]


def _is_fab(cls: type) -> bool:
    return any(base.__module__.startswith(_FAB) for base in cls.__mro__)
