"""Describe the result of ``@task.approval`` for display."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any

from pydantic import BaseModel, RootModel

from airflow_handoff._results import keys
from airflow_handoff._results.values import is_frame, to_builtin_class, to_jsonable
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields import resolve_schema_type
from airflow_handoff.hitl.fields.registry import find_column_type
from airflow_handoff.hitl.fields.rendering import Layout, fits_control
from airflow_handoff.hitl.fields.temporal import ZONED
from airflow_handoff.hitl.masking import mask_passwords
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.result import ENGLISH, render_result
from airflow_handoff.hitl.question import to_field_name
from airflow_handoff.hitl.shown_masks import ShownMasks
from airflow_handoff.hitl.state import AttachedFields, ShownResult, ShownTable
from airflow_handoff.hitl.uploads import is_upload

#: The name of the single field that edits a result as a whole.
VALUE_FIELD = "value"
_COLLECTIONS = (list, tuple, set, frozenset)


def build_shown_result(
    result: Any,
    fields: Mapping[str, Mapping[str, Any]],
    *,
    is_private: bool,
    markdown: bool,
    table: ShownTable | None = None,
    not_secret: Collection[str] = (),
    attached: AttachedFields | None = None,
    shown_masks: ShownMasks | None = None,
) -> ShownResult:
    """Return the result as approvers see it, with secrets masked.

    :param fields: The schema of each form field that corrects it.
    :param table: Its table, whose rows are stored separately.
    :param attached: The fields that are in a file instead.
    :param shown_masks: What an earlier process has masked in it.
    """

    def dump_with_masks(value: Any) -> str:
        masked = secrets.redact_in_task(value, not_secret)
        return json.dumps(shown_masks.mask_value(masked) if shown_masks else masked, ensure_ascii=False)

    without_value = ShownResult(
        is_private=is_private, table=table, not_secret=tuple(not_secret), attached=attached
    )
    if table is not None and table.field is None:
        return without_value.model_copy(update={"value": "{}"})
    if markdown and isinstance(result, str):
        text = None
        if len(result) <= MAX_CHARS:
            text = dump_with_masks(result)
        return without_value.model_copy(update={"value": text, "edited": tuple(fields), "markdown": True})
    if fields and not has_form_field_per_key(result, fields):
        result = {VALUE_FIELD: result}
    table_field = table.field if table else None
    json_result = to_jsonable_without(result, table_field)
    if attached:
        json_result |= attached.placeholders
    editable = to_jsonable_without(result, table_field, round_trip=True) if fields else {}
    edited = tuple(key for key in editable if to_field_name(key) in fields)
    in_form = tuple(
        key
        for key in edited
        if editable[key] == json_result[key]
        and fits_control(json_result[key], resolve_schema_type(fields[to_field_name(key)]))
    )
    without_value = without_value.model_copy(update={"edited": edited, "in_form": in_form})
    # Check the size first, because masking a huge result is slow.
    if len(json.dumps(json_result, ensure_ascii=False)) > 10 * MAX_CHARS:
        return without_value
    for key in edited:
        json_result[key] = mask_passwords(json_result[key], fields[to_field_name(key)])
    types = _infer_record_schema([result], table_field) if table_field else infer_schema([result])
    value = dump_with_masks(mask_passwords(json_result, types))
    with_value = without_value.model_copy(update={"value": value, "types": json.dumps(types)})
    if len(render_result(with_value, ENGLISH, layout=Layout.EXACT)) > MAX_CHARS:
        return without_value
    return with_value


def recover_masks(result: Any, fields: Collection[str], shown_result: ShownResult) -> ShownMasks:
    """Return what the process that ran the function has masked in its result, apart from the table."""
    if fields and not shown_result.markdown and not has_form_field_per_key(result, fields):
        result = {VALUE_FIELD: result}
    json_result = to_jsonable_without(result, shown_result.table.field if shown_result.table else None)
    shown_value = json.loads(shown_result.proposed_value or shown_result.value or "null")
    return ShownMasks(secrets.redact_in_task(json_result, shown_result.not_secret), shown_value)


def has_form_field_per_key(value: object, names: Collection[str] | None) -> bool:
    """Return whether each key is a field. A dataclass is one field, unless ``edit`` names its attributes."""
    if is_upload(value):
        return False
    if isinstance(value, BaseModel):
        return True
    fields = keys.get_field_values(value) if keys.has_named_fields(value) else {}
    if dataclasses.is_dataclass(value) and VALUE_FIELD not in fields:
        return names is not None and VALUE_FIELD not in names
    return bool(fields)


def to_jsonable_without(result: Any, field: str | None, *, round_trip: bool = False) -> Any:
    """Return a result as JSON values, without the *field* that has its table."""
    if field is None:
        return to_jsonable(result, round_trip=round_trip)
    if isinstance(result, BaseModel):
        fields = to_jsonable(result, round_trip=round_trip)
        return {key: value for key, value in fields.items() if key != field}
    others = {key: value for key, value in keys.get_field_values(result).items() if key != field}
    return to_jsonable(others, round_trip=round_trip)


def restore_field_order(shown_result: ShownResult, earlier_result: ShownResult) -> ShownResult:
    """Restore the order of fields and columns, which PostgreSQL does not keep in an XCom."""
    if shown_result.value is None or earlier_result.value is None:
        return shown_result
    value = _copy_key_order(json.loads(shown_result.value), json.loads(earlier_result.value))
    types = _copy_key_order(json.loads(shown_result.types), json.loads(earlier_result.types))
    texts = {"value": json.dumps(value, ensure_ascii=False), "types": json.dumps(types, ensure_ascii=False)}
    return shown_result.model_copy(update=texts)


def _copy_key_order(value: object, template: object) -> object:
    if isinstance(value, dict) and isinstance(template, dict):
        return {
            key: _copy_key_order(value[key], template.get(key))
            for key in {**template, **value}
            if key in value
        }
    if isinstance(value, list) and isinstance(template, list) and template:
        return [_copy_key_order(item, template[0]) for item in value]
    return value


def infer_schema(values: Sequence[Any]) -> dict[str, Any]:
    """Return the labels and formats that JSON loses, for the values at one position such as a column."""
    classes = set(map(type, values)) - {type(None)}
    if not classes:
        return {}
    if any(issubclass(cls, RootModel) for cls in classes):
        return infer_schema(_unwrap_root_models(values))
    non_null = [value for value in values if value is not None]
    if all(map(is_frame, non_null)):
        return _infer_frame_schema(non_null)
    if all(issubclass(cls, _COLLECTIONS) for cls in classes):
        return _infer_array_schema(non_null)
    if all(map(_is_record_class, classes)):
        return _infer_record_schema(non_null)
    return _infer_scalar_schema(classes)


def _unwrap_root_models(values: Sequence[Any]) -> list[Any]:
    return [value.root if isinstance(value, RootModel) else value for value in values]


def _is_record_class(cls: type) -> bool:
    return issubclass(cls, BaseModel | Mapping) or dataclasses.is_dataclass(cls)


def _infer_frame_schema(frames: Sequence[Any]) -> dict[str, Any]:
    from airflow_handoff._results.tables.frame_columns import list_shown_rows  # It imports pandas.

    return infer_schema([list_shown_rows(frame) for frame in frames])


def _infer_array_schema(collections: Sequence[Any]) -> dict[str, Any]:
    items = [item for collection in collections for item in collection]
    return {"type": "array", "items": infer_schema(items)}


def _infer_scalar_schema(classes: set[type]) -> dict[str, Any]:
    """Return the schema of the one formatted type, such as a date, that *classes* have besides numbers."""
    types = {find_column_type(cls) for cls in classes - {int, float}}
    common_type = types.pop() if len(types) == 1 else None
    return common_type.schema if common_type and common_type.format else {}


def _infer_record_schema(records: Sequence[Any], omitted: str | None = None) -> dict[str, Any]:
    columns: dict[str, list[Any]] = {}
    for record in records:
        for key, item in keys.get_field_values(record).items():
            columns.setdefault(str(key), []).append(item)
    labels = collect_model_labels(records)
    properties = {
        key: infer_schema(items) | labels.get(key, {}) for key, items in columns.items() if key != omitted
    }
    return {"type": "object", "properties": properties}


def infer_column_schema(cells: Sequence[Any]) -> dict[str, Any]:
    """Like :func:`infer_schema`, but also name the types that JSON keeps, by which a table is filtered."""
    if formatted := infer_schema(cells):
        return formatted
    types = {find_column_type(to_builtin_class(cls)) for cls in set(map(type, cells)) - {type(None)}}
    if types == {find_column_type(int), find_column_type(float)}:
        types = {find_column_type(float)}
    common_type = types.pop() if len(types) == 1 else None
    return common_type.schema if common_type else {}


def infer_zone_keyword(cells: Sequence[Any]) -> dict[str, bool]:
    """Return the keyword that says whether a column of date-times has a time zone, if all of them agree."""
    non_null = [cell for cell in cells if cell is not None]
    if not all(isinstance(cell, datetime) for cell in non_null):
        return {}
    zoned = {cell.tzinfo is not None for cell in non_null}
    return {ZONED: zoned.pop()} if len(zoned) == 1 else {}


def collect_model_labels(records: Sequence[Any]) -> dict[str, dict[str, Any]]:
    """Return the title of each field of the models in *records*, and mark computed ones and passwords."""
    labels: dict[str, dict[str, Any]] = {}
    for model in dict.fromkeys(map(type, records)):
        if not issubclass(model, BaseModel):
            continue
        for key, name in keys.get_attributes_by_json_key(model).items():
            field = model.model_fields[name]
            labels.setdefault(key, {"title": _choose_title(field.title, key)})
            extra = field.json_schema_extra
            if isinstance(extra, dict) and extra.get("format") == "password":
                labels[key]["format"] = "password"
        for key, name in keys.get_computed_attributes_by_key(model).items():
            title = _choose_title(model.model_computed_fields[name].title, key)
            labels.setdefault(key, {"title": title, "readOnly": True})
    return labels


def _choose_title(declared: str | None, key: str) -> str:
    return declared or key.title().replace("_", " ")  # As in the form's schema.
