"""Start the watchdog process early, in parallel with preparing the task."""

from __future__ import annotations

import contextlib
import functools
import marshal
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

from airflow_handoff.exceptions import LaunchError
from airflow_handoff.process import watchdog

#: Environment variables that the watchdog's own interpreter may need to start.
_WATCHDOG_ENV = ("LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "PATH", "SYSTEMROOT")


#: Reads the watchdog's compiled code from its standard input and runs it.
_BOOT = """# the watchdog of a language runtime, see airflow_handoff/process/watchdog.py
import marshal, os
size, data = int.from_bytes(os.read(0, 4), "big"), b""
while len(data) < size:
    data += os.read(0, size - len(data))
exec(marshal.loads(data), {"__name__": "__main__"})
"""


@functools.cache
def watchdog_code() -> bytes:
    """Return the watchdog's length-prefixed bytecode, from the bytecode cache if possible."""
    loader: Any = getattr(watchdog.__spec__, "loader", None)
    code = loader.get_code(watchdog.__name__) if hasattr(loader, "get_code") else None
    if code is None:
        code = compile(Path(watchdog.__file__).read_bytes(), watchdog.__file__, "exec")
    data = marshal.dumps(code)
    return len(data).to_bytes(4, "big") + data


class WatchdogBoot:
    """
    A watchdog process that starts while its parent determines what to launch.

    It exits when the parent exits or discards this object.

    :raises LaunchError: If the system is out of processes, memory or file descriptors.
    """

    def __init__(self) -> None:
        with contextlib.ExitStack() as opened:
            try:
                self._start(opened)
            except OSError as error:
                fix = "check the worker's limits on processes, memory and file descriptors"
                reason = f"cannot start the watchdog process: {error.strerror or error}"
                raise LaunchError(reason, fix=fix) from error
            self._opened = opened.pop_all()

    def _start(self, opened: contextlib.ExitStack) -> None:
        with contextlib.ExitStack() as theirs:
            self.control, control = socket.socketpair()
            opened.callback(self.control.close)
            theirs.callback(control.close)
            pipes = []
            for _ in range(2):
                read, write = os.pipe()
                opened.callback(os.close, read)
                theirs.callback(os.close, write)
                pipes.append((read, write))
            (self.stdout, out_write), (self.stderr, err_write) = pipes
            self.process = subprocess.Popen(  # noqa: S603  -- our own script
                [sys.executable, "-I", "-S", "-c", _BOOT],
                stdin=control.fileno(),
                stdout=out_write,
                stderr=err_write,
                env={name: os.environ[name] for name in _WATCHDOG_ENV if name in os.environ},
                start_new_session=True,
            )
        opened.callback(self._end)
        self.control.sendall(watchdog_code())

    def _end(self) -> None:
        """Kill and reap a watchdog that has not launched anything."""
        self.process.kill()
        self.process.wait()

    def keep(self) -> None:
        """Transfer ownership of the process and file descriptors to the caller."""
        self._opened.pop_all()

    def discard(self) -> None:
        """Terminate the unused watchdog."""
        self._opened.close()


# -- starting a watchdog for the next task

#: The waiting watchdog, with the PID of its parent and the ID of its task instance.
_ready: tuple[int, str, WatchdogBoot] | None = None


def boot_ahead(ti: Any) -> None:
    """
    Start a watchdog for the task that is about to run.

    If the task does not run, the watchdog exits with this process or when the next one starts.
    """
    global _ready
    discard_waiting()
    if getattr(ti, "id", None) is None:  # This is not a running task instance.
        return
    with contextlib.suppress(LaunchError):  # The run retries and reports the error.
        _ready = (os.getpid(), str(ti.id), WatchdogBoot())


def take_waiting(ti: Any) -> WatchdogBoot | None:
    """Take ownership of the watchdog that was started for a task, if any."""
    global _ready
    if _ready is None or _ready[:2] != (os.getpid(), str(ti.id)):
        return None
    boot, _ready = _ready[2], None
    return boot


def discard_waiting() -> None:
    """Terminate the watchdog of a task that did not run."""
    global _ready
    if _ready is not None and _ready[0] == os.getpid():
        _ready[2].discard()
    _ready = None
