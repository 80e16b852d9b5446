"""For generated classes, values and corrections, the page, the downstream value and the export agree.

A task may refuse before it asks, but only a class that changes its values each time it is read.
"""

from __future__ import annotations

import dataclasses
import random

import pytest
from pydantic import Field, create_model
from tests.unit.results.approvals import Approval
from tests.unit.results.row_types import DataclassType, ModelType, RowType, published

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow

ROW_TYPES = (RowType, DataclassType, ModelType, ModelType, ModelType)
SEEDS = [pytest.param(seed, marks=pytest.mark.full if seed >= 60 else ()) for seed in range(1000)]


@dataclasses.dataclass
class Container:
    """The result that has the rows.

    :param prefix: The name of the field, as ``row_key`` and ``edit`` refer to it.
    """

    result: object
    returns: object
    prefix: str = ""

    @classmethod
    def around(cls, rows, row_type, choose):
        """Put rows into a list, a tuple, a dictionary or a model."""
        hint = list[row_type.cls]
        shape = choose.choice(["list", "tuple", "dict", "model", "model"])
        if shape in ("list", "tuple"):
            return cls(rows if shape == "list" else tuple(rows), hint)
        if shape == "dict" or not isinstance(row_type, ModelType):
            return cls({"title": "January", "line_items": rows}, None, "line_items.")
        alias = choose.choice([{}, {"serialization_alias": "lineItems"}, {"alias": "lineItems"}])
        model = published(create_model("Run", title=(str, "January"), line_items=(hint, Field(**alias))))
        return cls(model(**{alias.get("alias", "line_items"): rows}), model, "line_items.")

    def rows_of(self, released):
        """Return the rows of a released result."""
        assert type(released) is type(self.result)
        if not self.prefix:
            return released
        return released["line_items"] if isinstance(released, dict) else released.line_items


def correct(row_type, expected, choose):
    """Change some values of an expected row, and return the cells that an approver sends."""
    editable = row_type.columns[1:]
    cells = {}
    for column in choose.sample(editable, choose.randrange(1, len(editable) + 1)):
        value = column.kind.make(choose)
        while column.stored(value) == expected[column.name]:
            value = column.kind.make(choose)
        cells[column.shown_as] = column.kind.write(column.stored(value))  # A validator must not round it.
        expected[column.name] = column.stored(value)
    if row_type.calculated:
        expected["gross"] = expected["net"] * 2
    return cells


@pytest.mark.parametrize("seed", SEEDS)
def test_a_table_is_released_as_it_was_shown(driver, seed):
    """Half of the tables replace earlier rows."""
    choose = random.Random(seed)
    row_type = ROW_TYPES[seed % len(ROW_TYPES)](choose)
    rows = [row_type.build(row_type.values(choose, key)) for key in "ABCDE"]
    old = [row_type.build(row_type.values(choose, key)) for key in "ABF"] if seed % 2 else None
    expected = {key: row_type.attributes(row) for key, row in zip("ABCDE", rows, strict=True)}
    container = Container.around(rows, row_type, choose)
    approval = Approval(
        driver,
        Question(result=container.result, before=old),
        container.returns,
        row_key=f"{container.prefix}id",
        edit=True,
        allow_exclude=True,
    )
    if row_type.is_lossy:
        lossy = [one.shown_as for one in row_type.columns if one.feature in ("adds tax", "writes doubled")]
        assert any(repr(name) in approval.problem for name in lossy), approval.problem
        return
    assert [row_type.meaning(row) for row in approval.shown] == list(expected.values())

    corrected = choose.sample("ABCDE", choose.randrange(3))
    changes = {key: correct(row_type, expected[key], choose) for key in corrected}
    excluded = choose.sample("ABCDEF" if old else "ABCDE", choose.randrange(3))
    earlier = dict(zip("ABF", old, strict=True)) if old else {}
    for key in excluded:
        if key in earlier:
            expected[key] = row_type.attributes(earlier[key])
        else:
            del expected[key]
    approval.approve(row_changes=changes, excluded_rows=dict.fromkeys(excluded, "Not now"))

    released = container.rows_of(approval.released)
    assert {type(row) for row in released} == {row_type.cls}
    assert [row_type.attributes(row) for row in released] == list(expected.values())
    assert [row_type.meaning(row) for row in approval.recorded] == list(expected.values())
    assert sorted(one["key"] for one in approval.xcom("excluded")) == sorted(excluded)
    assert approval.xcom("diff").keys() == set(corrected) - set(excluded)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_single_record_is_released_as_it_was_shown(driver, seed):
    """The form sends every field, whether it was corrected or not."""
    choose = random.Random(seed)
    row_type = ROW_TYPES[seed % len(ROW_TYPES)](choose)
    record = row_type.build(row_type.values(choose, "A"))
    expected = row_type.attributes(record)
    returns = None if row_type.cls is dict else row_type.cls
    approval = Approval(driver, record, returns, edit=[column.name for column in row_type.columns])
    if row_type.is_lossy:
        assert "downstream" in approval.problem
        return
    assert row_type.meaning(approval.shown) == expected

    cells = correct(row_type, expected, choose) if seed % 3 else {}
    approval.approve(**cells)

    assert row_type.attributes(approval.released) == expected
    assert row_type.meaning(approval.recorded) == expected
    assert approval.xcom("diff").keys() <= {*cells, "gross"}
