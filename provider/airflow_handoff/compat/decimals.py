"""Store decimals in XComs with all of their digits.

Airflow's serializer converts a ``Decimal`` to a float, but its deserializer also reads a string. The language
SDKs write that form too.
"""

from __future__ import annotations

import copy
import dataclasses
import sys
from decimal import Decimal
from typing import Any


class _ExactDecimal:
    """Serializes as a ``Decimal`` whose data is a string. Airflow selects the class by its name."""

    __module__ = "decimal"
    __qualname__ = "Decimal"
    __version__ = 1

    def __init__(self, number: Decimal) -> None:
        self.number = number

    def serialize(self) -> str:
        """Return the data of the XCom envelope."""
        return str(self.number)

    __str__ = __repr__ = serialize

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the decimal, for custom XCom backends."""
        return self.number.__reduce__()

    def __deepcopy__(self, _memo: object) -> _ExactDecimal:
        """Survive ``dataclasses.asdict``, which would otherwise use :meth:`__reduce__`."""
        return self


# Airflow's ``qualname`` reads ``__name__``.
_ExactDecimal.__name__ = "Decimal"


def preserve_digits(value: Any) -> Any:
    """Prepare a value for an XCom. Pydantic models already keep their digits."""
    if isinstance(value, Decimal):
        loses_digits = value.is_finite() and not _survives_serialization(value)
        return _ExactDecimal(value) if loses_digits else value
    if isinstance(value, dict):
        items = {key: preserve_digits(item) for key, item in value.items()}
        is_changed = any(items[key] is not value[key] for key in items)
        return items if is_changed else value
    if isinstance(value, list | tuple | set | frozenset):
        new_items = [preserve_digits(item) for item in value]
        if all(new is old for new, old in zip(new_items, value, strict=True)):
            return value
        builtin_class = next(cls for cls in (list, tuple, set, frozenset) if isinstance(value, cls))
        return builtin_class(new_items)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = copy.copy(value)
        for field in dataclasses.fields(value):
            object.__setattr__(value, field.name, preserve_digits(getattr(value, field.name)))
    return value


def _survives_serialization(number: Decimal) -> bool:
    is_whole = int(number.as_tuple().exponent) >= 0
    if is_whole:
        return number.adjusted() < 18  # Larger integers do not fit in the task SDK's messages.
    if len(number.as_tuple().digits) > sys.float_info.dig:
        return False  # MySQL can change the last digit of such a float.
    return str(float(number)) == str(number)
