"""Run a hand-written Dag whose ``pay`` task records what it receives."""

from __future__ import annotations

import itertools
from collections import defaultdict

from airflow.sdk import DAG, task

_NUMBERS = itertools.count()
_PAID = defaultdict(list)


@task
def pay(value, copy=None, ti=None):
    """Record a payment."""
    _PAID[ti.dag_id].append(value)


@task
def invoices():
    """List three items."""
    return ["A", "B", "C"]


@task.approval
def review(invoice):
    """Pay this invoice?"""
    return invoice


def add_step(task_id, **arguments):
    """Add a task that does nothing."""
    return task(task_id=task_id, **arguments)(lambda: None)()


class Payments:
    """The only run of a new Dag. After each action, its tasks run until none can make progress."""

    def __init__(self, airflow, build):
        self.airflow, self.dag_id = airflow, f"payments_{next(_NUMBERS):04}"
        self.path, self.paid = f"/api/v2/dags/{self.dag_id}/dagRuns/R", _PAID[self.dag_id]
        self.deploy(build)
        self.call("rita", "POST", self.path.removesuffix("/R"), dag_run_id="R", logical_date=None)

    def deploy(self, build):
        """Store a version of the Dag."""

        def dag():
            with DAG(self.dag_id) as built:
                build()
            return built

        self.airflow.deploy(dag)

    def call(self, user, method, path, **body):
        """Send a request and return the response."""
        response = self.airflow.call(user, method, path, json=body or None)
        self.airflow.advance(self.dag_id)
        return response

    def answer(self, task_id, option, *, user="ada", index=-1, status=200, **values):
        """Answer a request."""
        path = f"{self.path}/taskInstances/{task_id}/{index}/hitlDetails"
        response = self.call(user, "PATCH", path, chosen_options=[option], params_input=values)
        assert response.status_code == status, response.text

    def mark(self, task_id, state="success", user="bob"):
        """Set the state of a task."""
        ti = self.airflow.task_instance(self.dag_id, task_id)
        in_loop = getattr(ti, "region_index", -1) >= 0
        region = f"?region_id={ti.region_id}&region_index={ti.region_index}" if in_loop else ""
        return self.call(user, "PATCH", f"{self.path}/taskInstances/{task_id}{region}", new_state=state)

    def clear(self, *task_ids, user="bob", **options):
        """Clear only these tasks, unless *options* add more."""
        body = {"dag_run_id": "R", "task_ids": task_ids, "only_failed": False, "dry_run": False, **options}
        return self.call(user, "POST", f"/api/v2/dags/{self.dag_id}/clearTaskInstances", **body)

    def state(self, task_id, index=-1):
        """Return the state of a task, or ``pending`` if it is waiting for an answer."""
        state = self.airflow.task_instance(self.dag_id, task_id, index).state
        return "pending" if state in ("awaiting_input", "deferred") else state

    def note(self, task_id):
        """Return the note of a task."""
        return self.airflow.call("admin", "GET", f"{self.path}/taskInstances/{task_id}").json()["note"]

    def run_note(self):
        """Return the note of the run."""
        return self.airflow.call("admin", "GET", self.path).json()["note"]
