"""The state of a waiting task in its resume kwargs."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff.exceptions import UnknownStateVersion
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.policy import Level, Rules
from airflow_handoff.hitl.question import FormField, Question, Respondent, Vote
from airflow_handoff.hitl.state import HANDOFF_KEY, Delegation, InvalidAnswer, RequestState

WHEN = datetime(2026, 3, 1, 12, tzinfo=UTC)
ADA = Respondent(id="1", name="ada")
STATE = RequestState(
    approval_key="release",
    kind="approval",
    question=Question(
        subject="Go?",
        options=("Approve", "Reject"),
        form={"why": FormField("why", {"type": "string"})},
        assigned_users=(ADA,),
    ),
    defaults=("Reject",),
    policy=Rules(required_approvals=2, first=(ADA,), levels=(Level(after=timedelta(hours=1)),)),
    votes=(Vote(chosen_options=("Approve",), respondent=ADA, responded_at=WHEN),),
    refused=(InvalidAnswer(reasons=("no option was chosen.",), respondent=ADA, at=WHEN),),
    level=1,
    deadline=WHEN,
    digest="d" * 64,
    try_number=2,
    ti_id="0199",
    delegations=(Delegation(delegator="ada", receiver="bob", until=WHEN),),
)


def old_envelope(value: Any) -> Any:
    """Wrap dictionaries the way Airflow 3.1 stores them."""
    if isinstance(value, dict):
        return {"__type": "dict", "__var": {key: old_envelope(item) for key, item in value.items()}}
    return [old_envelope(item) for item in value] if isinstance(value, list) else value


def test_the_state_survives_the_database() -> None:
    """Every field round-trips."""
    kwargs = json.loads(json.dumps(STATE.to_kwargs()))
    assert list(kwargs) == [HANDOFF_KEY]
    assert RequestState.from_kwargs({**kwargs, "event": {"chosen_options": []}}) == STATE


def test_fields_keep_their_order_where_the_database_keeps_none() -> None:
    """PostgreSQL sorts the keys of Airflow's column, short ones first."""
    names = ["destination", "nights", "by", "a"]
    form = {name: FormField(name) for name in names}
    state = STATE.model_copy(update={"question": STATE.question.model_copy(update={"form": form})})

    def as_postgresql(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: as_postgresql(value[key]) for key in sorted(value, key=lambda key: (len(key), key))}
        return [as_postgresql(item) for item in value] if isinstance(value, list) else value

    read = RequestState.from_kwargs(as_postgresql(old_envelope(state.to_kwargs())))
    assert read is not None
    assert list(read.question.form) == names


def test_the_state_is_read_through_the_envelopes_of_both_serializations() -> None:
    """The api-server reads the stored form, which differs between Airflow versions."""
    kwargs = STATE.to_kwargs()
    assert RequestState.from_kwargs(old_envelope(kwargs)) == STATE
    wrapped = {"__classname__": "builtins.tuple", "__version__": 1, "__data__": [1, {"a": 2}]}
    assert strip_envelopes({"x": wrapped}) == {"x": [1, {"a": 2}]}


@pytest.mark.parametrize(
    "stored",
    [
        {
            "__classname__": "datetime.datetime",
            "__version__": 2,
            "__data__": {
                "timestamp": 1767225600.25,
                "tz": {"__classname__": "builtins.tuple", "__data__": []},
            },
        },
        {
            "__classname__": "pendulum.datetime.DateTime",
            "__version__": 2,
            "__data__": {"timestamp": 1767225600.25},
        },
        {"__type": "datetime", "__var": 1767225600.25},
    ],
)
def test_serialized_datetime_is_unwrapped_to_a_string(stored: dict[str, Any]) -> None:
    """A run that ends with an approval reports the answer time in a standard format."""
    assert strip_envelopes({"responded_at": stored}) == {"responded_at": "2026-01-01T00:00:00.250000+00:00"}


@pytest.mark.parametrize("stored_as", [lambda value: value, old_envelope])
def test_authorized_user_is_added_to_stored_kwargs(stored_as: Any) -> None:
    """Other fields and the input are unchanged."""
    stored = stored_as({**STATE.to_kwargs(), "other": {"a": [1]}})
    before = json.dumps(stored)
    once = RequestState.amend_kwargs(stored, admitted=["7"])
    twice = RequestState.amend_kwargs(once, admitted=["8"])
    assert RequestState.from_kwargs(twice) == STATE.model_copy(update={"admitted": ("7", "8")})
    assert strip_envelopes(twice)["other"] == {"a": [1]}
    assert json.dumps(stored) == before
    with pytest.raises(ValueError, match="expected a mapping"):
        RequestState.amend_kwargs(None, admitted=["1"])


@pytest.mark.parametrize("kwargs", [None, {}, {"event": {}}, {"handoff": None}, {"handoff": "x"}])
def test_other_providers_tasks_have_no_state(kwargs: dict[str, Any] | None) -> None:
    """Without the key Airflow's plain rules apply."""
    assert RequestState.from_kwargs(kwargs) is None


@pytest.mark.parametrize("version", [7, "1", None])
def test_newer_state_version_is_reported(version: object) -> None:
    """The error says what to upgrade."""
    kwargs = STATE.to_kwargs()
    kwargs[HANDOFF_KEY]["version"] = version
    with pytest.raises(UnknownStateVersion, match="upgrade"):
        RequestState.from_kwargs(kwargs)


def test_invalid_answer_is_described_in_one_line() -> None:
    """These lines appear in the task's final error."""
    assert str(STATE.refused[0]) == "ada at 2026-03-01T12:00:00+00:00: no option was chosen."
    assert str(InvalidAnswer(reasons=("a.", "b."))) == "unknown user: a. b."


def test_a_ti_id_may_come_as_uuid() -> None:
    """Airflow versions differ in the type of a task instance's id."""
    import uuid

    ti_id = uuid.uuid4()
    state = RequestState.model_validate({**STATE.model_dump(), "ti_id": ti_id})
    assert state.ti_id == str(ti_id)


def test_the_state_of_an_older_version_stays_readable() -> None:
    """A request from 0.1 resumes, with defaults for the newer fields."""
    raw = {
        "version": 1,
        "approval_key": "release",
        "kind": "approval",
        "question": {"subject": "Go?", "options": ["Approve", "Reject"], "form": {}, "assigned_users": []},
        "defaults": None,
        "policy": None,
        "votes": [],
        "refused": [],
        "level": 0,
        "deadline": None,
        "digest": "d",
        "try_number": 1,
        "ti_id": "0199",
    }
    state = RequestState.from_kwargs({HANDOFF_KEY: raw})
    assert state is not None
    assert (state.policy, state.votes, state.round, state.delegations) == (None, (), 1, ())


@pytest.mark.parametrize("envelope", [lambda value: value, old_envelope])
def test_delegations_are_written_into_stored_kwargs(envelope: Any) -> None:
    """A new delegation is readable with each of Airflow's serialization formats."""
    stored = envelope(STATE.model_copy(update={"delegations": ()}).to_kwargs())
    given = Delegation(delegator="ada", receiver="7", until=WHEN)
    state = RequestState.from_kwargs(RequestState.amend_kwargs(stored, delegations=[given], admitted=["7"]))
    assert state is not None
    assert state.delegations == (given,)
    assert state.admitted == ("7",)
    assert [person.id for person in list_assignees_and_delegates(state)] == ["1", "7"]
