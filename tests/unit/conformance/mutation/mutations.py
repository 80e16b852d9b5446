"""Derive mutations from the fields of the message models."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any
from uuid import UUID

import msgspec
from msgspec import inspect

from airflow_handoff.conformance.strict import DagFileParsingResult
from airflow_handoff.wire.messages import REQUESTS, RESPONSES


class LogRecord(msgspec.Struct):
    """A log line, with the structured fields that the task ``log_fields`` writes."""

    event: str
    level: str
    logger: str
    timestamp: datetime
    rows: int
    who: str


MESSAGES = {
    model.__name__: inspect.type_info(model)
    for model in (*REQUESTS.values(), *RESPONSES.values(), DagFileParsingResult, LogRecord)
}


@dataclass(frozen=True)
class Mutation:
    """A bug in how an SDK reads or writes one field.

    :param change: returns the wrong value, given the right one and the map that contains it.
    """

    model: str
    field: inspect.Field
    kind: str
    change: Callable[[Any, dict], Any]

    @property
    def name(self) -> str:
        """For example, ``SetXCom.value:float32``."""
        return f"{self.model}.{self.field.name}:{self.kind}"

    def find_changes(self, body: dict) -> dict:
        """Return the field with its wrong value, or an empty map if the value stays the same."""
        value = read_field(self.field, body)
        changed = self.change(value, body)
        if changed == value and type(changed) is type(value):
            return {}
        return {self.field.name: changed}


def read_field(field: inspect.Field, body: dict) -> Any:
    """Return the value of a field, or else its default, or else false or null."""
    if field.name in body:
        return body[field.name]
    if field.default not in (msgspec.NODEFAULT, msgspec.UNSET):
        return field.default
    return False if list_alternatives(field.type) == [inspect.BoolType()] else None


def list_alternatives(annotation: inspect.Type) -> list[inspect.Type]:
    """Return the types that an annotation allows, except null."""
    if isinstance(annotation, inspect.Metadata):
        return list_alternatives(annotation.type)
    if isinstance(annotation, inspect.UnionType):
        return [option for member in annotation.types for option in list_alternatives(member)]
    return [] if isinstance(annotation, inspect.NoneType) else [annotation]


def find_models(value: Any, annotation: inspect.Type) -> Iterator[tuple[inspect.StructType, dict]]:
    """Yield each map in a message that a model describes, with that model."""
    for option in list_alternatives(annotation):
        if isinstance(option, inspect.ListType) and isinstance(value, list):
            for item in value:
                yield from find_models(item, option.item_type)
        elif isinstance(option, inspect.StructType) and isinstance(value, dict):
            if value.get(option.tag_field) != option.tag:
                continue
            yield option, value
            for field in option.fields:
                if isinstance(value.get(field.name), (list, dict)):
                    yield from find_models(value[field.name], field.type)


def change_nested(kind: type, change: Callable[[Any], Any], value: Any) -> Any:
    """Change every value of one type, at any depth."""
    if isinstance(value, list):
        value = [change_nested(kind, change, item) for item in value]
    elif isinstance(value, dict):
        value = {key: change_nested(kind, change, item) for key, item in value.items()}
    return change(value) if type(value) is kind else value


def wrap_integer(bits: int, number: int) -> int:
    """Cast to a signed integer."""
    return (number + 2 ** (bits - 1)) % 2**bits - 2 ** (bits - 1)


def round_to_float32(number: float) -> float:
    """Round to single precision, without overflowing."""
    return struct.unpack("f", struct.pack("f", max(-3e38, min(number, 3e38))))[0]


def shift_time(kind: type, step: timedelta, value: Any) -> Any:
    """Add to a timestamp or a duration in any of its encodings."""
    return msgspec.to_builtins(msgspec.convert(value, kind, strict=False) + step)


INTEGER = {
    "int8": partial(change_nested, int, partial(wrap_integer, 8)),
    "int32": partial(change_nested, int, partial(wrap_integer, 32)),
    "plus-one": partial(change_nested, int, lambda number: number + 1),
    "minus-one": partial(change_nested, int, lambda number: number - 1),
}
FLOAT = {
    "float32": partial(change_nested, float, round_to_float32),
    "15-digits": partial(change_nested, float, lambda number: float(f"{number:.15g}")),
}
STRING = {
    "ascii": partial(change_nested, str, lambda text: text.encode("ascii", "replace").decode()),
    "255-characters": partial(change_nested, str, lambda text: text[:255]),
    "trim": partial(change_nested, str, str.strip),
    "one-character-less": partial(change_nested, str, lambda text: text[:-1]),
}
BOOLEAN = {"negate": partial(change_nested, bool, lambda flag: not flag)}
MEMBERS = {
    "drop-falsy-members": partial(change_nested, dict, lambda map_: {k: v for k, v in map_.items() if v}),
    "drop-null-members": partial(
        change_nested, dict, lambda map_: {k: v for k, v in map_.items() if v is not None}
    ),
}
JSON = INTEGER | FLOAT | STRING | BOOLEAN | MEMBERS
#: The ways to narrow a value or change it by one, for each type of field.
CHANGES = {
    inspect.IntType: INTEGER,
    inspect.FloatType: FLOAT | {"plus-one": lambda number: number + 1},
    inspect.StrType: STRING,
    inspect.BoolType: BOOLEAN,
    inspect.AnyType: JSON,
    inspect.DictType: JSON,
    inspect.UUIDType: {"plus-one": lambda text: str(UUID(int=UUID(text).int + 1))},
    inspect.DateTimeType: {"plus-one-hour": partial(shift_time, datetime, timedelta(hours=1))},
    inspect.TimeDeltaType: {"plus-one": partial(shift_time, timedelta, timedelta(seconds=1))},
}


def list_changes(annotation: inspect.Type) -> dict[str, Callable[[Any], Any]]:
    """Return the changes that apply to a type, by name."""
    kind = list_alternatives(annotation)[0]
    if isinstance(kind, inspect.ListType):
        return list_changes(kind.item_type) | {"one-item-less": lambda items: items[:-1]}
    if isinstance(kind, inspect.LiteralType) and len(kind.values) > 1:
        return {"another-choice": lambda choice: kind.values[kind.values.index(choice) - 1]}
    return CHANGES.get(type(kind), {})


def derive_mutations(model: inspect.StructType, field: inspect.Field) -> Iterator[Mutation]:
    """Yield the mutations of a field. A dropped field has its default, as it would in a typed language."""
    create = partial(Mutation, model.cls.__name__, field)
    default = read_field(field, {})
    kind = list_alternatives(field.type)[0]
    if isinstance(kind, inspect.LiteralType) and len(kind.values) == 1:
        return
    yield create("drop", lambda value, body: default)
    can_be_falsy = not isinstance(
        kind, (inspect.StructType, inspect.UUIDType, inspect.DateTimeType, inspect.LiteralType)
    )
    if can_be_falsy and default not in (0, False):
        yield create("drop-if-falsy", lambda value, body: value or default)
    for name, change in list_changes(field.type).items():
        yield create(name, lambda value, body, change=change: None if value is None else change(value))
    for other in model.fields:
        if other is not field and list_alternatives(other.type)[0] == kind:
            yield create(f"from-{other.name}", lambda value, body, other=other: read_field(other, body))
