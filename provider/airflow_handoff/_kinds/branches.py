"""Match the options of a branch operator with its downstream tasks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._request.parsing import arguments, dagchecks
from airflow_handoff.exceptions import InvalidQuestion

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator


def check_options_mapping(options: Any, options_mapping: Any) -> None:
    """Validate ``options_mapping``. Its keys are checked only if *options* is a literal.

    :raises InvalidQuestion: If a key is not an option or a value is not a string.
    """
    if not isinstance(options_mapping, Mapping):
        return
    are_options_known = options is not None and arguments.is_literal(options)
    if are_options_known and (unknown := sorted(set(options_mapping) - set(options))):
        raise InvalidQuestion(f"`options_mapping` contains keys that are not in `options`: {unknown}")
    invalid_entries = {key: value for key, value in options_mapping.items() if not isinstance(value, str)}
    if invalid_entries:
        raise InvalidQuestion(
            f"`options_mapping` values must be strings (task_ids).\nInvalid entries: {invalid_entries}"
        )


def resolve_targets(
    task: Operator, options: Iterable[str], options_mapping: Mapping[str, str]
) -> dict[str, list[str]]:
    """Return the IDs of the downstream tasks that *options* select, by the name of each task or group."""
    return dagchecks.resolve_branch_targets(task, [options_mapping.get(name, name) for name in options])


def check_instance_targets(task: Operator, operator_args: Mapping[str, Any]) -> None:
    """Check that each literal option of a mapped instance matches a downstream task."""
    options = operator_args.get("options")
    options_mapping = operator_args.get("options_mapping") or {}
    if options is not None and arguments.is_literal(options) and isinstance(options_mapping, Mapping):
        resolve_targets(task, options, options_mapping)
