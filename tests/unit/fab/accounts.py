"""Temporarily modify FAB accounts."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from airflow.providers.fab.auth_manager.models import Role, User
from airflow.utils.session import create_session
from sqlalchemy import select


def _user(session: Any, name: str) -> Any:
    return session.scalars(select(User).where(User.username == name)).unique().one()


@contextmanager
def deactivated(name: str) -> Iterator[None]:
    """An account that is not active."""
    with create_session() as session:
        _user(session, name).active = False
    try:
        yield
    finally:
        with create_session() as session:
            _user(session, name).active = True


@contextmanager
def demoted(name: str) -> Iterator[None]:
    """An account with the role Viewer: it may look, not answer."""
    with create_session() as session:
        user, viewer = _user(session, name), select(Role).where(Role.name == "Viewer")
        roles, user.roles = [one.id for one in user.roles], [session.scalars(viewer).unique().one()]
    try:
        yield
    finally:
        with create_session() as session:
            _user(session, name).roles = [session.get(Role, one) for one in roles]


@contextmanager
def deleted(name: str) -> Iterator[None]:
    """An account that is gone."""
    columns = ("id", "username", "first_name", "last_name", "email", "active")
    with create_session() as session:
        user = _user(session, name)
        facts, roles = {column: getattr(user, column) for column in columns}, [one.id for one in user.roles]
        session.delete(user)
    try:
        yield
    finally:
        with create_session() as session:
            session.add(User(**facts, roles=[session.get(Role, one) for one in roles]))
