"""Start the watchdog process."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys

from airflow_handoff.exceptions import LaunchError

#: Environment variables that the watchdog's own interpreter may need to start.
_WATCHDOG_ENV = ("LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "PATH", "SYSTEMROOT")
#: Imports the watchdog without its package. Running it as a script would compile it every time.
_BOOT = "import sys; sys.path.append(sys.argv[1]); import watchdog; watchdog.main()"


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
                [sys.executable, "-I", "-S", "-c", _BOOT, os.path.dirname(__file__)],
                stdin=control.fileno(),
                stdout=out_write,
                stderr=err_write,
                env={name: os.environ[name] for name in _WATCHDOG_ENV if name in os.environ},
                start_new_session=True,
            )
        opened.callback(self._end)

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
