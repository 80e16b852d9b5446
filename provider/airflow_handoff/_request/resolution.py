"""Validate a policy at parse time, and resolve it into rules when the task starts."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from airflow_handoff._request import conditions
from airflow_handoff._request.approvers import assignees, identities
from airflow_handoff._request.approvers.assignees import Resolver
from airflow_handoff._request.approvers.unanswerable import TooManyExcluded
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.policy import UnresolvedPolicy
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import (
    MAX_ROUNDS,
    Excluded,
    GroupRule,
    Level,
    Rules,
    needed_approvals,
    rule_problems,
)
from airflow_handoff.hitl.policy_fields import (
    APPROVAL_ONLY,
    BRANCH,
    CONTINUE,
    FIELDS,
    ON_TIMEOUT,
)
from airflow_handoff.hitl.question import APPROVE, Respondent


def find_policy_problems(policy: UnresolvedPolicy, kind: str, operator_args: Mapping[str, Any]) -> list[str]:
    """Return the errors that can be detected at parse time.

    :param operator_args: The operator's arguments.
    """
    fields = policy.fields
    assigned_users = operator_args.get("assigned_users")
    problems = [*_find_argument_errors(policy, kind, operator_args)]
    for name, parse in _get_number_parsers().items():
        if name in fields and arguments.is_literal(fields[name]):
            problems += arguments.collect_errors(parse, fields[name], name)
    quorum_arguments = [
        assigned_users,
        *(fields.get(name) for name in ("groups", "escalation", *_get_number_parsers())),
    ]
    if problems or not arguments.is_literal(quorum_arguments):
        return problems
    if policy.has_resolver:
        return arguments.collect_errors(
            build_rules, policy, assigned_users, lambda kind, name: {"id": f"{kind}:{name}"}
        )
    try:
        rules = build_rules(policy, assigned_users, resolver=None)
        return _find_contradictions(expand_all_approvals(rules, fields), kind, operator_args)
    except assignees.RoleNotResolved:
        return []
    except InvalidQuestion as error:
        return [str(error)]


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
    """Parse ``required_approvals``. "all" is 0 until :func:`expand_all_approvals` replaces it."""
    return 0 if value == "all" else parse_integer(value, name)


def expand_all_approvals(rules: Rules, fields: Mapping[str, Any]) -> Rules:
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
    for flag in ("allow_self_approval", "allow_delegation", "supersede"):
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


def build_rules(policy: UnresolvedPolicy, assigned_users: Any, resolver: Resolver | None) -> Rules:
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
    rules = build_rules(policy, operator_args["assigned_users"], resolver)
    rules = rules.with_users(identities.build_account_normalizer(rules.named))
    hours = policy.business_hours
    if hours is not None:
        hours = hours.resolved(datetime.now(UTC))
    settings = {
        "comment": operator_args["comment_mode"],
        "supersede": bool(policy.fields.get("supersede")),
        "allow_delegation": policy.fields.get("allow_delegation", True),
    }
    excluded = identities.add_case_variants(tuple(excluded), rules.named)
    rules = rules.model_copy(update={**settings, "excluded": excluded, "business_hours": hours})
    rules = expand_all_approvals(rules, policy.fields)
    if minimum := operator_args.get("min_approvals"):
        rules = rules.model_copy(update={"required_approvals": max(rules.required_approvals, minimum)})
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
