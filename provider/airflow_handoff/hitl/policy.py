"""Approval policies: approvers, quorum, escalation and timeout behavior.

A Dag author writes an :class:`ApprovalPolicy`, which may contain templates. When the task starts, the policy
is resolved into :class:`Rules`, which are stored with the request.
"""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import chain

from pydantic import BaseModel, ConfigDict

from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.hitl.business_hours import BusinessHours
from airflow_handoff.hitl.matching import assign_place
from airflow_handoff.hitl.policy_fields import FIELDS as FIELDS
from airflow_handoff.hitl.policy_fields import ApprovalPolicy as ApprovalPolicy
from airflow_handoff.hitl.policy_fields import CommentMode as CommentMode
from airflow_handoff.hitl.policy_fields import EscalationStep as EscalationStep
from airflow_handoff.hitl.policy_fields import Group as Group
from airflow_handoff.hitl.policy_fields import OnTimeout as OnTimeout
from airflow_handoff.hitl.respondent import Respondent

#: Maximum number of reminders for a request.
MAX_REMINDERS = 100
#: Maximum number of revision rounds, including the first question.
MAX_ROUNDS = 5


class _Rule(BaseModel):
    model_config = ConfigDict(defer_build=True, frozen=True)


class GroupRule(_Rule):
    """A group's resolved members and quorum."""

    name: str
    required: int
    people: tuple[Respondent, ...]


class Level(_Rule):
    """A resolved escalation step.

    :param after: The time since the request was created.
    :param people: The users to add. If *exclusive* is true, they replace the previous assignees.
    """

    after: timedelta
    people: tuple[Respondent, ...] = ()
    exclusive: bool = False


def _normalize_identifiers(user: Respondent) -> set[str]:
    """Return a user's ID and name. Email addresses are in lower case, because they are not case-sensitive."""
    return {name.lower() if "@" in name else name for name in (user.id, user.name) if name}


class Excluded(_Rule):
    """A user who may not answer, with a one-sentence reason."""

    person: Respondent
    reason: str

    def matches(self, user: Respondent) -> bool:
        """Match *user* by ID or name, because Airflow records only the name of the triggering user."""
        return bool(_normalize_identifiers(user) & _normalize_identifiers(self.person))


class Rules(_Rule):
    """A resolved, JSON-serializable policy.

    :param first: The initial assignees. If empty, any user authorized by Airflow may answer.
    :param max_rounds: The maximum number of rounds; 1 if a rejection is final.
    """

    required_approvals: int = 1
    required_rejections: int = 1
    groups: tuple[GroupRule, ...] = ()
    first: tuple[Respondent, ...] = ()
    levels: tuple[Level, ...] = ()
    excluded: tuple[Excluded, ...] = ()
    remind_after: timedelta | None = None
    remind_every: timedelta | None = None
    on_timeout: OnTimeout | None = None
    comment: CommentMode | None = None
    max_rounds: int = 1
    business_hours: BusinessHours | None = None
    supersede: bool = False
    allow_delegation: bool = True

    def due(self, start: datetime, delay: timedelta) -> datetime:
        """Return when a timer that starts at *start* fires."""
        if self.business_hours:
            return self.business_hours.add(start, delay)
        return start + delay

    @property
    def everyone(self) -> tuple[Respondent, ...]:
        """The eligible users of all levels. Empty if the request is unrestricted."""
        return self.named if self.first else ()

    @property
    def named(self) -> tuple[Respondent, ...]:
        """The users listed at any level, except excluded users."""
        return self.able(chain(self.first, *(level.people for level in self.levels)))

    def joined_by(self, later: Rules) -> Rules:
        """Merge in the users from *later*, a newer resolution of the same policy."""

        def merge_users(rule: GroupRule | Level, later_rule: GroupRule | Level) -> GroupRule | Level:
            return rule.model_copy(update={"people": unique_users((*rule.people, *later_rule.people))})

        first = unique_users((*self.first, *later.first)) if self.first else ()
        groups = tuple(map(merge_users, self.groups, later.groups))
        levels = tuple(map(merge_users, self.levels, later.levels))
        return self.model_copy(update={"groups": groups, "levels": levels, "first": first})

    def with_users(self, replacement: Callable[[Respondent], Respondent]) -> Rules:
        """Replace each assignee, and remove the duplicates that result."""

        def replace_users(rule: GroupRule | Level) -> GroupRule | Level:
            return rule.model_copy(update={"people": unique_users(map(replacement, rule.people))})

        first = unique_users(map(replacement, self.first))
        groups = tuple(replace_users(group) for group in self.groups)
        levels = tuple(replace_users(level) for level in self.levels)
        return self.model_copy(update={"first": first, "groups": groups, "levels": levels})

    def excludes(self, user: Respondent) -> str | None:
        """Return why *user* is excluded, or ``None`` if they are not."""
        return next((exclusion.reason for exclusion in self.excluded if exclusion.matches(user)), None)

    def excludes_by_name(self, name: str | None) -> Excluded | None:
        """Return the exclusion of a user of whom only this name is known, if there is one."""
        return next(
            (
                exclusion
                for exclusion in self.excluded
                if exclusion.person.id == exclusion.person.name == name
            ),
            None,
        )

    def able(self, users: Iterable[Respondent]) -> tuple[Respondent, ...]:
        """Return *users* without excluded users and duplicates."""
        return unique_users(user for user in users if self.excludes(user) is None)


def unique_users(users: Iterable[Respondent]) -> tuple[Respondent, ...]:
    """Deduplicate users by ID."""
    return tuple({user.id: user for user in users}.values())


def needed_approvals(rules: Rules) -> int:
    """Return the total number of approvals required."""
    return max(rules.required_approvals, sum(group.required for group in rules.groups))


def rule_problems(rules: Rules) -> list[str]:
    """Return an error message for each reason why *rules* can never be satisfied."""
    counts = ("required_approvals", "required_rejections", "max_rounds")
    numbers = {f'"{name}"': getattr(rules, name) for name in counts}
    numbers |= {f'"required" of group {group.name!r}': group.required for group in rules.groups}
    problems = [f"{name} must be at least 1, got {value}." for name, value in numbers.items() if value < 1]
    names = [group.name for group in rules.groups]
    if len(set(names)) < len(names):
        problems.append(f'"groups" contains duplicate names: {names!r}.')
    return problems or _find_assignee_problems(rules) or [*_find_exclusive_step_problems(rules)]


def _find_assignee_problems(rules: Rules) -> list[str]:
    """Return an error message for each quorum that has too few eligible users."""
    everyone = rules.everyone
    groups = rules.groups
    if rules.first and not everyone:
        reasons = dict.fromkeys(exclusion.reason for exclusion in rules.excluded)
        return [f"all assignees are excluded: {'; '.join(reasons)}"]
    problems = []
    listed_users = chain(rules.first, *(level.people for level in rules.levels))
    excluded_ids = {user.id for user in listed_users if rules.excludes(user)}
    excluded_note = f" ({len(excluded_ids)} excluded)" if excluded_ids else ""
    for needed, noun in ((needed_approvals(rules), "approval"), (rules.required_rejections, "rejection")):
        if everyone and needed > len(everyone):
            problems.append(f"{_describe_shortage(needed, noun, len(everyone))}{excluded_note}.")
    for group in groups:
        eligible_count = len(rules.able(group.people))
        if group.required > eligible_count:
            needs = f"group {group.name} requires {format_count_with_noun(group.required, 'approval')}"
            problems.append(f"{needs}, but only {eligible_count} of its members may answer.")
    if not problems and everyone and (unfilled_slots := unfilled(groups, everyone)):
        needs = f"the groups require {sum(group.required for group in groups)} distinct users"
        slots_text = _describe_unfilled_slots(unfilled_slots)
        problems.append(f"{needs}, but their members overlap: {slots_text} cannot be filled.")
    return problems


def _find_exclusive_step_problems(rules: Rules) -> Iterator[str]:
    """Yield an error message for each exclusive step that makes the quorum unreachable."""
    needed = needed_approvals(rules)
    for number, step in enumerate(rules.levels, 1):
        remaining_users = rules.able(user for later in rules.levels[number - 1 :] for user in later.people)
        unfilled_slots = unfilled(rules.groups, remaining_users)
        if step.exclusive and not step.people:
            yield f"escalation step {number} is exclusive, so it must specify users."
        elif step.exclusive and (needed > len(remaining_users) or unfilled_slots):
            shortage = _describe_shortage(needed, "approval", len(remaining_users))
            problem = f"{shortage} after exclusive escalation step {number}"
            if unfilled_slots:
                problem += f" and {_describe_unfilled_slots(unfilled_slots)} cannot be filled"
            yield f"{problem}: add users to that step, or remove exclusive=True."


def _describe_shortage(needed: int, noun: str, eligible_count: int) -> str:
    users = format_count_with_noun(eligible_count, "user")
    return f"{format_count_with_noun(needed, noun)} required, but only {users} may answer"


def _describe_unfilled_slots(missing: Mapping[str, int]) -> str:
    return ", ".join(f"{count} of {name}" for name, count in missing.items())


def unfilled(groups: Sequence[GroupRule], users: Iterable[Respondent]) -> dict[str, int]:
    """Count each group's unfilled quorum slots if every user fills at most one."""
    if not groups:
        return {}
    return Counter(group.name for group, user in fill_slots(groups, users) if user is None)


def fill_slots(
    groups: Sequence[GroupRule], users: Iterable[Respondent]
) -> list[tuple[GroupRule, Respondent | None]]:
    """Return each quorum slot of the groups, with the user who fills it.

    Uses maximum bipartite matching, so that as few slots as possible stay unfilled.
    """
    slots = [group for group in groups for _ in range(group.required)]
    user_by_slot: dict[int, Respondent] = {}

    @functools.cache
    def list_slots(user: Respondent) -> list[int]:
        return [slot for slot, group in enumerate(slots) if user.is_one_of(group.people)]

    for user in users:
        assign_place(user, list_slots, user_by_slot)
    return [(group, user_by_slot.get(slot)) for slot, group in enumerate(slots)]
