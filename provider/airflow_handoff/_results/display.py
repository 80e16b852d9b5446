"""Describe the result of ``@task.approval`` for display."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

from pydantic import BaseModel, RootModel
from pydantic_core import to_jsonable_python

from airflow_handoff._results import corrections
from airflow_handoff.compat import comms, secrets
from airflow_handoff.hitl.fields.tables import fits_control
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.question import field_name
from airflow_handoff.hitl.result import ENGLISH, rendered
from airflow_handoff.hitl.state import ShownResult, ShownTable

#: Subclasses come before their base classes.
_FORMATS = {Decimal: "decimal", datetime: "date-time", date: "date", time: "time", timedelta: "duration"}


def shown(
    result: Any,
    fields: Sequence[str] = (),
    *,
    is_private: bool,
    markdown: bool,
    table: ShownTable | None = None,
) -> ShownResult:
    """Return the result as approvers see it, with secrets masked.

    :param fields: The form fields that correct it.
    :param table: Its table, whose rows are stored separately.
    """
    if table is not None and table.field is None:
        return ShownResult(value="{}", is_private=is_private, table=table)
    if markdown and isinstance(result, str):
        value = secrets.redacted(result) if len(result) <= MAX_CHARS else None
        text = None if value is None else json.dumps(value, ensure_ascii=False)
        return ShownResult(value=text, edited=tuple(fields), is_private=is_private, markdown=True)
    if fields and not (isinstance(result, BaseModel) or corrections.is_edited_by_field(result, fields)):
        result = {corrections.VALUE_FIELD: result}
    full, editable = to_json(result), to_json(result, round_trip=True) if fields else {}
    if table is not None:
        del full[table.field]
    edited = tuple(key for key in editable if field_name(key) in fields)
    found = ShownResult(
        edited=edited,
        in_form=tuple(key for key in edited if editable[key] == full[key] and fits_control(full[key])),
        is_private=is_private,
        table=table,
    )
    # Check the size first, because masking a huge result is slow.
    if len(json.dumps(full, ensure_ascii=False)) > 10 * MAX_CHARS:
        return found
    value, types = json.dumps(secrets.redacted(full), ensure_ascii=False), json.dumps(schema([result]))
    described = found.model_copy(update={"value": value, "types": types})
    return described if len(rendered(described, ENGLISH)) <= MAX_CHARS else found


def in_order_of(shown: ShownResult, earlier: ShownResult) -> ShownResult:
    """Restore the order of fields and columns, which PostgreSQL does not keep in an XCom."""
    texts = {name: (getattr(shown, name), getattr(earlier, name)) for name in ("value", "types")}
    ordered = {name: _ordered(*map(json.loads, pair)) for name, pair in texts.items() if None not in pair}
    return shown.model_copy(
        update={name: json.dumps(one, ensure_ascii=False) for name, one in ordered.items()}
    )


def _ordered(value: Any, like: Any) -> Any:
    if isinstance(value, dict) and isinstance(like, dict):
        return {key: _ordered(value[key], like.get(key)) for key in {**like, **value} if key in value}
    if isinstance(value, list) and isinstance(like, list) and like:
        return [_ordered(item, like[0]) for item in value]
    return value


def to_json(value: Any, *, round_trip: bool = False) -> Any:
    """Convert a value to JSON types. With *round_trip*, computed fields are omitted."""
    return to_jsonable_python(
        value, by_alias=True, round_trip=round_trip, inf_nan_mode="strings", fallback=_content
    )


def _content(value: Any) -> Any:
    """Return the data of a data frame, an array or a custom class. Their ``str()`` is abbreviated."""
    for method in ("to_dict", "tolist"):
        if hasattr(value, method):
            return getattr(value, method)()
    try:
        encoded = comms.encoded(value)
    except TypeError:  # Only a custom XCom backend can store it.
        return str(value)
    return encoded.get("__data__", encoded) if isinstance(encoded, dict) else encoded


def schema(values: Sequence[Any]) -> dict[str, Any]:
    """Return the labels and formats that JSON loses, for the values at one position such as a column."""
    present = [one.root if isinstance(one, RootModel) else one for one in values if one is not None]
    if not present:
        return {}
    if all(isinstance(one, list | tuple | set | frozenset) for one in present):
        return {"type": "array", "items": schema([item for one in present for item in one])}
    if all(isinstance(one, BaseModel | Mapping) or dataclasses.is_dataclass(one) for one in present):
        columns: dict[str, tuple[dict[str, Any], list[Any]]] = {}
        for key, about, item in (field for one in present for field in _fields(one)):
            columns.setdefault(key, (about, []))[1].append(item)
        described = {key: schema(items) | about for key, (about, items) in columns.items()}
        return {"type": "object", "properties": described}
    formats = {
        next((name for cls, name in _FORMATS.items() if isinstance(one, cls)), None)
        for one in present
        if type(one) not in (int, float)
    }
    return {"type": "string", "format": formats.pop()} if len(formats) == 1 and None not in formats else {}


def _fields(record: Any) -> Iterator[tuple[str, dict[str, Any], Any]]:
    """Yield the JSON key, the annotations and the value of each field."""
    if isinstance(record, Mapping):
        yield from ((str(key), {}, item) for key, item in record.items())
    elif isinstance(record, BaseModel):
        model = type(record)
        declared: dict[str, Any] = {**model.model_fields, **model.model_computed_fields}
        for name, field in declared.items():
            key = getattr(field, "serialization_alias", None) or field.alias or name
            title = {"title": field.title or key.title().replace("_", " ")}  # As in the form's schema.
            about = {**title, "readOnly": True} if name in model.model_computed_fields else title
            yield key, about, getattr(record, name)
    else:
        yield from ((field.name, {}, getattr(record, field.name)) for field in dataclasses.fields(record))
