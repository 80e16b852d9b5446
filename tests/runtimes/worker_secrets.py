"""A secrets backend that only the workers of the system tests use."""

from __future__ import annotations

from typing import Any

from airflow.secrets.base_secrets import BaseSecretsBackend

_URI = "postgres://ada:worker-password@worker.example:5433/books?sslmode=require"


class WorkerSecrets(BaseSecretsBackend):
    """Has one Variable and one connection."""

    def get_variable(self, key: str, *_: Any, **__: Any) -> str | None:
        """Return the Variable."""
        return "worker" if key == "differential_worker" else None

    def get_conn_value(self, conn_id: str, *_: Any, **__: Any) -> str | None:
        """Return the connection."""
        return _URI if conn_id == "differential_worker" else None
