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
_FINDINGS_SECTION = "handoff findings"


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
    # Unlike a warning, a section of the report cannot fail the test. It also works with pytest-xdist.
    request.node.add_report_section("teardown", _FINDINGS_SECTION, "\n".join(map(str, responder.findings)))
    if request.session.testsfailed == failed_before:
        responder.check_all_asked()


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Report the findings of the Dags that were run, and Airflow's startup time."""
    findings: set[str] = set()
    for reports in terminalreporter.stats.values():
        for report in reports:
            for title, text in getattr(report, "sections", ()):
                if _FINDINGS_SECTION in title:
                    findings.update(text.splitlines())
    if findings:
        terminalreporter.section(_FINDINGS_SECTION, yellow=True)
        terminalreporter.write_line("\n".join(sorted(findings)))
    while _startup_seconds:
        seconds = _startup_seconds.pop()
        terminalreporter.write_line(f"handoff: Airflow started in {seconds:.1f} s")
