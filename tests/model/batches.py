"""Batches of three invoices in each shape, and what users do with them."""

from __future__ import annotations

from collections import defaultdict
from datetime import timedelta

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import task, task_group
from dev.payments import Payments, invoices, pay, review

from airflow_handoff.operators.hitl import ApprovalOperator

ITEMS = [*"ABC"]
MIN_ONE = "none_failed_min_one_success"
#: What each run of a Dag's report has received.
REPORTS = defaultdict(list)
#: By Dag, the items whose next payment fails.
BOUNCING = defaultdict(set)


def bounce(context):
    """Fail a payment once, before it pays."""
    operator = context["task"]
    item = (*operator.op_args, *operator.op_kwargs.values())[0]
    if item in BOUNCING[operator.dag_id]:
        BOUNCING[operator.dag_id].remove(item)
        raise RuntimeError("The bank is closed.")


transfer = pay.override(pre_execute=bounce)


@task(trigger_rule="all_done")
def report(outcomes, ti=None):
    """Record how each request has ended."""
    REPORTS[ti.dag_id].append(list(outcomes))


def ask_each(items=ITEMS, **arguments):
    """Add a mapped ``ApprovalOperator``."""
    return ApprovalOperator.partial(task_id="ask", **arguments).expand(subject=items)


def build_group(**arguments):
    """The approval and its work are in a mapped task group."""

    @task_group(prefix_group_id=False)
    def settle(invoice):
        reviewed = review.override(task_id="ask", **arguments)(invoice)
        return reviewed, transfer(reviewed)

    reviewed, paid = settle.expand(invoice=invoices())
    return reviewed["outcome"], paid


def build_list(**arguments):
    """Each step expands over the same list."""
    items = invoices()
    ask = ApprovalOperator.partial(task_id="ask", **arguments).expand(subject=items)
    return ask.output["outcome"], ask >> transfer.expand(value=items)


def build_output(**arguments):
    """The work expands over the approval's output."""
    reviewed = review.override(task_id="ask", **arguments).expand(invoice=invoices())
    return reviewed["outcome"], transfer.expand(value=reviewed)


SHAPES = {"group": build_group, "list": build_list, "output": build_output}


def with_report(shape, **arguments):
    """Return a function that builds a shape with a report, and with a leaf that a failed payment fails."""

    def build():
        outcomes, paid = SHAPES[shape](response_timeout=timedelta(days=1), **arguments)
        paid >> [report(outcomes), EmptyOperator(task_id="done", trigger_rule="none_failed")]

    return build


class Batch(Payments):
    """A run whose approval is the task ``ask``."""

    @property
    def reports(self):
        """What the report has received each time."""
        return REPORTS[self.dag_id]

    def decide(self, answers, task_id="ask"):
        """Approve the items with ``y`` and reject those with ``n``, in the order of their indexes."""
        for index, letter in enumerate(answers):
            if letter in "yn":
                self.answer(task_id, "Approve" if letter == "y" else "Reject", index=index)

    def expire(self):
        """Let the pending requests time out."""
        self.airflow.clock.shift(timedelta(days=1, minutes=1))
        self.airflow.advance(self.dag_id)

    def ask_again(self, index=-1, task_id="ask", user="bob", **body):
        """Ask again, by default for real, and return the response."""
        path = f"/handoff/v1/dags/{self.dag_id}/runs/R/requests/{task_id}/ask-again?map_index={index}"
        return self.call(user, "POST", path, **{"dry_run": False} | body)

    def list_states(self, task_id):
        """Return the state of each instance."""
        return [ti.state for ti in self.airflow.task_instances(self.dag_id, task_id)]

    def read_run_state(self):
        """Return the state of the run."""
        return self.airflow.call("admin", "GET", self.path).json()["state"]
