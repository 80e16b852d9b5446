"""Settings and hooks for all tests."""

from __future__ import annotations

import functools
import gc
import os
import sys
import tempfile

import pytest

from airflow_handoff.compat import versions
from tests.tools import require_tools

# Airflow's modules hold a million objects, which the default threshold would scan again and again.
gc.set_threshold(50_000)

# Cargo builds the SDK several times, and Go builds its standard library once for each setting.
os.environ.setdefault("CARGO_PROFILE_DEV_DEBUG", "false")
os.environ.setdefault("CARGO_INCREMENTAL", "0")
os.environ.setdefault("CGO_ENABLED", "0")

# No test sees the caller's Airflow, and no two processes fill one home.
for _name in [name for name in os.environ if name.startswith("AIRFLOW_")]:
    del os.environ[_name]
_HOME = tempfile.TemporaryDirectory(prefix="handoff-airflow-")
os.environ["AIRFLOW_HOME"] = _HOME.name
if versions.IS_UNTESTED:  # For `make test-newest`.
    os.environ["AIRFLOW__HANDOFF__UNTESTED_AIRFLOW"] = "{}.{}".format(*versions.get_airflow_version())

#: The markers that all tests under a path get. A group builds its API server only once.
PATH_MARKERS = {
    "tests/inprocess/": pytest.mark.slow,
    "tests/integration/": pytest.mark.slow,
    "tests/model/": pytest.mark.slow,
    "tests/unit/compat/": pytest.mark.compat,
    "tests/unit/operators/test_standard_": pytest.mark.compat,
    "tests/unit/server/": pytest.mark.xdist_group("server"),
}
#: The tests that depend on the Airflow version, and one journey through each other feature.
VERSIONED_PATHS = (
    "tests/inprocess/test_human.py",
    "tests/inprocess/test_runtime.py",
    "tests/inprocess/test_telemetry.py",
    "tests/model/answers/test_callback_tasks.py::test_early_callback_is_delivered",
    "tests/model/generated/test_histories.py",
    "tests/model/pages/test_list_queries.py",
    "tests/model/answers/test_once.py",
    "tests/model/guards/test_partial_clears.py",
    "tests/model/guards/test_protected_records.py",
    "tests/model/answers/test_recovery.py",
    "tests/model/guards/test_refusals.py",
    "tests/model/access/test_requester.py",
    "tests/model/messages/test_slack.py::test_messages_follow_the_vote",
    "tests/model/answers/test_stale_tabs.py",
    "tests/model/guards/test_start_check.py",
    "tests/model/answers/test_withdrawal.py",
    "tests/model/answers/test_woken_tasks.py",
    "tests/unit/coordinators/",
    "tests/unit/airflow/test_dagfiles.py",
    "tests/unit/arguments/",
    "tests/unit/hitl/presentation/test_next_steps.py",
    "tests/unit/hitl/guards/",
    "tests/unit/kinds/",
    "tests/unit/native/",
    "tests/unit/request/",
    "tests/unit/results/test_corrections.py",
    "tests/unit/results/test_held.py",
    "tests/unit/results/test_models.py",
    "tests/unit/results/test_once.py",
    "tests/unit/store/test_cache.py",
    "tests/unit/store/test_sql.py",
    "tests/unit/supervisor/",
    "tests/unit/test_preload.py",
    "tests/unit/testing/",
    "tests/unit/checks/",
    "tests/unit/operators/",
    "tests/unit/server/",
    "tests/unit/doctor/test_examination.py",
    "tests/unit/triggers/",
)
#: The tests of SQL that differs between databases: locks, clocks, searches and size limits.
SQL_PATHS = (
    "tests/model/answers/test_answer_order.py",
    "tests/model/operations/test_database_limits.py",
    "tests/model/records/test_export_rows.py",
    "tests/model/results/test_file_parts.py",
    "tests/model/records/test_history.py",
    "tests/model/pages/test_list_queries.py",
    "tests/model/pages/test_origins.py",
    "tests/model/access/test_requester.py",
    "tests/model/answers/test_reservations.py",
    "tests/model/answers/test_woken_tasks.py::test_answer_keeps_a_queued_task",
)


def pytest_configure(config: pytest.Config) -> None:
    """Run only the quick tests if none are selected, because the others need more tools and environments."""
    has_paths = config.args_source is not pytest.Config.ArgsSource.TESTPATHS
    if not (has_paths or config.option.markexpr or config.option.keyword):
        config.option.markexpr = "not slow and not full"


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers that follow from a test's path."""
    if item.nodeid.startswith(VERSIONED_PATHS):
        item.add_marker(pytest.mark.versioned)
    if item.nodeid.startswith(SQL_PATHS):
        item.add_marker(pytest.mark.sql)
    for prefix, marker in PATH_MARKERS.items():
        if item.nodeid.startswith(prefix):
            item.add_marker(marker)


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning the imported modules, as pytest makes it do at the end."""
    gc.freeze()


def cache_field_validator() -> None:
    """Airflow's task runner builds the same validator for each template field, which doubles its time."""
    task_runner = sys.modules.get("airflow.sdk.execution_time.task_runner")
    if task_runner is not None and isinstance(task_runner.TypeAdapter, type):
        task_runner.TypeAdapter = functools.cache(task_runner.TypeAdapter)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Speed up the task runner, and apply the marker ``needs``."""
    cache_field_validator()
    for mark in item.iter_markers("needs"):
        require_tools(*mark.args)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    """Print the seed that reproduces this order."""
    seed = getattr(config.option, "randomly_seed", None)
    if config.pluginmanager.hasplugin("randomly") and seed is not None:
        terminalreporter.line(f"in random order: repeat it with -p randomly --randomly-seed={seed}")
