"""Parse assignees, and resolve groups, roles and email addresses to users.

Airflow matches assignees by ID only, so they are resolved before the HITL row is written.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from pydantic import ValidationError

from airflow_handoff._airflow import accounts
from airflow_handoff.compat.errors import AirflowException
from airflow_handoff.exceptions import HandoffError, InvalidQuestion
from airflow_handoff.hitl.policy import Excluded
from airflow_handoff.hitl.question import Respondent

_KINDS = ("group", "role", "email")
_WRITTEN = re.compile(rf"({'|'.join(_KINDS)}):(.+)")
_VARIABLE = "variable:"
_OPENING = ("[", "{", "(")

Resolver = Callable[[str, str], Any]


class ResolverFailed(HandoffError, AirflowException):
    """Raised when a group, role or email address cannot be resolved. No request is created.

    :param reference: The reference that failed.
    """

    def __init__(self, reference: Named, reason: str) -> None:
        super().__init__(f"The request was not created because {reference} could not be resolved: {reason}")
        self.reference = reference


class Named(NamedTuple):
    """An unresolved reference to a group, role or email address."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


def references(value: Any, name: str = "assigned_users") -> tuple[Respondent | Named, ...]:
    """Parse one or more user IDs, ``{"id", "name"}`` mappings, groups, roles or email addresses.

    :param name: The argument name for error messages.
    :raises InvalidQuestion: If an item is invalid.
    """
    if value is None:
        return ()
    single = isinstance(value, (str, Mapping, Respondent, Named)) or not isinstance(value, Iterable)
    return tuple(_reference(item, value, name) for item in ([value] if single else list(value)))


def _reference(item: Any, value: Any, name: str) -> Respondent | Named:
    if isinstance(item, Named):
        return item
    if isinstance(item, str) and (found := _WRITTEN.fullmatch(item)):
        return Named(found[1], found[2])
    if isinstance(item, Mapping) and len(item) == 1 and next(iter(item)) in _KINDS:
        kind, called = next(iter(item.items()))
        if isinstance(called, str) and called:
            return Named(kind, called)
    try:
        user = Respondent.of(item)
    except ValidationError:
        user = Respondent(id="", name="")
    # Catch template mistakes: Jinja renders a list as its repr, and a missing value as an empty string.
    if not (user.id or user.name) or user.id[:1] in _OPENING:
        raise InvalidQuestion(
            f'"{name}" must be one or more usernames or {{"id": ..., "name": ...}}, got {value!r}. '
            "To compute the list, use an XComArg or set render_template_as_native_obj=True on the Dag."
        )
    return user


def people(value: Any, name: str = "assigned_users") -> tuple[Respondent, ...]:
    """Parse assignees without a resolver.

    :raises InvalidQuestion: If an item is not a user.
    """
    return resolved(references(value, name), None)


def resolved(found: Iterable[Respondent | Named], resolver: Resolver | None) -> tuple[Respondent, ...]:
    """Resolve references to distinct users.

    :raises InvalidQuestion: If a reference needs a resolver and there is none.
    :raises ResolverFailed: If the resolver fails or returns no users.
    """
    result: dict[str, Respondent] = {}
    for one in found:
        for user in (one,) if isinstance(one, Respondent) else _asked(one, resolver):
            result.setdefault(user.id, user)
    return tuple(result.values())


def one_per_account(users: Sequence[Respondent]) -> Callable[[Respondent], Respondent]:
    """Return a function that gives all references to one account the same form.

    An account can be listed by ID, username and email address, and through roles and groups.
    """
    forms = {"@" in user.id or (user.id.isdecimal() and "ID") for user in users}
    emails = _email_addresses(users) if len(forms) > 1 else {}
    by_id = {user.id: user for user in users if user.id != user.name}
    chosen: dict[str, Respondent] = {}
    folded = str.lower if accounts.ignores_case_on_worker() else str

    def keys(user: Respondent) -> list[str]:
        email = emails.get(user.id) or (user.id if "@" in user.id else "")
        named = [one.id for one in by_id.values() if user.id == user.name and user.id in one.known_by]
        # A name that several accounts share identifies none of them.
        return [
            f"id:{folded(named[0] if len(named) == 1 else user.id)}",
            *([f"email:{email.lower()}"] if email else []),
        ]

    def representative(user: Respondent) -> Respondent:
        return next((chosen[key] for key in keys(user) if key in chosen), user)

    # Prefer the form that has both an ID and a name, and then usernames, by which notifiers list addresses.
    for user in sorted(users, key=lambda one: (one.id == one.name, "@" in one.id, one.id.isdecimal())):
        chosen.update(dict.fromkeys(keys(user), representative(user)))
    return representative


def in_listed_case(excluded: Sequence[Excluded], users: Sequence[Respondent]) -> tuple[Excluded, ...]:
    """Extend exclusions to the *users* who are listed under the same username in another case."""
    spellings = (
        Excluded(person=Respondent(id=one.person.id, name=user.id), reason=one.reason)
        for one in excluded
        for user in users
        if user.id.lower() == one.person.name.lower() and not one.matches(user)
    )
    return (*excluded, *(spellings if accounts.ignores_case_on_worker() else ()))


def _email_addresses(users: Sequence[Respondent]) -> Mapping[str, str]:
    from airflow.sdk import get_current_context

    from airflow_handoff._airflow import plugin_calls

    return plugin_calls.email_addresses(get_current_context()["ti"], users)


def _asked(reference: Named, resolver: Resolver | None) -> tuple[Respondent, ...]:
    if resolver is None:
        return _from_accounts(reference)
    try:
        answered = resolver(reference.kind, reference.name)
        single = isinstance(answered, (str, Mapping, Respondent)) or not isinstance(answered, Iterable)
        assignees = tuple(
            Respondent.of(one) for one in ([answered] if single else answered) if one is not None
        )
    except Exception as error:
        raise ResolverFailed(reference, f"the resolver raised {type(error).__name__}: {error}") from error
    if not assignees or any(not user.id for user in assignees):
        raise ResolverFailed(reference, "the resolver returned no users.")
    return assignees


def placeholder(kind: str, name: str) -> Respondent:
    """Stand in for the built-in resolver while a Dag is parsed.

    :raises InvalidQuestion: If the reference needs a custom resolver.
    """
    if kind == "group":
        raise InvalidQuestion(
            f"group:{name} is not a user. Pass resolver= to look up groups, or list users, email addresses "
            "or FAB roles."
        )
    return Respondent.of(name if kind == "email" else f"{kind}:{name}")


def checked(value: Any) -> tuple[Respondent, ...]:
    """Validate assignees at parse time, without looking up roles."""
    return tuple(one if isinstance(one, Respondent) else placeholder(*one) for one in references(value))


class RoleNotResolved(InvalidQuestion):
    """Raised when the members of a role are needed outside a running task."""


def _from_accounts(reference: Named) -> tuple[Respondent, ...]:
    """Resolve a FAB role. Email addresses are matched on each answer, so they need no account yet."""
    from airflow.sdk import get_current_context

    from airflow_handoff._airflow import plugin_calls

    if reference.kind != "role":
        return (placeholder(*reference),)
    try:
        ti = get_current_context()["ti"]
    except RuntimeError:
        raise RoleNotResolved(f"{reference} can be resolved only in a running task.") from None
    if not (members := plugin_calls.role_members(ti, reference.name)):
        reason = (
            "no active user has this role. Roles require the FAB auth manager and the plugin, or resolver=."
        )
        raise ResolverFailed(reference, reason)
    return tuple(map(Respondent.of, members))


def resolver_of(written: Any) -> Resolver | None:
    """Convert the ``resolver`` argument to a callable.

    :raises InvalidQuestion: If the argument is invalid.
    """
    if written is None or isinstance(written, Mapping):
        return None if written is None else _lookup(written)
    if callable(written):
        return written  # type: ignore[no-any-return]
    if isinstance(written, str) and written.startswith(_VARIABLE):
        return _lookup(_variable(written.removeprefix(_VARIABLE)))
    module, _, name = written.rpartition(".") if isinstance(written, str) else ("", "", "")
    try:
        loaded = getattr(importlib.import_module(module), name) if module else None
    except Exception as error:
        raise InvalidQuestion(f'"resolver" {written!r} cannot be loaded: {error}.') from error
    if not callable(loaded):
        raise InvalidQuestion(
            f'"resolver" must be a callable, its path, a mapping or "variable:NAME", got {written!r}.'
        )
    return loaded  # type: ignore[no-any-return]


def _variable(name: str) -> Mapping[str, Any]:
    from airflow.sdk import Variable

    try:
        value = Variable.get(name, deserialize_json=True)
    except Exception as error:
        raise ResolverFailed(Named("variable", name), f"{type(error).__name__}: {error}") from error
    if not isinstance(value, Mapping):
        raise InvalidQuestion(
            f"Variable {name!r} must be a JSON object that maps groups, roles or email addresses to users."
        )
    return value


def _lookup(mapping: Mapping[str, Any]) -> Resolver:
    def find(kind: str, name: str) -> Any:
        return mapping.get(f"{kind}:{name}") or ()

    return find
