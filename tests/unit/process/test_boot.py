"""A watchdog that boots ahead of its run: used once, and gone where no run comes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from airflow_handoff.process import Host, Phase
from airflow_handoff.process import boot as ahead
from airflow_handoff.process.boot import WatchdogBoot


class Deaf:
    """A receiver that ignores everything."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *arguments: None


class Instance:
    """A minimal task instance."""

    def __init__(self, name: str | None) -> None:
        self.id = name


@pytest.fixture(autouse=True)
def _tidy() -> Iterator[None]:
    yield
    ahead.discard_waiting()


def until(condition: Callable[[], Any]) -> None:
    """Wait briefly for a condition."""
    limit = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < limit
        time.sleep(0.01)


def descriptors() -> int:
    """Count the open file descriptors."""
    return len(os.listdir("/proc/self/fd"))


def test_discarded_watchdog_leaks_nothing() -> None:
    """No process, zombie or descriptor remains."""
    before = descriptors()
    boot = WatchdogBoot()
    assert psutil.pid_exists(boot.process.pid)
    boot.discard()
    assert boot.process.returncode is not None
    assert descriptors() == before


def test_a_host_takes_up_a_guard_that_boots() -> None:
    """The watchdog it was given launches the program, and both end with it."""
    before = descriptors()
    boot = WatchdogBoot()
    host = Host(Deaf(), boot=boot)  # type: ignore[arg-type]
    assert host.pid == boot.process.pid
    host.launch(["sh", "-c", "exit 3"], {"PATH": os.environ["PATH"]})
    while host.phase is not Phase.ENDED:
        host.step(1)
    host.close()
    assert host.exit_code == 3
    assert boot.process.returncode is not None
    assert descriptors() == before


def test_a_guard_goes_to_its_task_only_and_once() -> None:
    """A task that did not come to run does not hand its watchdog on; the next one ends it."""
    ahead.boot_ahead(Instance("a"))
    assert ahead.take_waiting(Instance("b")) is None
    ahead.boot_ahead(Instance("c"))
    boot = ahead.take_waiting(Instance("c"))
    assert boot is not None
    assert ahead.take_waiting(Instance("c")) is None
    boot.discard()


def test_the_next_task_ends_the_guard_of_one_that_never_ran() -> None:
    """At most one watchdog waits."""
    ahead.boot_ahead(Instance("a"))
    assert ahead._ready is not None
    first = ahead._ready[2]
    ahead.boot_ahead(Instance(None))
    assert first.process.returncode is not None
    assert ahead._ready is None


def test_watchdog_exits_when_task_is_killed(tmp_path: Path) -> None:
    """SIGKILL between rendering and execution leaves no process."""
    said = tmp_path / "pid"
    script = (
        "import pathlib, sys, time\n"
        "from airflow_handoff.process.boot import WatchdogBoot\n"
        "boot = WatchdogBoot()\n"
        "path = pathlib.Path(sys.argv[1])\n"
        "path.with_suffix('.new').write_text(str(boot.process.pid))\n"
        "path.with_suffix('.new').rename(path)\n"
        "time.sleep(600)\n"
    )
    task = subprocess.Popen([sys.executable, "-c", script, str(said)])
    until(said.exists)
    watchdog = psutil.Process(int(said.read_text()))
    task.send_signal(signal.SIGKILL)
    task.wait()
    # Its new parent may not reap it.
    until(lambda: not watchdog.is_running() or watchdog.status() == psutil.STATUS_ZOMBIE)


@pytest.mark.parametrize("name", ["PythonCoordinator", "NodeCoordinator", "ExecutableCoordinator"])
def test_bundle_and_protocol_imports_are_lazy(name: str) -> None:
    """A task waits for every import before its program starts."""
    script = (
        "import sys\n"
        "from airflow_handoff.operators.runtime import resolve_runtime\n"
        f"resolve_runtime('airflow_handoff.coordinators.{name}', {{}})\n"
        "import airflow_handoff.coordinators.run, airflow_handoff.coordinators.telemetry\n"
        "late = ('bundles.index', 'bundles.readers', 'bundles.metadata', 'wire.messages', 'wire.session')\n"
        "print([one for one in late if 'airflow_handoff.' + one in sys.modules])\n"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.strip().splitlines()[-1] == "[]"
