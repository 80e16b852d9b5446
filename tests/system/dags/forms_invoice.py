"""Typed forms: an invoice that is corrected in the browser, and a form of the standard provider."""

from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

from airflow.providers.standard.operators.hitl import HITLEntryOperator
from airflow.sdk import DAG, Param, dag, task
from pydantic import BaseModel, Field

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator


class Line(BaseModel):
    description: str
    quantity: int = Field(ge=1)
    unit_price: Decimal = Field(gt=0, decimal_places=2)


class Invoice(BaseModel):
    cost_center: str
    pay_at: datetime
    lines: list[Line]


@dag(schedule=None, dagrun_timeout=timedelta(hours=5))
def forms_invoice():
    mail = RequestMail(
        smtp_conn_id="forms_mail", from_email="airflow@example.org", addresses={"bob": "bob@example.org"}
    )

    @task.approval(
        edit=True,
        assigned_users=["alice", "bob"],
        required_approvals=2,
        response_timeout=timedelta(days=3),
        notifiers=mail,
        answered_notifiers=mail,
        signed_links=True,
    )
    def review() -> Invoice:
        """Pay invoice 2027-018 from Holm & Sons"""
        return Invoice(
            cost_center="North",
            # In Berlin, this is the second 02:30 of the day.
            pay_at=datetime(2027, 10, 31, 1, 30, 15, 250_000, tzinfo=UTC),
            lines=[
                Line(description="Standing desk", quantity=2, unit_price=Decimal("1250.50")),
                Line(description="Desk lamp", quantity=4, unit_price=Decimal("39.90")),
            ],
        )

    @task
    def pay(invoice: Invoice):
        return [type(invoice).__name__, invoice.pay_at.isoformat(), repr(invoice.lines)]

    pay(review())


@dag(schedule=None)
def forms_plain():
    @task.approval(edit=True)
    def review():
        return {"price": Decimal(42), "quantity": 3, "due": date(2027, 1, 15), "fee": 2.5}

    @task
    def pay(order: dict):
        return repr([order["price"] * order["quantity"], order["due"], order["fee"]])

    pay(review())
    params = {"size": Param("S", enum=["S", "M"]), "note": Param(None, type=["string", "null"])}
    HITLEntryOperator(task_id="standard", subject="Which size?", params=params)


forms_invoice()
forms_plain()

with DAG("forms_embedded"):
    ApprovalOperator(task_id="approve", subject="Pay invoice 45?")
