"""Rules that validate the structure of a manifest, by explaining the errors of its Pydantic model."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pydantic import ValidationError

from airflow_handoff.capabilities.checks.finding import (
    ManifestContext,
    ManifestFinding,
    Rule,
    find_nearest_name,
)
from airflow_handoff.capabilities.manifest import Entry, Manifest
from airflow_handoff.capabilities.patterns import (
    AIRFLOW_VERSION_PATTERN,
    SCHEMA_VERSION_PATTERN,
    VISIBLE_TEXT_PATTERN,
)

#: What each pattern matches, and an example.
_PATTERNS = {
    VISIBLE_TEXT_PATTERN: ("a name", "rust"),
    AIRFLOW_VERSION_PATTERN: ("an Airflow version", "3.3"),
    SCHEMA_VERSION_PATTERN: ("a date", "2026-06-16"),
}
_FIELDS = {field.alias or name: field for name, field in Manifest.model_fields.items()}
_BOOLEAN_ADVICE = "Write `supported: true` or `supported: false`"


def find_repeated_keys(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report duplicate keys, of which parsers use only the last."""
    for keys, line in subject.document.repeated_keys:
        yield ManifestFinding(
            subject.document.path,
            line,
            "repeated-key",
            f"`{'.'.join(keys)}` appears twice, and only this one is used",
            "Remove one of the two.",
        )


def find_structure_errors(subject: ManifestContext) -> Iterator[ManifestFinding]:
    """Report missing and unknown keys, wrong types and malformed versions."""
    try:
        Manifest.model_validate(subject.document.data)
    except ValidationError as validation_error:
        for error in validation_error.errors():
            keys = tuple(map(str, error["loc"]))
            # Pydantic marks a name that is not a string with "[key]". It is reported as an unknown dimension.
            if keys and keys[-1] == "[key]":
                continue
            rule, message, fix = _explain_error(subject, keys, error)
            if rule == "missing-key":
                keys = keys[:-1]  # Report it on the line of its parent.
            yield subject.build_finding(rule, keys, message, fix)


def _explain_error(
    subject: ManifestContext, keys: tuple[str, ...], error: Mapping[str, Any]
) -> tuple[str, str, str]:
    """Return the rule, the message and the fix for a validation error."""
    value = error["input"]
    actual_type = _describe_type(error["input"])
    match error["type"], keys:
        case _, ():
            required_keys = ", ".join(f"`{key}:`" for key, field in _FIELDS.items() if field.is_required())
            return (
                "not-a-manifest",
                f"expected a mapping, got {actual_type}",
                f"Write the keys {required_keys}.",
            )
        case "missing", (key,):
            return "missing-key", f"`{key}` is missing", f"Write `{_format_example_line(key)}`."
        case "missing", (_, name, _):
            return "missing-key", f"`{name}` has no `supported` key", f"{_BOOLEAN_ADVICE} below it."
        case "extra_forbidden" | "invalid_key", (*parents, key):
            return "unknown-key", f"unknown key `{key}`", _suggest_key_fix(key, is_top_level=not parents)
        case "dict_type", (section,):
            message = f"expected a mapping of dimensions for `{section}`, got {actual_type}"
            return "not-a-mapping", message, f"Write `{section}: {{}}` if nothing is declared yet."
        case "model_type", (_, name):
            flag = "true" if value is True else "false"
            fix = f"Write `{name}: {{supported: {flag}}}`."
            return "not-a-mapping", f"expected a mapping for `{name}`, got {actual_type}", fix
        case "bool_type", (_, name, _):
            message = f"expected true or false for `{name}`, got {actual_type}"
            return "not-a-boolean", message, f"{_BOOLEAN_ADVICE}, without quotes."
        case "string_pattern_mismatch", (*_, key):
            kind, example = _PATTERNS[error["ctx"]["pattern"]]
            message = f"expected {kind} for `{key}`, got {value[:40]!r}"
            return "malformed-version", message, f"Write `{key}: '{example}'`, with your own value."
    # YAML parses an unquoted 3.10 as 3.1.
    key = keys[-1]
    source_text = subject.document.scalar_texts.get(keys)
    if source_text and value is not None:
        fix = f"Write `{key}: '{source_text}'`, with the quotes."
    else:
        fix = f"Write a string after `{key}:`."
    return "not-a-text", f"expected a string for `{key}`, got {actual_type}", fix


def _format_example_line(key: str) -> str:
    constraints = _FIELDS[key].metadata
    if not constraints:
        return f"{key}:"
    _description, example = _PATTERNS[constraints[0].pattern]
    return f"{key}: '{example}'"


def _suggest_key_fix(key: str, *, is_top_level: bool) -> str:
    if is_top_level:
        main_keys = [name for name in _FIELDS if name != "$schema"]
        valid_keys = (*main_keys, "$schema")
    else:
        valid_keys = tuple(Entry.model_fields)
    if similar_key := find_nearest_name(key, valid_keys):
        return f"Write `{similar_key}:`."
    return f"Remove it; the valid keys are {', '.join(valid_keys)}."


def _describe_type(value: object) -> str:
    if value is None:
        return "nothing"
    names = {
        bool: "a boolean",
        int: "a number",
        float: "a number",
        str: "a string",
        list: "a list",
        dict: "a mapping",
    }
    return names.get(type(value), f"a {type(value).__name__}")


SHAPE_RULES: tuple[Rule, ...] = (find_repeated_keys, find_structure_errors)
