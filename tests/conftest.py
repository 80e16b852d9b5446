"""Settings and hooks for all tests."""

from __future__ import annotations

import gc
import os
import tempfile

import pytest

from tests.tools import require_tools

# Airflow's modules hold a million objects, which the default threshold would scan again and again.
gc.set_threshold(50_000)

# No test sees the caller's Airflow, and no two processes fill one home.
for _name in [name for name in os.environ if name.startswith("AIRFLOW_")]:
    del os.environ[_name]
_HOME = tempfile.TemporaryDirectory(prefix="handoff-airflow-")
os.environ["AIRFLOW_HOME"] = _HOME.name

#: The markers that all tests under a path get. A group builds its API server only once.
PATH_MARKERS = {
    "tests/inprocess/": pytest.mark.slow,
    "tests/integration/": pytest.mark.slow,
    "tests/model/": pytest.mark.slow,
    "tests/unit/compat/": pytest.mark.compat,
    "tests/unit/operators/test_standard_": pytest.mark.compat,
    "tests/unit/server/": pytest.mark.xdist_group("server"),
}


def pytest_itemcollected(item: pytest.Item) -> None:
    """Apply :data:`PATH_MARKERS`."""
    for prefix, marker in PATH_MARKERS.items():
        if item.nodeid.startswith(prefix):
            item.add_marker(marker)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Apply the marker ``needs``."""
    for mark in item.iter_markers("needs"):
        require_tools(*mark.args)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Print the seed that reproduces this order."""
    seed = getattr(config.option, "randomly_seed", None)
    if config.pluginmanager.hasplugin("randomly") and seed is not None:
        terminalreporter.line(f"in random order: repeat it with -p randomly --randomly-seed={seed}")
