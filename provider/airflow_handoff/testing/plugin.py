"""The pytest plugin: fixtures for Dags with people in them.

Loaded by every pytest in the environment, so it imports nothing but pytest; Airflow's in-process part starts
when a test first asks for a fixture.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from airflow_handoff.testing.human import Human

_STARTED = pytest.StashKey[float]()


@pytest.fixture(scope="session")
def handoff_airflow(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Airflow in this process, on a private SQLite database: starts once in a session.

    :returns: the folder of the database.
    """
    from airflow_handoff._airflow import inprocess

    began = time.perf_counter()
    folder = tmp_path_factory.mktemp("handoff-airflow")
    inprocess.use_private_database(folder)
    request.config.stash[_STARTED] = time.perf_counter() - began
    return str(folder)


@pytest.fixture
def human(handoff_airflow: str, request: pytest.FixtureRequest) -> Iterator[Human]:
    """The people of this test; see :class:`airflow_handoff.testing.human.Human`.

    When the test has passed, every answer that it announced must have been asked for.
    """
    from airflow_handoff.testing.human import Human

    people = Human()
    failed_before = request.session.testsfailed
    yield people
    if request.session.testsfailed == failed_before:
        people.check_all_asked()


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Say what starting Airflow has cost, apart from the tests."""
    seconds = config.stash.get(_STARTED, None)
    if seconds is not None:
        terminalreporter.write_line(f"handoff: Airflow in this process, started in {seconds:.1f} s")
