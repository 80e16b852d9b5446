"""Apply each action to both runs, and check Handoff's run against the other and against the answers."""

from __future__ import annotations

import random
from collections import Counter

from airflow.providers.standard.operators import hitl as standard
from tests.model.generated.plans import NEEDS_ONE
from tests.model.generated.rules import require
from tests.model.reference import differences
from tests.model.reference.dags import World
from tests.model.reference.plans import SMALL
from tests.model.reference.runs import Run

from airflow_handoff.operators import hitl as handoff

FAILED = ("failed", "upstream_failed")


class Comparison:
    """Two runs of one plan."""

    def __init__(self, airflow, plan):
        self.airflow, self.plan = airflow, plan
        self.random = random.Random(f"{plan.seed} {plan.number}")
        self.world = World({node.name for node in plan.nodes if node.fault == "broken"})
        self.standard, self.handoff = self.runs = [
            Run(airflow, one, self.world) for one in (standard, handoff)
        ]
        self.nodes = {}
        #: The tasks with an allowed difference and the tasks after them, until the runs are equal again.
        self.diverged = set()
        #: Those of them that one run has only decided earlier. The next step compares them again.
        self._ahead = set()
        #: The state before and after each mark, by task and index.
        self.marks = {}
        #: The tasks that an edit added or renamed or gave another parent, and those that a user cleared.
        self.edited, self.cleared = set(), set()
        self.log, self.reached = [], Counter()

    def start(self):
        """Deploy both Dags and run them until they wait."""
        self.deploy(self.plan.nodes)
        self.call("rita", "POST", "dagRuns", {"dag_run_id": "R", "logical_date": None})
        self.advance()

    def deploy(self, nodes):
        """Deploy a version of both Dags."""
        self.nodes = {node.name: node for node in nodes}
        for run in self.runs:
            run.deploy(nodes)

    def relatives(self, name, *, upstream):
        """Return the IDs of all tasks before or after a task."""
        return self.standard.dag.get_task(name).get_flat_relative_ids(upstream=upstream)

    def call(self, user, method, path, body, task_id=None):
        """Send a request to both Dags and compare the statuses. Return whether Handoff's succeeded."""
        actual = self.handoff.call(user, method, path, body)
        if actual.status_code == 409 and _clears_one_item(body) and "for other items" in actual.text:
            # The manual lists this refusal. Neither run is cleared, so they stay comparable.
            self.log.append(f"{user}: {method} {path} {body} would repeat other items")
            return False
        expected = self.standard.call(user, method, path, body)
        self.log.append(f"{user}: {method} {path} {body} -> {expected.status_code}, {actual.status_code}")
        if actual.status_code == expected.status_code or (task_id in self.diverged and actual.is_success):
            return actual.is_success
        found = differences.Status(self, user, self.nodes.get(task_id), body, actual.status_code)
        self._allow(found, f"status {actual.status_code}", f"expected {expected.status_code}: {actual.text}")
        self._diverge(task_id)
        return actual.is_success

    def advance(self):
        """Run the ready tasks of both runs, and compare the states."""
        order = self.random.random()
        self.reached["worker"] += len(list(self.standard.advance(order)))
        for name, index, has_started in self.handoff.advance(order):
            self.reached["worker"] += 1
            if has_started and self.nodes[name].items:
                self._check_item(self.nodes[name], self.handoff.items[name, index])
        self._compare_states()

    def _compare_states(self):
        expected, actual = ({name: _merged(one) for name, one in run.states().items()} for run in self.runs)
        different = {name for name in self.nodes if expected.get(name) != actual.get(name)}
        self.log.append("    " + ", ".join(f"{name} {_shown(one)}" for name, one in actual.items()))
        self.log += [f"    standard: {name} {_shown(expected.get(name, {}))}" for name in sorted(different)]
        self.diverged -= self._ahead
        self._ahead = set()
        if not different:
            self.diverged.clear()
            states = [run.state() for run in self.runs]
            require(states[0] == states[1], "state of the run", f"{states[1]}, expected {states[0]}")
        for name in sorted(different, key=lambda name: len(self.relatives(name, upstream=True))):
            if name not in self.diverged:
                found = differences.States(
                    self, self.nodes[name], expected.get(name, {}), actual.get(name, {})
                )
                self._allow(found, "{1} instead of {0}".format(*next(iter(found.changes.values()))), name)
                added = self._diverge(name)
                if all(None in states for states in found.changes.values()):
                    self._ahead |= added

    def _allow(self, difference, kind, details):
        name = differences.explain(difference)
        require(name, kind, details)
        self.log.append(f"    allowed: {name}")
        self.reached[name] += 1

    def _diverge(self, name):
        """Stop comparing a task and those after it, or all tasks. Return those that were compared."""
        added = set({name, *self.relatives(name, upstream=False)} if name else self.nodes) - self.diverged
        self.diverged |= added
        return added

    # -- exactly the approved items run

    def _approved(self):
        """Return the items that need no further approval."""
        requests = self.handoff.requests("ask")
        approved = {
            one.item
            for index, one in requests.items()
            if one.state == "success" and (one.choice == "Approve" or ("ask", index) in self.marks)
        }
        is_optional = "large:items" in self.nodes["ask"].expand.values()
        return approved | ({SMALL} if is_optional else set()), requests

    def _check_item(self, node, item):
        approved, requests = self._approved()
        if "literal:regions" in node.expand.values() and len(node.expand) == 1:
            is_allowed = all(one.item in approved for one in requests.values() if one.item)
        else:
            # If a task before the request was marked, an item may never be asked about. Nobody rejected it.
            is_unasked = self.marks and item not in {one.item for one in requests.values()}
            is_allowed = item in approved or (is_unasked and node.rule != "all_success")
        if "ask" in node.expand.values() and self.marks:
            return  # A marked request has no output, which moves the later items. This is a documented limit.
        has_failed = any(one.state in FAILED for one in requests.values())
        if has_failed and node.rule not in ("all_success", *NEEDS_ONE):
            return  # Its trigger rule asks for it to run after a failure, with either provider.
        self.reached["checked item"] += 1
        require(
            is_allowed, "item ran without approval", f"{node.name} received {item!r}, but ask is {requests}"
        )

    def check_finished(self):
        """Check the run after all faults are repaired and all requests answered."""
        states = self.handoff.states()
        require(
            self.handoff.state() != "running" or self.standard.state() == "running", "run is stuck", states
        )
        if self.marks or self.edited:
            return
        failed = [name for name, found in states.items() if set(found.values()) & set(FAILED)]
        require(not failed, "task stays failed", failed)
        for node in self.nodes.values():
            if node.items == "matched" and node.kind != "empty":
                indexes = [index for index, state in states[node.name].items() if state == "success"]
                ran = sorted(self.handoff.items[node.name, index] for index in indexes)
                approved, requests = self._approved()
                if "large:items" in self.nodes["ask"].expand.values() and node.rule in NEEDS_ONE:
                    approved.discard(SMALL)
                self.reached["checked rejection"] += any(one.choice == "Reject" for one in requests.values())
                require(
                    ran == sorted(approved),
                    "approved item did not run",
                    f"{node.name} ran {ran} of {approved}",
                )


def _clears_one_item(body):
    return any(isinstance(task, list) for task in (body or {}).get("task_ids", ()))


def _merged(states):
    """Treat a task like an unexpanded one if its instances have one state and have not run."""
    values = set(states.values())
    return {-1: values.pop()} if values in ({None}, {"skipped"}, {"upstream_failed"}) else states


def _shown(states):
    return "/".join(map(str, states.values()))
