"""The watchdog process leaves nothing behind."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil

from airflow_handoff._process import Host, Phase
from airflow_handoff._process.boot import WatchdogBoot


class Deaf:
    """A receiver that ignores everything."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *arguments: None


def until(condition: Callable[[], Any]) -> None:
    """Wait briefly for a condition."""
    limit = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < limit
        time.sleep(0.01)


def descriptors() -> int:
    """Count the open file descriptors."""
    return psutil.Process().num_fds()


def test_discarded_watchdog_leaks_nothing() -> None:
    """No process, zombie or descriptor remains."""
    before = descriptors()
    boot = WatchdogBoot()
    assert psutil.pid_exists(boot.process.pid)
    boot.discard()
    assert boot.process.returncode is not None
    assert descriptors() == before


def test_closed_host_leaks_nothing() -> None:
    """The watchdog launches the program, and ends with it."""
    before = descriptors()
    host = Host(Deaf())  # type: ignore[arg-type]
    host.launch(["sh", "-c", "exit 3"], {"PATH": os.environ["PATH"]})
    while host.phase is not Phase.ENDED:
        host.handle_events(1)
    host.close()
    assert host.exit_code == 3
    assert not psutil.pid_exists(host.pid)
    assert descriptors() == before


def test_watchdog_exits_when_task_is_killed(tmp_path: Path) -> None:
    """SIGKILL before the launch leaves no process."""
    said = tmp_path / "pid"
    script = (
        "import pathlib, sys, time\n"
        "from airflow_handoff._process.boot import WatchdogBoot\n"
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
