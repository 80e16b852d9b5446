"""Fixtures that isolate unit tests from each other."""

from __future__ import annotations

import sys

import pytest


@pytest.fixture(autouse=True)
def reset_warnings() -> None:
    """Reset the warnings that are logged once per process."""
    settings = sys.modules.get("airflow_handoff.compat.settings")
    if settings is not None:
        settings._log_invalid_value.cache_clear()  # type: ignore[attr-defined]
