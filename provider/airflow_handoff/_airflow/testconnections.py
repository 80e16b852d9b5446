"""Restrict the connections that a task can look up to those of its test."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any
from unittest import mock

from airflow.sdk import Connection
from airflow.sdk.execution_time import supervisor
from airflow.secrets.base_secrets import BaseSecretsBackend
from airflow.secrets.environment_variables import EnvironmentVariablesBackend
from airflow.secrets.metastore import MetastoreBackend

_CONNECTION_FIELDS = ("conn_id", "conn_type", "host", "schema", "login", "password", "port", "extra")


class ConnectionWithheld(BaseException):
    """Stops a lookup. Airflow and the hooks would catch an ``Exception``, and try other credentials."""

    def __init__(self, conn_id: str) -> None:
        self.conn_id = conn_id


@dataclass
class _Guard(BaseSecretsBackend):
    """Comes before the other secrets *backends*, which are asked only for the *allowed* connections."""

    backends: list[Any]
    is_set_by_test: Callable[[str], bool]
    allowed: Collection[str]

    def get_connection(self, conn_id: str, team_name: str | None = None) -> Any:
        if self.is_set_by_test(conn_id):
            environment = next(
                backend for backend in self.backends if type(backend) is EnvironmentVariablesBackend
            )
            return environment.get_connection(conn_id)
        # Only the test can have written to the temporary database.
        if row := MetastoreBackend().get_connection(conn_id):
            return Connection(**{name: getattr(row, name) for name in _CONNECTION_FIELDS})
        if conn_id not in self.allowed:
            raise ConnectionWithheld(conn_id)
        return None

    def get_variable(self, key: str, team_name: str | None = None) -> None:
        return None


def guard_connections(
    is_set_by_test: Callable[[str], bool], allowed: Collection[str]
) -> contextlib.AbstractContextManager[object]:
    """Make a lookup raise :class:`ConnectionWithheld`, unless the test has set or *allowed* the connection.

    :param is_set_by_test: Returns whether the environment variable of a connection is the test's own.
    """
    load_backends = supervisor.ensure_secrets_backend_loaded

    def load_with_guard() -> list[Any]:
        backends = load_backends()
        return [_Guard(backends, is_set_by_test, allowed), *backends]

    return mock.patch.object(supervisor, "ensure_secrets_backend_loaded", load_with_guard)
