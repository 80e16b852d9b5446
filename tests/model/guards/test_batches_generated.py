"""In any order of answers, timeouts, failures, clears and Ask again, each approved item is paid once."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from dev.deployment import SUSPENDED
from tests.model.batches import BOUNCING, SHAPES, Batch, with_report
from tests.tiers import list_seeds

pytestmark = pytest.mark.filterwarnings("ignore:Dag .*:UserWarning")
ITEMS = "ABC"
STEPS = 9


class Story:
    """Takes random steps in a batch, and knows which payments its users have meant."""

    def __init__(self, airflow, seed):
        self.random = Random(seed)
        self.shape = list(SHAPES)[seed % len(SHAPES)]
        self.on_timeout = self.random.choice(["fail", "skip", "reject"])
        self.run = Batch(airflow, with_report(self.shape, on_timeout=self.on_timeout))
        BOUNCING[self.run.dag_id].update(self.random.sample(ITEMS, self.random.randint(0, 2)))
        self.steps = [f"{self.shape}, on_timeout={self.on_timeout}, failing {BOUNCING[self.run.dag_id]}"]
        #: The items whose last answer is an approval.
        self.approved = set()
        #: How often a user has cleared the finished payment of each item on purpose.
        self.repeated = Counter()

    def list_pending(self):
        return [index for index, state in enumerate(self.run.list_states("ask")) if state in SUSPENDED]

    def list_unapproved(self):
        return [
            n for n, item in enumerate(ITEMS) if item not in self.approved and n not in self.list_pending()
        ]

    def take(self, action, *arguments):
        """Take a step, and check what it has started."""
        self.steps.append(f"{action.__name__}{arguments}")
        paid, reports = len(self.run.paid), len(self.run.reports)
        action(*arguments)
        assert set(self.run.paid[paid:]) <= self.approved, self.steps
        assert all(count <= 1 + self.repeated[item] for item, count in Counter(self.run.paid).items()), (
            self.steps
        )
        if self.list_pending():
            assert len(self.run.reports) == reports, self.steps
            assert self.shape == "group" or len(self.run.paid) == paid, self.steps

    def take_random_step(self):
        index = self.random.randrange(len(ITEMS))
        choices = [(self.clear_with_downstream, index), (self.clear_item, index), (self.clear_failed,)]
        choices += [(self.ask_again, n) for n in self.list_unapproved()] * 2
        for pending in self.list_pending():
            choices += [(self.answer, pending, "Approve"), (self.answer, pending, "Reject")] * 2
        if self.list_pending():
            choices += [(self.run.expire,)] * 2
        self.take(*self.random.choice(choices))

    def answer(self, index, option):
        if option == "Approve":
            self.approved.add(ITEMS[index])
        self.run.answer("ask", option, index=index)

    def ask_again(self, index):
        response = self.run.ask_again(index)
        self.steps.append(response.text)
        assert response.is_success or (self.shape == "output" and "new run" in response.text), self.steps

    def clear(self, index, *task_ids, **options):
        """Clear an item that is not paid. Whether or not the guards allow it, no other may be paid again."""
        item = ITEMS[index]
        if item in self.run.paid and self.shape == "output":
            return  # A later rejection would fail its task, which test_ask_again.py shows.
        was_approved = item in self.approved
        self.approved.discard(item)
        response = self.run.clear(*task_ids, **options)
        self.steps.append(str(response.status_code))
        assert response.status_code in (200, 409), self.steps
        if response.is_success:
            self.repeated[item] += item in self.run.paid
        elif was_approved:
            self.approved.add(item)

    def clear_with_downstream(self, index):
        if self.shape != "output" or ITEMS[index] not in self.approved:
            self.clear(index, ["ask", index], include_downstream=True)

    def clear_item(self, index):
        if self.shape != "output":
            self.clear(index, ["ask", index], ["pay", index])

    def clear_failed(self):
        """Clearing a timeout asks again."""
        response = self.run.clear("ask", "pay", "done", only_failed=True)
        assert response.status_code in (200, 409), self.steps

    def finish(self):
        """Give every item an answer, and repeat the failed payments."""
        for _ in range(3):
            for index, state in enumerate(self.run.list_states("ask")):
                if state in ("failed", "skipped"):
                    self.take(self.ask_again, index)
            for index in self.list_pending():
                self.take(self.answer, index, self.random.choice(["Approve", "Approve", "Reject"]))
            if "failed" in self.run.list_states("pay"):
                self.take(self.clear_failed)


@pytest.mark.parametrize("seed", list_seeds(ci={0}, full=45, matrix=300))
def test_each_approved_item_is_paid_once(airflow, seed):
    story = Story(airflow, seed)
    for _ in range(STEPS):
        story.take_random_step()
    story.finish()
    assert story.approved <= set(story.run.paid), story.steps
    assert story.run.reports, story.steps
