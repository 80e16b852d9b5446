"""Validate form values against their field's JSON Schema and type."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterator
from decimal import Decimal
from fractions import Fraction
from typing import Any

import jsonschema
import referencing
import referencing.exceptions

from airflow_handoff.hitl.fields import CANONICAL, Formats, Path, field_type, type_of
from airflow_handoff.hitl.fields.numbers import format_number, to_decimal
from airflow_handoff.hitl.question import FormField

#: The time limit for matching one pattern against one value.
PATTERN_SECONDS = 0.5
#: The checker that Airflow uses for params, so that every valid default is a valid answer.
_FORMATS = jsonschema.FormatChecker()


def _matches(pattern: str, text: str) -> bool:
    """Search with a time limit, to guard against catastrophic backtracking.

    :raises TimeoutError: With the pattern as its message.
    """
    import regex  # Most forms have no patterns.

    try:
        return regex.search(pattern, text, timeout=PATTERN_SECONDS, concurrent=True) is not None
    except TimeoutError:
        raise TimeoutError(pattern) from None


def _pattern(validator: Any, pattern: str, instance: Any, schema: Any) -> Iterator[Any]:
    if validator.is_type(instance, "string") and not _matches(pattern, instance):
        yield jsonschema.ValidationError(f"{instance!r} does not match {pattern!r}")


def _pattern_properties(validator: Any, patterns: Any, instance: Any, schema: Any) -> Iterator[Any]:
    if validator.is_type(instance, "object"):
        for pattern, inner in patterns.items():
            for name, item in instance.items():
                if _matches(pattern, name):
                    yield from validator.descend(item, inner, path=name, schema_path=pattern)


def _additional_properties(validator: Any, allowed: Any, instance: Any, schema: Any) -> Iterator[Any]:
    if not validator.is_type(instance, "object"):
        return
    known = schema.get("properties", {})
    patterns = schema.get("patternProperties", {})
    for name in instance:
        if name in known or any(_matches(pattern, name) for pattern in patterns):
            continue
        if allowed is False:
            yield jsonschema.ValidationError(
                f"Additional properties are not allowed ({name!r} was unexpected)"
            )
        else:
            yield from validator.descend(instance[name], allowed, path=name)


def _format(validator: Any, name: str, instance: Any, schema: Any) -> Iterator[Any]:
    """Also accept the fractional seconds and UTC offsets that Pydantic writes."""
    if _FORMATS.conforms(instance, name):
        return
    is_iso = name in ("time", "date-time") and re.search(r"\d\d:\d\d:\d\d", instance)
    if not is_iso or any(type_of({"type": "string", "format": name}).errors(instance)):
        yield jsonschema.ValidationError(f"{instance!r} is not a valid {name}")


def _has_max_digits(number: Fraction, limit: Fraction) -> bool:
    scaled = (number * 10**places for places in range(int(limit) + 1))
    return any(one.denominator == 1 and abs(one) < 10**limit for one in scaled)


#: The test and error message of each numeric keyword. The last three correspond to Pydantic's constraints.
_NUMERIC: dict[str, tuple[Callable[[Any, Any], bool], str]] = {
    "minimum": (operator.ge, "{} is less than the minimum of {}"),
    "maximum": (operator.le, "{} is greater than the maximum of {}"),
    "exclusiveMinimum": (operator.gt, "{} must be greater than {}"),
    "exclusiveMaximum": (operator.lt, "{} must be less than {}"),
    "multipleOf": (lambda number, step: number % step == 0, "{} is not a multiple of {}"),
    "decimalPlaces": (lambda number, n: number * 10**n % 1 == 0, "{} has more than {} decimal places"),
    "maxWholeDigits": (
        lambda number, n: abs(number) < 10**n,
        "{} has more than {} digits before the decimal point",
    ),
    "maxDigits": (_has_max_digits, "{} has more than {} digits"),
}


def _exact(test: Callable[[Any, Any], bool]) -> Callable[..., Iterator[Any]]:
    """Build a keyword that uses exact arithmetic. With floats, 19.99 is not a multiple of 0.01."""

    def keyword(validator: Any, limit: Any, instance: Any, schema: Any) -> Iterator[Any]:
        is_number = validator.is_type(instance, "number")
        if not is_number and not (isinstance(instance, str) and schema.get("format") == "decimal"):
            return
        try:
            valid = test(Fraction(to_decimal(instance)), Fraction(to_decimal(limit)))
        except ValueError:
            yield jsonschema.ValidationError(f"{instance!r} must be a number", validator="number")
        else:
            yield from () if valid else [jsonschema.ValidationError("out of range")]

    return keyword


_extend: Any = jsonschema.validators.extend
_SchemaValidator = _extend(
    jsonschema.Draft202012Validator,
    {
        "pattern": _pattern,
        "patternProperties": _pattern_properties,
        "additionalProperties": _additional_properties,
    },
)
_InputValidator = _extend(
    _SchemaValidator, {"format": _format, **{name: _exact(test) for name, (test, _) in _NUMERIC.items()}}
)


def value_reasons(field: FormField, value: Any) -> Iterator[str]:
    """Yield the errors that Airflow's own JSON Schema validation would find in *value*."""
    return _sentences(field, _schema_errors(_SchemaValidator, field, value, CANONICAL))


def input_reasons(field: FormField, value: Any) -> Iterator[str]:
    """Yield the errors of :func:`input_errors` as sentences that name the field."""
    return _sentences(field, input_errors(field, value))


def input_errors(field: FormField, value: Any, formats: Formats = CANONICAL) -> Iterator[tuple[Path, str]]:
    """Yield the location and message of each error in a value for a Handoff form.

    Unlike :func:`value_reasons`, this checks the field's type and compares numbers exactly.
    """
    wrong_type = dict(field_type(field).errors(value))
    yield from ((path, shortened(message)) for path, message in wrong_type.items())
    errors = _schema_errors(_InputValidator, field, value, formats)
    yield from (error for error in errors if error[0] not in wrong_type)


def normalized(field: FormField, value: Any) -> Any:
    """Return a valid value as the task receives it. A value equal to the default becomes the default."""
    kind = field_type(field)
    is_default = field.has_default and kind.same(field.value, value)
    if is_default and (value == field.value or not any(input_errors(field, field.value))):
        return value if isinstance(field.value, tuple) else field.value
    return kind.normalize(value)


def _sentences(field: FormField, errors: Iterator[tuple[Path, str]]) -> Iterator[str]:
    for path, message in errors:
        yield f"field {field.name!r}{''.join(f'[{step!r}]' for step in path)}: {message}."


def _schema_errors(cls: Any, field: FormField, value: Any, formats: Formats) -> Iterator[tuple[Path, str]]:
    validator = cls(field.schema, registry=referencing.Registry(), format_checker=_FORMATS)
    about = field.description or field.schema.get("description")
    try:
        for error in (cause for found in validator.iter_errors(value) for cause in _causes(found)):
            if error.validator == "pattern":
                hint = error.schema.get("description") if error.absolute_path else about
                yield tuple(error.absolute_path), _wrong_format(error, hint)
            else:
                yield tuple(error.absolute_path), shortened(_message(error, formats))
    except referencing.exceptions.Unresolvable as error:
        yield (), f"cannot be checked because the schema reference {error.ref!r} was not found"
    except TimeoutError as error:
        slow = f"the pattern {shortened(str(error), 100)!r} took longer than {PATTERN_SECONDS:g} s"
        yield (), f"cannot be checked because {slow}. Ask the Dag author to simplify it"
    except RecursionError:
        yield (), "cannot be checked because the schema refers to itself endlessly"


def _wrong_format(error: Any, description: str | None) -> str:
    """Explain a pattern with the field's description, an example, or words if it is a simple one."""
    pattern = error.validator_value
    examples = error.schema.get("examples")
    if digits := re.fullmatch(r"\^(?:\\d|\[0-9])\{(\d+)(?:,(\d+))?}\$", pattern):
        expected = f"enter {' to '.join(filter(None, digits.groups()))} digits"
    else:
        expected = f"for example, enter {examples[0]}" if examples else f"it must match the pattern {pattern}"
    return f"{shortened(repr(error.instance))} has the wrong format: {(description or expected).rstrip('.')}"


def _causes(error: Any) -> list[Any]:
    """For an optional value, return the errors of its non-null alternative."""
    if error.validator != "anyOf" or error.validator_value[1:] != [{"type": "null"}]:
        return [error]
    return [
        cause for inner in error.context if inner.validator_value != "null" for cause in _causes(inner)
    ] or [error]


#: Replacements for the jsonschema messages that are too technical for approvers.
_MESSAGES = {
    "type": "{} must be {}",
    "enum": "{} is not one of {}",
    "format": "{} is not a valid {}",
    "minLength": "{} must have at least {} characters",
    "maxLength": "{} must have at most {} characters",
    "minItems": "the number of items must be at least {1}",
    "maxItems": "the number of items must be at most {1}",
}
_TYPES = {
    "integer": "a whole number",
    "number": "a number",
    "string": "text",
    "boolean": "true or false",
    "array": "a list",
    "object": "an object",
    "null": "empty",
}


def _message(error: Any, formats: Formats) -> str:
    rule = error.validator_value
    if error.validator == "const" and rule is True:
        return "this must be selected"
    if error.validator in _NUMERIC:
        numbers = (
            format_number(Decimal(str(number)), formats, grouped=False) for number in (error.instance, rule)
        )
        return _NUMERIC[error.validator][1].format(*numbers)
    if error.validator not in _MESSAGES:
        return str(error.message)
    parts = [str(part) for part in (rule if isinstance(rule, list) else [rule])]
    expected = " or ".join(_TYPES[part] for part in parts) if error.validator == "type" else ", ".join(parts)
    return _MESSAGES[error.validator].format(repr(error.instance), expected)


def shortened(text: str, limit: int = 300) -> str:
    """Truncate untrusted text that is stored with the request."""
    return text if len(text) <= limit else f"{text[:limit]}..."
