"""Share one Airflow per version, and trigger the runs of all selected tests together.

A test declares its Dag run with ``@pytest.mark.run("expense_approval", conf={"amount": 7})`` and receives it
as the fixture ``run``, or several of them in source order as ``runs``. All runs are triggered before the
first test, so they start in parallel.

By default, a test starts when its run has finished, or is suspended with nothing else running.
``until={"task": "state"}`` waits for those states instead, and ``until={}`` does not wait. ``build=`` is a
function that builds the run's program, and ``writes=`` one that creates the Dag itself. ``prepare=`` is
called with the stack before the run is triggered. ``run_id=`` replaces the long generated ID.

On PostgreSQL, tests that use only ``run`` or ``runs`` execute concurrently unless they are marked ``alone``;
see :mod:`tests.system.together`.

Select the deployment with ``HANDOFF_VERSIONS``, ``HANDOFF_DATABASE`` (``sqlite``, ``postgresql``) and
``HANDOFF_EXECUTOR`` (``LocalExecutor``, ``CeleryExecutor``).
"""

from __future__ import annotations

import gc
import hashlib
import inspect
import json
import os
import re
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from dev.rest import StackError, TaskKey
from dev.services import has_tool
from dev.slack_workspace import SIGNING_SECRET
from dev.stack import NEWEST, ROOT, VERSIONS, Stack
from scripts.environment import OLDEST

from tests.collector import Collector, collecting
from tests.system import languages
from tests.system.coordinator_settings import COORDINATOR_ENV, PROGRAMS, QUEUES
from tests.system.keys import LINK_KEY
from tests.system.languages import available
from tests.system.together import Together, takes_part

# The components start faster with the threshold that tests/conftest.py sets for this process.
Stack.gc_threshold = gc.get_threshold()[0]

#: The resume delay in seconds. The API server delays earlier answers.
SETTLE = 9.0
#: How many tests of a campaign run at the same time, by its database.
AT_ONCE = {"sqlite": 1, "postgresql": 6}
DAGS = (ROOT / "tests" / "system" / "dags", ROOT / "example_dags")
#: Group and role members for a resolver, provided as a Variable.
PEOPLE = {"group:finance": ["alice"], "role:auditor": [{"id": "bob", "name": "bob"}]}
#: Production-like settings that apply to every test.
SETTINGS: dict[str, str] = {
    **COORDINATOR_ENV,
    "TZ": "Asia/Kolkata",
    "AIRFLOW__CORE__DEFAULT_TIMEZONE": "America/New_York",
    "AIRFLOW__CORE__COMPRESS_SERIALIZED_DAGS": "True",
    # Values over 100 bytes are stored in files that only tasks read.
    "AIRFLOW__CORE__XCOM_BACKEND": "airflow.providers.common.io.xcom.backend.XComObjectStorageBackend",
    "AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_THRESHOLD": "100",
    "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
    "AIRFLOW__HANDOFF__SLACK_SIGNING_SECRET": SIGNING_SECRET,
    # The default is 1 s, and each loop examines about 100 mostly waiting runs.
    "AIRFLOW__SCHEDULER__SCHEDULER_IDLE_SLEEP_TIME": "2",
    "HANDOFF_TEST_MANY": "8",
    "AIRFLOW_VAR_POLICY_PEOPLE": json.dumps(PEOPLE),
    # Secrets that programs read and print in test_runtime and test_sdks.
    "AIRFLOW_CONN_SDKS_DB": json.dumps(
        {
            "conn_type": "postgres",
            "host": "db.example",
            "password": "correct-horse-battery",
            "extra": {"a": 1},
        }
    ),
    "AIRFLOW_CONN_RUNTIME_VALUES_DB": "postgres://ada:correct-horse-battery@db.example/app",
    "AIRFLOW_VAR_RUNTIME_VALUES_API_KEY": "staple-of-the-key",
}


def selected_versions() -> list[str]:
    """Return the versions to test, from ``HANDOFF_VERSIONS`` (a comma list) or all."""
    named = os.environ.get("HANDOFF_VERSIONS", "")
    return [v.strip() for v in named.split(",") if v.strip()] or list(VERSIONS)


def database() -> str:
    """Return the database from ``HANDOFF_DATABASE``, or SQLite if it is unavailable."""
    wanted = os.environ.get("HANDOFF_DATABASE") or "sqlite"
    missing = wanted == "postgresql" and not has_tool(wanted)
    return "sqlite" if missing and os.environ.get("CI") != "true" else wanted


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    """Register ``--record-features``."""
    pluginmanager.import_plugin("tests.system.recorder")


def pytest_configure(config: pytest.Config) -> None:
    """Stop the stacks cleanly on Ctrl+C and SIGTERM."""

    def interrupt(number: int, frame: object) -> None:
        raise KeyboardInterrupt

    # SIGINT too: a shell that starts us in the background has it ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupt)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run a test that uses an Airflow once per version; that of an older one gets the mark ``older``."""
    if not {"stack", "airflow_version"} & set(metafunc.fixturenames):
        return
    versions = [
        pytest.param(version, marks=() if version == NEWEST else pytest.mark.older)
        for version in selected_versions()
    ]
    metafunc.parametrize("airflow_version", versions, scope="session")


def pytest_itemcollected(item: pytest.Item) -> None:
    """Add the markers by which the Makefile selects tests."""
    markers = {mark.name for mark in item.iter_markers()}
    if "stack" in getattr(item, "fixturenames", ()):
        item.add_marker(pytest.mark.shared)
        if "full" not in markers:
            item.add_marker(pytest.mark.portable)
    versions_in_ci = {None, NEWEST, OLDEST} if "compat" in markers else {None, NEWEST}
    if "journey" in markers and version_of(item) in versions_in_ci:
        item.add_marker(pytest.mark.slow)
    elif "smoke" not in markers:
        item.add_marker(pytest.mark.full)


def version_of(item: pytest.Item) -> str | None:
    """Return the Airflow version that a test runs on, or ``None`` for one that uses none."""
    callspec = getattr(item, "callspec", None)
    return callspec.params.get("airflow_version") if callspec else None


def fits(item: pytest.Item) -> bool:
    """Return whether a test applies to its Airflow version and database."""
    version = version_of(item)
    since, only_on = item.get_closest_marker("since"), item.get_closest_marker("database")
    old = version and since and VERSIONS.index(version) < VERSIONS.index(since.args[0])
    return not old and (only_on is None or only_on.args[0] == database())


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Order the tests so that only one Airflow runs at a time.

    Tests with their own deployment come first. Within a campaign, tests marked ``alone`` come last, because
    they may kill a scheduler and lose its unsent traces.
    """
    here = [item for item in items if Path(__file__).parent in item.path.parents]
    for item in here:
        item.add_marker(pytest.mark.system)
    if unfit := [item for item in here if not fits(item)]:
        config.hook.pytest_deselected(items=unfit)
        items[:] = [item for item in items if item not in unfit]

    def place(item: pytest.Item) -> tuple[Any, ...]:
        shared = item.get_closest_marker("shared") is not None
        version = (version_of(item) or "") if shared else ""
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        # An upgrade test has one deployment for each earlier release.
        deployment = (item.path.name, version_of(item) or "", str(parameters.get("release", "")))
        # Tests in a module consume its requests in source order.
        turn = () if shared else (deployment, item.location[1])
        return shared, version, not takes_part(item), item.get_closest_marker("alone") is not None, turn

    items.sort(key=place)


@dataclass
class Run:
    """A Dag run with the stack's methods bound to it: ``run.answer("ask", "Approve")``."""

    stack: Stack
    dag_id: str
    run_id: str
    until: Mapping[TaskKey, Any] | None = None
    trouble: BaseException | None = None

    def __getattr__(self, name: str) -> Callable[..., Any]:
        """Bind a method of the stack that takes a Dag and a run first."""
        return partial(getattr(self.stack, name), self.dag_id, self.run_id)

    @property
    def api(self) -> str:
        """The run's path in Airflow's REST API."""
        return f"/api/v2/dags/{self.dag_id}/dagRuns/{self.run_id}"

    @property
    def route(self) -> str:
        """The run's path in Handoff's REST API."""
        return f"/handoff/v1/dags/{self.dag_id}/runs/{self.run_id}"

    def answer(self, *args: Any, **kwargs: Any) -> httpx.Response:
        """Answer a request, and retry while the answer is delayed."""
        return self.stack.retry_while_delayed(
            partial(self.stack.answer, self.dag_id, self.run_id, *args, **kwargs)
        )

    def stands(self) -> bool:
        """Return whether the run has reached the state that its test needs."""
        if self.until == {}:
            return True
        instances = self.task_instances()
        if self.until is None and self.stack.is_settled(instances):
            return True
        if self.until and self.stack.match_instances(instances, self.until):
            return True
        ended = self.stack.has_ended(self.dag_id, self.run_id, instances)
        if ended and self.until:
            self.trouble = StackError(f"ended before it reached {self.until}\n{self.describe()}")
        return ended


@dataclass
class Campaign:
    """The Dag runs of all selected tests for one Airflow version."""

    stack: Stack
    collector: Collector
    runs: dict[str, list[Run]] = field(default_factory=dict)
    together: Together | None = None

    def add(self, item: pytest.Item) -> None:
        """Trigger a test's runs, and store any errors for that test."""
        wanted = self.runs.setdefault(item.nodeid, [])
        for number, mark in enumerate(reversed(list(item.iter_markers("run")))):
            name = re.sub(r"\W+", "_", item.name)[:60]
            digest = hashlib.sha256(item.nodeid.encode()).hexdigest()[:8]
            run_id = mark.kwargs.get("run_id", f"{name}_{digest}_{number}")
            run = Run(self.stack, mark.args[0], run_id, mark.kwargs.get("until"))
            wanted.append(run)
            try:
                if build := mark.kwargs.get("build") or mark.kwargs.get("writes"):
                    available(build)
                if prepare := mark.kwargs.get("prepare"):
                    prepare(self.stack)
                self.stack.trigger(run.dag_id, mark.kwargs.get("conf"), run.run_id)
            except (StackError, pytest.skip.Exception, pytest.fail.Exception) as error:
                self.stack.check()
                run.trouble = error

    def wait(self, timeout: float = 600.0) -> None:
        """Wait until all runs are ready, or none has become ready for *timeout* seconds.

        A run that is not ready fails only its own test.
        """
        waiting = [run for runs in self.runs.values() for run in runs if run.trouble is None]
        deadline = time.monotonic() + timeout
        while waiting and time.monotonic() < deadline:
            self.stack.check()
            began = time.monotonic()
            remaining = [run for run in waiting if not run.stands()]
            if len(remaining) < len(waiting):
                deadline = time.monotonic() + timeout
            waiting = remaining
            # Limit polling to a quarter of the API server's time.
            time.sleep(min(10.0, max(0.5, 3 * (time.monotonic() - began))))
        for run in waiting:
            run.trouble = StackError(
                f"no run became ready for {timeout:.0f} s\n{run.describe()}\n{self.stack.read_log_tails()}"
            )

    def runs_of(self, item: pytest.Item) -> list[Run]:
        """Return the ready runs of a test's marks."""
        for run in self.runs[item.nodeid]:
            if run.trouble is not None:
                raise run.trouble
        return self.runs[item.nodeid]

    def call(self, item: pytest.Item) -> None:
        """Run the body of a test that asks for its runs only."""
        assert isinstance(item, pytest.Function)
        runs = self.runs_of(item)
        given = {**item.callspec.params, "run": runs[0], "runs": runs, "collector": self.collector}
        item.obj(**{name: given[name] for name in inspect.signature(item.obj).parameters})


def dag_files(items: list[pytest.Item]) -> list[str]:
    """Return the Dag files that the tests need, because parsing fewer files speeds up the start.

    ``test_policy.py`` uses ``dags/policy*``. An example file is named after its Dag.
    """
    modules = {item.path.stem.removeprefix("test_") for item in items}
    subjects = tuple({name.partition("_")[0] for name in modules})
    examples = {*modules, *(mark.args[0] for item in items for mark in item.iter_markers("run"))}
    own, shown = (folder.glob("*.py") for folder in DAGS)
    found = [path for path in own if path.name.startswith(subjects)]
    return [path.name for path in (*found, *(path for path in shown if path.stem in examples))]


@pytest.fixture(scope="session")
def collector(airflow_version: str) -> Iterator[Collector]:
    """Where the Airflow of a campaign sends its traces and metrics."""
    with collecting() as collector:
        yield collector


@pytest.fixture(scope="session")
def stack(
    airflow_version: str,
    collector: Collector,
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Stack]:
    """A running Airflow of the version under test, shared by all tests of that version."""
    mine = [item for item in request.session.items if version_of(item) == airflow_version]
    env = {
        **SETTINGS,
        **collector.environment(legacy=airflow_version == "3.1"),
        "AIRFLOW__COMMON_IO__XCOM_OBJECTSTORAGE_PATH": f"file://{tmp_path_factory.mktemp('xcoms')}",
        "AIRFLOW__API__WORKERS": "2" if database() == "postgresql" else "1",
    }
    place: dict[str, Any] = {
        "path": "/airflow/prod",
        "database": database(),
        "executor": os.environ.get("HANDOFF_EXECUTOR") or "LocalExecutor",
        "queues": ("default", "fixtur", *QUEUES),
    }
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    with Stack(airflow_version, (*DAGS, PROGRAMS), env=env, dag_files=dag_files(mine), **place) as running:
        if "triggerer" not in running.pids:
            running.start("triggerer")  # Only deferring programs need it.
        yield running


def written(mark: pytest.Mark) -> bool:
    """Generate a run's Dag if needed, and return whether it exists."""
    try:
        if write := mark.kwargs.get("writes"):
            available(write)
    except (pytest.skip.Exception, pytest.fail.Exception):
        return False  # Its test reports the error.
    return True


@pytest.fixture(scope="session")
def campaign(stack: Stack, collector: Collector, request: pytest.FixtureRequest) -> Campaign:
    """The runs of all selected tests of this version, triggered together and ready."""
    campaign = Campaign(stack, collector)
    mine = [item for item in request.session.items if version_of(item) == stack.version]
    # On SQLite, starting tasks and triggering runs block each other, so trigger everything first.
    marks = [mark for item in mine for mark in item.iter_markers("run")]
    stack.pause_all({mark.args[0] for mark in marks if written(mark)})
    for item in mine:
        campaign.add(item)
    stack.unpause_all()
    campaign.wait()
    if (at_once := AT_ONCE[stack.database]) > 1:
        campaign.together = Together(filter(takes_part, mine), campaign.call, at_once)
    return campaign


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Delegate concurrent tests to the campaign's threads."""
    campaign = pyfuncitem.funcargs.get("campaign")
    if campaign is None or campaign.together is None or not takes_part(pyfuncitem):
        return None
    campaign.together.result_of(pyfuncitem)
    return True


@pytest.fixture
def runs(campaign: Campaign, request: pytest.FixtureRequest) -> list[Run]:
    """The ready runs of this test's marks."""
    return campaign.runs_of(request.node)


@pytest.fixture
def run(runs: list[Run]) -> Run:
    """The first run that this test declares."""
    return runs[0]


@pytest.fixture(scope="session")
def axe(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The source of axe-core, from npm."""
    folder = tmp_path_factory.mktemp("axe")
    install = [
        "npm",
        "install",
        "--silent",
        "--no-audit",
        "--no-fund",
        "--prefix",
        str(folder),
        "axe-core@4.10",
    ]
    available(lambda: languages.run(install, folder))
    return (folder / "node_modules" / "axe-core" / "axe.min.js").read_text()
