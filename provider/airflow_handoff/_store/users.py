"""Query the users and roles of the FAB auth manager, bypassing its 30-second cache."""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable, Collection
from datetime import datetime
from typing import Any

from airflow_handoff._store.sql import fetch_rows, open_read_session

#: The ID, username, full name and email address of a user.
UserRow = tuple[str, ...]
#: The largest user ID. PostgreSQL fails on a comparison with a larger number.
_MAX_ID = 2**31 - 1


def load_users(names: Collection[str]) -> list[Any]:
    """Return FAB's user objects, with their permissions, for IDs, usernames or email addresses."""
    from sqlalchemy import select

    with open_read_session() as session:
        users = list(
            session.scalars(select(_import_fab_models().User).where(_match_identifiers(names))).unique()
        )
        for user in users:
            _ = user.perms  # Load them while the session is open.
        return users


def find_by_identifiers(names: Collection[str], *, active: bool | None = None) -> list[UserRow]:
    """Find users by ID, username or email address, optionally only active or only deactivated ones."""
    condition = _match_identifiers(names)
    if active is not None:
        condition &= _import_fab_models().User.active == active
    return _fetch_user_rows(condition)


def find_with_creation_times(names: Collection[str]) -> list[tuple[UserRow, datetime | None]]:
    """Find users by ID, username or email address, each with the time at which the account was created."""
    from sqlalchemy import select

    User = _import_fab_models().User
    query = select(User.id, User.username, _select_full_name(), User.email, User.created_on)
    return [
        (tuple(map(str, row)), created_at)
        for *row, created_at in fetch_rows(query.where(_match_identifiers(names)))
    ]


def find_by_name(name: str, usernames: Collection[str]) -> list[UserRow]:
    """Find the users whose username or full name is *name*, and those with the given usernames."""
    return _fetch_user_rows(
        _import_fab_models().User.username.in_([name, *usernames]) | (_select_full_name() == name)
    )


def find_by_full_names(names: Collection[str]) -> list[UserRow]:
    """Find the users whose full name, username or email address is one of *names*, in any case."""
    from sqlalchemy import func

    User = _import_fab_models().User
    lowercase_names = [name.lower() for name in names]
    # SQLite changes the case of ASCII letters only.
    condition = _select_full_name().in_(list(names))
    for column in (_select_full_name(), User.username, User.email):
        condition |= func.lower(column).in_(lowercase_names)
    return _fetch_user_rows(condition)


def search_users(text: str, limit: int) -> list[UserRow]:
    """Find active users whose username, full name or email address contains *text*."""
    from sqlalchemy import func

    User = _import_fab_models().User
    searchable_text = func.lower(User.username + " " + _select_full_name() + " " + User.email)
    return _fetch_user_rows(User.active & searchable_text.contains(text.lower(), autoescape=True), limit)


def find_by_role(role: str) -> list[UserRow]:
    """Find the active users who have a role, directly or through a group."""
    User = _import_fab_models().User
    through_group = _import_fab_models().Group.roles.any(name=role)
    return _fetch_user_rows(User.active & (User.roles.any(name=role) | User.groups.any(through_group)))


def read_permissions_by_role() -> dict[str, set[tuple[str, str]]]:
    """Return the actions and resources of each role that an active user has."""
    from sqlalchemy import select

    models = _import_fab_models()
    return _read_permissions(select(models.Role).join(models.User.roles).where(models.User.active))


def read_role_permissions(role: str) -> set[tuple[str, str]]:
    """Return the actions and resources of a role, even if no user has it."""
    from sqlalchemy import select

    Role = _import_fab_models().Role
    return set().union(*_read_permissions(select(Role).where(Role.name == role)).values())


def _read_permissions(role_query: Any) -> dict[str, set[tuple[str, str]]]:
    with open_read_session() as session:
        return {
            role.name: {(permission.action.name, permission.resource.name) for permission in role.permissions}
            for role in session.scalars(role_query).unique()
        }


def listen_for_user_changes(
    on_created: Callable[[list[str]], None], on_deleted: Callable[[list[str]], None]
) -> None:
    """Report the username and email address of each user whose creation or deletion this process commits."""
    from sqlalchemy import event
    from sqlalchemy.orm import object_session

    def call_after_commit(
        callback: Callable[[list[str]], None], _mapper: object, _connection: object, user: Any
    ) -> None:
        names = [user.username, user.email]
        event.listen(object_session(user), "after_commit", lambda _session: callback(names), once=True)

    user_model = _import_fab_models().User
    event.listen(user_model, "after_insert", functools.partial(call_after_commit, on_created))
    event.listen(user_model, "before_delete", functools.partial(call_after_commit, on_deleted))


def _import_fab_models() -> Any:
    return importlib.import_module("airflow.providers.fab.auth_manager.models")


def _match_identifiers(names: Collection[str]) -> Any:
    from sqlalchemy import func

    User = _import_fab_models().User
    ids = [min(int(name), _MAX_ID) for name in names if name.isdecimal()]
    emails = [name.lower() for name in names if "@" in name]
    # SQLite changes the case of ASCII letters only.
    by_name = User.username.in_(list(names)) | func.lower(User.username).in_([name.lower() for name in names])
    return User.id.in_(ids) | by_name | func.lower(User.email).in_(emails)


def _select_full_name() -> Any:
    from sqlalchemy import func

    return func.trim(_import_fab_models().User.first_name + " " + _import_fab_models().User.last_name)


def _fetch_user_rows(condition: Any, limit: int | None = None) -> list[UserRow]:
    from sqlalchemy import select

    User = _import_fab_models().User
    query = select(User.id, User.username, _select_full_name(), User.email).where(condition)
    return [tuple(map(str, row)) for row in fetch_rows(query.order_by(User.username).limit(limit))]
