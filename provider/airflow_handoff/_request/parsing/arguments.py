"""Parse and validate the arguments of HITL operators.

Literal arguments are validated when the Dag is parsed, and all arguments after templates are rendered.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from airflow.sdk import Param, timezone
from pydantic import TypeAdapter, ValidationError

from airflow_handoff.compat.params import has_default, select_task_params
from airflow_handoff.compat.python import is_template_string
from airflow_handoff.compat.structure import ParamsDict
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.delivery.links import parse_query_value
from airflow_handoff.hitl.question_parts import (
    MAX_COMMENT_CHARS,
    FormField,
    convert_schema_keys,
    find_default_problems,
    find_option_problems,
)

if TYPE_CHECKING:
    from airflow.sdk import DAG, BaseOperator, Context


_SCALAR_TYPES = (str, int, float, timedelta, type(None))
#: Arguments validated at parse time, in addition to the policy.
CHECKED_ARGUMENTS = ("options", "defaults", "multiple", "assigned_users", "response_timeout", "approval_key")
_LIST_TYPES = (list, tuple, set, frozenset)
_MAX_KEY_CHARS = 250
#: Headroom against datetime overflow, because the actual deadline is later than the one checked here.
_OVERFLOW_MARGIN = timedelta(days=36_500)


def is_template(value: object) -> bool:
    """Return whether *value* contains a Jinja template."""
    return any(mark in str(value) for mark in ("{{", "{%", "{#"))


def is_literal(value: object) -> bool:
    """Return whether *value* contains no template or anything else that is resolved at run time."""
    if isinstance(value, str):
        return not is_template(value)
    if isinstance(value, Mapping):
        return all(is_literal(item) for item in value.values())
    if isinstance(value, _LIST_TYPES):
        return all(is_literal(item) for item in value)
    return isinstance(value, _SCALAR_TYPES)


def find_literal_option_problems(operator_args: Mapping[str, Any]) -> list[str]:
    """Validate the options among an operator's arguments, if they are known when the Dag is parsed."""
    options = operator_args.get("options")
    if "options" not in operator_args or not is_literal(options):
        return []
    if not isinstance(options, _LIST_TYPES):
        return [describe_list_error("options", options)]
    return find_option_problems(deduplicate_options(options))


def find_literal_default_problems(operator_args: Mapping[str, Any]) -> list[str]:
    """Validate the defaults among an operator's arguments, if they and the options are known."""
    options = operator_args.get("options")
    defaults = operator_args.get("defaults")
    if defaults is None or not options:
        return []
    if not isinstance(options, _LIST_TYPES) or not is_literal([options, defaults]):
        return []
    return find_default_problems(to_string_list(defaults), list(options), bool(operator_args.get("multiple")))


def deduplicate_options(options: Iterable[Any]) -> list[Any]:
    """Return the options without repetitions, which stand for the same answer."""
    option_list = list(options)
    if not all(isinstance(option, str) for option in option_list):
        return option_list  # Validation reports them, and they may not be hashable.
    return list(dict.fromkeys(option_list))


def check_texts(subject: object, body: object) -> None:
    """Raise :class:`InvalidQuestion` for a t-string, which approvers would see as Python code."""
    if is_template_string(subject) or is_template_string(body):
        raise InvalidQuestion(
            'The subject or the body is a t-string. Write an f-string, as in f"Pay {amount}?".'
        )


def collect_errors(validate: Callable[..., object], *values: object) -> list[str]:
    """Call ``validate(*values)`` and return the message of its ``ValueError``, if any, as a list."""
    try:
        validate(*values)
    except ValueError as error:
        return [str(error)]
    return []


def to_string_list(value: Any) -> list[str]:
    """Convert a string or a possibly nested list to a flat list of strings.

    Numbers are converted to strings, because native template rendering turns numeric strings into numbers.
    """
    return [str(item) if isinstance(item, (int, float)) else item for item in flatten_list(value)]


def flatten_list(value: Any) -> list[Any]:
    """Convert one value or a possibly nested list to a flat list."""
    items: list[Any]
    if isinstance(value, (set, frozenset)):
        # The order of a set differs between processes, which would change the digest.
        items = sorted(value, key=str)
    elif isinstance(value, Iterable) and not isinstance(value, str):
        items = list(value)
    else:
        items = [value]
    flat: list[Any] = []
    for item in items:
        flat += flatten_list(item) if isinstance(item, (list, tuple)) else [item]
    return flat


def parse_duration(value: Any, name: str = "response_timeout") -> timedelta | None:
    """Parse a ``timedelta``, a number of seconds (also as a string) or an ISO 8601 duration.

    :param name: The argument name for error messages.
    :raises InvalidQuestion: If the value is not a positive duration.
    """
    if value is None:
        return None
    if isinstance(value, bool):
        raise InvalidQuestion(f'"{name}" must be a timedelta, got {value!r}.')
    raw_length = float(value) if _is_numeric_string(value) else value
    try:
        length: timedelta = (
            value if type(value) is timedelta else TypeAdapter(timedelta).validate_python(raw_length)
        )
        timezone.utcnow() + length + _OVERFLOW_MARGIN  # Raises if the deadline would be out of range.
    except (ValidationError, OverflowError):
        raise InvalidQuestion(f'"{name}" must be a timedelta, got {value!r}.') from None
    if length <= timedelta(0):
        raise InvalidQuestion(f'"{name}" must be positive, got {value!r}.')
    return length


def parse_due_date(value: object) -> datetime | None:
    """Return a ``response_timeout`` that is a datetime or an ISO 8601 timestamp, and otherwise ``None``.

    A naive value is in Airflow's default time zone.
    """
    if isinstance(value, str) and re.match(r"\d{4}-\d\d-\d\d[T ]", value):
        with suppress(ValidationError):
            value = TypeAdapter(datetime).validate_python(value)
    if not isinstance(value, datetime):
        return None
    aware = value if value.tzinfo else timezone.convert_to_utc(value)
    return datetime.fromtimestamp(aware.timestamp(), timezone.utc)


def parse_relative_timeout(value: object) -> timedelta | None:
    """Parse a ``response_timeout``. Return ``None`` if there is none or it is a due date."""
    # The standard operators wait indefinitely with timedelta(0).
    if value == timedelta(0) or parse_due_date(value):
        return None
    return parse_duration(value)


def validate_approval_key(value: object) -> str:
    """Validate an approval key.

    :raises InvalidQuestion: If it cannot be used as a URL path segment.
    """
    if (
        isinstance(value, str)
        and 0 < len(value) <= _MAX_KEY_CHARS
        and "/" not in value
        and value.isprintable()
    ):
        return value
    raise InvalidQuestion(
        f'"approval_key" must be a string of 1 to {_MAX_KEY_CHARS} printable characters without "/", '
        f"got {value!r}."
    )


def _is_numeric_string(value: object) -> bool:
    return isinstance(value, str) and value.strip().replace(".", "", 1).isdecimal()


def describe_list_error(name: str, value: object) -> str:
    if not value:
        return f'"{name}" cannot be empty. Provide at least one value.'
    return (
        f'"{name}" must be a list of strings, got {value!r}. To compute the list, use an XComArg or set '
        "render_template_as_native_obj=True on the Dag."
    )


_COMMENT_FIELD = {
    "value": None,
    "description": "An optional comment, saved with your answer.",
    "schema": {
        "type": ["null", "string"],
        "title": "Comment",
        "format": "multiline",
        "maxLength": MAX_COMMENT_CHARS,
    },
    "source": "task",
}


def build_form_fields(
    params: Mapping[str, Any] | None,
    *,
    task_param_names: Collection[str] | None = None,
    dag: DAG | None = None,
) -> dict[str, FormField]:
    """Build form fields from the task's params. A param without a default is a required field.

    :param task_param_names: The params that the task does not inherit from the Dag. Defaults to all.
    :raises InvalidQuestion: If a name is not a string.
    """
    if task_param_names is None:
        task_param_names = params or ()
    task_params = select_task_params(params, dag, task_param_names)
    if invalid_names := [name for name in task_params if not isinstance(name, str)]:
        raise InvalidQuestion(f"param names must be strings, got {invalid_names!r}.")
    return {
        name: FormField(
            name=name,
            schema=convert_schema_keys(param.schema),
            description=param.description,
            has_default=has_default(param),
            value=param.value if has_default(param) else None,
        )
        for name, param in task_params.items()
    }


def build_default_params(form: Mapping[str, FormField]) -> ParamsDict:
    """Return a form's defaults as ``params`` for templates.

    The schemas are omitted, because Airflow validates those before the task starts and would fail on a
    required field.
    """
    return ParamsDict({field.name: Param(field.value) for field in form.values() if field.has_default})


class PartialTemplate(str):
    """Marks a template passed to ``partial``. Values passed to ``expand`` are never rendered."""

    __slots__ = ()


def mark_templates(params: Mapping[str, Any]) -> dict[str, Any]:
    """Return *params* with templates marked for rendering."""
    marked_params = dict(params)
    for name, param in params.items():
        if isinstance(param, Param) and isinstance(param.value, str) and is_template(param.value):
            marked_params[name] = Param(PartialTemplate(param.value), param.description, schema=param.schema)
        elif isinstance(param, str) and is_template(param):
            marked_params[name] = PartialTemplate(param)
    return marked_params


def render_defaults(
    task: BaseOperator, fields: Iterable[FormField], context: Context
) -> Iterator[tuple[str, FormField]]:
    """Yield the fields with their defaults rendered and converted to the schema's type."""
    for field in fields:
        value = task.render_template(field.value, context)
        if isinstance(value, str) and "type" in field.schema:
            value = parse_query_value(value, field.schema)
        yield field.name, replace(field, value=value)


def build_comment_field(mode: str | None) -> dict[str, Any]:
    """Return the comment field in the format of the Airflow UI.

    :param mode: ``required`` makes the field mandatory. ``required_on_reject`` changes only its description.
    """
    field = dict(_COMMENT_FIELD)
    if mode == "required":
        schema = {**_COMMENT_FIELD["schema"], "type": "string", "minLength": 1}  # type: ignore[dict-item]
        return {**field, "description": "The reason for your decision.", "schema": schema}
    if mode == "required_on_reject":
        field["description"] = "Required if you reject."
    return field
