"""Describe the result of ``@task.approval`` for display."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any

from pydantic import BaseModel, RootModel

from airflow_handoff._results import keys, masking
from airflow_handoff._results.values import is_frame, to_builtin_class, to_json
from airflow_handoff.hitl.fields.registry import column_type
from airflow_handoff.hitl.fields.rendering import fits_control
from airflow_handoff.hitl.fields.temporal import ZONED
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.result import ENGLISH, rendered
from airflow_handoff.hitl.question import field_name
from airflow_handoff.hitl.state import AttachedFields, ShownResult, ShownTable

#: The name of the single field that edits a result as a whole.
VALUE_FIELD = "value"
_COLLECTIONS = (list, tuple, set, frozenset)


def shown(
    result: Any,
    fields: Sequence[str] = (),
    *,
    is_private: bool,
    markdown: bool,
    table: ShownTable | None = None,
    not_secret: Collection[str] = (),
    attached: AttachedFields | None = None,
) -> ShownResult:
    """Return the result as approvers see it, with secrets masked.

    :param fields: The form fields that correct it.
    :param table: Its table, whose rows are stored separately.
    :param attached: The fields that are in a file instead.
    """
    without_value = ShownResult(
        is_private=is_private, table=table, not_secret=tuple(not_secret), attached=attached
    )
    if table is not None and table.field is None:
        return without_value.model_copy(update={"value": "{}"})
    if markdown and isinstance(result, str):
        text = None
        if len(result) <= MAX_CHARS:
            text = json.dumps(masking.masked(result), ensure_ascii=False)
        return without_value.model_copy(update={"value": text, "edited": tuple(fields), "markdown": True})
    if fields and not is_edited_by_field(result, fields):
        result = {VALUE_FIELD: result}
    table_field = table.field if table else None
    json_result = json_without(result, table_field)
    if attached:
        json_result |= attached.placeholders
    editable = json_without(result, table_field, round_trip=True) if fields else {}
    edited = tuple(key for key in editable if field_name(key) in fields)
    in_form = tuple(
        key for key in edited if editable[key] == json_result[key] and fits_control(json_result[key])
    )
    without_value = without_value.model_copy(update={"edited": edited, "in_form": in_form})
    # Check the size first, because masking a huge result is slow.
    if len(json.dumps(json_result, ensure_ascii=False)) > 10 * MAX_CHARS:
        return without_value
    value = json.dumps(masking.masked(json_result, not_secret), ensure_ascii=False)
    types = _record_schema([result], table_field) if table_field else schema([result])
    with_value = without_value.model_copy(update={"value": value, "types": json.dumps(types)})
    if len(rendered(with_value, ENGLISH)) > MAX_CHARS:
        return without_value
    return with_value


def is_edited_by_field(value: object, names: Collection[str] | None) -> bool:
    """Return whether each key is a field. A dataclass is one field, unless ``edit`` names its attributes."""
    if isinstance(value, BaseModel):
        return True
    fields = keys.fields_of(value) if keys.is_record(value) else {}
    if dataclasses.is_dataclass(value) and VALUE_FIELD not in fields:
        return names is not None and VALUE_FIELD not in names
    return bool(fields)


def json_without(result: Any, field: str | None, *, round_trip: bool = False) -> Any:
    """Return a result as JSON values, without the *field* that has its table."""
    if field is None:
        return to_json(result, round_trip=round_trip)
    if isinstance(result, BaseModel):
        fields = to_json(result, round_trip=round_trip)
        return {key: value for key, value in fields.items() if key != field}
    others = {key: value for key, value in keys.fields_of(result).items() if key != field}
    return to_json(others, round_trip=round_trip)


def in_order_of(shown_result: ShownResult, earlier_result: ShownResult) -> ShownResult:
    """Restore the order of fields and columns, which PostgreSQL does not keep in an XCom."""
    if shown_result.value is None or earlier_result.value is None:
        return shown_result
    value = _ordered(json.loads(shown_result.value), json.loads(earlier_result.value))
    types = _ordered(json.loads(shown_result.types), json.loads(earlier_result.types))
    texts = {"value": json.dumps(value, ensure_ascii=False), "types": json.dumps(types, ensure_ascii=False)}
    return shown_result.model_copy(update=texts)


def _ordered(value: object, template: object) -> object:
    if isinstance(value, dict) and isinstance(template, dict):
        return {key: _ordered(value[key], template.get(key)) for key in {**template, **value} if key in value}
    if isinstance(value, list) and isinstance(template, list) and template:
        return [_ordered(item, template[0]) for item in value]
    return value


def schema(values: Sequence[Any]) -> dict[str, Any]:
    """Return the labels and formats that JSON loses, for the values at one position such as a column."""
    classes = set(map(type, values)) - {type(None)}
    if not classes:
        return {}
    if any(issubclass(cls, RootModel) for cls in classes):
        return schema([value.root if isinstance(value, RootModel) else value for value in values])
    non_null = [value for value in values if value is not None]
    if all(map(is_frame, non_null)):
        from airflow_handoff._results.frame_columns import list_shown_rows  # It imports pandas.

        return schema([list_shown_rows(frame) for frame in non_null])
    if all(issubclass(cls, _COLLECTIONS) for cls in classes):
        return {"type": "array", "items": schema([item for value in non_null for item in value])}
    if all(issubclass(cls, BaseModel | Mapping) or dataclasses.is_dataclass(cls) for cls in classes):
        return _record_schema(non_null)
    types = {column_type(cls) for cls in classes - {int, float}}
    common_type = types.pop() if len(types) == 1 else None
    return common_type.schema if common_type and common_type.format else {}


def _record_schema(records: Sequence[Any], omitted: str | None = None) -> dict[str, Any]:
    columns: dict[str, list[Any]] = {}
    for record in records:
        for key, item in keys.fields_of(record).items():
            columns.setdefault(str(key), []).append(item)
    labels = labels_of(records)
    properties = {
        key: schema(items) | labels.get(key, {}) for key, items in columns.items() if key != omitted
    }
    return {"type": "object", "properties": properties}


def column_schema(cells: Sequence[Any]) -> dict[str, Any]:
    """Like :func:`schema`, but also name the types that JSON keeps, by which a table is filtered."""
    if formatted := schema(cells):
        return formatted
    types = {column_type(to_builtin_class(cls)) for cls in set(map(type, cells)) - {type(None)}}
    if types == {column_type(int), column_type(float)}:
        types = {column_type(float)}
    common_type = types.pop() if len(types) == 1 else None
    return common_type.schema if common_type else {}


def zone_of(cells: Sequence[Any]) -> dict[str, bool]:
    """Return the keyword that says whether a column of date-times has a time zone, if all of them agree."""
    non_null = [cell for cell in cells if cell is not None]
    if not all(isinstance(cell, datetime) for cell in non_null):
        return {}
    zoned = {cell.tzinfo is not None for cell in non_null}
    return {ZONED: zoned.pop()} if len(zoned) == 1 else {}


def labels_of(records: Sequence[Any]) -> dict[str, dict[str, Any]]:
    """Return the title of each field of the models among *records*, and mark the computed ones."""
    labels: dict[str, dict[str, Any]] = {}
    for model in dict.fromkeys(map(type, records)):
        if not issubclass(model, BaseModel):
            continue
        for key, name in keys.attributes(model).items():
            labels.setdefault(key, {"title": _title(model.model_fields[name].title, key)})
        for key, name in keys.computed_attributes(model).items():
            title = _title(model.model_computed_fields[name].title, key)
            labels.setdefault(key, {"title": title, "readOnly": True})
    return labels


def _title(declared: str | None, key: str) -> str:
    return declared or key.title().replace("_", " ")  # As in the form's schema.
