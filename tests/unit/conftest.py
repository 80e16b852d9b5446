"""Fixtures that unit tests share, or that isolate them from each other."""

from __future__ import annotations

import sys
from pathlib import Path

import hypothesis
import pytest
from scripts.environment import NEWEST

# Time limits fail at random on a busy machine.
hypothesis.settings.register_profile(
    "untimed",
    hypothesis.settings.default,
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("untimed")


def pytest_configure(config: pytest.Config) -> None:
    """In the pinned environment, a warning about this project's own code is an error."""
    if Path(sys.prefix).resolve().name == f".venv-{NEWEST}":
        config.addinivalue_line("filterwarnings", r"error:::(airflow_handoff|benchmarks|dev|scripts|tests)\.")


@pytest.fixture(autouse=True)
def reset_warnings() -> None:
    """Reset the warnings that are logged once per process."""
    settings = sys.modules.get("airflow_handoff.compat.settings")
    if settings is not None:
        settings._log_invalid_value.cache_clear()  # type: ignore[attr-defined]


@pytest.fixture(autouse=True)
def reset_bundle_configuration():
    """Airflow 3.4 reads the list of Dag bundles once per process, but tests configure their own."""
    manager = sys.modules.get("airflow.dag_processing.bundles.manager")
    if hasattr(manager, "_load_bundle_config_snapshot"):
        manager._load_bundle_config_snapshot.cache_clear()


@pytest.fixture
def driver():
    """Airflow's task runner with a double for the supervisor."""
    from dev.harness import mock_supervisor

    with mock_supervisor() as made:
        yield made
