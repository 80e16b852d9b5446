"""What the tests of KubernetesExecutor and EdgeExecutor share."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from dev.kubelet import Pod
from dev.stack import ROOT, Stack

from tests.system.conftest import Run

DAGS = ROOT / "tests" / "system" / "dags" / "executors"
_COORDINATOR = {
    "classpath": "airflow_handoff.coordinators.PythonCoordinator",
    "kwargs": {"module": str(ROOT / "tests" / "languages" / "python" / "gated.py")},
    "extra": {"worker_container_repository": "airflow-python", "worker_container_tag": "1"},
}
SETTINGS = {
    "AIRFLOW__SDK__COORDINATORS": json.dumps({"python": _COORDINATOR}),
    "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({"python": "python"}),
    "AIRFLOW__HANDOFF__SECRET_KEY": "a key that only the servers have, 0123456789",
}


def start(stack: Stack, dag_id: str, run_id: str | None = None) -> Run:
    """Trigger a run."""
    return Run(stack, dag_id, stack.trigger(dag_id, run_id=run_id))


def asking(stack: Stack, dag_id: str, run_id: str | None = None) -> Run:
    """Trigger a run, and return as soon as its task ``ask`` has suspended."""
    run = start(stack, dag_id, run_id)
    stack.until("the request", lambda: run.states().get("ask") == stack.suspended_state, every=0.2)
    return run


def pod_of(run: Run, task_id: str, number: int = 0) -> Pod:
    """Wait until the task has this pod."""
    pods = partial(run.stack.kubelet.pods, run.run_id, task_id)
    return run.stack.until("a pod", lambda: pods()[number:], every=0.1)[0]


def vote_at_once(run: Run) -> list[int]:
    """Send three approvals together, and return the statuses."""

    def vote(user: str) -> int:
        return run.answer("ask", "Approve", user=user).status_code

    with ThreadPoolExecutor() as pool:
        return list(pool.map(vote, ("alice", "bob", "carol")))
