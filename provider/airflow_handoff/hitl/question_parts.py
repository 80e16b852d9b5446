"""The options and form fields of a question, which a Dag file can validate without loading any model."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import jsonschema

from airflow_handoff.hitl import FINAL_KEY, KEEP_TOTALS_KEY

#: The longest body that a page displays.
MAX_BODY_CHARS = 200_000
#: Keys reserved by Airflow's serialization. A value that contains one cannot be deserialized.
SERIALIZATION_KEYS = frozenset(
    {"__classname__", "__version__", "__data__", "__id__", "__cache__", "__type", "__source", "__var"}
)
#: Extra keys sent with the form fields: the comment, the question that the page displayed, and a flag that
#: the API server resumes answered tasks immediately.
COMMENT = "comment"
SEEN_KEY = "handoff:seen"
RESUMES_KEY = "handoff:resumes"
#: Another such flag, for whether the API server runs the start check. Servers up to 0.11 do not send it.
CHECKS_STARTS_KEY = "handoff:checks_starts"
#: Names that no form field can have, because the Airflow UI and Handoff's endpoints use them.
FORBIDDEN_FIELDS = frozenset({"_options", SEEN_KEY, RESUMES_KEY, FINAL_KEY, KEEP_TOTALS_KEY})
MAX_COMMENT_CHARS = 4_096
MAX_DEPTH = 32
#: The integer range of MessagePack. A larger number in an answer crashes Airflow's supervisor.
SMALLEST_INTEGER = -(2**63)
LARGEST_INTEGER = 2**64 - 1


@dataclass(frozen=True)
class FormField:
    """A form field.

    :param schema: The JSON Schema for the value. An empty schema allows any JSON value.
    :param has_default: Whether *value* is used if the field is omitted. If not, the field is required.
    """

    name: str
    schema: dict[str, Any] = field(default_factory=dict)
    description: str | None = None
    has_default: bool = False
    value: Any = None


def find_option_problems(options: Sequence[Any]) -> list[str]:
    """Validate *options* and return the error messages."""
    if not options:
        return ['"options" cannot be empty. Provide at least one option.']
    if invalid_options := [option for option in options if not isinstance(option, str) or not option]:
        return [f'"options" must contain only non-empty strings, got {invalid_options!r}.']
    if problems := find_json_problems(options):
        return [f'"options" {problems[0]}.']
    if duplicates := sorted({option for option in options if options.count(option) > 1}):
        return [f'"options" contains duplicates: {duplicates!r}.']
    return []


def find_default_problems(defaults: Sequence[Any], options: Sequence[str], multiple: bool) -> list[str]:
    """Validate *defaults* against the options and return the error messages."""
    problems = []
    if unknown := [default for default in defaults if default not in options]:
        expected = f"a subset of options {list(options)!r}"
        problems.append(f"defaults {list(defaults)!r} should be {expected}, not {unknown!r}.")
    if not multiple and len(defaults) > 1:
        problems.append('More than one defaults given when "multiple" is set to False.')
    return problems


def find_form_problems(form: Mapping[str, FormField]) -> list[str]:
    """Return error messages for reserved field names, invalid schemas and non-JSON defaults."""
    problems = []
    for name, form_field in form.items():
        if name in FORBIDDEN_FIELDS or name in SERIALIZATION_KEYS:
            problems.append(
                f'"{name}" is not allowed in params because the name is reserved. Rename the field.'
            )
        try:
            jsonschema.Draft202012Validator.check_schema(form_field.schema)
        except jsonschema.SchemaError as error:
            problems.append(f"the schema of field {name!r} is not a valid JSON Schema: {error.message}.")
        problems += [
            f"the schema of field {name!r} {problem}." for problem in find_json_problems(form_field.schema)
        ]
        problems += [
            f"the default of field {name!r} {problem}." for problem in find_json_problems(form_field.value)
        ]
    return problems


def find_json_problems(value: object) -> list[str]:
    """Return the reasons why Airflow cannot store or serialize *value* as JSON."""
    return list(dict.fromkeys(_walk_json_problems(value, depth=0)))


def has_huge_number(value: object) -> bool:
    """Return whether *value* has a float, such as 1e22, that PostgreSQL returns as too large an integer."""
    if isinstance(value, Mapping):
        return any(map(has_huge_number, value.values()))
    if isinstance(value, (list, tuple)):
        return any(map(has_huge_number, value))
    # The database reads the shortest decimal form of a float, which can lie just beyond a limit.
    return isinstance(value, float) and not SMALLEST_INTEGER < value < LARGEST_INTEGER


def _walk_json_problems(value: object, depth: int) -> Iterator[str]:
    if depth > MAX_DEPTH:
        yield f"is nested deeper than {MAX_DEPTH} levels"
    elif isinstance(value, Mapping):
        for key, item in value.items():
            if key in SERIALIZATION_KEYS:
                yield f"uses the key {key!r}, which Airflow's serialization reserves"
            elif isinstance(key, str):
                yield from _walk_json_problems(key, depth)
            else:
                yield f"has the key {key!r}, which is not a string"
            yield from _walk_json_problems(item, depth + 1)
    elif isinstance(value, (list, tuple)):
        for item in value:
            yield from _walk_json_problems(item, depth + 1)
    else:
        yield from _find_scalar_problems(value)


def _find_scalar_problems(value: object) -> Iterator[str]:
    if isinstance(value, str):
        if "\0" in value:
            yield "contains a NUL character, which cannot be stored in the database"
        if not value.isascii() and re.search("[\ud800-\udfff]", value):
            yield "contains an unpaired surrogate, which is not valid Unicode"
    elif isinstance(value, int):
        if not SMALLEST_INTEGER <= value <= LARGEST_INTEGER:
            yield "contains an integer of more than 64 bits, which Airflow cannot pass to a task"
    elif isinstance(value, float):
        if not math.isfinite(value):
            yield f"contains the number {value}, which is not valid JSON"
    elif value is not None:
        yield f"contains a {type(value).__name__}, which is not JSON serializable"


def get_default_values(form: Mapping[str, FormField]) -> dict[str, Any]:
    """Return the values that a form is prefilled with."""
    return {name: field.value for name, field in form.items() if field.has_default}


def convert_schema_keys(schema: Any, depth: int = 0) -> Any:
    """Write the keys of a schema as JSON does. Those of ``values_display`` can be numbers or ``None``."""
    if depth > MAX_DEPTH:  # Validation reports this.
        return schema
    if isinstance(schema, list):
        return [convert_schema_keys(item, depth + 1) for item in schema]
    if not isinstance(schema, Mapping):
        return schema
    converted = {}
    for key, item in schema.items():
        text = json.dumps(key) if isinstance(key, int | float | None) else key
        converted[text] = convert_schema_keys(item, depth + 1)
    return converted
