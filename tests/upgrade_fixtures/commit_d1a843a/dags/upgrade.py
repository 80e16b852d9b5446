"""One pending request for each kind of state that commit d1a843a stored."""

from __future__ import annotations

import os
from datetime import UTC, datetime

from airflow.sdk import DAG, task, task_group

from airflow_handoff.decorators import ask, once
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator

#: Results contain this value, which reveals work that was repeated after the upgrade.
PHASE = "before" if os.environ.get("PARKING") else "after"


def store_links(context):
    """Store the signed links that emails would contain, with a distant expiry date."""
    if PHASE == "before":
        from airflow_handoff.notifications.builder import build_notifications

        addresses = {name: f"{name}@example.org" for name in ("ada", "olaf")}
        for message in build_notifications(context, addresses, now=datetime.now(UTC)):
            context["ti"].xcom_push(key=f"link_{message.person.id}", value=message.link)


with DAG("upgrade", schedule=None):

    @task.approval(edit=["amount"], required_approvals=3, assigned_users=["ada", "grace", "mira"])
    def corrected() -> dict:
        """Pay this invoice?"""
        return {"amount": 420, "computed": PHASE}

    @task.approval
    def result() -> dict:
        """Publish this report?"""
        return {"rows": [1, None, 2.5], "computed": PHASE}

    @task.asking
    def charged() -> list:
        """Charge once, then ask two questions."""
        receipt = once("charge", lambda: f"receipt {PHASE}")
        channel = ask("How should the receipt be sent?", options=["email", "post"]).choice
        return [receipt, channel, ask("Send it now?", options=["yes", "no"]).choice]

    @task.asking(retries=1, retry_delay=1)
    def retried(ti=None) -> list:
        """Fail after the last answer, so that the retry must recover what the old version recorded."""
        receipt = once("charge", lambda: f"receipt {PHASE}")
        channel = ask("How should the receipt be sent?", options=["email", "post"]).choice
        choice = ask("Send it now?", options=["yes", "no"]).choice
        if ti.try_number == 1:
            raise ConnectionError("The mail server is down.")
        return [receipt, channel, choice]

    @task_group
    def revise() -> None:
        """Repeat the review until the draft is accepted."""

        @task.hitl(options=["Accept", "Revise"])
        def review(*, loop) -> str:
            """Publish this draft?"""
            return f"Draft {loop.index}"

        review()

    def accepted(*, loop) -> bool:
        """Stop the loop after an Accept."""
        return loop.result["chosen_options"] == ["Accept"]

    @task.runtime("python")
    def hosted():
        """Ask from a program that a Python task runs."""

    @task.stub(queue="python")
    def stub(): ...  # noqa: D103

    for define in (corrected, charged, retried, hosted, stub):
        define()
    revise.loop(max_iterations=3, until=accepted)
    result() >> ExternalCallbackOperator(task_id="early")
    ApprovalOperator(task_id="reassigned", subject="Sign the lease?", assigned_users=["ada"])
    ApprovalOperator(task_id="four_eyes", subject="Grant access?", allow_self_approval=False)
    ApprovalOperator(
        task_id="revoked",
        subject="Order the chairs?",
        assigned_users=["ada", "olaf"],
        signed_links=True,
        notifiers=store_links,
    )
