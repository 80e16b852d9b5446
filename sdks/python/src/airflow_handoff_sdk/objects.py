"""Airflow's serialized form of objects that are not JSON types. It is imported only when one occurs."""

from __future__ import annotations

import dataclasses
import enum
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Callable, Dict
from uuid import UUID


def _build_envelope(name: str, version: int, data: Any) -> dict[str, Any]:
    return {"__classname__": name, "__version__": version, "__data__": data}


def _read_datetime(data: Any) -> Any:
    if not isinstance(data, dict) or "timestamp" not in data:
        return data
    return datetime.fromtimestamp(data["timestamp"], timezone.utc)


def _write_datetime(value: datetime) -> Any:
    if value.utcoffset() is None:
        raise TypeError("is a datetime without a time zone")
    utc = _build_envelope("builtins.tuple", 1, ["UTC", "pendulum.tz.timezone.FixedTimezone", 1, True])
    return _build_envelope("datetime.datetime", 2, {"timestamp": value.timestamp(), "tz": utc})


_READERS: dict[str, Callable[[Any], Any]] = {
    "datetime.datetime": _read_datetime,
    "pendulum.datetime.DateTime": _read_datetime,
    "datetime.date": date.fromisoformat,
    "pendulum.date.Date": date.fromisoformat,
    "datetime.timedelta": lambda data: timedelta(seconds=float(data)),
    "decimal.Decimal": lambda data: Decimal(str(data)),
    "uuid.UUID": UUID,
    "builtins.tuple": tuple,
    "builtins.set": set,
    "builtins.frozenset": frozenset,
}
_WRITERS: dict[type, Callable[[Any], Any]] = {
    datetime: _write_datetime,
    date: lambda value: _build_envelope("datetime.date", 2, value.isoformat()),
    timedelta: lambda value: _build_envelope("datetime.timedelta", 2, value.total_seconds()),
    # Airflow writes a Decimal as a float but also reads a string, which keeps every digit.
    Decimal: lambda value: _build_envelope("decimal.Decimal", 1, str(value)),
    UUID: lambda value: _build_envelope("uuid.UUID", 1, str(value)),
    set: lambda value: _build_envelope("builtins.set", 1, list(value)),
    frozenset: lambda value: _build_envelope("builtins.frozenset", 1, list(value)),
    enum.Enum: lambda value: value.value,
}


class Instance(Dict[str, Any]):
    """The fields of a dataclass or model. It keeps its class if it is passed on with the same fields."""

    envelope: dict[str, Any]

    def __missing__(self, key: str) -> Any:
        # Programs for SDK 0.1 unpack the envelope themselves.
        return self.envelope[key]


def decode(envelope: dict[str, Any], data: Any) -> Any:
    """Return the object that an envelope represents, given its decoded data."""
    reader = _READERS.get(envelope["__classname__"])
    if reader is not None and data is not None:
        return reader(data)
    if not isinstance(data, dict):
        return envelope
    instance = Instance(data)
    instance.envelope = envelope
    return instance


def encode(value: Any) -> Any:
    """Convert the outermost level of an object to JSON types. Unknown types are returned unchanged."""
    if isinstance(value, Instance) and value.keys() == value.envelope["__data__"].keys():
        return {**value.envelope, "__data__": dict(value)}
    for kind, writer in _WRITERS.items():
        if isinstance(value, kind):
            return writer(value)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return value
