"""Keep Airflow's rendering of templates from changing literal arguments or dropping a restriction."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import jinja2

from airflow_handoff._request import arguments
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.attributes import PolicyArguments

#: The arguments of the standard operators that only Handoff renders.
EXTRA_TEMPLATE_FIELDS = ("options", "defaults", "assigned_users")
#: The template fields whose absence would let more users answer, or more tasks run.
_RESTRICTIONS = ("assigned_users", "escalate_to", "ignore_downstream_trigger_rules")
#: The template fields in which text without a template stays text.
_ARGUMENTS = frozenset(
    (
        "subject",
        "body",
        "approval_key",
        "attachments",
        "policy",
        "payload_schema",
        *EXTRA_TEMPLATE_FIELDS,
        *_RESTRICTIONS,
    )
)


def find_argument_names(task: Any, content: object) -> frozenset[str]:
    """Return the arguments of Handoff that have *content* as their value. Airflow does not pass the name."""
    if content is None:
        return frozenset()
    return frozenset(name for name in _ARGUMENTS if content is getattr(task, name, None))


def is_kept_as_written(task: Any, content: object) -> bool:
    """Return whether *content* is an attachment's path, or literal options or assignees."""
    # Airflow 3.1 fails if a local path does not exist, and the task may resume on another worker.
    if type(content) is type(Path()) and isinstance(task.attachments, Mapping):
        return any(content is source for source in task.attachments.values())
    if not any(content is getattr(task, name, None) for name in EXTRA_TEMPLATE_FIELDS):
        return False
    return arguments.is_literal(content) and not _has_template_syntax(content, task.get_template_env())


def _has_template_syntax(value: object, environment: jinja2.Environment) -> bool:
    """Return whether a string, or one in a list, contains a template with the Dag's delimiters."""
    marks = (environment.variable_start_string, environment.block_start_string)
    return any(mark in str(text) for mark in marks for text in arguments.to_string_list(value))


def restore_literals(original: Any, rendered: Any, environment: jinja2.Environment) -> Any:
    """Undo the conversion of text without a template. Native rendering would make ``"1.50"`` a number."""
    if isinstance(original, str):
        is_converted = not isinstance(rendered, str) and not _has_template_syntax(original, environment)
        return original if is_converted else rendered
    if type(original) is dict and type(rendered) is dict:
        return {key: restore_literals(original[key], value, environment) for key, value in rendered.items()}
    if type(original) in (list, tuple) and type(rendered) is type(original):
        pairs = zip(original, rendered, strict=True)
        return type(original)(
            restore_literals(item, rendered_item, environment) for item, rendered_item in pairs
        )
    return rendered


def is_nothing(value: object) -> bool:
    """Return whether a rendered value is ``None`` or undefined. Without native rendering, that is ``""``."""
    return value is None or isinstance(value, jinja2.Undefined) or (isinstance(value, str) and not value)


def check_restrictions(task: Any, empty_arguments: Collection[str], policy: PolicyArguments) -> None:
    """Raise if the template of a restriction has no value.

    :param empty_arguments: The template fields that rendered as nothing. A subclass may have set them since.
    """
    values = {name: getattr(task, name) for name in _RESTRICTIONS if name in empty_arguments}
    if not arguments.is_literal(policy.written.get("distinct_from")):
        values["distinct_from"] = policy.get_field("distinct_from")
    for name, value in values.items():
        if is_nothing(value):
            raise InvalidQuestion(
                f'"{name}" rendered as None or is undefined. If no restriction is intended, give its '
                "template a default, such as an empty list."
            )
