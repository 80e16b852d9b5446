"""Generate the Markdown message reference and the JSON Schema from the message classes."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta, timezone
from typing import Any
from uuid import UUID

import msgspec
from msgspec import inspect

from airflow_handoff.wire.frames import encode_frame
from airflow_handoff.wire.limits import OLDEST_SCHEMA_VERSION
from airflow_handoff.wire.messages import REQUESTS, RESPONSES, SCHEMA_VERSION
from airflow_handoff.wire.readable import plain
from airflow_handoff.wire.requests import TERMINAL
from airflow_handoff.wire.values import Message, Request

#: The messages that only a supervisor sends.
REPLIES: Mapping[str, type[Message]] = {name: cls for name, cls in RESPONSES.items() if name not in REQUESTS}
_TIMESTAMP = datetime(2026, 11, 30, 10, 0, tzinfo=timezone.utc)
_EXAMPLES: Mapping[str, Any] = {
    "key": "region", "dag_id": "sales", "run_id": "manual__1", "task_id": "load", "conn_id": "db",
    "conn_type": "postgres", "subject": "Publish?", "options": ["yes", "no"], "chosen_options": ["yes"],
    "classpath": "example.Trigger", "next_method": "woken", "name": "report", "uri": "s3://bucket/report",
    "alias_name": "reports", "value": "eu", "tasks": ["notify"], "rendered_map_index": "Berlin",
    "rendered_fields": {"sql": "select 1"}, "try_number": 1, "task_outlets": [], "outlet_events": [],
}  # fmt: skip
#: Types that are narrower than the schema. Airflow 3.4.1 no longer accepts a string as a trigger's arguments.
_PORTABLE_TYPES = {"trigger_kwargs": "map of (any JSON) or null"}


def json_schema() -> dict[str, Any]:
    """
    Return a JSON Schema with one definition per message and a list of messages for each direction.

    The schema describes timestamps and UUIDs as strings, which a task may send. A supervisor sends
    MessagePack timestamps.
    """
    classes = [*REQUESTS.values(), *(cls for name, cls in RESPONSES.items() if name not in REQUESTS)]
    _, definitions = msgspec.json.schema_components(classes, ref_template="#/$defs/{name}")
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": f"Messages between a task and its supervisor, schema {SCHEMA_VERSION}",
        "$defs": dict(sorted(definitions.items())),
        "x-task-to-supervisor": sorted(REQUESTS),
        "x-supervisor-to-task": sorted(RESPONSES),
        "x-replies": {
            name: cls.reply.__name__ if cls.reply else None for name, cls in sorted(REQUESTS.items())
        },
    }


def fields_of(cls: type[Any]) -> tuple[inspect.Field, ...]:
    """Return the fields of a message except ``type``, with required fields first."""
    fields = inspect.type_info(cls).fields  # type: ignore[attr-defined]
    return tuple(sorted(fields, key=lambda field: not field.required))


def values_in(messages: Iterable[type[Any]]) -> dict[str, type[Any]]:
    """Return the types nested in the messages, by name."""
    found: dict[str, type[Any]] = {}

    def visit(kind: Any) -> None:
        if isinstance(kind, inspect.StructType):
            name = kind.cls.__name__
            if name in found:
                return
            if name not in REQUESTS and name not in RESPONSES:
                found[name] = kind.cls
            for field in kind.fields:
                visit(field.type)
        for part in (*getattr(kind, "types", ()), *getattr(kind, "item_types", ())):
            visit(part)
        for name in ("item_type", "value_type", "type"):
            if hasattr(kind, name):
                visit(getattr(kind, name))

    for cls in messages:
        visit(inspect.type_info(cls))
    return dict(sorted(found.items()))


def index() -> str:
    """Return a Markdown table of all requests."""
    lines = ["| Request | Description | Since |", "| --- | --- | --- |"]
    for cls in REQUESTS.values():
        lines.append(f"| {_link(cls)} | {first_line(cls)} | {_later(cls.since)} |")
    return "\n".join(lines) + "\n"


def sections() -> str:
    """Return a Markdown section for each message and nested type."""
    return "\n".join(_sections())


def _sections() -> Iterator[str]:
    yield "## Requests\n"
    for name, cls in REQUESTS.items():
        yield from _section(name, cls)
    yield "## Responses\n"
    for name, reply in REPLIES.items():
        yield from _section(name, reply)
    yield "## Nested types\n"
    for name, value in values_in([*REQUESTS.values(), *REPLIES.values()]).items():
        yield f"### {name}\n\n{first_line(value)}\n"
        yield from _fields(value)


def _section(name: str, cls: type[Message]) -> Iterator[str]:
    yield f"### {name}\n"
    frame: list[Any] = [0, example(cls), None]
    description = first_line(cls)
    if issubclass(cls, Request):
        frame = [1, example(cls)]
        description += f" Reply: {_link(cls.reply) if cls.reply else 'an empty body'}, or an error."
    yield f"{description}{' This is a terminal message.' if issubclass(cls, TERMINAL) else ''}\n"
    yield from _fields(cls)
    text = json.dumps(plain(frame), ensure_ascii=False)
    shown = f"{text}<br>{bytes(encode_frame(frame)).hex()}"
    yield f"<details><summary>Example</summary><pre>{shown}</pre></details>\n"


def _link(cls: type[Any]) -> str:
    return f"[{cls.__name__}](#{cls.__name__.lower()})"


def _later(schema: str) -> str:
    return "" if schema == OLDEST_SCHEMA_VERSION else schema


def first_line(cls: type[Any]) -> str:
    """Return the summary line of a class docstring as Markdown."""
    return (cls.__doc__ or "").strip().splitlines()[0].replace("``", "`")


def _fields(cls: type[Any]) -> Iterator[str]:
    fields = fields_of(cls)
    if not fields:
        yield "This message has no fields other than `type`.\n"
        return
    yield "| Field | Type | Required | Since |"
    yield "| --- | --- | --- | --- |"
    for field in fields:
        default = (
            "" if field.default in (msgspec.NODEFAULT, msgspec.UNSET) else f", `{json.dumps(field.default)}`"
        )
        required = "yes" if field.required else f"no{default}"
        since = _later((getattr(field.type, "extra_json_schema", None) or {}).get("x-since", cls.since))
        type_name = _PORTABLE_TYPES.get(field.name) or _type(field.type)
        yield f"| `{field.name}` | {type_name} | {required} | {since} |"
    yield ""


def _type(kind: inspect.Type) -> str:
    if isinstance(kind, inspect.Metadata):
        return _type(kind.type)
    if isinstance(kind, inspect.UnionType):
        return " or ".join(_type(each) for each in kind.types)
    if isinstance(kind, (inspect.ListType, inspect.VarTupleType)):
        return f"list of ({_type(kind.item_type)})"
    if isinstance(kind, inspect.TupleType):
        return f"[{', '.join(_type(each) for each in kind.item_types)}]"
    if isinstance(kind, inspect.DictType):
        return f"map of ({_type(kind.value_type)})"
    if isinstance(kind, inspect.LiteralType):
        return " / ".join(f"`{value}`" for value in kind.values)
    if isinstance(kind, inspect.StructType):
        return _link(kind.cls)
    return _TYPE_NAMES[type(kind)]


_TYPE_NAMES: Mapping[type[inspect.Type], str] = {
    inspect.AnyType: "any JSON", inspect.NoneType: "null", inspect.BoolType: "boolean",
    inspect.IntType: "integer",
    inspect.FloatType: "number", inspect.StrType: "string", inspect.DateTimeType: "timestamp",
    inspect.TimeDeltaType: "duration", inspect.UUIDType: "uuid",
}  # fmt: skip


def example(cls: type[Message]) -> dict[str, Any]:
    """Return an example message body with only the required fields."""
    body: dict[str, Any] = {"type": cls.__name__}
    body.update(_example_fields(cls))
    return body


def _example_fields(cls: type[Any]) -> dict[str, Any]:
    always = ("task_outlets", "outlet_events")
    return {
        field.name: _example(field.name, field.type)
        for field in fields_of(cls)
        if field.required or field.name in always
    }


def _example(name: str, kind: inspect.Type) -> Any:
    if isinstance(kind, inspect.Metadata):
        kind = kind.type
    if isinstance(kind, inspect.UnionType):
        kind = next(each for each in kind.types if not isinstance(each, inspect.NoneType))
        if name in ("logical_date", "start_date", "end_date", "data_interval_start", "data_interval_end"):
            return None
    if isinstance(kind, inspect.StructType):
        return _example_fields(kind.cls)
    if isinstance(kind, inspect.LiteralType):
        return kind.values[0]
    if name in _EXAMPLES and not isinstance(kind, inspect.IntType):
        return _EXAMPLES[name]
    samples: Mapping[type[inspect.Type], Any] = {
        inspect.IntType: 1, inspect.FloatType: 1.5, inspect.BoolType: True, inspect.StrType: "text",
        inspect.AnyType: "eu", inspect.DateTimeType: _TIMESTAMP, inspect.TimeDeltaType: timedelta(seconds=5),
        inspect.UUIDType: str(UUID(int=17)), inspect.ListType: [], inspect.DictType: {},
    }  # fmt: skip
    return samples[type(kind)]
