"""Play a plan through the public endpoints, and record what users saw and did."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from datetime import UTC, datetime, timedelta

from dev.deployment import MAX_WORKERS, SUSPENDED
from tests.model.generated.rules import require
from tests.model.generated.stalls import give_up_at_once
from tests.model.retries import oracle
from tests.model.retries.oracle import Response, Shown, Work
from tests.model.retries.plans import APPROVALS, Step
from tests.model.retries.world import MAP_INDEX, TIMEOUT, World, build_dag
from tests.model.run import Forms

_NUMBERS = itertools.count()
#: The timeouts that end a history, which ``ask()`` needs for each invoice.
_FINAL_STEPS = (Step("time_out"),) * 4


class History:
    """One run of a new Dag, triggered by rita."""

    def __init__(self, airflow, plan):
        self.airflow = airflow
        self.plan = plan
        self.random = random.Random(f"{plan.seed}/{plan.number}/steps")
        self.world = World(**plan.initial)
        self.dag_id = f"retries_{next(_NUMBERS):05}"
        self.path = f"/api/v2/dags/{self.dag_id}/dagRuns/R"
        self.handoff_path = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self.map_index = MAP_INDEX if plan.shape == "mapped" and plan.features["policy"] else -1
        self.log = []
        self.reached = Counter()
        self.responses = []
        self.clears = 0
        #: Whether anything has changed since the last clear.
        self.has_changed = False
        #: The request as it was last seen since the last clear, and the same for each invoice.
        self.shown = None
        self.shown_by_item = {}
        self.timed_out_items = set()
        self.opened_overdue = {}
        self.checked_work = 0
        #: Each piece of work that a user has caused, and each answer whose question a retry has replaced.
        self.chosen_work, self.replaced_answers = [], []

    def start(self):
        """Trigger the run, and let it open its request."""
        self.airflow.emails.clear()
        self.airflow.deploy(lambda: build_dag(self.dag_id, self.plan, self.world))
        self.call(
            "rita", "POST", self.path.removesuffix("/R"), json={"dag_run_id": "R", "logical_date": None}
        )
        self.advance()

    def play(self):
        """Run all steps."""
        self.start()
        for step in self.plan.steps:
            self.take_step(step if self.is_pending() else Step("clear", step.changes))
        for step in _FINAL_STEPS:
            if self.is_pending():
                self.take_step(step)
        self.check_export()

    def take_step(self, step):
        """Let something happen, change the world, and run the tasks."""
        before = self.shown
        count = len(self.responses)
        self.log.append(f"{step}")
        getattr(self, step.event)()
        self.reached[step.event] += 1
        last_user = next((one.user for one in reversed(self.responses) if one.user != "rita"), "ada")
        for name in step.changes:
            if name == "time":
                self.airflow.clock.shift(2 * TIMEOUT if self.plan.features["due_date"] else timedelta())
            self.world.change(name, self.random, last_user)
            self.has_changed = True
            self.reached[name] += 1
        self.advance(step.failure)
        if not self.has_changed and step.event != "clear":
            self.check_nobody_is_asked_twice(step, before, self.responses[count:])
            self.check_draft_was_kept(before, self.responses[count:])

    # -- What users do

    def call(self, user, method, path, **request):
        """Send a request that must succeed."""
        response = self.airflow.call(user, method, path, **request)
        require(response.is_success, "request refused", f"{path}: {response.text}")
        return response.json()

    def approve(self):
        """Accept the request as it is."""
        self.answer("Approve" if "Approve" in self.shown.options else "pay", self.shown.amount)

    def object(self):
        """Reject, or choose the last option."""
        self.answer(self.shown.options[-1], self.shown.amount)

    def correct(self):
        """Approve another amount."""
        self.answer(self.shown.options[0], self.random.choice(sorted({60, 70} - {self.shown.amount})))

    def wait(self):
        """Do nothing."""

    def answer(self, option, amount, user=None):
        """Answer, by default as a user who has not voted, and return the status."""
        voters = [user for user, _ in self.shown.votes]
        candidates = [name for name in self.shown.assignees if name not in voters]
        user = user or self.random.choice(candidates or ["ada"])
        body = {"options": [option], "data": {"amount": amount}}
        query = {"map_index": self.map_index}
        response = self.airflow.call(user, "POST", f"{self.handoff_path}/answer/ask", json=body, params=query)
        self.log.append(f"  {user} answers {option} {amount} -> {response.status_code}")
        if response.status_code == 200:
            self.responses.append(Response("answer", user, self.shown, self.clears, option, amount))
        elif response.status_code == 425:
            self.responses.append(Response("turned away", user, self.shown, self.clears))
            self.reached["turned away"] += 1
        return response.status_code

    def turn_away(self):
        """A rejection arrives while another vote is being counted, and its client gives up."""
        if self.plan.shape not in APPROVALS or self.world.quorum == 1:
            self.object()
            return
        self.approve()
        last = self.responses[-1] if self.responses else None
        if last is not None and last.shown is self.shown:
            self.shown = Shown(**{**vars(self.shown), "votes": (*self.shown.votes, (last.user, "Approve"))})
        with give_up_at_once():
            self.object()

    def withdraw(self):
        """Withdraw as the requester, if the page offers that."""
        query = {"dag_id": self.dag_id, "run_id": "R", "task_id": "ask", "map_index": self.map_index}
        page = self.airflow.call("rita", "GET", "/handoff/answer", params=query)
        for action, values in Forms(page.text).forms:
            if (
                "/withdraw" in action
                and self.airflow.call("rita", "POST", action, data=values).status_code == 303
            ):
                self.responses.append(Response("withdrawal", "rita", self.shown, self.clears))

    def time_out(self):
        """Let the deadline pass."""
        self.airflow.clock.shift(TIMEOUT + timedelta(minutes=1))
        self.timed_out_items.add(self.shown.item)

    def clear(self):
        """Clear the request with its downstream tasks."""
        task = "ask" if self.map_index < 0 else ["ask", self.map_index]
        selection = {"dag_run_id": "R", "task_ids": [task], "include_downstream": True, "only_failed": False}
        path = f"/api/v2/dags/{self.dag_id}/clearTaskInstances"
        self.call("rita", "POST", path, json={"dry_run": False, **selection})
        self.clears += 1
        self.has_changed = False
        self.shown = None
        self.shown_by_item.clear()
        self.timed_out_items.clear()

    # -- Workers

    def advance(self, failure=None):
        """Run the tasks until none can make progress, and check each piece of work."""
        kills = {"kill": [1], "kill_twice": [1, self.random.randint(1, 12)]}.get(failure, [])
        if failure == "kill_later":
            kills = [self.random.randint(2, 12)]
        elif failure and not kills:
            self.world.raising.add(failure)
        for _ in range(MAX_WORKERS):
            if not (ready := self.airflow.schedule(self.dag_id)):
                break
            ti = ready[0]
            is_request = (ti.task_id, ti.map_index) == ("ask", self.map_index)
            # A worker that dies between a payment and its record repeats it, as the manual says.
            was_killed = self.airflow.execute(ti, kills.pop(0) if kills and is_request else None)
            self.reached["worker"] += 1
            self.reached["killed"] += was_killed
            self.log.append(f"  {ti.task_id} try {ti.try_number}: {self.airflow.last_error!r:.150}")
            self.check_new_work()
            if is_request:
                self.look_at_request(is_new_attempt=ti.next_method is None)
        self.world.raising.clear()

    def read_task(self):
        """Return the current attempt of the request."""
        return self.airflow.task_instance(self.dag_id, "ask", self.map_index)

    def is_pending(self):
        """Return whether the request is waiting for an answer."""
        return self.read_task().state in SUSPENDED

    def is_overdue(self):
        """Return whether a request that opens now cannot be answered."""
        return self.plan.features["due_date"] and self.world.due_date <= datetime.now(UTC)

    def look_at_request(self, is_new_attempt):
        """Record what a pending request shows."""
        if not self.is_pending():
            return
        request = self.call(
            "admin", "GET", f"{self.handoff_path}/requests/ask", params={"map_index": self.map_index}
        )
        details = request["handoff"]
        previous = self.shown
        is_same_attempt = previous is not None and not is_new_attempt
        self.shown = Shown(
            item=self.world.asking,
            text=f"{request['subject']} {request['body'].splitlines()[0]}",
            amount=request["params"]["amount"]["value"],
            options=tuple(request["options"]),
            assignees=tuple(user["name"] for user in request["assigned_users"]),
            votes=tuple((vote["by"], vote["options"][0]) for vote in details["votes"]),
            required_rejections=previous.required_rejections if is_same_attempt else self.world.rejections,
            try_number=self.read_task().try_number,
        )
        self.log.append(f"  {self.shown}")
        self.replaced_answers += [
            one for one in self.responses if one.is_replaced_by(self.shown, self.clears)
        ]
        item = self.shown.item
        if not is_same_attempt or (previous.item, previous.round) != (item, self.shown.round):
            self.opened_overdue[item] = self.is_overdue()
        if self.opened_overdue[item]:
            self.timed_out_items.add(item)
        self.shown_by_item[item] = self.shown
        if is_new_attempt and not self.responses and not self.timed_out_items:
            require(not self.is_rule_true(), "rule ignored", self.shown)

    # -- Checks

    def is_rule_true(self):
        """Return whether the request has a rule that decides, unless a user has responded."""
        has_rule = self.plan.features.get("policy") and (self.plan.shape in APPROVALS or self.world.continues)
        return bool(has_rule and self.world.rule)

    def check_new_work(self):
        """Compare the work that has just run with the responses."""
        for item, option, amount in self.world.work[self.checked_work :]:
            cause = self.find_cause(item)
            options = ("Approve", "Reject") if self.plan.shape in APPROVALS else self.world.options
            text = f"Pay? ({self.world.subject}) As of {self.world.body} o'clock"
            work = Work(
                item,
                option,
                amount,
                cause,
                self.clears,
                question=(text, self.world.amount, options),
                shown=self.shown_by_item.get(item),
                opened_overdue=self.opened_overdue.get(item, False),
            )
            self.log.append(f"  {work}")
            self.reached[f"work by {cause}"] += 1
            oracle.check_work(work, self.responses)
            if cause == "person":
                self.chosen_work.append(work)
            if cause == "person" and (draft := self.world.released_draft):
                approved = [one.shown.drafts[-1] for one in self.responses if one.option == "Approve"]
                require(draft in approved, "another draft released", draft)
        self.checked_work = len(self.world.work)

    def check_export(self):
        """An answer that has caused work is counted, and one that a retry has replaced is not."""
        query = {"dag_id": self.dag_id, "full": True, "limit": 1000}
        entries = self.call("admin", "GET", "/handoff/v1/audit", params=query)["entries"]
        exported = [entry for entry in entries if entry["decision"] == "answer"]
        answers = [one for one in self.responses if one.kind == "answer"]
        require(
            [entry["who"] for entry in exported] == [one.user for one in answers], "answers missing", exported
        )
        counted = [one for one, entry in zip(answers, exported, strict=True) if entry["counted"]]
        for work in self.chosen_work:
            causes = [one for one in counted if (one.shown.item, one.clears) == (work.item, work.clears)]
            require(work.option in [one.option for one in causes], "effective answer not counted", work)
        for answer in counted:
            has_work = any(
                (work.item, work.clears) == (answer.shown.item, answer.clears) for work in self.chosen_work
            )
            is_replaced = any(one is answer for one in self.replaced_answers)
            is_paid_call = self.plan.shape == "ask" and has_work
            require(not is_replaced or is_paid_call, "void answer counted", answer)
        self.reached["replaced answer"] += bool(self.replaced_answers)

    def find_cause(self, item):
        """Return what has decided, as the Dag's author can read it."""
        if self.plan.shape == "ask":
            return "person" if self.world.respondents[item] else "timeout"
        path = f"{self.path}/taskInstances/ask/xcomEntries/handoff"
        record = self.call("admin", "GET", path, params={"map_index": self.map_index, "stringify": False})[
            "value"
        ]
        if record["outcome"].endswith("_by_rule"):
            return "rule"
        return "timeout" if record["timedout"] else "person"

    def check_nobody_is_asked_twice(self, step, before, new_responses):
        """With nothing changed, a failure loses no answer and no timeout, and stops no work."""
        if self.plan.features.get("paid_leave") or self.world.limit < self.world.amount:
            return
        is_same = self.is_pending() and (self.shown.item, self.shown.content) == (before.item, before.content)
        for response in new_responses:
            if response.kind == "answer" and is_same and response.amount <= self.world.limit:
                require((response.user, response.option) in self.shown.votes, "asked twice", response)
            require(response.kind != "withdrawal" or not self.is_pending(), "withdrawal forgotten", response)
        # A timeout that the worker has not recorded is lost with it.
        if step.event == "time_out" and step.failure in (None, "post_execute", "own_code"):
            require(not is_same, "timeout forgotten", self.shown)
        if self.plan.shape == "ask" and self.is_pending():
            require(self.shown.item >= before.item, "asked twice", self.shown)
        self.check_honest_work_ran(step, before)

    def check_draft_was_kept(self, before, new_responses):
        """A revised or rejected draft is shown again, or is the one that the next round builds on."""
        is_kept = before.round > 1 or any(one.option == "Reject" for one in new_responses)
        if self.plan.features.get("model") and is_kept and self.is_pending():
            self.reached["kept draft"] += self.shown.try_number > before.try_number
            has_same_drafts = self.shown.drafts[: len(before.drafts)] == before.drafts
            require(has_same_drafts, "draft lost", f"{before} became {self.shown}")

    def check_honest_work_ran(self, step, before):
        """If nobody has ever objected, a timeout that continues starts the work."""
        option = "Approve" if "Approve" in before.options else self.world.default
        has_objection = any(one.opposes(option, None) for one in self.responses)
        is_timed_out = step.event == "time_out" and step.failure is None
        if is_timed_out and self.world.continues and not has_objection:
            has_run = any(item == before.item for item, _, _ in self.world.work)
            require(has_run, "honest work stopped", before)
