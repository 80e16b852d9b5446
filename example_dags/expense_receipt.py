"""Review the items of an expense claim, then generate its receipt in Node.js.

The program runs twice: as a stub task on the ``node`` queue (Airflow 3.3 and later), and through
``ExternalRuntimeOperator``.
"""

from __future__ import annotations

from datetime import date, timedelta
from decimal import Decimal
from typing import Any

from airflow.sdk import Param, dag

from airflow_handoff.decorators import Question, task
from airflow_handoff.operators.runtime import ExternalRuntimeOperator

ITEMS: list[dict[str, Any]] = [
    {
        "item": "Train to Hamburg",
        "day": date(2027, 1, 11),
        "amount": Decimal("54.90"),
        "cost_center": "Sales",
    },
    {"item": "Lunch", "day": date(2027, 1, 11), "amount": Decimal("18.70"), "cost_center": None},
    {"item": "Train to Malmö", "day": date(2027, 1, 12), "amount": Decimal("54.90"), "cost_center": "Sales"},
]


@dag(
    schedule=None,
    description="Approve a table, then run a Node.js task.",
    tags=["handoff", "example"],
    params={
        "employee": Param("Mira Holm", type="string"),
        "currency": Param("EUR", type="string", enum=["EUR", "SEK", "USD"]),
    },
)
def expense_receipt() -> None:
    # [START expense_receipt]
    @task
    def submit(params: dict[str, Any]) -> dict[str, Any]:
        amount = float(sum(one["amount"] for one in ITEMS))
        return {"employee": params["employee"], "amount": amount, "currency": params["currency"]}

    @task.approval(
        row_key="item",
        edit=["cost_center"],
        fail_on_reject=True,
        signed_links=True,
        response_timeout=timedelta(days=7),
    )
    def manager_approval(claim: dict[str, Any]) -> Question:
        return Question(subject="{employee} claims {amount:.2f} {currency}".format(**claim), result=ITEMS)

    @task.stub(queue="node")
    def receipt(): ...

    @task
    def post(receipt: str, copy: str) -> str:
        if receipt != copy:
            raise ValueError(f"The copy {copy!r} does not match the receipt {receipt!r}.")
        return f"posted: {receipt}"

    written = receipt()
    # Run the same program from a Python task to create the employee's copy.
    copied = ExternalRuntimeOperator(task_id="copy", runtime="node")
    manager_approval(submit()) >> [written, copied]
    post.override(task_id="accounting_post")(written, copied.output)
    # [END expense_receipt]


expense_receipt()
