"""Generate the Markdown message reference and the JSON Schema from the message classes."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

import msgspec
from msgspec import inspect

from airflow_handoff.wire.frames import encode_frame
from airflow_handoff.wire.limits import OLDEST_SCHEMA_VERSION
from airflow_handoff.wire.messages import REQUESTS, RESPONSES, SCHEMA_VERSION
from airflow_handoff.wire.readable import to_json_value
from airflow_handoff.wire.requests import TERMINAL
from airflow_handoff.wire.values import Message, Request

#: The messages that only a supervisor sends.
REPLIES: Mapping[str, type[Message]] = {name: cls for name, cls in RESPONSES.items() if name not in REQUESTS}
_EXAMPLE_TIMESTAMP = datetime(2026, 11, 30, 10, 0, tzinfo=UTC)
_EXAMPLES_BY_FIELD: Mapping[str, Any] = {
    "key": "region", "dag_id": "sales", "run_id": "manual__1", "task_id": "load", "conn_id": "db",
    "conn_type": "postgres", "subject": "Publish?", "options": ["yes", "no"], "chosen_options": ["yes"],
    "classpath": "example.Trigger", "next_method": "woken", "name": "report", "uri": "s3://bucket/report",
    "alias_name": "reports", "value": "eu", "tasks": ["notify"], "rendered_map_index": "Berlin",
    "rendered_fields": {"sql": "select 1"}, "try_number": 1, "task_outlets": [], "outlet_events": [],
}  # fmt: skip
#: Types that are narrower than the schema. Airflow 3.4.1 no longer accepts a string as a trigger's arguments.
_PORTABLE_TYPES = {"trigger_kwargs": "map of (any JSON) or null"}


def build_json_schema() -> dict[str, Any]:
    """
    Return a JSON Schema with one definition per message and a list of messages for each direction.

    The schema describes timestamps and UUIDs as strings, which a task may send. A supervisor sends
    MessagePack timestamps.
    """
    classes = [*REQUESTS.values(), *REPLIES.values()]
    reply_names = {}
    for name, cls in sorted(REQUESTS.items()):
        reply_names[name] = cls.reply.__name__ if cls.reply else None
    _, definitions = msgspec.json.schema_components(classes, ref_template="#/$defs/{name}")
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": f"Messages between a task and its supervisor, schema {SCHEMA_VERSION}",
        "$defs": dict(sorted(definitions.items())),
        "x-task-to-supervisor": sorted(REQUESTS),
        "x-supervisor-to-task": sorted(RESPONSES),
        "x-replies": reply_names,
    }


def list_fields(cls: type[Message]) -> tuple[inspect.Field, ...]:
    """Return the fields of a message except ``type``, with required fields first."""
    fields = inspect.type_info(cls).fields  # type: ignore[attr-defined]
    return tuple(sorted(fields, key=lambda field: not field.required))


def collect_nested_types(messages: Iterable[type[Message]]) -> dict[str, type[Message]]:
    """Return the types nested in the messages, by name."""
    nested_types: dict[str, type[Any]] = {}

    def visit_type(type_info: inspect.Type) -> None:
        if isinstance(type_info, inspect.StructType):
            name = type_info.cls.__name__
            if name in nested_types:
                return
            if name not in REQUESTS and name not in RESPONSES:
                nested_types[name] = type_info.cls
            for field in type_info.fields:
                visit_type(field.type)
        for part in (*getattr(type_info, "types", ()), *getattr(type_info, "item_types", ())):
            visit_type(part)
        for name in ("item_type", "value_type", "type"):
            if hasattr(type_info, name):
                visit_type(getattr(type_info, name))

    for cls in messages:
        visit_type(inspect.type_info(cls))
    return dict(sorted(nested_types.items()))


def render_index() -> str:
    """Return a Markdown table of all requests."""
    lines = ["| Request | Description | Since |", "| --- | --- | --- |"]
    for cls in REQUESTS.values():
        lines.append(f"| {_render_link(cls)} | {get_summary_line(cls)} | {_format_since(cls.since)} |")
    return "\n".join(lines) + "\n"


def render_sections() -> str:
    """Return a Markdown section for each message and nested type."""
    return "\n".join(_iter_section_lines())


def _iter_section_lines() -> Iterator[str]:
    yield "## Requests\n"
    for name, cls in REQUESTS.items():
        yield from _render_message_section(name, cls)
    yield "## Responses\n"
    for name, reply in REPLIES.items():
        yield from _render_message_section(name, reply)
    yield "## Nested types\n"
    for name, nested_type in collect_nested_types([*REQUESTS.values(), *REPLIES.values()]).items():
        yield f"### {name}\n\n{get_summary_line(nested_type)}\n"
        yield from _render_field_table(nested_type)


def _render_message_section(name: str, cls: type[Message]) -> Iterator[str]:
    yield f"### {name}\n"
    frame: list[Any] = [0, build_example_body(cls), None]
    description = get_summary_line(cls)
    if issubclass(cls, Request):
        frame = [1, build_example_body(cls)]
        reply_text = _render_link(cls.reply) if cls.reply else "an empty body"
        description += f" Reply: {reply_text}, or an error."
    if issubclass(cls, TERMINAL):
        description += " This is a terminal message."
    yield f"{description}\n"
    yield from _render_field_table(cls)
    text = json.dumps(to_json_value(frame), ensure_ascii=False)
    example_html = f"{text}<br>{bytes(encode_frame(frame)).hex()}"
    yield f"<details><summary>Example</summary><pre>{example_html}</pre></details>\n"


def _render_link(cls: type) -> str:
    return f"[{cls.__name__}](#{cls.__name__.lower()})"


def _format_since(schema: str) -> str:
    return "" if schema == OLDEST_SCHEMA_VERSION else schema


def get_summary_line(cls: type) -> str:
    """Return the summary line of a class docstring as Markdown."""
    return (cls.__doc__ or "").strip().splitlines()[0].replace("``", "`")


def _render_field_table(cls: type[Message]) -> Iterator[str]:
    fields = list_fields(cls)
    if not fields:
        yield "This message has no fields other than `type`.\n"
        return
    yield "| Field | Type | Required | Since |"
    yield "| --- | --- | --- | --- |"
    config = cls.__struct_config__
    if config.tag_field not in (None, "type"):  # Every message has a `type`.
        yield f"| `{config.tag_field}` | `{json.dumps(config.tag)}` | yes | {_format_since(cls.since)} |"
    for field in fields:
        if field.required:
            required = "yes"
        elif field.default in (msgspec.NODEFAULT, msgspec.UNSET):
            required = "no"
        else:
            required = f"no, `{json.dumps(field.default)}`"
        extra_schema = getattr(field.type, "extra_json_schema", None) or {}
        since = _format_since(extra_schema.get("x-since", cls.since))
        type_name = _PORTABLE_TYPES.get(field.name) or _describe_type(field.type)
        yield f"| `{field.name}` | {type_name} | {required} | {since} |"
    yield ""


def _describe_type(type_info: inspect.Type) -> str:
    if isinstance(type_info, inspect.Metadata):
        return _describe_type(type_info.type)
    if isinstance(type_info, inspect.UnionType):
        return " or ".join(_describe_type(member) for member in type_info.types)
    if isinstance(type_info, (inspect.ListType, inspect.VarTupleType)):
        return f"list of ({_describe_type(type_info.item_type)})"
    if isinstance(type_info, inspect.TupleType):
        return f"[{', '.join(_describe_type(member) for member in type_info.item_types)}]"
    if isinstance(type_info, inspect.DictType):
        return f"map of ({_describe_type(type_info.value_type)})"
    if isinstance(type_info, inspect.LiteralType):
        return " / ".join(f"`{value}`" for value in type_info.values)
    if isinstance(type_info, inspect.StructType):
        return _render_link(type_info.cls)
    return _TYPE_NAMES[type(type_info)]


_TYPE_NAMES: Mapping[type[inspect.Type], str] = {
    inspect.AnyType: "any JSON", inspect.NoneType: "null", inspect.BoolType: "boolean",
    inspect.IntType: "integer",
    inspect.FloatType: "number", inspect.StrType: "string", inspect.DateTimeType: "timestamp",
    inspect.TimeDeltaType: "duration", inspect.UUIDType: "uuid",
}  # fmt: skip


def build_example_body(cls: type[Message]) -> dict[str, Any]:
    """Return an example message body with only the required fields."""
    body: dict[str, Any] = {"type": cls.__name__}
    body.update(_build_example_fields(cls))
    return body


def _build_example_fields(cls: type[Any]) -> dict[str, Any]:
    always_included = ("task_outlets", "outlet_events")
    return {
        field.name: _build_example_value(field.name, field.type)
        for field in list_fields(cls)
        if field.required or field.name in always_included
    }


def _build_example_value(name: str, type_info: inspect.Type) -> Any:
    if isinstance(type_info, inspect.Metadata):
        type_info = type_info.type
    if isinstance(type_info, inspect.UnionType):
        type_info = next(member for member in type_info.types if not isinstance(member, inspect.NoneType))
        if name in ("logical_date", "start_date", "end_date", "data_interval_start", "data_interval_end"):
            return None
    if isinstance(type_info, inspect.StructType):
        return _build_example_fields(type_info.cls)
    if isinstance(type_info, inspect.LiteralType):
        return type_info.values[0]
    if name in _EXAMPLES_BY_FIELD and not isinstance(type_info, inspect.IntType):
        return _EXAMPLES_BY_FIELD[name]
    samples: Mapping[type[inspect.Type], Any] = {
        inspect.IntType: 1,
        inspect.FloatType: 1.5,
        inspect.BoolType: True,
        inspect.StrType: "text",
        inspect.AnyType: "eu",
        inspect.DateTimeType: _EXAMPLE_TIMESTAMP,
        inspect.TimeDeltaType: timedelta(seconds=5),
        inspect.UUIDType: str(UUID(int=17)),
        inspect.ListType: [],
        inspect.DictType: {},
    }
    return samples[type(type_info)]
