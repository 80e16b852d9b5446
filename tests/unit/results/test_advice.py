"""Following the message of a refusal makes the result work."""

from __future__ import annotations

import csv
import dataclasses
import enum
import importlib
import io
import re
from datetime import UTC, datetime, time

import attrs
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from dev.harness import SINCE_32
from pydantic import AliasPath, BaseModel, Field, RootModel, computed_field
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow

TABLE = {"row_key": "id", "edit": True, "allow_exclude": True}
Colour = enum.Enum("Colour", ["RED"])


def follow_advice(driver, build, value, advice, fix=None):
    """Check that the message has *advice*, and apply it. Without *fix*, the advice is code to append."""
    assert advice in Approval(driver, build(value), **TABLE).problem
    fixed = fix(value) if fix else eval(f"value{advice}", {"value": value, "pandas": pd})
    return Approval(driver, build(fixed), **TABLE).approve().released


@pytest.mark.parametrize(
    ("cell", "advice"),
    [
        (b"\xff", ".hex()"),
        (bytearray(b"a"), ".decode()"),
        (memoryview(b"a"), ".hex()"),
        (time(12), ".isoformat()"),
        (Colour.RED, ".value"),
        (np.arange(2), ".tolist()"),
        (datetime(9999, 12, 31, 23, 59, 59, 999_000), ".isoformat()"),
        (datetime.max.replace(tzinfo=UTC), ".isoformat()"),
        (datetime.min, ".isoformat()"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_cell_works_after_its_conversion(driver, cell, advice):
    """Airflow cannot store it as it is."""
    assert follow_advice(driver, lambda value: [{"id": 1, "x": value}], cell, advice)


@pytest.mark.parametrize(
    "cell", [float("nan"), np.float64("nan"), np.float32("nan"), pd.NA, pd.NaT], ids=repr
)
def test_a_missing_value_works_as_none(driver, cell):
    """The message names the field, also outside a table."""
    assert follow_advice(driver, lambda value: [{"id": 1, "x": value}], cell, "with None", lambda _: None)
    for edit in (False, True):
        assert re.search(r"field 'mean'.*with None", Approval(driver, {"mean": cell}, edit=edit).problem)


def build_frame(column):
    """Return a frame with a key and one column."""
    return pd.DataFrame({"id": range(len(column)), "x": column})


@pytest.mark.parametrize(
    ("column", "advice", "fix"),
    [
        (pd.Series([1, "two"]), ".astype('string')", None),
        (pd.Series([1j]), ".astype('string')", None),
        (pd.Series([{}]), ".astype('string')", None),
        (pd.cut(pd.Series([1, 5]), 2), ".astype('string')", None),
        (pd.Series([2**60 + 1, None], dtype=object), "Int64", lambda column: column.astype("Int64")),
    ],
    ids=["mixed", "complex", "empty dictionary", "bins", "large integers"],
)
def test_a_column_works_after_its_conversion(driver, column, advice, fix):
    """Parquet cannot hold it as it is."""
    assert len(follow_advice(driver, build_frame, column, advice, fix)) == len(column)


def test_a_polars_frame_with_categories_works_after_two_conversions(driver):
    """pandas cannot read Arrow's dictionary dtype back."""
    polars = pytest.importorskip("polars")
    frame = polars.DataFrame({"x": polars.Series(["a", None], dtype=polars.Categorical)})
    assert ".to_pandas(use_pyarrow_extension_array=True)" in Approval(driver, frame).problem
    column = frame.to_pandas(use_pyarrow_extension_array=True)["x"]
    assert follow_advice(driver, build_frame, column, ".astype(object)")["x"][0] == "a"


@pytest.mark.parametrize(
    ("result", "advice", "fix"),
    [
        (pd.Series([1], name="id"), ".to_frame()", None),
        (pa.table({"id": [1]}), ".to_pandas(types_mapper=pandas.ArrowDtype)", None),
        ([(1,)], "dict(zip(", lambda rows: [dict(zip(["id"], row, strict=True)) for row in rows]),
        ([{"id": 1, 7: 2}], "must be strings", lambda _: [{"id": 1, "7": 2}]),
        ([{"id": 1, "__classname__": 2}], "Rename it", lambda _: [{"id": 1, "class": 2}]),
        (pd.DataFrame([[1, 2]], columns=["id", "id"]), "Rename", lambda df: df.set_axis(["id", "x"], axis=1)),
        (
            Question(result=build_frame([1]), before=build_frame([None])),
            "Int64",
            lambda question: dataclasses.replace(question, result=question.result.astype("Int64")),
        ),
        (
            Question(result=build_frame([1]), before=build_frame([2]).assign(y=1)),
            "same columns",
            lambda question: dataclasses.replace(question, before=question.before[["id", "x"]]),
        ),
    ],
)
def test_other_rows_work_after_their_conversion(driver, result, advice, fix):
    """One row is released."""
    assert len(follow_advice(driver, lambda value: value, result, advice, fix)) == 1


def test_a_csv_file_works_with_the_advised_encoding(driver):
    """Excel writes a byte order mark."""

    def read(encoding):
        return csv.DictReader(io.StringIO(b"\xef\xbb\xbfid\nA".decode(encoding)))

    assert follow_advice(driver, read, "utf-8", "utf-8-sig", lambda _: "utf-8-sig") == [{"id": "A"}]


@pytest.mark.parametrize(
    ("result", "arguments", "advice", "more"),
    [
        ({"rows": [{"id": 1}]}, {"row_key": "id"}, '"rows.id"', {"row_key": "rows.id"}),
        ([{"a": 1, "b": 1}, {"a": 1, "b": 2}], {"row_key": "a"}, "several columns", {"row_key": ["a", "b"]}),
        ([{"token": "BTC"}], {"row_key": "token"}, "not_secret", {"not_secret": "token"}),
        (Question(result=[{"id": 1}], before=[]), {}, 'requires "row_key"', {"row_key": "id"}),
        ({"handoff": 1}, {"multiple_outputs": True}, "multiple_outputs=False", {"multiple_outputs": False}),
        (["x" * 200_001], {}, '"body"', {"body": "A long text"}),
    ],
)
def test_a_result_works_with_the_advised_argument(driver, result, arguments, advice, more):
    """The result stays as it is."""
    assert advice in Approval(driver, result, **arguments).problem
    assert Approval(driver, result, **arguments | more).approve().released


class Invoice(BaseModel):
    """A row."""

    id: int


class Invoices(RootModel[list[Invoice]]):
    """Only rows."""


@pytest.mark.parametrize("row_key", ["id", "root.id"])
def test_the_rows_of_a_root_model_work_as_a_list(driver, row_key):
    """The model has no field that ``row_key`` could name."""
    result = Invoices([Invoice(id=1)])
    assert "its .root" in Approval(driver, result, Invoices, row_key=row_key).problem
    assert Approval(driver, result.root, list[Invoice], row_key="id").approve().released == result.root


class Located(BaseModel):
    """Cannot read what it writes."""

    city: str = Field(validation_alias=AliasPath("address", "city"))


class LocatedByName(Located, populate_by_name=True):
    """Follows the advice."""


class Doubled(BaseModel):
    """Changes its value on each read."""

    net: int

    def model_post_init(self, _context):
        """Double the value."""
        self.net *= 2


class Computed(BaseModel):
    """Follows the advice."""

    net: int

    @computed_field
    def gross(self) -> int:
        """Twice the value."""
        return self.net * 2


@pytest.mark.parametrize(
    ("model", "advice", "fixed"),
    [(Located, "populate_by_name", LocatedByName), (Doubled, "computed field", Computed)],
)
def test_a_model_works_after_the_advised_change(driver, model, advice, fixed):
    """It also needs its annotation."""
    data = {"address": {"city": "Bern"}, "net": 1}
    assert advice in Approval(driver, model(**data), model).problem
    assert f"-> {fixed.__name__}" in Approval(driver, fixed(**data)).problem
    assert Approval(driver, fixed(**data), fixed).approve().released == fixed(**data)


@attrs.define
class Refund:
    """Airflow reads it only if its configuration allows that."""

    cents: int


def test_an_attrs_object_works_with_the_advised_setting(driver, monkeypatch):
    """The message has the name to add."""
    problem = Approval(driver, Refund(5)).problem
    name = re.search(r"Add (\S+) to \[core\] allowed_deserialization_classes", problem)[1]
    monkeypatch.setenv("AIRFLOW__CORE__ALLOWED_DESERIALIZATION_CLASSES", f"airflow.* {name}")
    serde = importlib.import_module("airflow.sdk.serde" if SINCE_32 else "airflow.serialization.serde")
    for cached in ("_get_patterns", "_match_glob"):
        monkeypatch.setattr(serde, cached, getattr(serde, cached).__wrapped__)
    assert Approval(driver, Refund(5)).approve().released == Refund(5)
