"""``once()`` keeps decimals, dates, times and durations in the first call, a replay and a retry."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pendulum import FixedTimezone
from pydantic import BaseModel, Field, RootModel, field_serializer
from tests.unit.operators.conversations import AskingRun

from airflow_handoff.compat.versions import HAS_TASK_STATE_STORE
from airflow_handoff.decorators import ask, once

DAY = date(2027, 1, 15)
PRICE = Decimal("42.50")
NOON = datetime(2027, 1, 15, 12, tzinfo=FixedTimezone(3600))


class Invoice(BaseModel):
    total: Decimal = Field(alias="Total")
    due: date
    printed: date

    @field_serializer("printed")
    def print_day(self, day):
        return f"{day:%d.%m.%Y}"


@dataclass
class Line:
    price: Decimal


KEPT = [
    PRICE,
    Decimal("NaN"),
    Decimal("1E+3"),
    [DAY, NOON, datetime(2027, 1, 15, 12, 0, 0, 7), time(9, 30), timedelta(days=-400, microseconds=1)],
    {"rows": [{"price": PRICE, "text": "42.50", "day": "2027-01-15"}, {"price": None}]},
    {DAY: {PRICE: [DAY]}},
    {4711: "paid", "4712": {2.5: PRICE, False: 1, None: 2, UUID(int=7): 3}},
]
CONVERTED = [
    (lambda: (PRICE, {DAY}), [PRICE, [DAY]]),
    (lambda: (price for price in [PRICE]), [PRICE]),
    (lambda: NOON.astimezone(ZoneInfo("Europe/Berlin")), NOON),
    (
        lambda: Invoice(Total=PRICE, due=DAY, printed=DAY),
        {"Total": PRICE, "due": DAY, "printed": "15.01.2027"},
    ),
    (lambda: RootModel[list[Line]]([Line(PRICE)]), [{"price": PRICE}]),
    (lambda: [PRICE, b"\xff"], [PRICE, "b'\\xff'"]),
]


@pytest.mark.parametrize(
    ("function", "expected"), [*((lambda v=value: v, value) for value in KEPT), *CONVERTED]
)
def test_types_are_kept(driver, function, expected):
    results = []

    def load():
        results.append(repr(once("load", function)))
        ask("Pay?")
        ask("Sure?")

    run = AskingRun(driver, load)
    run.answer()
    if HAS_TASK_STATE_STORE:  # tests/model/answers/test_once.py has the audit log of earlier versions.
        run.retry()
    assert results == [repr(expected)] * (2 + HAS_TASK_STATE_STORE)


@pytest.mark.compat
def test_a_function_can_calculate_with_the_results_and_return_them(driver):
    run = AskingRun(
        driver,
        lambda: [
            once("total", lambda: Decimal(42)) * 2,
            once("now", lambda: NOON.astimezone(ZoneInfo("Asia/Tokyo"))),
        ],
    )
    assert run.result == [84, NOON]


def test_the_stored_json_is_unchanged_and_stays_text_without_its_types(driver):
    run = AskingRun(driver, lambda: [once("total", lambda: PRICE), ask("Pay?").choice])
    stored = json.loads(run.outcome.kwargs["conversation"])
    assert (stored["done"], stored.pop("done_types")) == ({"total": "42.50"}, {"total": {"decimal": [[]]}})
    run.change_stored_kwargs(lambda kwargs: kwargs.update(conversation=json.dumps(stored)))
    run.answer()
    assert run.result == ["42.50", "OK"]
