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
    found = ShownResult(is_private=is_private, table=table, not_secret=tuple(not_secret), attached=attached)
    if table is not None and table.field is None:
        return found.model_copy(update={"value": "{}"})
    if markdown and isinstance(result, str):
        text = json.dumps(masking.masked(result), ensure_ascii=False) if len(result) <= MAX_CHARS else None
        return found.model_copy(update={"value": text, "edited": tuple(fields), "markdown": True})
    if fields and not is_edited_by_field(result, fields):
        result = {VALUE_FIELD: result}
    omitted = table.field if table else None
    full = json_without(result, omitted)
    if attached:
        full |= attached.placeholders
    editable = json_without(result, omitted, round_trip=True) if fields else {}
    edited = tuple(key for key in editable if field_name(key) in fields)
    in_form = tuple(key for key in edited if editable[key] == full[key] and fits_control(full[key]))
    found = found.model_copy(update={"edited": edited, "in_form": in_form})
    # Check the size first, because masking a huge result is slow.
    if len(json.dumps(full, ensure_ascii=False)) > 10 * MAX_CHARS:
        return found
    value = json.dumps(masking.masked(full, not_secret), ensure_ascii=False)
    types = json.dumps(_record_schema([result], omitted) if omitted else schema([result]))
    described = found.model_copy(update={"value": value, "types": types})
    return described if len(rendered(described, ENGLISH)) <= MAX_CHARS else found


def is_edited_by_field(value: Any, names: Collection[str] | None) -> bool:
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


def in_order_of(shown: ShownResult, earlier: ShownResult) -> ShownResult:
    """Restore the order of fields and columns, which PostgreSQL does not keep in an XCom."""
    if shown.value is None or earlier.value is None:
        return shown
    value = _ordered(json.loads(shown.value), json.loads(earlier.value))
    types = _ordered(json.loads(shown.types), json.loads(earlier.types))
    texts = {"value": json.dumps(value, ensure_ascii=False), "types": json.dumps(types, ensure_ascii=False)}
    return shown.model_copy(update=texts)


def _ordered(value: Any, like: Any) -> Any:
    if isinstance(value, dict) and isinstance(like, dict):
        return {key: _ordered(value[key], like.get(key)) for key in {**like, **value} if key in value}
    if isinstance(value, list) and isinstance(like, list) and like:
        return [_ordered(item, like[0]) for item in value]
    return value


def schema(values: Sequence[Any]) -> dict[str, Any]:
    """Return the labels and formats that JSON loses, for the values at one position such as a column."""
    classes = set(map(type, values)) - {type(None)}
    if not classes:
        return {}
    if any(issubclass(cls, RootModel) for cls in classes):
        return schema([one.root if isinstance(one, RootModel) else one for one in values])
    present = [one for one in values if one is not None]
    if all(map(is_frame, present)):
        from airflow_handoff._results.frame_columns import list_shown_rows  # It imports pandas.

        return schema([list_shown_rows(frame) for frame in present])
    if all(issubclass(cls, _COLLECTIONS) for cls in classes):
        return {"type": "array", "items": schema([item for one in present for item in one])}
    if all(issubclass(cls, BaseModel | Mapping) or dataclasses.is_dataclass(cls) for cls in classes):
        return _record_schema(present)
    types = {column_type(cls) for cls in classes - {int, float}}
    only = types.pop() if len(types) == 1 else None
    return only.schema if only and only.format else {}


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
    only = types.pop() if len(types) == 1 else None
    return only.schema if only else {}


def zone_of(cells: Sequence[Any]) -> dict[str, bool]:
    """Return the keyword that says whether a column of date-times has a time zone, if all of them agree."""
    present = [cell for cell in cells if cell is not None]
    if not all(isinstance(cell, datetime) for cell in present):
        return {}
    zoned = {cell.tzinfo is not None for cell in present}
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
