"""The pytest fixtures.

pytest loads this module in every session, so Airflow is imported only when a test uses a fixture.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from airflow_handoff.testing.human import Human

# This module must also load under pytest 6, which has no stash.
_startup_seconds: list[float] = []


@pytest.fixture(scope="session")
def handoff_airflow(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Start Airflow in this process with a temporary SQLite database.

    :returns: The directory of the database.
    """
    from airflow_handoff._airflow import inprocess

    started_at = time.perf_counter()
    folder = tmp_path_factory.mktemp("handoff-airflow")
    inprocess.use_private_database(folder)
    _startup_seconds.append(time.perf_counter() - started_at)
    return str(folder)


@pytest.fixture
def human(handoff_airflow: str, request: pytest.FixtureRequest) -> Iterator[Human]:
    """Declare answers and run Dags; see :class:`airflow_handoff.testing.human.Human`.

    The test fails if a declared answer is not used.
    """
    from airflow_handoff.testing.human import Human

    responder = Human()
    failed_before = request.session.testsfailed
    yield responder
    if request.session.testsfailed == failed_before:
        responder.check_all_asked()


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Report Airflow's startup time."""
    while _startup_seconds:
        seconds = _startup_seconds.pop()
        terminalreporter.write_line(f"handoff: Airflow started in {seconds:.1f} s")
