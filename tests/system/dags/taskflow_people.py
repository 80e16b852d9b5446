"""The decorators on a real Airflow: a model as the form, a correction, two questions."""

from __future__ import annotations

from datetime import date
from decimal import Decimal

from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import dag, task
from pydantic import BaseModel, Field

from airflow_handoff.decorators import ask


class Claim(BaseModel):
    """A form."""

    amount: int = Field(ge=1, le=1000)
    purpose: str = "chairs"


@dag(schedule=None)
def taskflow_claim():
    @task.hitl_entry(form=Claim)
    def hand_in():
        """Hand in a claim"""

    @task.approval(edit=["amount"])
    def check(claim: Claim) -> Claim:
        """Approve this claim"""
        return claim

    @task
    def pay(claim: Claim, diff: dict):
        return [type(claim).__name__, claim.amount, claim.purpose, diff]

    checked = check(hand_in())
    pay(checked, checked["diff"])


class Refund(BaseModel):
    """A result that only a mapped task returns."""

    amount: int


@dag(schedule=None)
def taskflow_refunds():
    @task.approval(approve_if="{{ task.op_kwargs.amount < 100 }}")
    def check(amount: int) -> Refund:
        return Refund(amount=amount)

    @task
    def pay(refund: Refund):
        return refund.amount

    @task
    def total(amounts):
        return sum(amounts)

    total(pay.expand(refund=check.expand(amount=[80, 20])))


@dag(schedule=None)
def taskflow_talk():
    @task.asking
    def talk():
        first = ask("Which?", options=["a", "b"])
        second = ask("How many?", name="how many", form={"n": 2}, body=f"Of {first.choice}.")
        return [first.choice, second.form["n"], second.respondent.id]

    talk()


taskflow_claim()
taskflow_refunds()
taskflow_talk()


@dag(schedule=None)
def taskflow_keys():
    @task.approval(edit=["path"])
    def review():
        return {"path": "a.csv", "total": Decimal("12.50"), "due": date(2027, 1, 15), "note": None}

    result = review()
    due = "{{ ti.xcom_pull(key='due', task_ids='review') }}"
    command = f"echo /data/{result['path']} {result['total']} {due} {result['note']}"
    result >> BashOperator(task_id="load", bash_command=command)


taskflow_keys()
