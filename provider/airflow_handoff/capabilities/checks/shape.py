"""Rules that validate the structure of a manifest, by explaining the errors of its Pydantic model."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pydantic import ValidationError

from airflow_handoff.capabilities.checks.finding import Finding, Rule, Subject, nearest
from airflow_handoff.capabilities.manifest import Entry, Manifest
from airflow_handoff.capabilities.patterns import AIRFLOW_VERSION, SCHEMA_VERSION, VISIBLE_TEXT

#: What each pattern matches, and an example.
_PATTERNS = {
    VISIBLE_TEXT: ("a name", "rust"),
    AIRFLOW_VERSION: ("an Airflow version", "3.3"),
    SCHEMA_VERSION: ("a date", "2026-06-16"),
}
_FIELDS = {field.alias or name: field for name, field in Manifest.model_fields.items()}
_BOOLEAN = "Write `supported: true` or `supported: false`"


def repeated_key(subject: Subject) -> Iterator[Finding]:
    """Report duplicate keys, of which parsers use only the last."""
    for keys, line in subject.document.repeated:
        yield Finding(
            subject.document.path,
            line,
            "repeated-key",
            f"`{'.'.join(keys)}` appears twice, and only this one is used",
            "Remove one of the two.",
        )


def invalid_structure(subject: Subject) -> Iterator[Finding]:
    """Report missing and unknown keys, wrong types and malformed versions."""
    try:
        Manifest.model_validate(subject.document.data)
    except ValidationError as invalid:
        for error in invalid.errors():
            keys = tuple(map(str, error["loc"]))
            if keys[-1:] != ("[key]",):  # A name that is not a string is reported as an unknown dimension.
                rule, message, write = _explain(subject, keys, error)
                yield subject.finding(rule, keys[:-1] if rule == "missing-key" else keys, message, write)


def _explain(subject: Subject, keys: tuple[str, ...], error: Mapping[str, Any]) -> tuple[str, str, str]:
    """Return the rule, the message and the fix for a validation error."""
    value = error["input"]
    got = _kind(error["input"])
    match error["type"], keys:
        case _, ():
            required = ", ".join(f"`{key}:`" for key, field in _FIELDS.items() if field.is_required())
            return "not-a-manifest", f"expected a mapping, got {got}", f"Write the keys {required}."
        case "missing", (key,):
            example = "".join(f" '{_PATTERNS[one.pattern][1]}'" for one in _FIELDS[key].metadata)
            return "missing-key", f"`{key}` is missing", f"Write `{key}:{example}`."
        case "missing", (_, name, _):
            return "missing-key", f"`{name}` has no `supported` key", f"{_BOOLEAN} below it."
        case "extra_forbidden" | "invalid_key", (*parents, key):
            known = tuple(
                Entry.model_fields if parents else sorted(_FIELDS, key=lambda key: key == "$schema")
            )
            close = nearest(key, known)
            write = f"Write `{close}:`." if close else f"Remove it; the valid keys are {', '.join(known)}."
            return "unknown-key", f"unknown key `{key}`", write
        case "dict_type", (section,):
            message = f"expected a mapping of dimensions for `{section}`, got {got}"
            return "not-a-mapping", message, f"Write `{section}: {{}}` if nothing is declared yet."
        case "model_type", (_, name):
            write = f"Write `{name}: {{supported: {'true' if value is True else 'false'}}}`."
            return "not-a-mapping", f"expected a mapping for `{name}`, got {got}", write
        case "bool_type", (_, name, _):
            message = f"expected true or false for `{name}`, got {got}"
            return "not-a-boolean", message, f"{_BOOLEAN}, without quotes."
        case "string_pattern_mismatch", (*_, key):
            kind, example = _PATTERNS[error["ctx"]["pattern"]]
            message = f"expected {kind} for `{key}`, got {value[:40]!r}"
            return "malformed-version", message, f"Write `{key}: '{example}'`, with your own value."
    # YAML parses an unquoted 3.10 as 3.1.
    key = keys[-1]
    written = subject.document.written.get(keys)
    quoted = written and value is not None
    write = f"Write `{key}: '{written}'`, with the quotes." if quoted else f"Write a string after `{key}:`."
    return "not-a-text", f"expected a string for `{key}`, got {got}", write


def _kind(value: object) -> str:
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


SHAPE_RULES: tuple[Rule, ...] = (repeated_key, invalid_structure)
