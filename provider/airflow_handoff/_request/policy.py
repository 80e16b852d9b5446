"""Build a policy from operator arguments: validated at parse time and resolved when the task starts."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any

import msgspec

from airflow_handoff._request import arguments, assignees, conditions
from airflow_handoff._request.assignees import Resolver
from airflow_handoff._request.unanswerable import TooManyExcluded
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.business_hours import BusinessHours
from airflow_handoff.hitl.policy import (
    APPROVAL_ONLY,
    BRANCH,
    COMMENT_MODES,
    CONTINUE,
    FIELDS,
    MAX_ROUNDS,
    ON_TIMEOUT,
    ApprovalPolicy,
    EscalationStep,
    Excluded,
    Group,
    GroupRule,
    Level,
    Rules,
    needed_approvals,
    rule_problems,
)
from airflow_handoff.hitl.question import APPROVE, Respondent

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

    def find_problems(self, kind: str, operator_args: Mapping[str, Any]) -> list[str]:
        """Return the errors that can be detected at parse time.

        :param operator_args: The operator's arguments.
        """
        fields = self.fields
        assigned_users = operator_args.get("assigned_users")
        problems = [*_find_argument_errors(self, kind, operator_args)]
        for name, parse in _get_number_parsers().items():
            if name in fields and arguments.is_literal(fields[name]):
                problems += arguments.collect_errors(parse, fields[name], name)
        quorum_arguments = [
            assigned_users,
            *(fields.get(name) for name in ("groups", "escalation", *_get_number_parsers())),
        ]
        if problems or not arguments.is_literal(quorum_arguments):
            return problems
        if self.has_resolver:
            return arguments.collect_errors(
                _build_rules, self, assigned_users, lambda kind, name: {"id": f"{kind}:{name}"}
            )
        try:
            rules = _build_rules(self, assigned_users, resolver=None)
            return _find_contradictions(_expand_all_approvals(rules, fields), kind, operator_args)
        except assignees.RoleNotResolved:
            return []
        except InvalidQuestion as error:
            return [str(error)]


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
    return UnresolvedPolicy(fields, callables, tuple(map(_parse_step_notifiers, steps)), hours)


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


def _parse_step_notifiers(step: EscalationStep) -> tuple[Notifier, ...] | None:
    if step.notifiers is None:
        return None
    return parse_notifiers(step.notifiers)


def is_templated_field(name: str, value: object) -> bool:
    """Return whether Airflow renders a field of the policy that has this value."""
    if name in ("approve_if", "resolver"):
        return not callable(value) and not isinstance(value, Mapping)
    return name in FIELDS and name not in (*_CALLABLE_FIELDS, "business_hours", "comment")


def list_nested_values(value: object) -> list[object]:
    """Return the single values in an argument, including those of its groups and escalation steps."""
    if isinstance(value, Group | EscalationStep | ApprovalPolicy):
        value = vars(value)
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple | set | frozenset):
        return [nested for item in value for nested in list_nested_values(item)]
    return [value]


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
    if isinstance(value, BusinessHours) and value.has_foreign_offset:
        raise InvalidQuestion('"start" and "end" of business hours are local times. Remove their UTC offset.')
    if value is None or isinstance(value, BusinessHours):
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


@functools.cache
def _get_number_parsers() -> Mapping[str, Callable[[Any, str], Any]]:
    """Return the parser for each numeric or duration field, based on its type in ``Rules``."""
    parsers: dict[str, Callable[[Any, str], Any]] = {}
    for name, field in Rules.model_fields.items():
        if name in FIELDS and field.annotation is int:
            parsers[name] = parse_integer
        elif name in FIELDS and field.annotation == timedelta | None:
            parsers[name] = arguments.parse_duration
    parsers["required_approvals"] = _parse_required_approvals
    return parsers


def _parse_required_approvals(value: object, name: str) -> int:
    """Parse ``required_approvals``. "all" is 0 until :func:`_expand_all_approvals` replaces it."""
    return 0 if value == "all" else parse_integer(value, name)


def _expand_all_approvals(rules: Rules, fields: Mapping[str, Any]) -> Rules:
    """Replace ``required_approvals="all"`` with the number of eligible initial assignees."""
    if fields.get("required_approvals") != "all":
        return rules
    return rules.model_copy(update={"required_approvals": len(rules.able(rules.first))})


def _are_defaults_approving(kind: str, defaults: object) -> bool:
    """Return whether the defaults are known to approve."""
    if kind != "approval" or not defaults or not arguments.is_literal(defaults):
        return False
    return APPROVE in arguments.to_string_list(defaults)


def _find_contradictions(rules: Rules, kind: str, operator_args: Mapping[str, Any]) -> list[str]:
    """Return errors for a quorum that is unreachable or that the defaults would bypass."""
    problems = rule_problems(rules)
    needed = needed_approvals(rules)
    uses_defaults = operator_args.get("response_timeout") is not None and rules.on_timeout is None
    if uses_defaults and needed > 1 and _are_defaults_approving(kind, operator_args.get("defaults")):
        problems.append(
            f'on timeout, defaults="{APPROVE}" would approve with 0 of {needed} approvals. Replace it '
            'with on_timeout="auto_approve" if that is intended, or with "reject", "skip" or "fail".'
        )
    return problems


def _find_argument_errors(
    policy: UnresolvedPolicy, kind: str, operator_args: Mapping[str, Any]
) -> Iterator[str]:
    """Yield errors for invalid or conflicting literal arguments."""
    fields = policy.fields
    callables = policy.callables
    defaults = operator_args.get("defaults")
    field_names = {*fields, *callables}
    if kind != "approval" and (unsupported := sorted(field_names & APPROVAL_ONLY)):
        yield f"{unsupported!r} are supported by ApprovalOperator only, because other requests have no votes."
    yield from _find_timeout_errors(fields, kind, operator_args)
    yield from _find_rejection_errors(policy, operator_args)
    if "approve_if" in field_names and kind != "approval" and not defaults:
        yield '"approve_if" needs "defaults", which are used as the answer if it is true.'
    rule = fields.get("approve_if")
    if rule is not None and arguments.is_literal(rule):
        yield from arguments.collect_errors(conditions.parse_condition, rule)
    for flag in ("allow_self_approval", "supersede"):
        if not isinstance(fields.get(flag, False), bool):
            yield f'"{flag}" must be True or False, got {fields[flag]!r}.'
    names = fields.get("distinct_from")
    if names is not None and not isinstance(names, (str, list, tuple)):
        yield f'"distinct_from" must be a list of task ids, got {names!r}.'
    yield from _find_timer_errors(fields, operator_args)


def _find_timeout_errors(
    fields: Mapping[str, Any], kind: str, operator_args: Mapping[str, Any]
) -> Iterator[str]:
    defaults = operator_args.get("defaults")
    on_timeout = fields.get("on_timeout")
    if on_timeout is not None and arguments.is_literal(on_timeout):
        if on_timeout not in ON_TIMEOUT:
            yield f'"on_timeout" must be one of {list(ON_TIMEOUT)!r}, got {on_timeout!r}.'
        elif operator_args.get("response_timeout") is None:
            yield f'on_timeout={on_timeout!r} needs a "response_timeout".'
        elif on_timeout == "default" and not defaults:
            yield 'on_timeout="default" needs "defaults".'
        elif on_timeout != "default" and defaults:
            yield f'on_timeout={on_timeout!r} cannot be combined with "defaults". Remove one of them.'
        elif on_timeout == "default" and _are_defaults_approving(kind, defaults):
            yield (
                f'on_timeout="default" would approve on timeout because defaults="{APPROVE}". If that '
                'is intended, use on_timeout="auto_approve" without defaults.'
            )
        elif on_timeout in ("reject", "auto_approve") and kind != "approval":
            yield f"on_timeout={on_timeout!r} is supported by ApprovalOperator only."


def _find_rejection_errors(policy: UnresolvedPolicy, operator_args: Mapping[str, Any]) -> Iterator[str]:
    fields = policy.fields
    callables = policy.callables
    on_reject = fields.get("on_reject")
    if on_reject is not None and arguments.is_literal(on_reject):
        is_valid = isinstance(on_reject, str) and (
            on_reject in ("skip", "fail", CONTINUE)
            or (on_reject.startswith(BRANCH) and len(on_reject) > len(BRANCH))
        )
        if not is_valid:
            yield f'"on_reject" must be "skip", "fail", "continue" or "branch:<task_id>", got {on_reject!r}.'
        elif operator_args.get("fail_on_reject") and on_reject != "fail":
            yield (
                'fail_on_reject implies on_reject="fail" and cannot be combined with '
                f"on_reject={on_reject!r}."
            )
    if "max_rounds" in fields and "revise" not in callables:
        yield '"max_rounds" needs "revise", because a rejection is otherwise final.'
    if "revise" in callables and not callable(callables["revise"]):
        yield f'"revise" must be a callable (context, comment) -> Question, got {callables["revise"]!r}.'


def _find_timer_errors(fields: Mapping[str, Any], operator_args: Mapping[str, Any]) -> Iterator[str]:
    for step in fields.get("escalation") or ():
        if arguments.is_literal(step["after"]):
            yield from arguments.collect_errors(arguments.parse_duration, step["after"], "after")
    response_timeout = _parse_literal_duration(operator_args.get("response_timeout"))
    timers = [("escalation after", step["after"]) for step in fields.get("escalation") or ()]
    # Only the first reminder must come before the deadline.
    first_reminder = "remind_every" if fields.get("remind_after") is None else "remind_after"
    for name, value in (*timers, (first_reminder, fields.get(first_reminder))):
        delay = _parse_literal_duration(value)
        if delay is not None and response_timeout is not None and delay >= response_timeout:
            yield f"{name} {delay} must be shorter than the response_timeout of {response_timeout}."


def _parse_literal_duration(value: object) -> timedelta | None:
    """Return a literal duration, or ``None``. Invalid values are reported elsewhere."""
    if not arguments.is_literal(value):
        return None
    try:
        return arguments.parse_duration(value)
    except InvalidQuestion:
        return None


def _build_rules(policy: UnresolvedPolicy, assigned_users: Any, resolver: Resolver | None) -> Rules:
    """Resolve a policy and its users.

    :raises InvalidQuestion: If the policy is invalid.
    :raises ResolverFailed: If its users cannot be resolved.
    """
    fields = policy.fields

    def resolve_users(value: object, name: str) -> tuple[Respondent, ...]:
        return assignees.resolve_references(assignees.parse_references(value, name), resolver)

    groups = tuple(
        GroupRule(
            name=str(group["name"]),
            required=parse_integer(group["required"], f"required of group {group['name']!r}"),
            people=resolve_users(group["users"], f"users of group {group['name']}"),
        )
        for group in fields.get("groups") or ()
    )
    members = (user for group in groups for user in group.people)
    initial_users = {user.id: user for user in (*resolve_users(assigned_users, "assigned_users"), *members)}
    steps = []
    for number, step in enumerate(fields.get("escalation") or (), 1):
        after = arguments.parse_duration(step["after"], "after")
        if after is None:
            raise InvalidQuestion(f"escalation step {number} requires after=timedelta(...).")
        step_users = resolve_users(step["users"], f"users of escalation step {number}")
        steps.append(Level(after=after, people=step_users, exclusive=bool(step["exclusive"])))
    if [step.after for step in steps] != sorted({step.after for step in steps}):
        raise InvalidQuestion('"after" must increase from one escalation step to the next.')
    numbers = {
        name: parse(fields[name], name) for name, parse in _get_number_parsers().items() if name in fields
    }
    if "revise" in policy.callables:
        numbers.setdefault("max_rounds", MAX_ROUNDS)
    on_timeout = fields.get("on_timeout")
    return Rules(
        **numbers,
        groups=groups,
        first=tuple(initial_users.values()),
        levels=tuple(steps),
        on_timeout=on_timeout,
    )


def resolve_policy(
    policy: UnresolvedPolicy, operator_args: Mapping[str, Any], excluded: Iterable[Excluded]
) -> Rules:
    """Resolve and validate the rendered policy of a running task.

    :param operator_args: The other arguments by name, and the ``kind`` of the request.
    :raises InvalidQuestion: If the policy is contradictory.
    :raises ResolverFailed: If its users cannot be resolved.
    """
    if problems := [*_find_argument_errors(policy, operator_args["kind"], operator_args)]:
        raise InvalidQuestion(" ".join(problems))
    resolver = assignees.load_resolver(policy.callables.get("resolver") or policy.fields.get("resolver"))
    rules = _build_rules(policy, operator_args["assigned_users"], resolver)
    rules = rules.with_users(assignees.build_account_normalizer(rules.named))
    hours = policy.business_hours
    if hours is not None:
        hours = hours.resolved(datetime.now(timezone.utc))
    settings = {"comment": operator_args["comment_mode"], "supersede": bool(policy.fields.get("supersede"))}
    excluded = assignees.add_case_variants(tuple(excluded), rules.named)
    rules = rules.model_copy(update={**settings, "excluded": excluded, "business_hours": hours})
    rules = _expand_all_approvals(rules, policy.fields)
    if problems := _find_contradictions(rules, operator_args["kind"], operator_args):
        if rule_problems(rules) and not rule_problems(rules.model_copy(update={"excluded": ()})):
            raise TooManyExcluded(problems, rules)
        raise InvalidQuestion(" ".join(problems))
    return rules


def parse_integer(value: Any, name: str) -> int:
    """Parse an integer, which may be a rendered template.

    :raises InvalidQuestion: If the value is not an integer.
    """
    try:
        if isinstance(value, bool) or (isinstance(value, float) and not value.is_integer()):
            raise ValueError
        return int(value)
    except (TypeError, ValueError):
        raise InvalidQuestion(f'"{name}" must be a whole number, got {value!r}.') from None


def validate_comment_mode(value: Any) -> Any:
    """Validate ``comment``, which is a mode or ``True`` for ``"optional"``.

    :raises InvalidQuestion: If the value is invalid.
    """
    if isinstance(value, bool) or value is None or value in COMMENT_MODES:
        return value
    raise InvalidQuestion(f'"comment" must be True or one of {list(COMMENT_MODES)!r}, got {value!r}.')
