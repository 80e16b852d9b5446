"""Forms as a browser sees them: the rendered HTML is parsed, edited and submitted."""

from __future__ import annotations

import enum
import json
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from html.parser import HTMLParser
from typing import Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from airflow.sdk import Param
from babel.localedata import locale_identifiers
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, Field, create_model
from starlette.datastructures import QueryParams

from airflow_handoff._request.parsing.arguments import build_form_fields
from airflow_handoff._results import corrections
from airflow_handoff._results.forms import modelform
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Answer, FormField, Question
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Counted, evaluate_event
from airflow_handoff.operators.hitl import HITLEntryOperator
from airflow_handoff.server.pages import html
from airflow_handoff.server.pages.localization import read_submitted_formats
from airflow_handoff.server.pages.request.controls import Form

BERLIN = Formats("de_DE", ZoneInfo("Europe/Berlin"))
TEXT = {"type": "string"}


class Entries(HTMLParser):
    """Collects what a browser submits, following "constructing the entry list" in the HTML standard."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.entries: dict[str, list[str]] = {}
        self.select = self.textarea = self.text = ""
        self.feed(page.replace("\r\n", "\n").replace("\r", "\n"))

    def handle_starttag(self, tag: str, attrs: Any) -> None:
        """Read a control."""
        found = dict(attrs)
        if tag == "input" and (found.get("type") not in ("checkbox", "radio") or "checked" in found):
            self.entries.setdefault(found["name"], []).append(found.get("value", "").replace("\n", ""))
        elif tag == "select":
            self.select = found["name"]
        elif tag == "datalist":
            self.select = ""
        elif tag == "option" and self.select and ("selected" in found or self.select not in self.entries):
            self.entries[self.select] = [found["value"]]
        elif tag == "textarea":
            self.textarea, self.text = found["name"], ""

    def handle_data(self, data: str) -> None:
        """Collect the content of a text area."""
        self.text += data

    def handle_endtag(self, tag: str) -> None:
        """Finish a text area."""
        if tag == "textarea":
            self.entries[self.textarea] = [self.text.removeprefix("\n").replace("\n", "\r\n")]


def rendered(form: Form) -> str:
    """Render the controls with the page's template."""
    macros: Any = html._get_jinja_environment().get_template("_field.html").module
    return "".join(macros.field(control, control.label) for control in form.controls.values())


def submit(form: Form, edits: dict[str, Any] | None = None) -> Form:
    """Submit the rendered form with some controls changed."""
    entries = Entries(rendered(form)).entries | (edits or {})
    pairs = [
        (name, text) for name, one in entries.items() for text in ([one] if isinstance(one, str) else one)
    ]
    return Form(form.fields, form.formats, QueryParams(pairs))


class Tax(enum.Enum):
    """A tax rate."""

    FULL, REDUCED = "full", "reduced"


class Line(BaseModel):
    """An invoice line."""

    item: str
    price: Decimal = Field(gt=0, decimal_places=2)
    tax: Tax = Tax.FULL


class Invoice(BaseModel):
    """A form with a table and an optional nested model."""

    cost_center: str = "North"
    lines: list[Line] = [Line(item="Desk", price="1250.50"), Line(item="Lamp", price="19.99")]
    shipping: Line | None = None


def invoice() -> Form:
    """The invoice form, with its keys reordered as PostgreSQL may do."""
    fields = build_form_fields(modelform.convert_form_to_params(Invoice))
    stored = {n: FormField(**json.loads(json.dumps(vars(f), sort_keys=True))) for n, f in fields.items()}
    return Form(stored, BERLIN)


OFFSETS = st.none() | st.integers(-720, 840).map(lambda minutes: timezone(timedelta(minutes=minutes)))
SCALARS = [
    (int, st.integers(-(2**63), 2**63)),
    (float, st.floats(allow_nan=False, allow_infinity=False)),
    (Decimal, st.decimals(-(10**30), 10**30, allow_nan=False)),
    (str, st.text(st.characters(codec="utf-8", exclude_characters="\0"))),
    (bool, st.booleans()),
    (date, st.dates()),
    (time, st.times(timezones=OFFSETS)),
    (datetime, st.datetimes(timezones=OFFSETS)),
    (timedelta, st.timedeltas(timedelta(days=-9999), timedelta(days=9999))),
    (UUID, st.uuids()),
    (Tax, st.sampled_from(Tax)),
    (Literal[1, 2, 3, 4, "1"], st.sampled_from([1, 4, "1"])),
]


def model_of(members: list[Any]) -> Any:
    """Combine types and their strategies into a model and its strategy."""
    model = create_model("Model", **{f"f{n}": (hint, ...) for n, (hint, _) in enumerate(members)})
    return model, st.builds(model, **{f"f{n}": values for n, (_, values) in enumerate(members)})


TYPES = st.recursive(
    st.sampled_from(SCALARS),
    lambda inner: st.one_of(
        inner.map(lambda one: (one[0] | None, st.none() | one[1])),
        inner.map(lambda one: (list[one[0]], st.lists(one[1], max_size=3))),
        st.lists(inner, min_size=1, max_size=3).map(model_of),
    ),
    max_leaves=5,
)
MODELS = st.lists(TYPES, min_size=1, max_size=3).flatmap(lambda members: model_of(members)[1])


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(MODELS, st.booleans(), st.sampled_from(sorted(locale_identifiers())), st.timezones())
@pytest.mark.slow
def test_untouched_form_returns_the_same_value(model: Any, as_dict: bool, locale: str, zone: Any) -> None:
    """For any value, locale and time zone, approving without edits is not a correction."""
    result = model.model_dump() if as_dict else model
    fields = build_form_fields(corrections.build_correction_params(result, True))
    form = submit(Form(fields, Formats(locale, zone)))
    values = form.parse_values()
    assert form.list_errors() == []
    assert repr(values) == repr(model.model_dump(mode="json"))
    question = Question(subject="Pay?", options=("Approve", "Reject"), form=fields)
    state = RequestState(
        approval_key="k", kind="approval", question=question, policy=Rules(required_approvals=2)
    )
    answer = Answer(chosen_options=("Approve",), params_input=values, respondent="ada")
    decision = evaluate_event(state, answer, datetime.now(UTC))
    assert type(decision) is Counted
    assert repr(corrections.apply_corrections(result, decision.vote.params_input, list(fields))) == repr(
        result
    )
    assert type(model).model_validate(values) == model
    assert "F0" in display.format_as_markdown(fields, values, form.formats)


@pytest.mark.parametrize(
    ("schema", "widget", "typed", "value"),
    [
        (TEXT, "text", "007", "007"),
        ({"type": ["string", "null"]}, "text", "", None),
        ({**TEXT, "format": "multiline"}, "long", "a\r\nb", "a\nb"),
        ({"type": "integer"}, "number", "1.200", 1200),
        ({"type": "number"}, "number", "1200,5", 1200.5),
        ({**TEXT, "format": "date"}, "date", "2026-01-02", "2026-01-02"),
        ({**TEXT, "format": "time"}, "time", "09:30", "09:30:00"),
        ({**TEXT, "format": "date-time"}, "datetime-local", "2026-07-02T10:00", "2026-07-02T10:00:00+02:00"),
        ({**TEXT, "format": "duration"}, "duration", "1 day 90 min", "P1DT1H30M"),
        ({"type": "boolean"}, "boolean", "true", True),
        ({"type": "boolean"}, "boolean", [], False),
        ({"type": ["boolean", "null"]}, "choice", "false", False),
        ({"enum": [1, "1"]}, "choice", '"1"', "1"),
        ({"type": "array", "items": {"enum": ["a", "b"]}}, "choices", ['"b"'], ["b"]),
        ({"type": "array", "examples": ["a", "b"]}, "choices", [], []),
        ({"type": "array", "items": TEXT}, "lines", "a\n\n b \r\n1", ["a", "b", "1"]),
        ({"type": "array", "items": {"type": "number"}}, "lines", "1\n2,5", [1, 2.5]),
        ({"type": "object"}, "json", '{"a": [1]}', {"a": [1]}),
        ({"const": 7}, "fixed", "8", 7),
    ],
)
def test_schema_selects_control_and_value(schema: Any, widget: str, typed: Any, value: Any) -> None:
    """Each type has a control, whose input becomes a value of that type."""
    form = submit(Form({"f": FormField("f", schema)}, BERLIN), {"field-0": typed})
    assert (form.controls["f"].widget, repr(form.parse_values())) == (widget, repr({"f": value}))


def test_rows_can_be_edited_added_and_removed() -> None:
    """Edits survive "Add row", and an unused new row is ignored."""
    form = submit(invoice(), {"field-1-1-1": "1.020,5", "field-1-remove": "field-1-0", "add": "field-1"})
    form = submit(submit(form, {"field-1-2-0": "Cable", "field-1-2-1": "5", "add": "field-1"}))
    lines = [Line(item="Lamp", price="1020.50"), Line(item="Cable", price="5.00")]
    assert form.parse_values() == Invoice(lines=lines).model_dump(mode="json")
    assert form.controls["cost_center"].label == "Cost center"


@pytest.mark.parametrize(
    ("typed", "fact"), [("forty", "more than 0"), ("0,001", "2 decimal"), ("-1", "than 0"), ("", "required")]
)
def test_error_is_shown_at_its_cell_and_input_is_kept(typed: str, fact: str) -> None:
    """The location is correct even if an earlier row is removed."""
    edits = {"field-0": ["South"], "field-1-remove": ["field-1-0"], "field-1-1-1": [typed]}
    form = submit(invoice(), edits)
    assert "lines" not in form.parse_values()
    ((message, target),) = form.list_errors()
    assert (fact in message, target) == (True, "#field-1-1-1")
    assert Entries(rendered(form)).entries.items() >= edits.items()


def test_optional_model_is_validated_once_it_is_started() -> None:
    """Its required fields do not apply while it is left out."""
    form = submit(invoice(), {"field-2-0": "Express"})
    assert "shipping" not in form.parse_values()
    assert [target for _, target in form.list_errors()] == ["#field-2-1"]
    assert submit(form, {"field-2-1": "9"}).parse_values()["shipping"]["price"] == "9.00"


def test_repeated_hour_is_kept_or_asked_about() -> None:
    """Berlin has 02:30 twice on this day."""
    second = "2026-10-25T01:30:15.250000Z"
    form = Form({"at": FormField("at", {**TEXT, "format": "date-time"}, None, True, second)}, BERLIN)
    assert submit(form).parse_values() == {"at": second}
    edited = submit(form, {"field-0": "2026-10-25T02:45"})
    assert edited.parse_values() == {}
    assert 'type="text"' in rendered(edited)
    suggested = edited.list_errors()[0][0].split()[-1]
    assert submit(edited, {"field-0": suggested}).parse_values() == {"at": "2026-10-25T02:45:00+01:00"}


@pytest.mark.parametrize("name", ["", "Nowhere/Atall", "../../etc/passwd", "/etc/passwd", "\0", "zz-ZZ"])
def test_unknown_locale_and_zone_fall_back(name: str) -> None:
    """Both come from the browser."""
    assert read_submitted_formats(QueryParams({"zone": name, "locale": name})) == Formats()


@pytest.mark.parametrize(
    ("param", "text", "expected"),
    [
        (corrections.build_correction_params({"po": None}, edit=True)["po"], "PO-17", "PO-17"),
        (corrections.build_correction_params({"tags": []}, edit=True)["tags"], "a\r\nb", ["a", "b"]),
        (Param(None), "PO-17", "PO-17"),
        (Param(None), "007", "007"),
        (Param(None), "17", 17),
        (Param(None), '"17"', "17"),
        (Param(None), '{"a": 1}', {"a": 1}),
        (Param(1, type=["integer", "string"]), "all", "all"),
        (Param(1, type=["integer", "string"]), "[draft] 2", "[draft] 2"),
        (Param(1, type=["integer", "string"]), "500", 500),
        (Param(["a"]), "one\r\n\r\n2", ["one", "2"]),
        (Param(["a"]), '["one", 2]', ["one", 2]),
        (Param(["a"]), "2", ["2"]),
        (Param(["a"]), "", []),
        (Param([1]), "1\r\n2", [1, 2]),
        (Param(type="array"), "4711", ["4711"]),
    ],
)
def test_a_field_without_one_type_accepts_plain_text(param, text, expected):
    """Valid JSON keeps its meaning."""
    form = Form(build_form_fields({"x": param}), BERLIN)
    assert submit(form, {"field-0": text}).parse_values() == {"x": expected}


@pytest.mark.parametrize(
    ("default", "text"),
    [(None, '{"a": 1'), (None, "[1,"), (["a"], '["a"'), (["a"], '"a"]'), ({"a": 1}, "a"), ([{"a": 1}], "a")],
)
def test_broken_json_is_not_taken_for_text(default, text):
    """Nor can text replace an object."""
    form = submit(Form(build_form_fields({"x": Param(default)}), BERLIN), {"field-0": text})
    assert form.parse_values() == {}
    assert "Enter JSON" in form.list_errors()[0][0]


@pytest.mark.parametrize(
    ("value", "key"), [(2, 2), (2.0, 2), (True, True), (None, None), ({"a": 1, "b": 2}, '{"b": 2, "a": 1}')]
)
def test_a_choice_of_any_type_can_have_a_label(value, key):
    """The keys of the labels are stored as text."""
    params = {"x": Param(value, enum=[value], values_display={key: "High"})}
    HITLEntryOperator(task_id="ask", subject="Choose", params=params)
    assert ">High<" in rendered(Form(build_form_fields(params), BERLIN))


def test_the_form_of_airflows_params_tutorial_works():
    """Each default survives the page."""
    from airflow.example_dags.example_params_ui_tutorial import dag

    params = {name: dag.params.get_param(name) for name in dag.params}
    HITLEntryOperator(task_id="ask", subject="Try", params=params)
    form = Form(build_form_fields(params), BERLIN)
    values = submit(form, {form.controls["required_field"].id: "Long enough"}).parse_values()
    assert values == get_default_values(form.fields) | {"required_field": "Long enough"}
    assert "<strong>favorite</strong>" in rendered(form)
    assert '<option value="Bravo">' in rendered(form)


def test_fields_are_grouped_by_section():
    """A field without a section must not appear below the heading of another."""
    params = {"iban": Param("", section="Billing"), "name": Param(""), "vat": Param("", section="Billing")}
    sections = Form(build_form_fields(params), BERLIN).group_by_section()
    assert [(heading, *controls) for heading, controls in sections.items()] == [
        ("", "name"),
        ("Billing", "iban", "vat"),
    ]


@pytest.mark.parametrize("default", [None, "x" * 40])
def test_a_password_is_not_legible_in_its_input(default):
    """Other long values get a text area."""
    param = Param(default, type=["string", "null"], format="password", maxLength=500)
    form = Form(build_form_fields({"pin": param}), BERLIN)
    assert '<input type="password"' in rendered(form)
    assert submit(form).parse_values() == {"pin": default}


def test_untyped_fields_start_as_they_can_be_entered():
    """Plain texts are lines, and a field whose default is null can stay empty."""
    controls = Form(build_form_fields({"tags": ["a", "b"], "odd": ["[a"], "po": None}), BERLIN).controls
    assert (controls["tags"].texts, json.loads(controls["odd"].texts[0])) == (["a\nb"], ["[a"])
    assert not controls["po"].must_fill
