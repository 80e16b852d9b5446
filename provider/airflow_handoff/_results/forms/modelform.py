"""Build forms from Pydantic models, and validate form values against them."""

from __future__ import annotations

import csv
import json
import re
from collections.abc import Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from airflow.sdk import Param
from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic.json_schema import GenerateJsonSchema
from pydantic_core import to_jsonable_python

from airflow_handoff._results import keys
from airflow_handoff._results.hints import is_model
from airflow_handoff._results.values import is_numpy_scalar, sort_sets, to_builtin_class
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.fields.registry import find_column_type
from airflow_handoff.hitl.fields.schema import list_json_types

_REFERENCE_PREFIX = "#/$defs/"
_DECIMAL_KEYWORDS = {
    "ge": "minimum",
    "gt": "exclusiveMinimum",
    "le": "maximum",
    "lt": "exclusiveMaximum",
    "multiple_of": "multipleOf",
    "decimal_places": "decimalPlaces",
    "max_digits": "maxDigits",
}
#: What it means for the user if a validator cannot read their file.
_FILE_ERRORS: dict[type, str] = {
    csv.Error: "the file cannot be read as CSV. Look for a quotation mark that is not closed",
    UnicodeDecodeError: 'the file is not text in UTF-8. In Excel, save it as "CSV UTF-8"',
}


class _FormSchema(GenerateJsonSchema):
    def decimal_schema(self, schema: Any) -> dict[str, Any]:
        """Describe a decimal. Pydantic's own schema accepts any string, without the constraints."""
        limits = {keyword: schema[name] for name, keyword in _DECIMAL_KEYWORDS.items() if name in schema}
        if "maxDigits" in limits and "decimalPlaces" in limits:
            # Like SQL's NUMERIC, Pydantic reserves the decimal places even if they are unused.
            limits["maxWholeDigits"] = limits.pop("maxDigits") - limits["decimalPlaces"]
        numbers = {keyword: json.loads(str(Decimal(str(limit)))) for keyword, limit in limits.items()}
        return {"type": ["string", "number"], "format": "decimal", **numbers}


class _ResultSchema(_FormSchema):
    def model_schema(self, schema: Any) -> dict[str, Any]:
        """Name each field by the key that it has in the result, which may not be the one for input."""
        json_schema = super().model_schema(schema)
        model = schema["cls"]
        key_by_input_name = {
            keys.get_input_key(model, name): keys.get_json_key(model, name) for name in model.model_fields
        }
        if "properties" in json_schema:
            json_schema["properties"] = {
                key_by_input_name.get(name, name): field for name, field in json_schema["properties"].items()
            }
        if "required" in json_schema:
            json_schema["required"] = [key_by_input_name.get(name, name) for name in json_schema["required"]]
        return json_schema


def build_schema(annotation: Any, *, by_key: bool = False) -> dict[str, Any]:
    """Return the JSON Schema of a type for use in a form.

    :param by_key: Whether the form corrects a value of this type, as opposed to creating one.
    """
    generator = _ResultSchema if by_key else _FormSchema
    if is_model(annotation):
        schema = annotation.model_json_schema(schema_generator=generator)
    else:
        schema = TypeAdapter(annotation).json_schema(schema_generator=generator)
    for part in (schema, *schema.get("$defs", {}).values()):
        if "properties" in part:
            part["propertyOrder"] = list(part["properties"])
    return schema


def convert_form_to_params(form: object) -> dict[str, Any]:
    """Convert the ``form`` argument to params.

    :param form: A mapping of ``Param`` objects or default values, a Pydantic model class, a model instance
        with initial values, or ``None``.
    :raises InvalidQuestion: If it has another type, or a default is not JSON serializable.
    """
    if form is None:
        return {}
    if is_model(form):
        return dict(build_model_params(form))
    if isinstance(form, BaseModel):
        values = keys.rename_to_input_keys(type(form), to_form_value(form, "the form"))
        return _clear_secret_values(build_model_params(type(form), values), form)
    if isinstance(form, Mapping):
        return {name: _convert_initial_value(value) for name, value in form.items()}
    raise InvalidQuestion(f'"form" must be a mapping of params or a pydantic model, got {form!r}.')


def _convert_initial_value(value: object) -> object:
    """Make a field of a value that JSON lacks, such as a date from ``once()``."""
    if not isinstance(value, date | time | timedelta | Decimal | UUID):
        return value
    column_type = find_column_type(to_builtin_class(type(value)))
    return Param(to_form_value(value), **(column_type.schema if column_type else {}))


def _clear_secret_values(params: Mapping[str, Param], instance: BaseModel) -> dict[str, Param]:
    """Have the user enter each ``SecretStr`` that is not the default, because its dump is only asterisks."""
    model = type(instance)
    cleared = dict(params)
    for name, field in model.model_fields.items():
        value = getattr(instance, name, None)
        key = keys.get_input_key(model, name)
        is_own_secret = hasattr(value, "get_secret_value") and value and value != field.default
        if is_own_secret and key in params and params[key].value == str(value):
            cleared[key] = Param(description=params[key].description, **params[key].schema)
    return cleared


def build_model_params(
    model: type[BaseModel], values: Mapping[str, Any] | None = None, *, by_key: bool = False
) -> dict[str, Param]:
    """Return a ``Param`` for each field of *model*, with its type, default, description and constraints.

    :param values: Overrides the model's defaults.
    :param by_key: See :func:`build_schema`.
    """
    json_schema = build_schema(model, by_key=by_key)
    definitions = json_schema.get("$defs", {})
    json_schema = inline_references(
        json_schema, definitions
    )  # The schema of a recursive model is a reference.
    params = {}
    for name, schema in json_schema.get("properties", {}).items():
        field = inline_references(schema, definitions)
        description = field.pop("description", None)
        declared_default = field.pop("default", None)
        if values is not None and name in values:
            params[name] = Param(values[name], description=description, **field)
        elif name in json_schema.get("required", ()):
            params[name] = Param(description=description, **field)
        else:
            default = _compute_default(model, name) if declared_default is None else declared_default
            params[name] = Param(default, description=description, **field)
    return params


def _compute_default(model: type[BaseModel], name: str) -> Any:
    """Compute a default that is not in the schema, such as that of a default factory."""
    for field_name, field in model.model_fields.items():
        if name in (field_name, keys.get_input_key(model, field_name)):
            return to_form_value(field.get_default(call_default_factory=True), f"the default of {name!r}")
    return None


def inline_references(schema: Mapping[str, Any], definitions: Mapping[str, Any]) -> dict[str, Any]:
    """Make a field's schema self-contained, in a shape that the Airflow UI can render."""
    field = dict(schema)
    if reference := field.pop("$ref", None):
        target = definitions.get(reference.removeprefix(_REFERENCE_PREFIX), {})
        # The class name and docstring do not describe this field.
        field = {key: value for key, value in target.items() if key not in ("title", "description")} | field
    choices = field.get("anyOf")
    if isinstance(choices, list):
        field = _flatten_optional(field, [inline_references(choice, definitions) for choice in choices])
    if _REFERENCE_PREFIX in json.dumps(field):
        field["$defs"] = dict(definitions)
    return field


def _flatten_optional(field: dict[str, Any], choices: list[dict[str, Any]]) -> dict[str, Any]:
    """Rewrite an optional type as one schema that also allows null. Other unions are unchanged."""
    non_null = [choice for choice in choices if choice.get("type") != "null"]
    if len(non_null) != 1 or len(choices) != 2 or "type" not in non_null[0]:
        return {**field, "anyOf": choices}
    return make_nullable(non_null[0]) | {key: value for key, value in field.items() if key != "anyOf"}


def make_nullable(schema: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of a typed schema that also allows null."""
    # The Airflow UI renders the first type, which must be "string" for a decimal.
    merged = {**schema, "type": [*sorted(list_json_types(schema), reverse=True), "null"]}
    if "const" in merged:
        merged["enum"] = [merged.pop("const")]
    if "enum" in merged:
        merged["enum"] = [*merged["enum"], None]
    return merged


def validate_as(annotation: Any, value: Any, path: tuple[str | int, ...] = ()) -> Any:
    """Convert a JSON value to a model or another type.

    :param path: The location of the value in the form, for error messages.
    :raises ValueError: With one sentence per validation error.
    """
    try:
        # Lax mode, because a strict model would not accept a date or a decimal as a string.
        return TypeAdapter(annotation).validate_python(value, strict=False)
    except ValidationError as error:
        raise ValueError(describe_errors(error, path)) from None


def describe_errors(error: ValidationError, path: tuple[str | int, ...] = ()) -> str:
    """Return one sentence for approvers about each of Pydantic's errors."""
    return " ".join(
        _format_error(
            (*path, *item["loc"]), _FILE_ERRORS.get(type(item.get("ctx", {}).get("error")), item["msg"])
        )
        for item in error.errors(include_url=False)
    )


def describe_exception(error: Exception) -> str:
    """Word an exception of a validator that Pydantic does not convert."""
    return _FILE_ERRORS.get(type(error), f"{type(error).__name__}: {error}")


def _format_error(path: tuple[str | int, ...], message: str) -> str:
    """Word an error for approvers. A validator's own message needs no prefix."""
    message = re.sub(r"\A(Value error|Assertion failed), ", "", message).rstrip(".")
    if not path:
        return f"{message}."
    return f"field {'.'.join(map(str, path))!r}: {message}."


def to_form_value(value: Any, label: str = "the result") -> Any:
    """Convert a value to JSON types, without computed fields.

    :raises InvalidQuestion: If that is not possible.
    """
    try:
        json_value = to_jsonable_python(value, by_alias=True, round_trip=True, fallback=_convert_numpy_scalar)
    except ValueError as error:
        raise InvalidQuestion(
            f"{label} cannot be edited because it is not JSON serializable: {error}"
        ) from None
    return sort_sets(json_value, value)


def _convert_numpy_scalar(value: Any) -> Any:
    if not is_numpy_scalar(value):
        raise ValueError(f'it has a {type(value).__name__}. Convert that to a dictionary, or remove "edit".')
    return value.item()
