"""
The watchdog, a standalone program that runs between the host and a runtime.

It starts the runtime in a new session and adopts any orphaned descendants. It terminates the process tree on
request, or when its standard input closes because the host died, for example from SIGKILL. Tasks wait for it
to start, so it imports only built-in modules: contextlib, signal and typing would add about 50% to its
startup time.

Standard input is a socket to the host, which sends length-prefixed marshalled tuples: ``(LAUNCH, command,
environment, directory)`` once, then any number of ``(STOP, grace)``. The watchdog replies with ``(STARTED,
pid)`` or ``(REFUSED, errno, text)``, later ``(EXITED, code)``, and ``(GONE, survivors)`` after each stop.
"""

from __future__ import annotations

import marshal
import os
import sys
import time

if False:  # the typing module is too slow to import here
    from collections.abc import Callable
    from typing import Any

LAUNCH = 1
STOP = 2
STARTED = 3
REFUSED = 4
EXITED = 5
GONE = 6

HOST_FD = 0
#: Seconds between SIGTERM and SIGKILL after the host has died.
ORPHAN_GRACE_SECONDS = 0.5
#: Seconds to wait for processes that survive SIGKILL in an uninterruptible system call.
KILL_TIMEOUT_SECONDS = 5.0
_SET_DEATH_SIGNAL = 1
_SET_CHILD_SUBREAPER = 36
_SIGTERM = 15
_SIGKILL = 9
#: The runtime's process group, once it has started.
_RUNTIME_GROUP_IDS: set[int] = set()


def send_to_host(message: tuple[Any, ...]) -> None:
    """Send a message to the host. A closed connection is detected when reading."""
    data = marshal.dumps(message)
    try:
        os.write(HOST_FD, len(data).to_bytes(4, "big") + data)
    except OSError:
        pass


class Inbox:
    """Splits the byte stream from the host into messages."""

    def __init__(self) -> None:
        self._data = b""
        self.is_closed = False

    def read(self) -> None:
        """Read the available data, blocking if there is none."""
        data = os.read(HOST_FD, 1 << 20)
        self.is_closed = not data
        self._data += data

    def pop_message(self) -> Any:
        """Return the next complete message or None."""
        end = 4 + int.from_bytes(self._data[:4], "big")
        if len(self._data) < max(end, 5):
            return None
        message = marshal.loads(self._data[4:end])  # noqa: S302  -- written by the host, our own parent
        self._data = self._data[end:]
        return message


def load_prctl() -> Callable[..., object]:
    """Return Linux's ``prctl`` or a stand-in that does nothing."""
    if sys.platform != "linux":
        return lambda *arguments: 0
    try:  # Importing _ctypes instead of ctypes saves a quarter of the startup time.
        import _ctypes

        address = _ctypes.dlsym(_ctypes.dlopen(None, 0), "prctl")  # type: ignore[arg-type]
        call = _ctypes.call_cdeclfunction
        return lambda *arguments: call(address, arguments)
    except (ImportError, AttributeError, OSError):
        import ctypes

        return ctypes.CDLL(None).prctl


def start_runtime(
    prctl: Callable[..., object], command: list[str], environment: dict[str, str], directory: str | None
) -> int:
    """
    Start the runtime with default signal handlers, no stdin, and the watchdog's stdout and stderr.

    :raises OSError: If the command cannot be executed.
    """
    import _signal  # type: ignore[import-not-found]  # no stub

    error_read_fd, error_write_fd = os.pipe()
    watchdog_pid = os.getpid()
    pid = os.fork()
    if pid:
        os.close(error_write_fd)
        launch_error = os.read(error_read_fd, 4096)
        os.close(error_read_fd)
        if launch_error:
            os.waitpid(pid, 0)
            raise OSError(*marshal.loads(launch_error))  # noqa: S302  -- written by our own child
        return pid
    try:
        os.setsid()
        prctl(_SET_DEATH_SIGNAL, _SIGKILL, 0, 0, 0)
        if os.getppid() != watchdog_pid:  # the watchdog died before the death signal was set
            os._exit(1)
        for signal_number in range(1, _signal.NSIG):
            try:
                _signal.signal(signal_number, _signal.SIG_DFL)
            except (OSError, ValueError):
                pass
        _signal.pthread_sigmask(_signal.SIG_SETMASK, ())
        if directory:
            os.chdir(directory)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.execvpe(command[0], command, environment)  # noqa: S606  -- this is what the watchdog is for
    except OSError as error:
        os.write(error_write_fd, marshal.dumps((error.errno or 0, error.strerror or str(error))))
    except BaseException as error:
        os.write(error_write_fd, marshal.dumps((0, f"{type(error).__name__}: {error}")))
    os._exit(127)


def read_parent_pids() -> dict[int, int]:
    """Return the parent PID of every running process."""
    parent_pids: dict[int, int] = {}
    if not os.path.isdir("/proc/self"):
        return read_parent_pids_from_ps()
    for name in os.listdir("/proc"):
        if not name.isdigit():
            continue
        try:
            with open(f"/proc/{name}/stat", "rb") as file:
                fields = file.read().rpartition(b")")[2].split()
        except OSError:
            continue
        state, parent_pid = fields[:2]
        if state not in (b"Z", b"X"):  # Zombie or dead.
            parent_pids[int(name)] = int(parent_pid)
    return parent_pids


def read_parent_pids_from_ps() -> dict[int, int]:
    """
    Return the parent PIDs on systems without /proc, such as macOS.

    Orphans cannot be adopted there, so members of the runtime's process group count as children.
    """
    with os.popen("echo $$; exec ps -A -o pid= -o ppid= -o pgid= -o state=") as listing:  # noqa: S605, S607
        (ps_pid,), *rows = (line.split() for line in listing)
    parent_pids = {}
    for pid, parent, group, state in rows:
        if pid == ps_pid or state.startswith("Z"):
            continue
        if int(group) in _RUNTIME_GROUP_IDS:
            parent_pids[int(pid)] = os.getpid()
        else:
            parent_pids[int(pid)] = int(parent)
    return parent_pids


def peek_exit_code(pid: int) -> int | None:
    """Return the exit code of a child if it has exited, without reaping it if possible."""
    if not hasattr(os, "waitid"):  # macOS before Python 3.13
        exited_pid, wait_status = os.waitpid(pid, os.WNOHANG)
        return os.waitstatus_to_exitcode(wait_status) if exited_pid else None
    status = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    if status is None:
        return None
    if status.si_code == os.CLD_EXITED:
        return status.si_status
    return -status.si_status


def has_only_zombie_children() -> bool:
    """
    Quickly check whether all children are zombies, returning False if this cannot be determined.

    The children of a zombie are reparented to the watchdog, so they appear in the second read.
    """
    try:
        with open(f"/proc/self/task/{os.getpid()}/children", "rb", buffering=0) as file:
            first_listing = file.read()
            for pid in first_listing.split():
                with open(b"/proc/%b/stat" % pid, "rb") as stat:
                    if stat.read().rpartition(b")")[2].split()[0] != b"Z":
                        return False
            file.seek(0)
            second_listing = file.read()
    except OSError:
        return False
    return first_listing == second_listing


def list_descendants() -> list[int]:
    """
    Return all running descendants of the watchdog.

    Zombies can be skipped because their children have been reparented to the watchdog.
    """
    if has_only_zombie_children():
        return []
    children: dict[int, list[int]] = {}
    for pid, parent in read_parent_pids().items():
        children.setdefault(parent, []).append(pid)
    descendants: list[int] = []
    queue = [os.getpid()]
    while queue:
        child_pids = children.get(queue.pop(), [])
        descendants += child_pids
        queue += child_pids
    return descendants


def signal_processes(pids: list[int], signal_number: int) -> None:
    """Send a signal to each process that still exists."""
    for pid in pids:
        try:
            os.kill(pid, signal_number)
        except OSError:
            pass


def terminate_descendants(grace: float, on_poll: Callable[[], None]) -> list[int]:
    """Send SIGTERM to all descendants, then SIGKILL after ``grace`` seconds, and return any survivors."""
    running_pids = list_descendants()
    signal_processes(running_pids, _SIGTERM)
    if running_pids and grace > 0:
        deadline = time.monotonic() + grace
        pause_seconds = 0.002
        while running_pids and time.monotonic() < deadline:
            time.sleep(pause_seconds)
            pause_seconds = min(pause_seconds * 2, 0.05)
            on_poll()
            running_pids = list_descendants()
    deadline = time.monotonic() + KILL_TIMEOUT_SECONDS
    while running_pids and time.monotonic() < deadline:
        signal_processes(running_pids, _SIGKILL)
        time.sleep(0.002)
        on_poll()
        running_pids = list_descendants()
    return running_pids


class Watchdog:
    """The watchdog's state after the runtime was started."""

    def __init__(self, runtime_pid: int) -> None:
        self.runtime_pid = runtime_pid
        self.has_reported_exit = False

    def reap_children(self) -> None:
        """
        Report the runtime's exit once, and reap adopted processes.

        The runtime remains a zombie so that its PID cannot be reused while the host is running.
        """
        if not self.has_reported_exit and (code := peek_exit_code(self.runtime_pid)) is not None:
            self.has_reported_exit = True
            send_to_host((EXITED, code))
        try:
            with open(f"/proc/self/task/{os.getpid()}/children", "rb") as file:
                children = [int(pid) for pid in file.read().split()]
        except OSError:
            return
        for pid in children:
            if pid != self.runtime_pid:
                try:
                    os.waitpid(pid, os.WNOHANG)
                except OSError:
                    pass

    def serve(self, inbox: Inbox) -> None:
        """Handle commands until the host closes the connection."""
        import _signal
        import select

        wake_read_fd, wake_write_fd = os.pipe()
        os.set_blocking(wake_read_fd, False)
        os.set_blocking(wake_write_fd, False)
        _signal.signal(_signal.SIGCHLD, lambda *_: None)
        _signal.set_wakeup_fd(wake_write_fd, warn_on_full_buffer=False)
        poll = select.poll()
        poll.register(HOST_FD, select.POLLIN)
        poll.register(wake_read_fd, select.POLLIN)
        self.reap_children()
        while not inbox.is_closed:
            while (message := inbox.pop_message()) is not None:
                if message[0] == STOP:
                    survivors = terminate_descendants(grace=message[1], on_poll=self.reap_children)
                    send_to_host((GONE, len(survivors)))
            for descriptor, _ in poll.poll():
                if descriptor == wake_read_fd:
                    os.read(wake_read_fd, 4096)
                    self.reap_children()
                else:
                    inbox.read()


def main() -> None:
    """Launch and monitor the runtime that the host requests."""
    import _signal

    for signal_number in (_signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP, _signal.SIGPIPE):
        _signal.signal(signal_number, _signal.SIG_IGN)
    prctl = load_prctl()
    prctl(_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    inbox = Inbox()
    message = None
    while message is None and not inbox.is_closed:
        inbox.read()
        message = inbox.pop_message()
    if message is None:
        return
    try:
        runtime_pid = start_runtime(prctl, *message[1:])
    except OSError as error:
        send_to_host((REFUSED, error.errno or 0, error.strerror or str(error)))
        return
    _RUNTIME_GROUP_IDS.add(runtime_pid)
    send_to_host((STARTED, runtime_pid))
    devnull = os.open(os.devnull, os.O_WRONLY)
    os.dup2(devnull, 1)
    os.dup2(devnull, 2)
    try:
        Watchdog(runtime_pid).serve(inbox)
    finally:
        terminate_descendants(ORPHAN_GRACE_SECONDS, lambda: None)
        os._exit(0)  # Skip interpreter cleanup, because the host may be waiting.
