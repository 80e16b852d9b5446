"""Converts values to the types that a function's annotations specify."""

from __future__ import annotations

import datetime
import decimal
import enum
import pathlib
import typing
import uuid

Any = typing.Any


def convert(value: Any, hint: Any) -> Any:
    """Convert ``value`` to the type ``hint``.

    This supports the JSON types, ``Optional``, ``Union``, ``Literal``, lists, tuples, sets, mappings,
    datetimes, dates, times, timedeltas (seconds or ISO 8601), ``Decimal``, ``UUID``, ``Path``, enums,
    dataclasses and typed dicts. Any other annotation leaves the value unchanged.

    :raises TypeError: if the value has the wrong type.
    :raises ValueError: if it has the right type but cannot be parsed.
    """
    if hint is Any or isinstance(hint, (str, typing.TypeVar)):
        return value
    origin = getattr(hint, "__origin__", None)
    if origin is not None or type(hint).__name__ == "UnionType":
        return _convert_generic(value, hint, origin)
    if hint is None or hint is type(None):
        return _check_type(value, type(None))
    if not isinstance(hint, type):
        return value
    if hint is bool or hint is str:
        return _check_type(value, hint)
    if hint is int or hint is float:
        return _convert_number(value, hint)
    reader = _READERS.get(hint)
    if reader is not None:
        loses_time = hint is datetime.date and isinstance(value, datetime.datetime)
        return value if isinstance(value, hint) and not loses_time else reader(value)
    return _convert_class(value, hint)


def _convert_field(name: str, value: Any, hint: Any) -> Any:
    try:
        return convert(value, hint)
    except TypeError as error:
        raise TypeError(f"{name}: {error}") from error
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from error


def _check_type(value: Any, kind: type) -> Any:
    if kind is list and isinstance(value, (tuple, set, frozenset)):
        return list(value)
    if not isinstance(value, kind):
        raise TypeError(f"expected {kind.__name__}, got {type(value).__name__} {value!r}")
    return value


def _convert_number(value: Any, kind: type) -> Any:
    if isinstance(value, bool) or not isinstance(value, (int, float, decimal.Decimal)):
        raise TypeError(f"expected {kind.__name__}, got {type(value).__name__} {value!r}")
    if kind is int and value != int(value):
        raise TypeError(f"expected int, got {type(value).__name__} {value!r}")
    return kind(value)


def _parse_timestamp(value: Any) -> datetime.datetime:
    text = _check_type(value, str)
    # Before Python 3.11, fromisoformat does not accept "Z".
    return datetime.datetime.fromisoformat(text[:-1] + "+00:00" if text.endswith("Z") else text)


def _parse_duration(value: Any) -> datetime.timedelta:
    if not isinstance(value, str):
        return datetime.timedelta(seconds=_convert_number(value, float))
    import re

    part = r"(?:(-?[\d.]+(?:e[+-]?\d+)?)%s)?"
    day_parts = f"{part % 'Y'}{part % 'W'}{part % 'D'}"
    match = re.fullmatch(f"-?P{day_parts}(?:T{part % 'H'}{part % 'M'}{part % 'S'})?", value)
    if match is None or not any(match.groups()):
        raise ValueError(f"expected a duration such as PT90S, got {value!r}")
    years, weeks, days, hours, minutes, seconds = (float(group or 0) for group in match.groups())
    length = datetime.timedelta(365 * years + days, seconds, 0, 0, minutes, hours, weeks)  # As in Pydantic.
    return -length if value.startswith("-") else length


def _parse_decimal(value: Any) -> decimal.Decimal:
    try:
        return decimal.Decimal(str(value))
    except decimal.InvalidOperation as error:
        raise ValueError(f"expected a decimal number, got {value!r}") from error


_READERS: dict[type, typing.Callable[[Any], Any]] = {
    datetime.datetime: _parse_timestamp,
    datetime.date: lambda value: datetime.date.fromisoformat(_check_type(value, str)),
    datetime.time: lambda value: datetime.time.fromisoformat(_check_type(value, str)),
    datetime.timedelta: _parse_duration,
    decimal.Decimal: _parse_decimal,
    uuid.UUID: lambda value: uuid.UUID(_check_type(value, str)),
    pathlib.Path: lambda value: pathlib.Path(_check_type(value, str)),
    list: lambda value: _check_type(value, list),
    dict: lambda value: _check_type(value, dict),
    tuple: lambda value: tuple(_check_type(value, list)),
    set: lambda value: set(_check_type(value, list)),
}


def _convert_generic(value: Any, hint: Any, origin: Any) -> Any:
    arguments = getattr(hint, "__args__", ())
    if origin is typing.Union or origin is None:
        return _convert_union(value, arguments)
    if origin is typing.Literal:
        if value not in arguments:
            raise ValueError(f"expected one of {list(arguments)}, got {value!r}")
        return value
    arguments = [argument for argument in arguments if not isinstance(argument, typing.TypeVar)]
    if origin is tuple:
        return _convert_tuple(_check_type(value, list), arguments)
    if isinstance(origin, type) and issubclass(origin, typing.Mapping):
        item = arguments[1] if len(arguments) > 1 else Any
        return {key: convert(element, item) for key, element in _check_type(value, dict).items()}
    if isinstance(origin, type) and issubclass(origin, typing.Iterable):
        items = [convert(element, arguments[0] if arguments else Any) for element in _check_type(value, list)]
        return origin(items) if origin in (set, frozenset) else items
    return value


def _convert_union(value: Any, options: typing.Sequence[Any]) -> Any:
    if value is None and type(None) in options:
        return None
    problems = []
    for option in options:
        if option is type(None):
            continue
        try:
            return convert(value, option)
        except (TypeError, ValueError) as error:
            problems.append(str(error))
    raise TypeError("; ".join(problems) or f"expected None, got {value!r}")


def _convert_tuple(value: list[Any], arguments: typing.Sequence[Any]) -> tuple[Any, ...]:
    if not arguments:
        return tuple(value)
    if len(arguments) == 2 and arguments[1] is Ellipsis:
        return tuple(convert(item, arguments[0]) for item in value)
    if len(arguments) != len(value):
        raise TypeError(f"expected {len(arguments)} items, got {len(value)}")
    return tuple(convert(item, hint) for item, hint in zip(value, arguments))


def _convert_class(value: Any, hint: type) -> Any:
    if issubclass(hint, enum.Enum):
        return hint(value)
    fields = getattr(hint, "__dataclass_fields__", None)
    if fields is not None and isinstance(value, dict):
        hints = typing.get_type_hints(hint)
        unknown = sorted(set(value) - set(fields))
        if unknown:
            raise TypeError(f"{hint.__name__} has no field {unknown[0]!r}")
        return hint(**{key: _convert_field(key, item, hints[key]) for key, item in value.items()})
    if hasattr(hint, "__total__") and isinstance(value, dict):
        hints = typing.get_type_hints(hint)
        return {key: _convert_field(key, item, hints.get(key, Any)) for key, item in value.items()}
    return value
