"""Test starting a program, communicating with it and stopping its process tree."""

from __future__ import annotations

import errno
import os
import signal
import socket
import statistics
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest

from airflow_handoff._process import Host, Phase
from airflow_handoff._process import host as host_module
from airflow_handoff._process import listeners as listeners_module
from airflow_handoff.exceptions import LaunchError

pytestmark = pytest.mark.slow

ENV = {"PATH": os.environ["PATH"]}
CONNECT = """
import os, signal, socket, subprocess, sys, time
def connect(which):
    host, port = next(a for a in sys.argv if a.startswith(f"--{which}=")).split("=")[1].split(":")
    return socket.create_connection((host, int(port)))
def meet():
    comm, logs = connect("comm"), connect("logs")
    assert comm.recv(3) == b"go."
    return comm, logs
"""


class Listener:
    """A receiver that records everything."""

    def __init__(self) -> None:
        self.heard: dict[str, bytes] = {name: b"" for name in ("comm", "logs", "stdout", "stderr")}
        self.ended: set[str] = set()
        self.is_connected = False
        self.on_comm: Callable[[bytes], None] = lambda data: None

    def handle_connect(self) -> None:
        """Record the connection."""
        self.is_connected = True

    def _hear(self, name: str, data: bytes) -> None:
        self.heard[name] += data
        if not data:
            self.ended.add(name)

    def receive_comm(self, data: bytes) -> None:
        """Record the data."""
        self._hear("comm", data)
        self.on_comm(data)

    def receive_logs(self, data: bytes) -> None:
        """Record the data."""
        self._hear("logs", data)

    def receive_stdout(self, data: bytes) -> None:
        """Record the data."""
        self._hear("stdout", data)

    def receive_stderr(self, data: bytes) -> None:
        """Record the data."""
        self._hear("stderr", data)


class Stage:
    """A host and its receiver, with helpers to run them."""

    def __init__(self, listener: Listener | None = None) -> None:
        self.listener = listener or Listener()
        self.host = Host(self.listener)

    def python(self, body: str) -> None:
        """Launch a runtime written in Python; ``meet()`` connects it and waits for the first bytes."""
        self.host.send(b"go.")
        self.host.launch([sys.executable, "-c", CONNECT + textwrap.dedent(body)], ENV)

    def until(self, condition: Callable[[], object], limit: float = 30) -> None:
        """Run the host until the condition is true."""
        end = time.monotonic() + limit
        while not condition():
            assert time.monotonic() < end, f"not within {limit} s: {self.listener.heard}"
            self.host.handle_events(0.05)

    def to_the_end(self) -> None:
        """Run the host until the process tree has exited."""
        self.until(lambda: self.host.phase is Phase.ENDED)


@pytest.fixture
def stage() -> Iterator[Stage]:
    """A prepared host."""
    made = Stage()
    yield made
    made.host.close()


def gone(pid: int) -> bool:
    """Return whether a process has exited."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def wait_until_gone(pids: list[int]) -> None:
    """A process that was killed closes its files before it has exited."""
    end = time.monotonic() + 10
    while not all(gone(pid) for pid in pids):
        assert time.monotonic() < end, [pid for pid in pids if not gone(pid)]
        time.sleep(0.05)


def test_all_output_is_received(stage: Stage) -> None:
    """This covers all four channels and the exit code."""
    stage.python("""
        comm, logs = meet()
        comm.sendall(b"question"); answer = comm.recv(100)
        logs.sendall(b"a line\\n"); print("said", answer.decode()); print("tail", file=sys.stderr, end="")
        sys.exit(7)
    """)
    stage.host.send(b"early, ")
    stage.host.send(b"answer")
    stage.to_the_end()
    heard = stage.listener.heard
    assert heard["comm"] == b"question"
    assert heard["logs"] == b"a line\n"
    assert heard["stdout"].startswith(b"said early")
    assert heard["stderr"] == b"tail"
    assert stage.listener.ended == {"comm", "logs", "stdout", "stderr"}
    assert stage.host.exit_code == 7
    assert stage.host.failure is None


def test_defaults_of_signals_and_standard_input(stage: Stage) -> None:
    """A program starts with default signal handlers and empty standard input."""
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        ours = Stage()
        ours.python("""
            comm, logs = meet()
            print([signal.getsignal(s) is signal.SIG_IGN for s in (signal.SIGINT, signal.SIGTERM)])
            print(repr(sys.stdin.read()), os.getsid(0) == os.getpid(), signal.pthread_sigmask(0, ()))
        """)
        ours.to_the_end()
        ours.host.close()
    finally:
        signal.signal(signal.SIGINT, before)
    assert ours.listener.heard["stdout"] == b"[False, False]\n'' True set()\n"


def test_missing_command(stage: Stage) -> None:
    """The failure includes the operating system's error."""
    stage.host.launch(["/no/such/program"], ENV)
    stage.to_the_end()
    assert "'/no/such/program' cannot be run: No such file" in str(stage.host.failure)


def test_early_log(stage: Stage) -> None:
    """The output of a runtime that dies before it connects is kept and repeated."""
    stage.host.launch(["sh", "-c", "echo one; echo two >&2; exit 3"], ENV)
    stage.to_the_end()
    assert stage.listener.heard["stdout"] == b"one\n"
    assert stage.listener.heard["stderr"] == b"two\n"
    assert "ended with exit code 3 before it connected" in str(stage.host.failure)
    assert stage.host.failure is not None
    assert {"one", "two"} == set(stage.host.failure.said.split())


def test_slow_start() -> None:
    """Output is seen meanwhile; the failure names the limit and what was printed."""
    stage = Stage()
    stage.host.launch(["sh", "-c", "echo warming up; sleep 600 & sleep 600"], ENV, startup_timeout=1.5)
    stage.until(lambda: stage.listener.heard["stdout"] == b"warming up\n")
    assert stage.host.failure is None
    stage.to_the_end()
    stage.host.close()
    assert str(stage.host.failure).startswith("the runtime did not connect within 1.5 s")
    assert all(hint in str(stage.host.failure) for hint in ("SDK", "task_startup_timeout"))
    assert "it printed: warming up" in str(stage.host.failure)


LINGERERS = """
    comm, logs = meet()
    deaf = "import signal,time;[signal.signal(s, signal.SIG_IGN) for s in (1, 2, 15)];time.sleep(600)"
    pids = [
        subprocess.Popen(["sleep", "600"]).pid,
        subprocess.Popen(["sleep", "600"], start_new_session=True, stdout=subprocess.DEVNULL).pid,
        subprocess.Popen([sys.executable, "-c", deaf], start_new_session=True, stderr=subprocess.DEVNULL).pid,
    ]
    read, write = os.pipe()
    if not os.fork():  # the double fork of a daemon
        os.setsid()
        pid = os.fork()
        if pid:
            os.write(write, str(pid).encode()); os._exit(0)
        time.sleep(600)
    pids.append(int(os.read(read, 100)))
    comm.sendall(" ".join(map(str, pids)).encode() + b".")
"""


@pytest.mark.parametrize("how", ["stop", "exit", "killed", "close"])
def test_grandchild(stage: Stage, how: str) -> None:
    """All descendants are stopped, including daemons and those that ignore signals."""
    stage.python(LINGERERS + ("    time.sleep(600)" if how != "exit" else ""))
    stage.until(lambda: b"." in stage.listener.heard["comm"])
    pids = [int(pid) for pid in stage.listener.heard["comm"].strip(b".").split()]
    assert len(pids) == 4
    started = time.monotonic()
    if how == "stop":
        stage.host.stop(0.5)
    elif how == "killed":
        assert stage.host.runtime_pid is not None
        os.kill(stage.host.runtime_pid, signal.SIGKILL)
    if how == "close":
        stage.host.close()
    else:
        stage.to_the_end()
    assert all(gone(pid) for pid in pids)
    # A regression would take a minute; the grace period is half a second.
    assert time.monotonic() - started < 30


def test_killing_the_host_stops_the_process_tree(tmp_path: Path) -> None:
    """SIGKILL of the host clears the whole tree within seconds."""
    script = tmp_path / "host.py"
    script.write_text(
        "import sys; sys.path.insert(0, sys.argv[1])\n"
        "from test_host import Stage, LINGERERS\n"
        "s = Stage(); s.python(LINGERERS + '    time.sleep(600)')\n"
        "s.until(lambda: b'.' in s.listener.heard['comm'])\n"
        "print(s.host.pid, s.host.runtime_pid, s.listener.heard['comm'].decode().strip('.'), flush=True)\n"
        "s.until(lambda: False, 600)\n"
    )
    host = subprocess.Popen(
        [sys.executable, str(script), str(Path(__file__).parent)], stdout=subprocess.PIPE, text=True
    )
    assert host.stdout is not None
    pids = [int(pid) for pid in host.stdout.readline().split()]
    assert len(pids) == 6
    host.kill()
    host.wait()
    host.stdout.close()
    wait_until_gone(pids)


def test_a_killed_guard_ends_the_runtime(stage: Stage) -> None:
    """A watchdog that is itself killed takes the runtime's session with it, and the host notices."""
    stage.python('comm, logs = meet(); subprocess.Popen(["sleep", "600"]); time.sleep(600)')
    stage.until(lambda: stage.listener.is_connected)
    runtime = stage.host.runtime_pid
    assert runtime is not None
    os.kill(stage.host.pid, signal.SIGKILL)
    stage.to_the_end()
    wait_until_gone([runtime])
    assert stage.host.exit_code == -signal.SIGKILL


def test_a_child_does_not_outlive_a_killed_watchdog(stage: Stage, tmp_path: Path) -> None:
    """A child in a session of its own, whose parent is gone, does not outlive a watchdog that is killed."""
    pids = tmp_path / "pids"
    stage.python(
        "comm, logs = meet()\n"
        "child = subprocess.Popen(['sh', '-c', 'sleep 600 & echo $! $$ > \"$1\"; wait', 'sh', "
        f"{str(pids)!r}], start_new_session=True)\n"
        "time.sleep(600)"
    )
    stage.until(lambda: stage.listener.is_connected and pids.exists() and len(pids.read_text().split()) == 2)
    children = [int(pid) for pid in pids.read_text().split()]
    os.kill(stage.host.pid, signal.SIGKILL)
    stage.to_the_end()
    wait_until_gone(children)
    assert stage.host.exit_code == -signal.SIGKILL


def test_watchdog_is_reaped_after_failed_setup(monkeypatch: pytest.MonkeyPatch) -> None:
    """The task fails, and no zombie is left behind."""
    guards: list[Any] = []
    real = subprocess.Popen

    def remember(*arguments: Any, **more: Any) -> Any:
        guards.append(real(*arguments, **more))
        return guards[-1]

    def broken(*arguments: Any) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(subprocess, "Popen", remember)
    monkeypatch.setattr("airflow_handoff._process.host.Listeners", broken)
    with pytest.raises(LaunchError, match="Too many open files"):
        Stage()
    (watchdog,) = guards
    assert watchdog.returncode is not None


def test_exit_is_detected_immediately() -> None:
    """The host does not wait for the next poll."""
    tails = []
    for _ in range(20):
        stage = Stage()
        stage.python("comm, logs = meet(); logs.sendall(repr(time.monotonic()).encode())")
        stage.to_the_end()
        ended = time.monotonic()
        stage.host.close()
        tails.append(ended - float(stage.listener.heard["logs"]))
    # A regression would take five seconds. Allow outliers on a busy machine.
    assert max(tails) < 4
    assert statistics.median(tails) < 0.5


def test_slow_receiver_gets_all_output(monkeypatch: pytest.MonkeyPatch) -> None:
    """Processing a chunk may take longer than the idle timeout."""
    clock = [0.0]
    monkeypatch.setattr(host_module, "time", SimpleNamespace(monotonic=lambda: clock[0]))

    class Slow(Listener):
        def receive_logs(self, data: bytes) -> None:
            time.sleep(0.05)  # meanwhile the runtime ends, and its watchdog says so
            clock[0] += 2 * host_module.DRAIN_IDLE_SECONDS
            super().receive_logs(data)

    stage = Stage(Slow())
    stage.python("comm, logs = meet(); logs.sendall(b'.' * 500_000)")
    stage.to_the_end()
    stage.host.close()
    assert len(stage.listener.heard["logs"]) == 500_000


def test_wait_without_timeout(stage: Stage) -> None:
    """The wait ends when the program exits."""
    stage.python("comm, logs = meet(); time.sleep(0.2)")
    while stage.host.phase is not Phase.ENDED:
        stage.host.handle_events(float("inf"))
    assert stage.host.exit_code == 0


def test_grandchild_holding_output_causes_no_delay(stage: Stage) -> None:
    """A child that keeps standard output open does not keep the task alive."""
    stage.python('comm, logs = meet(); subprocess.Popen(["sleep", "600"]); print(time.monotonic())')
    stage.to_the_end()
    # A regression would take a minute.
    assert time.monotonic() - float(stage.listener.heard["stdout"]) < 30


@pytest.mark.skipif(sys.platform != "linux", reason="Only Linux can open the pipe of another process")
def test_draining_output_is_bounded(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    """Reading ends even if an unrelated process keeps writing."""
    monkeypatch.setattr(host_module, "MAX_DRAIN_SECONDS", 1.0)
    stage.python("comm, logs = meet(); comm.recv(100)")
    stage.until(lambda: stage.host.phase is Phase.RUNNING)
    done = threading.Event()
    with open(f"/proc/{stage.host.runtime_pid}/fd/1", "wb", buffering=0) as output:

        def write() -> None:
            while not done.wait(0.05):
                output.write(b"more\n")

        writer = threading.Thread(target=write)
        writer.start()
        try:
            stage.host.send(b"end")
            stage.to_the_end()
        finally:
            done.set()
            writer.join()


def test_listener_with_no_descriptor_left_does_not_spin(stage: Stage) -> None:
    """The listener stays readable when accept fails, so the host must back off."""

    class Full:
        """A listener of a process at its limit."""

        def accept(self) -> None:
            """Fail."""
            raise OSError(errno.EMFILE, "Too many open files")

    begun = time.monotonic()
    stage.host.listeners._accept_connections("comm", Full())  # type: ignore[arg-type]
    assert time.monotonic() - begun >= listeners_module.POLL_INTERVAL_SECONDS


def test_stray_peer(stage: Stage) -> None:
    """Fifteen unrelated connections per listener are rejected without delay."""
    strangers = []
    for listener in ("comm", "logs"):
        host, port = stage.host.listeners.get_address(listener).split(":")
        strangers += [socket.create_connection((host, int(port))) for _ in range(15)]
    started = time.monotonic()
    stage.python('comm, logs = meet(); comm.sendall(b"us"); time.sleep(600)')
    stage.until(lambda: stage.listener.heard["comm"])
    # A regression would take a second per connection.
    assert time.monotonic() - started < 12
    assert stage.listener.heard["comm"] == b"us"
    for stranger in strangers:
        stranger.settimeout(5)
        assert stranger.recv(1) == b""
        stranger.close()


def test_unrelated_peer_is_ignored(stage: Stage) -> None:
    """Its data never reaches the receiver."""
    host, port = stage.host.listeners.get_address("comm").split(":")
    with socket.create_connection((host, int(port))) as stranger:
        stranger.sendall(b"evil")
        stage.python('comm, logs = meet(); comm.sendall(b"good")')
        stage.to_the_end()
    assert stage.listener.heard["comm"] == b"good"


def test_child_of_the_runtime_may_connect(stage: Stage) -> None:
    """A launcher's child, and even its daemon, is part of the tree."""
    inner = 'comm, logs = meet(); comm.sendall(b"child")'
    stage.python(
        f"code = {CONNECT + inner!r}\n"
        "subprocess.Popen([sys.executable, '-c', code, *sys.argv[1:]], start_new_session=True).wait()"
    )
    stage.to_the_end()
    assert stage.listener.heard["comm"] == b"child"


def test_backpressure(stage: Stage) -> None:
    """Reading pauses while a reply is unsent, and other channels continue."""
    stage.python("""
        comm, logs = meet()
        comm.setblocking(False)
        sent = 0
        try:
            while True: sent += comm.send(b"?" * 65536)
        except BlockingIOError: pass
        logs.sendall(b"full\\n")
        time.sleep(600)
    """)
    answers = 0

    def answer(data: bytes) -> None:
        nonlocal answers
        answers += 1
        stage.host.send(b"x" * 50_000_000)

    stage.listener.on_comm = answer
    stage.until(lambda: b"full" in stage.listener.heard["logs"])
    for _ in range(20):
        stage.host.handle_events(0.01)
    assert 1 <= answers <= 2
    stage.host.stop(0)
    stage.to_the_end()


def test_waking_from_another_thread(stage: Stage) -> None:
    """A waiting step returns when it is woken."""
    stage.python("comm, logs = meet(); time.sleep(600)")
    stage.until(lambda: stage.listener.is_connected)
    called = threading.Event()

    def call() -> None:
        called.set()
        stage.host.wake()

    started = time.monotonic()
    threading.Timer(0.2, call).start()
    while not called.is_set():
        stage.host.handle_events(30)
    assert time.monotonic() - started < 10


def test_nothing_is_left_open() -> None:
    """No descriptors or child processes leak."""
    me = psutil.Process()
    before = me.num_fds()
    for _ in range(3):
        stage = Stage()
        stage.python("comm, logs = meet()")
        stage.to_the_end()
        stage.host.close()
    assert me.num_fds() == before
    assert [child for child in me.children() if "watchdog.main()" in " ".join(child.cmdline())] == []
