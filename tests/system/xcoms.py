"""Read the results of tasks."""

from __future__ import annotations


def results(run, task_id):
    """Return what the successful instances of a task have returned."""
    found = [one for one in run.task_instances() if (one["task_id"], one["state"]) == (task_id, "success")]
    return sorted(run.xcom(task_id, map_index=one["map_index"]) for one in found)
