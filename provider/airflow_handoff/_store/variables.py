"""Read and write Airflow Variables from a task or from the API server."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from airflow_handoff._store.sql import borrow_session
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow.models.log import Log
    from sqlalchemy.orm import Session

log = logging.getLogger(__name__)

_DESCRIPTION = "Managed by airflow-provider-handoff."
_MAX_UPDATE_ATTEMPTS = 8


class UnreadableVariable(HandoffError):
    """Raised when a Variable exists but cannot be decrypted."""


def read_in_task(name: str) -> str | None:
    """Read a Variable in a task. Return ``None`` if it is missing or unreadable."""
    from airflow.sdk import Variable

    try:
        value = Variable.get(name, default=None)
    except Exception as error:
        log.warning("Could not read Variable %s: %s", name, error)
        return None
    return value if isinstance(value, str) else None


def set_in_task(name: str, value: str) -> None:
    """Write a Variable in a task. Errors are logged."""
    from airflow.sdk import Variable

    try:
        Variable.set(name, value, description=_DESCRIPTION)
    except Exception as error:
        log.warning("Could not write Variable %s: %s", name, error)


def delete_in_task(name: str) -> None:
    """Delete a Variable in a task. Errors are logged."""
    from airflow.sdk import Variable

    try:
        Variable.delete(name)
    except Exception as error:
        log.warning("Could not delete Variable %s: %s", name, error)


def read_from_database(name: str) -> str | None:
    """Read a Variable from the database. Return ``None`` only if it does not exist.

    :raises UnreadableVariable: If it cannot be decrypted.
    """
    from airflow.models.variable import Variable
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session(scoped=False) as session:
        return _decrypt_value(session.scalar(select(Variable).where(Variable.key == name)))


def read_from_secrets_backends(name: str) -> str | None:
    """Read a Variable in the API server from all configured sources, as a task would."""
    from airflow.models.variable import Variable

    value: str | None = Variable.get_variable_from_secrets(name)
    return value


def list_other_backends_with(name: str) -> list[str]:
    """Return the class names of the secrets backends that have a Variable, except the metadata database."""
    from airflow.configuration import ensure_secrets_loaded
    from airflow.secrets.metastore import MetastoreBackend

    backend_names = []
    for backend in ensure_secrets_loaded():
        try:
            if not isinstance(backend, MetastoreBackend) and backend.get_variable(key=name) is not None:
                backend_names.append(type(backend).__name__)
        except Exception as error:
            log.warning("Could not read Variable %s from %s: %s", name, type(backend).__name__, error)
    return backend_names


def update_variable(
    name: str,
    compute_value: Callable[[str | None], str],
    audit_entry: Log | None = None,
    *,
    dag_id: str | None = None,
) -> None:
    """Update or create a Variable atomically.

    :param compute_value: Maps the current value, or ``None``, to the new one. It may be called repeatedly.
    :param audit_entry: An audit log entry for the same transaction.
    :param dag_id: The Dag whose team owns a new Variable.
    :raises UnreadableVariable: If the current value cannot be decrypted.
    """
    from airflow.utils.session import create_session
    from sqlalchemy.exc import IntegrityError, OperationalError

    for attempt in range(1, _MAX_UPDATE_ATTEMPTS + 1):
        try:
            with create_session(scoped=False) as session:
                _update_in_session(session, name, compute_value, dag_id)
                if audit_entry is not None:
                    session.add(audit_entry)
            return
        except (IntegrityError, OperationalError):
            # Another request created the Variable first. MySQL reports that as a deadlock.
            if attempt == _MAX_UPDATE_ATTEMPTS:
                raise


def _update_in_session(
    session: Session, name: str, compute_value: Callable[[str | None], str], dag_id: str | None
) -> None:
    from airflow.models.dag import DagModel
    from airflow.models.variable import Variable
    from sqlalchemy import select, update

    # SQLite ignores FOR UPDATE, so lock with an update that changes nothing.
    session.execute(update(Variable).where(Variable.key == name).values(key=name))
    row = session.scalar(select(Variable).where(Variable.key == name).with_for_update())
    value = compute_value(_decrypt_value(row))
    if row is None:
        row = Variable(key=name, val=value, description=_DESCRIPTION)  # type: ignore[no-untyped-call]
        if dag_id is not None:
            row.team_name = DagModel.get_team_name(dag_id, session=session)
        session.add(row)
    else:
        row.set_val(value)  # type: ignore[no-untyped-call]
    session.flush()


class VariableSnapshot:
    """A Variable as one transaction has read it. Unlike :func:`update_variable`, reading takes no lock."""

    def __init__(self, session: Session, name: str) -> None:
        from airflow.models.variable import Variable
        from sqlalchemy import select

        self._session = session
        self._name = name
        self._row: Any = session.scalar(select(Variable).where(Variable.key == name))
        #: ``None`` if the Variable does not exist or cannot be decrypted.
        self.value: str | None = None if self._row is None else self._row.get_val()  # type: ignore[no-untyped-call]

    def replace_if_unchanged(self, value: str) -> bool:
        """Write *value* and return ``True``, unless another transaction has written the Variable first."""
        from airflow.models.variable import Variable
        from sqlalchemy import update

        new_row: Any = Variable(key=self._name, val=value, description=_DESCRIPTION)  # type: ignore[no-untyped-call]
        if self._row is None:
            return self._insert_row(new_row)
        table = new_row.__table__
        statement = update(table).where(table.c.id == self._row.id, table.c.val == self._row._val)
        statement = statement.values(val=new_row._val, is_encrypted=new_row.is_encrypted)
        return self._session.connection().execute(statement).rowcount == 1

    def _insert_row(self, row: Any) -> bool:
        from sqlalchemy.exc import IntegrityError

        self._session.add(row)
        try:
            self._session.flush()
        except IntegrityError:
            self._session.rollback()
            return False
        return True


@contextlib.contextmanager
def open_snapshot(name: str) -> Iterator[VariableSnapshot]:
    """Read a Variable in a new transaction, which is committed at the end of the context."""
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session, borrow_session(session):
        yield VariableSnapshot(session, name)


def _decrypt_value(row: Any) -> str | None:
    if row is None:
        return None
    # Airflow logs a decryption error and returns None, as if the Variable did not exist.
    if (value := row.get_val()) is None:
        raise UnreadableVariable(
            f"Variable {row.key} cannot be decrypted. Add the previous key to [core] fernet_key and run "
            "`airflow rotate-fernet-key`."
        )
    return str(value)
