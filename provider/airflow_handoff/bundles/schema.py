"""Validate user-written bundle manifests against the published JSON Schema."""

from __future__ import annotations

import datetime
import json
from collections.abc import Iterator, Mapping, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Any

import yaml

from airflow_handoff._utils.suggestions import find_closest_match, format_suggestion
from airflow_handoff._utils.textfile import build_strict_loader, describe_yaml_error, read_user_bytes
from airflow_handoff.bundles.metadata import (
    BundleMetadata,
    InvalidBundle,
    TaskOptions,
    decoded,
    parse_metadata,
    rejected,
)

_MANIFEST_KEYS = ("airflow_bundle_metadata_version", "sdk", "source", "dags", "entrypoint_path", "approvals")
_DAG_KEYS = ("tasks", "task_options")
_TYPE_DESCRIPTIONS = {"array": "a list", "object": "a mapping", "string": "a string"}
_OPTION_KEYS = tuple(TaskOptions.model_fields)


def load_manifest_schema() -> dict[str, Any]:
    """Return the JSON Schema of a manifest."""
    text = (files("airflow_handoff.bundles") / "manifest.schema.json").read_text()
    schema: dict[str, Any] = json.loads(text)
    return schema


def read_user_manifest(path: Path) -> tuple[BundleMetadata, list[str]]:
    """
    Read a user-written manifest for packing.

    :returns: The manifest, and warnings about ignored keys.
    :raises BundleError: With every error and a suggested fix for each.
    """
    try:
        content = read_user_bytes(path)
        data = decoded(content, build_strict_loader())
    except OSError as error:
        raise rejected(path, f"cannot be read: {error.strerror}") from error
    except yaml.YAMLError as error:
        line_number, problem = describe_yaml_error(content, error)
        raise rejected(path, f"is not YAML: line {line_number}: {problem}") from error
    except ValueError as error:
        raise rejected(path, f"cannot be read: {error}") from error
    if not isinstance(data, Mapping):
        actual = "nothing" if data is None else f"a {type(data).__name__}"
        raise rejected(path, f"expected a mapping with sdk and dags, got {actual}")
    problems = list(find_manifest_problems(data))
    if problems:
        raise rejected(path, "; ".join(problems))
    try:
        return parse_metadata(data), list(_find_ignored_keys(data))
    except InvalidBundle as error:
        raise rejected(path, error) from error


def find_manifest_problems(data: Mapping[str, Any]) -> Iterator[str]:
    """Yield each schema violation in a decoded manifest, with a suggested fix."""
    import jsonschema

    validator = jsonschema.Draft202012Validator(load_manifest_schema())
    for error in sorted(validator.iter_errors(data), key=lambda error: [str(part) for part in error.path]):
        # A Dag can be a list or a mapping. Report the specific errors for the form that was used.
        nested_errors = []
        if error.context and isinstance(error.instance, Mapping):
            nested_errors = [nested for nested in error.context if nested.path]
        for specific_error in nested_errors or [error]:
            location = ".".join(map(str, specific_error.absolute_path))
            yield _describe_error(location, specific_error)
    dags = data.get("dags")
    if not isinstance(dags, Mapping):
        return
    for dag_id, entry in dags.items():
        if isinstance(entry, Mapping):
            yield from _find_dag_problems(dag_id, entry)


def _find_dag_problems(dag_id: str, entry: Mapping[str, Any]) -> Iterator[str]:
    """Yield the mistakes in a Dag's entry that the schema cannot express."""
    if entry.keys().isdisjoint(_DAG_KEYS):  # Its keys are tasks.
        for key, value in entry.items():
            if isinstance(value, list):
                yield f"dags.{dag_id}.{key}: unexpected list{_suggest_key(key, _DAG_KEYS)}"
    elif isinstance(entry.get("tasks"), list):
        for task in entry.get("task_options") or ():
            if task not in entry["tasks"]:
                hint = format_suggestion(task, entry["tasks"], list_choices=True, cutoff=0.5)
                yield f"dags.{dag_id}.task_options: the Dag has no task {task!r}{hint}"


def _describe_missing_quotes(location: str, error: Any) -> str | None:
    """Describe a value that YAML has not parsed as a string, if that is the error."""
    value = error.instance
    if isinstance(value, (datetime.date, datetime.datetime)):
        return f'{location}: YAML parses {value} as a date; put it in quotes: "{value}"'
    expects_string = error.validator == "type" and error.validator_value == "string"
    if expects_string and isinstance(value, bool):
        return (
            f"{location}: YAML parses yes, no, on and off as booleans (got {str(value).lower()}); put it in "
            "quotes"
        )
    if expects_string and isinstance(value, (int, float)):
        return f'{location}: expected a string, got the number {value}; put it in quotes: "{value}"'
    return None


def _describe_error(location: str, error: Any) -> str:
    value = error.instance
    if message := _describe_missing_quotes(location, error):
        return message
    if error.validator == "required":
        missing_key = error.message.split("'")[1]
        similar_key = find_closest_match(missing_key, value)
        hint = f"is {similar_key!r} a typo?" if similar_key else "add it"
        prefix = f"{location}." if location else ""
        return f"{prefix}{missing_key}: is missing; {hint}"
    if location == "dags" and not value:
        return "dags: declares no Dags; list them, `dags: {my_dag: {tasks: [my_task]}}`"
    if error.validator == "pattern":
        return f"{location}: {value!r} does not match {error.validator_value}"
    if location.endswith(".execution_timeout"):
        return f"{location}: expected a positive number of seconds, such as 300, got {value!r}"
    if error.validator == "type" and error.validator_value in _TYPE_DESCRIPTIONS:
        actual = "nothing" if value is None else repr(value)
        return f"{location}: expected {_TYPE_DESCRIPTIONS[error.validator_value]}, got {actual}"
    if error.validator == "oneOf":
        return f"{location}: expected a list of task ids or a mapping with `tasks`, got {value!r}"
    return f"{location or 'the manifest'}: {error.message}"


def _find_ignored_keys(data: Mapping[str, Any]) -> Iterator[str]:
    yield from _describe_unknown_keys(data, _MANIFEST_KEYS)
    for dag_id, entry in data["dags"].items():
        if isinstance(entry, Mapping) and not entry.keys().isdisjoint(_DAG_KEYS):  # else its keys are tasks
            yield from _describe_unknown_keys(entry, _DAG_KEYS, f" of {dag_id}")
            for task, options in (entry.get("task_options") or {}).items():
                yield from _describe_unknown_keys(options, _OPTION_KEYS, f" of {dag_id}.{task}")


def _describe_unknown_keys(
    mapping: Mapping[str, Any], valid_keys: Sequence[str], owner_suffix: str = ""
) -> Iterator[str]:
    for key in mapping:
        if key not in valid_keys:
            yield f"unknown key {key!r}{owner_suffix} is ignored{_suggest_key(key, valid_keys)}"


def _suggest_key(name: object, valid_keys: Sequence[str]) -> str:
    return format_suggestion(name, valid_keys, cutoff=0.5)
