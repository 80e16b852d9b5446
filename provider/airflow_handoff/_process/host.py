"""Launch a runtime under a watchdog, transfer its data, and terminate its process tree."""

from __future__ import annotations

import contextlib
import enum
import marshal
import os
import select
import selectors
import signal
import socket
import subprocess
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

from airflow_handoff._process import leftovers, watchdog
from airflow_handoff._process.boot import WatchdogBoot
from airflow_handoff._process.listeners import Listeners
from airflow_handoff._process.peers import Address, Connection, count_unread_bytes
from airflow_handoff._utils.platforms import describe_platform_mismatch
from airflow_handoff.exceptions import LaunchError

#: The maximum number of bytes per read.
READ_CHUNK_BYTES = 1 << 16
#: Seconds between SIGTERM and SIGKILL for processes that outlive the runtime.
LEFTOVER_GRACE_SECONDS = 0.2
#: Seconds of inactivity after which an open channel is closed once all processes have exited.
DRAIN_IDLE_SECONDS = 0.5
#: The maximum number of seconds to drain the channels after all processes have exited.
MAX_DRAIN_SECONDS = 30.0
#: The maximum duration of one wait, because selectors do not accept an infinite timeout.
MAX_WAIT_SECONDS = 60.0
#: The number of bytes of startup output to include in a :class:`LaunchError`.
MAX_STARTUP_OUTPUT_BYTES = 2000
_MISSING_SDK_ADVICE = (
    "check that the program uses an Airflow language SDK (run plain commands with BashOperator)"
)


class Phase(enum.Enum):
    """The lifecycle phase of a runtime."""

    PREPARED = "prepared"
    BOOTING = "booting"
    RUNNING = "running"
    DRAINING = "draining"
    ENDED = "ended"


class Receiver(Protocol):
    """Receives the output of a runtime. Empty data signals EOF on a channel."""

    def handle_connect(self) -> None:
        """Handle both channels becoming connected."""

    def receive_comm(self, data: bytes) -> None:
        """Handle data from the comm channel."""

    def receive_logs(self, data: bytes) -> None:
        """Handle data from the log channel."""

    def receive_stdout(self, data: bytes) -> None:
        """Handle data from standard output."""

    def receive_stderr(self, data: bytes) -> None:
        """Handle data from standard error."""


class Host:
    """
    Manages one runtime, its watchdog and its four channels. This class is not thread-safe.

    The constructor starts the watchdog. Call :meth:`launch`, then :meth:`handle_events` until :attr:`phase`
    is ``ENDED``. Always call :meth:`close`.

    :param receiver: Receives the runtime's output.
    :raises LaunchError: If the system is out of processes or file descriptors.
    """

    def __init__(self, receiver: Receiver) -> None:
        self.phase = Phase.PREPARED
        self.exit_code: int | None = None
        self.failure: LaunchError | None = None
        self.has_startup_timed_out = False
        #: Whether output was still arriving after :data:`MAX_DRAIN_SECONDS`.
        self.is_output_cut = False
        self.runtime_pid: int | None = None
        self.exited_at: float | None = None
        self._receiver = receiver
        self._selector = selectors.DefaultSelector()
        self._channels: dict[str, int | socket.socket] = {}
        self._comm: socket.socket | None = None
        self._outbox: deque[memoryview] = deque()
        self._startup_output = b""
        self._stops_requested = self._stops_completed = 0
        self._close_count = 0
        self._is_writing = self._ever_connected = False
        self._watchdog_lost = False
        self._tree_name = leftovers.generate_tree_name()
        self._pidfd: int | None = None
        self._startup_deadline = float("inf")
        self._quiet_since = 0.0
        self._tree_gone_at: float | None = None
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._selector.close)
            boot = WatchdogBoot()
            cleanup.callback(boot.discard)
            try:
                self._open_sockets(cleanup)
            except OSError as error:
                fix = "check the worker's limit on file descriptors"
                reason = f"cannot open sockets for the program: {error.strerror or error}"
                raise LaunchError(reason, fix=fix) from error
            cleanup.pop_all()  # from here on it is closed by close()
        self._adopt_watchdog(boot)

    # -- startup

    def _open_sockets(self, cleanup: contextlib.ExitStack) -> None:
        self._wake_read, self._wake_write = socket.socketpair()
        for wake_socket in (self._wake_read, self._wake_write):
            cleanup.callback(wake_socket.close)
            wake_socket.setblocking(False)
        self._selector.register(self._wake_read, selectors.EVENT_READ, self._clear_wakeup)
        self.listeners = Listeners(self._selector)
        cleanup.callback(self.listeners.close)

    def _adopt_watchdog(self, boot: WatchdogBoot) -> None:
        boot.transfer_ownership()
        self._watchdog = boot.process
        self._control = boot.control
        self._control_buffer = bytearray()
        self._control.setblocking(False)
        self._selector.register(self._control, selectors.EVENT_READ, self._read_control)
        self._open_channel("stdout", boot.stdout, self._receiver.receive_stdout)
        self._open_channel("stderr", boot.stderr, self._receiver.receive_stderr)

    @property
    def pid(self) -> int:
        """The pid of the watchdog, the root of the runtime's tree."""
        return int(self._watchdog.pid)

    def launch(
        self,
        command: list[str],
        environment: dict[str, str],
        directory: str | None = None,
        *,
        startup_timeout: float = 10.0,
        slow_fix: str = "raise task_startup_timeout if it needs longer",
    ) -> None:
        """
        Start the runtime with ``--comm=HOST:PORT --logs=HOST:PORT`` appended to its command.

        Errors are available in :attr:`failure` once the phase is ``ENDED``.

        :param command: The program, looked up on the ``PATH`` in ``environment``, and its arguments.
        :param environment: The complete environment of the runtime.
        :param directory: The working directory. Defaults to the host's.
        :param startup_timeout: Seconds to wait for both channels to connect.
        :param slow_fix: The advice to include in a startup timeout error.
        """
        addresses = (
            f"--comm={self.listeners.get_address('comm')}",
            f"--logs={self.listeners.get_address('logs')}",
        )
        self._command = [*command, *addresses]
        self.phase = Phase.BOOTING
        self._startup_timeout_reason = f"the runtime did not connect within {startup_timeout:g} s"
        self._slow_fix = slow_fix
        self._startup_deadline = time.monotonic() + startup_timeout
        tagged_environment = {**environment, leftovers.TREE_VARIABLE: self._tree_name}
        self._send_control((watchdog.LAUNCH, self._command, tagged_environment, directory))

    # -- event loop

    def handle_events(self, timeout: float) -> None:
        """Handle pending events, waiting up to ``timeout`` seconds, which may be infinite."""
        if self.phase is Phase.BOOTING:
            timeout = min(timeout, self.listeners.timeout, self._startup_deadline - time.monotonic())
        elif self.phase is Phase.DRAINING:
            timeout = min(timeout, DRAIN_IDLE_SECONDS)
        close_count = self._close_count
        for key, _ in self._selector.select(min(max(timeout, 0), MAX_WAIT_SECONDS)):
            # An earlier handler in this iteration may have closed the channel.
            if close_count == self._close_count or self._is_open(key):
                key.data()
        if self.phase is Phase.BOOTING:
            self._advance_startup()
        if self.phase is Phase.DRAINING:
            self._finish_if_drained()

    def _is_open(self, key: selectors.SelectorKey) -> bool:
        current_key = self._selector.get_map().get(key.fd)
        return current_key is not None and current_key.data is key.data

    def wake(self) -> None:
        """Make a waiting :meth:`handle_events` return; safe in a signal handler and from other threads."""
        with contextlib.suppress(OSError):
            self._wake_write.send(b"!")

    def send(self, data: bytes | bytearray) -> None:
        """
        Send data on the comm channel, buffering it if necessary.

        Reading pauses while data is buffered, so a runtime that never reads its replies cannot exhaust
        memory.
        """
        is_comm_closed = self._comm is None and self.phase is Phase.RUNNING
        if is_comm_closed or self.phase in (Phase.DRAINING, Phase.ENDED):
            return
        if self._comm is None or self._outbox:
            self._outbox.append(memoryview(data))
            return
        try:  # Fast path: the socket usually accepts all the data.
            sent_bytes = self._comm.send(data)
        except (BlockingIOError, InterruptedError):
            sent_bytes = 0
        except OSError:  # The next read detects the closed connection.
            return
        if sent_bytes < len(data):
            self._outbox.append(memoryview(data)[sent_bytes:])
            self._flush_outbox()

    def count_unread_bytes(self) -> int | None:
        """Return the number of bytes that the runtime has not read yet, or None if unknown."""
        if self._comm is None:
            return None
        if self._outbox:
            return sum(map(len, self._outbox))
        try:
            remote = self._comm.getpeername()
            local = self._comm.getsockname()
        except OSError:
            return None
        return count_unread_bytes(Connection(Address(*remote[:2]), Address(*local[:2])))

    def close_comm(self) -> None:
        """Close the comm channel and discard buffered data, leaving the runtime running."""
        self._close_channel("comm")

    def stop(self, grace: float) -> None:
        """
        Send SIGTERM to the process tree, then SIGKILL after ``grace`` seconds.

        Use :meth:`handle_events` to wait.
        """
        if self.phase is Phase.PREPARED:
            self.phase = Phase.ENDED
        if self.phase is not Phase.ENDED:
            self._stops_requested += 1
            self._send_control((watchdog.STOP, grace))

    def close(self) -> None:
        """Release all resources and wait for the watchdog, which kills any remaining processes."""
        self.phase = Phase.ENDED
        for name in list(self._channels):
            self._close_channel(name)
        self.listeners.close()
        self._selector.close()
        if self._pidfd is not None:
            os.close(self._pidfd)
            self._pidfd = None
        self._wake_read.close()
        self._wake_write.close()
        with contextlib.suppress(OSError), self._control as control:
            control.shutdown(socket.SHUT_RDWR)  # close() is not enough if another thread has forked.
        timeout = watchdog.ORPHAN_GRACE_SECONDS + watchdog.KILL_TIMEOUT_SECONDS + 5
        with contextlib.suppress(AttributeError, OSError):  # A pidfd avoids the polling delay of wait().
            watchdog_pidfd = os.pidfd_open(self._watchdog.pid)
            poll = select.poll()
            poll.register(watchdog_pidfd, select.POLLIN)
            poll.poll(timeout * 1000)
            os.close(watchdog_pidfd)
        try:
            self._watchdog.wait(timeout)
        except subprocess.TimeoutExpired:
            self._watchdog.kill()
            self._watchdog.wait()

    # -- the watchdog

    def _send_control(self, message: tuple[Any, ...]) -> None:
        data = marshal.dumps(message)
        try:
            self._control.setblocking(True)
            self._control.sendall(len(data).to_bytes(4, "big") + data)
            self._control.setblocking(False)
        except OSError:
            self._on_watchdog_lost()

    def _read_control(self) -> None:
        try:
            data = self._control.recv(65536)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._on_watchdog_lost()
            return
        self._control_buffer += data
        while len(self._control_buffer) > 4:
            end = 4 + int.from_bytes(self._control_buffer[:4], "big")
            if len(self._control_buffer) < end:
                return
            message = marshal.loads(bytes(self._control_buffer[4:end]))  # noqa: S302  -- written by our own watchdog
            del self._control_buffer[:end]
            self._handle_control(message)

    def _handle_control(self, message: tuple[Any, ...]) -> None:
        match message:
            case watchdog.STARTED, pid:
                self.runtime_pid = pid
                self.listeners.trust_process_tree(root=self.pid, runtime=pid)
                self._watch_runtime_exit(pid)
            case watchdog.REFUSED, _errno, error_text:
                reason = f"{self._command[0]!r} cannot be run: {error_text}"
                mismatch = describe_platform_mismatch(Path(self._command[0]))
                self._record_launch_failure(reason, fix=mismatch or "check the command and its permissions")
                self._stops_requested = self._stops_completed = 1
                self._start_draining(exit_code=None)
            case watchdog.EXITED, exit_code:
                self._start_draining(exit_code)
            case watchdog.GONE, survivor_count:
                self._stops_completed += 1
                if survivor_count:  # A process in an uninterruptible system call survived SIGKILL.
                    self._start_draining(-signal.SIGKILL)

    def _watch_runtime_exit(self, pid: int) -> None:
        # The watchdog does not reap the runtime, so the PID cannot have been reused. The watchdog normally
        # reports the exit, and this descriptor covers the case in which it is killed.
        with contextlib.suppress(AttributeError, OSError):
            self._pidfd = os.pidfd_open(pid)
            self._selector.register(self._pidfd, selectors.EVENT_READ, self._on_runtime_exit)

    def _on_runtime_exit(self) -> None:
        if self._pidfd is not None:
            self._close_count += 1
            self._selector.unregister(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = None
        if self._watchdog_lost:
            self._start_draining(-signal.SIGKILL)

    def _on_watchdog_lost(self) -> None:
        # The watchdog was killed, or exited after a failed launch. The runtime receives its parent-death
        # signal. Kill the rest of its session, and find other descendants by their inherited environment.
        if self._watchdog_lost:
            return
        self._watchdog_lost = True
        with contextlib.suppress(KeyError, ValueError):
            self._selector.unregister(self._control)
        if self.runtime_pid is not None:
            with contextlib.suppress(OSError):
                os.killpg(self.runtime_pid, signal.SIGKILL)
            leftovers.kill_tree(self._tree_name)
        self._stops_completed = self._stops_requested = max(self._stops_requested, 1)
        if self._pidfd is None or self.runtime_pid is None:
            if self.phase is Phase.BOOTING and self.runtime_pid is None and self.failure is None:
                self._record_launch_failure("the watchdog process exited before it started the runtime")
            exit_code = None if self.runtime_pid is None else -signal.SIGKILL
            self._start_draining(exit_code)

    # -- channels

    def _open_channel(self, name: str, source: int | socket.socket, on_data: Callable[[bytes], None]) -> None:
        self._channels[name] = source
        if isinstance(source, int):
            os.set_blocking(source, False)
        else:
            source.setblocking(False)
        self._selector.register(
            source, selectors.EVENT_READ, lambda: self._read_channel(name, source, on_data)
        )

    def _read_channel(self, name: str, source: int | socket.socket, on_data: Callable[[bytes], None]) -> None:
        if name == "comm" and self._outbox:
            self._flush_outbox()
            return
        try:
            if isinstance(source, int):
                data = os.read(source, READ_CHUNK_BYTES)
            else:
                data = source.recv(READ_CHUNK_BYTES)
        except (BlockingIOError, InterruptedError):
            return
        except OSError:  # Treat a connection reset as EOF.
            data = b""
        if not self._ever_connected and name in ("stdout", "stderr"):
            self._startup_output = (self._startup_output + data)[-MAX_STARTUP_OUTPUT_BYTES:]
        if not data:
            self._close_channel(name)
        on_data(data)
        if self.phase is Phase.DRAINING:  # Time spent in the receiver does not count as inactivity.
            self._quiet_since = time.monotonic()

    def _close_channel(self, name: str) -> None:
        source = self._channels.pop(name, None)
        if source is None:
            return
        self._close_count += 1
        with contextlib.suppress(KeyError, ValueError):
            self._selector.unregister(source)
        if isinstance(source, int):
            os.close(source)
        else:
            source.close()
        if name == "comm":
            self._comm = None
            self._outbox.clear()

    def _flush_outbox(self) -> None:
        assert self._comm is not None  # noqa: S101  -- callers checked
        try:
            while self._outbox:
                sent_bytes = self._comm.send(self._outbox[0])
                if sent_bytes < len(self._outbox[0]):
                    self._outbox[0] = self._outbox[0][sent_bytes:]
                else:
                    self._outbox.popleft()
        except (BlockingIOError, InterruptedError):
            pass
        except OSError:  # The next read detects the closed connection.
            self._outbox.clear()
        if self._is_writing != bool(self._outbox):
            self._is_writing = bool(self._outbox)
            events = selectors.EVENT_WRITE if self._is_writing else selectors.EVENT_READ
            self._selector.modify(self._comm, events, self._selector.get_key(self._comm).data)

    def _clear_wakeup(self) -> None:
        with contextlib.suppress(OSError):
            self._wake_read.recv(4096)

    # -- start and end

    def _advance_startup(self) -> None:
        connections = self.listeners.take_verified_channels()
        if connections is not None:
            self._comm = connections["comm"]
            self._close_count += 1
            self.listeners.close()
            self.phase = Phase.RUNNING
            self._ever_connected = True
            self._open_channel("comm", connections["comm"], self._receiver.receive_comm)
            self._open_channel("logs", connections["logs"], self._receiver.receive_logs)
            if self._outbox:
                self._flush_outbox()
            self._receiver.handle_connect()
        elif time.monotonic() >= self._startup_deadline and self.failure is None:
            self.has_startup_timed_out = True
            self._record_launch_failure(
                self._startup_timeout_reason + self.listeners.missing_channel_hint,
                self._suggest_startup_fix(),
            )
            self.stop(LEFTOVER_GRACE_SECONDS)

    def _suggest_startup_fix(self) -> str:
        if self.listeners.missing_channel_hint:  # One channel connected, so the program does use an SDK.
            return self._slow_fix
        if self._slow_fix:
            return f"{_MISSING_SDK_ADVICE}, or {self._slow_fix}"
        return _MISSING_SDK_ADVICE

    def _record_launch_failure(self, reason: str, fix: str = "") -> None:
        if self.failure is None:
            self._fix = fix
            self.failure = LaunchError(reason, said=self.startup_text, fix=fix)

    @property
    def startup_text(self) -> str:
        """The last output that the runtime printed before it connected."""
        return self._startup_output.decode("utf-8", "replace").strip()

    def _start_draining(self, exit_code: int | None) -> None:
        if self.phase in (Phase.DRAINING, Phase.ENDED):
            return
        if self.phase is Phase.BOOTING and exit_code is not None:
            cause = f"with exit code {exit_code}"
            if exit_code < 0:
                cause = f"by signal {-exit_code}"
            fix = _MISSING_SDK_ADVICE if exit_code == 0 else ""
            self._record_launch_failure(
                f"the runtime ended {cause} before it connected{self.listeners.missing_channel_hint}", fix
            )
        self.exit_code = exit_code
        self.exited_at = self._quiet_since = time.monotonic()
        self.phase = Phase.DRAINING
        self._close_count += 1
        self.listeners.close()
        if not self._watchdog_lost:
            self.stop(LEFTOVER_GRACE_SECONDS)

    def _finish_if_drained(self) -> None:
        if self._stops_completed < self._stops_requested:
            return
        now = time.monotonic()
        if self._tree_gone_at is None:
            self._tree_gone_at = now
        # A process outside the tree could keep a channel open and write to it indefinitely.
        is_idle = now - self._quiet_since >= DRAIN_IDLE_SECONDS
        is_overdue = now - self._tree_gone_at >= MAX_DRAIN_SECONDS
        if self._channels and not is_idle and not is_overdue:
            return
        self.is_output_cut = bool(self._channels) and not is_idle
        for name in list(self._channels):
            self._close_channel(name)
        if self.failure is not None:  # Rebuild the error now that all output has been read.
            self.failure = LaunchError(self.failure.reason, said=self.startup_text, fix=self._fix)
        self.phase = Phase.ENDED
