"""Results, tables and files as release 0.3.0 stored them."""

from __future__ import annotations

import os
from datetime import date
from decimal import Decimal
from pprint import pformat

from airflow.sdk import DAG, task
from pydantic import BaseModel, Field, computed_field

from airflow_handoff.decorators import Question

IS_RECORDING = bool(os.environ.get("RECORDING"))


class Invoice(BaseModel):
    """A row."""

    number: str
    due: date | None
    amount: Decimal = Field(gt=0, decimal_places=2)


class PaymentRun(BaseModel):
    """Rows with a total."""

    reference: str = "January"
    invoices: list[Invoice]

    @computed_field
    def total(self) -> Decimal:
        """The sum of the invoices."""
        return sum(invoice.amount for invoice in self.invoices)


class Refund(BaseModel):
    """Release 0.3.0 showed 90, and would have released the default."""

    credit: Decimal = Field(Decimal(0), alias="creditNote")


def crash_once(context):
    """Fail when the task first resumes after the upgrade, so that its retry must recover the votes."""
    if not IS_RECORDING and context["ti"].try_number == 1:
        raise RuntimeError("The worker has crashed.")


@task.approval(row_key="invoices.number", edit=True, allow_exclude=True, required_approvals=2)
def table() -> PaymentRun:
    """Approve the payment run"""
    days = {"A": date(2027, 1, 4), "B": None, "C": date(2027, 2, 1)}
    return PaymentRun(invoices=[Invoice(number=key, due=due, amount="1250.50") for key, due in days.items()])


@task.approval(row_key="meter", edit=["kwh"], allow_exclude=True, required_approvals=2)
def repair() -> Question:
    """Write the repaired readings?"""
    old = [{"meter": number, "kwh": Decimal("9000.0"), "share": 0.1} for number in (1, 2, 3)]
    new = [{**row, "kwh": Decimal("9.00")} for row in old[:2]]
    return Question(result=new, before=old, attachments={"query.sql": "select * from readings"})


@task.approval(edit=["amount"], required_approvals=2)
def single() -> dict:
    """Pay this?"""
    return {"to": "Mira Holm", "amount": Decimal("420.00"), "due": date(2027, 1, 4)}


@task.approval(required_approvals=2)
def aliased() -> Refund:
    """Refund this?"""
    return Refund(creditNote=90)


@task
def pay(result):
    """Describe what was released, with its types."""
    return pformat(result, width=1000)


with DAG("results", schedule=None):
    for approval in (table, repair, single, aliased):
        name = approval.function.__name__
        pay.override(task_id=f"pay_{name}")(approval())
        retried = approval.override(
            task_id=f"{name}_retried", retries=1, retry_delay=0, pre_execute=crash_once
        )
        pay.override(task_id=f"pay_{name}_retried")(retried())
