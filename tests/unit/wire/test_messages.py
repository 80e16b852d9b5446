"""Typed messages, against captured frames and against the schema that Airflow installs."""

from __future__ import annotations

import functools
from datetime import UTC, datetime, timedelta
from typing import Any, get_args

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.wire.vectors import WELL_FORMED, Vector

from airflow_handoff._supervisor.config import read_newest_schema_version
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.wire.limits import MAX_NESTING_DEPTH
from airflow_handoff.wire.messages import (
    REQUESTS,
    RESPONSES,
    SCHEMA_VERSION,
    InvalidMessage,
    not_json,
    parse_request,
    parse_response,
)
from airflow_handoff.wire.requests import AwaitInputTask, DeferTask, GetVariable, SetXCom
from airflow_handoff.wire.values import Message

NEWEST = read_newest_schema_version()
NOW = datetime(2026, 11, 30, 10, 0, tzinfo=UTC)


def bodies(vector: Vector) -> list[Any]:
    """Return the bodies of a frame that must be typed messages."""
    if vector.from_task:
        return [vector.decoded[1]]
    return [part for part in vector.decoded[1:] if part is not None]


@pytest.mark.parametrize("vector", WELL_FORMED, ids=lambda vector: vector.name)
def test_captured_messages_keep_their_values(vector: Vector) -> None:
    """Parsing preserves all values and is idempotent."""
    parse = parse_request if vector.from_task else parse_response
    for body in bodies(vector):
        try:
            message = parse(body)
        except InvalidMessage:
            assert vector.from_task, "whatever a supervisor sent must be understood"
            assert airflow_refuses(body)
            continue
        again = parse(message.to_body())
        assert again == message
        assert type(message).__name__ == body["type"]
        assert set(body) - set(message.to_body()) <= {"zzz"}, "only what the schema does not know is left out"
        assert parse({**message.to_body(), **body}) == message


def airflow_refuses(body: Any) -> bool:
    """Return whether Airflow rejects a captured request."""
    if not isinstance(body, dict) or body.get("type") not in REQUESTS:
        return True
    known_faults = {
        "GetVariable": lambda: not isinstance(body["key"], str),
        "RetryTask": lambda: "zzz" in body,
        "TaskState": lambda: body["state"] == "success",
        "SetXCom": lambda: body["key"] in {"kik"} or not_json(body["value"]),
    }
    return bool(known_faults[body["type"]]())


@pytest.mark.parametrize(
    ("body", "status", "reason"),
    [
        (None, 400, "`type`, got nil"),
        ([1], 400, "`type`, got list"),
        ({"x": 1}, 400, "`type` must be a string"),
        ({"type": ["GetXCom"]}, 400, "`type` .*got list"),
        ({"type": "NoSuchThing"}, 400, "unknown.* 2026-12-01"),
        ({"type": "VariableResult", "key": "k", "value": "v"}, 400, "unknown message type"),
        ({"type": "GetVariable"}, 422, "missing required field `key`"),
        ({"type": "GetVariable", "key": 7}, 422, r"Expected `str`, got `int` - at `\$.key`"),
        ({"type": "RescheduleTask", "end_date": NOW, "reschedule_date": NOW, "zzz": 1}, 422, "zzz"),
        ({"type": "TaskState", "state": "success"}, 422, "success"),
        ({"type": "SucceedTask", "end_date": "2026-11-30T10:00:00"}, 422, "timezone"),
        ({"type": "SucceedTask", "end_date": float("nan")}, 422, "end_date"),
        ({"type": "GetPrevSuccessfulDagRun", "ti_id": "no-uuid"}, 422, "UUID"),
    ],
)
def test_unknown_request_describes_the_error(body: Any, status: int, reason: str) -> None:
    """An unknown type is a 400 and a broken field a 422, each with its reason."""
    with pytest.raises(InvalidMessage, match=reason) as caught:
        parse_request(body)
    assert caught.value.status_code == status


def test_fields_of_a_newer_schema_are_ignored() -> None:
    """A runtime may send more than this schema knows where the message does not forbid it."""
    assert parse_request({"type": "GetVariable", "key": "k", "since": 2027}) == GetVariable(key="k")


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (b"x", r"\$.value: .*got bytes"),
        ({"a": [1, {"b": NOW}]}, "got datetime"),
        ({1: 2}, "keys.*got int"),
        ([[float("nan")]], "got nan"),
        (float("-inf"), "got -inf"),
    ],
)
def test_xcom_must_be_json(value: Any, reason: str) -> None:
    """The error has the location of the invalid value."""
    body = {
        "type": "SetXCom", "key": "k", "dag_id": "d", "run_id": "r", "task_id": "t", "value": value,
    }  # fmt: skip
    with pytest.raises(InvalidMessage, match=reason):
        parse_request(body)


def test_nesting_limit_matches_airflow() -> None:
    """Deeper requests get a readable error, and the program continues."""
    value: Any = 1
    for _ in range(MAX_NESTING_DEPTH):
        value = [value]
    body = {"type": "SetXCom", "key": "k", "dag_id": "d", "run_id": "r", "task_id": "t", "value": value}
    parse_request(body)
    with pytest.raises(InvalidMessage, match="200 levels"):
        parse_request({**body, "value": [value]})


def test_xcom_value_is_not_copied() -> None:
    """A large value is held once."""
    value = [{"a": 1}]
    request = parse_request(
        {"type": "SetXCom", "key": "k", "dag_id": "d", "run_id": "r", "task_id": "t", "value": value}
    )
    assert isinstance(request, SetXCom)
    assert request.value is value


def test_durations_are_read_as_iso_8601() -> None:
    """Airflow's notation of a timeout, and of a trigger's timeout, is understood both ways."""
    waits = parse_request({"type": "AwaitInputTask", "next_method": "go", "timeout": "PT1H30M"})
    assert waits == AwaitInputTask(next_method="go", timeout=timedelta(minutes=90))
    defers = parse_request(
        {"type": "DeferTask", "classpath": "a.B", "next_method": "go", "trigger_timeout": "P1DT5S"}
    )
    assert isinstance(defers, DeferTask)
    assert defers.trigger_timeout == timedelta(days=1, seconds=5)


@settings(deadline=None, max_examples=200)
@given(
    name=st.sampled_from(sorted(REQUESTS)),
    noise=st.dictionaries(
        st.sampled_from(
            ["key", "dag_id", "run_id", "task_id", "ti_id", "state", "end_date", "value", "name"]
        ),
        st.one_of(
            st.none(), st.integers(), st.text(max_size=5), st.binary(max_size=3), st.lists(st.integers())
        ),
    ),
)
def test_any_body_is_a_message_or_invalid(name: str, noise: dict[str, Any]) -> None:
    """Parsing raises only the documented error."""
    found = attempt({"type": name, **noise})
    if isinstance(found, InvalidMessage):
        assert found.type_name == name
    else:
        assert isinstance(found, REQUESTS[name])


def attempt(body: Any) -> Message | InvalidMessage:
    """Return the parsed message or the error."""
    try:
        return parse_request(body)
    except InvalidMessage as invalid:
        return invalid


# -- the installed schema ---------------------------------------------------------------------------------

needs_schema = pytest.mark.skipif(
    not HAS_COORDINATORS, reason="Airflow installs the supervisor schema from 3.3 on"
)


#: Any JSON value.
_KINDS = ("array", "boolean", "null", "number", "object", "string")


def render(schema: dict[str, Any], defs: dict[str, Any]) -> str:
    """Normalize a JSON schema to a short string for comparison."""
    if not isinstance(schema, dict):
        return "any"
    if "$ref" in schema:
        name = schema["$ref"].split("/")[-1]
        if "properties" in defs[name]:
            return name
        return render(defs[name], defs)
    if several := schema.get("anyOf") or schema.get("oneOf"):
        parts = sorted({part for item in several for part in render(item, defs).split("|")})
        return "any" if "any" in parts else "|".join(parts)
    if "const" in schema:
        return repr([schema["const"]])
    if "enum" in schema:
        return repr(sorted(schema["enum"]))
    kind = schema.get("type", "any")
    if isinstance(kind, list):  # as newer versions of pydantic write it
        kinds = sorted(render({**schema, "type": one}, defs) for one in kind)
        return "any" if len(kinds) == len(_KINDS) else "|".join(kinds)
    if kind == "array":
        return f"list[{render(schema['items'], defs) if schema.get('items') else 'any'}]"
    if kind == "object":
        return f"map[{render(schema.get('additionalProperties', {}), defs)}]"
    return f"{kind}:{schema['format']}" if schema.get("format") else kind


def ours() -> dict[str, Any]:
    """Return the JSON schemas of our classes, those nested in messages included."""
    _, defs = msgspec.json.schema_components([*REQUESTS.values(), *RESPONSES.values()])
    return defs


@functools.cache
def installed() -> dict[str, Any]:
    """Return the installed Airflow's message schemas for Handoff's schema version."""
    from airflow.sdk.execution_time.comms import ToSupervisor, ToTask
    from airflow.sdk.execution_time.schema import bundle
    from cadwyn import generate_versioned_models
    from pydantic.json_schema import models_json_schema

    models = generate_versioned_models(bundle)[NEWEST]
    messages = [models[cls] for union in (ToSupervisor, ToTask) for cls in get_args(get_args(union)[0])]
    _, schema = models_json_schema([(cls, "validation") for cls in messages])
    return schema["$defs"]


@needs_schema
def test_message_types_match_airflow() -> None:
    """Add new Airflow messages to ``requests.py`` or ``responses.py``."""
    from airflow.sdk.execution_time.comms import ToSupervisor, ToTask

    for union, known in ((ToSupervisor, REQUESTS), (ToTask, RESPONSES)):
        theirs = {cls.__name__ for cls in get_args(get_args(union)[0])}
        assert theirs == {name for name, cls in known.items() if cls.since <= NEWEST}


@needs_schema
@pytest.mark.parametrize("name", sorted(ours()))
@pytest.mark.slow
def test_message_fields_match_airflow(name: str) -> None:
    """Names, types, defaults and required flags match. Fields from later schemas are marked."""
    theirs, mine = installed(), ours()
    if name not in theirs:
        assert SCHEMA_VERSION > NEWEST, "only a later Airflow may have it"
        return
    expected, found = theirs[name], mine[name]
    shared = {key for key, value in found["properties"].items() if value.get("x-since", "") <= NEWEST}
    assert shared == set(expected["properties"])
    # The type key identifies the message; Airflow's schema gives it a default.
    needed = [set(schema.get("required", ())) - {"type"} for schema in (found, expected)]
    assert needed[0] == needed[1] - ({"type"} if name in {*REQUESTS, *RESPONSES} else set())
    assert found.get("additionalProperties") == expected.get("additionalProperties")
    for field in shared:
        schema = expected["properties"][field]
        left, right = (
            {*render(one, defs).replace("list[any]", "list").split("|")} - {"any"}
            for one, defs in ((found["properties"][field], mine), (schema, theirs))
        )
        if (name, field) == ("DeferTask", "trigger_kwargs") and NEWEST >= "2026-12-01":
            right.add("string")  # The models also describe the older schemas, which accept it.
        # Null is accepted for absent values and wherever Airflow sends it, but not for fields with defaults.
        assert left - {"null"} == right - {"null"}, field
        assert "null" in left or "null" not in right or schema.get("default") is not None, field
        if (
            "default" in schema
            and field not in ("type", "kind")
            and "x-since" not in found["properties"][field]
        ):
            assert found["properties"][field]["default"] == schema["default"], field


def test_every_message_is_a_frozen_value() -> None:
    """Callers cannot modify a message that the session holds."""
    for cls in [*REQUESTS.values(), *RESPONSES.values()]:
        assert issubclass(cls, Message)
        assert cls.__struct_config__.frozen
