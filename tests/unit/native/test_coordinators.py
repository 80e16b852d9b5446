"""Test Handoff's coordinators together with Airflow's."""

from __future__ import annotations

import importlib

import pytest

from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_NATIVE_DAGS

pytestmark = pytest.mark.compat


@pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
def test_import_after_airflow_coordinators() -> None:
    """Handoff's class extends Airflow's on versions that parse native Dags."""
    airflows = importlib.import_module("airflow.sdk.coordinators.executable.coordinator")
    ours = importlib.import_module("airflow_handoff.coordinators")
    assert issubclass(ours.ExecutableCoordinator, airflows.ExecutableCoordinator) is HAS_NATIVE_DAGS
