"""A table with other fields, a signed link, a woken task and a summary, as release 0.5.0 stored them."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from airflow.sdk import DAG, task

from airflow_handoff.decorators import ask, once
from airflow_handoff.notifications.builder import build_notifications
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.operators.summary import ApprovalSummaryOperator

IS_RECORDING = bool(os.environ.get("RECORDING"))


def crash_once(context):
    """Fail when the task first resumes after the upgrade, so that its retry must recover the votes."""
    if not IS_RECORDING and context["ti"].try_number == 1:
        raise RuntimeError("The worker has crashed.")


def store_link(context):
    """Store the signed link that an email would contain. It is dated so that the fixture does not expire."""
    if IS_RECORDING:
        sent_at = datetime(2098, 1, 1, tzinfo=UTC)
        (notification,) = build_notifications(context, {"ada": "ada@example.org"}, now=sent_at)
        context["ti"].xcom_push(key="link", value=notification.link)


@task.approval(row_key="invoices.invoice", edit=["invoices.amount"], allow_exclude=True, required_approvals=2)
def review(contract_length: int) -> dict:
    """Pay these invoices?"""
    amounts = {"A": Decimal("120.50"), "B": Decimal("80.00"), "C": Decimal("15.25")}
    invoices = [{"invoice": name, "amount": amount} for name, amount in amounts.items()]
    return {"invoices": invoices, "contract": "x" * contract_length}


@task
def describe(result):
    """Describe what was approved."""
    return [f"{row['invoice']} {row['amount']}" for row in result["invoices"]] + [len(result["contract"])]


@task.asking
def charged() -> list:
    """Charge a card, and then ask a question."""
    receipt = once("charge", lambda: "before the upgrade" if IS_RECORDING else "after the upgrade")
    return [receipt, ask("Send the receipt?", options=["yes", "no"]).choice]


@task
def pay():
    """Stand for the work that needs an approval."""


with DAG("results", schedule=None):
    # The contract is too long for the page, so it is attached as other-fields.json.
    describe.override(task_id="describe_table")(review.override(task_id="table")(210_000))
    retried = review.override(task_id="table_retried", retries=1, retry_delay=0, pre_execute=crash_once)
    describe.override(task_id="describe_table_retried")(retried(10))
    charged()
    approvals = [
        ApprovalOperator(task_id="decided", subject="Order the desks?"),
        ApprovalOperator(
            task_id="linked",
            subject="Order the chairs?",
            assigned_users=["ada"],
            signed_links=True,
            notifiers=store_link,
        ),
    ]
    approvals >> ApprovalSummaryOperator(task_id="summary") >> pay.override(task_id="pay_summary")()

with DAG("woken", schedule=None):
    reminded = ApprovalOperator(
        task_id="reminded",
        subject="Pay?",
        defaults="Approve",
        response_timeout=timedelta(days=70 * 365),
        remind_after=timedelta(seconds=30),
    )
    reminded >> pay()
