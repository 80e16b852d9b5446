"""Keep Airflow's rendering of templates from changing literal arguments or dropping a restriction."""

from __future__ import annotations

import ast
import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jinja2
from pydantic_core import to_jsonable_python

from airflow_handoff._arguments.attributes import BaseHITLOperator
from airflow_handoff._request.parsing import arguments
from airflow_handoff.hitl.policy_fields import FIELDS, RESTRICTIONS

if TYPE_CHECKING:
    from airflow.sdk import Context


#: The arguments of the standard operators that only Handoff renders.
EXTRA_TEMPLATE_FIELDS = ("options", "defaults", "assigned_users")
#: The arguments, and the field of a group or escalation step, that take a list of names.
_NAME_LISTS = frozenset(("assigned_users", "distinct_from", "escalate_to", "users"))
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
        *(name for name in RESTRICTIONS if name not in FIELDS),
    )
)


def find_argument_names(task: BaseHITLOperator, content: object) -> frozenset[str]:
    """Return the arguments of Handoff that have *content* as their value. Airflow does not pass the name."""
    if content is None:
        return frozenset()
    return frozenset(name for name in _ARGUMENTS if content is getattr(task, name, None))


def is_kept_as_written(task: BaseHITLOperator, content: object) -> bool:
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


def restore_types(
    original: Any, rendered: Any, names: Collection[str], environment: jinja2.Environment
) -> Any:
    """Undo conversions: native rendering makes ``"1.50"`` a number, and the default makes a list text.

    :param names: The arguments or keys that have this value.
    """
    if isinstance(original, str):
        if not _has_template_syntax(original, environment):
            return rendered if isinstance(rendered, str) else original
        if "options" in names:
            return _restore_option_texts(rendered)
        return rendered if _NAME_LISTS.isdisjoint(names) else _parse_list_text(rendered)
    if type(original) is dict and type(rendered) is dict:
        is_policy = not {"policy", "groups", "escalation"}.isdisjoint(names)
        return {
            key: restore_types(original[key], value, [key] if is_policy else [], environment)
            for key, value in rendered.items()
        }
    if type(original) in (list, tuple) and type(rendered) is type(original):
        item_names = set(names) - _NAME_LISTS
        pairs = zip(original, rendered, strict=True)
        return type(original)(
            restore_types(item, rendered_item, item_names, environment) for item, rendered_item in pairs
        )
    return rendered


def _restore_option_texts(rendered: object) -> object:
    if isinstance(rendered, list | tuple):
        return list(map(_restore_option_texts, rendered))
    return str(rendered) if isinstance(rendered, int | float) else rendered


def _parse_list_text(value: object) -> object:
    if isinstance(value, str) and value.startswith("["):
        with suppress(SyntaxError, TypeError, ValueError):
            return ast.literal_eval(value)
    return value


def render_argument(task: BaseHITLOperator, name: str, value: object, context: Context) -> object:
    """Render an argument that was stored after Airflow rendered the others, and return it."""
    policy = task._policy_arguments.update_templated()
    if name in policy.templated:
        template = policy.templated[name]
        rendered = restore_types(
            template, task.render_template(template, context), [name], task.get_template_env()
        )
        task._policy_arguments = replace(policy, templated={**policy.templated, name: rendered})
        return task._policy_arguments.get_field(name)
    if name in _ARGUMENTS or name in ("response_timeout", "reject_policy"):
        value = task.render_template(value, context)
        setattr(task, name, value)
    return value


def convert_to_json(value: object) -> object:
    """Return an argument in JSON types, with ``None`` for what the task has yet to compute."""
    try:
        json.dumps(value)
    except TypeError:
        return to_jsonable_python(value, fallback=lambda _: None)
    return value


def is_nothing(value: object) -> bool:
    """Return whether a rendered value is ``None`` or undefined. Without native rendering, that is ``""``."""
    return value is None or isinstance(value, jinja2.Undefined) or (isinstance(value, str) and not value)


def find_empty_restrictions(task: BaseHITLOperator, operator_args: Mapping[str, Any]) -> frozenset[str]:
    """Return the restrictions whose template has no value, unless a subclass has set them since."""
    names = set(task._execution.empty_arguments)
    if not arguments.is_literal(task._policy_arguments.written.get("distinct_from")):
        names.add("distinct_from")
    restrictions = names.intersection(RESTRICTIONS, operator_args)
    return frozenset(name for name in restrictions if is_nothing(operator_args[name]))
