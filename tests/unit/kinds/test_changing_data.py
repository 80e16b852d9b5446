"""Generated ``@task.asking`` functions whose data changes between replays."""

from __future__ import annotations

import random

import pytest
from tests.unit.operators.conversations import AskingRun

from airflow_handoff.decorators import QuestionsChanged, ask, once

pytestmark = pytest.mark.slow
SEEDS = [*range(12), *(pytest.param(seed, marks=pytest.mark.full) for seed in range(12, 60))]
MAX_STEPS = 12


class Ledger:
    """Unpaid invoices that change at random, and a function that asks about each of them.

    The approver copies the invoice that she sees into the form, so each answer tells what it was given for.
    """

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.unpaid = [f"{name}: 42.50 EUR" for name in "ABC"]
        self.removes_paid = self.random.random() < 0.5
        self.place = self.random.choice(["body", "body", "subject"])
        #: The invoices that were answered in this try.
        self.answered = []
        self.wrong_uses = []

    def settle(self, invoices):
        for invoice in invoices:
            wording = {"subject": "Pay this invoice?", self.place: invoice}
            answer = ask(**wording, name="pay", options=["Approve", "Reject"], form={"seen": ""})
            if answer.form["seen"] != invoice:
                self.wrong_uses.append((invoice, answer.form["seen"]))
            if answer.choice == "Approve" and self.removes_paid and invoice in self.unpaid:
                self.unpaid.remove(invoice)

    def change_invoices(self, step):
        change = self.random.choice(["add", "remove", "move", "edit", None, None, None])
        if not self.unpaid:
            return
        index = self.random.randrange(len(self.unpaid))
        if change == "add":
            self.unpaid.insert(index, f"N{step}: 7.00 EUR")
        elif change == "remove":
            del self.unpaid[index]
        elif change == "move":
            self.unpaid.append(self.unpaid.pop(index))
        elif change == "edit":
            self.unpaid[index] += f" and a fee of {step} EUR"

    def answer_questions(self, run, retry_rate):
        for step in range(MAX_STEPS):
            if not run.is_waiting:
                return
            self.change_invoices(step)
            if self.random.random() < retry_rate:
                self.answered.clear()
                run.retry()
                continue
            invoice = getattr(run.supervisor.row, self.place).splitlines()[-1]  # A notice may precede it.
            self.answered.append(invoice)
            run.answer(self.random.choice(["Approve", "Reject"]), seen=invoice)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_answer_is_never_used_for_other_content(driver, seed):
    ledger = Ledger(seed)
    run = AskingRun(driver, lambda: ledger.settle(list(ledger.unpaid)))
    ledger.answer_questions(run, retry_rate=0.3)
    assert run.outcome.error is None or isinstance(run.outcome.error, QuestionsChanged)
    assert ledger.wrong_uses == []


@pytest.mark.parametrize("seed", range(4))
def test_a_list_from_once_is_unaffected_by_changes(driver, seed):
    ledger = Ledger(seed)
    invoices = list(ledger.unpaid)
    run = AskingRun(driver, lambda: ledger.settle(once("load", lambda: ledger.unpaid)), strict=True)
    ledger.answer_questions(run, retry_rate=0)
    assert (run.outcome.state, ledger.answered, ledger.wrong_uses) == ("success", invoices, [])
