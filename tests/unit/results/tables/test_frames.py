"""A DataFrame is a table. The expected frames are built with pandas alone."""

from __future__ import annotations

import random
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from pandas.testing import assert_frame_equal
from pydantic_core import to_jsonable_python
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow

NOON = datetime(2027, 1, 4, 12)
TABLE = {"row_key": "id", "edit": True, "allow_exclude": True}


def moment(choose):
    """Return a naive time."""
    return NOON + timedelta(minutes=choose.randrange(9999))


def instant(choose):
    """Return a time in UTC."""
    return moment(choose).replace(tzinfo=UTC)


def amount(choose):
    """Return an amount with cents."""
    return Decimal(choose.randrange(1, 10**6)).scaleb(-2)


#: For each kind of column: its dtype, a random value, and whether it can be empty.
COLUMNS = {
    "int64": ("int64", lambda r: r.randrange(-(2**62), 2**62), False),
    "uint8": ("uint8", lambda r: r.randrange(256), False),
    "Int64": ("Int64", lambda r: r.randrange(2**62), True),
    "float64": ("float64", lambda r: r.randrange(10**6) / 7, True),
    "float32": ("float32", lambda r: r.randrange(1000) / 10, True),
    "Float64": ("Float64", lambda r: r.randrange(1000) / 8, True),
    "bool": ("bool", lambda r: r.random() < 0.5, False),
    "boolean": ("boolean", lambda r: r.random() < 0.5, True),
    "text": (pd.Series(["a"]).dtype, lambda r: r.choice(["Zürich", "007", "a\nb"]), True),
    "string": ("string", lambda r: r.choice(["x", "y", ""]), True),
    "category": (
        pd.CategoricalDtype(["low", "mid", "high"], True),
        lambda r: r.choice(["low", "high"]),
        True,
    ),
    "naive": ("datetime64[ns]", moment, True),
    "micro": ("datetime64[us]", moment, True),
    "zoned": ("datetime64[ns, Europe/Berlin]", instant, True),
    "duration": ("timedelta64[ns]", lambda r: timedelta(seconds=r.randrange(10**6)), True),
    "day": (object, lambda r: moment(r).date(), True),
    "clock": (object, lambda r: moment(r).time(), True),
    "decimal": (object, amount, True),
    "arrow int": (pd.ArrowDtype(pa.int32()), lambda r: r.randrange(1000), True),
    "arrow date": (pd.ArrowDtype(pa.date32()), lambda r: moment(r).date(), True),
    "arrow time": (pd.ArrowDtype(pa.timestamp("us", "UTC")), instant, True),
}
READERS = {
    datetime: pd.Timestamp,
    date: date.fromisoformat,
    time: time.fromisoformat,
    Decimal: Decimal,
}


def cell(choose, name, may_be_empty=True):
    """Return a random value of a column."""
    _, make, is_nullable = COLUMNS[name]
    return None if is_nullable and may_be_empty and choose.random() < 0.25 else make(choose)


def frame_of(rows, names, index_kind, labels):
    """Build a frame from dictionaries."""
    columns = {name: pd.Series([row[name] for row in rows], dtype=COLUMNS[name][0]) for name in names}
    frame = pd.DataFrame({"id": [row["id"] for row in rows], **columns})
    if index_kind == "key":
        return frame.set_index("id")
    return frame.set_axis(pd.Index(labels))


def is_shown_as(shown, value):
    """Return whether a JSON cell means a Python value."""
    if isinstance(value, timedelta):
        return pd.Timedelta(shown) == value
    read = READERS.get(type(value))
    return (read(shown) if read else shown) == value


def assert_rows(shown, rows):
    """Compare the rows of the page or the export with dictionaries."""
    shown = [{name: cell for name, cell in row.items() if name != "index"} for row in shown]
    assert [list(row) for row in shown] == [list(row) for row in rows]
    for shown_row, row in zip(shown, rows, strict=True):
        assert all(is_shown_as(shown_row[name], value) for name, value in row.items()), (shown_row, row)


@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=pytest.mark.full if n >= 30 else ()) for n in range(300)]
)
@pytest.mark.compat
def test_a_frame_is_released_as_it_was_shown(driver, seed):
    """Half of the frames replace earlier rows."""
    choose = random.Random(seed)
    names = choose.sample(list(COLUMNS), 5)
    index_kind = ("range", "filtered", "key")[seed % 3]
    labels = dict(
        zip("ABCDE", range(5) if index_kind == "range" else choose.sample(range(99), 5), strict=True)
    )

    def rows(keys):
        # Nothing tells the type of an object column without any value, so the first row is complete.
        return {key: {"id": key} | {name: cell(choose, name, key != "A") for name in names} for key in keys}

    expected = rows("ABCDE")
    old = rows("ABF") if seed % 2 else {}
    proposed = frame_of(list(expected.values()), names, index_kind, list(labels.values()))
    before = frame_of(list(old.values()), names, index_kind, range(3)) if old else None
    approval = Approval(driver, Question(result=proposed, before=before), **TABLE)
    assert_rows(approval.shown, list(expected.values()))

    changes = {}
    for key in choose.sample("ABCDE", 3):
        cells = {name: cell(choose, name, key != "A") for name in choose.sample(names, 3)}
        expected[key] |= cells
        changes[key] = to_jsonable_python(cells)
    excluded = choose.sample("BCDEF" if old else "BCDE", choose.randrange(4))
    labels["F"] = max(labels.values()) + 1
    for key in excluded:
        if key in old:
            expected[key] = old[key]
        else:
            del expected[key]
    approval.approve(row_changes=changes, excluded_rows=dict.fromkeys(excluded, "Not now"))

    final = list(expected.values())
    assert_frame_equal(
        approval.released, frame_of(final, names, index_kind, [labels[key] for key in expected])
    )
    assert_rows(approval.recorded, final)


def test_a_frame_needs_no_row_key(driver):
    """Its rows are numbered, and the index of a filtered frame is a column."""
    frame = pd.DataFrame({"n": [1, 2, 3], "day": pd.date_range("2027-01-01", periods=3)}).query("n > 1")
    approval = Approval(driver, {"title": "Days", "days": frame}, edit=True)
    assert approval.shown[0] == {"index": 1, "n": 2, "day": "2027-01-02T00:00:00"}
    released = approval.approve(row_changes={"1": {"n": 7}}, title="Nights").released
    assert released["title"] == "Nights"
    assert_frame_equal(released["days"], frame.assign(n=[7, 3]))


SALES = pd.DataFrame({"shop": ["a", "a", "b"], "year": [2026, 2027, 2027], "units": [1, 2, 3]})


@pytest.mark.parametrize(
    ("frame", "columns"),
    [
        (SALES.groupby(["shop", "year"]).sum(), ["shop", "year", "units"]),
        (SALES.groupby("shop").agg({"units": ["min", "max"]}), ["shop", "units / min", "units / max"]),
        (SALES.pivot(index="shop", columns="year", values="units"), ["shop", "2026", "2027"]),
        (SALES.describe(), ["index", "year", "units"]),
        (SALES.set_index("shop", drop=False), ["shop", "year", "units"]),
        (SALES.assign(tags=[["x"], [], None]), ["shop", "year", "units", "tags"]),
        (
            SALES.assign(month=pd.period_range("2027-01", periods=3, freq="M")),
            ["shop", "year", "units", "month"],
        ),
        (SALES.iloc[:0], ["shop", "year", "units"]),
        (pd.DataFrame(np.eye(2)), ["0", "1"]),
    ],
    ids=["grouped", "aggregated", "pivoted", "described", "indexed", "lists", "periods", "empty", "array"],
)
def test_the_results_of_everyday_operations_are_tables(driver, frame, columns):
    """An index with a meaning is shown."""
    approval = Approval(driver, frame, edit=True)
    assert list(approval.review.columns) == columns
    assert_frame_equal(approval.approve().released, frame)


def test_index_levels_can_be_the_key(driver):
    """Excluded rows are listed as JSON values."""
    frame = SALES.set_index(["shop", "year"])
    approval = Approval(driver, frame, **TABLE | {"row_key": ["shop", "year"]})
    approval.approve(row_changes={"a / 2027": {"units": 9}}, excluded_rows={"b / 2027": "Closed"})
    assert_frame_equal(approval.released, frame.iloc[:2].assign(units=[1, 9]))
    assert approval.xcom("excluded")[0]["row"] == {"shop": "b", "year": 2027, "units": 3}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("int64", 2.5),
        ("int64", None),
        ("int64", 2**63),
        ("uint8", 256),
        ("bool", None),
        ("category", "huge"),
        ("naive", "2027-01-05T00:00:00+01:00"),
        ("naive", "9999-01-05T00:00:00"),
        ("zoned", "2027-01-05T00:00:00"),
        ("float64", "many"),
        ("float32", 1e300),
    ],
)
def test_the_dtype_limits_corrections(driver, name, value):
    """The reason names the row and the column."""
    frame = frame_of([{"id": "A", name: cell(random.Random(0), name, False)}], [name], "range", [0])
    refusal = Approval(driver, frame, **TABLE).approve(row_changes={"A": {name: value}}).refusal
    assert "row 'A'" in refusal
    assert repr(name) in refusal


def test_before_can_be_of_the_other_kind(driver):
    """Downstream tasks get the kind of the result."""
    new = [{"id": 1, "kwh": 5.5}, {"id": 2, "kwh": 1.0}]
    old = [{"kwh": None, "id": 1}, {"kwh": 2.0, "id": 3}]
    excluded = {"1": "Keep", "3": "Keep"}
    expected = [{"id": 1, "kwh": None}, new[1], {"id": 3, "kwh": 2.0}]
    approval = Approval(driver, Question(result=pd.DataFrame(new), before=old), **TABLE)
    assert_frame_equal(approval.approve(excluded_rows=excluded).released, pd.DataFrame(expected))
    approval = Approval(driver, Question(result=new, before=pd.DataFrame(old)), **TABLE)
    assert approval.approve(excluded_rows=excluded).released == expected


def test_rows_from_a_frame_keep_their_timestamps(driver):
    """``to_dict`` leaves a class that Airflow does not know."""
    rows = pd.DataFrame({"id": [1, 2], "at": pd.to_datetime([NOON, None])}).to_dict("records")
    assert Approval(driver, rows[:1], row_key="id").approve().released == [{"id": 1, "at": NOON}]
    assert "row 2, column 'at'" in Approval(driver, rows, row_key="id").problem


def with_column(values):
    """Return a frame with a key and the column ``x``."""
    return pd.DataFrame({"id": range(len(values)), "x": values})


@pytest.mark.parametrize(
    ("result", "facts"),
    [
        (with_column([1, "two"]), ["Row 2, column 'x'", "astype"]),
        (with_column([1j]), ["'x'", "complex"]),
        (with_column(pd.Series([2**60 + 1, None], dtype=object)), ["row 1, column 'x'", "Int64"]),
        (with_column(pd.cut([1, 5], bins=2)), ["'x'", "labels"]),
        (pd.DataFrame([[1, 2, 3]], columns=["id", "x", "x"]), ["two columns", "'x'"]),
        (Question(result=with_column([1]), before=with_column([None])), ["'x'", "Int64"]),
        (Question(result=with_column([1]), before=with_column([1.5])), ["'x'", "int64"]),
        (Question(result=with_column([1]), before=SALES.assign(id=range(3))), ["same columns"]),
        (SALES["units"], ["to_frame"]),
        (pa.table({"id": [1]}), ["to_pandas"]),
    ],
)
def test_a_frame_that_cannot_be_shown_is_refused_with_the_remedy(driver, result, facts):
    """The task fails before the request opens."""
    problem = Approval(driver, result, **TABLE).problem
    assert all(fact in problem for fact in facts), problem


def test_a_changed_frame_is_asked_about_again(driver):
    """The digest covers its cells."""
    other = Approval(driver, with_column([2]), **TABLE).driver.supervisor.xcoms[
        "review", -1, "handoff_result"
    ]
    approval = Approval(driver, with_column([1]), **TABLE)
    driver.supervisor.xcoms["review", -1, "handoff_result"] = other
    assert "was changed" in approval.approve().refusal


def test_a_dtype_that_airflow_changes_is_logged(driver, logged):
    """Parquet has no type for a column of objects, so it stores these as integers."""
    frame = pd.DataFrame({"id": [1, 2], "count": pd.Series([3, 4], dtype=object)})
    assert Approval(driver, frame, **TABLE).is_open
    assert logged == ["Airflow's XCom changes the dtype of 'count' from object to int64."]
