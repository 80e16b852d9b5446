"""Select the field type for a JSON Schema."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff.hitl.fields.base import Boolean, Choice, Constant, FieldType, Text
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.numbers import DecimalNumber, Integer, Number
from airflow_handoff.hitl.fields.registry import BY_FORMAT

if TYPE_CHECKING:
    from airflow_handoff.hitl.question import FormField

_INFERRED = {bool: "boolean", int: "number", float: "number", str: "string"}
_COMBINATORS = {"anyOf", "oneOf", "allOf", "$ref"}


def field_type(field: FormField) -> FieldType:
    """Return the type of a form field."""
    return type_of(field.schema, field.value)


def type_of(schema: Any, default: Any = None) -> FieldType:
    """Return the type for a schema. As in the Airflow UI, an untyped field has the type of its default."""
    schema = schema if isinstance(schema, Mapping) else {}
    if not schema.keys() & {"type", *_COMBINATORS} and type(default) in _INFERRED:
        schema = {**schema, "type": _INFERRED[type(default)]}
    return _build(schema, default, schema.get("$defs") or {})


def json_types(schema: Mapping[str, Any]) -> set[str]:
    """Return the JSON types that a schema lists, including those of its alternatives."""
    named = schema.get("type") or ()
    parts = [*schema.get("anyOf", ()), *schema.get("oneOf", ())]
    nested = (json_types(part) for part in parts if isinstance(part, Mapping))
    return set([named] if isinstance(named, str) else named).union(*nested)


def _build(schema: Any, sample: Any, definitions: Mapping[str, Any], nullable: bool = False) -> FieldType:
    if not isinstance(schema, Mapping):
        return FieldType({}, nullable, sample)
    nullable = nullable or "null" in json_types(schema) or None in schema.get("enum", ())
    own = {key: value for key, value in schema.items() if key not in _COMBINATORS}
    name = str(schema.get("$ref", "")).removeprefix("#/$defs/")
    if isinstance(definitions.get(name), Mapping):
        # Each definition is expanded once per branch, so a recursive model ends in a JSON field.
        remaining = {key: value for key, value in definitions.items() if key != name}
        target = {**definitions[name], "title": None, "description": None}  # These describe the class.
        return _build({**target, **own}, sample, remaining, nullable)
    alternatives = [part for part in schema.get("anyOf", ()) if part != {"type": "null"}]
    if len(alternatives) == 1 and isinstance(alternatives[0], Mapping):
        return _build({**alternatives[0], **own}, sample, definitions, nullable)
    container = (
        None if schema.keys() & {"const", "enum"} else _container(schema, sample, definitions, nullable)
    )
    return container or _scalar(schema, nullable, sample)(schema, nullable, sample)


def _container(
    schema: Mapping[str, Any], sample: Any, definitions: Mapping[str, Any], nullable: bool
) -> FieldType | None:
    types = json_types(schema) - {"null"}
    if types == {"object"} and (properties := schema.get("properties")):
        values = sample if isinstance(sample, Mapping) else {}
        # PostgreSQL does not preserve the order of keys, so generated schemas record it in a list.
        order = schema.get("propertyOrder")
        names = dict.fromkeys([*(order if isinstance(order, list) else ()), *properties])
        members = {n: _build(properties[n], values.get(n), definitions) for n in names if n in properties}
        return Record(schema, nullable, sample, members=members)
    if types != {"array"} or "prefixItems" in schema:
        return None
    item = _build(
        schema.get("items"), sample[0] if sample and isinstance(sample, list) else None, definitions
    )
    # The Airflow UI offers an array's scalar examples as choices.
    examples = [one for one in schema.get("examples", ()) if not isinstance(one, list)]
    if choices := item.schema.get("enum") or examples:
        item = Choice({"values_display": schema.get("values_display"), **item.schema, "enum": choices})
    return None if item.control == "json" else ListOf(schema, nullable, sample, item=item)


def _scalar(schema: Mapping[str, Any], nullable: bool, sample: Any) -> type[FieldType]:
    types = json_types(schema) - {"null"}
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
    formatted = BY_FORMAT.get(schema.get("format"))
    return formatted.field_type if formatted else Text
