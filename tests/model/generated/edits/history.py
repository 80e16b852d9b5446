"""Run one plan with the standard provider and with Handoff, and check what each edit does.

- Handoff skips nothing that the standard provider runs, unless somebody has decided against it.
- No work starts against a decision or without one, whether or not the standard provider stops it, and
  whatever a User then marks and clears.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict

from airflow.providers.standard.operators import hitl as standard
from tests.model.generated.edits import model
from tests.model.generated.rules import require
from tests.model.reference import edits
from tests.model.reference.dags import World
from tests.model.reference.plans import BRANCHES, Node
from tests.model.reference.runs import Run

from airflow_handoff.operators import hitl as handoff

#: More than a Dag has requests in sequence.
_MAX_ROUNDS = 8
_FAVORITE_EDITS = (edits.insert_before, edits.rename, edits.change_model)


class History:
    """Two runs of one plan. Each user gives the same answer whenever a request asks, under any name."""

    def __init__(self, airflow, plan):
        self.plan, self.nodes = plan, {}
        self.random = random.Random(f"{plan.seed} {plan.number}")
        self.world = World({node.name for node in plan.nodes if node.fault == "broken"})
        self.standard, self.handoff = (Run(airflow, one, self.world) for one in (standard, handoff))
        self._agrees = defaultdict(lambda: self.random.random() < 0.65)
        self._has_marked = False
        self.log, self.reached = [], Counter()

    def play(self):
        """Apply the plan's actions, let the runs finish, and then try to get around the decisions."""
        self._deploy(self.plan.nodes)
        self._call("rita", "POST", "dagRuns", {"dag_run_id": "R", "logical_date": None})
        self._advance()
        for name in self.plan.actions:
            getattr(self, name)()
        self.clear_failed()
        if self.random.random() < 0.7:
            for _ in range(_MAX_ROUNDS):
                if not self.answer():
                    break
        self.run_again()
        for _ in range(1 if self.plan.short else 2):
            self.mark_and_clear()

    # -- actions

    def edit_dag(self):
        """Deploy an edit, mostly of the first task of a path."""
        nodes = list(self.nodes.values())
        free = [node for node in nodes if node.kind != "list"]
        heads = [one for one in free if any(self.nodes[name].kind in BRANCHES for name in one.parents)]
        node = self.random.choice(heads if heads and self.random.random() < 0.6 else free)
        possible = edits.list_edits(nodes, node)
        edit = self.random.choice(possible + [one for one in possible if one in _FAVORITE_EDITS] * 2)
        new = Node(f"new_{len(self.log)}", self.random.choice(("work", "work", "approval")))
        edited = edit(nodes, node, new)
        changed = [one for one in edited if one not in nodes]
        self.log.append(f"edit {edit.__name__} {node.name}: {'; '.join(map(str, changed))}")
        self.reached[edit.__name__] += 1
        self.reached["edit after the run"] += self.handoff.state() != "running"
        self._deploy(edited)
        self._advance()

    def answer(self):
        """Answer one pending request. Return whether there was one."""
        pending = self._list_instances(self.handoff, "pending") or self._list_instances(
            self.standard, "pending"
        )
        if not pending:
            return False
        name, index = self.random.choice(pending)
        for run in (self.standard, self.handoff):
            if (name, index) in self._list_instances(run, "pending"):
                options = run.requests(name)[index].options
                option = options[0 if self._agrees[self.nodes[name].identity, index] else -1]
                path = f"dagRuns/R/taskInstances/{name}/{index}/hitlDetails"
                response = run.call("ada", "PATCH", path, {"chosen_options": [option], "params_input": {}})
                require(response.is_success, "valid answer refused", response.text)
                self.log.append(f"{option} for {name}[{index}] in {run.dag_id}")
        self._advance()
        question = self.handoff.read_question(name, index)
        require("was changed" not in question, "edit is reported as tampering", question)
        return True

    def clear_failed(self):
        """Repair all faults, and clear the failed tasks."""
        self.world.broken.clear()
        if self._list_instances(self.handoff, "failed") or self._list_instances(self.standard, "failed"):
            self._call("bob", "POST", "dagRuns/R/clear", {"dry_run": False, "only_failed": True})
            self._advance()

    def run_again(self):
        """Clear one of the last tasks that have succeeded, without the tasks after it."""
        finished = {name for name, _ in self._list_instances(self.standard, "success")}
        names = [name for name, node in self.nodes.items() if name in finished and node.kind == "work"]
        if names:
            self._clear([self.random.choice(names[-2:])])
            self._advance()

    def mark_and_clear(self):
        """As a User, mark the parents of a task as successful and clear it, perhaps after a new choice."""
        self._has_marked = True
        branches = [name for name, node in self.nodes.items() if node.kind == "choice"]
        if branches and self.random.random() < 0.3:
            self._clear(branches)
            self._advance()
        node = self.random.choice([one for one in self.nodes.values() if one.kind == "work" and one.parents])
        states = self.handoff.states()
        for name in node.parents:
            for index, state in states.get(name, {}).items():
                if state != "success":
                    path = f"dagRuns/R/taskInstances/{name}" + (f"/{index}" if index >= 0 else "")
                    self._call("bob", "PATCH", path, {"new_state": "success"})
        self._clear([node.name])
        self._advance()

    def _clear(self, names):
        body = {"dry_run": False, "only_failed": False, "dag_run_id": "R", "task_ids": names}
        self._call("bob", "POST", "clearTaskInstances", body)

    def _deploy(self, nodes):
        self.nodes = {node.name: node for node in nodes}
        self.standard.deploy(nodes)
        self.handoff.deploy(nodes)

    def _call(self, user, method, path, body):
        """Send a request to Handoff's Dag, and to the other if no guard refuses it."""
        response = self.handoff.call(user, method, path, body)
        self.log.append(f"{user}: {method} {path} {body} -> {response.status_code}")
        require(response.status_code < 500, "server error", response.text)
        if response.is_success and not self._has_marked:
            self.standard.call(user, method, path, body)

    def _list_instances(self, run, state):
        found = run.states()
        return [(name, i) for name in self.nodes for i, one in found.get(name, {}).items() if one == state]

    # -- checks

    def _advance(self):
        order = self.random.random()
        ran = set()
        if not self._has_marked:
            ran = {(name, index) for name, index, has_run in self.standard.advance(order) if has_run}
        for name, index, has_run in self.handoff.advance(order):
            self.reached["worker"] += 1
            if self.nodes[name].kind != "work":
                continue
            if has_run:
                self._check_start(name, index)
                continue
            state, note = self.handoff.states()[name][index], self.handoff.read_note(name, index)
            self.log.append(f"    {name}[{index}] is {state}: {note}")
            self.reached[f"start {state}"] += 1
            if state == "skipped" and (name, index) in ran:
                self._check_skip(name, index, note)
        for run in (self.standard, self.handoff)[self._has_marked :]:
            shown = (f"{name} {'/'.join(map(str, one.values()))}" for name, one in run.states().items())
            self.log.append(f"    {'Handoff' if run is self.handoff else 'standard'}: {', '.join(shown)}")

    def _read_verdicts(self, index):
        """Return the verdict of each request for one item, and of those that are not mapped."""
        verdicts = {}
        for name in (name for name, node in self.nodes.items() if node.asks):
            requests = self.handoff.requests(name)
            request = requests.get(index) or requests.get(-1)
            verdicts[name] = request.choice if request and request.state == "success" else model.OPEN
        return verdicts

    def _check_skip(self, name, index, note):
        decisions = {one: it for one, it in self._read_verdicts(index).items() if it is not model.OPEN}
        is_decided = name in model.find_stopped_tasks(self.nodes, decisions, branches=False, starting=name)
        is_decided |= name in self._find_work_stopped_by(decisions, name)
        self.reached["checked skip"] += 1
        require(is_decided, "skipped without a decision", f"{name}[{index}]: {note}")

    def _check_start(self, name, index):
        verdicts = self._read_verdicts(index)
        decisions = {one: verdict for one, verdict in verdicts.items() if verdict is not model.OPEN}
        self.reached["checked start"] += 1
        require(name not in self._find_work_stopped_by(decisions, name), "rejected work ran", (name, index))
        require(name not in self._find_work_stopped_by(verdicts, name), "pending work ran", (name, index))

    def _find_work_stopped_by(self, verdicts, name):
        """Leave out the paths that only a plain branch has not chosen, which Handoff does not guard."""
        unchosen = model.find_stopped_tasks(self.nodes, {}, starting=name)
        return model.find_stopped_tasks(self.nodes, verdicts, starting=name) - unchosen
