"""Histories that sort and reword the literal items of a mapped approval. The oracle compares by value.

- A region is deployed only if a user has approved a question that named it.
- A deployment is stopped only if its region is not the one in its question, or if both were reworded.
- The note of a stopped deployment says how to finish.
"""

from __future__ import annotations

import random
import re
from collections import Counter
from dataclasses import dataclass

from airflow.sdk import task, task_group
from dev.payments import Payments, add_step, pay
from tests.model.generated.rules import require

from airflow_handoff.operators.hitl import ApprovalOperator

REGIONS = ("us", "eu", "ap")
FORMS = ("list", "dictionary", "kwargs", "records", "prepared", "group")
#: In these, the wording is part of the items of both tasks.
_FORMS_WITH_LABELS = ("dictionary", "kwargs", "records")
_ACTIONS = ("answer", "answer", "answer_all", "sort", "reword", "sort_and_reword", "sort_and_reword")


def build_regions(form, regions, wording="Deploy", signoff_rule=None):
    """Return a builder of ``ask[regions] >> pay[regions]``, and with a rule ``>> signoff >> announce``."""

    @task
    def prepare(region):
        return f"{wording} {region}?"

    @task_group(prefix_group_id=False)
    def each(region):
        return ApprovalOperator(task_id="ask", subject=prepare(region)) >> pay(region)

    def add_work():
        if form == "group":
            return each.expand(region=[*regions])
        subjects = [f"{wording} {region}?" for region in regions]
        approval = ApprovalOperator.partial(task_id="ask")
        if form == "kwargs":
            ask = approval.expand_kwargs([{"subject": subject} for subject in subjects])
            return ask >> pay.expand_kwargs([{"value": region, "copy": wording} for region in regions])
        if form == "prepared":
            subjects = prepare.expand(region=[*regions])
        values = {
            "dictionary": dict.fromkeys(regions, wording),
            "records": [{"region": region, "label": f"{wording} {region}"} for region in regions],
        }
        return approval.expand(subject=subjects) >> pay.expand(value=values.get(form, [*regions]))

    def build():
        work = add_work()
        if signoff_rule:
            signoff = ApprovalOperator(task_id="signoff", subject="Done?", trigger_rule=signoff_rule)
            work >> signoff >> add_step("announce")

    return build


def find_region(value):
    """Return the region in a subject or in the argument of a task."""
    return re.search(rf"\b({'|'.join(REGIONS)})\b", str(value))[1]


@dataclass(frozen=True)
class ItemPlan:
    """One history."""

    seed: int
    number: int
    form: str
    regions: tuple[str, ...]
    allowed: tuple[str, ...]
    actions: tuple[str, ...]
    shape: str = "sorted"
    short: bool = False


def draw_plan(seed, number):
    """Return the plan with this number."""
    generator = random.Random(f"items {seed} {number}")
    regions = REGIONS[: generator.choice((2, 3))]
    allowed = tuple(region for region in regions if generator.random() < 0.7)
    actions = tuple(generator.choices(_ACTIONS, k=generator.randint(2, 4)))
    return ItemPlan(seed, number, generator.choice(FORMS), regions, allowed, actions)


class ItemHistory:
    """One run, in which ada approves each allowed region unless it is deployed already."""

    def __init__(self, airflow, plan):
        self.airflow, self.plan = airflow, plan
        self.random = random.Random(f"{plan.seed} {plan.number}")
        self.regions, self.wording = plan.regions, "Deploy"
        self.approved, self.stopped = set(), set()
        self.log, self.reached = [], Counter()

    def play(self):
        """Apply the plan's actions, and finish the run as the notes say."""
        self.run = Payments(self.airflow, self._build())
        for name in (*self.plan.actions, "answer_all"):
            getattr(self, name)()
        if self.stopped:
            self.follow_note()
        if self.run.state("signoff") == "pending":
            self.run.answer("signoff", "Approve")
        for name in ("signoff", "announce"):
            require(self.run.state(name) != "failed", "finished work stops a later task", self.run.note(name))
        require(self._list_deployed() == sorted(self.plan.allowed), "approved item is lost", self.run.paid)

    def sort(self):
        """Deploy another order."""
        offset = self.random.randrange(len(self.regions))
        self.regions = self.regions[offset:] + self.regions[:offset] if offset else self.regions[::-1]
        self._deploy()

    def reword(self):
        """Deploy other subjects and labels."""
        self.wording += " now"
        self._deploy()

    def sort_and_reword(self):
        """Deploy both in one version."""
        self.wording += " now"
        self.sort()

    def answer(self):
        """Answer one pending request, if there is one."""
        if not (pending := self._list_indexes("ask", "pending")):
            return
        index = self.random.choice(pending)
        region = self._read_shown_region(index)
        option = "Reject"
        if region in self.plan.allowed and region not in self._list_deployed():
            option = "Approve"
            self.approved.add(region)
        self.log.append(f"{option} for ask[{index}], which shows {region}")
        self.run.answer("ask", option, index=index)
        self._check_work()

    def answer_all(self):
        """Answer the pending requests of all regions."""
        for _ in self.regions:
            self.answer()

    def follow_note(self):
        """Apply one of the remedies of a stopped task."""
        note = self.run.note(f"pay/{min(self.stopped)}")
        self.log.append(f"Following the note: {note}")
        self.stopped.clear()
        if self.random.random() < 0.5:
            self.regions, self.wording = self.plan.regions, "Deploy"
            self._deploy()
            self.run.call("bob", "POST", f"{self.run.path}/clear", dry_run=False, only_failed=True)
        else:
            first_task = re.search(r"(\w+) with Downstream", note)[1]
            self.run.clear(first_task, include_downstream=True).raise_for_status()
            self.answer_all()
        self._check_work()

    def _build(self):
        rule = "all_success" if self.plan.allowed == self.plan.regions else "none_failed_min_one_success"
        return build_regions(self.plan.form, self.regions, self.wording, rule)

    def _deploy(self):
        self.log.append(f"edit: {self.wording} {self.regions}")
        self.run.deploy(self._build())
        self.airflow.advance(self.run.dag_id)

    def _list_indexes(self, task_id, state):
        return [index for index in range(len(self.regions)) if self.run.state(task_id, index) == state]

    def _list_deployed(self):
        return sorted(map(find_region, self.run.paid))

    def _read_shown_region(self, index):
        response = self.airflow.call("ada", "GET", f"{self.run.path}/taskInstances/ask/{index}/hitlDetails")
        return find_region(response.json()["subject"])

    def _check_work(self):
        require(self.approved.issuperset(self._list_deployed()), "rejected item ran", self.run.paid)
        for index in set(self._list_indexes("pay", "failed")) - self.stopped:
            has_moved = self._read_shown_region(index) != self.regions[index]
            is_replaced = self.wording != "Deploy" and self.plan.form in _FORMS_WITH_LABELS
            require(
                has_moved or is_replaced, "item that has not moved is stopped", self.run.note(f"pay/{index}")
            )
            self.stopped.add(index)
