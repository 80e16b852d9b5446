"""Validate form values against their field's JSON Schema and type."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from fractions import Fraction
from itertools import chain
from typing import Any

import jsonschema
import referencing
import referencing.exceptions

from airflow_handoff._utils.text import shorten_text
from airflow_handoff.hitl.fields import CANONICAL, Formats, Path, resolve_field_type, resolve_schema_type
from airflow_handoff.hitl.fields.numbers import format_number, to_decimal
from airflow_handoff.hitl.question import FormField

#: The time limit for matching one pattern against one value.
PATTERN_SECONDS = 0.5
#: The checker that Airflow uses for params, so that every valid default is a valid answer.
_FORMAT_CHECKER = jsonschema.FormatChecker()

_Schema = Mapping[str, Any]
_Errors = Iterator[jsonschema.ValidationError]


def _matches_pattern(pattern: str, text: str) -> bool:
    """Search with a time limit, to guard against catastrophic backtracking.

    :raises TimeoutError: With the pattern as its message.
    """
    import regex  # Most forms have no patterns.

    try:
        return regex.search(pattern, text, timeout=PATTERN_SECONDS, concurrent=True) is not None
    except TimeoutError:
        raise TimeoutError(pattern) from None


def _validate_pattern(validator: Any, pattern: str, instance: Any, schema: _Schema) -> _Errors:
    if validator.is_type(instance, "string") and not _matches_pattern(pattern, instance):
        yield jsonschema.ValidationError(f"{instance!r} does not match {pattern!r}")


def _validate_pattern_properties(
    validator: Any, patterns: _Schema, instance: Any, schema: _Schema
) -> _Errors:
    if validator.is_type(instance, "object"):
        for pattern, subschema in patterns.items():
            for name, item in instance.items():
                if _matches_pattern(pattern, name):
                    yield from validator.descend(item, subschema, path=name, schema_path=pattern)


def _validate_additional_properties(validator: Any, allowed: Any, instance: Any, schema: _Schema) -> _Errors:
    if not validator.is_type(instance, "object"):
        return
    properties = schema.get("properties", {})
    patterns = schema.get("patternProperties", {})
    for name in instance:
        if name in properties or any(_matches_pattern(pattern, name) for pattern in patterns):
            continue
        if allowed is False:
            yield jsonschema.ValidationError(
                f"Additional properties are not allowed ({name!r} was unexpected)"
            )
        else:
            yield from validator.descend(instance[name], allowed, path=name)


def _validate_format(validator: Any, name: str, instance: Any, schema: _Schema) -> _Errors:
    """Also accept the fractional seconds and UTC offsets that Pydantic writes."""
    if _FORMAT_CHECKER.conforms(instance, name):
        return
    is_iso = name in ("time", "date-time") and re.search(r"\d\d:\d\d:\d\d", instance)
    if not is_iso or any(resolve_schema_type({"type": "string", "format": name}).find_errors(instance)):
        yield jsonschema.ValidationError(f"{instance!r} is not a valid {name}")


def _has_max_digits(number: Fraction, limit: Fraction) -> bool:
    scaled = (number * 10**places for places in range(int(limit) + 1))
    return any(shifted.denominator == 1 and abs(shifted) < 10**limit for shifted in scaled)


#: The test and error message of each numeric keyword. The last three correspond to Pydantic's constraints.
_NUMERIC_KEYWORDS: dict[str, tuple[Callable[[Fraction, Fraction], bool], str]] = {
    "minimum": (operator.ge, "{} is less than the minimum of {}"),
    "maximum": (operator.le, "{} is greater than the maximum of {}"),
    "exclusiveMinimum": (operator.gt, "{} must be greater than {}"),
    "exclusiveMaximum": (operator.lt, "{} must be less than {}"),
    "multipleOf": (lambda number, step: number % step == 0, "{} is not a multiple of {}"),
    "decimalPlaces": (
        lambda number, digits: number * 10**digits % 1 == 0,
        "{} has more than {} decimal places",
    ),
    "maxWholeDigits": (
        lambda number, digits: abs(number) < 10**digits,
        "{} has more than {} digits before the decimal point",
    ),
    "maxDigits": (_has_max_digits, "{} has more than {} digits"),
}


def _build_exact_keyword(test: Callable[[Fraction, Fraction], bool]) -> Callable[..., _Errors]:
    """Build a keyword that uses exact arithmetic. With floats, 19.99 is not a multiple of 0.01."""

    def validate_keyword(validator: Any, limit: object, instance: object, schema: _Schema) -> _Errors:
        is_number = validator.is_type(instance, "number")
        if not is_number and not (isinstance(instance, str) and schema.get("format") == "decimal"):
            return
        try:
            is_valid = test(Fraction(to_decimal(instance)), Fraction(to_decimal(limit)))
        except ValueError:
            yield jsonschema.ValidationError(f"{instance!r} must be a number", validator="number")
        else:
            if not is_valid:
                yield jsonschema.ValidationError("out of range")

    return validate_keyword


_extend: Any = jsonschema.validators.extend
_SchemaValidator = _extend(
    jsonschema.Draft202012Validator,
    {
        "pattern": _validate_pattern,
        "patternProperties": _validate_pattern_properties,
        "additionalProperties": _validate_additional_properties,
    },
)
_InputValidator = _extend(
    _SchemaValidator,
    {
        "format": _validate_format,
        **{name: _build_exact_keyword(test) for name, (test, _) in _NUMERIC_KEYWORDS.items()},
    },
)


def describe_schema_errors(field: FormField, value: Any) -> Iterator[str]:
    """Yield the errors that Airflow's own JSON Schema validation would find in *value*."""
    return _format_errors(field, _find_schema_errors(_SchemaValidator, field, value, CANONICAL))


def describe_input_errors(field: FormField, value: Any) -> Iterator[str]:
    """Yield the errors of :func:`find_input_errors` as sentences that name the field."""
    return _format_errors(field, find_input_errors(field, value))


def find_input_errors(
    field: FormField, value: Any, formats: Formats = CANONICAL
) -> Iterator[tuple[Path, str]]:
    """Yield the location and message of each error in a value for a Handoff form.

    Unlike :func:`describe_schema_errors`, this checks the field's type and compares numbers exactly.
    """
    type_errors = dict(resolve_field_type(field).find_errors(value))
    yield from ((path, shorten_text(message)) for path, message in type_errors.items())
    errors = _find_schema_errors(_InputValidator, field, value, formats)
    yield from ((path, message) for path, message in errors if path not in type_errors)


def normalize_value(field: FormField, value: Any) -> Any:
    """Return a valid value as the task receives it. A value equal to the default becomes the default."""
    value_type = resolve_field_type(field)
    is_default = field.has_default and value_type.are_equal(field.value, value)
    if is_default and (value == field.value or not any(find_input_errors(field, field.value))):
        return value if isinstance(field.value, tuple) else field.value
    return value_type.normalize(value)


def _format_errors(field: FormField, errors: Iterator[tuple[Path, str]]) -> Iterator[str]:
    for path, message in errors:
        subscripts = "".join(f"[{step!r}]" for step in path)
        yield f"field {field.name!r}{subscripts}: {message}."


def _find_schema_errors(
    validator_class: Any, field: FormField, value: Any, formats: Formats
) -> Iterator[tuple[Path, str]]:
    validator = validator_class(field.schema, registry=referencing.Registry(), format_checker=_FORMAT_CHECKER)
    field_description = field.description or field.schema.get("description")
    try:
        for error in chain.from_iterable(map(_unwrap_optional_error, validator.iter_errors(value))):
            path = tuple(error.absolute_path)
            if error.validator == "pattern":
                hint = error.schema.get("description") if path else field_description
                yield path, _describe_pattern_error(error, hint)
            else:
                yield path, shorten_text(_describe_error(error, formats))
    except referencing.exceptions.Unresolvable as error:
        yield (), f"cannot be checked because the schema reference {error.ref!r} was not found"
    except TimeoutError as error:
        cause = f"the pattern {shorten_text(str(error), limit=100)!r} took longer than {PATTERN_SECONDS:g} s"
        yield (), f"cannot be checked because {cause}. Ask the owner of this form to simplify it"
    except RecursionError:
        yield (), "cannot be checked because the schema refers to itself endlessly"


def _describe_pattern_error(error: Any, description: str | None) -> str:
    """Explain a pattern with the field's description, an example, or words if it is a simple one."""
    pattern = error.validator_value
    examples = error.schema.get("examples")
    if digits := re.fullmatch(r"\^(?:\\d|\[0-9])\{(\d+)(?:,(\d+))?}\$", pattern):
        expected = f"enter {' to '.join(filter(None, digits.groups()))} digits"
    elif examples:
        expected = f"enter it like {examples[0]}"
    else:
        expected = f"it must match the pattern {pattern}"
    return (
        f"{shorten_text(repr(error.instance))} has the wrong format: {(description or expected).rstrip('.')}"
    )


def _unwrap_optional_error(error: Any) -> list[Any]:
    """For an optional value, return the errors of its non-null alternative."""
    if error.validator != "anyOf" or error.validator_value[1:] != [{"type": "null"}]:
        return [error]
    causes = []
    for alternative_error in error.context:
        if alternative_error.validator_value != "null":
            causes += _unwrap_optional_error(alternative_error)
    return causes or [error]


#: Replacements for the jsonschema messages that are too technical for approvers.
_MESSAGES = {
    "type": "{} must be {}",
    "enum": "{} is not one of {}",
    "format": "{} does not have the format {}",
    "minLength": "{} must have at least {} characters",
    "maxLength": "{} must have at most {} characters",
    "minItems": "the number of items must be at least {1}",
    "maxItems": "the number of items must be at most {1}",
}
_TYPE_NAMES = {
    "integer": "a whole number",
    "number": "a number",
    "string": "text",
    "boolean": "true or false",
    "array": "a list",
    "object": "an object",
    "null": "empty",
}


def _describe_error(error: Any, formats: Formats) -> str:
    rule = error.validator_value
    if error.validator == "const" and rule is True:
        return "this must be selected"
    if error.validator in _NUMERIC_KEYWORDS:
        numbers = (
            format_number(Decimal(str(number)), formats, grouped=False) for number in (error.instance, rule)
        )
        _, template = _NUMERIC_KEYWORDS[error.validator]
        return template.format(*numbers)
    if error.validator not in _MESSAGES:
        return str(error.message)
    alternatives = rule if isinstance(rule, list) else [rule]
    if error.validator == "type":
        expected = " or ".join(_TYPE_NAMES[str(name)] for name in alternatives)
    else:
        expected = ", ".join(map(str, alternatives))
    return _MESSAGES[error.validator].format(repr(error.instance), expected)
