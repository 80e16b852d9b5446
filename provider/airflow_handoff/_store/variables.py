"""Airflow's Variables, from a task and from the api-server."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

log = logging.getLogger(__name__)

_DESCRIPTION = "Kept by airflow-provider-handoff."


def of_task(name: str) -> str | None:
    """Read a Variable where a task runs; ``None`` where it is missing or cannot be read."""
    from airflow.sdk import Variable

    try:
        found = Variable.get(name, default=None)
    except Exception as error:
        log.warning("The Variable %s could not be read: %s", name, error)
        return None
    return found if isinstance(found, str) else None


def keep(name: str, value: str) -> None:
    """Write a Variable where a task runs."""
    from airflow.sdk import Variable

    try:
        Variable.set(name, value, description=_DESCRIPTION)
    except Exception as error:
        log.warning("The Variable %s could not be written: %s", name, error)


def change(name: str, changed: Callable[[str | None], str]) -> None:
    """Change a Variable in the api-server; two changes at once do not lose one.

    :param changed: from the value it has, or ``None``, to the one it gets.
    """
    from airflow.models.variable import Variable
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session(scoped=False) as session:
        row = session.scalar(select(Variable).where(Variable.key == name).with_for_update())
        value = changed(None if row is None else row.get_val())
        if row is None:
            session.add(Variable(key=name, val=value, description=_DESCRIPTION))  # type: ignore[no-untyped-call]
        else:
            row.set_val(value)


def stored(name: str) -> str | None:
    """Read a Variable in the api-server, from the database."""
    from airflow.models.variable import Variable
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session(scoped=False) as session:
        row = session.scalar(select(Variable).where(Variable.key == name))
        return None if row is None else row.get_val()


def may_change(user: Any, name: str) -> bool:
    """Say whether *user* may edit this Variable."""
    from airflow.api_fastapi.app import get_auth_manager
    from airflow.api_fastapi.auth.managers.models.resource_details import VariableDetails

    return bool(
        get_auth_manager().is_authorized_variable(method="PUT", details=VariableDetails(key=name), user=user)
    )


def audit(event: str, who: str, extra: str) -> None:
    """Add a line about no task to Airflow's audit log."""
    from airflow.models.log import Log
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        session.add(Log(event=event, owner=who, owner_display_name=who, extra=extra))


def remove(name: str) -> None:
    """Remove a Variable where a task runs."""
    from airflow.sdk import Variable

    try:
        Variable.delete(name)
    except Exception as error:
        log.warning("The Variable %s could not be removed: %s", name, error)


def forget(name: str) -> bool:
    """Remove a Variable in the api-server and say whether it was there."""
    from airflow.models.variable import Variable
    from airflow.utils.session import create_session
    from sqlalchemy import delete

    with create_session(scoped=False) as session:
        done: Any = session.execute(delete(Variable).where(Variable.key == name))
        return bool(done.rowcount)
