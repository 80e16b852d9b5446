"""Build a policy from operator arguments. :mod:`.resolution` validates and resolves it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.policy_fields import (
    COMMENT_MODES,
    FIELDS,
    ApprovalPolicy,
    EscalationStep,
    Group,
)

if TYPE_CHECKING:
    from airflow_handoff.hitl.business_hours import BusinessHours

#: Fields that contain callables, which Airflow must not render.
_CALLABLE_FIELDS = tuple(name for name in FIELDS if name.endswith("_notifiers") or name == "revise")
_EVENT_FIELDS = {"answered_notifiers", "escalated_notifiers", "timeout_notifiers", "cancelled_notifiers"}


class UnresolvedPolicy(msgspec.Struct, frozen=True):
    """An unresolved policy.

    :param fields: The templated fields, as plain mappings and lists.
    :param callables: The notifiers and other callables.
    :param step_notifiers: The notifiers of each escalation step, or ``None`` for a step that uses the
        default.
    """

    fields: dict[str, Any]
    callables: dict[str, Any]
    step_notifiers: tuple[tuple[Notifier, ...] | None, ...] = ()
    business_hours: BusinessHours | None = None

    @property
    def has_resolver(self) -> bool:
        """Whether groups, roles and email addresses can be resolved."""
        return "resolver" in self.fields or "resolver" in self.callables


def merge_policy(policy: ApprovalPolicy | None, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Merge a policy with the policy fields passed as arguments, except ``comment``.

    :raises InvalidQuestion: If a field is set in both places.
    """
    if policy is not None and not isinstance(policy, ApprovalPolicy):
        raise InvalidQuestion(f'"policy" must be an ApprovalPolicy, got {policy!r}.')
    argument_fields = {name: value for name, value in arguments.items() if value is not None}
    policy_fields = policy.written() if policy else {}
    if duplicates := sorted((set(argument_fields) & set(policy_fields)) - {"comment"}):
        raise InvalidQuestion(f"{duplicates!r} must be set either in the policy or as arguments, not both.")
    fields = {**policy_fields, **argument_fields}
    validate_comment_mode(fields.pop("comment", None))
    return fields


def split_policy(written: Mapping[str, Any]) -> UnresolvedPolicy:
    """Separate the fields that Airflow renders from those that are called.

    :raises InvalidQuestion: If a field has the wrong type.
    """
    fields = dict(written)
    hours = _validate_business_hours(fields.pop("business_hours", None))
    callables = _pop_callables(fields)
    steps: tuple[EscalationStep, ...] = ()
    if "escalation" in fields:
        steps = _parse_one_or_many(
            fields["escalation"], EscalationStep, '"escalation" must be a list of EscalationStep'
        )
        fields["escalation"] = [
            {"after": step.after, "users": step.users, "exclusive": step.exclusive} for step in steps
        ]
    if fields.get("groups") is not None:
        fields["groups"] = _parse_groups(fields["groups"])
    for name in callables.keys() - {"revise", "approve_if", "resolver"}:
        callables[name] = parse_notifiers(callables[name], name)
    callables |= _subscribe_event_notifiers(callables)
    step_notifiers = (None if step.notifiers is None else parse_notifiers(step.notifiers) for step in steps)
    return UnresolvedPolicy(fields, callables, tuple(step_notifiers), hours)


def build_policy(
    written: Mapping[str, Any], comment: object, rendered: Mapping[str, Any] | None = None
) -> UnresolvedPolicy | None:
    """Return the policy with these fields, or ``None`` if the first answer decides.

    :param rendered: The templated fields, if they have been rendered or changed.
    """
    policy = split_policy(written)
    if rendered is not None:
        policy = msgspec.structs.replace(policy, fields=dict(rendered))
    requires_comment = comment in ("required", "required_on_reject")
    if not (policy.fields or policy.callables or policy.business_hours or requires_comment):
        return None
    return policy


def is_templated_field(name: str, value: object) -> bool:
    """Return whether Airflow renders a field of the policy that has this value."""
    if name in ("approve_if", "resolver"):
        return not callable(value) and not isinstance(value, Mapping)
    return name in FIELDS and name not in (*_CALLABLE_FIELDS, "business_hours", "comment")


def list_nested_values(value: object) -> list[Any]:
    """Return the single values in an argument, in order, including those of its groups and escalation steps.

    A container that occurs twice, or contains itself, is read once.
    """
    values = []
    unvisited = [value]
    visited: dict[int, object] = {}
    while unvisited:
        item = unvisited.pop()
        nested = vars(item) if isinstance(item, Group | EscalationStep | ApprovalPolicy) else item
        if not isinstance(nested, Mapping | list | tuple | set | frozenset):
            values.append(item)
        elif id(item) not in visited:
            visited[id(item)] = item
            unvisited += nested.values() if isinstance(nested, Mapping) else nested
    return values[::-1]


def _pop_callables(fields: dict[str, Any]) -> dict[str, Any]:
    """Remove and return the fields that are called instead of rendered."""
    names = [name for name, value in fields.items() if not is_templated_field(name, value)]
    return {name: fields.pop(name) for name in names}


def _parse_groups(groups: Any) -> list[dict[str, Any]]:
    if isinstance(groups, Mapping):
        # In the short form {"finance": 2}, the resolver provides the members.
        groups = [Group(name=name, users=f"group:{name}", required=count) for name, count in groups.items()]
    error_message = '"groups" must be a list of Group or a mapping of names to counts'
    return [dict(vars(group)) for group in _parse_one_or_many(groups, Group, error_message)]


def _subscribe_event_notifiers(callables: Mapping[str, Any]) -> dict[str, tuple[Notifier, ...]]:
    """Return the notifiers of each event, including ``event_notifiers``."""
    if not callables.get("event_notifiers"):
        return {}
    names = set(_EVENT_FIELDS)
    # Otherwise, reminders fall back to the request's notifiers, which include the event notifiers.
    if callables.get("reminder_notifiers"):
        names.add("reminder_notifiers")
    return {name: add_event_notifiers(callables.get(name, ()), callables) for name in names}


def add_event_notifiers(
    base_notifiers: Sequence[Notifier], callables: Mapping[str, Any]
) -> tuple[Notifier, ...]:
    """Add the notifiers that are subscribed to every event, unless *base_notifiers* has them."""
    return (
        *base_notifiers,
        *(notifier for notifier in callables.get("event_notifiers", ()) if notifier not in base_notifiers),
    )


def _validate_business_hours(value: object) -> BusinessHours | None:
    if value is None:
        return None
    from airflow_handoff.hitl.business_hours import BusinessHours

    if isinstance(value, BusinessHours) and value.has_foreign_offset:
        raise InvalidQuestion('"start" and "end" of business hours are local times. Remove their UTC offset.')
    if isinstance(value, BusinessHours):
        return value
    raise InvalidQuestion(f'"business_hours" must be a BusinessHours, got {value!r}.')


def parse_notifiers(value: object, name: str = "notifiers") -> tuple[Notifier, ...]:
    """Normalize one or more notifiers to a tuple.

    :raises InvalidQuestion: If one is not callable.
    """
    return _parse_one_or_many(value, Callable, f'"{name}" must be a notifier or a list of notifiers')


def _parse_one_or_many(value: Any, item_type: Any, error_message: str) -> tuple[Any, ...]:
    items = tuple(value) if isinstance(value, (list, tuple)) else (value,)
    if invalid := [item for item in items if not isinstance(item, item_type)]:
        raise InvalidQuestion(f"{error_message}, got {invalid!r}.")
    return items


def validate_comment_mode(value: Any) -> Any:
    """Validate ``comment``, which is a mode or ``True`` for ``"optional"``.

    :raises InvalidQuestion: If the value is invalid.
    """
    if isinstance(value, bool) or value is None or value in COMMENT_MODES:
        return value
    raise InvalidQuestion(f'"comment" must be True or one of {list(COMMENT_MODES)!r}, got {value!r}.')
