"""The API server's Slack credentials."""

from __future__ import annotations

import functools
from typing import Any


@functools.cache
def get_signing_secret() -> str:
    """Return the app's signing secret. It is cached, so anonymous requests cannot run a secret's command."""
    from airflow.configuration import conf

    return str(conf.get("handoff", "slack_signing_secret", fallback="") or "")


def get_client_and_workspaces() -> tuple[Any, frozenset[str]]:
    """Return a ``WebClient`` for ``[handoff] slack_conn_id`` and the workspace or organization of its app."""
    from airflow.configuration import conf
    from airflow.models.connection import Connection

    conn_id = conf.get("handoff", "slack_conn_id", fallback="slack_api_default")
    connection = Connection.get_connection_from_secrets(conn_id)
    extra = connection.extra_dejson
    return _authenticate_client(connection.password, extra.get("base_url"), extra.get("proxy"))


@functools.lru_cache(maxsize=1)
def _authenticate_client(token: str, base_url: str | None, proxy: str | None) -> tuple[Any, frozenset[str]]:
    from slack_sdk import WebClient

    client = WebClient(token, base_url=base_url or WebClient.BASE_URL, proxy=proxy or None, timeout=10)
    identity = client.auth_test()
    workspace_ids = [identity.get("team_id")]
    if identity.get("is_enterprise_install"):
        workspace_ids.append(identity.get("enterprise_id"))
    return client, frozenset(workspace_id for workspace_id in workspace_ids if workspace_id)
