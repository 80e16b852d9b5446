"""Validate the arguments that are known when the Dag is parsed, and load only the checks that they need."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from airflow_handoff._request.parsing.arguments import (
    CHECKED_ARGUMENTS,
    collect_errors,
    find_literal_default_problems,
    find_literal_option_problems,
    is_literal,
    parse_relative_timeout,
    validate_approval_key,
)
from airflow_handoff._request.policy import UnresolvedPolicy
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.question_parts import (
    FormField,
    find_form_problems,
)


def check_literals(
    kind: str,
    operator_args: Mapping[str, Any],
    form: Mapping[str, FormField],
    policy: UnresolvedPolicy | None,
    *,
    final: bool = True,
) -> None:
    """Validate the arguments that are known when the Dag is parsed.

    :param operator_args: The operator's arguments by name. Missing arguments are not validated.
    :param policy: The policy, if there is one.
    :param final: Whether the policy is complete. Part of a mapped task's policy may be known only at run
        time.
    :raises InvalidQuestion: With one sentence per error.
    """
    literals = {
        name: operator_args[name]
        for name in CHECKED_ARGUMENTS
        if name in operator_args and is_literal(operator_args[name])
    }
    problems = find_form_problems(form)
    problems += find_literal_option_problems(literals) + find_literal_default_problems(literals)
    if literals.get("assigned_users") is not None:
        from airflow_handoff._request.approvers.assignees import parse_references, validate_assignees

        # Groups are valid assignees only if there is a resolver.
        may_have_resolver = not final or (policy and policy.has_resolver)
        validate_users = parse_references if may_have_resolver else validate_assignees
        problems += collect_errors(validate_users, literals["assigned_users"])
    validators: dict[str, Callable[[Any], object]] = {
        "response_timeout": parse_relative_timeout,
        "approval_key": validate_approval_key,
    }
    for name, validate in validators.items():
        if literals.get(name) is not None:
            problems += collect_errors(validate, literals[name])
    if policy and not problems:
        from airflow_handoff._request.resolution import find_policy_problems

        problems += find_policy_problems(policy, kind, operator_args)
    if problems:
        raise InvalidQuestion(" ".join(problems))
