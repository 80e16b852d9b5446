"""Data stored by earlier versions (``tests/upgrade_fixtures``) loads without loss."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from dev.samples import invoices

from airflow_handoff._kinds import callbacks
from airflow_handoff._results import display
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff.hitl import delegation, past_events, replay
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.hitl.presentation.result import ENGLISH, render_result
from airflow_handoff.hitl.question import Answer, Vote
from airflow_handoff.hitl.state import InvalidAnswer, RequestState
from airflow_handoff.hitl.task_rules import TaskRules
from airflow_handoff.operators.conversation import AskedAnswer
from airflow_handoff.server.models import AuditEntry
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.tasks.past_events import _convert_entry
from airflow_handoff.triggers.hitl import HITLTrigger

FIXTURES = Path(__file__).parents[2] / "upgrade_fixtures"
Rows = Mapping[str, list[dict[str, Any]]]


@cache
def tables(name: str) -> Rows:
    """The rows of one database."""
    return json.loads((FIXTURES / f"769aa2f-{name}.json").read_text())["tables"]  # type: ignore[no-any-return]


@pytest.fixture(params=["3.1", "3.2", "3.3", "3.3-postgresql"])
def rows(request: pytest.FixtureRequest) -> Rows:
    """The rows of each database in turn."""
    return tables(request.param)


def plain(cell: Any) -> Any:
    """A cell as a reader gets it: parsed, without the envelopes of Airflow's serializations."""
    return strip_envelopes(json.loads(cell) if isinstance(cell, str) else cell)


def lost(stored: Any, read: Any, place: str = "") -> Iterator[str]:
    """Yield what is stored and not in what has been read; a time may be spelt in another way."""
    if stored is None:
        return
    if isinstance(stored, Mapping) and isinstance(read, Mapping):
        for key, value in stored.items():
            yield from lost(value, read.get(key, "nothing"), f"{place}.{key}")
    elif isinstance(stored, list) and isinstance(read, (list, tuple)) and len(stored) == len(read):
        for number, (value, other) in enumerate(zip(stored, read, strict=True)):
            yield from lost(value, other, f"{place}[{number}]")
    elif stored != read and not (isinstance(stored, str) and _time(stored) == _time(read) is not None):
        yield f"{place}: {stored!r} is read as {read!r}"


def _time(value: Any) -> datetime | None:
    try:
        return datetime.fromisoformat(str(value))
    except ValueError:
        return None


def dumped(model: Any) -> Any:
    """A model as JSON values."""
    return model.model_dump(mode="json")


def resumed(rows: Rows) -> dict[tuple[str, int], dict[str, Any]]:
    """What each waiting task is resumed with; the standard provider gives nothing."""
    found = {
        (row["task_id"], int(row["map_index"])): plain(row.get("next_kwargs"))
        for row in rows["task_instance"]
    }
    return {place: kwargs for place, kwargs in found.items() if kwargs}


def check_state(stored: Mapping[str, Any]) -> None:
    """Assert that a state is read whole, and is the same after it is written and read again."""
    state = RequestState.from_kwargs({"handoff": stored})
    assert state is not None
    read = {**dumped(state), "version": stored["version"], "fields": list(state.question.form)}
    assert not list(lost(stored, read))
    assert RequestState.from_kwargs(state.to_kwargs()) == state


def check_conversation(stored: Mapping[str, Any]) -> None:
    """Assert the same of the resume kwargs of ``@task.asking``."""
    progress = replay.parse_progress(stored)
    assert not list(lost({name: stored.get(name) for name in progress}, progress))
    assert replay.parse_progress(replay.serialize_progress(progress)) == progress


def test_states_of_waiting_tasks(rows: Rows) -> None:
    """The request state loads."""
    states = {place: kwargs["handoff"] for place, kwargs in resumed(rows).items()}
    assert len(states) == 28
    for stored in states.values():
        check_state(stored)


@pytest.mark.parametrize(
    "release", ["0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0", "0.12.0", "0.13.0", "0.14.0"]
)
def test_states_since_0_7_0(release: str) -> None:
    """They add the task's rules, the times of reminders, sums and failed deliveries."""
    rows = json.loads((FIXTURES / f"{release}.json").read_text())["tables"]["task_instance"]
    found = {(row["dag_id"], row["task_id"]): plain(row.get("next_kwargs")) or {} for row in rows}
    states = {key: kwargs["handoff"] for key, kwargs in found.items() if "handoff" in kwargs}
    for stored in states.values():
        check_state(stored)
    assert states["reminder", "reminded"]["reminded_at"]
    rules = states["results", "table"]["routing"]
    assert json.loads(TaskRules.parse(rules).serialize()) == json.loads(rules)
    check_conversation(found["conversation", "settle"])


def test_other_resume_kwargs(rows: Rows) -> None:
    """Covers conversation answers and editable fields."""
    found = resumed(rows)
    for task_id in ("known", "asking"):
        check_conversation(found[task_id, -1])
    for task_id in ("edited", "invoice"):
        assert found[task_id, -1]["edited"]
    (answered,) = found["asking", -1]["answered"]
    assert not list(lost(answered["answer"], dumped(AskedAnswer.model_validate(answered["answer"]))))
    for known in found["known", -1]["known"]:
        assert not list(lost(known, past_events.parse_past_event(known).serialize()))


@pytest.mark.parametrize("version", ["3.1", "3.2"])
def test_triggers(version: str) -> None:
    """Stored triggers can be instantiated."""
    ours = [row for row in tables(version)["trigger"] if row["classpath"].startswith("airflow_handoff")]
    assert len(ours) == 28
    for row in ours:
        stored = plain(row["kwargs"])
        ends = _time(stored["timeout_datetime"])
        classpath, read = HITLTrigger(**{**stored, "timeout_datetime": ends}).serialize()
        assert classpath == row["classpath"]
        assert not list(lost(stored, {**read, "ti_id": str(read["ti_id"])}))


def test_xcoms(rows: Rows) -> None:
    """Each XCom is parsed by the code that consumes it."""
    readers = {
        "handoff": lambda value: {**value, "answer": dumped(Answer.model_validate(value["answer"]))},
        "votes": lambda value: [dumped(Vote.model_validate(vote)) for vote in value],
        "handoff_refused": lambda value: [dumped(InvalidAnswer.model_validate(refusal)) for refusal in value],
    }
    own = {"handoff_result", "fatal", "return_value", "link", "_link_handoff_answer_page"}
    assert {row["key"] for row in rows["xcom"]} == readers.keys() | own
    for row in rows["xcom"]:
        if row["key"] in readers:
            stored = plain(row["value"])
            assert not list(lost(stored, readers[row["key"]](stored), row["task_id"]))
    found = {(row["task_id"], row["key"]): row["value"] for row in rows["xcom"]}
    answer = Answer.model_validate(plain(found["begin", "return_value"]))
    assert (answer.chosen_options, answer.respondent and answer.respondent.id) == (("Yes",), "ada")


def test_variables(rows: Rows) -> None:
    """Delegations and early callbacks load."""
    stored = {row["key"]: row["val"] for row in rows["variable"]}
    delegations = delegation.parse_delegations(stored.pop(delegation.VARIABLE))
    assert [(one.delegator, one.receiver) for one in delegations] == [("grace", "mira")]
    addresses = [Address("requests", "march", "early"), Address("more", "april", "delivery")]
    assert [address.variable for address in addresses] == list(stored)
    posts = [
        callbacks._build_answer(post).params_input for kept in stored.values() for post in json.loads(kept)
    ]
    assert posts == [
        {"status": "success", "payload": {"id": 8}},
        {"status": "fatal", "payload": {"reason": "lost on the way"}},
    ]


def test_signed_links(rows: Rows) -> None:
    """A link that was already emailed stays valid."""
    (link,) = (plain(row["value"]) for row in rows["xcom"] if row["key"] == "link")
    (token,) = parse_qs(urlsplit(link).query)["token"]
    claim = LinkKeys.parse("throwaway-key-of-the-parked-data").verify_token(token, datetime.now(UTC))
    state = resumed(rows)["signed", -1]["handoff"]
    assert (claim.ti_id, claim.digest, claim.user.id) == (state["ti_id"], state["digest"], "ada")


def test_audit_lines(rows: Rows) -> None:
    """Old entries work for vote recovery and ``handoff audit``."""
    lines = [row for row in rows["log"] if row["event"] == "handoff_answer"]
    assert len(lines) == 12
    for row in lines:
        named = {
            name: row[name]
            for name in ("event", "dag_id", "run_id", "task_id", "map_index", "try_number", "extra")
        }
        line = LogEntry(logged_at=_time(row["dttm"]), owner=row["owner"], **named)
        stored = json.loads(row["extra"])
        for read in (
            next(_convert_entry(line, ())).serialize(),
            dumped(AuditEntry(**reading.extract_audit_fields(line))),
        ):
            assert read is not None
            known = {name: value for name, value in stored.items() if name in read}
            assert {"chosen_options", "params_input", "digest"} <= known.keys()
            assert not list(lost(known, read))


def test_the_layout_in_v2_digests_is_unchanged() -> None:
    """A retry must reproduce the body that 698f95c9 rendered, or its votes are lost."""
    result = {
        "run": invoices.build_payment_run(7),
        "tags": ["a", "b"],
        "text": "a\nb",
        "odd": [{"a": 1}, {"b": None}],
    }
    body = render_result(display.build_shown_result(result, {}, is_private=False, markdown=False), ENGLISH)
    expected = "ea86146d52086400f4da0d1bb0d236e128f0375c296c3fff43039fc191989432"
    assert hashlib.sha256(body.encode()).hexdigest() == expected
