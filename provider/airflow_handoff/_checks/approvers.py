"""Describe who decides a request, from the rules that its task will build."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import timedelta
from typing import Any

from airflow_handoff._arguments.effective import Expanded
from airflow_handoff._checks.tasks import RequestTask
from airflow_handoff._request import resolution
from airflow_handoff._request.approvers import assignees
from airflow_handoff._request.parsing.arguments import is_literal, to_string_list
from airflow_handoff._request.policy import UnresolvedPolicy
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.policy import Rules, needed_approvals
from airflow_handoff.hitl.presentation.checklist import describe_deciders, describe_later_deciders
from airflow_handoff.hitl.respondent import Respondent
from airflow_handoff.hitl.votes import can_only_reject

UNKNOWN = "depends on the run"
_COMPUTED_USERS = assignees.AssigneeReference("computed", "the users that the run computes")


def describe_approvers(request: RequestTask) -> str:
    """Return who must approve, in the words of the request page, followed by who may not."""
    return "; ".join([_describe_quorum(request), *_list_restrictions(request)])


def _describe_quorum(request: RequestTask) -> str:
    if _has_unknown_groups(request) or _may_omit_assignees(request):
        return f"who answers {UNKNOWN}"
    rules, collectives = _build_rules(request)
    required = request.arguments.get("required_approvals")
    if not is_literal(required):
        return f"{describe_deciders(rules, collectives)}; how many {UNKNOWN}"
    if required != "all" or not any(user in collectives for user in rules.first):
        rules = resolution.expand_all_approvals(rules, request.arguments)
        return (
            describe_deciders(rules, collectives) + _describe_other_assignees(rules) + _describe_total(rules)
        )
    everyone = f"all of {join_with_and([user.name for user in rules.first])}"
    return "; ".join(
        [everyone, *describe_later_deciders(rules.model_copy(update={"groups": ()}), collectives)]
    )


def _has_unknown_groups(request: RequestTask) -> bool:
    groups = request.list_policy_entries("groups")
    has_unknown_count = not is_literal([[group["name"], group["required"]] for group in groups])
    return has_unknown_count or isinstance(request.arguments.get("groups"), Expanded)


def _may_omit_assignees(request: RequestTask) -> bool:
    """Return whether ``expand_kwargs`` may or may not pass ``assigned_users`` to an instance."""
    users = request.arguments.get("assigned_users")
    if not isinstance(users, Expanded) or users.expand_input is None:
        return False
    instances = users.expand_input if isinstance(users.expand_input, list | tuple) else [users.expand_input]
    return not all(isinstance(instance, Mapping) and "assigned_users" in instance for instance in instances)


def list_escalated_outsiders(request: RequestTask) -> list[str]:
    """Return the users of escalation steps whose approval is known to count for nothing."""
    given = request.arguments
    if _has_unknown_groups(request) or not is_literal(given.get("required_approvals")):
        return []
    rules, collectives = _build_rules(request)
    members = [user for group in rules.groups for user in group.people]
    counted_users = rules.first if given.get("required_approvals") == "all" else members
    if any(user in collectives for user in counted_users):
        return []
    rules = resolution.expand_all_approvals(rules, given)
    added_users = rules.able(user for step in rules.levels for user in step.people if user not in collectives)
    return [user.name for user in added_users if can_only_reject(rules, user)]


def _describe_other_assignees(rules: Rules) -> str:
    """Name the assignees whose approval is not needed, because the groups give all that are."""
    members = [user for group in rules.groups for user in group.people]
    names = [user.name for user in rules.first if user not in members]
    if names and needed_approvals(rules) == sum(group.required for group in rules.groups):
        return f"; {join_with_and(names)} can also reject"
    return ""


def _describe_total(rules: Rules) -> str:
    """Keep "ada and bob; later also cleo" from reading as three approvals."""
    needed = needed_approvals(rules)
    has_later_users = any(step.people for step in rules.levels)
    needs_everyone = needed > 1 and 0 < len(rules.first) <= needed
    return f"; {needed} approvals in all" if has_later_users and needs_everyone else ""


def _build_rules(request: RequestTask) -> tuple[Rules, list[Respondent]]:
    """Return the rules with a placeholder for each unknown set of users, and those placeholders."""
    collectives = []

    def create_placeholder(kind: str, name: str) -> Respondent:
        label = name if kind in (_COMPUTED_USERS.kind, "email") else f"{kind}:{name}"
        placeholder = Respondent(id=label, name=label)
        if kind != "email" or request.arguments.get("resolver") is not None:
            collectives.append(placeholder)
        return placeholder

    fields: dict[str, Any] = {
        "groups": [
            group | {"users": _replace_computed_users(group["users"])}
            for group in request.list_policy_entries("groups")
        ],
        # Only the order of the steps matters here.
        "escalation": [
            step | {"users": _replace_computed_users(step["users"]), "after": timedelta(hours=number)}
            for number, step in enumerate(request.list_policy_entries("escalation"), 1)
        ],
    }
    required = request.arguments.get("required_approvals")
    if is_literal(required) and required not in (None, "all"):
        fields["required_approvals"] = required
    users = _replace_computed_users(request.read_question_argument("assigned_users"))
    return resolution.build_rules(UnresolvedPolicy(fields, {}), users, create_placeholder), collectives


def _replace_computed_users(users: object) -> object:
    if isinstance(users, Respondent) or is_literal(users):
        return users
    if isinstance(users, list | tuple):
        return [_replace_computed_users(user) for user in users]
    return _COMPUTED_USERS


def _list_restrictions(request: RequestTask) -> Iterator[str]:
    given = request.arguments
    if isinstance(given.get("escalation"), Expanded):
        yield f"who can answer later {UNKNOWN}"
    if given.get("allow_self_approval") is False:
        yield "not the requester"
    elif not is_literal(given.get("allow_self_approval")):
        yield f"whether the requester can answer {UNKNOWN}"
    if given.get("allow_delegation") is False:
        yield "no delegates"
    elif not is_literal(given.get("allow_delegation")):
        yield f"whether delegates can answer {UNKNOWN}"
    earlier = given.get("distinct_from")
    if not is_literal(earlier):
        yield f"who is excluded {UNKNOWN}"
    elif earlier:
        yield f"not the users who answered {join_with_and(to_string_list(earlier))}"
