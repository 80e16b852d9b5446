"""
Find a runtime's orphaned processes by an inherited environment variable.

The watchdog normally adopts and terminates orphans. If it is killed, they are reparented to init and can only
be identified by their environment. The host then terminates them. If the host is also killed,
:func:`find_abandoned_processes` lists them.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
import uuid

#: The environment variable that identifies the process tree.
TREE_VARIABLE = "HANDOFF_TREE"
#: Seconds to wait for processes that survive SIGKILL in an uninterruptible system call.
KILL_TIMEOUT_SECONDS = 5.0


def generate_tree_name() -> str:
    """Return a unique process tree name that includes the PID and start time of this process."""
    return f"{os.getpid()}-{_read_start_time(os.getpid())}-{uuid.uuid4().hex}"


def _read_start_time(pid: int) -> str:
    """Return the start time of a process in clock ticks, or an empty string if unavailable."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            # Skip the command name, which can contain spaces and parentheses. The third field follows it.
            return file.read().rpartition(b")")[2].split()[19].decode()
    except OSError:
        return ""


def find_tree_pids(tree_name: str) -> list[int]:
    """Return the PIDs of the running processes in a tree. This requires /proc."""
    assignment = f"{TREE_VARIABLE}={tree_name}".encode()
    pids = []
    with contextlib.suppress(OSError):
        for entry in os.listdir("/proc"):
            if entry.isdigit() and int(entry) != os.getpid() and assignment in _read_environment(entry):
                pids.append(int(entry))
    return pids


def _read_environment(pid: str) -> list[bytes]:
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return file.read().split(b"\0")
    except OSError:  # The process has exited or belongs to another user.
        return []


def find_abandoned_processes() -> dict[int, str]:
    """Return the PID and command of each process whose host has exited. This requires /proc."""
    commands_by_pid = {}
    prefix = f"{TREE_VARIABLE}=".encode()
    with contextlib.suppress(OSError):
        for pid in filter(str.isdigit, os.listdir("/proc")):
            assignment = next((entry for entry in _read_environment(pid) if entry.startswith(prefix)), b"")
            tree_name = assignment.removeprefix(prefix).decode(errors="replace")
            host_pid, _, suffix = tree_name.partition("-")
            host_start_time = suffix.partition("-")[0]
            if host_pid.isdigit() and _read_start_time(int(host_pid)) != host_start_time:
                commands_by_pid[int(pid)] = _read_command(pid)
    return commands_by_pid


def _read_command(pid: str) -> str:
    try:
        with open(f"/proc/{pid}/comm", encoding="utf-8", errors="replace") as file:
            return file.read().strip()
    except OSError:
        return "already exited"


def kill_tree(tree_name: str) -> None:
    """Kill the remaining processes in a tree."""
    deadline = time.monotonic() + KILL_TIMEOUT_SECONDS
    running_pids = find_tree_pids(tree_name)
    while running_pids and time.monotonic() < deadline:
        for pid in running_pids:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.005)
        running_pids = find_tree_pids(tree_name)
