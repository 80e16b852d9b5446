"""Submit, categorize, approve and pay an expense, using all five HITL decorators."""

from __future__ import annotations

from airflow.sdk import dag
from pydantic import BaseModel, Field

from airflow_handoff.decorators import Question, ask, task


# [START expenses_taskflow]
class Expense(BaseModel):
    """An expense claim."""

    employee: str = "Mira Holm"
    purpose: str = Field("Train to the customer", min_length=3)
    amount: float = Field(gt=0, le=5000, description="In euros.")


@dag(schedule=None, description="One expense passes all five decorators.", tags=["handoff", "example"])
def expenses_taskflow() -> None:
    @task.hitl_entry(form=Expense)
    def hand_in() -> str:
        """Submit an expense"""
        return "Keep your receipts in case of an audit."

    @task.hitl(options=["travel", "office", "other"])
    def sort(expense: Expense) -> Question:
        return Question(subject=f"Choose a category: {expense.purpose}", body=f"{expense.amount} EUR")

    @task.approval(edit=["amount"])
    def check(expense: Expense, kind: dict) -> Expense:
        """Approve this expense, or correct its amount"""
        limit = {"travel": 500, "office": 100}.get(kind["chosen_options"][0], 50)
        return expense.model_copy(update={"amount": min(expense.amount, limit)})

    @task.hitl_branch(options=["pay_now", "pay_later"])
    def when(expense: Expense) -> str:
        """Pay now or with the next salary?"""
        return f"{expense.employee} gets {expense.amount} EUR."

    @task
    def pay_now(expense: Expense) -> float:
        return expense.amount

    @task
    def pay_later(expense: Expense) -> float:
        return expense.amount

    @task.asking(trigger_rule="none_failed_min_one_success")
    def close(expense: Expense) -> str:
        receipt = ask(f"Has {expense.employee} sent the receipt?", options=["yes", "no"])
        if receipt.choice == "no":
            reason = ask("Close without a receipt?", name="reason", form={"why": ""})
            return f"closed without a receipt: {reason.form['why']}"
        return "closed"

    expense = hand_in()
    checked = check(expense, sort(expense))
    decided = when(checked)
    paid = [pay_now(checked), pay_later(checked)]
    decided >> paid >> close(checked)


expenses_taskflow()
# [END expenses_taskflow]
