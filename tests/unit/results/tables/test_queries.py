"""The rows of database drivers and CSV files are tables, and reach downstream tasks as dictionaries."""

from __future__ import annotations

import collections
import csv
import io
import sqlite3
from contextlib import closing

import pytest
import sqlalchemy
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question

QUERY = "select 'A' as id, 1 as units union all select 'B', 2"
Line = collections.namedtuple("Line", ["id", "units"])


@pytest.fixture
def connection():
    """A connection of SQLAlchemy."""
    with sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.pool.NullPool).connect() as opened:
        yield opened


def from_sqlite(_connection):
    """Return ``sqlite3.Row`` objects."""
    with closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        return database.execute(QUERY).fetchall()


SOURCES = {
    "rows": lambda connection: connection.execute(sqlalchemy.text(QUERY)).all(),
    "mappings": lambda connection: connection.execute(sqlalchemy.text(QUERY)).mappings().all(),
    "result": lambda connection: connection.execute(sqlalchemy.text(QUERY)),
    "sqlite3": from_sqlite,
    "namedtuples": lambda _: [Line("A", 1), Line("B", 2)],
}


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("field", [None, "lines"])
def test_rows_with_column_names_are_a_table(driver, connection, source, field):
    """They can also be ``before``."""
    rows = SOURCES[source](connection)
    question = Question(result={field: rows} if field else rows, before=SOURCES[source](connection))
    approval = Approval(driver, question, row_key=f"{field}.id" if field else "id", edit=True)
    assert approval.state.table.differences == {}
    released = approval.approve(row_changes={"B": {"units": 5}}).released
    assert (released[field] if field else released) == [{"id": "A", "units": 1}, {"id": "B", "units": 5}]


def test_rows_are_shown_without_a_row_key(driver, connection):
    """Namedtuples stay tuples then, as after any other task."""
    expected = [{"id": "A", "units": 1}, {"id": "B", "units": 2}]
    assert Approval(driver, SOURCES["rows"](connection)).approve().released == expected
    assert Approval(driver, [Line("A", 1)]).approve().released == [("A", 1)]


def test_cells_of_a_csv_file_stay_text(driver):
    """The reader itself can be returned."""
    approval = Approval(driver, csv.DictReader(io.StringIO("id,price\n007,4.7\n")), row_key="id", edit=True)
    assert approval.approve(row_changes={"007": {"price": "4.90"}}).released == [
        {"id": "007", "price": "4.90"}
    ]


def closed_reader():
    """Return a reader whose file has been closed."""
    with io.StringIO("id\n1\n") as file:
        return csv.DictReader(file)


@pytest.mark.parametrize(
    ("rows", "facts"),
    [
        (lambda: [("A", 1)], ["row 1", "dict(zip("]),
        (lambda: csv.DictReader(io.StringIO("id,n\nA,1\nB,1,5\n")), ["row 2", "more cells"]),
        (lambda: csv.DictReader(io.StringIO("\ufeffid\nA\n")), ["utf-8-sig"]),
        (lambda: csv.DictReader(io.StringIO("id;n\nA;1\n")), ["'id;n'"]),
        (closed_reader, ["list()"]),
    ],
    ids=["tuples", "long line", "byte order mark", "delimiter", "closed"],
)
def test_other_rows_are_refused_with_the_remedy(driver, rows, facts):
    """The task fails before the request opens."""
    problem = Approval(driver, rows, row_key="id").problem
    assert all(fact in problem for fact in facts), problem


@pytest.mark.parametrize("as_mappings", [False, True])
def test_a_column_of_a_join_is_not_lost(driver, connection, as_mappings):
    """A dictionary could hold only one of them."""
    result = connection.execute(sqlalchemy.text("select 1 as id, 2 as id"))
    rows = result.mappings().all() if as_mappings else result.all()
    assert "two columns named 'id'" in Approval(driver, rows, row_key="id").problem
