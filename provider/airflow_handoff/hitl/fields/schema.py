"""Select the field type for a JSON Schema."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff.hitl.fields.base import Boolean, Choice, Constant, FieldType, Text
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.numbers import DecimalNumber, Integer, Number
from airflow_handoff.hitl.fields.registry import COLUMN_TYPES_BY_FORMAT
from airflow_handoff.hitl.fields.untyped import LinesOrJson, TextOrJson

if TYPE_CHECKING:
    from airflow_handoff.hitl.fields.files import FileType
    from airflow_handoff.hitl.question import FormField

_JSON_TYPE_BY_CLASS = {bool: "boolean", int: "number", float: "number", str: "string"}
_COMBINATORS = {"anyOf", "oneOf", "allOf", "$ref"}


def resolve_field_type(field: FormField) -> FieldType:
    """Return the type of a form field."""
    return resolve_schema_type(field.schema, field.value)


def list_file_fields(form: Mapping[str, FormField]) -> dict[str, FileType]:
    """Return the fields of a form that take a file, including those of nested models."""
    from airflow_handoff.hitl.fields.files import FileType, iter_leaf_types

    leaves = iter_leaf_types({name: resolve_field_type(field) for name, field in form.items()})
    return {name: kind for name, kind in leaves if isinstance(kind, FileType)}


def resolve_schema_type(schema: Any, default: Any = None) -> FieldType:
    """Return the type for a schema. As in the Airflow UI, an untyped field has the type of its default."""
    if not isinstance(schema, Mapping):
        schema = {}
    if not schema.keys() & {"type", *_COMBINATORS} and type(default) in _JSON_TYPE_BY_CLASS:
        schema = {**schema, "type": _JSON_TYPE_BY_CLASS[type(default)]}
    return _build_type(schema, default, schema.get("$defs") or {})


def list_json_types(schema: Mapping[str, Any]) -> set[str]:
    """Return the JSON types that a schema lists, including those of its alternatives."""
    declared = schema.get("type") or ()
    types = {declared} if isinstance(declared, str) else set(declared)
    for alternative in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        if isinstance(alternative, Mapping):
            types |= list_json_types(alternative)
    return types


def _build_type(
    schema: Any, sample: Any, definitions: Mapping[str, Any], nullable: bool = False
) -> FieldType:
    if not isinstance(schema, Mapping):
        return FieldType(schema={}, nullable=nullable, sample=sample)
    nullable = nullable or "null" in list_json_types(schema) or None in schema.get("enum", ())
    own_keywords = {key: value for key, value in schema.items() if key not in _COMBINATORS}
    name = str(schema.get("$ref", "")).removeprefix("#/$defs/")
    if isinstance(definitions.get(name), Mapping):
        # Each definition is expanded once per branch, so a recursive model ends in a JSON field.
        remaining = {key: value for key, value in definitions.items() if key != name}
        target = {**definitions[name], "title": None, "description": None}  # These describe the class.
        return _build_type({**target, **own_keywords}, sample, remaining, nullable)
    alternatives = [part for part in schema.get("anyOf", ()) if part != {"type": "null"}]
    if len(alternatives) == 1 and isinstance(alternatives[0], Mapping):
        return _build_type({**alternatives[0], **own_keywords}, sample, definitions, nullable)
    has_fixed_values = "const" in schema or "enum" in schema
    if not has_fixed_values and (container := _build_container_type(schema, sample, definitions, nullable)):
        return container
    scalar_class = _choose_scalar_class(schema, nullable, sample)
    if scalar_class is FieldType:
        return _build_open_type(schema, nullable, sample)
    return scalar_class(schema, nullable, sample)


def _build_open_type(schema: Mapping[str, Any], nullable: bool, sample: Any) -> FieldType:
    """Return the type of a value that has no control of its own."""
    types = list_json_types(schema) - {"null"}
    is_untyped = not schema.keys() & {"type", *_COMBINATORS} or {} in schema.get("anyOf", ())
    is_list = types == {"array"} or (is_untyped and isinstance(sample, list | tuple))
    if is_list and _has_untyped_scalars(schema, sample):
        return LinesOrJson(schema, nullable, sample)
    if "string" in types or (is_untyped and not isinstance(sample, Mapping | list | tuple)):
        return TextOrJson(schema, nullable, sample, accepts_lists=is_untyped or "array" in types)
    return FieldType(schema, nullable, sample)


def _has_untyped_scalars(schema: Mapping[str, Any], sample: Any) -> bool:
    if schema.get("items") or "prefixItems" in schema or not isinstance(sample, list | tuple | None):
        return False
    return not any(isinstance(item, Mapping | list | tuple) for item in sample or ())


def _build_container_type(
    schema: Mapping[str, Any], sample: Any, definitions: Mapping[str, Any], nullable: bool
) -> FieldType | None:
    types = list_json_types(schema) - {"null"}
    if types == {"object"} and schema.get("format") == "file":
        from airflow_handoff.hitl.fields.files import FileType  # The CLI starts without Pydantic.

        return FileType(schema, nullable, sample)
    if types == {"object"} and (properties := schema.get("properties")):
        values = sample if isinstance(sample, Mapping) else {}
        # PostgreSQL does not preserve the order of keys, so generated schemas record it in a list.
        order = schema.get("propertyOrder")
        if not isinstance(order, list):
            order = []
        names = dict.fromkeys([*order, *properties])
        members = {
            name: _build_type(properties[name], values.get(name), definitions)
            for name in names
            if name in properties
        }
        return Record(schema, nullable, sample, members=members)
    if types != {"array"} or "prefixItems" in schema:
        return None
    first_item = sample[0] if sample and isinstance(sample, list) else None
    item_type = _build_type(schema.get("items"), first_item, definitions)
    # The Airflow UI offers an array's scalar examples as choices.
    examples = [example for example in schema.get("examples", ()) if not isinstance(example, list)]
    if choices := item_type.schema.get("enum") or examples:
        item_type = Choice(
            {"values_display": schema.get("values_display"), **item_type.schema, "enum": choices}
        )
    if item_type.control == "json":
        return None
    return ListType(schema, nullable, sample, item_type=item_type)


def _choose_scalar_class(schema: Mapping[str, Any], nullable: bool, sample: Any) -> type[FieldType]:
    types = list_json_types(schema) - {"null"}
    if "const" in schema:
        # The user must select the checkbox, as when accepting terms.
        return Boolean if schema["const"] is True and sample is not True else Constant
    if "enum" in schema:
        return Choice
    if types == {"boolean"}:
        return Choice if nullable else Boolean
    if types and types <= {"integer", "number"}:
        return Number if "number" in types else Integer
    if schema.get("format") == "decimal":
        return DecimalNumber
    if types != {"string"}:
        return FieldType
    column_type = COLUMN_TYPES_BY_FORMAT.get(schema.get("format"))
    return column_type.field_type if column_type else Text
