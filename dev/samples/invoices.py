"""A realistic payment run, with decimals, dates and nulls."""

from __future__ import annotations

import random
from datetime import date, timedelta
from decimal import Decimal
from typing import Literal

from pydantic import BaseModel, Field, computed_field

SUPPLIERS = (
    "Nordlicht Energie GmbH",
    "Moreau Informatique",
    "Brandt Bürobedarf",
    "Atelier Fournier SARL",
    "Van Dijk Catering BV",
    "Holm & Sons",
    "Rossi Trasporti SpA",
)
DESCRIPTIONS = ("Freight, week 51", "Hand tools", "Cartons and tape", "Laptop leasing", "Office chairs", None)


class Invoice(BaseModel):
    """A row of the payment run."""

    number: str
    supplier: str
    iban: str = Field(title="IBAN")
    description: str | None = None
    currency: Literal["EUR", "CHF"]
    due: date
    amount: Decimal = Field(gt=0, decimal_places=2)

    @computed_field
    @property
    def vat(self) -> Decimal:
        """The tax that the amount includes."""
        return round(self.amount * 19 / 119, 2)


class PaymentRun(BaseModel):
    """Invoices with their totals."""

    reference: str = "January"
    invoices: list[Invoice]

    @computed_field(title="Total EUR")
    @property
    def total_eur(self) -> Decimal:
        """The sum of the invoices in euros."""
        return sum(
            (invoice.amount for invoice in self.invoices if invoice.currency == "EUR"), Decimal("0.00")
        )


def build_rows(count, seed=0):
    """Return invoices as dictionaries, numbered from INV-4100."""
    choose = random.Random(seed)
    return [
        {
            "number": f"INV-{4100 + index}",
            "supplier": choose.choice(SUPPLIERS),
            "iban": f"DE{choose.randrange(10**19, 10**20)}",
            "description": choose.choice(DESCRIPTIONS),
            "currency": choose.choice(("EUR", "EUR", "CHF")),
            "due": date(2027, 1, 4) + timedelta(days=choose.randrange(28)),
            "amount": Decimal(choose.randrange(1_000, 250_000)).scaleb(-2),
        }
        for index in range(count)
    ]


def build_payment_run(count, seed=0):
    """Return the same invoices as a model."""
    return PaymentRun(invoices=build_rows(count, seed))
