"""Adapt the schema of a form field to the Airflow UI."""

from __future__ import annotations

from typing import Any

from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.schema import list_json_types
from airflow_handoff.hitl.question_parts import (
    FormField,
)


def adapt_schema_for_airflow_ui(field: FormField) -> dict[str, Any]:
    """Give the items of a nested list a type. The Airflow UI would otherwise show ``[object Object]``."""
    items = field.schema.get("items", {})
    value_type = resolve_field_type(field)
    if "array" not in list_json_types(field.schema) or not isinstance(items, dict) or "type" in items:
        return field.schema
    if isinstance(value_type, ListType) and isinstance(value_type.item_type, Record):
        types: str | list[str] = ["object", "null"] if value_type.item_type.nullable else "object"
    elif isinstance(field.value, list | tuple) and any(isinstance(item, dict | list) for item in field.value):
        types = ["object", "array", "string", "number", "boolean", "null"]
    else:
        return field.schema
    return {**field.schema, "items": {**items, "type": types}}
