"""A program gets what a Python task gets. The three SDKs read one set of values that Airflow has written."""

from __future__ import annotations

import json
import os
from datetime import datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import numpy
import pandas
import pendulum
import pydantic
import pytest
from tests.unit.sdks import value_table
from tests.unit.sdks.programs import build

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.runner import Target
from airflow_handoff.conformance.trial import run_single_task

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="uses the serializer of the task SDK"),
]

FRAME = pandas.DataFrame({"amount": [-1, 2]})
#: How the program reads the value, the value, and the text that it returns.
VALUES = {
    "numpy-false": ("bool", (FRAME.amount > 0).all(), "false"),
    "numpy-true": ("bool", numpy.True_, "true"),
    "numpy-integer": ("number", FRAME.amount.sum(), "1"),
    "numpy-float": ("number", numpy.float32(0.5), "0.5"),
    "numpy-in-a-list": ("list", [numpy.int8(1), numpy.uint64(2)], "3"),
    "midnight-in-berlin": (
        "time",
        datetime(2027, 1, 1, tzinfo=ZoneInfo("Europe/Berlin")),
        "2027-01-01 00:00 +0100",
    ),
    "summer-in-pendulum": (
        "time",
        pendulum.datetime(2027, 7, 1, tz="America/New_York"),
        "2027-07-01 00:00 -0400",
    ),
    "offset": ("time", datetime(2027, 1, 1, tzinfo=timezone(timedelta(hours=5.5))), "2027-01-01 00:00 +0530"),
    "utc": ("time", pendulum.datetime(2027, 1, 1), "2027-01-01 00:00 +0000"),
    "zone": ("text", ZoneInfo("Asia/Tokyo"), "Asia/Tokyo"),
    "dataclass": ("record", value_table.Order(**value_table.ORDER), "420"),
    "model": ("record", value_table.Model(**value_table.ORDER), "420"),
    "model-of-a-list": ("list", pydantic.RootModel[list[int]]([1, 2]), "3"),
}


@pytest.fixture(scope="module", params=["go", "python", "rust"])
def program(request, tmp_path_factory):
    """The program ``tests/languages/values``."""
    command = build(request.param, "values", tmp_path_factory.mktemp("values"))
    return Target(command=tuple(command), environment={**os.environ, "TZ": "Asia/Tokyo"})


def read_value(program, kind, stored_value):
    """Return the program's last message, and the XComs that it has pushed."""
    holdings = Holdings(xcoms={"upstream": {"return_value": stored_value, "kind": kind}})
    record = run_single_task(program, "values.read", holdings=holdings, changes={"should_retry": True}).record
    pushes = [body for body in record.requests if body["type"] == "SetXCom"]
    return record.report, {body["key"]: body["value"] for body in pushes}


def store(value):
    """Return a value as it is in an XCom."""
    from airflow.sdk.serde import serialize

    return json.loads(json.dumps(serialize(value)))


@pytest.mark.parametrize("name", VALUES)
def test_program_reads_what_a_python_task_reads(program, name):
    """A time also keeps its zone when it is passed on."""
    from airflow.sdk.serde import deserialize

    kind, value, text = VALUES[name]
    report, xcoms = read_value(program, kind, store(value))
    assert xcoms.get("return_value") == text, report
    if kind == "time":
        passed = deserialize(xcoms["passed"])
        assert (passed.isoformat(), str(passed.tzinfo)) == (
            value.isoformat(),
            str(deserialize(store(value)).tzinfo),
        )


def test_naive_time_is_local(program):
    """So it is in a Python task."""
    stored_value = store(datetime(2027, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo")))
    stored_value["__data__"]["tz"] = None
    assert read_value(program, "time", stored_value)[1]["return_value"] == "2027-01-01 00:00 +0900"


@pytest.mark.parametrize("kind", ["bool", "text", "record"])
def test_other_object_can_only_be_passed_on(program, kind):
    """The data of a DataFrame is Parquet as text."""
    stored_value = store(FRAME)
    report, xcoms = read_value(program, kind, stored_value)
    assert xcoms == {"passed": stored_value}
    assert "can only pass on a pandas." in report["retry_reason"]
