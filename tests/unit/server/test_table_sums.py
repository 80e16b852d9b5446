"""Which columns of a table are summed, and that the sums are exact."""

from __future__ import annotations

import json

import pytest

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.server.pages.table import index, rowsets, sums

DECIMAL = {"type": "string", "format": "decimal"}


def table_of(columns, schemas=None, **arguments):
    """Return a table and the content of its file, from the cells of each column."""
    rows = [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]
    content = json.dumps(rows).encode()
    file = File.of("rows.json", content)
    types = json.dumps({name: (schemas or {}).get(name, {}) for name in columns})
    return ShownTable(
        label="Rows", columns=types, proposed=file, released=file, rows=len(rows), **arguments
    ), content


def summed(columns, schemas=None, patch=None, **arguments):
    """Return the sums of all rows as the page prints them."""
    table, content = table_of(columns, schemas, **arguments)
    loaded = index.TableIndex(Review.load(table, lambda _file: content))
    found = sums.released(index.Rows(loaded, patch or Patch()), range(table.rows))
    return {
        one.label: [f"{text} {group}".strip() for group, text in one.by_group]
        + ([one.note] if one.note else [])
        for one in sums.shown(loaded, found, Formats("en"))
    }


@pytest.mark.parametrize(
    "name",
    ["id", "customer_id", "accountNo", "tax_rate", "vat %", "unit_price", "latitude", "cost_center", "year"],
)
def test_ids_and_rates_are_not_summed(name):
    """Even if they are decimals with two places."""
    assert summed({name: ["1.10", "2.20"]}, {name: DECIMAL}) == {}


def test_amounts_are_found_by_name_or_by_their_cents():
    """The author can name other columns, or none."""
    columns = {"betrag": ["1.10", "2.20"], "netAmount": [1, 2], "zip": [10115, 80331], "kwh": [1.25, 2.25]}
    assert list(summed(columns, {"betrag": DECIMAL}).values()) == [["3.30"], ["3"]]
    assert summed(columns, {"betrag": DECIMAL}, sum_columns=()) == {}
    assert summed(columns, sum_columns=("kwh",)) == {"Kwh": ["3.50"]}


@pytest.mark.parametrize("sum_columns", [None, ("amount",)])
@pytest.mark.parametrize(
    ("name", "cells", "expected"),
    [
        ("Währung", ["Euro", "Franken", "Euro"], ["5 Euro", "2 Franken"]),
        ("c", ["EUR", "CHF", None], ["2 CHF", "1 EUR", "4 No c"]),
        ("currency_id", [1, 2, 1], ["5 1", "2 2"]),
        ("unit", ["kg", "t", "kg"], ["5 kg", "2 t"]),
        ("country", ["DEU", "CHE", "DEU"], ["7"]),
    ],
)
def test_currencies_are_never_added_up(name, cells, expected, sum_columns):
    """Also if the author has named the columns, but no currency."""
    assert summed({"amount": [1, 2, 4], name: cells}, sum_columns=sum_columns) == {"Amount": expected}


def test_two_currency_columns_need_the_authors_choice():
    """So does an amount that is in another currency than its row."""
    columns = {"amount": [1, 2], "sold_in": ["EUR", "EUR"], "paid_in": ["CHF", "USD"]}
    assert summed(columns) == {}
    assert summed(columns, sum_by="sold_in") == {"Amount": ["3 EUR"]}
    assert summed({"amount_usd": [1, 2], "currency": ["EUR", "CHF"]}) == {}


def test_sums_are_exact():
    """Floats count as they are written, to 15 digits."""
    assert summed({"amount": [0.1 * 3, 0.1 * 7]}) == {"Amount": ["1.0"]}
    assert summed({"amount": [0.1, 0.2, None]}) == {"Amount": ["0.3"]}
    large = summed({"amount": ["1" + "0" * 30, "0.01"]}, {"amount": DECIMAL})
    assert large == {"Amount": [f"{10**30:,}.01"]}


def test_a_sum_follows_the_patch_and_names_what_it_omits():
    """A corrected currency moves an amount to another sum."""
    columns = {"amount": ["1.50", "2.50", "4.00", "8.00"], "currency": ["EUR"] * 4}
    patch = Patch({"1": {"currency": "CHF"}, "2": {"amount": "12oo"}}, {"3": "Paid"})
    assert summed(columns, patch=patch) == {
        "Amount": ["1.50 CHF", "8.00 EUR", "without 1 value that is not a number"]
    }


def test_the_cache_is_bounded_and_does_not_hide_a_missing_file(monkeypatch):
    """Only parsing is saved."""
    tables = [table_of({"amount": [number]}) for number in range(20)]
    stored = {table.proposed.sha256: content for table, content in tables}
    monkeypatch.setattr(index.request_files, "read", lambda _record, file: stored.get(file.sha256))
    loaded = [index.load(None, table) for table, _ in tables]
    assert index.load(None, tables[-1][0]) is loaded[-1]
    assert index.load(None, tables[0][0]) is not loaded[0]
    stored.clear()
    assert index.load(None, tables[-1][0]) is None


def test_a_set_of_rows_is_read_back_within_the_table():
    """A form can send anything."""
    assert rowsets.decode(rowsets.encode([19_999, 0, 8]), 20_000) == [0, 8, 19_999]
    assert rowsets.decode(rowsets.encode([2, 3, 10**6]), 3) == [2]
    assert rowsets.decode("nö set", 3) == []
