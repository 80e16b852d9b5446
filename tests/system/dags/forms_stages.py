"""An invoice with line items and totals, which a manager corrects and a CFO then approves."""

from datetime import date
from decimal import Decimal

from airflow.sdk import dag, task
from pydantic import BaseModel, Field, computed_field, model_validator

from airflow_handoff.notifications.smtp import RequestMail


class Item(BaseModel):
    description: str
    quantity: int = Field(ge=1)
    unit_price: Decimal = Field(gt=0, decimal_places=2)
    vat_rate: int = Field(title="VAT %")

    @computed_field
    @property
    def amount(self) -> Decimal:
        return self.quantity * self.unit_price


class Bill(BaseModel):
    payee: str
    iban: str = Field(title="IBAN")
    due: date
    lines: list[Item]

    @computed_field
    @property
    def total(self) -> Decimal:
        return sum((line.amount for line in self.lines), Decimal(0))

    @model_validator(mode="after")
    def within_the_order(self):
        if self.total > 20_000:
            raise ValueError("the total exceeds the purchase order of 20,000 EUR")
        return self


@dag(schedule=None)
def forms_stages():
    mail = RequestMail(
        smtp_conn_id="stages_mail",
        from_email="airflow@example.org",
        addresses={name: f"{name}@example.org" for name in ("alice", "bob")},
    )

    @task.approval(edit=["lines", "due"], assigned_users=["alice"], event_notifiers=mail, signed_links=True)
    def manager() -> Bill:
        """Check invoice 2027-018 from Holm & Söhne GmbH"""
        return Bill(
            payee="Holm & Söhne GmbH",
            iban="DE02 1203 0000 0000 2020 51",
            due=date(2027, 1, 15),
            lines=[
                Item(description="Standing desk, oak", quantity=12, unit_price="1250.50", vat_rate=19),
                Item(description="Desk lamp", quantity=4, unit_price="39.90", vat_rate=19),
            ],
        )

    @task.approval(
        body="Release the payment?", assigned_users=["bob"], event_notifiers=mail, signed_links=True
    )
    def cfo(bill: Bill) -> Bill:
        """Pay invoice 2027-018"""
        return bill

    @task
    def pay(bill: Bill):
        return {"total": str(bill.total), "prices": [str(line.unit_price) for line in bill.lines]}

    pay(cfo(manager()))


forms_stages()
