"""Query the users and roles of the FAB auth manager, bypassing its 30-second cache."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Collection
from datetime import datetime
from typing import Any

from airflow_handoff._store.sql import fetch, reading

#: The ID, username, full name and email address of a user.
UserRow = tuple[str, ...]
#: The largest user ID. PostgreSQL fails on a comparison with a larger number.
_MAX_ID = 2**31 - 1


def load(names: Collection[str]) -> list[Any]:
    """Return FAB's user objects, with their permissions, for IDs, usernames or email addresses."""
    from sqlalchemy import select

    with reading() as session:
        users = list(session.scalars(select(_models().User).where(_identified_by(names))).unique())
        for user in users:
            _ = user.perms  # Load them while the session is open.
        return users


def identified_by(names: Collection[str], *, active: bool | None = None) -> list[UserRow]:
    """Find users by ID, username or email address, optionally only active or only deactivated ones."""
    condition = _identified_by(names)
    if active is not None:
        condition &= _models().User.active == active
    return _rows(condition)


def created_on(names: Collection[str]) -> list[tuple[UserRow, datetime | None]]:
    """Find users by ID, username or email address, each with the time at which the account was created."""
    from sqlalchemy import select

    User = _models().User
    query = select(User.id, User.username, _full_name(), User.email, User.created_on)
    return [
        (tuple(map(str, row)), created_at) for *row, created_at in fetch(query.where(_identified_by(names)))
    ]


def called(name: str, usernames: Collection[str]) -> list[UserRow]:
    """Find the users whose username or full name is *name*, and those with the given usernames."""
    return _rows(_models().User.username.in_([name, *usernames]) | (_full_name() == name))


def search(text: str, limit: int) -> list[UserRow]:
    """Find active users whose username, full name or email address contains *text*."""
    from sqlalchemy import func

    User = _models().User
    searchable_text = func.lower(User.username + " " + _full_name() + " " + User.email)
    return _rows(User.active & searchable_text.contains(text.lower(), autoescape=True), limit)


def with_role(role: str) -> list[UserRow]:
    """Find the active users who have a role, directly or through a group."""
    User = _models().User
    through_group = _models().Group.roles.any(name=role)
    return _rows(User.active & (User.roles.any(name=role) | User.groups.any(through_group)))


def permissions_by_role() -> dict[str, set[tuple[str, str]]]:
    """Return the actions and resources of each role that an active user has."""
    from sqlalchemy import select

    models = _models()
    roles_in_use = select(models.Role).join(models.User.roles).where(models.User.active)
    with reading() as session:
        return {
            role.name: {(permission.action.name, permission.resource.name) for permission in role.permissions}
            for role in session.scalars(roles_in_use).unique()
        }


def permissions_of(role: str) -> set[tuple[str, str]]:
    """Return the actions and resources of a role, even if no user has it."""
    from sqlalchemy import select

    Role = _models().Role
    with reading() as session:
        roles = session.scalars(select(Role).where(Role.name == role)).unique()
        return {
            (permission.action.name, permission.resource.name)
            for role_row in roles
            for permission in role_row.permissions
        }


def watch_creations(on_created: Callable[[list[str]], None]) -> None:
    """Call *on_created* with the username and email address of each user that this process has committed."""
    from sqlalchemy import event
    from sqlalchemy.orm import object_session

    def call_after_commit(_mapper: object, _connection: object, user: Any) -> None:
        names = [user.username, user.email]
        event.listen(object_session(user), "after_commit", lambda _session: on_created(names), once=True)

    event.listen(_models().User, "after_insert", call_after_commit)


def _models() -> Any:
    return importlib.import_module("airflow.providers.fab.auth_manager.models")


def _identified_by(names: Collection[str]) -> Any:
    from sqlalchemy import func

    User = _models().User
    ids = [min(int(name), _MAX_ID) for name in names if name.isdecimal()]
    emails = [name.lower() for name in names if "@" in name]
    # SQLite changes the case of ASCII letters only.
    by_name = User.username.in_(list(names)) | func.lower(User.username).in_([name.lower() for name in names])
    return User.id.in_(ids) | by_name | func.lower(User.email).in_(emails)


def _full_name() -> Any:
    from sqlalchemy import func

    return func.trim(_models().User.first_name + " " + _models().User.last_name)


def _rows(condition: Any, limit: int | None = None) -> list[UserRow]:
    from sqlalchemy import select

    User = _models().User
    query = select(User.id, User.username, _full_name(), User.email).where(condition)
    return [tuple(map(str, row)) for row in fetch(query.order_by(User.username).limit(limit))]
