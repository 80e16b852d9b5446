"""Describe users, and look up accounts without a login, which the FAB and simple auth managers support."""

from __future__ import annotations

import contextlib
import functools
import logging
from collections import defaultdict
from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Any, NamedTuple

from airflow_handoff._store import users
from airflow_handoff.compat import settings
from airflow_handoff.compat.fab import read_fab_config
from airflow_handoff.compat.versions import HAS_DISPLAY_NAMES

log = logging.getLogger(__name__)

_FAB_MODULE_PREFIX = "airflow.providers.fab.auth_manager."
_KEYCLOAK_MODULE_PREFIX = "airflow.providers.keycloak."
#: Auth managers of managed services that extend FAB under another name.
_FAB_SUBCLASSES = (".ComposerAuthManager",)
_AUTH_REMOTE_USER = 3
#: The end of a display name if FAB has created the account without knowing a last name.
_NO_LAST_NAME = " -"


class AccountNotFound(LookupError):
    """Raised when no active account has an ID, username or email address.

    :param certain: False if the user may still get an account at their first login, or if a custom auth
        manager might interpret the ID differently, for example as a group.
    """

    def __init__(self, name: str, *, certain: bool) -> None:
        super().__init__(name)
        self.certain = certain


class Account(NamedTuple):
    """The identity of a user. *email* is empty unless it is safe to authorize by."""

    id: str
    username: str
    display_name: str = ""
    email: str = ""

    @property
    def full_name(self) -> str:
        """The name for pages and messages. Airflow records *display_name*, with FAB's placeholder."""
        return drop_name_placeholder(self.display_name)

    @classmethod
    def from_user(cls, user: Any) -> Account:
        """Describe an auth manager's user. May block on Keycloak."""
        get_display_name = getattr(user, "get_full_name", None) or getattr(
            user, "get_display_name", user.get_name
        )
        name = _read_keycloak_profile(user).get("name") or get_display_name()
        return cls(str(user.get_id()), str(user.get_name()), str(name).strip(), get_trusted_email(user))


def drop_name_placeholder(display_name: str) -> str:
    """Remove the dash that FAB stores for an unknown last name."""
    return display_name.removesuffix(_NO_LAST_NAME)


def get_trusted_email(user: Any) -> str:
    """Return a user's email address, or an empty string if it is unknown or they could have chosen it."""
    if _find_fab_base_class(type(user)):
        return str(getattr(user, "email", None) or "")  # FAB lets users edit only their first and last name.
    profile = _read_keycloak_profile(user)
    if profile.get("email_verified") is not True:
        return ""
    return str(profile.get("email", ""))


def is_deactivated(user: Any) -> bool:
    """Return whether a user's FAB account is deactivated. Older FAB providers still accept their token."""
    return _find_fab_base_class(type(user)) is not None and getattr(user, "active", None) is False


def is_session_expired(user: Any) -> bool:
    """Return whether Keycloak no longer accepts the access token inside a user's valid Airflow token."""
    if type(user).__module__.startswith(_KEYCLOAK_MODULE_PREFIX):
        try:
            _fetch_keycloak_userinfo.__wrapped__(user.access_token)  # Bypass the cache.
        except Exception as error:
            return getattr(error, "response_code", None) == 401
    return False


def _read_keycloak_profile(user: Any) -> Mapping[str, Any]:
    if not type(user).__module__.startswith(_KEYCLOAK_MODULE_PREFIX):
        return {}
    try:
        profile = _fetch_keycloak_userinfo(user.access_token)
    except Exception as error:
        log.warning("Could not read the Keycloak profile of %s: %s", user.get_name(), error)
        return {}
    if profile.get("sub") != user.get_id():
        return {}
    return profile


@functools.lru_cache(maxsize=1024)
def _fetch_keycloak_userinfo(access_token: str) -> Mapping[str, Any]:
    """Ask Keycloak, because Airflow takes the token from a cookie without verifying its signature."""
    return dict(_get_auth_manager().get_keycloak_client().userinfo(access_token))


def load_active_user(user_id: str, name: str) -> Any:
    """Return the auth manager's user, as if they had just logged in.

    :returns: ``None`` if the auth manager cannot look users up, or the simple one does not list this user.
    :raises AccountNotFound: If the account does not exist or is deactivated.
    """
    if not has_user_directory():
        return _find_simple_auth_user([user_id, name])
    identifiers = [user_id]
    # An ID must not fall back to the name, which a new account may have taken.
    if not user_id.isdecimal() and not name.isdecimal():
        identifiers.append(name)
    user = _find_fab_user(identifiers)
    if user is not None and user.is_active:
        return user
    manager = _get_auth_manager()
    is_gone = _matches_assignees_by_id(manager) and not _may_register(manager, user_id)
    raise AccountNotFound(user_id, certain=user is not None or is_gone)


def _find_simple_auth_user(usernames: list[str]) -> Any:
    """Return the user for the first username that exists, or ``None``."""
    for username in usernames:
        for user in _list_simple_auth_users():
            if user.username == username:
                return user
    return None


def _find_fab_user(identifiers: list[str]) -> Any:
    """Return the user for the first ID, username or email address that exists, or ``None``."""
    candidates = users.load_users(identifiers)
    for identifier in identifiers:
        for user in candidates:
            if _identifies_account(identifier, Account.from_user(user)):
                return user
    return None


def find_accounts(names: Collection[str]) -> dict[str, Account]:
    """Map IDs, usernames and email addresses to their FAB accounts, whether active or not."""
    if not names or not has_user_directory():
        return {}
    candidates = _build_accounts(users.find_by_identifiers(names))
    accounts_by_name = {}
    for name in names:
        for candidate in candidates:
            if _identifies_account(name, candidate):
                accounts_by_name[name] = candidate
    return accounts_by_name


def find_shared_names(named_accounts: Collection[Account]) -> set[str]:
    """Return the IDs of those accounts whose full name also names another account."""
    if not named_accounts:
        return set()
    ids_by_name = defaultdict[str, set[str]](set)
    names = {account.full_name + ending for account in named_accounts for ending in ("", _NO_LAST_NAME)}
    for other in _build_accounts(users.find_by_full_names(names)):
        for name in (other.full_name, other.username, other.email):
            ids_by_name[name.lower()].add(other.id)
    return {account.id for account in named_accounts if ids_by_name[account.full_name.lower()] - {account.id}}


def is_created_after(user: Any, timestamp: datetime) -> bool:
    """Return whether a FAB account was created after *timestamp*, so that older records are not its own."""
    if not _find_fab_base_class(type(user)):
        return False
    created_on: datetime | None = getattr(user, "created_on", None)
    return created_on is not None and _is_after(created_on, timestamp)


class AccountCreation(NamedTuple):
    """When a FAB account was created. Together, the fields identify it even if its ID is reused."""

    id: str
    created_on: datetime | None

    def is_after(self, timestamp: datetime) -> bool:
        """Return whether the account was created after *timestamp*."""
        return self.created_on is not None and _is_after(self.created_on, timestamp)


def read_account_creations(names: Collection[str]) -> dict[str, AccountCreation]:
    """Map IDs, usernames and email addresses to the creation of their FAB accounts."""
    if not names or not has_user_directory():
        return {}
    candidates = [(Account(*row), created_on) for row, created_on in users.find_with_creation_times(names)]
    creations_by_name = {}
    for name in names:
        for candidate, created_on in candidates:
            if _identifies_account(name, candidate):
                creations_by_name[name] = AccountCreation(candidate.id, created_on)
    return creations_by_name


def _is_after(created_on: datetime, timestamp: datetime) -> bool:
    """FAB stores local time without a time zone. Links and MySQL have whole seconds."""
    return created_on.timestamp() > timestamp.timestamp() + 1


def has_self_registration() -> bool:
    """Return whether FAB's ``AUTH_USER_REGISTRATION`` is enabled."""
    return has_user_directory() and bool(read_fab_config(_get_auth_manager()).get("AUTH_USER_REGISTRATION"))


def first_login_creates_account() -> bool:
    """Return whether a user without a FAB account gets one by logging in."""
    return has_user_directory() and _registers_users(read_fab_config(_get_auth_manager()))


def _registers_users(config: Mapping[str, Any]) -> bool:
    # Managed services identify users in a proxy, and create their accounts in a custom security manager.
    is_managed = config.get("AUTH_TYPE") == _AUTH_REMOTE_USER and config.get("SECURITY_MANAGER_CLASS")
    return bool(
        config.get("AUTH_USER_REGISTRATION")
        or is_managed
        or settings.get_boolean("first_login_creates_account")
    )


def filter_active_users(manager: Any, names: Collection[str]) -> frozenset[str] | None:
    """Return the *names* of FAB users who can log in, or ``None`` for another auth manager."""
    if not _matches_assignees_by_id(manager):
        return None

    def match_names(*, active: bool) -> set[str]:
        candidates = _build_accounts(users.find_by_identifiers(names, active=active))
        return {
            name for name in names if any(_identifies_account(name, candidate) for candidate in candidates)
        }

    registrable_names = {name for name in names if _may_register(manager, name)}
    active_names = match_names(active=True)
    if registrable_names:
        active_names |= registrable_names - match_names(active=False)
    return frozenset(active_names)


def find_accounts_by_name(name: str, usernames: Collection[str]) -> list[Account]:
    """Return the accounts whose username or display name is *name*, and those with the given usernames."""
    if not has_user_directory():
        return [Account(username, username) for username in sorted(usernames)]
    return _build_accounts(users.find_by_name(name, usernames))


def search_accounts(text: str, limit: int) -> list[Account]:
    """Return active accounts whose username, display name or email address contains *text*."""
    if has_user_directory():
        return _build_accounts(users.search_users(text, limit))
    matches = [user for user in _list_simple_auth_users() if text.lower() in user.username.lower()]
    return [Account.from_user(user) for user in matches[:limit]]


def list_role_members(role: str) -> list[Account]:
    """Return the active accounts that have a FAB role, directly or through a group."""
    if not has_user_directory():
        return []
    return _build_accounts(users.find_by_role(role))


def find_roles_without_inbox() -> list[str]:
    """Return the FAB roles that may answer requests but cannot see the inbox in the navigation."""
    from airflow.api_fastapi.app import get_auth_manager_cls

    if not _find_fab_base_class(get_auth_manager_cls()):
        return []
    roles = users.read_permissions_by_role()
    answer_permission = ("can_edit", "HITL Detail")
    inbox_permission = ("can_read", "Plugins")
    return sorted(
        name
        for name, permissions in roles.items()
        if answer_permission in permissions and inbox_permission not in permissions
    )


def get_registration_role() -> str | None:
    """Return the FAB role that a first login grants, if logins create accounts. This works in the CLI."""
    from airflow.api_fastapi.app import get_auth_manager_cls

    if not _find_fab_base_class(get_auth_manager_cls()):
        return None
    manager = None
    with contextlib.suppress(RuntimeError):  # Only an API server has an auth manager.
        manager = _get_auth_manager()
    config = read_fab_config(manager)
    if not _registers_users(config):
        return None
    return config.get("AUTH_USER_REGISTRATION_ROLE")


def has_user_directory() -> bool:
    """Return whether all accounts can be searched."""
    return _find_fab_base_class(type(_get_auth_manager())) is not None


def is_keycloak() -> bool:
    """Return whether the auth manager is Keycloak's, whose user IDs cannot be looked up by name."""
    return any(
        base.__module__.startswith(_KEYCLOAK_MODULE_PREFIX) for base in type(_get_auth_manager()).__mro__
    )


def ignores_case() -> bool:
    """Return whether users can log in with their username in any case, as with FAB and Keycloak."""
    return has_user_directory() or is_keycloak()


def ignores_case_on_worker() -> bool:
    """Like :func:`ignores_case`, but from the name of the auth manager, which a worker cannot load."""
    path = settings.read_airflow_option("core", "auth_manager")
    return path.startswith((_FAB_MODULE_PREFIX, _KEYCLOAK_MODULE_PREFIX)) or path.endswith(_FAB_SUBCLASSES)


def records_editable_names() -> bool:
    """Return whether Airflow records users under a name that they can edit. This works on workers."""
    path = settings.read_airflow_option("core", "auth_manager")
    return HAS_DISPLAY_NAMES and ("fab" in path.lower() or path.endswith(_FAB_SUBCLASSES))


def _get_auth_manager() -> Any:
    from airflow.api_fastapi.app import get_auth_manager

    return get_auth_manager()


def _list_simple_auth_users() -> list[Any]:
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser
    from airflow.configuration import conf

    if not isinstance(_get_auth_manager(), SimpleAuthManager):
        return []
    if conf.getboolean("core", "simple_auth_manager_all_admins"):
        return []
    simple_users = []
    for user in _get_auth_manager().get_users():
        if isinstance(user, dict):  # Airflow 3.1 and 3.2
            simple_users.append(SimpleAuthManagerUser(**user))
        else:
            simple_users.append(user)
    return simple_users


def _find_fab_base_class(cls: type) -> type | None:
    return next((base for base in cls.__mro__ if base.__module__.startswith(_FAB_MODULE_PREFIX)), None)


def _matches_assignees_by_id(manager: Any) -> bool:
    """Return whether this is FAB with its default rule that assignees are user IDs."""
    fab_class = _find_fab_base_class(type(manager))
    method_name = "is_authorized_hitl_task"
    return fab_class is not None and getattr(type(manager), method_name, None) is getattr(
        fab_class, method_name, None
    )


def _may_register(manager: Any, name: str) -> bool:
    """Return whether a first login could create this account."""
    # Outside an API server, and with an older FAB provider, settings that are made in code are unknown.
    if "@" in name and getattr(manager, "flask_app", None) is None:
        return True
    return not name.isdecimal() and _registers_users(read_fab_config(manager))


def _identifies_account(name: str, candidate: Account) -> bool:
    """A number is always an ID, so that a numeric username cannot pose as another user."""
    if name.isdecimal():
        return name == candidate.id
    return name.lower() in (candidate.username.lower(), candidate.email.lower())


def _build_accounts(rows: list[users.UserRow]) -> list[Account]:
    return [Account(*row) for row in rows]
