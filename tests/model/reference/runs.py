"""The run of one provider's Dag."""

from __future__ import annotations

import itertools
import random
from collections import defaultdict
from typing import NamedTuple

from airflow.models import DagRun
from airflow.models.hitl import HITLDetail
from airflow.utils.session import create_session
from dev.deployment import MAX_WORKERS, SUSPENDED
from sqlalchemy import select
from tests.model.generated.rules import Violation
from tests.model.reference import dags

_NUMBERS = itertools.count()


class Request(NamedTuple):
    """What Airflow stores about the current attempt of a HITL task."""

    state: str | None
    item: str | None = None
    options: tuple[str, ...] = ()
    choice: str | None = None


class Run:
    """The only run of a Dag that uses the operators in the module *provider*."""

    def __init__(self, airflow, provider, world):
        self.airflow, self.provider, self.world = airflow, provider, world
        self.dag_id = f"compared_{next(_NUMBERS)}"
        #: The item that each task instance received last, by task and index.
        self.items = {}
        self._received = []

    @property
    def dag(self):
        """The latest version of the Dag."""
        return self.airflow.dags[self.dag_id]

    def deploy(self, nodes):
        """Deploy a version of the Dag."""
        self.airflow.deploy(lambda: dags.build(self.dag_id, nodes, self.provider, self.world, self._received))

    def call(self, user, method, path, body):
        """Send a request to a path below that of the Dag."""
        return self.airflow.call(user, method, f"/api/v2/dags/{self.dag_id}/{path}", json=body)

    def advance(self, order):
        """Run tasks until none is ready. Yield the ID and index of each, and whether its function was called.

        :param order: the seed of the order in which ready tasks run.
        """
        for _ in range(MAX_WORKERS):
            if not (ready := self.airflow.schedule(self.dag_id)):
                return
            ti = min(ready, key=lambda ti: random.Random(f"{order} {ti.task_id} {ti.map_index}").random())
            self._received.clear()
            self.airflow.execute(ti)
            if self._received:
                self.items[ti.task_id, ti.map_index] = self._received[0]
            yield ti.task_id, ti.map_index, bool(self._received)
        raise Violation("endless rescheduling", self.dag_id)

    def state(self):
        """Return the state of the run."""
        with create_session(scoped=False) as session:
            return str(session.scalar(select(DagRun.state).filter_by(dag_id=self.dag_id)))

    def states(self):
        """Return the states of each task's instances by index. A suspended one is ``pending``."""
        found = defaultdict(dict)
        for ti in self.airflow.task_instances(self.dag_id):
            found[ti.task_id][ti.map_index] = _state(ti)
        return dict(found)

    def requests(self, task_id):
        """Return the requests of a task by index."""
        found = {}
        with create_session(scoped=False) as session:
            for ti in self.airflow.task_instances(self.dag_id, task_id):
                found[ti.map_index] = Request(_state(ti))
                if row := session.get(HITLDetail, ti.id):
                    shown = (dags.item_in(row.subject, row.body), tuple(row.options))
                    found[ti.map_index] = Request(_state(ti), *shown, (row.chosen_options or [None])[0])
        return found

    def read_question(self, task_id, index):
        """Return the subject and the body of a request, if it has opened."""
        with create_session(scoped=False) as session:
            row = session.get(HITLDetail, self.airflow.task_instance(self.dag_id, task_id, index).id)
            return f"{row.subject} {row.body}" if row else ""

    def read_note(self, task_id, index):
        """Return the note of a task instance."""
        path = f"dagRuns/R/taskInstances/{task_id}" + (f"/{index}" if index >= 0 else "")
        return self.call("admin", "GET", path, None).json()["note"]


def _state(ti):
    return "pending" if ti.state in SUSPENDED else ti.state and str(ti.state)
