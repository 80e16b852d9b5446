"""A large payment run in three currencies, from a few hundred suppliers."""

from __future__ import annotations

import random
from datetime import date, timedelta
from decimal import Decimal

from pydantic import BaseModel, Field

NAMES = ("Müller", "Ärzte", "Zoller", "Moreau", "Holm", "Rossi", "Van Dijk", "Nordlicht", "Brandt", "Novak")
TRADES = ("Energie", "Logistik", "Catering", "Informatik", "Bau", "Druck", "Textil", "Metall", "Labor")
FORMS = ("GmbH", "AG", "SARL", "BV", "Ltd")
SUPPLIERS = [f"{name} {trade} {form}" for name in NAMES for trade in TRADES for form in FORMS]


class Invoice(BaseModel):
    """A row of the payment run."""

    number: str
    supplier: str
    iban: str = Field(title="IBAN")
    description: str | None = None
    currency: str
    due: date
    amount: Decimal = Field(gt=0, decimal_places=2)


def build_invoices(count):
    """Return the same invoices every time. About one in fifty is over 10,000."""
    choose = random.Random(count)
    return [
        Invoice(
            number=f"INV-{10_000 + index}",
            supplier=choose.choice(SUPPLIERS),
            iban=f"DE{choose.randrange(10**19, 10**20)}",
            description=choose.choice(("Freight, week 51", "Hand tools", "Laptop leasing", None)),
            currency=choose.choice(("EUR", "EUR", "CHF", "USD")),
            due=date(2027, 1, 4) + timedelta(days=choose.randrange(120)),
            amount=Decimal(100 + round(choose.lognormvariate(11.3, 1.2))).scaleb(-2),
        )
        for index in range(count)
    ]
