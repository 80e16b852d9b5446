"""Approve an expense claim, then generate its receipt in Node.js.

The program runs twice: as a stub task on the ``node`` queue (Airflow 3.3 and later), and through
``ExternalRuntimeOperator``.
"""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from airflow.sdk import Param, dag, task

from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.operators.runtime import ExternalRuntimeOperator


@dag(
    schedule=None,
    tags=["handoff", "example"],
    params={
        "employee": Param("Mira Holm", type="string"),
        "amount": Param(128.5, type="number", exclusiveMinimum=0),
        "currency": Param("EUR", type="string", enum=["EUR", "SEK", "USD"]),
    },
)
def expense_receipt() -> None:
    # [START expense_receipt]
    @task
    def submit(params: dict[str, Any]) -> dict[str, Any]:
        return {name: params[name] for name in ("employee", "amount", "currency")}

    @task.stub(queue="node")
    def receipt(): ...

    @task
    def post(receipt: str, copy: str) -> str:
        if receipt != copy:
            raise ValueError(f"The copy {copy!r} does not match the receipt {receipt!r}.")
        return f"posted: {receipt}"

    manager_approval = ApprovalOperator(
        task_id="manager_approval",
        subject="{{ ti.xcom_pull('submit')['employee'] }} claims "
        "{{ ti.xcom_pull('submit')['amount'] }} {{ ti.xcom_pull('submit')['currency'] }}",
        fail_on_reject=True,
        signed_links=True,
        response_timeout=timedelta(days=7),
    )
    written = receipt()
    # Run the same program from a Python task to create the employee's copy.
    copied = ExternalRuntimeOperator(task_id="copy", runtime="node")
    submit() >> manager_approval >> [written, copied]
    post.override(task_id="accounting_post")(written, copied.output)
    # [END expense_receipt]


expense_receipt()
