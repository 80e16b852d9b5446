"""Corrections, exclusions and XComs keep the types of a result, or say that they cannot."""

from __future__ import annotations

import dataclasses
import enum
import hashlib
import importlib.util
import io
import sys
import uuid
from datetime import UTC, datetime
from decimal import Decimal

import numpy as np
import pandas as pd
import pydantic
import pytest
from pandas.testing import assert_frame_equal
from tests.unit.results.approvals import Approval

from airflow_handoff.compat import comms
from airflow_handoff.decorators import Question

TABLE = {"row_key": "id", "edit": True, "allow_exclude": True}


@pytest.mark.compat
@pytest.mark.parametrize("key", ["id", "reference"])
def test_a_frame_with_uuids_can_be_corrected(driver, key):
    """Depending on the version of pyarrow, a downstream task receives UUIDs or bytes."""
    pytest.importorskip("pyarrow", minversion="24")
    frame = pd.DataFrame({"id": [1, 2], "reference": [uuid.UUID(int=1), uuid.UUID(int=2)], "units": [5, 6]})
    expected = pd.read_parquet(io.BytesIO(frame.assign(units=[7, 6]).to_parquet()))
    cell = expected[key][0]
    row = f"0x{cell.hex()}" if isinstance(cell, bytes) else str(cell)
    approval = Approval(driver, frame, row_key=key, edit=True)
    assert_frame_equal(approval.approve(row_changes={row: {"units": 7}}).released, expected)


def test_numpy_numbers_get_the_inputs_of_python_numbers(driver):
    """Untouched values keep their class."""
    record = {"id": np.int64(1), "n": np.int64(3), "mean": np.float32(0.5)}
    single = Approval(driver, record, edit=True)
    assert single.state.question.form["n"].schema["type"] == "integer"
    assert repr(single.approve(n=4).released) == repr({**record, "n": 4})
    table = Approval(driver, [record], **TABLE)
    assert repr(table.approve(row_changes={"1": {"n": 4}}).released) == repr([{**record, "n": 4}])


@pydantic.dataclasses.dataclass
class Positive:
    """A dataclass that Pydantic validates."""

    id: int
    x: int = pydantic.Field(gt=0)


def build_frame(cells, dtype=None):
    """Return a frame whose first row has the key 1."""
    return pd.DataFrame({"id": range(1, len(cells) + 1), "x": pd.Series(cells, dtype=dtype)})


@pytest.mark.parametrize(
    ("result", "value"),
    [
        (build_frame([1], "float32"), 16_777_217),
        (build_frame([1], "float32"), 1e-60),
        (build_frame([1.5]), 2**53 + 1),
        (build_frame([datetime(2027, 1, 4)], "datetime64[ms]"), "2027-01-05T00:00:00.000001"),
        (build_frame([datetime(2027, 1, 4)]), "2027-01-05T00:00:00.000000001"),
        (build_frame([Decimal(1)]), "1" * 80),
        (build_frame([Decimal(1), Decimal("1e-40")]), "1" * 40),
        ([{"id": 1, "x": 1.5}], 2**53 + 1),
        ([{"id": 1, "x": datetime(2027, 1, 4)}], "0001-01-01T00:00:00"),
        ([{"id": 1, "x": datetime(2027, 1, 4)}], "9999-12-31T23:59:59.999"),
        ([Positive(1, 1)], -1),
    ],
)
def test_a_correction_that_cannot_be_held_is_refused_in_plain_words(driver, result, value):
    """The request can still be approved without it."""
    returns = list[Positive] if value == -1 else None
    approval = Approval(driver, result, returns, **TABLE)
    refusal = approval.approve(row_changes={"1": {"x": value}}).refusal.lower()
    assert not any(word in refusal for word in ("error", "arrow", "pydantic", "serializ", "astype")), refusal
    assert len(approval.approve(row_changes={}).released) == len(result)


@pytest.mark.parametrize(
    ("old", "reason"), [({"amount": Decimal(1)}, "no 'iban'"), ({"amount": "1.00", "iban": "Y"}, "'amount'")]
)
def test_an_exclusion_does_not_release_a_row_of_another_shape(driver, old, reason):
    """Only that exclusion is refused."""
    result = [{"id": "A", "amount": Decimal("2.00"), "iban": "X"}]
    approval = Approval(driver, Question(result=result, before=[{"id": "A", **old}]), **TABLE)
    assert reason in approval.approve(excluded_rows={"A": "No"}).refusal
    assert approval.approve(excluded_rows={}).released == result


def test_an_exclusion_keeps_the_type_of_the_index(driver):
    """As a float, the large ID would change. A fraction cannot be restored."""
    result = pd.DataFrame({"x": [1, 2]}, index=pd.Index([1, 2**53 + 1], name="id"))
    before = pd.DataFrame({"x": [9, 9]}, index=pd.Index([1.0, 1.5], name="id"))
    approval = Approval(driver, Question(result=result, before=before), **TABLE)
    assert "'1.5'" in approval.approve(excluded_rows={"1.5": "No"}).refusal
    assert_frame_equal(approval.approve(excluded_rows={"1": "No"}).released, result.assign(x=[9, 2]))


def test_sorting_a_frame_changes_no_row(driver):
    """Its row numbers are shown, but not compared."""
    result = build_frame([5, 4]).sort_values("x")
    approval = Approval(driver, Question(result=result, before=result.reset_index(drop=True)), **TABLE)
    assert [row["index"] for row in approval.shown] == [1, 0]
    assert approval.state.table.differences == {}


@pytest.mark.parametrize("first", [0, 4711])
def test_an_unnamed_index_can_be_the_key(driver, first):
    """A restored row keeps its label."""
    before = pd.DataFrame({"x": [1, 2]}, index=[first, 9000])
    approval = Approval(driver, Question(result=before[:1], before=before), **TABLE | {"row_key": "index"})
    assert_frame_equal(approval.approve(excluded_rows={"9000": "Keep"}).released, before)


def test_a_row_can_be_restored_to_a_frame_without_columns(driver):
    """Such a frame comes from an empty list."""
    before = build_frame([1, 2])
    approval = Approval(driver, Question(result=pd.DataFrame([]), before=before), **TABLE)
    assert_frame_equal(approval.approve(excluded_rows={"1": "Keep"}).released, before[:1])
    assert approval.recorded == [{"id": 1, "x": 1}]


@dataclasses.dataclass
class Node:
    """A dataclass with rows of its own class."""

    children: list


def test_what_airflow_changes_for_any_task_is_logged(driver, logged):
    """The result is released as a plain task would pass it."""
    assert Approval(driver, Node([Node([])]), Node).approve().released == Node([{"children": []}])
    assert "dataclass inside a dataclass in field 'children', row 1" in logged.pop()
    assert Approval(driver, [{"at": datetime(2027, 1, 4)}] * 2).is_open
    assert "without a time zone in row 1, column 'at'" in logged.pop()
    assert Approval(driver, {"totals": {enum.Enum("Region", {"NORTH": "n1"}, type=str).NORTH: 3}}).is_open
    assert "enum keys in field 'totals'" in logged.pop()
    assert Approval(driver, build_frame([{"a": "x"}, {"b": "y"}])).approve().released.x[0] == {
        "a": "x",
        "b": None,
    }
    assert "different keys in field 'x'" in logged.pop()
    assert Approval(driver, [{"at": datetime(2027, 1, 4, tzinfo=UTC)}]).is_open
    assert logged == []


DAG_FILE = """
from __future__ import annotations
from typing import TYPE_CHECKING
from airflow.sdk import DAG, task
from pydantic import BaseModel

if TYPE_CHECKING:
    from airflow.sdk.types import DagRunProtocol

class Row(BaseModel):
    id: int

@task.approval
def review(dag_run: DagRunProtocol = None) -> list[Row]:
    return [Row(id=1)]

with DAG("d"):
    review()
"""


@pytest.fixture
def load_dag_file(tmp_path, monkeypatch):
    """Return a function that imports ``DAG_FILE`` from a folder, under the name that Airflow gives it."""

    def load(folder):
        path = tmp_path / folder / "regional.py"
        path.parent.mkdir()
        path.write_text(DAG_FILE)
        name = f"unusual_prefix_{hashlib.sha1(bytes(path)).hexdigest()}_regional"
        spec = importlib.util.spec_from_file_location(name, path)
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
        return module

    yield load
    sys.modules.pop("handoff_dag_file_regional", None)


def test_a_parameter_may_have_a_type_that_is_not_imported(load_dag_file):
    """The class in the return annotation is still registered."""
    row = load_dag_file("eu").Row(id=1)
    assert comms.round_trip_xcom(row) == row


def test_dag_files_with_one_name_keep_their_own_classes(load_dag_file):
    """A DagBag loads both in one process."""
    classes = [load_dag_file(folder).Row for folder in ("eu", "us")]
    assert [type(comms.round_trip_xcom(cls(id=1))) for cls in classes] == classes
