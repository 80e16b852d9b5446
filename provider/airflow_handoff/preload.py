"""Preload Handoff when a Celery worker or the fork server of a scheduler imports this module."""

from __future__ import annotations

import airflow_handoff.server.plugin  # noqa: F401 - every task loads the plugins
from airflow_handoff._preloading import preload_requests

__all__: list[str] = []

preload_requests()
