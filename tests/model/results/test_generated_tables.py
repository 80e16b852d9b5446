"""For generated tables and corrections, downstream receives exactly the rows that the last page showed."""

from __future__ import annotations

import dataclasses
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import pytest
from pydantic import BaseModel
from tests.model.exports import export_sheets, read_released_rows
from tests.model.reviews import Review
from tests.tiers import list_seeds

from airflow_handoff.decorators import Question
from airflow_handoff.server.pages.table import grid

START = datetime(2027, 1, 4, tzinfo=UTC)
#: For each column: a random value, how a user types it, and how the text in its control is read.
COLUMNS = {
    "amount": (
        lambda r: Decimal(r.randrange(-(10**6), 10**17)).scaleb(-2),
        str,
        lambda t: Decimal(t.replace(",", "")),
    ),
    "share": (lambda r: r.randrange(1, 400) / 4, str, float),
    "units": (lambda r: r.randrange(1000), str, int),
    "due": (lambda r: date(2027, 1, 1) + timedelta(r.randrange(99)), str, date.fromisoformat),
    "seen": (
        lambda r: START + timedelta(minutes=r.randrange(9999)),
        lambda at: f"{at:%Y-%m-%dT%H:%M}",
        lambda text: datetime.fromisoformat(text).replace(tzinfo=UTC),
    ),
    "note": (
        lambda r: r.choice([None, "Bürobedarf", "a\nb", "<b>&amp;", "=1+1", "007", "x" * 30]),
        lambda text: text or "",
        lambda text: text or None,
    ),
    "urgent": (lambda r: r.random() < 0.5, bool, bool),
}
USERS = ("ada", "bob", "cleo")


@dataclasses.dataclass
class Line:
    """A row as a dataclass."""

    id: int
    amount: Decimal
    share: float
    units: int
    due: date
    seen: datetime
    note: str | None
    urgent: bool


class Item(BaseModel):
    """A row as a model."""

    __annotations__ = Line.__annotations__


class History:
    """A table, and what it should be after each answer. It knows nothing about patches."""

    def __init__(self, seed):
        self.random = choose = random.Random(seed)
        self.cls = (dict, Line, Item)[seed % 3]
        self.rows = {key: self.row(key) for key in choose.sample(range(100), choose.randrange(3, 12))}
        self.before, self.excluded, self.to_exclude = None, set(), set()
        if seed % 2:
            same, changed, _added, *others = self.rows
            self.to_exclude = {changed}
            kept = [same, *choose.sample(others, len(others) // 2)]
            self.before = {key: dict(self.rows[key]) for key in kept} | {
                key: self.row(key) for key in (changed, 100, 101)
            }
        differs = (
            key
            for key in {**self.rows, **(self.before or {})}
            if not self.before or self.before.get(key) != self.rows.get(key)
        )
        self.excludable = list(differs)[0 if self.before else 1 :]  # One row must remain.

    def row(self, key):
        """Return a random row."""
        return {"id": key} | {name: column[0](self.random) for name, column in COLUMNS.items()}

    def question(self):
        """Return what the function returns."""
        new, old = ([self.cls(**row) for row in (rows or {}).values()] for rows in (self.rows, self.before))
        return Question(result=new, before=old if self.before else None)

    def edit(self, page, keys):
        """Change some of the rows *keys*, on whichever page they are."""
        chosen = self.random.sample(keys, min(len(keys), self.random.randrange(1, 4)))
        required = self.to_exclude.intersection(keys) - self.excluded
        for key in dict.fromkeys([*required, *chosen]):
            page = page.enter("q", "").press("All")
            while str(key) not in [row["Id"] for row in page.table()]:
                page = page.press("Next")
            if key in required or (
                key in self.excludable and (key not in self.rows or self.random.random() < 0.4)
            ):
                self.excluded ^= {key}
                page.enter(f"Exclude {'the change to ' * bool(self.before)}{key}", key in self.excluded)
            elif key in self.rows and key not in self.excluded:  # An excluded row takes no corrections.
                for name in self.random.sample(list(COLUMNS), 2):
                    value = self.rows[key][name] = COLUMNS[name][0](self.random)
                    page.enter(f"{key}, {name.capitalize()}", COLUMNS[name][1](value))
            page = page.press(self.random.choice(["Amount", "Note", "Search"]))
        return page

    def expected(self):
        """Return the rows that downstream must receive."""
        before = self.before or {}
        sources = ((key, before if key in self.excluded else self.rows) for key in {**self.rows, **before})
        return [source[key] for key, source in sources if key in source]


def confirm(page):
    """Approve, and confirm again if another approver was faster."""
    page = page.press("Approve")
    while "Nothing is saved yet" in page.text:
        assert page.status in (200, 409), page.text
        page = page.give_reasons("Not now").press("Approve")
    return page


def shown(page):
    """Read the rows that a page proposes, and the keys that it excludes."""
    rows, excluded, page = {}, set(), page.press("All")
    while True:
        for row in page.table():
            key = int(row["Id"])
            excluded |= {key} if True in (row.get("Exclude"), row.get("Exclude change")) else set()
            if row.get("Difference") != "Removed":
                rows[key] = {"id": key} | {
                    name: one[2](row[name.capitalize()]) for name, one in COLUMNS.items()
                }
        if not page.can_press("Next"):
            return rows, excluded
        page = page.press("Next")


def is_cell_of(cell, value):
    """Return whether a spreadsheet cell has a value. Its dates count days from 30 December 1899."""
    if isinstance(value, datetime):
        days = (value - datetime(1899, 12, 30, tzinfo=UTC)) / timedelta(days=1)
        return cell == pytest.approx(days, abs=1e-6) or cell == f"{value:%Y-%m-%dT%H:%M:%S}Z"
    if isinstance(value, date):
        return cell == (value - date(1899, 12, 30)).days
    return Decimal(str(cell)) == value if isinstance(value, Decimal) else cell == value


@pytest.mark.parametrize("seed", list_seeds(ci=[3], full=12, matrix=48))
def test_downstream_receives_what_the_last_page_showed(airflow, monkeypatch, seed):
    """Two users edit different rows at the same time, for one to three rounds."""
    monkeypatch.setattr(grid, "PAGE_ROWS", 5)
    history = History(seed)
    arguments = {"row_key": "id", "edit": True, "allow_exclude": True, "required_approvals": 3}
    run = Review(airflow, history.question(), list[Line if history.cls is dict else history.cls], **arguments)
    for _ in range(history.random.randrange(1, 4)):
        keys = list({**history.rows, **(history.before or {})})
        history.random.shuffle(keys)
        users = history.random.sample(USERS, 2)
        for page in [history.edit(run.open(user), keys[index::2]) for index, user in enumerate(users)]:
            confirm(page)
        if run.paid:
            pytest.fail("The request was approved without three votes for the same rows.")
    for user in [user for user in USERS if user not in [vote["by"] for vote in run.request()["votes"]]]:
        page = run.open(user)
        assert shown(page) == (history.rows, history.excluded)
        confirm(page)
    (paid,) = run.paid
    assert {type(row) for row in paid} == {history.cls}
    rows = [row if history.cls is dict else vars(row) for row in paid]
    assert rows == history.expected()
    for row, expected in zip(rows, history.expected(), strict=True):
        assert all(isinstance(row[name], type(value)) for name, value in expected.items()), row
    assert {one["key"] for one in run.xcom("excluded")} == history.excluded
    run.call("rita", "DELETE", run.path)
    in_export = read_released_rows(export_sheets(run))
    assert [row.keys() for row in in_export] == [
        {n for n, one in row.items() if one is not None} for row in rows
    ]
    for row, cells in zip(rows, in_export, strict=True):
        assert all(is_cell_of(cell, row[name]) for name, cell in cells.items()), (row, cells)
