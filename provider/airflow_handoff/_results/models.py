"""Build the form for a result that is a Pydantic model, and apply corrections to it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from airflow.sdk import Param
from pydantic import BaseModel

from airflow_handoff._results import display, keys
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.forms.modelform import to_form_value
from airflow_handoff._results.values import to_jsonable
from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.fields.base import Path

#: The rows that are examined for a serializer.
_SAMPLE_ROWS = 20


def get_form_values(model: BaseModel) -> dict[str, Any]:
    """Return the JSON value of each field by key, even if a serializer omits it."""
    serialized = to_form_value(model)
    if not isinstance(serialized, dict):
        serialized = {}
    values = {}
    for key, name in keys.get_attributes_by_json_key(type(model)).items():
        if key in serialized:
            values[key] = serialized[key]
        else:
            values[key] = to_form_value(getattr(model, name))
    return values


def build_correction_params(model: BaseModel) -> dict[str, Param]:
    """Return a form field for each field of *model*, with its current value."""
    values = get_form_values(model)
    params = modelform.build_model_params(type(model), values, by_key=True)
    for key, schema in _infer_serializer_schemas([model]).items():
        params[key] = Param(values[key], description=params[key].description, **schema)
    return {key: param for key, param in params.items() if key in values}


def build_input_schemas(rows: Sequence[BaseModel]) -> dict[str, dict[str, Any]]:
    """Return the JSON Schema for a correction of each column that is not calculated."""
    params = build_correction_params(rows[0])
    schemas = {key: dict(param.schema) for key, param in params.items()}
    return schemas | _infer_serializer_schemas(rows[:_SAMPLE_ROWS])


def _infer_serializer_schemas(models: Sequence[BaseModel]) -> dict[str, dict[str, Any]]:
    """Describe the fields that a serializer writes in other terms, such as an amount in cents.

    Approvers see and correct the written value, so the annotation of such a field does not apply to it.
    """
    cls = type(models[0])
    instances = [model for model in models if type(model) is cls]
    rows = [get_form_values(model) for model in instances]
    schemas = {}
    for key, name in keys.get_attributes_by_json_key(cls).items():
        cells = [row[key] for row in rows]
        if any(isinstance(cell, dict | list) for cell in cells):
            continue
        pairs = zip(instances, cells, strict=True)
        if any(_is_changed_by_serializer(model, name, cell) for model, cell in pairs):
            schema = display.infer_column_schema(cells)
            if schema and None in cells:
                schema = modelform.make_nullable(schema)
            schemas[key] = schema
    return schemas


def _is_changed_by_serializer(model: BaseModel, name: str, serialized: Any) -> bool:
    def differs_from_serialized(value: object) -> bool:
        value_type = resolve_schema_type(display.infer_column_schema([value]))
        return not value_type.are_equal(to_jsonable(value), serialized)

    if not differs_from_serialized(getattr(model, name)):
        return False
    with suppress(ValueError):  # A serializer that only rounds writes the same value once it is read back.
        rebuilt_model = modelform.validate_as(type(model), _serialize_as_input(model))
        return differs_from_serialized(getattr(rebuilt_model, name))
    return False


def correct_model(
    model: BaseModel, changes: Mapping[str, Any], path: Path = (), rows: Mapping[str, Any] | None = None
) -> Any:
    """Return a model with corrections.

    :param changes: JSON values by key. Those that the model already has are ignored.
    :param rows: The corrected rows of a table as Python objects, under the key of their field.
    :raises ValueError: If the model does not accept them.
    """
    edited = _drop_unchanged(model, changes) if changes else {}
    if not edited and not rows:
        return model
    cls = type(model)
    arguments = {keys.get_input_key(cls, name): value for name, value in model}
    # Untouched fields bypass JSON if they can, because it loses secrets and the types of untyped values.
    if not _rebuilds_unchanged(model, arguments):
        arguments = _serialize_as_input(model)
        rows = to_form_value(rows)
    new_arguments = keys.rename_to_input_keys(cls, {**edited, **(rows or {})})
    return modelform.validate_as(cls, arguments | new_arguments, path)


def _drop_unchanged(model: BaseModel, changes: Mapping[str, Any]) -> dict[str, Any]:
    current_values = get_form_values(model)
    with_computed = to_jsonable(model)  # The forms of 0.2 included nested computed fields.
    edited = dict(changes)
    for key, current_value in current_values.items():
        if key in edited and edited[key] in (current_value, with_computed.get(key, current_value)):
            del edited[key]
    return edited


def _rebuilds_unchanged(model: BaseModel, arguments: Mapping[str, Any]) -> bool:
    """Return whether a model's validators leave its own Python values as they are."""
    expected = to_jsonable(model, round_trip=True)
    try:
        return bool(to_jsonable(modelform.validate_as(type(model), arguments), round_trip=True) == expected)
    except Exception:  # A validator may expect only the JSON form.
        return False


def _serialize_as_input(model: BaseModel) -> Any:
    """Return the data from which a task builds the model when it reads the XCom."""
    return keys.rename_to_input_keys(type(model), to_form_value(model))
