"""Read serialized values without importing Airflow.

Airflow's two serializers wrap a value in an *envelope*, such as ``{"__type": ..., "__var": ...}``.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any


def strip_envelopes(value: Any) -> Any:
    """Strip the envelopes of Airflow's two serializers.

    Datetimes become RFC 3339 strings. Decimals become numbers, unless that would round them.
    """
    if value is None or isinstance(value, (str, int, float)):  # The check for Mapping is slow.
        return value
    if isinstance(value, (list, tuple)):
        return [strip_envelopes(item) for item in value]
    if not isinstance(value, Mapping):
        return value
    for type_key, data_key in (("__type", "__var"), ("__classname__", "__data__")):
        if type_key in value and data_key in value:
            inner = strip_envelopes(value[data_key])
            seconds = inner.get("timestamp") if isinstance(inner, Mapping) else inner
            if str(value[type_key]).lower().endswith("datetime") and isinstance(seconds, (int, float)):
                return datetime.fromtimestamp(seconds, UTC).isoformat()
            if value[type_key] == "decimal.Decimal" and isinstance(inner, str):
                return _parse_number_if_exact(inner)
            return inner
    return {key: strip_envelopes(item) for key, item in value.items()}


def _parse_number_if_exact(digits: str) -> int | float | str:
    with suppress(ArithmeticError, ValueError):
        if digits.removeprefix("-").isdecimal():
            return int(digits)
        number = float(digits)
        if math.isfinite(number) and Decimal(repr(number)) == Decimal(digits):
            return number
    return digits


def unwrap_mapping(value: Any) -> dict[str, Any]:
    """Return the mapping inside an envelope, if there is one, without copying it.

    :raises ValueError: If it is not a mapping.
    """
    while isinstance(value, Mapping) and "__var" in value:
        value = value["__var"]
    if not isinstance(value, dict):
        raise ValueError(f"expected a mapping, got {type(value).__name__}")
    return value


def list_serialized_tasks(serialized_dag: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the tasks of a serialized Dag."""
    return [unwrap_mapping(task) for task in serialized_dag.get("tasks") or ()]


def find_answer_event(next_kwargs: object) -> Mapping[str, Any] | None:
    """Return the event in resume kwargs, if it has an answer or the defaults of a request."""
    kwargs = strip_envelopes(next_kwargs)
    event = kwargs.get("event") if isinstance(kwargs, Mapping) else None
    return event if isinstance(event, Mapping) and "chosen_options" in event else None
