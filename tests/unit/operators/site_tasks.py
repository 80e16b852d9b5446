"""Build and start a task with the settings of a site."""

from __future__ import annotations

import runpy
from pathlib import Path

from dev.harness import mock_supervisor

ROOT = Path(__file__).parents[3]
TASK_POLICY = runpy.run_path(ROOT / "example_dags" / "config" / "airflow_local_settings.py")["task_policy"]


def start(ask, conf=None):
    """Run a task until it suspends or ends, and return that with the messages that it has sent."""
    with mock_supervisor() as driver:
        return driver.start(ask, map_index=0 if ask.is_mapped else -1, conf=conf), driver.supervisor
