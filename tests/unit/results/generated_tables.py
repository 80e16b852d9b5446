"""Generated tables of any size, order and index, with extreme values. Expectations use only pandas."""

from __future__ import annotations

import math
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, NamedTuple

import pandas as pd
from pandas.testing import assert_frame_equal
from pydantic import create_model
from tests.unit.results.row_types import published


class Cells(NamedTuple):
    """A kind of column: its dtype in a frame, and each value with the JSON that stands for it."""

    dtype: Any
    annotation: Any
    values: dict[Any, Any]


def _keep(*values):
    return {value: value for value in values}


COLUMNS = {
    "count": Cells("Int64", int, _keep(0, -(2**63), 2**53 + 1)),
    "total_tokens": Cells("Int64", int, _keep(0, 40)),
    "share": Cells("float64", float, _keep(0.1, 5e-324, 1.7976931348623157e308)),
    "note": Cells("string", str, _keep("", " ", "=1+1", "a\nb", "Infinity", "😀" * 50)),
    "paid": Cells("boolean", bool, _keep(True, False)),
    "until": Cells(object, date, {date.min: "0001-01-01", date.max: "9999-12-31"}),
}
NANOSECONDS = "2027-01-04T12:00:00.000000001"
#: Only a frame can pass these.
FRAME_COLUMNS = {
    "growth": Cells("float64", None, {math.inf: "Infinity", -math.inf: "-Infinity"}),
    "hash": Cells(object, None, {b"\xff\x00": "0xff00", b"": "0x"}),
    "seen": Cells(
        "datetime64[ns]", None, {pd.Timestamp(text): text for text in (NANOSECONDS, NANOSECONDS[:19])}
    ),
}
ALL_COLUMNS = COLUMNS | FRAME_COLUMNS
KINDS = ("dictionaries", "frame", "models", "frame with IDs", "frame by key", "frame by day")


class GeneratedTable:
    """A proposal, an answer, and the rows that must be released."""

    def __init__(self, seed):
        self._choose = choose = random.Random(seed)
        self.kind = KINDS[seed % len(KINDS)]
        self.is_frame = self.kind.startswith("frame")
        self._names = choose.sample(list(ALL_COLUMNS if self.is_frame else COLUMNS), choose.randrange(6))
        fields = {name: (COLUMNS[name].annotation | None, ...) for name in self._names if name in COLUMNS}
        self._model = published(
            create_model("Row", id=(int, ...), amount=(Decimal, ...), currency=(str, ...), **fields)
        )
        self.returns = list[self._model] if self.kind == "models" else None
        self.proposed = self._generate_rows((0, 4, 1, 5, 3)[seed % 5])
        self.has_key = seed % 7 != 3
        self.old = (
            self._generate_rows(choose.choice([0, 2, 4])) if self.has_key and choose.random() < 0.6 else None
        )
        self.expected = dict(self.proposed)
        self.changes = {}
        self.excluded = []
        if self.has_key and self.proposed:
            self._generate_answer()

    def _generate_rows(self, count):
        choose = self._choose
        rows = {}
        for key in choose.sample(range(1, 8), count):
            amount = Decimal(choose.randrange(-(10**6), 10**18)).scaleb(-2)
            rows[key] = {"id": key, "amount": amount, "currency": choose.choice(["EUR", "JPY"])}
            rows[key] |= {name: choose.choice([None, *ALL_COLUMNS[name].values]) for name in self._names}
        return rows

    def _generate_answer(self):
        old = self.old or {}
        corrected = self._choose.choice(list(self.proposed))
        self.changes = {str(corrected): {"amount": "7.50"}}
        self.expected[corrected] = {**self.proposed[corrected], "amount": Decimal("7.50")}
        for key in {**self.proposed, **old}:
            if key == corrected or self._choose.random() < 0.5:
                continue
            is_float = self.kind == "frame by key" and key not in self.proposed
            self.excluded.append(str(float(key) if is_float else key))
            if key in old:
                self.expected[key] = old[key]
            else:
                del self.expected[key]

    def build_result(self, rows):
        """Return rows as the function does."""
        if self.kind == "models":
            return [self._model(**row) for row in rows.values()]
        return self._build_frame(rows) if self.is_frame else list(rows.values())

    def build_before(self):
        """Return the old rows, with other types than the result has."""
        if self.old is None:
            return None
        if not self.old:
            return self._choose.choice([[], pd.DataFrame()])
        if self.kind == "frame":
            return (
                list(self.old.values()) if set(self._names) <= set(COLUMNS) else self._build_frame(self.old)
            )
        frame = self._build_frame(self.old)
        if self.kind == "frame by key":
            return frame.set_axis(frame.index.astype(float))
        return frame.tz_convert("UTC") if self.kind == "frame by day" else frame

    def _build_frame(self, rows):
        dtypes = {"id": "int64", "amount": object, "currency": "string"}
        dtypes |= {name: ALL_COLUMNS[name].dtype for name in self._names}
        frame = pd.DataFrame(
            {
                name: pd.Series([row[name] for row in rows.values()], dtype=dtype)
                for name, dtype in dtypes.items()
            }
        )
        if self.kind == "frame with IDs":
            return frame.set_axis(pd.Index([4700 + key for key in rows], dtype="int64"))
        if self.kind == "frame by day":
            days = [datetime(2027, 1, 1, 23, tzinfo=UTC) + timedelta(key) for key in rows]
            index = pd.DatetimeIndex(days, dtype="datetime64[ns, UTC]", name="day")
            return frame.set_axis(index.tz_convert("Europe/Berlin"))
        return frame.set_index("id") if self.kind == "frame by key" else frame

    def check_released(self, released):
        """Compare what a downstream task receives."""
        expected = self.build_result(self.expected)
        if self.kind == "frame":
            assert_frame_equal(released.reset_index(drop=True), expected, check_exact=True)
        elif self.is_frame:
            assert_frame_equal(released, expected, check_exact=True)
        else:
            assert released == expected

    def check_recorded(self, recorded):
        """Compare the rows of the JSON export."""
        for exported, row in zip(recorded, self.expected.values(), strict=True):
            expected = {**row, "amount": str(row["amount"])}
            expected |= {name: ALL_COLUMNS[name].values.get(row[name]) for name in self._names}
            if self.kind == "frame with IDs":
                expected["index"] = 4700 + row["id"]
            if self.kind == "frame by day":
                assert pd.Timestamp(exported.pop("day")) == pd.Timestamp(
                    f"2027-01-0{row['id'] + 2}T00:00+01:00"
                )
            assert exported == expected


def sum_amounts(rows):
    """Return the sum for each currency."""
    sums = {}
    for row in rows.values():
        sums[row["currency"]] = sums.get(row["currency"], 0) + row["amount"]
    return sums
