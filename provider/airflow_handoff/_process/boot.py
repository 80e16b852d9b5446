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
_BOOT_SCRIPT = "import sys; sys.path.append(sys.argv[1]); import watchdog; watchdog.main()"


class WatchdogBoot:
    """
    A watchdog process that starts while its parent determines what to launch.

    It exits when the parent exits or discards this object.

    :raises LaunchError: If the system is out of processes, memory or file descriptors.
    """

    def __init__(self) -> None:
        with contextlib.ExitStack() as cleanup:
            try:
                self._start_process(cleanup)
            except OSError as error:
                fix = "check the worker's limits on processes, memory and file descriptors"
                reason = f"cannot start the watchdog process: {error.strerror or error}"
                raise LaunchError(reason, fix=fix) from error
            self._cleanup = cleanup.pop_all()

    def _start_process(self, cleanup: contextlib.ExitStack) -> None:
        with contextlib.ExitStack() as child_ends:
            self.control, child_control = socket.socketpair()
            cleanup.callback(self.control.close)
            child_ends.callback(child_control.close)
            pipes = []
            for _ in range(2):
                read_fd, write_fd = os.pipe()
                cleanup.callback(os.close, read_fd)
                child_ends.callback(os.close, write_fd)
                pipes.append((read_fd, write_fd))
            (self.stdout, out_write), (self.stderr, err_write) = pipes
            self.process = subprocess.Popen(  # noqa: S603  -- our own script
                [sys.executable, "-I", "-S", "-c", _BOOT_SCRIPT, os.path.dirname(__file__)],
                stdin=child_control.fileno(),
                stdout=out_write,
                stderr=err_write,
                env={name: os.environ[name] for name in _WATCHDOG_ENV if name in os.environ},
                start_new_session=True,
            )
        cleanup.callback(self._kill_process)

    def _kill_process(self) -> None:
        """Kill and reap a watchdog that has not launched anything."""
        self.process.kill()
        self.process.wait()

    def transfer_ownership(self) -> None:
        """Transfer ownership of the process and file descriptors to the caller."""
        self._cleanup.pop_all()

    def discard(self) -> None:
        """Terminate the unused watchdog."""
        self._cleanup.close()
