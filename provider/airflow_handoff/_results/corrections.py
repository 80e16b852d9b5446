"""Turn the result of ``@task.approval(edit=...)`` into a form, and apply the reviewer's corrections."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence
from typing import Any

from airflow.sdk import Param
from pydantic import BaseModel, ValidationError

from airflow_handoff._results import display, keys, models
from airflow_handoff._results.display import VALUE_FIELD
from airflow_handoff._results.forms import modelform
from airflow_handoff._results.forms.modelform import to_form_value
from airflow_handoff._results.shapes import Shape, get_members
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields import FieldType
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.presentation.text import humanize_name
from airflow_handoff.hitl.question import to_field_name
from airflow_handoff.hitl.uploads import is_upload

_NANOSECONDS = re.compile(r"(\d{4}-\d\d-\d\d.)?\d\d:\d\d:\d\d\.\d{6,20}[1-9]")


def build_correction_params(value: Any, edit: Any, hint: Any = None) -> dict[str, Param]:
    """Return the form in which a reviewer corrects *value*.

    :param value: A Pydantic model or a mapping with string keys gets one field per key. Anything else gets a
        single field named ``value``.
    :param edit: ``True`` for all fields, or the names of the editable fields.
    :param hint: The return annotation of the function.
    :raises InvalidQuestion: If the value is not JSON serializable or a named field does not exist.
    """
    names = None
    if isinstance(edit, str):
        names = [keys.resolve_key(value, edit)]
    elif edit is not True:
        names = [keys.resolve_key(value, name) for name in edit]
    if isinstance(value, BaseModel) and not is_upload(value):
        params = models.build_correction_params(value)
        available = list(params)
    else:
        result_shape = Shape([value], hint)
        shapes = {VALUE_FIELD: result_shape}
        if display.has_form_field_per_key(value, names):
            shapes = result_shape.members
        params = {key: _build_param(shape) for key, shape in shapes.items() if names is None or key in names}
        available = list(shapes)
    if unknown := [name for name in names or () if name not in available]:
        raise InvalidQuestion(f'"edit" names {unknown!r}, but the result has only {available!r}.')
    for key, param in params.items():
        if to_field_name(key) != key:
            param.schema = {"title": humanize_name(key), **param.schema}
    return {to_field_name(key): params[key] for key in names or params}


def _build_param(shape: Shape) -> Param:
    return Param(to_form_value(shape.values[0]), **_build_inline_schema(shape))


def _build_inline_schema(shape: Shape) -> dict[str, Any]:
    definitions: dict[str, Any] = {}
    schema = modelform.inline_references(shape.build_schema(definitions), definitions)
    schema.pop("default", None)
    return schema


def build_member_schemas(rows: Shape) -> dict[str, dict[str, Any]]:
    """Return the JSON Schema for a correction of each column of dictionaries or dataclasses."""
    schemas = {}
    for name, column in rows.members.items():
        if column.values:
            schemas[name] = _build_inline_schema(column)
            # Nothing tells the type of a column that is empty and has no annotation.
            if not schemas[name] and not column.non_null_values:
                schemas[name] = {"type": ["string", "null"]}
    return schemas


def list_editable_keys(value: object) -> list[str]:
    """Return the fields of a model, dataclass or mapping that are not calculated."""
    if isinstance(value, BaseModel):
        return list(keys.get_attributes_by_json_key(type(value)))
    return list(get_members(value))


def select_entered_values(value: Any, form: Mapping[str, Any], fields: Sequence[str]) -> dict[str, Any]:
    """Return the values of those form *fields* that correct *value*, by their key in it."""
    key_by_field_name = {to_field_name(key): key for key in list_editable_keys(value)}
    if display.has_form_field_per_key(value, fields):
        return {
            key_by_field_name[name]: form[name]
            for name in fields
            if name in form and name in key_by_field_name
        }
    if VALUE_FIELD in fields and VALUE_FIELD in form:
        return {VALUE_FIELD: form[VALUE_FIELD]}
    return {}


def apply_corrections(
    value: Any,
    form: Mapping[str, Any],
    fields: Sequence[str],
    hint: Any = None,
    rows: Mapping[str, Any] | None = None,
) -> Any:
    """Apply the reviewer's corrections to *value*. Without any, it is returned as it is.

    :param fields: The form fields that edit the value. Other fields are ignored.
    :param rows: The corrected rows of a table, under the key of its field.
    :raises ValueError: If a correction is not valid for its type.
    """
    changes = select_entered_values(value, form, fields)
    shape = Shape([value], hint)
    if display.has_form_field_per_key(value, fields):
        return correct_record(shape, value, changes, rows)
    if not changes:
        return value
    return shape.restore_type(changes[VALUE_FIELD], value, (VALUE_FIELD,))


def correct_record(
    shape: Shape, record: Any, changes: Mapping[str, Any], rows: Mapping[str, Any] | None = None
) -> Any:
    """Apply JSON values to a model, a dataclass or a mapping.

    :param shape: The position of *record*, which has the types of its fields.
    """
    if isinstance(record, BaseModel):
        return models.correct_model(record, changes, rows=rows)
    current_values = get_members(record)
    updates = dict(rows or {})
    for key, new in changes.items():
        restored = shape.members.get(key, Shape(values=[])).restore_type(new, current_values.get(key), (key,))
        if restored is not current_values.get(key):
            updates[key] = restored
    if not updates:
        return record
    if isinstance(record, Mapping):
        return {**record, **updates}
    try:
        return dataclasses.replace(record, **updates)
    except ValidationError as error:
        raise ValueError(modelform.describe_errors(error)) from None
    except TypeError as error:
        raise ValueError(f"invalid {type(record).__name__}: {error}.") from None


def get_form_values(value: Any, fields: Sequence[str], table_field: str | None) -> dict[str, Any]:
    """Return the JSON values that the form *fields* would start with, by key."""
    if isinstance(value, BaseModel):
        return models.get_form_values(value)
    if display.has_form_field_per_key(value, fields):
        values: dict[str, Any] = display.to_jsonable_without(value, table_field, round_trip=True)
        return values
    return {VALUE_FIELD: to_form_value(value)}


def is_lost(value_type: FieldType, old: object, new: object, released: object) -> bool:
    """Return whether a correction from *old* to *new* has had no effect. All three are JSON values."""
    return (
        value_type.are_equal(released, old)
        and not value_type.are_equal(new, old)
        and _sort_lists(new) != _sort_lists(old)
    )


def is_rounded(new: object, released: object) -> bool:
    """Return whether a correction has more digits than a float or a time can hold. Both are JSON values."""
    if isinstance(new, int) and isinstance(released, float):
        return float(new) != new
    return isinstance(new, str) and bool(_NANOSECONDS.match(new)) and new != released


def list_opaque_keys(value: object) -> list[str]:
    """Return the fields of a mapping or a dataclass that no form can edit, such as a DataFrame."""
    opaque = []
    for key, item in get_members(value).items():
        try:
            to_form_value(item)
        except InvalidQuestion:
            opaque.append(key)
    return opaque


def _sort_lists(value: object) -> object:
    """Sort lists, because the order of a set differs between processes."""
    if isinstance(value, dict):
        return {key: _sort_lists(item) for key, item in value.items()}
    if isinstance(value, list):
        return sorted(map(_sort_lists, value), key=dump_sorted_json)
    return value
