"""Validating an answer against its question."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.hitl.question import (
    MAX_COMMENT_CHARS,
    MAX_INPUT_BYTES,
    SERIALIZATION_KEYS,
    Answer,
    FormField,
    Question,
    Respondent,
)
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import (
    Accepted,
    Refused,
    describe_allowed_answers,
    validate_answer,
    validate_defaults,
)
from airflow_handoff.hitl.verdict import Decision, evaluate_event

COUNT = FormField("count", {"type": "integer", "minimum": 3}, None, True, 5)
NOTE = FormField("note", {"type": "string"})


def state(*fields: FormField, defaults: tuple[str, ...] | None = None, **question: Any) -> RequestState:
    """A waiting request with options a and b, and these fields."""
    values = {"subject": "s", "options": ("a", "b"), "form": {field.name: field for field in fields}}
    return RequestState(
        approval_key="k", kind="hitl", question=Question(**{**values, **question}), defaults=defaults
    )


def answer(*options: str, **params: Any) -> Answer:
    """An answer with these options and form values."""
    return Answer(chosen_options=options, params_input=params)


def reasons(verdict: object) -> str:
    """Return the validation error's text."""
    assert isinstance(verdict, Refused), verdict
    return " ".join(verdict.reasons)


def test_required_field() -> None:
    """The error names the missing field."""
    asked = state(NOTE)
    assert "'note' is required" in reasons(validate_answer(asked, answer("a")))
    fields = {"note": {"required": True, "schema": {"type": "string"}}}
    assert describe_allowed_answers(asked.question) == {
        "options": ["a", "b"],
        "multiple": False,
        "fields": fields,
    }


@pytest.mark.parametrize("key", ["_options", *sorted(SERIALIZATION_KEYS)])
def test_reserved_keys(key: str) -> None:
    """Airflow's reserved keys are rejected at the top level."""
    assert key in reasons(validate_answer(state(), answer("a", **{key: "x"})))


@given(st.sampled_from(sorted(SERIALIZATION_KEYS)))
def test_reserved_keys_at_any_depth(key: str) -> None:
    """A schema that allows any object does not let a serialization key through."""
    free = FormField("data", {"type": "object"})
    assert key in reasons(validate_answer(state(free), answer("a", data={"x": [{key: 1}]})))


def test_input_is_capped() -> None:
    """One byte more than 64 KiB of JSON is refused, the cap itself is not."""
    room = MAX_INPUT_BYTES - len('{"note": ""}')
    assert isinstance(validate_answer(state(NOTE), answer("a", note="x" * room)), Accepted)
    assert "limit of 64 KB" in reasons(validate_answer(state(NOTE), answer("a", note="x" * (room + 1))))
    assert "limit of 64 KB" in reasons(validate_answer(state(NOTE), answer("a", note="é" * (room // 2 + 1))))


@pytest.mark.parametrize("comment", [None, ""])
def test_an_empty_comment_is_none(comment: str | None) -> None:
    """The Airflow UI sends an empty string."""
    verdict = validate_answer(state(), answer("a", comment=comment))
    assert isinstance(verdict, Accepted)
    assert verdict.answer.comment is None


@pytest.mark.parametrize("comment", [5, ["x"], "x" * (MAX_COMMENT_CHARS + 1), "a\0"])
def test_a_comment_has_rules_too(comment: object) -> None:
    """It must be a string of limited length."""
    assert '"comment"' in reasons(validate_answer(state(), answer("a", comment=comment)))


ADA, EVE = (Respondent(id=str(n), name=name) for n, name in enumerate(("ada", "eve")))


def given_by(state: RequestState, person: Respondent) -> Decision:
    """Return the verdict for an answer by *person*, without access to the auth manager."""
    return evaluate_event(state, Answer(chosen_options=("a",), respondent=person), datetime.now(UTC))


def test_auth_manager_decision_is_trusted() -> None:
    """Airflow has checked the user against the same assignees."""
    asked = state(assigned_users=("ada",)).model_copy(update={"row_people": (Respondent.from_value("ada"),)})
    for person in (ADA, EVE):
        assert isinstance(given_by(asked, person), Accepted)


def test_assignees_are_checked_if_the_row_is_outdated() -> None:
    """A name match or the plugin's authorization is sufficient."""
    asked = state(assigned_users=("ada",)).model_copy(update={"row_people": (Respondent.from_value("1"),)})
    assert isinstance(given_by(asked, ADA), Accepted)
    assert "Assignees: ada" in reasons(given_by(asked, EVE))
    reported = asked.model_copy(update={"admitted": (EVE.id,)})
    assert isinstance(given_by(reported, EVE), Accepted)


def test_all_errors_are_reported_together() -> None:
    """A respondent does not have to find the rules one by one."""
    text = reasons(validate_answer(state(COUNT, NOTE), answer("z", count="x", zzz=1)))
    for word in ("'z'", "'zzz'", "'count'", "'note'"):
        assert word in text


def test_a_schema_never_fetches_anything() -> None:
    """A reference that leads out of the schema is refused, not downloaded."""
    field = FormField("x", {"$ref": "http://127.0.0.1:9/schema.json"})
    assert "127.0.0.1:9" in reasons(validate_answer(state(field), answer("a", x=1)))


@pytest.mark.parametrize(
    ("schema", "value"),
    [({"$ref": "#"}, 1), ({"type": "number", "multipleOf": 0.5}, 10**400), ({"type": "integer"}, 2**64)],
)
def test_schema_library_errors_become_validation_errors(schema: dict[str, Any], value: int) -> None:
    """This covers recursive schemas and huge numbers."""
    assert reasons(validate_answer(state(FormField("n", schema)), answer("a", n=value)))


def test_validation_errors_are_short() -> None:
    """Up to twenty are stored with the request and logged."""
    many = {f"{number}{'x' * 300}": 1 for number in range(100)}
    text = reasons(validate_answer(state(NOTE), answer("y" * 100_000, *many, **many)))
    assert "and 91 more" in text
    assert "and 90 more" in text
    assert len(text) < 5_000


@pytest.mark.parametrize(
    "field",
    [
        FormField("n", {"type": "string", "minLength": 3}, None, True, ""),
        FormField("n", {"type": "string"}, None, True, None),
    ],
)
def test_invalid_default_is_never_used(field: FormField) -> None:
    """The field must be filled in, and a timeout does not return it."""
    waiting = state(field, defaults=("a",))
    assert "'n' is required" in reasons(validate_answer(waiting, answer("a")))
    assert "'n'" in reasons(validate_defaults(waiting))
    assert isinstance(validate_answer(waiting, answer("a", n="abc")), Accepted)


@given(
    st.lists(st.sampled_from(["a", "b", "c", ""]), max_size=3),
    st.dictionaries(st.text(max_size=3), st.text()),
)
@pytest.mark.slow
def test_validation_never_raises(options: list[str], params: dict[str, str]) -> None:
    """Any input produces a verdict."""
    assert isinstance(validate_answer(state(COUNT), answer(*options, **params)), (Accepted, Refused))


def test_number_of_errors_is_bounded() -> None:
    """Thousands of invalid items quickly produce a few messages."""
    form = {
        "xs": FormField(name="xs", schema={"type": "array", "items": {"type": "string"}}, has_default=False)
    }
    question = Question(subject="s", options=("a",), form=form)
    state = RequestState(approval_key="k", kind="hitl", question=question)
    verdict = validate_answer(state, Answer(chosen_options=("a",), params_input={"xs": [1] * 16_000}))
    assert isinstance(verdict, Refused)
    assert len(verdict.reasons) == 11
    assert sum(map(len, verdict.reasons)) < 4_000
    assert "omitted" in verdict.reasons[-1]
