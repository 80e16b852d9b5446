"""The values of a question and an answer."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.hitl.question import (
    SERIALIZATION_KEYS,
    Answer,
    FormField,
    Question,
    Respondent,
    find_form_problems,
    find_json_problems,
)
from airflow_handoff.hitl.question_parts import find_default_problems, find_option_problems

JSON = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text("abc"),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text("abc", max_size=3), inner, max_size=3)
    ),
    max_leaves=8,
)


def question(**changes: object) -> Question:
    """Return a question with two options and the given overrides."""
    values: dict[str, object] = {"subject": "Go?", "options": ("yes", "no")}
    return Question.model_validate({**values, **changes})


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ({"id": "7", "name": "Ada"}, Respondent(id="7", name="Ada")),
        ({"id": 7, "name": "Ada"}, Respondent(id="7", name="Ada")),
        ({"name": "Ada"}, Respondent(id="Ada", name="Ada")),
        ({"id": "7"}, Respondent(id="7", name="7")),
        ("Ada", Respondent(id="Ada", name="Ada")),
        (7, Respondent(id="7", name="7")),
    ],
)
def test_respondent_formats(value: object, expected: Respondent) -> None:
    """An ID can be a number, and a user can have only a name."""
    assert Respondent.from_value(value) == expected  # type: ignore[arg-type]


def test_respondent_matches_by_id_or_name() -> None:
    """Both are compared as strings."""
    assigned = (
        Respondent.from_value({"id": 7, "name": "ada"}),
        Respondent.from_value({"id": "ben@example.com", "name": "Ben"}),
    )
    assert Respondent.from_value({"id": "7", "name": "Ada L."}).is_one_of(assigned)
    assert Respondent.from_value({"id": "2", "name": "ben@example.com"}).is_one_of(assigned)
    assert not Respondent.from_value({"id": "8", "name": "eve"}).is_one_of(assigned)


def test_empty_names_do_not_match() -> None:
    """Two people whose names are both unknown are not the same person."""
    assert not Respondent(id="8", name="").is_one_of((Respondent(id="7", name=""),))


def test_the_digest_depends_on_every_part_of_the_question() -> None:
    """Two questions that a person could tell apart have different digests."""
    variants = [
        question(),
        question(subject="Stop?"),
        question(body="because"),
        question(options=("no", "yes")),
        question(multiple=True),
        question(form={"a": FormField(name="a")}),
        question(form={"a": FormField(name="a", has_default=True)}),
    ]
    assert len({variant.digest for variant in variants}) == len(variants)
    assert question().digest == question(assigned_users=("ada",)).digest
    assert len(question().digest) == len("v2:") + 64


def test_a_question_survives_json() -> None:
    """It round-trips through the resume kwargs with the same digest."""
    before = question(form={"a": FormField("a", {"type": "integer"}, "A", True, 5)}, assigned_users=("ada",))
    after = Question.model_validate(json.loads(json.dumps(before.model_dump(mode="json"))))
    assert after == before
    assert after.digest == before.digest


def test_values_are_frozen() -> None:
    """A question that was asked cannot be changed by accident."""
    with pytest.raises(ValueError, match="frozen"):
        question().subject = "other"
    with pytest.raises(ValueError, match="frozen"):
        Answer(chosen_options=("yes",)).comment = "other"


@pytest.mark.parametrize(
    ("options", "word"),
    [([], "empty"), (["a", ""], "non-empty"), (["a", 1], "non-empty"), (["a", "b", "a"], "duplicates")],
)
def test_invalid_options(options: list[object], word: str) -> None:
    """Each error is one sentence."""
    (problem,) = find_option_problems(options)
    assert word in problem


def test_good_options_and_defaults_have_no_problem() -> None:
    """A valid question has no errors."""
    assert find_option_problems(["a", "b"]) == []
    assert find_default_problems(["a"], ["a", "b"], False) == []
    assert find_default_problems(["a", "b"], ["a", "b"], True) == []


def test_invalid_defaults() -> None:
    """Unknown defaults and too many defaults have different errors."""
    assert "subset" in find_default_problems(["z"], ["a"], False)[0]
    assert "More than one" in find_default_problems(["a", "b"], ["a", "b"], False)[0]


@pytest.mark.parametrize("name", ["_options", "handoff:seen", *sorted(SERIALIZATION_KEYS)])
def test_reserved_names_cannot_be_fields(name: str) -> None:
    """Names that Airflow or the form use are refused when the Dag is parsed."""
    assert name in find_form_problems({name: FormField(name)})[0]


@pytest.mark.parametrize(
    ("field", "word"),
    [
        (FormField("a", {"type": "integr"}), "JSON Schema"),
        (FormField("a", {"x": {"__classname__": "y"}}), "reserves"),
        (FormField("a", {}, None, True, [{"__type": 1}]), "reserves"),
        (FormField("a", {}, None, True, float("nan")), "JSON"),
        (FormField("a", {}, None, True, {1: 2}), "key 1"),
    ],
)
def test_invalid_fields(field: FormField, word: str) -> None:
    """Invalid schemas and non-JSON defaults are reported with the field name."""
    (problem,) = find_form_problems({"a": field})
    assert word in problem
    assert "'a'" in problem


@given(JSON)
def test_plain_json_has_no_problem(value: object) -> None:
    """Any JSON without reserved keys is valid."""
    assert find_json_problems(value) == []


@given(JSON, st.sampled_from(sorted(SERIALIZATION_KEYS)), JSON)
def test_a_reserved_key_is_found_at_any_depth(inner: object, key: str, outer: object) -> None:
    """A serialization key cannot hide below lists and dictionaries."""
    assert any(key in problem for problem in find_json_problems([outer, {"a": [{key: inner}]}]))


@pytest.mark.parametrize("text", ["a\0b", "\ud800"])
def test_unstorable_text(text: str) -> None:
    """NUL characters and half surrogates would fail the task when its result is stored."""
    assert find_json_problems({"a": text})
    assert find_json_problems({text: "a"})


@pytest.mark.parametrize("number", [2**64, -(2**63) - 1, 10**400])
def test_oversized_integers_are_rejected(number: int) -> None:
    """They would crash the supervisor, which encodes answers as MessagePack."""
    assert find_json_problems({"n": [number]})


@pytest.mark.parametrize("number", [2**64 - 1, -(2**63), True, 1e300])
def test_a_number_that_the_supervisor_encodes_is_fine(number: float) -> None:
    """The bounds themselves are allowed."""
    assert find_json_problems({"n": number}) == []


def test_very_deep_input_is_invalid_without_recursion() -> None:
    """Depth is limited before anything recursive looks at the value."""
    value: list[object] = []
    for _ in range(100_000):
        value = [value]
    assert find_json_problems(value) == ["is nested deeper than 32 levels"]


def test_channel_accepts_its_old_name() -> None:
    """Stored votes may have ``door``."""
    answer = Answer.model_validate({"chosen_options": ["yes"], "door": "page"})
    assert answer.channel == "page"
    assert "door" not in answer.model_dump()
