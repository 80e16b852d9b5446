"""Requests for the tests of the answer service: each Dag is one situation."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, Param, task

from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator, HITLOperator

MANY = int(os.environ.get("HANDOFF_TEST_MANY", "30"))
START = datetime(2026, 1, 1, tzinfo=UTC)


@task
def submit():
    """Hand in an expense."""
    return {"amount": 120}


@task
def post(answer):
    """Post it with what the manager has written."""
    return {"posted": True, "cost_centre": answer["params_input"]["cost_centre"]}


with DAG("server_expense", schedule=None, start_date=START):
    manager = ApprovalOperator(
        task_id="ask_manager",
        approval_key="manager",
        subject="Expense of {{ ti.xcom_pull('submit')['amount'] }}",
        body="Lunch with a customer",
        params={"cost_centre": Param("C-1", type="string", pattern="^C-[0-9]+$")},
        fail_on_reject=True,
        response_timeout=timedelta(hours=1),
    )
    submit() >> manager
    post(manager.output)

with DAG("server_entry", schedule=None, start_date=START):
    HITLEntryOperator(
        task_id="fill", subject="How many?", params={"count": Param(5, type="integer", minimum=3)}
    )


class Rounds(HITLOperator):
    """Asks another question or fails, depending on the answer."""

    def execute_complete(self, context, event):
        """Ask once more in the same attempt, fail it, or be done."""
        answer = super().execute_complete(context, event)
        if answer["chosen_options"] == ["more"]:
            self.subject = f"round 2 of {self.subject}"
            self.options = ["fail", "done"]
            return self.execute(context)
        if answer["chosen_options"] == ["fail"]:
            raise RuntimeError("told so")
        return answer


with DAG("server_rounds", schedule=None, start_date=START):
    Rounds(
        task_id="choose",
        subject="try {{ ti.try_number }}",
        options=["more", "done", "only in {{ ti.try_number }}"],
        retries=1,
        retry_delay=timedelta(seconds=1),
    )

with DAG("server_choice", schedule=None, start_date=START):
    HITLOperator(task_id="choose", subject="Which?", options=["a", "b"])

with DAG("server_many", schedule=None, start_date=START, max_active_tasks=256):
    HITLOperator.partial(task_id="choose", options=["a", "b"]).expand(
        subject=[f"number {number}" for number in range(MANY)]
    )
