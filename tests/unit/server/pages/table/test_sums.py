"""Which columns of a table are summed, and that the sums are exact."""

from __future__ import annotations

import json

import pytest

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.table_sums import describe_sums
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.hitl.tables.totals import sum_released_table
from airflow_handoff.server.pages.table import index, rowsets, sums

DECIMAL = {"type": "string", "format": "decimal"}


def table_of(columns, schemas=None, **arguments):
    """Return a table and the content of its file, from the cells of each column."""
    rows = [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]
    content = json.dumps(rows).encode()
    file = File.from_content("rows.json", content)
    types = json.dumps({name: (schemas or {}).get(name, {}) for name in columns})
    return ShownTable(
        label="Rows", columns=types, proposed=file, released=file, rows=len(rows), **arguments
    ), content


def summed(columns, schemas=None, patch=None, **arguments):
    """Return the sums of all rows as the page prints them. By default, rows have their number as a key."""
    if "key" not in arguments:
        count = len(next(iter(columns.values())))
        columns = {"row": range(1, count + 1), **columns}
        arguments["key"] = "row"
    table, content = table_of(columns, schemas, **arguments)
    loaded = index.TableIndex(TableReview.load(table, lambda _file: content))
    rows = index.PatchedRows(loaded, patch or Patch())
    totals = sums.sum_released_rows(rows, range(table.rows))
    printed = {}
    for total in sums.format_sums(rows, totals, Formats("en")):
        printed[total.label] = [f"{text} {group}".strip() for group, text in total.by_group]
        if total.note:
            printed[total.label].append(total.note)
    if withheld := sums.explain_withheld_sums(loaded):
        printed["withheld"] = " ".join(withheld)
    return printed


@pytest.mark.parametrize(
    "name",
    ["id", "customer_id", "accountNo", "tax_rate", "vat %", "unit_price", "latitude", "cost_center", "year"],
)
def test_ids_and_rates_are_not_summed(name):
    """They are not summed even if they are decimals with two places."""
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
        ("c", ["EUR", "CHF", None], ["2 CHF", "1 EUR", "4 where C is empty"]),
        ("currency_id", [1, 2, 1], ["5 where Currency id is 1", "2 where Currency id is 2"]),
        ("unit", ["kg", "t", "kg"], ["5 where Unit is kg", "2 where Unit is t"]),
        ("c", ["eur", "usd", "eur"], ["5 eur", "2 usd"]),
        ("owner", ["Bob", "Bob", "Ron"], ["7"]),
        ("owner", ["bob", "bob", "ada"], ["7"]),
        ("country", ["DEU", "CHE", "DEU"], ["7"]),
    ],
)
def test_currencies_are_never_added_up(name, cells, expected, sum_columns):
    """Also if the author has named the columns, but no currency."""
    assert summed({"amount": [1, 2, 4], name: cells}, sum_columns=sum_columns) == {"Amount": expected}


def test_two_currency_columns_need_the_authors_choice():
    """The author must also choose if an amount is in another currency than its row."""
    columns = {"amount": [1, 2], "sold_in": ["EUR", "EUR"], "paid_in": ["CHF", "USD"]}
    assert summed(columns) == {}
    assert summed(columns, sum_by="sold_in") == {"Amount": ["3 EUR"]}
    assert summed({"amount_usd": [1, 2], "currency": ["EUR", "CHF"]}) == {}


def test_automatic_sums_need_a_row_key():
    """The rows of other tables may be statistics."""
    assert summed({"amount": [1, 2]}, key=None) == {}
    assert summed({"amount": [1, 2]}, key=None, sum_columns=("amount",)) == {"Amount": ["3"]}


@pytest.mark.parametrize(
    ("sum_by", "expected"),
    [
        (None, "Amount: 3 CHF; 1 EUR; 2 JPY"),
        ("supplier", "Amount: 3 CHF where Supplier is Lind; 1 EUR where Supplier is Holm; and 1 more"),
    ],
)
def test_a_list_has_few_sums_with_descriptions(sum_by, expected):
    columns = {"amount": [1, 2, 3], "supplier": ["Holm", "Berg", "Lind"], "currency": ["EUR", "JPY", "CHF"]}
    table, content = table_of({"row": [1, 2, 3], **columns}, key="row", sum_by=sum_by)
    stored_sums = sum_released_table(TableReview.load(table, lambda _file: content))
    assert describe_sums(stored_sums, Formats("en")) == [expected]


def test_sum_by_does_not_merge_currencies():
    """The supplier's name is not displayed as if it were a unit."""
    columns = {"amount": [100, 100], "supplier": ["Holm", "Holm"], "currency": ["EUR", "JPY"]}
    assert summed(columns, sum_by="supplier") == {
        "Amount": ["100 EUR where Supplier is Holm", "100 JPY where Supplier is Holm"]
    }


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("amount", "6 JPY"),
        ("amount_eur", "6"),
        ("base_amount", "6 where Currency is JPY"),
        ("units", "6 where Currency is JPY"),
    ],
)
def test_a_currency_follows_only_an_amount_that_is_in_it(name, expected):
    """Other columns may be in another currency, or may be quantities."""
    assert list(summed({name: [6], "currency": ["JPY"]}, sum_columns=(name,)).values()) == [[expected]]


@pytest.mark.parametrize(
    ("names", "amounts", "reason"),
    [
        (["a", "b", "All"], [100, 200, 300], "All appears to be a total"),
        (["a", "b", "All"], [100, 200, 150], "All appears to be a total"),
        (["a", "b", "Subtotal 1", "c", "Subtotal 2"], [100, 200, 300, 82, 82], "Subtotal 1 appears to be"),
        (["Total North", "a", "b", "Total South", "c", "d"], [3, 1, 2, 9, 4, 5], "Total North appears to be"),
        (["Total", "a", "b"], [300, 200, 100], "Total appears to be a total"),
        (["a", "b", "Gesamt"], [0.1, 0.2, 0.1 + 0.2], "Gesamt appears to be a total"),
        (["a", "b"], ["1.250", "900"], '"1.250" can mean'),
        (["a", "b"], ["1,250", "900"], '"1,250" can mean'),
        (["a", "b"], ["Infinity", 1.5], "infinite"),
    ],
)
def test_a_sum_that_could_be_wrong_is_withheld(names, amounts, reason):
    """If the author has asked for it, the page says why."""
    columns = {"name": names, "amount": amounts}
    assert summed(columns, key="name") == {}
    (explanation,) = summed(columns, key="name", sum_columns=("amount",)).values()
    assert reason in explanation


def test_a_masked_currency_or_an_unknown_amount_withholds_the_sum():
    """Masked values may differ."""
    assert "masked" in summed({"amount": [1], "c": ["***"]}, sum_by="c", hidden=("c",))["withheld"]
    assert "sum_columns" in summed({"kwh": [1], "site": ["Bern"]}, sum_by="site")["withheld"]


def test_one_coincidence_does_not_withhold_a_sum():
    """One row is named Total, which can also be the name of a company."""
    assert summed({"amount": [100, 200, 300]}) == {"Amount": ["600"]}
    assert summed({"name": ["Total", "Shell"], "amount": [1, 2]}, key="name") == {"Amount": ["3"]}
    suppliers = {"name": ["A-1", "A-2", "Total Energies", "A-3"], "amount": [5, 1, 7, 7]}
    assert summed(suppliers, key="name") == {"Amount": ["20"]}
    assert summed({"amount": ["1.250", "0.125"]}) == {"Amount": ["1.375"]}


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
    monkeypatch.setattr(index.request_files, "read_file", lambda _record, file: stored.get(file.sha256))
    loaded = [index.load_table(None, table) for table, _ in tables]
    assert index.load_table(None, tables[-1][0]) is loaded[-1]
    assert index.load_table(None, tables[0][0]) is not loaded[0]
    stored.clear()
    assert index.load_table(None, tables[-1][0]) is None


def test_a_set_of_rows_is_read_back_within_the_table():
    """The submitted positions are untrusted, and may be outside of the table."""
    assert rowsets.decode_positions(rowsets.encode_positions([19_999, 0, 8]), 20_000) == [0, 8, 19_999]
    assert rowsets.decode_positions(rowsets.encode_positions([2, 3, 10**6]), 3) == [2]
    assert rowsets.decode_positions("nö set", 3) == []


def test_sums_in_one_currency_have_equal_decimal_places():
    """A correction or another column can have more places than a column's own values."""
    columns = {"currency": ["EUR", "USD"], "net_amount": [75000.0, 10.0], "gross_amount": [67986.99, 12.0]}
    assert summed(columns) == {
        "Net amount": ["75,000.00 EUR", "10.00 USD"],
        "Gross amount": ["67,986.99 EUR", "12.00 USD"],
    }
    del columns["gross_amount"]
    corrected = summed(columns, patch=Patch({"2": {"net_amount": 9.99}}))
    assert corrected == {"Net amount": ["75,000.00 EUR", "9.99 USD"]}


@pytest.mark.parametrize(
    "names",
    [
        ("币种", "结算币种", "幣別", "通貨コード", "통화", "สกุลเงิน", "मुद्रा", "מטבע", "العملة"),
        ("Para Birimi", "PARA_BİRİMİ", "Moeda", "Waluta", "Pénznem", "Νόμισμα", "Валюта"),
    ],
)
def test_currency_column_is_recognized_in_the_languages_of_airflow(names):
    for name in names:
        sums = summed({"amount": [1, 2, 4], name: ["人民币", "美元", "人民币"]})["Amount"]
        assert sorted(text.split()[0] for text in sums) == ["2", "5"], name
