"""The Python client and CLI for human-in-the-loop requests.

They require the ``client`` extra (httpx and rich), but not Airflow.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from airflow_handoff.client.errors import RunInterrupted

if TYPE_CHECKING:
    from airflow_handoff.client.client import AsyncHandoffClient, HandoffClient

__all__ = ["AsyncHandoffClient", "HandoffClient", "RunInterrupted"]


def __getattr__(name: str) -> Any:
    # Import lazily, because `handoff --help` and the pre-commit hooks must work without httpx.
    if name in ("AsyncHandoffClient", "HandoffClient"):
        from airflow_handoff.client import client

        return getattr(client, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
