"""Airflow's serialized form of objects that are not JSON types. It is imported only when one occurs."""

from __future__ import annotations

import dataclasses
import enum
from datetime import date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any, Callable, Dict, List, NoReturn
from uuid import UUID

#: Airflow's serializers store the classes of these packages in a form that only they can read.
_OPAQUE_PREFIXES = ("deltalake.", "kubernetes.", "numpy.", "pandas.", "pyiceberg.")
_NUMPY_SCALARS = ("numpy.bool", "numpy.float", "numpy.int", "numpy.uint")
_FIXED_ZONE = "pendulum.tz.timezone.FixedTimezone"


def _build_envelope(name: str, version: int, data: Any) -> dict[str, Any]:
    return {"__classname__": name, "__version__": version, "__data__": data}


def _read_zone(name: str | int) -> tzinfo:
    """Return the zone with this name or offset. Without its rules, times are in UTC under its name."""
    if isinstance(name, int):
        return timezone(timedelta(seconds=name))
    if name == "UTC":
        return timezone.utc
    try:
        from zoneinfo import ZoneInfo

        return ZoneInfo(name)
    except (ImportError, KeyError, ValueError):  # Python 3.8, or a system without tzdata.
        return timezone(timedelta(0), name)


def _read_datetime(data: Any) -> Any:
    if not isinstance(data, dict) or "timestamp" not in data:
        return data
    zone = data.get("tz")
    if not zone:  # A Python task gets the local time.
        return datetime.fromtimestamp(data["timestamp"], timezone.utc).astimezone()
    return datetime.fromtimestamp(data["timestamp"], _read_zone(zone if isinstance(zone, str) else zone[0]))


def _write_zone(zone: tzinfo | None, offset: timedelta | None) -> dict[str, Any]:
    if getattr(zone, "key", None) not in (None, "UTC"):
        return _build_envelope("zoneinfo.ZoneInfo", 1, zone.key)  # type: ignore[union-attr]
    if offset is None:
        raise TypeError("is a time zone without a name or a fixed offset")
    return _build_envelope(_FIXED_ZONE, 1, int(offset.total_seconds()) or "UTC")


def _write_datetime(value: datetime) -> Any:
    if value.utcoffset() is None:
        raise TypeError("is a datetime without a time zone")
    zone = _write_zone(value.tzinfo, value.utcoffset())
    stored_zone = _build_envelope("builtins.tuple", 1, [zone["__data__"], zone["__classname__"], 1, True])
    return _build_envelope("datetime.datetime", 2, {"timestamp": value.timestamp(), "tz": stored_zone})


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
    "airflow.sdk.execution_time.lazy_sequence.LazyXComSequence": list,
    "zoneinfo.ZoneInfo": _read_zone,
    "pendulum.tz.timezone.Timezone": _read_zone,
    _FIXED_ZONE: _read_zone,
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
    tzinfo: lambda value: _write_zone(value, value.utcoffset(None)),
    enum.Enum: lambda value: value.value,
}


class Instance(Dict[str, Any]):
    """The fields of a dataclass or model. It keeps its class if it is passed on with the same fields."""

    envelope: dict[str, Any]

    def __missing__(self, key: str) -> Any:
        # Programs for SDK 0.1 unpack the envelope themselves.
        return self.envelope[key]


class Items(List[Any]):
    """The items of a model that is a list. It keeps its class if it is passed on."""

    envelope: dict[str, Any]


class Opaque:
    """An object that only a Python task can read, such as a DataFrame.

    A program can ignore it, or pass it on. Any other use raises ``TypeError``.
    """

    __slots__ = ("_envelope",)

    def __init__(self, envelope: dict[str, Any]) -> None:
        self._envelope = envelope

    def __repr__(self) -> str:
        return f"<opaque {self._envelope['__classname__']}>"

    def _describe_problem(self) -> str:
        name = self._envelope["__classname__"]
        return f"A program can only pass on a {name}. Convert it to JSON types in the task that returns it."

    def _refuse(self, *arguments: Any) -> NoReturn:
        raise TypeError(self._describe_problem())

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(name if name.startswith("_") else self._describe_problem())

    __bool__ = __contains__ = __eq__ = __getitem__ = __iter__ = __len__ = __str__ = _refuse
    __hash__ = object.__hash__


def decode(envelope: dict[str, Any], data: Any) -> Any:
    """Return the object that an envelope represents, given its decoded data."""
    name = envelope["__classname__"]
    if name in _READERS and data is not None:
        return _READERS[name](data)
    if name.startswith(_NUMPY_SCALARS):
        return float(data) if name.startswith("numpy.float") else data
    if name.startswith(_OPAQUE_PREFIXES) or not isinstance(data, (dict, list)):
        return Opaque(envelope)
    record = Instance(data) if isinstance(data, dict) else Items(data)
    record.envelope = envelope
    return record


def encode(value: Any) -> Any:
    """Convert the outermost level of an object to JSON types. Unknown types are returned unchanged."""
    if isinstance(value, Opaque):
        return value._envelope
    if isinstance(value, Items):
        return {**value.envelope, "__data__": list(value)}
    if isinstance(value, Instance) and value.keys() == value.envelope["__data__"].keys():
        return {**value.envelope, "__data__": dict(value)}
    for kind, writer in _WRITERS.items():
        if isinstance(value, kind):
            return writer(value)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return value
