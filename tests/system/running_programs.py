"""Observe and stop the programs of running tasks."""

from __future__ import annotations

import re
from typing import Any

import psutil


def is_gone(pid: int) -> bool:
    """Return whether a process has exited."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def children(run: Any, task_id: str = "linger", try_number: int = 1) -> list[int]:
    """Wait until a long-running task logs its PID and those of its two children."""

    def named() -> list[int]:
        found = re.search(r"children: ([\d ]+)\.", run.task_log(task_id, try_number))
        return [int(pid) for pid in found[1].split()] if found else []

    found: list[int] = run.stack.until(f"the children of {task_id}", named)
    assert len(found) == 3
    return found


def wait_until_gone(run: Any, pids: list[int]) -> None:
    """Wait until these processes exit."""
    run.stack.until(f"{pids} to end", lambda: all(map(is_gone, pids)), timeout=60)


def mark_failed(run: Any, task_id: str) -> None:
    """Mark a task as failed, as the Airflow UI does."""
    answer = run.stack.client().patch(f"{run.api}/taskInstances/{task_id}", json={"new_state": "failed"})
    assert answer.status_code == 200, answer.text
