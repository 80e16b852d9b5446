"""Mapped approvals of every shape, and the data that commit 698f95c9 added.

The pool ``payments`` does not exist during the recording, so its tasks are still waiting after the upgrade.
"""

from __future__ import annotations

import os

from airflow.sdk import DAG, task, task_group

from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import ApprovalOperator

#: Results contain this value, which reveals work that was repeated after the upgrade.
PHASE = "before" if os.environ.get("RECORDING") else "after"
ITEMS = ["A", "B", "C"]


@task
def invoices():
    """List the items."""
    return ITEMS


@task.approval
def review(invoice):
    """Pay this invoice?"""
    return invoice


@task
def copy(value):
    """Pass an item on."""
    return value


@task(pool="payments")
def pay(value):
    """Return what was paid."""
    return value


def approvals(subjects):
    """Add an operator that asks about each subject."""
    return ApprovalOperator.partial(task_id="review").expand(subject=subjects)


with DAG("same_input", schedule=None):
    found = invoices()
    approvals(found) >> pay.expand(value=found)

with DAG("literal", schedule=None):
    approvals([f"Pay {item}?" for item in ITEMS]) >> pay.expand(value=ITEMS)

with DAG("approved_output", schedule=None):
    pay.expand(value=review.expand(invoice=invoices()))

with DAG("chain", schedule=None):
    found = invoices()
    (
        approvals(found)
        >> pay.override(task_id="load", trigger_rule="none_failed").expand(value=found)
        >> pay.override(trigger_rule="none_failed_min_one_success").expand(value=found)
    )

with DAG("group", schedule=None):

    @task_group(prefix_group_id=False)
    def each(invoice):
        """Review and pay one item."""
        pay(copy(review(invoice)))

    each.expand(invoice=invoices())

with DAG("single", schedule=None):

    @task.approval(
        required_approvals=2, revise=lambda context, comment: Question(result=f"Refund 42 EUR {PHASE}")
    )
    def revised():
        """Send this refund?"""
        return "Refund 4200 EUR"

    revised()
    ApprovalOperator(task_id="delegated", subject="Release?", assigned_users=["grace"])
