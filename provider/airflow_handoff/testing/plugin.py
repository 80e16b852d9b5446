"""The pytest fixtures.

pytest loads this module in every session, so Airflow is imported only when a test uses a fixture.
"""

from __future__ import annotations

import importlib
import os
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

from airflow_handoff.testing import inherited

if TYPE_CHECKING:
    from airflow_handoff.testing.human import Human

# This module must also load under pytest 6, which has no stash.
_startup_seconds: list[float] = []
_FINDINGS_SECTION = "handoff findings"
_WITHHELD_SECTION = "handoff withheld messages"
_ALLOW_OPTION = "handoff_allow_connections"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options that let notifiers use inherited connections."""
    parser.getgroup("handoff").addoption(
        "--handoff-allow-connection",
        action="append",
        default=[],
        dest=_ALLOW_OPTION,
        metavar="ID",
        help="Let the notifiers of requests send through this inherited connection. Repeatable.",
    )
    parser.addini(
        _ALLOW_OPTION, "The inherited connections that the notifiers of requests may use.", type="args"
    )


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Note the connections of the environment before ``conftest.py`` adds its own."""
    _record_inherited_connections(early_config)


def pytest_configure(config: pytest.Config) -> None:
    """Note them now if ``conftest.py`` has loaded this plugin."""
    _record_inherited_connections(config)


def _record_inherited_connections(config: pytest.Config) -> None:
    if inherited.RECORD_VARIABLE not in os.environ:  # A worker of pytest-xdist starts after conftest.py.
        os.environ[inherited.RECORD_VARIABLE] = inherited.fingerprint_connections()
        config.add_cleanup(_forget_inherited_connections)


def _forget_inherited_connections() -> None:
    os.environ.pop(inherited.RECORD_VARIABLE, None)


@pytest.fixture(scope="session")
def handoff_airflow(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Start Airflow and its API server in this process, with a temporary SQLite database.

    :returns: The directory of the database.
    """
    started_at = time.perf_counter()
    from airflow_handoff._airflow import inprocess

    folder = tmp_path_factory.mktemp("handoff-airflow")
    inprocess.start_airflow(folder)
    importlib.import_module("airflow_handoff.testing.human")
    _startup_seconds.append(time.perf_counter() - started_at)
    return str(folder)


@pytest.fixture
def human(handoff_airflow: str, request: pytest.FixtureRequest) -> Iterator[Human]:
    """Declare answers and run Dags; see :class:`airflow_handoff.testing.human.Human`.

    The test fails if a declared answer is not used.
    """
    from airflow_handoff.testing.human import Human

    responder = Human()
    outbox = responder.outbox
    outbox.allowed_connections.update(
        request.config.getoption(_ALLOW_OPTION), request.config.getini(_ALLOW_OPTION)
    )
    failed_before = request.session.testsfailed
    yield responder
    # Unlike a warning, a section of the report cannot fail the test. It also works with pytest-xdist.
    request.node.add_report_section("teardown", _FINDINGS_SECTION, "\n".join(map(str, responder.findings)))
    request.node.add_report_section("teardown", _WITHHELD_SECTION, "\n".join(outbox.withheld_connections))
    if request.session.testsfailed == failed_before:
        responder.check_all_asked()


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    """Report the findings of the Dags that were run, the withheld messages, and Airflow's startup time."""
    if findings := _list_section_lines(terminalreporter, _FINDINGS_SECTION):
        terminalreporter.section(_FINDINGS_SECTION, yellow=True)
        terminalreporter.write_line("\n".join(sorted(set(findings))))
    if conn_ids := _list_section_lines(terminalreporter, _WITHHELD_SECTION):
        terminalreporter.write_line(
            f"handoff: {inherited.describe_withheld(conn_ids)} To send them, use "
            "human.run(allow_connections=[ID]), --handoff-allow-connection=ID "
            f"or the ini option {_ALLOW_OPTION}."
        )
    while _startup_seconds:
        seconds = _startup_seconds.pop()
        terminalreporter.write_line(f"handoff: Airflow started in {seconds:.1f} s")


def _list_section_lines(terminalreporter: Any, name: str) -> list[str]:
    lines = []
    for reports in terminalreporter.stats.values():
        for report in reports:
            for title, text in getattr(report, "sections", ()):
                if name in title:
                    lines += text.splitlines()
    return lines
