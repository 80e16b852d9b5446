"""Prepare a result for an XCom, so that the task which reads it gets the same values.

Most values need nothing. Airflow's serializer rounds decimals, ignores the aliases of a model, passes the
calculated fields of a dataclass to its constructor, and does not know some of pandas' classes.
"""

from __future__ import annotations

import copy
import dataclasses
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pendulum
from pydantic import BaseModel, ValidationError

from airflow_handoff._results import keys
from airflow_handoff._results.values import is_frame
from airflow_handoff.compat import decimals, envelopes

_UNCHANGED_TYPES = frozenset({str, int, float, bool, type(None), date})
_COLLECTIONS = (list, tuple, set, frozenset)
#: The version of Airflow's serializer for Pydantic models.
_MODEL_VERSION = 1


def prepare_for_xcom(value: Any, *, is_in_dataclass: bool = False) -> Any:
    """Return what to push instead of *value*. Parts that need no change are not copied."""
    if type(value) in _UNCHANGED_TYPES:
        return value
    if isinstance(value, Decimal):
        return decimals.preserve_digits(value)
    if isinstance(value, dict):
        return _encode_dictionary(value, is_in_dataclass=is_in_dataclass)
    if isinstance(value, _COLLECTIONS):
        items = [prepare_for_xcom(item, is_in_dataclass=is_in_dataclass) for item in value]
        if all(new is old for new, old in zip(items, value, strict=True)):
            return value
        builtin_class = next(cls for cls in _COLLECTIONS if isinstance(value, cls))
        return builtin_class(items)
    if isinstance(value, BaseModel):
        return _encode_model(value)
    if isinstance(value, datetime):
        return _encode_datetime(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return _encode_dataclass(value, is_nested=is_in_dataclass)
    return envelopes.make_frame_serializable(value) if is_frame(value) else value


def _encode_dictionary(value: dict[Any, Any], *, is_in_dataclass: bool) -> dict[Any, Any]:
    replacements = {}
    for key, item in value.items():
        if type(item) in _UNCHANGED_TYPES:
            continue
        encoded = prepare_for_xcom(item, is_in_dataclass=is_in_dataclass)
        if encoded is not item:
            replacements[key] = encoded
    return {**value, **replacements} if replacements else value


def _encode_model(model: BaseModel) -> Any:
    """Write a model under the keys that it accepts, but only if Airflow's own form would lose something."""
    cls = type(model)
    if keys.accepts_own_output(cls):
        return model
    input_data = keys.rename_to_input_keys(cls, model.model_dump(mode="json", by_alias=True, round_trip=True))
    intended_model = _try_validate(cls, input_data)
    if intended_model is None or _try_validate(cls, model.model_dump(mode="json")) == intended_model:
        return model
    return encode_model_as(model, input_data)


def encode_model_as(model: BaseModel, input_data: object) -> Any:
    """Return what to push so that the task which reads it builds the model from *input_data*."""
    return envelopes.create_stand_in(model, input_data, _MODEL_VERSION)


def _try_validate(cls: type[BaseModel], data: object) -> BaseModel | None:
    try:
        return cls.model_validate(data)
    except ValidationError:
        return None


def _encode_dataclass(record: Any, *, is_nested: bool) -> Any:
    fields = dataclasses.fields(record)
    prepared = copy.copy(record)
    for field in fields:
        value = prepare_for_xcom(getattr(record, field.name), is_in_dataclass=True)
        object.__setattr__(prepared, field.name, value)  # The dataclass may be frozen.
    # Airflow turns a nested dataclass into a dictionary, so its constructor is never called.
    if is_nested or hasattr(record, "serialize") or all(field.init for field in fields):
        return prepared
    data = dataclasses.asdict(prepared)
    arguments = {field.name: data[field.name] for field in fields if field.init}
    return envelopes.create_stand_in(record, arguments, getattr(record, "__version__", 0))


def _encode_datetime(timestamp: datetime) -> datetime:
    if hasattr(timestamp, "to_pydatetime"):  # A Timestamp of pandas, or NaT.
        if timestamp != timestamp:  # Only NaT differs from itself.
            return timestamp
        timestamp = timestamp.to_pydatetime(warn=False)
    zone = timestamp.tzinfo
    if zone is None or zone is UTC or any(hasattr(zone, name) for name in ("key", "name", "zone")):
        return timestamp
    # Airflow 3.1 stores only time zones that have a name, and those of Pendulum.
    offset = timestamp.utcoffset()
    if offset is None:
        return timestamp
    return timestamp.replace(tzinfo=pendulum.FixedTimezone(int(offset.total_seconds())))
