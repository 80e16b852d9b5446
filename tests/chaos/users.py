"""Take Dag runs through their requests while the deployment is failing, and check them against the oracle."""

from __future__ import annotations

import contextlib
import datetime
import random
import time
from decimal import Decimal

import httpx
from tests.model.oracle import Oracle
from tests.model.scenarios import CALLBACK, USERS

#: Seconds after which a run that makes no progress counts as stuck.
STUCK_AFTER = 900


class Users:
    """Sends each call to a random API server, and repeats it until the response is definite."""

    def __init__(self, cluster, dag_id, run_id):
        self.cluster, self.dag_id, self.run_id = cluster, dag_id, run_id
        self.choices = random.Random(run_id)
        self.path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}"
        self.call(
            "rita", "POST", self.path.rpartition("/")[0], json={"dag_run_id": run_id, "logical_date": None}
        )

    def attempts(self, what):
        """Pace a retry loop, and fail if it takes too long."""
        deadline = time.monotonic() + STUCK_AFTER
        while time.monotonic() < deadline:
            yield
            time.sleep(2)
        raise AssertionError(f"stuck waiting for {what}")

    def call(self, user, method, path, **request):
        """Return the first response that is not a temporary failure."""
        for _ in self.attempts(f"{method} {path}"):
            server = random.choice((self.cluster.url, self.cluster.second_url))
            with contextlib.suppress(httpx.TransportError):
                response = self.cluster.client(user).request(method, server + path, **request)
                if response.status_code < 500 and response.status_code != 425:
                    return response
                assert response.status_code != 500 or "/handoff/" not in path, f"500 from {path}"

    def get(self, path):
        """Read a resource."""
        return self.call("admin", "GET", path).json()

    def describe_tasks(self):
        """Name each task of the run with its state and try, for the report of a violation."""
        try:
            instances = self.get(f"{self.path}/taskInstances")["task_instances"]
        except (AssertionError, KeyError) as error:
            return f"its tasks cannot be read: {error!r}"
        return ", ".join(f"{ti['task_id']} is {ti['state']} in try {ti['try_number']}" for ti in instances)

    def wait_for(self, task_id, *states):
        """Wait until a task is in one of *states* or has finished, and return its state."""
        for _ in self.attempts(f"{task_id} to be {states or 'finished'}"):
            state = self.get(f"{self.path}/taskInstances/{task_id}")["state"]
            if state in (*states, "success", "failed", "skipped", "upstream_failed"):
                return state

    def result(self, task_id):
        """Return a task's return value."""
        return self.get(f"{self.path}/taskInstances/{task_id}/xcomEntries/return_value")["value"]

    def check_programs(self):
        """Both kinds of non-Python task finish with their result."""
        for task_id in ("stub", "runtime"):
            state = self.wait_for(task_id)
            assert state == "success", f"{task_id} is {state}"
            result = self.result(task_id)
            assert result == 42, f"{task_id} is {state} with the result {result!r}"
        return 0

    def check_request(self, scenario):
        """Answer until the oracle says that the request is decided, and return the number of answers."""
        oracle, accepted = Oracle(scenario), 0
        while oracle.outcome is None:
            state = self.wait_for("ask", "awaiting_input")
            assert state == "awaiting_input", f"ask is {state} without its answers"
            user, quantity = self.choices.choice(USERS), self.choices.choice([oracle.quantity] * 3 + [4])
            approves = scenario.no is None or self.choices.random() < 0.8
            response = self._answer(scenario, user, scenario.yes if approves else scenario.no, quantity)
            # A response can be lost after the commit, so the repeated call may be denied as a duplicate.
            stored = (
                len(self.get(f"/handoff/v1/audit?dag_id={self.dag_id}&run_id={self.run_id}")["entries"])
                - accepted
            )
            assert stored in ((1,) if response.is_success else (0, 1)), f"stored {stored} times"
            assert stored or not oracle.must_accept(user), response.text
            if stored:
                oracle.accept(user, approves, quantity)
                accepted += 1
        state = self.wait_for("ask", "awaiting_input")
        assert state != "awaiting_input", f"ask is {state}, so an accepted answer was lost"
        state = self.wait_for("pay")
        assert (state == "success") == (oracle.outcome == "approved"), (
            f"pay is {state} although {oracle.outcome}"
        )
        if state == "success":
            oracle.check_payment(eval(self.result("pay"), {"Decimal": Decimal, "datetime": datetime}))
        return accepted

    def _answer(self, scenario, user, option, quantity):
        path, data = f"/handoff/v1/dags/{self.dag_id}/runs/{self.run_id}", {"quantity": quantity}
        if scenario == CALLBACK:
            body = {"status": option, "payload": data}
            return self.call(
                "admin", "POST", f"{path}/callbacks/ask", json=body, headers={"Idempotency-Key": "k"}
            )
        if self.choices.random() < 0.5:
            return self.call(user, "POST", f"{path}/answer/ask", json={"options": [option], "data": data})
        body = {"chosen_options": [option], "params_input": data}
        return self.call(user, "PATCH", f"{self.path}/taskInstances/ask/-1/hitlDetails", json=body)
