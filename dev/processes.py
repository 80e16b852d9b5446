"""Start processes and reliably terminate them with all their descendants.

Each process gets a new session and a marker in its environment. Descendants are found by parent, session and
marker, because a killed parent, a daemonized child or a cleared environment defeats any one method.
"""

from __future__ import annotations

import ctypes
import itertools
import os
import random
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

MARK = "HANDOFF_STACK_ID"
#: Below the ports that Linux and macOS give to outgoing connections, and below Kubernetes' node ports.
SERVER_PORTS = range(20_000, 30_000)
#: A port stays free until its server starts, so ports are offered in turn. Tests seed the default
#: generator, which would give parallel processes the same order.
_PORT_CYCLE = itertools.cycle(random.SystemRandom().sample(SERVER_PORTS, len(SERVER_PORTS)))
_PR_SET_PDEATHSIG = 1


def find_free_port() -> int:
    """Return an unused loopback TCP port that no outgoing connection can take before a server binds it."""
    for port in itertools.islice(_PORT_CYCLE, 100):
        with socket.socket() as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise OSError(f"No free port between {SERVER_PORTS[0]} and {SERVER_PORTS[-1]}.")


class Component:
    """One long-running process with its log file.

    :param name: The name for error messages.
    :param command: The command line.
    :param env: The complete environment.
    :param log: The file for stdout and stderr. Restarts append to it.
    :param user: The unprivileged user to run as, if the caller is root.
    """

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        *,
        env: Mapping[str, str],
        log: Path,
        cwd: Path | None = None,
        user: str | None = None,
    ) -> None:
        self.name = name
        self.log = log
        with log.open("ab") as sink:
            self.process = subprocess.Popen(
                list(command),
                env=dict(env),
                stdin=subprocess.DEVNULL,
                stdout=sink,
                stderr=subprocess.STDOUT,
                cwd=cwd,
                start_new_session=True,
                user=user,
                preexec_fn=_end_with_parent(),
            )

    @property
    def pid(self) -> int:
        """The process id, which is also its session id."""
        return self.process.pid

    def returncode(self) -> int | None:
        """Return the exit code, or ``None`` while it runs."""
        return self.process.poll()

    def tail(self, lines: int = 40) -> str:
        """Return the last lines of the log."""
        if not self.log.exists():
            return "(no log)"
        text = self.log.read_text(errors="replace").splitlines()
        return "\n".join(text[-lines:])


def _end_with_parent() -> Callable[[], None] | None:
    # The kernel binds the death signal to the *thread* that starts the child; only the main thread lives as
    # long as the process does.
    if not hasattr(os, "pidfd_open") or threading.current_thread() is not threading.main_thread():
        return None
    libc = ctypes.CDLL(None)

    def request_signal() -> None:
        libc.prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)

    return request_signal


def list_processes(components: Iterable[Component], mark: str | None = None) -> list[psutil.Process]:
    """Return all living processes of the components, by parent, by session and by mark."""
    sessions = {component.pid for component in components}
    processes: dict[int, psutil.Process] = {}
    for process in psutil.process_iter():
        if process.pid == os.getpid():
            continue
        try:
            if process.status() == psutil.STATUS_ZOMBIE:
                continue
            if process.pid in sessions or os.getsid(process.pid) in sessions or _has_mark(process, mark):
                processes[process.pid] = process
                processes.update((child.pid, child) for child in process.children(recursive=True))
        except (psutil.Error, OSError):
            continue
    return list(processes.values())


def _has_mark(process: psutil.Process, mark: str | None) -> bool:
    if mark is None:
        return False
    try:
        return process.environ().get(MARK) == mark
    except (psutil.Error, OSError):
        return False


@contextmanager
def ignore_interrupts() -> Iterator[None]:
    """Prevent a second Ctrl-C from interrupting the cleanup."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = {number: signal.signal(number, signal.SIG_IGN) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def kill_components(components: Sequence[Component], mark: str | None = None, seconds: float = 20.0) -> None:
    """Kill the components and their descendants, and wait for them to exit.

    :param seconds: The timeout, after which a remaining process is an error.
    """
    deadline = time.monotonic() + seconds
    while alive := list_processes(components, mark):
        for process in alive:
            try:
                process.kill()
            except psutil.Error:
                continue
        # This also waits for zombies, which init can take seconds to reap.
        psutil.wait_procs(alive, timeout=0.1)
        if time.monotonic() > deadline:
            raise RuntimeError(f"These processes did not exit: {alive}")
    for component in components:
        component.process.wait(timeout=5)
