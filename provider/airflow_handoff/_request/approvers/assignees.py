"""Parse assignees, and resolve groups, roles and email addresses to users.

Airflow matches assignees by ID only, so they are resolved before the HITL row is written.
"""

from __future__ import annotations

import importlib
import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from pydantic import ValidationError

from airflow_handoff._request.functions import await_result
from airflow_handoff.compat.errors import AirflowException
from airflow_handoff.exceptions import HandoffError, InvalidQuestion
from airflow_handoff.hitl.policy_fields import ANYONE, USER_LISTS
from airflow_handoff.hitl.respondent import Respondent

_KINDS = ("group", "role", "email")
_REFERENCE_PATTERN = re.compile(rf"({'|'.join(_KINDS)}):(.+)")
_VARIABLE_PREFIX = "variable:"
_OPENING_BRACKETS = ("[", "{", "(")

Resolver = Callable[[str, str], Any]


class ResolverFailed(HandoffError, AirflowException):
    """Raised when a group, role or email address cannot be resolved. No request is created.

    :param reference: The reference that failed.
    """

    def __init__(self, reference: AssigneeReference, reason: str) -> None:
        super().__init__(f"The request was not created because {reference} could not be resolved: {reason}")
        self.reference = reference


class AssigneeReference(NamedTuple):
    """An unresolved reference to a group, role or email address."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


def parse_references(
    value: object, name: str = "assigned_users"
) -> tuple[Respondent | AssigneeReference, ...]:
    """Parse one or more user IDs, ``{"id", "name"}`` mappings, groups, roles or email addresses.

    :param name: The argument name for error messages.
    :returns: Nothing if any user may answer.
    :raises InvalidQuestion: If an item is invalid.
    """
    if value is None:
        return ()
    items = _wrap_in_list(value)
    if ANYONE not in items:
        return tuple(_parse_reference(item, value, name) for item in items)
    if name not in USER_LISTS or len(items) > 1:
        raise InvalidQuestion(
            f'"{ANYONE}" lets any user answer, so it must be the only value of "assigned_users" or '
            f'"escalate_to". Remove it from "{name}", or remove the other users.'
        )
    return ()


def _wrap_in_list(value: object) -> list[object]:
    if isinstance(value, (str, Mapping, Respondent, AssigneeReference)) or not isinstance(value, Iterable):
        return [value]
    return list(value)


def _parse_reference(item: object, value: object, name: str) -> Respondent | AssigneeReference:
    if isinstance(item, AssigneeReference):
        return item
    if isinstance(item, str) and (match := _REFERENCE_PATTERN.fullmatch(item)):
        return AssigneeReference(match[1], match[2])
    if isinstance(item, Mapping) and len(item) == 1 and next(iter(item)) in _KINDS:
        kind, reference_name = next(iter(item.items()))
        if isinstance(reference_name, str) and reference_name:
            return AssigneeReference(kind, reference_name)
    try:
        user = Respondent.from_value(item)
    except ValidationError:
        user = Respondent(id="", name="")
    # Catch template mistakes: Jinja renders a list as its repr, and a missing value as an empty string.
    if not (user.id or user.name) or user.id[:1] in _OPENING_BRACKETS:
        raise InvalidQuestion(
            f'"{name}" must be one or more usernames or {{"id": ..., "name": ...}}, got {value!r}. '
            "To compute the list, use an XComArg or set render_template_as_native_obj=True on the Dag."
        )
    return user


def parse_users(value: object, name: str = "assigned_users") -> tuple[Respondent, ...]:
    """Parse assignees without a resolver.

    :raises InvalidQuestion: If an item is not a user.
    """
    return resolve_references(parse_references(value, name), resolver=None)


def resolve_references(
    assignees: Iterable[Respondent | AssigneeReference], resolver: Resolver | None
) -> tuple[Respondent, ...]:
    """Resolve references to distinct users.

    :raises InvalidQuestion: If a reference needs a resolver and there is none.
    :raises ResolverFailed: If the resolver fails or returns no users.
    """
    user_by_id: dict[str, Respondent] = {}
    for assignee in assignees:
        if isinstance(assignee, Respondent):
            user_by_id.setdefault(assignee.id, assignee)
        else:
            for user in _call_resolver(assignee, resolver):
                user_by_id.setdefault(user.id, user)
    return tuple(user_by_id.values())


def _call_resolver(reference: AssigneeReference, resolver: Resolver | None) -> tuple[Respondent, ...]:
    if resolver is None:
        return _resolve_from_accounts(reference)
    try:
        members = _wrap_in_list(await_result(resolver(reference.kind, reference.name)))
        assignees = tuple(Respondent.from_value(member) for member in members if member is not None)
    except Exception as error:
        raise ResolverFailed(reference, f"the resolver raised {type(error).__name__}: {error}") from error
    if not assignees or any(not user.id for user in assignees):
        raise ResolverFailed(reference, "the resolver returned no users.")
    return assignees


def build_placeholder_user(kind: str, name: str) -> Respondent:
    """Stand in for the built-in resolver while a Dag is parsed.

    :raises InvalidQuestion: If the reference needs a custom resolver.
    """
    if kind == "group":
        raise InvalidQuestion(
            f"group:{name} is not a user. Pass resolver= to look up groups, or list users, email addresses "
            "or FAB roles."
        )
    if kind == "email":
        return Respondent.from_value(name)
    return Respondent.from_value(f"{kind}:{name}")


def validate_assignees(value: object) -> None:
    """Validate assignees at parse time, without looking up roles."""
    for assignee in parse_references(value):
        if not isinstance(assignee, Respondent):
            build_placeholder_user(assignee.kind, assignee.name)


class RoleNotResolved(InvalidQuestion):
    """Raised when the members of a role are needed outside a running task."""


def _resolve_from_accounts(reference: AssigneeReference) -> tuple[Respondent, ...]:
    """Resolve a FAB role. Email addresses are matched on each answer, so they need no account yet."""
    from airflow.sdk import get_current_context

    from airflow_handoff._airflow import plugin_calls

    if reference.kind != "role":
        return (build_placeholder_user(*reference),)
    try:
        ti = get_current_context()["ti"]
    except RuntimeError:
        raise RoleNotResolved(f"{reference} can be resolved only in a running task.") from None
    if not (members := plugin_calls.fetch_role_members(ti, reference.name)):
        reason = (
            "no active user has this role. Roles require the FAB auth manager and the plugin, or resolver=."
        )
        raise ResolverFailed(reference, reason)
    return tuple(map(Respondent.from_value, members))


def load_resolver(argument: Any) -> Resolver | None:
    """Convert the ``resolver`` argument to a callable.

    :raises InvalidQuestion: If the argument is invalid.
    """
    if argument is None:
        return None
    if isinstance(argument, Mapping):
        return _build_mapping_resolver(argument)
    if callable(argument):
        return argument  # type: ignore[no-any-return]
    if isinstance(argument, str) and argument.startswith(_VARIABLE_PREFIX):
        return _build_mapping_resolver(_read_resolver_variable(argument.removeprefix(_VARIABLE_PREFIX)))
    resolver = _import_resolver(argument) if isinstance(argument, str) else None
    if not callable(resolver):
        raise InvalidQuestion(
            f'"resolver" must be a callable, its path, a mapping or "variable:NAME", got {argument!r}.'
        )
    return resolver  # type: ignore[no-any-return]


def _import_resolver(path: str) -> Any:
    module, _, name = path.rpartition(".")
    if not module:
        return None
    try:
        return getattr(importlib.import_module(module), name)
    except Exception as error:
        raise InvalidQuestion(f'"resolver" {path!r} cannot be loaded: {error}.') from error


def _read_resolver_variable(name: str) -> Mapping[str, Any]:
    from airflow.sdk import Variable

    try:
        # With deserialize_json, Airflow reports invalid JSON as a missing Variable.
        value = json.loads(Variable.get(name))
    except json.JSONDecodeError as error:
        problem = (
            f"Variable {name!r} is not valid JSON in line {error.lineno}, column {error.colno}: {error.msg}."
        )
        raise ResolverFailed(AssigneeReference("variable", name), problem) from None
    except Exception as error:
        raise ResolverFailed(
            AssigneeReference("variable", name), f"{type(error).__name__}: {error}"
        ) from error
    if not isinstance(value, Mapping):
        raise InvalidQuestion(
            f"Variable {name!r} must be a JSON object that maps groups, roles or email addresses to users."
        )
    return value


def _build_mapping_resolver(mapping: Mapping[str, Any]) -> Resolver:
    def find_members(kind: str, name: str) -> object:
        return mapping.get(f"{kind}:{name}") or ()

    return find_members
