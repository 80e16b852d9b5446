"""Nineteen requests that wait, of every kind that airflow-provider-handoff 0.1 can park."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, Param, task
from pydantic import BaseModel, Field

from airflow_handoff.decorators import ask
from airflow_handoff.notifications.builder import build_notifications
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    EscalationStep,
    Group,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
    Question,
)

if os.environ.get("PARKING"):  # set only while the data were made
    from airflow.providers.standard.operators.hitl import ApprovalOperator as Migrated
else:  # the import was changed while the task waited
    from airflow_handoff.operators.hitl import ApprovalOperator as Migrated

LONG = timedelta(days=20_000)  # timers that strike after everybody's time


class Expense(BaseModel):
    """A form with rules of its own."""

    purpose: str = Field(min_length=3)
    amount: int = Field(100, ge=1, le=5000)


def keep_link(context):
    """Keep the signed link that a mail would carry."""
    (letter,) = build_notifications(context, {"ada": "ada@example.org"}, now=datetime(2099, 1, 1, tzinfo=UTC))
    context["ti"].xcom_push(key="link", value=letter.link)


def next_draft(context, comment):
    """Ask the changed question after a Reject."""
    return Question(
        subject="Send the second draft?", body=f"Changed: {comment}", options=("Approve", "Reject")
    )


with DAG("requests", schedule=None, start_date=datetime(2026, 1, 1, tzinfo=UTC)):

    @task
    def after_approve(answer: dict) -> str:
        """Runs on an Approve only."""
        return answer["chosen_options"][0]

    approve = ApprovalOperator(
        task_id="approve", subject="Pay 420 EUR for the new chairs?", body="From **Holm**"
    )
    after_approve(approve.output)
    # Its post has come already and is kept in a Variable.
    approve >> ExternalCallbackOperator(task_id="early")

    HITLOperator(
        task_id="choose",
        subject="What do you want on {{ dag_run.run_id }}?",
        options=["soup", "fish", "stew"],
        multiple=True,
        comment=True,
        params={
            "people": Param(4, type="integer", minimum=1),
            "price": Param(12.5, type="number"),
            "outside": Param(False, type="boolean"),
            "day": Param("2026-03-02", type="string", format="date"),
            "seats": Param(["window"], type="array"),
            "table": Param("round", enum=["round", "long"]),
            "note": Param(None, type=["null", "string"]),
        },
    )
    HITLEntryOperator(
        task_id="fill_in",
        subject="Which cost center?",
        params={
            "cost_center": Param(type="string", pattern=r"^\d{4}$"),
            "reason": Param("Chairs", type="string"),
        },
    )

    @task
    def refund() -> str:
        """One branch."""
        return "refunded"

    @task
    def ship() -> str:
        """The other branch."""
        return "shipped"

    HITLBranchOperator(
        task_id="pick",
        subject="What now?",
        options=["Give it back", "ship"],
        options_mapping={"Give it back": "refund"},
    ) >> [refund(), ship()]

    ApprovalOperator(
        task_id="quorum",
        subject="Release 7.0?",
        required_approvals=2,
        assigned_users=["ada", "grace", "mira"],
    )
    ApprovalOperator(
        task_id="groups",
        subject="Pay the salaries?",
        groups=[Group(name="finance", users=["ada", "grace"]), Group(name="security", users=["mira"])],
    )
    ApprovalOperator(
        task_id="escalated",
        subject="Restart the warehouse?",
        assigned_users=["ada"],
        remind_after=timedelta(seconds=5),
        remind_every=LONG,
        escalation=[
            EscalationStep(after=timedelta(seconds=40), users=["grace"]),
            EscalationStep(after=LONG, users=["mira"]),
        ],
        response_timeout=2 * LONG,
        on_timeout="reject",
    )
    HITLEntryOperator(
        task_id="refused", subject="How many?", params={"number": Param(type="integer", maximum=9)}
    )
    ApprovalOperator(
        task_id="revised", subject="Send the draft?", revise=next_draft, comment="required_on_reject"
    )

    @task.asking
    def asking() -> str:
        """Ask twice; the first question is answered."""
        where = ask("Where to?", options=["sea", "mountains"]).choice
        nights = ask("How many nights?", name="nights", form={"nights": 3}, body=f"To the {where}.")
        return f"{nights.form['nights']} nights at the {where}"

    asking()

    @task.approval(edit=["amount"])
    def edited() -> dict:
        """Pay this?"""
        return {"to": "Mira Holm", "amount": 420}

    edited()

    @task.hitl_entry(form=Expense)
    def expense() -> None:
        """Hand in an expense"""

    @task
    def book(handed_in: Expense) -> int:
        """Get the model back."""
        return handed_in.amount

    book(expense())

    ExternalCallbackOperator(
        task_id="called_back",
        callback_key="payment",
        payload_schema={"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}},
        response_timeout=LONG,
        on_fatal="hitl_escalate",
        escalate_to=["ada"],
    )
    ApprovalOperator(
        task_id="signed",
        subject="Pay the invoice?",
        assigned_users=["ada"],
        signed_links=True,
        notifiers=keep_link,
    )
    ApprovalOperator.partial(task_id="mapped", reject_policy="majority").expand(subject=["First?", "Second?"])
    ApprovalOperator(task_id="cleared", subject="Asked a second time?")
    ApprovalOperator(task_id="delegated", subject="Who stands in?", assigned_users=["grace"])
    Migrated(task_id="migrated", subject="Asked by the standard provider?")
