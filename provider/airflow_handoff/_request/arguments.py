"""Parse and validate the arguments of HITL operators.

Literal arguments are validated when the Dag is parsed, and all arguments after templates are rendered.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Protocol

from airflow.sdk import Param, timezone
from pydantic import TypeAdapter, ValidationError

from airflow_handoff._request.assignees import checked, people, references
from airflow_handoff.compat.params import has_default, own_params
from airflow_handoff.compat.structure import ParamsDict
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.delivery.links import value_of
from airflow_handoff.hitl.fields import field_type
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.schema import json_types
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.question import (
    MAX_COMMENT_CHARS,
    FormField,
    Question,
    default_problems,
    form_problems,
    json_problems,
    option_problems,
)

if TYPE_CHECKING:
    from airflow.sdk import DAG, BaseOperator, Context


_TIMEDELTA: TypeAdapter[timedelta] = TypeAdapter(timedelta)
_PLAIN = (str, int, float, timedelta, type(None))
#: Arguments validated at parse time, in addition to the policy.
CHECKED = ("options", "defaults", "multiple", "assigned_users", "response_timeout", "approval_key")
_LISTS = (list, tuple, set, frozenset)
_MAX_KEY = 250
#: Headroom against datetime overflow, because the actual deadline is later than the one checked here.
_SPARE = timedelta(days=36_500)


class CheckedPolicy(Protocol):
    """The part of a policy that :func:`check_literals` needs."""

    @property
    def has_resolver(self) -> bool:
        """Whether groups can be resolved."""

    def problems(self, kind: str, given: Mapping[str, Any]) -> list[str]:
        """Return the errors that can be detected at parse time."""


def is_template(value: Any) -> bool:
    """Return whether *value* contains a Jinja template."""
    return any(mark in str(value) for mark in ("{{", "{%", "{#"))


def is_literal(value: Any) -> bool:
    """Return whether *value* contains no template or anything else that is resolved at run time."""
    if isinstance(value, str):
        return not any(mark in value for mark in ("{{", "{%", "{#"))
    if isinstance(value, Mapping):
        return all(is_literal(item) for item in value.values())
    if isinstance(value, _LISTS):
        return all(is_literal(item) for item in value)
    return isinstance(value, _PLAIN)


def check_literals(
    kind: str,
    given: Mapping[str, Any],
    form: Mapping[str, FormField],
    policy: CheckedPolicy | None,
    *,
    final: bool = True,
) -> None:
    """Validate the arguments that are known when the Dag is parsed.

    :param given: The operator's arguments by name. Missing arguments are not validated.
    :param policy: The policy, if there is one.
    :param final: Whether the policy is complete. Part of a mapped task's policy may be known only at run
        time.
    :raises InvalidQuestion: With one sentence per error.
    """
    known = {name: given[name] for name in CHECKED if name in given and is_literal(given[name])}
    problems = form_problems(form)
    problems += literal_option_problems(known) + literal_default_problems(known)
    # Groups are valid assignees only if there is a resolver.
    who = references if not final or (policy and policy.has_resolver) else checked
    for name, read in (("assigned_users", who), ("response_timeout", duration), ("approval_key", key)):
        if known.get(name) is not None:
            problems += errors_from(read, known[name])
    if policy and not problems:
        problems += policy.problems(kind, given)
    if problems:
        raise InvalidQuestion(" ".join(problems))


def literal_option_problems(given: Mapping[str, Any]) -> list[str]:
    """Validate the options among an operator's arguments, if they are known when the Dag is parsed."""
    options = given.get("options")
    if "options" not in given or not is_literal(options):
        return []
    return (
        option_problems(distinct(options))
        if isinstance(options, _LISTS)
        else [_not_a_list("options", options)]
    )


def literal_default_problems(given: Mapping[str, Any]) -> list[str]:
    """Validate the defaults among an operator's arguments, if they and the options are known."""
    options = given.get("options")
    defaults = given.get("defaults")
    if (
        defaults is None
        or not options
        or not isinstance(options, _LISTS)
        or not is_literal([options, defaults])
    ):
        return []
    return default_problems(texts(defaults), list(options), bool(given.get("multiple")))


def distinct(options: Iterable[Any]) -> list[Any]:
    """Return the options without repetitions, which stand for the same answer."""
    listed = list(options)
    return list(dict.fromkeys(listed)) if all(isinstance(one, str) for one in listed) else listed


def errors_from(read: Any, *values: Any) -> list[str]:
    """Call ``read(*values)`` and return the message of its ``ValueError``, if any, as a list."""
    try:
        read(*values)
    except ValueError as error:
        return [str(error)]
    return []


def question(
    *,
    subject: Any,
    body: Any,
    options: Any,
    defaults: Sequence[str] | None,
    multiple: bool,
    form: Mapping[str, FormField],
    assigned_users: Any,
) -> Question:
    """Build the question from rendered arguments.

    :raises InvalidQuestion: If the arguments are invalid.
    """
    if isinstance(options, (str, Mapping)) or not isinstance(options, Iterable):
        raise InvalidQuestion(_not_a_list("options", options))
    offered = distinct(texts(options))
    problems = option_problems(offered)
    if defaults is not None:
        problems += default_problems(defaults, offered, multiple)
    if subject is None:
        problems.append('"subject" is required.')
    if problems:
        raise InvalidQuestion(" ".join(problems))
    asked = Question(
        subject=str(subject),
        body=None if body is None else str(body),
        options=tuple(offered),
        multiple=multiple,
        form=dict(form),
        assigned_users=people(assigned_users) if assigned_users else (),
    )
    if problems := question_problems(asked):
        raise InvalidQuestion(" ".join(problems))
    return asked


def question_problems(question: Question) -> list[str]:
    """Return the reasons why a question cannot be stored or displayed."""
    values = question.model_dump(exclude={"form"})
    found = [f'"{name}" {problem}.' for name in values for problem in json_problems(values[name])]
    if (length := len(question.body or "")) > MAX_CHARS:
        found.append(
            f'"body" has {length:,} characters, but the page can display only {MAX_CHARS:,}. Shorten it '
            "and link to the rest, so that approvers see everything they approve."
        )
    return [*found, *form_problems(question.form)]


def texts(value: Any) -> list[str]:
    """Convert a string or a possibly nested list to a flat list of strings.

    Numbers are converted to strings, because native template rendering turns numeric strings into numbers.
    """
    items = [value] if isinstance(value, str) or not isinstance(value, Iterable) else list(value)
    flat: list[str] = []
    # The order of a set differs between processes, which would change the digest.
    for item in sorted(items, key=str) if isinstance(value, (set, frozenset)) else items:
        if isinstance(item, (list, tuple)):
            flat += texts(item)
        else:
            flat.append(str(item) if isinstance(item, (int, float)) else item)
    return flat


def timeout(value: Any, name: str = "response_timeout") -> timedelta | None:
    """Parse a ``timedelta``, a number of seconds (also as a string) or an ISO 8601 duration.

    :param name: The argument name for error messages.
    :raises InvalidQuestion: If the value is not a positive duration.
    """
    if value is None:
        return None
    try:
        read = _TIMEDELTA.validate_python(float(value) if _is_number(value) else value)
        if isinstance(value, bool):
            raise OverflowError
        timezone.utcnow() + read + _SPARE
    except (ValidationError, OverflowError):
        raise InvalidQuestion(f'"{name}" must be a timedelta, got {value!r}.') from None
    if read <= timedelta(0):
        raise InvalidQuestion(f'"{name}" must be positive, got {value!r}.')
    return read


def due_date(value: Any) -> datetime | None:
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


def duration(value: Any) -> timedelta | None:
    """Parse a ``response_timeout``. Return ``None`` if there is none or it is a due date."""
    # The standard operators wait indefinitely with timedelta(0).
    return None if value == timedelta(0) or due_date(value) else timeout(value)


def key(value: Any) -> str:
    """Validate an approval key.

    :raises InvalidQuestion: If it cannot be used as a URL path segment.
    """
    if isinstance(value, str) and 0 < len(value) <= _MAX_KEY and "/" not in value and value.isprintable():
        return value
    raise InvalidQuestion(
        f'"approval_key" must be a string of 1 to {_MAX_KEY} printable characters without "/", got {value!r}.'
    )


def _is_number(value: Any) -> bool:
    return isinstance(value, str) and value.strip().replace(".", "", 1).isdecimal()


def _not_a_list(name: str, value: Any) -> str:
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


def form_fields(
    params: Mapping[str, Any] | None, *, given: Collection[str] | None = None, dag: DAG | None = None
) -> dict[str, FormField]:
    """Build form fields from the task's params. A param without a default is a required field.

    :param given: The params passed to the task, as opposed to inherited from the Dag. Defaults to all.
    :raises InvalidQuestion: If a name is not a string.
    """
    own = own_params(params, dag, params or () if given is None else given)
    if wrong := [name for name in own if not isinstance(name, str)]:
        raise InvalidQuestion(f"param names must be strings, got {wrong!r}.")
    return {
        name: FormField(
            name=name,
            schema=dict(param.schema),
            description=param.description,
            has_default=has_default(param),
            value=param.value if has_default(param) else None,
        )
        for name, param in own.items()
    }


def default_params(form: Mapping[str, FormField]) -> ParamsDict:
    """Return a form's defaults as ``params`` for templates.

    The schemas are omitted, because Airflow validates those before the task starts and would fail on a
    required field.
    """
    return ParamsDict({field.name: Param(field.value) for field in form.values() if field.has_default})


class PartialTemplate(str):
    """Marks a template passed to ``partial``. Values passed to ``expand`` are never rendered."""

    __slots__ = ()


def marked(params: Mapping[str, Any]) -> dict[str, Any]:
    """Return *params* with templates marked for rendering."""
    found = dict(params)
    for name, param in found.items():
        value = param.value if isinstance(param, Param) else param
        if isinstance(value, str) and is_template(value):
            found[name] = (
                Param(PartialTemplate(value), param.description, **param.schema)
                if param is not value
                else PartialTemplate(value)
            )
    return found


def rendered(
    task: BaseOperator, fields: Iterable[FormField], context: Context
) -> Iterator[tuple[str, FormField]]:
    """Yield the fields with their defaults rendered and converted to the schema's type."""
    for field in fields:
        value = task.render_template(field.value, context)
        if isinstance(value, str) and "type" in field.schema:
            value = value_of(value, field.schema)
        yield field.name, replace(field, value=value)


def schema_for_airflow_ui(field: FormField) -> dict[str, Any]:
    """Give the items of a nested list a type. The Airflow UI would otherwise show ``[object Object]``."""
    items = field.schema.get("items", {})
    kind = field_type(field)
    if "array" not in json_types(field.schema) or not isinstance(items, dict) or "type" in items:
        return field.schema
    if isinstance(kind, ListOf) and isinstance(kind.item, Record):
        types: Any = ["object", "null"] if kind.item.nullable else "object"
    elif isinstance(field.value, list | tuple) and any(isinstance(one, dict | list) for one in field.value):
        types = ["object", "array", "string", "number", "boolean", "null"]
    else:
        return field.schema
    return {**field.schema, "items": {**items, "type": types}}


def comment_field(mode: str | None) -> dict[str, Any]:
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
