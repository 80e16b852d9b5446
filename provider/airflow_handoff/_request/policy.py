"""Build a policy from operator arguments: validated at parse time and resolved when the task starts."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

import msgspec

from airflow_handoff._request import arguments, assignees
from airflow_handoff._request.assignees import Resolver
from airflow_handoff._request.unanswerable import TooManyExcluded
from airflow_handoff.exceptions import InvalidQuestion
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

if TYPE_CHECKING:
    from airflow.sdk import Context

#: Fields that contain callables, which Airflow must not render.
_CALLED = tuple(name for name in FIELDS if name.endswith("_notifiers") or name == "revise")
_EVENT_FIELDS = {"answered_notifiers", "escalated_notifiers", "timeout_notifiers", "cancelled_notifiers"}
_TRUE = ("true", "1", "yes", "on")
_FALSE = ("false", "0", "no", "off", "", "none")


class Written(msgspec.Struct, frozen=True):
    """An unresolved policy.

    :param fields: The templated fields, as plain mappings and lists.
    :param called: The notifiers and other callables.
    :param step_notifiers: The notifiers of each escalation step, or ``None`` for a step that uses the
        default.
    """

    fields: dict[str, Any]
    called: dict[str, Any]
    step_notifiers: tuple[tuple[Any, ...] | None, ...] = ()
    business_hours: BusinessHours | None = None

    @property
    def has_resolver(self) -> bool:
        """Whether groups, roles and email addresses can be resolved."""
        return "resolver" in self.fields or "resolver" in self.called

    def problems(self, kind: str, given: Mapping[str, Any]) -> list[str]:
        """Return the errors that can be detected at parse time.

        :param given: The operator's arguments.
        """
        fields = self.fields
        members = given.get("assigned_users")
        found = [*_combinations(self, kind, given)]
        for name, read in _numbers().items():
            if name in fields and arguments.is_literal(fields[name]):
                found += arguments.errors_from(read, fields[name], name)
        literal = [members, *(fields.get(name) for name in ("groups", "escalation", *_numbers()))]
        if found or not arguments.is_literal(literal):
            return found
        if self.has_resolver:
            return arguments.errors_from(_rules, self, members, lambda kind, name: {"id": f"{kind}:{name}"})
        try:
            return _contradictions(_with_all(_rules(self, members, None), fields), kind, given)
        except assignees.RoleNotResolved:
            return []
        except InvalidQuestion as error:
            return [str(error)]


def written(policy: ApprovalPolicy | None, arguments: Mapping[str, Any]) -> Written | None:
    """Merge a policy with the policy fields passed as arguments. Return ``None`` if none is set.

    :raises InvalidQuestion: If a field is set in both places.
    """
    if policy is not None and not isinstance(policy, ApprovalPolicy):
        raise InvalidQuestion(f'"policy" must be an ApprovalPolicy, got {policy!r}.')
    plain = {name: value for name, value in arguments.items() if value is not None}
    named = policy.written() if policy else {}
    if both := sorted((set(plain) & set(named)) - {"comment"}):
        raise InvalidQuestion(f"{both!r} must be set either in the policy or as arguments, not both.")
    fields = {**named, **plain}
    comment = comment_mode(fields.pop("comment", None))
    hours = _business_hours(fields.pop("business_hours", None))
    called = _pop_callables(fields)
    steps: tuple[EscalationStep, ...] = ()
    if "escalation" in fields:
        steps = _several(
            fields["escalation"], EscalationStep, '"escalation" must be a list of EscalationStep'
        )
        fields["escalation"] = [
            {"after": step.after, "users": step.users, "exclusive": step.exclusive} for step in steps
        ]
    if fields.get("groups") is not None:
        fields["groups"] = _groups(fields["groups"])
    for name in called.keys() - {"revise", "approve_if", "resolver"}:
        called[name] = notifiers(called[name], name)
    called |= _subscriptions(called)
    if not (fields or called or hours) and comment in (None, True, False, "optional"):
        return None
    own = (None if step.notifiers is None else notifiers(step.notifiers, "notifiers") for step in steps)
    return Written(fields, called, tuple(own), hours)


def _pop_callables(fields: dict[str, Any]) -> dict[str, Any]:
    """Remove and return the fields that are called instead of rendered."""
    called = {name: fields.pop(name) for name in _CALLED if name in fields}
    for name in ("approve_if", "resolver"):
        if callable(fields.get(name)) or isinstance(fields.get(name), Mapping):
            called[name] = fields.pop(name)
    return called


def _groups(given: Any) -> list[dict[str, Any]]:
    if isinstance(given, Mapping):
        # In the short form {"finance": 2}, the resolver provides the members.
        given = [Group(name=name, users=f"group:{name}", required=n) for name, n in given.items()]
    wrong = '"groups" must be a list of Group or a mapping of names to counts'
    return [dataclasses.asdict(group) for group in _several(given, Group, wrong)]


def _subscriptions(called: Mapping[str, Any]) -> dict[str, tuple[Any, ...]]:
    """Return the notifiers of each event, including ``event_notifiers``."""
    # Reminders fall back to the request's notifiers, which include them.
    names = _EVENT_FIELDS | ({"reminder_notifiers"} if called.get("reminder_notifiers") else set())
    found = {name: with_event_notifiers(called.get(name, ()), called) for name in names}
    return found if called.get("event_notifiers") else {}


def with_event_notifiers(own: Sequence[Any], called: Mapping[str, Any]) -> tuple[Any, ...]:
    """Add the notifiers that are subscribed to every event, unless *own* has them."""
    return (*own, *(one for one in called.get("event_notifiers", ()) if one not in own))


def _business_hours(value: Any) -> BusinessHours | None:
    if isinstance(value, BusinessHours) and value.has_foreign_offset:
        raise InvalidQuestion('"start" and "end" of business hours are local times. Remove their UTC offset.')
    if value is None or isinstance(value, BusinessHours):
        return value
    raise InvalidQuestion(f'"business_hours" must be a BusinessHours, got {value!r}.')


def notifiers(value: Any, name: str = "notifiers") -> tuple[Any, ...]:
    """Normalize one or more notifiers to a tuple.

    :raises InvalidQuestion: If one is not callable.
    """
    return _several(value, Callable, f'"{name}" must be a notifier or a list of notifiers')


def _several(value: Any, kind: Any, wrong: str) -> tuple[Any, ...]:
    found = tuple(value) if isinstance(value, (list, tuple)) else (value,)
    if invalid := [one for one in found if not isinstance(one, kind)]:
        raise InvalidQuestion(f"{wrong}, got {invalid!r}.")
    return found


@functools.cache
def _numbers() -> Mapping[str, Callable[[Any, str], Any]]:
    """Return the parser for each numeric or duration field, based on its type in ``Rules``."""
    readers: dict[Any, Callable[[Any, str], Any]] = {int: whole, timedelta | None: arguments.timeout}
    fields = {name: readers.get(field.annotation) for name, field in Rules.model_fields.items()}
    found = {name: read for name, read in fields.items() if name in FIELDS and read is not None}
    return {**found, "required_approvals": _approvals}


def _approvals(value: Any, name: str) -> int:
    """Parse ``required_approvals``. "all" is 0 until :func:`_with_all` replaces it."""
    return 0 if value == "all" else whole(value, name)


def _with_all(rules: Rules, fields: Mapping[str, Any]) -> Rules:
    """Replace ``required_approvals="all"`` with the number of eligible initial assignees."""
    if fields.get("required_approvals") != "all":
        return rules
    return rules.model_copy(update={"required_approvals": len(rules.able(rules.first))})


def _approves(kind: str, defaults: Any) -> bool:
    """Return whether the defaults are known to approve."""
    known = kind == "approval" and defaults and arguments.is_literal(defaults)
    return bool(known) and APPROVE in arguments.texts(defaults)


def _contradictions(rules: Rules, kind: str, given: Mapping[str, Any]) -> list[str]:
    """Return errors for a quorum that is unreachable or that the defaults would bypass."""
    found = rule_problems(rules)
    needed = needed_approvals(rules)
    timed = given.get("response_timeout") is not None and rules.on_timeout is None
    if timed and needed > 1 and _approves(kind, given.get("defaults")):
        found.append(
            f'on timeout, defaults="{APPROVE}" would approve with 0 of {needed} approvals. Replace it '
            'with on_timeout="auto_approve" if that is intended, or with "reject", "skip" or "fail".'
        )
    return found


def _combinations(policy: Written, kind: str, given: Mapping[str, Any]) -> Iterator[str]:
    """Yield errors for invalid or conflicting literal arguments."""
    fields = policy.fields
    called = policy.called
    defaults = given.get("defaults")
    present = {*fields, *called}
    if kind != "approval" and (wrong := sorted(present & APPROVAL_ONLY)):
        yield f"{wrong!r} are supported by ApprovalOperator only, because other requests have no votes."
    yield from _timeout_errors(fields, kind, given)
    yield from _rejection_errors(policy, given)
    if "approve_if" in present and kind != "approval" and not defaults:
        yield '"approve_if" needs "defaults", which are used as the answer if it is true.'
    rule = fields.get("approve_if")
    if rule is not None and arguments.is_literal(rule):
        yield from arguments.errors_from(truth, rule)
    for flag in ("allow_self_approval", "supersede"):
        if not isinstance(fields.get(flag, False), bool):
            yield f'"{flag}" must be True or False, got {fields[flag]!r}.'
    names = fields.get("distinct_from")
    if names is not None and not isinstance(names, (str, list, tuple)):
        yield f'"distinct_from" must be a list of task ids, got {names!r}.'
    yield from _timer_errors(fields, given)


def _timeout_errors(fields: Mapping[str, Any], kind: str, given: Mapping[str, Any]) -> Iterator[str]:
    defaults = given.get("defaults")
    timeout = fields.get("on_timeout")
    if timeout is not None and arguments.is_literal(timeout):
        if timeout not in ON_TIMEOUT:
            yield f'"on_timeout" must be one of {list(ON_TIMEOUT)!r}, got {timeout!r}.'
        elif given.get("response_timeout") is None:
            yield f'on_timeout={timeout!r} needs a "response_timeout".'
        elif timeout == "default" and not defaults:
            yield 'on_timeout="default" needs "defaults".'
        elif timeout != "default" and defaults:
            yield f'on_timeout={timeout!r} cannot be combined with "defaults". Remove one of them.'
        elif timeout == "default" and _approves(kind, defaults):
            yield (
                f'on_timeout="default" would approve on timeout because defaults="{APPROVE}". If that '
                'is intended, use on_timeout="auto_approve" without defaults.'
            )
        elif timeout in ("reject", "auto_approve") and kind != "approval":
            yield f"on_timeout={timeout!r} is supported by ApprovalOperator only."


def _rejection_errors(policy: Written, given: Mapping[str, Any]) -> Iterator[str]:
    fields = policy.fields
    called = policy.called
    reject = fields.get("on_reject")
    if reject is not None and arguments.is_literal(reject):
        good = isinstance(reject, str) and (
            reject in ("skip", "fail", CONTINUE) or (reject.startswith(BRANCH) and len(reject) > len(BRANCH))
        )
        if not good:
            yield f'"on_reject" must be "skip", "fail", "continue" or "branch:<task_id>", got {reject!r}.'
        elif given.get("fail_on_reject") and reject != "fail":
            yield f'fail_on_reject implies on_reject="fail" and cannot be combined with on_reject={reject!r}.'
    if "max_rounds" in fields and "revise" not in called:
        yield '"max_rounds" needs "revise", because a rejection is otherwise final.'
    if "revise" in called and not callable(called["revise"]):
        yield f'"revise" must be a callable (context, comment) -> Question, got {called["revise"]!r}.'


def _timer_errors(fields: Mapping[str, Any], given: Mapping[str, Any]) -> Iterator[str]:
    for step in fields.get("escalation") or ():
        if arguments.is_literal(step["after"]):
            yield from arguments.errors_from(arguments.timeout, step["after"], "after")
    length = _known_time(given.get("response_timeout"))
    timers = [("escalation after", step["after"]) for step in fields.get("escalation") or ()]
    # Only the first reminder must come before the deadline.
    first = "remind_after" if fields.get("remind_after") is not None else "remind_every"
    for name, value in (*timers, (first, fields.get(first))):
        late = _known_time(value)
        if late is not None and length is not None and late >= length:
            yield f"{name} {late} must be shorter than the response_timeout of {length}."


def _known_time(value: Any) -> timedelta | None:
    """Return a literal duration, or ``None``. Invalid values are reported elsewhere."""
    try:
        return arguments.timeout(value) if arguments.is_literal(value) else None
    except InvalidQuestion:
        return None


def _rules(policy: Written, assigned_users: Any, resolver: Resolver | None) -> Rules:
    """Resolve a policy and its users.

    :raises InvalidQuestion: If the policy is invalid.
    :raises ResolverFailed: If its users cannot be resolved.
    """
    fields = policy.fields

    def found(value: Any, name: str) -> tuple[Respondent, ...]:
        return assignees.resolved(assignees.references(value, name), resolver)

    groups = tuple(
        GroupRule(
            name=str(group["name"]),
            required=whole(group["required"], f"required of group {group['name']!r}"),
            people=found(group["users"], f"users of group {group['name']}"),
        )
        for group in fields.get("groups") or ()
    )
    members = (user for group in groups for user in group.people)
    first = {user.id: user for user in (*found(assigned_users, "assigned_users"), *members)}
    steps = []
    for number, step in enumerate(fields.get("escalation") or (), 1):
        after = arguments.timeout(step["after"], "after")
        if after is None:
            raise InvalidQuestion(f"escalation step {number} requires after=timedelta(...).")
        who = found(step["users"], f"users of escalation step {number}")
        steps.append(Level(after=after, people=who, exclusive=bool(step["exclusive"])))
    if [step.after for step in steps] != sorted({step.after for step in steps}):
        raise InvalidQuestion('"after" must increase from one escalation step to the next.')
    numbers = {name: read(fields[name], name) for name, read in _numbers().items() if name in fields}
    if "revise" in policy.called:
        numbers.setdefault("max_rounds", MAX_ROUNDS)
    on_timeout = fields.get("on_timeout")
    return Rules(
        **numbers, groups=groups, first=tuple(first.values()), levels=tuple(steps), on_timeout=on_timeout
    )


def read(policy: Written, given: Mapping[str, Any], excluded: Iterable[Excluded]) -> Rules:
    """Resolve and validate the rendered policy of a running task.

    :param given: The other arguments by name, and the ``kind`` of the request.
    :raises InvalidQuestion: If the policy is contradictory.
    :raises ResolverFailed: If its users cannot be resolved.
    """
    if problems := [*_combinations(policy, given["kind"], given)]:
        raise InvalidQuestion(" ".join(problems))
    resolver = assignees.resolver_of(policy.called.get("resolver") or policy.fields.get("resolver"))
    found = _rules(policy, given["assigned_users"], resolver)
    found = found.with_users(assignees.one_per_account(found.named))
    hours = policy.business_hours and policy.business_hours.resolved(datetime.now(timezone.utc))
    settings = {"comment": given["comment_mode"], "supersede": bool(policy.fields.get("supersede"))}
    excluded = assignees.in_listed_case(tuple(excluded), found.named)
    found = found.model_copy(update={**settings, "excluded": excluded, "business_hours": hours})
    found = _with_all(found, policy.fields)
    if problems := _contradictions(found, given["kind"], given):
        if rule_problems(found) and not rule_problems(found.model_copy(update={"excluded": ()})):
            raise TooManyExcluded(problems, found)
        raise InvalidQuestion(" ".join(problems))
    return found


def approves(policy: Written, context: Context) -> bool:
    """Evaluate ``approve_if``."""
    called = policy.called.get("approve_if")
    return truth(called(context) if callable(called) else policy.fields.get("approve_if"))


def whole(value: Any, name: str) -> int:
    """Parse an integer, which may be a rendered template.

    :raises InvalidQuestion: If the value is not an integer.
    """
    try:
        if isinstance(value, bool) or (isinstance(value, float) and not value.is_integer()):
            raise ValueError
        return int(value)
    except (TypeError, ValueError):
        raise InvalidQuestion(f'"{name}" must be a whole number, got {value!r}.') from None


def truth(value: Any) -> bool:
    """Parse a rendered ``approve_if`` strictly, so that nothing is approved by accident.

    :raises InvalidQuestion: If the value is not a recognized boolean.
    """
    if isinstance(value, str):
        text = value.strip().lower()
        if text in _TRUE or text in _FALSE:
            return text in _TRUE
    elif value is None or isinstance(value, (bool, int, float)):
        return bool(value)
    raise InvalidQuestion(f'"approve_if" must be true or false, got {value!r}.')


def comment_mode(value: Any) -> Any:
    """Validate ``comment``, which is a mode or ``True`` for ``"optional"``.

    :raises InvalidQuestion: If the value is invalid.
    """
    if isinstance(value, bool) or value is None or value in COMMENT_MODES:
        return value
    raise InvalidQuestion(f'"comment" must be True or one of {list(COMMENT_MODES)!r}, got {value!r}.')
