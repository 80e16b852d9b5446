"""Whatever a user does in a browser, the summary and the released rows have the changes that she intended.

Set ``HANDOFF_SEQUENCES`` to run more seeds.
"""

from __future__ import annotations

import os
from decimal import Decimal
from random import Random

import pytest
from pydantic import BaseModel
from tests.model.browser.tab import Tab
from tests.model.browser.users import ROWS, ListUser, TableUser
from tests.model.reviews import Review, link
from tests.tiers import list_seeds

STEPS = 8
SEEDS = list_seeds(ci=[0], full=7, matrix=int(os.environ.get("HANDOFF_SEQUENCES", "30")))


class Invoice(BaseModel):
    """A row of the list without a key."""

    number: str
    supplier: str
    note: str
    amount: Decimal


class Batch(BaseModel):
    """A result that is corrected in a form."""

    invoices: list[Invoice]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_change_is_lost(airflow, site, browser, seed):
    """The first seeds have each condition, and later ones combine them."""
    has_key = seed % 7 != 6
    site.allows_scripts = seed % 5 != 4
    uses_link = seed % 4 == 3
    site.latency = 0.3 if seed % 3 == 2 else 0

    rows = ROWS if has_key else ROWS[:3]
    if has_key:
        options = {"row_key": "number", "edit": ["note", "amount"], "allow_exclude": True}
        run = Review(airflow, rows, signed_links=True, **options)
    else:
        run = Review(airflow, Batch(invoices=rows), Batch, signed_links=True, edit=True)
    path = run.url
    if uses_link:
        site.user = None
        path = link(run, "ada").removeprefix("http://testserver")
    user_class = TableUser if has_key else ListUser
    user = user_class(Tab(browser, site, path), rows, Random(seed))

    for _ in range(STEPS):
        user.take_step()
    user.approve()

    with site.lock:
        airflow.advance(run.dag_id)
        excluded = run.xcom("excluded")
    (paid,) = run.paid
    if has_key:
        assert paid == user.intentions.released
        assert {row["key"]: row["reason"] for row in excluded} == user.intentions.reasons
    else:
        assert paid.model_dump()["invoices"] == user.intentions.released
