"""Judging an answer by its question."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.hitl.question import SERIALIZATION_KEYS, Answer, FormField, Question, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import (
    MAX_COMMENT_CHARS,
    MAX_INPUT_BYTES,
    Accepted,
    Decision,
    Refused,
    allowed,
    decide,
    validate_answer,
    validate_defaults,
)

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
    """The text of a refusal."""
    assert isinstance(verdict, Refused), verdict
    return " ".join(verdict.reasons)


def test_case_required_field() -> None:
    """A field without a default has to be filled in, and the refusal says which."""
    asked = state(NOTE)
    assert "'note' is required" in reasons(validate_answer(asked, answer("a")))
    fields = {"note": {"required": True, "schema": {"type": "string"}}}
    assert allowed(asked.question) == {"options": ["a", "b"], "multiple": False, "fields": fields}


@pytest.mark.parametrize("key", ["_options", "map_index", *sorted(SERIALIZATION_KEYS)])
def test_case_reserved_keys(key: str) -> None:
    """Keys with a meaning to Airflow are refused at the top."""
    assert key in reasons(validate_answer(state(), answer("a", **{key: "x"})))


@given(st.sampled_from(sorted(SERIALIZATION_KEYS)))
def test_case_reserved_keys_at_any_depth(key: str) -> None:
    """A schema that allows any object does not let a serialization key through."""
    free = FormField("data", {"type": "object"})
    assert key in reasons(validate_answer(state(free), answer("a", data={"x": [{key: 1}]})))


def test_input_is_capped() -> None:
    """One byte more than 64 KiB of JSON is refused, the cap itself is not."""
    room = MAX_INPUT_BYTES - len('{"note": ""}')
    assert isinstance(validate_answer(state(NOTE), answer("a", note="x" * room)), Accepted)
    assert "at most 65536" in reasons(validate_answer(state(NOTE), answer("a", note="x" * (room + 1))))
    assert "at most 65536" in reasons(validate_answer(state(NOTE), answer("a", note="é" * (room // 2 + 1))))


@pytest.mark.parametrize("comment", [None, ""])
def test_an_empty_comment_is_none(comment: str | None) -> None:
    """Airflow's page sends an empty field; that is no comment."""
    verdict = validate_answer(state(), answer("a", comment=comment))
    assert isinstance(verdict, Accepted)
    assert verdict.answer.comment is None


@pytest.mark.parametrize("comment", [5, ["x"], "x" * (MAX_COMMENT_CHARS + 1), "a\0"])
def test_a_comment_has_rules_too(comment: object) -> None:
    """It has to be a text of limited length."""
    assert '"comment"' in reasons(validate_answer(state(), answer("a", comment=comment)))


ADA, EVE = (Respondent(id=str(n), name=name) for n, name in enumerate(("ada", "eve")))


def given_by(state: RequestState, person: Respondent) -> Decision:
    """What follows from an answer of *person*, whom the task cannot ask the auth manager about."""
    return decide(state, Answer(chosen_options=("a",), respondent=person), datetime.now(timezone.utc))


def test_case_auth_manager_decides_and_the_task_refuses_nobody_whom_it_admitted() -> None:
    """Airflow has asked it about just these people."""
    asked = state(assigned_users=("ada",)).model_copy(update={"row_people": (Respondent.of("ada"),)})
    for person in (ADA, EVE):
        assert isinstance(given_by(asked, person), Accepted)


def test_only_assignees_may_answer_where_airflow_asked_about_others() -> None:
    """The row kept an earlier round's people: a match by name is enough, and so is what the plugin says."""
    asked = state(assigned_users=("ada",)).model_copy(update={"row_people": (Respondent.of("1"),)})
    assert isinstance(given_by(asked, ADA), Accepted)
    assert "Assignees: ada" in reasons(given_by(asked, EVE))
    told = asked.model_copy(update={"admitted": (EVE.id,)})
    assert isinstance(given_by(told, EVE), Accepted)


def test_every_broken_rule_is_told_at_once() -> None:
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
def test_what_the_schema_library_chokes_on_is_refused(schema: dict[str, Any], value: int) -> None:
    """An endless schema or an enormous number is a refusal, not a fault of the service."""
    assert reasons(validate_answer(state(FormField("n", schema)), answer("a", n=value)))


def test_a_refusal_stays_short_whatever_came_in() -> None:
    """It is kept with the request and repeated in logs: twenty of them must not fill a database."""
    many = {f"{number}{'x' * 300}": 1 for number in range(100)}
    text = reasons(validate_answer(state(), answer("y" * 100_000, *many, **many)))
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
def test_a_default_that_breaks_its_own_schema_stands_in_for_nothing(field: FormField) -> None:
    """It is where the form starts: leaving the field out is refused, and a timeout does not return it."""
    waiting = state(field, defaults=("a",))
    assert "'n' is required" in reasons(validate_answer(waiting, answer("a")))
    assert "'n'" in reasons(validate_defaults(waiting))
    assert isinstance(validate_answer(waiting, answer("a", n="abc")), Accepted)


@given(
    st.lists(st.sampled_from(["a", "b", "c", ""]), max_size=3),
    st.dictionaries(st.text(max_size=3), st.text()),
)
def test_judging_never_raises(options: list[str], params: dict[str, str]) -> None:
    """Whatever comes in, the result is a verdict."""
    assert isinstance(validate_answer(state(COUNT), answer(*options, **params)), (Accepted, Refused))


def test_the_list_of_reasons_is_bounded_whatever_came_in() -> None:
    """A value with a fault in each of its thousands of items is refused in a few sentences, at once."""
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
