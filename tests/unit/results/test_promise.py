"""Downstream tasks receive what was shown, or nothing. Generated rows do not reach these cases."""

from __future__ import annotations

import dataclasses
import enum
import json
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import TypedDict

import pytest
import time_machine
from airflow.sdk.log import mask_secret
from dev.samples import invoices
from pydantic import AliasPath, BaseModel, Field, SecretStr, computed_field, field_validator, model_validator
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question
from airflow_handoff.hitl.fields import Formats

TABLE = {"row_key": "id", "edit": True, "allow_exclude": True}


@dataclasses.dataclass
class Taxed:
    """Adds tax each time it is built."""

    id: str
    amount: Decimal

    def __post_init__(self):
        self.amount *= Decimal("1.19")


def test_a_value_that_changes_on_each_read_is_not_asked_about(driver):
    """The approver would see 119.00, but the next task would receive 168.52."""
    problem = Approval(driver, Taxed("A", Decimal(100)), Taxed).problem
    assert all(fact in problem for fact in ("119.00", "141.61", "'amount'"))


def test_a_correction_that_changes_on_each_read_is_refused(driver):
    """The model leaves the initial zero unchanged, so only a correction reveals the problem."""
    approval = Approval(driver, [Taxed("A", Decimal(0))], list[Taxed], **TABLE)
    refusal = approval.approve(row_changes={"A": {"amount": "100"}}).refusal
    assert all(fact in refusal for fact in ("row 'A'", "'amount'", "119.00"))


class Credit(BaseModel):
    """Airflow stores a model by field name, and reads it by alias."""

    credit: Decimal = Field(Decimal(0), alias="creditNote")


class WrittenCredit(BaseModel):
    """Its schema and its JSON have different keys."""

    credit: Decimal = Field(Decimal(0), serialization_alias="creditNote")


@pytest.mark.parametrize("result", [Credit(creditNote=90), WrittenCredit(credit=90)], ids=repr)
@pytest.mark.parametrize(
    "arguments", [{}, {"edit": True}, {"edit": True, "approve_if": lambda context: True}]
)
def test_an_aliased_value_is_not_replaced_by_its_default(driver, result, arguments):
    """No correction is reported either."""
    approval = Approval(driver, result, type(result), **arguments)
    if "approve_if" not in arguments:
        approval.approve()
    assert approval.released.credit == 90
    assert not approval.xcom("diff")


class Credits(BaseModel):
    """A list without a row key, whose items have aliases."""

    lines: list[WrittenCredit] = Field(serialization_alias="creditLines")


def test_nested_aliases_are_corrected_under_the_names_that_are_shown(driver):
    """A row can also be added."""
    approval = Approval(driver, Credits(lines=[WrittenCredit(credit=90)]), Credits, edit=["lines"])
    assert "creditNote" in json.dumps(approval.state.question.form["creditLines"].schema)
    approval.approve(creditLines=[{"creditNote": "80"}, {"creditNote": "5"}])
    assert [line.credit for line in approval.released.lines] == [80, 5]


class Item(BaseModel):
    """A plain row."""

    id: str
    amount: Decimal


class Special(Item):
    """A row with a field that its container does not write."""

    iban: str


class Run(BaseModel):
    """Sorts its rows, drops those without an amount, and keeps a total."""

    items: list[Item]
    total: Decimal = Decimal(0)

    @model_validator(mode="after")
    def _tidy(self):
        self.items = sorted((item for item in self.items if item.amount), key=lambda item: item.amount)
        self.total = sum(item.amount for item in self.items)
        return self


def items(**amounts):
    """Return rows with these amounts."""
    return [Item(id=key, amount=amount) for key, amount in amounts.items()]


@pytest.mark.parametrize(
    ("arguments", "key"), [({"row_key": "items.id"}, "A"), ({}, "1")], ids=["keyed", "numbered"]
)
def test_a_model_may_sort_its_rows_and_recalculate_fields(driver, arguments, key):
    """A numbered row keeps its number."""
    approval = Approval(driver, Run(items=items(A=1, B=2)), Run, edit=["items.amount"], **arguments)
    approval.approve(row_changes={key: {"amount": "3"}})
    assert approval.released == Run(items=items(B=2, A=3))
    recorded = [(row["id"], row["amount"]) for row in approval.recorded]
    assert recorded == ([("B", "2"), ("A", "3")] if arguments else [("A", "3"), ("B", "2")])
    assert approval.xcom("diff") == {
        "total": {"before": "3", "after": "5"},
        key: {"amount": {"before": "1", "after": "3"}},
    }


def test_a_model_may_not_drop_a_row(driver):
    """A model must not remove a row that no approver has excluded."""
    approval = Approval(driver, Run(items=items(A=1, B=2)), Run, row_key="items.id", edit=["items.amount"])
    assert "from 2 to 1" in approval.approve(row_changes={"A": {"amount": "0"}}).refusal


def test_a_column_that_only_a_subclass_has_is_not_shown_and_then_dropped(driver):
    """The annotation decides what a model writes."""
    result = Run(items=[Special(id="A", amount=1, iban="DE02")])
    assert "row 1, column 'iban'" in Approval(driver, result, Run, row_key="items.id").problem


class Stubborn(BaseModel):
    """Each field loses a correction in its own way."""

    id: str = "A"
    fee: int = 1
    phrase: SecretStr = SecretStr("old")
    divisor: int = 1

    @field_validator("fee")
    @classmethod
    def _fixed(cls, _fee):
        return 1

    @field_validator("divisor")
    @classmethod
    def _divides(cls, divisor):
        return divisor if 1 / divisor else 0


@pytest.mark.parametrize(
    ("cells", "reason"),
    [({"fee": 2}, "'fee'"), ({"phrase": "new"}, "'phrase'"), ({"divisor": 0}, "ZeroDivisionError")],
)
def test_a_correction_without_effect_is_refused(driver, cells, reason):
    """The request stays open, and can still be approved as it is."""
    single = Approval(driver, Stubborn(), Stubborn, edit=True)
    assert reason in single.approve(**cells).refusal
    assert single.approve().released.fee == 1
    table = Approval(driver, [Stubborn()], list[Stubborn], **TABLE)
    assert reason in table.approve(row_changes={"A": cells}).refusal


def test_rows_cannot_be_excluded_unless_that_is_allowed(driver):
    """Airflow's endpoint accepts any form values."""
    approval = Approval(driver, items(A=1, B=2), list[Item], row_key="id", edit=True)
    assert "excluded_rows" in approval.approve(excluded_rows={"B": "No"}).refusal
    assert approval.review.validate_patch({"excluded_rows": {"B": "No"}})[1]


class Overdue(BaseModel):
    """Its computed fields depend on the clock."""

    id: str
    due: date

    @computed_field
    def days_overdue(self) -> int:
        """Changes overnight."""
        return (date.today() - self.due).days

    @computed_field
    def checked_at(self) -> datetime:
        """Changes on each call."""
        return datetime.now(UTC)


def test_a_field_that_is_computed_from_today_does_not_reopen_the_request(driver):
    """The export has the value on the day of the release."""
    rows = [Overdue(id=key, due=date(2027, 1, 1)) for key in "AB"]
    with time_machine.travel(datetime(2027, 1, 11, 12).timestamp()) as clock:
        approval = Approval(driver, rows, list[Overdue], **TABLE)
        assert approval.shown[0]["days_overdue"] == 10
        clock.shift(timedelta(days=1))
        assert approval.approve(excluded_rows={"B": "Paid"}).released == rows[:1]
    assert approval.recorded[0]["days_overdue"] == 11


class Discounted(BaseModel):
    """Its total depends on a field that no XCom has."""

    discount: int = Field(0, exclude=True)

    @computed_field
    def total(self) -> int:
        """The amount to pay."""
        return 100 - self.discount


def test_a_computed_field_that_would_change_downstream_is_named(driver):
    """The approver would see 90, but the next task would receive 100."""
    assert "'total'" in Approval(driver, Discounted(discount=10), Discounted).problem


class Located(BaseModel):
    """Airflow's XCom cannot fill this field."""

    city: str = Field(validation_alias=AliasPath("address", "city"))


class Colour(enum.Enum):
    """Not a subclass of ``str``."""

    RED = 1


@pytest.mark.parametrize(
    ("cell", "advice"),
    [
        (b"\xff\x00", ".hex()"),
        (time(12), ".isoformat()"),
        (Colour.RED, ".value"),
        (object(), "Convert it"),
        (float("nan"), "None"),
        (Decimal("NaN"), "None"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_cell_that_airflow_cannot_store_is_named(driver, cell, advice):
    """The error has the row, the column and the conversion."""
    result = {"rows": [{"id": 1, "x": None}, {"id": 2, "x": cell}]}
    problem = Approval(driver, result, row_key="rows.id").problem
    assert "row 2, column 'x'" in problem
    assert advice in problem


def test_a_model_that_cannot_be_read_back_is_named(driver):
    """The error has the field and the remedy."""
    problem = Approval(driver, Located(address={"city": "Bern"}), Located).problem
    assert all(fact in problem for fact in ("Located", "'address'", "populate_by_name"))


@pytest.mark.parametrize(
    "value",
    [
        {(1, 2): "a", datetime(2027, 1, 1): "b", None: "c", 7: "d"},
        {"tags": set("abcdefgh"), "total": Decimal("100").normalize()},
        [datetime(2027, 1, 1, tzinfo=timezone(timedelta(hours=-5)))],
    ],
    ids=["keys", "notation", "offset"],
)
def test_another_spelling_of_the_same_value_is_released(driver, value):
    """Airflow converts keys to text, as it does for any task."""
    expected = {str(key): item for key, item in value.items()} if isinstance(value, dict) else value
    assert Approval(driver, value).approve().released == expected


PRICES = [{"id": 1, "Secretary": "Mira", "token_price": 9000, "password": 1234}]


def test_masking_does_not_depend_on_the_type(driver, logged):
    """The task log names the hidden columns, and so does the state, for the page."""
    approval = Approval(driver, PRICES, row_key="id")
    assert "cannot see the values of 'Secretary', 'token_price', 'password'" in logged[0]
    assert approval.shown == [{"id": 1, "Secretary": "***", "token_price": "***", "password": "***"}]
    assert approval.state.table.hidden == ("Secretary", "token_price", "password")
    assert approval.approve().released == PRICES


def test_the_author_can_name_columns_that_are_not_secret(driver):
    """A known secret stays masked in them."""
    mask_secret("correct horse")
    rows = [*PRICES, {"id": 2, "Secretary": "correct horse", "token_price": 1, "password": None}]
    approval = Approval(driver, rows, not_secret=["Secretary", "token_price"], **TABLE)
    assert [list(row.values()) for row in approval.shown] == [[1, "Mira", 9000, "***"], [2, "***", 1, None]]
    approval.approve(row_changes={"1": {"token_price": 90}})
    assert [list(row.values()) for row in approval.recorded] == [[1, "Mira", 90, "***"], [2, "***", 1, None]]
    single = Approval(driver, PRICES[0], not_secret="token_price")
    assert single.shown == {"id": 1, "Secretary": "***", "token_price": 9000, "password": "***"}


def test_rows_are_compared_before_masking(driver):
    """The change is counted, and can be excluded."""
    before = [{**PRICES[0], "token_price": 9}]
    approval = Approval(driver, Question(result=PRICES, before=before), **TABLE)
    assert approval.state.table.differences == {"changed": 1}
    assert approval.shown[0]["token_price"] == "*** (changed)"
    assert approval.approve(excluded_rows={"1": "Too much"}).released == before


@pytest.mark.parametrize("zone", [None, UTC], ids=["naive", "zoned"])
def test_the_column_decides_whether_a_time_has_a_zone(driver, zone):
    """An approver in Berlin fills an empty cell."""
    rows = [{"id": 1, "at": None}, {"id": 2, "at": datetime(2027, 1, 4, 10, tzinfo=zone)}]
    approval = Approval(driver, rows, **TABLE)
    other = "2027-01-05T00:00:00" + ("" if zone else "+01:00")
    assert "UTC offset" in approval.approve(row_changes={"1": {"at": other}}).refusal
    berlin = timezone(timedelta(hours=1))
    typed = approval.review.columns["at"].parse("2027-01-05T00:00", Formats("de", berlin))
    released = approval.approve(row_changes={"1": {"at": typed}}).released
    assert released[0]["at"] == datetime(2027, 1, 5, tzinfo=zone and berlin)


@pytest.mark.parametrize("edit", [True, False])
@pytest.mark.slow
def test_a_long_list_without_a_key_is_a_numbered_table(driver, edit):
    """As one form field, it would not fit an answer."""
    rows = invoices.build_rows(3000)
    approval = Approval(driver, {"month": "January", "invoices": rows}, edit=edit)
    assert approval.state.table.rows == 3000
    if edit:
        approval.approve(row_changes={"3000": {"amount": "1.50"}}, month="May")
        rows[-1]["amount"] = Decimal("1.50")
    else:
        approval.approve()
    assert approval.released == {"month": "May" if edit else "January", "invoices": rows}


def test_a_field_that_no_answer_could_hold_is_read_only(driver, logged):
    """The page sends every field, so the request could not be approved otherwise."""
    approval = Approval(driver, {"title": "Report", "text": "x" * 70_000}, edit=True)
    assert "Approvers cannot correct 'text'" in logged[0]
    assert list(approval.state.question.form) == ["title"]
    assert approval.approve(title="Final").released == {"title": "Final", "text": "x" * 70_000}


@pytest.mark.parametrize(
    ("new", "old"), [(1, 1.0), (Decimal("100").normalize(), 100), (Decimal("1.50"), Decimal("1.5"))], ids=str
)
def test_equal_keys_identify_the_same_row(driver, new, old):
    """Their type and notation do not matter."""
    result = [{"id": new, "kwh": 5}, {"id": 7, "kwh": 1}]
    approval = Approval(driver, Question(result=result, before=[{"id": old, "kwh": 4}]), **TABLE)
    assert approval.state.table.differences == {"changed": 1, "added": 1}
    key = approval.review.keys[0]
    approval.approve(row_changes={key: {"kwh": 6}})
    assert approval.released == [{"id": new, "kwh": 6}, result[1]]
    assert [row["kwh"] for row in approval.recorded] == [6, 1]


class Slot(BaseModel):
    """Its key is computed from an editable column."""

    room: str

    @computed_field
    def id(self) -> str:
        """The key."""
        return self.room.upper()


def test_a_correction_may_change_a_computed_key(driver):
    """The export has the new key, which must stay unique."""
    approval = Approval(driver, [Slot(room="a"), Slot(room="b")], list[Slot], **TABLE)
    assert "same key" in approval.approve(row_changes={"A": {"room": "b"}}).refusal
    assert approval.approve(row_changes={"A": {"room": "c"}}).released == [Slot(room="c"), Slot(room="b")]
    assert [row["id"] for row in approval.recorded] == ["C", "B"]


def test_several_columns_can_be_the_key(driver):
    """A part of such a key may be empty."""
    rows = [{"order": 7, "line": line, "units": 1} for line in (1, 2, None)]
    assert "rows 1 and 2" in Approval(driver, rows, row_key="order").problem
    approval = Approval(driver, {"lines": rows}, **TABLE | {"row_key": ["lines.order", "lines.line"]})
    assert approval.state.table.editable == ("units",)
    approval.approve(row_changes={"7 / 1": {"units": 3}}, excluded_rows={"7 / 2": "Sold out"})
    assert approval.released == {"lines": [{"order": 7, "line": 1, "units": 3}, rows[2]]}
    assert approval.xcom("excluded")[0]["key"] == [7, 2]


def test_a_nested_cell_is_shown_and_read_only(driver):
    """Secrets inside it are masked."""
    rows = [{"id": 1, "n": 1, "tags": ["a"], "login": {"password": "x", "fee": Decimal("1.50")}}]
    approval = Approval(driver, rows, **TABLE)
    assert approval.shown == [{"id": 1, "n": 1, "tags": ["a"], "login": {"password": "***", "fee": "1.50"}}]
    assert approval.state.table.editable == ("n",)
    assert approval.approve(row_changes={"1": {"n": 2}}).released == [{**rows[0], "n": 2}]


def test_a_row_and_a_field_with_one_name_are_both_in_the_diff(driver):
    """The row gets the name of its table as a prefix."""
    result = {"total": 1, "rows": [{"id": "total", "n": 1}]}
    approval = Approval(driver, result, row_key="rows.id", edit=True)
    approval.approve(total=2, row_changes={"total": {"n": 3}})
    assert approval.xcom("diff") == {
        "total": {"before": 1, "after": 2},
        "rows.total": {"n": {"before": 1, "after": 3}},
    }


def test_a_key_of_the_result_does_not_erase_an_xcom(driver):
    """With ``-> dict``, Airflow pushes each key as an XCom."""
    result = {"excluded": 5, "rows": [{"id": "A"}, {"id": "B"}]}
    approval = Approval(driver, result, dict, row_key="rows.id", allow_exclude=True)
    approval.approve(excluded_rows={"B": "No"})
    assert approval.xcom("excluded") == 5
    assert [one["key"] for one in approval.xcom("handoff_excluded")] == ["B"]
    assert "multiple_outputs=False" in Approval(driver, {"handoff": 1}, dict).problem


class Open(TypedDict):
    """The annotation that the manual shows."""

    id: str
    discount: Decimal | None
    due: date | None


def test_an_annotation_decides_what_the_values_cannot(driver):
    """An empty column takes an amount, and a full one can be emptied."""
    approval = Approval(driver, [{"id": "A", "discount": None, "due": date(2027, 1, 4)}], list[Open], **TABLE)
    approval.approve(row_changes={"A": {"discount": "2.5", "due": None}})
    assert approval.released == [{"id": "A", "discount": Decimal("2.5"), "due": None}]


def test_the_columns_to_sum_must_exist(driver):
    """They are named like those in ``edit``."""
    arguments = {"row_key": "invoices.number", "sum_by": "currency"}
    run = invoices.build_payment_run(2)
    table = Approval(driver, run, type(run), sum_columns=["invoices.amount"], **arguments).state.table
    assert (table.sum_columns, table.sum_by) == (("amount",), "currency")
    assert "'net'" in Approval(driver, run, type(run), sum_columns=["net"], **arguments).problem
