"""What requests.py leaves out: a second Dag of requests that wait."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, Param, task
from more_models import Invoice

from airflow_handoff.decorators import ask
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, HITLOperator

if os.environ.get("PARKING"):  # set only while the data were made
    from airflow.providers.standard.operators.hitl import ApprovalOperator as MigratedApproval
    from airflow.providers.standard.operators.hitl import HITLOperator as MigratedChoice
else:  # the import was changed while the tasks waited
    from airflow_handoff.operators.hitl import ApprovalOperator as MigratedApproval
    from airflow_handoff.operators.hitl import HITLOperator as MigratedChoice

LONG = timedelta(days=20_000)  # timers that strike after everybody's time


def people_of(kind: str, name: str) -> list[str]:
    """Stand for a directory: who is in a group."""
    return {"group:finance": ["ada", "grace", "mira"]}[f"{kind}:{name}"]


with DAG("more", schedule=None, start_date=datetime(2026, 1, 1, tzinfo=UTC)):
    MigratedApproval(
        task_id="timed_approval", subject="Approve within two days?", response_timeout=timedelta(days=2)
    )
    MigratedChoice(
        task_id="timed_choice",
        subject="How do you travel?",
        options=["bus", "train"],
        defaults="bus",
        params={"people": Param(2, type="integer", maximum=9)},
        response_timeout=timedelta(days=2),
    )

    @task.asking
    def known() -> str:
        """Ask twice; the second answer is known, the first question has another body since."""
        where = ask("Where to?", options=["sea", "mountains"], body="By train or by ship.").choice
        nights = ask("How many nights?", form={"nights": 3}).form["nights"]
        return f"{nights} nights at the {where}"

    known()

    ExternalCallbackOperator(
        task_id="fatal", callback_key="delivery", on_fatal="hitl_escalate", escalate_to=["ada"]
    )
    ApprovalOperator(task_id="resolved", subject="Pay the rent?", groups={"finance": 2}, resolver=people_of)
    ApprovalOperator(
        task_id="exclusive",
        subject="Restart the printer?",
        assigned_users=["ada"],
        escalation=[
            EscalationStep(after=timedelta(seconds=5), users=["grace"], exclusive=True),
            EscalationStep(after=LONG, users=["mira"]),
        ],
    )
    ApprovalOperator(task_id="commented", subject="Why should we?", comment="required")
    ApprovalOperator(
        task_id="stood_in",
        subject="Sign the lease?",
        assigned_users=["ada", "grace"],
        required_approvals=2,
    )

    @task.approval(edit=["amount"], required_approvals=2)
    def invoice() -> Invoice:
        """Pay this invoice?"""
        return Invoice(to="Mira Holm", amount=420)

    @task
    def pay(what: Invoice) -> str:
        """Get the model back."""
        return f"{what.amount} EUR to {what.to}"

    pay(invoice())

    @task.approval(reject_policy="majority")
    def paper(title: str) -> str:
        """Print this paper?"""
        return title

    @task
    def print_all(titles: list[str]) -> list[str]:
        """Get what was approved."""
        return sorted(titles)

    print_all(paper.expand(title=["First", "Second", "Third"]))

    # "begin" was answered while the data were made, with traces configured from then on.
    begin = HITLOperator(task_id="begin", subject="Go on?", options=["Yes"])
    begin >> ApprovalOperator(task_id="traced", subject="Asked while traces were configured?")
