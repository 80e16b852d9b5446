"""Parsing, validating, comparing and displaying form values."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest
from babel.localedata import locale_identifiers
from babel.numbers import format_decimal
from hypothesis import given, settings
from hypothesis import strategies as st

from airflow_handoff.hitl.fields import Formats, InvalidInput, command_line, display, resolve_schema_type
from airflow_handoff.hitl.presentation import markdown
from airflow_handoff.hitl.presentation.result import ENGLISH
from airflow_handoff.hitl.question import Answer, FormField, Question
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Accepted, validate_answer
from airflow_handoff.hitl.values import find_input_errors

DECIMAL = {"type": ["string", "number"], "format": "decimal"}
INSTANT = {"type": "string", "format": "date-time"}
INVALID = object()


@pytest.mark.parametrize(
    ("locale", "text", "value"),
    [
        ("de_CH", "1'200.50", "1200.50"),
        ("de_CH", "1\u2019200.50", "1200.50"),
        ("de", "1200,50", "1200.50"),
        ("de", "1.200,50", "1200.50"),
        ("de", "1200.50", "1200.50"),
        ("de", "1.200.000", "1200000"),
        ("de", "1,1250", "1.1250"),
        ("en", "1,200.50", "1200.50"),
        ("en", "1,200.0", "1200.0"),
        ("en_IN", "12,34,567.8", "1234567.8"),
        ("fr", "\u22121 200,50", "-1200.50"),
        ("ja", "\uff11\uff12", "12"),
    ],
)
def test_numbers_are_parsed_by_locale(locale: str, text: str, value: str) -> None:
    """No digit is lost."""
    assert resolve_schema_type(DECIMAL).parse(text, Formats(locale)) == value


@pytest.mark.parametrize(
    ("locale", "text", "suggestion"),
    [
        ("de", "1.200", "1200 or 1,20"),
        ("de", "1,200", "1200 or 1,20"),
        ("en", "1.200", "1200 or 1.20"),
        ("fr_BE", "12.500", "12500 or 12,50"),
        ("en", "1,125", "1125 or 1.1250"),
        ("en", "12345678901234567.89", "rounded"),
        ("en", "4200,50", "1,234.56"),
        ("en", "1.200,50", "1,234.56"),
        ("de", "1,200.50", "1.234,56"),
        ("de", "1.2000", "1.234,56"),
        ("en", "NaN", "1,234.56"),
        ("en", "1e999999999", "1,234.56"),
    ],
)
def test_doubtful_numbers_are_never_guessed(locale: str, text: str, suggestion: str) -> None:
    """The error shows what to enter."""
    with pytest.raises(InvalidInput, match=suggestion):
        resolve_schema_type({"type": "number"}).parse(text, Formats(locale))


@settings(deadline=None)
@given(st.decimals(-(10**15), 10**15, places=2), st.sampled_from(sorted(locale_identifiers())))
def test_amounts_round_trip_in_every_locale(amount: Decimal, locale: str) -> None:
    """What a control shows can be typed back."""
    kind, formats = resolve_schema_type(DECIMAL), Formats(locale)
    assert Decimal(kind.parse(kind.format_for_input(str(amount), formats), formats)) == amount


@pytest.mark.slow
def test_a_thousands_separator_is_never_misread() -> None:
    """In every locale, each convention's spelling is read as its writer meant it, or refused."""
    amounts = [
        Decimal(text) for text in ("12500", "12.500", "12.345", "1250.50", "0.125", "-1234567.8", "125")
    ]
    spellings = {
        locale: frozenset((format_decimal(n, locale=locale, decimal_quantization=False), n) for n in amounts)
        for locale in locale_identifiers()
    }
    plain = {(str(amount), amount) for amount in amounts}
    every = plain.union(*spellings.values(), [("12,500", Decimal("12.500"))])
    kind = resolve_schema_type(DECIMAL, "125")
    for locale, own in spellings.items():
        for text, amount in every:
            try:
                assert Decimal(kind.parse(text, Formats(locale))) == amount, (locale, text)
            except InvalidInput:
                is_ambiguous = any(other == text and meant != amount for other, meant in every)
                # Older versions of Babel put the minus sign last in Syriac.
                must_pass = text.isdecimal() or ((text, amount) in own and not text.endswith("-"))
                assert is_ambiguous or not must_pass or abs(amount) == Decimal("12.345"), (locale, text)


@pytest.mark.parametrize(
    ("schema", "current", "text", "value"),
    [
        ({"type": "integer"}, 1, "1.200", 1200),
        (DECIMAL, "1.250", "1,275", "1.275"),
        (DECIMAL, "12.50", "1.200", "1200.00"),
        ({}, 1250.5, "1.200", 1200),
    ],
)
def test_the_field_can_settle_an_ambiguous_number(schema: Any, current: Any, text: str, value: Any) -> None:
    """It has no decimal places or three, is an amount with cents, or is shown with a thousands separator."""
    assert resolve_schema_type(schema, current).parse(text, Formats("de")) == value


@pytest.mark.parametrize(
    ("schema", "other"),
    [
        (DECIMAL, "1.2340"),
        ({**DECIMAL, "decimalPlaces": 2}, "round it to 2 decimal places"),
        ({"type": "integer"}, "round it"),
    ],
)
def test_an_ambiguous_number_gets_advice_for_both_readings(schema: Any, other: str) -> None:
    """Suggesting only 1234 could make an amount a thousand times too large."""
    with pytest.raises(InvalidInput, match=f"Enter 1234 or {other}$"):
        resolve_schema_type(schema, None).parse("1.234", Formats("en"))


@pytest.mark.parametrize(
    ("schema", "hint"),
    [
        ({"pattern": r"^\d{4}$"}, "enter 4 digits"),
        ({"pattern": "^A", "examples": ["A1"]}, "enter it like A1"),
    ],
)
def test_a_pattern_is_explained(schema: Any, hint: str) -> None:
    """Approvers do not read regular expressions."""
    assert list(find_input_errors(FormField("f", schema), "47")) == [
        ((), f"'47' has the wrong format: {hint}")
    ]


@pytest.mark.parametrize("locale", ["en", "de", "fr", "hi", "sv", "pt_BR"])
def test_display_agrees_with_babel(locale: str) -> None:
    """Digits are grouped by locale."""
    assert resolve_schema_type({}, 1.0).format_for_display(1234567.8, Formats(locale)) == format_decimal(
        1234567.8, locale=locale
    )


def accepted(field: FormField, option: str = "Approve", **values: Any) -> Any:
    """Return the value that the task receives for an answer."""
    question = Question(subject="Pay?", options=("Approve", "Reject"), form={"f": field})
    state = RequestState(approval_key="k", kind="approval", question=question)
    verdict = validate_answer(state, Answer(chosen_options=(option,), params_input=values))
    return verdict.answer.params_input["f"] if isinstance(verdict, Accepted) else INVALID


@pytest.mark.parametrize(
    ("schema", "default", "sent", "received"),
    [
        ({}, 4200, "4200,50", INVALID),
        ({}, 4200, "4200.50", 4200.5),
        ({}, 4200, True, INVALID),
        ({"type": "integer"}, 1, 3.0, 3),
        ({"type": "number", "multipleOf": 0.01}, 1, 19.99, 19.99),
        ({"type": "number", "multipleOf": 0.01}, 1, 19.999, INVALID),
        (DECIMAL, "42.00", "about forty", INVALID),
        (DECIMAL, "42.00", 42, "42.00"),
        (DECIMAL, "42.00", 0.1, "0.10"),
        (DECIMAL, "42.00", 99999999999999999.99, INVALID),
        ({"type": "array", "items": DECIMAL}, ["1"], [1234567890123.4567], INVALID),
        ({**DECIMAL, "maximum": 100}, "1", "100.01", INVALID),
        (INSTANT, "2026-07-02T10:00:00Z", "2026-07-02T06:00:00-04:00", "2026-07-02T10:00:00Z"),
        (INSTANT, "2026-07-02T10:00:00Z", "soon", INVALID),
    ],
)
def test_answers_are_validated_and_normalized(schema: Any, default: Any, sent: Any, received: Any) -> None:
    """This applies to every channel. A value that means the same as the default is not a correction."""
    assert repr(accepted(FormField("f", schema, None, True, default), f=sent)) == repr(received)


@pytest.mark.parametrize("values", [{}, {"f": None}, {"f": "many"}])
def test_rejecting_needs_no_form(values: dict[str, Any]) -> None:
    """Invalid values do not reach the task."""
    required = FormField("f", {"type": "integer"})
    assert (accepted(required, "Reject", **values), accepted(required, **values)) == (None, INVALID)


def test_command_line_keeps_every_digit() -> None:
    """A decimal does not pass through a float."""
    assert command_line.parse_value("12345678901234567.89", DECIMAL) == "12345678901234567.89"


def test_tables_are_compared_by_cell_and_escaped() -> None:
    """Removing a row does not show the later ones as changed."""
    line = {"type": "object", "properties": {"item": {"type": "string"}, "unit_price": DECIMAL}}
    form = {"lines": FormField("lines", {"type": "array", "items": line})}
    rows = [{"item": name, "unit_price": "1.00"} for name in ("a", "b | *c* &lt;", "d")]
    after = {"lines": [rows[1], {"item": "d", "unit_price": "1200.50"}]}
    removed, edited = display.format_changes(form, {"lines": rows}, after, Formats("de"))
    assert str(removed) == "Lines, a removed: Item: a, Unit price: 1,00"
    assert edited[:4] == ("Lines, row 2 (d), Unit price", "1,00", "1.200,50", ("lines", 1))
    neighbors = display.format_changes(
        form, {"lines": rows}, {"lines": [rows[0], after["lines"][1]]}, Formats("de")
    )
    assert [one.label for one in neighbors] == ["Lines, b | *c* &lt;", edited.label]
    source = display.format_as_markdown(form, after, Formats("en"))
    assert "<td>b | *c* &amp;lt;</td>" in markdown.render_html(source)
    assert (
        markdown.render_preview(source)
        == "Lines · Item: b | *c* &lt;, Unit price: 1.00 · Item: d, Unit price: 1,200.50"
    )


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("400d", "P400D"),
        ("-400d 1h", "-P400DT1H"),
        ("P1Y", "P1Y"),
        ("10 years", "P10Y"),
        ("-1 year 35d 2h", "-P1Y35DT2H"),
        ("1.5d", "P1DT12H"),
        ("P6M", "P6M"),
        ("0s", "PT0S"),
        ("6m", "PT6M"),
        ("6 MIN", "PT6M"),
        ("1H 30M", "PT1H30M"),
    ],
)
def test_a_duration_reaches_the_task_as_the_page_shows_it(text, value):
    """Days never become years."""
    assert resolve_schema_type({"type": "string", "format": "duration"}).parse(text, Formats("en")) == value


def test_numbers_in_a_duration_are_read_like_other_numbers():
    """In German, 1.095 is a thousand and ninety-five."""
    duration = resolve_schema_type({"type": "string", "format": "duration"})
    assert duration.parse("1,5h", Formats("de")) == "PT1H30M"
    with pytest.raises(InvalidInput, match="Enter 1095 or 1,0950"):
        duration.parse("1.095d", Formats("de"))


@pytest.mark.parametrize(("value", "text"), [("P10Y", "10 years"), ("PT1M1.125S", "1m 1.125s")])
def test_a_duration_is_shown_as_the_task_gets_it(value, text):
    """Ten calendar years have more than 3,650 days."""
    duration = resolve_schema_type({"type": "string", "format": "duration"}, value)
    assert duration.format_for_input(value, Formats("de")) == text
    assert duration.parse(text, Formats("de")) == value


@pytest.mark.parametrize("text", ["6M", "6 M", "1d 6M", "6m 3d", "1y 6m"])
def test_a_duration_that_may_mean_months_is_refused(text):
    """The error has an example."""
    with pytest.raises(InvalidInput, match="180d or 6min"):
        resolve_schema_type({"type": "string", "format": "duration"}).parse(text, Formats("en"))


@pytest.mark.parametrize(("name", "text"), [("date", "0027-02-03"), ("date-time", "0202-02-03T10:00")])
def test_a_year_needs_four_digits_unless_the_field_is_that_early(name, text):
    """A browser submits the typed year 27 as 0027."""
    schema = {"type": "string", "format": name}
    with pytest.raises(InvalidInput, match="four digits"):
        resolve_schema_type(schema, "2027-01-01").parse(text, Formats("en"))
    for early_type in (
        resolve_schema_type(schema, text),
        resolve_schema_type({**schema, "formatMinimum": "0001-01-01"}),
    ):
        assert early_type.parse(text, Formats("en")).startswith(text)


def test_a_date_has_the_name_of_its_month_and_four_digits():
    """English text in a digest keeps the short year."""
    kind = resolve_schema_type({"type": "string", "format": "date"})
    assert kind.format_for_display("0027-02-03", Formats("de")) == "3. Feb. 0027"
    assert kind.format_for_display("0027-02-03", ENGLISH) == "Feb 3, 27"
    for locale in locale_identifiers()[::10]:
        assert "0027" in kind.format_for_display("0027-02-03", Formats(locale)), locale
