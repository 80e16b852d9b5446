"""Who decides a request: one line for each group or required user, and the words for those lines."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from airflow_handoff._text import capitalize_first
from airflow_handoff.hitl.approvers import join_with_and, list_users_at_level
from airflow_handoff.hitl.policy import GroupRule, Rules, fill_slots, needed_approvals, unfilled
from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.votes import count_filled_slots, name_voter

#: Returns what a channel calls the user with this name, such as a full name or ``you``.
NameFormatter = Callable[[str], str]
#: The name of the reader.
YOU = "you"
_MAX_SHORT_NAMES = 3
_MAX_NAMES = 8


class Awaited(NamedTuple):
    """An assignee whose answer is needed, and the delegates who can give it instead."""

    assignee: Respondent
    delegates: tuple[Respondent, ...] = ()


class Line(NamedTuple):
    """One requirement.

    :param group: The name of the group, or an empty string if the approvals can come from any assignee.
    :param filled: How many of the *required* approvals are there. A group can have more *approvals*.
    :param awaited: Who can give a missing one now.
    :param movable: The approvals by its members that count for another group, unless that fills without them.
    """

    group: str
    filled: int
    required: int
    approvals: tuple[Vote, ...]
    awaited: tuple[Awaited, ...]
    movable: tuple[Vote, ...] = ()

    @property
    def missing(self) -> int:
        """The number of approvals that the line still needs."""
        return self.required - self.filled


class Checklist(NamedTuple):
    """The requirements of a request.

    :param is_restricted: Whether only assignees may answer.
    :param is_everyone_required: Whether the request has no groups, and needs the approval of each assignee.
    """

    lines: tuple[Line, ...]
    is_restricted: bool
    is_everyone_required: bool = False
    rejections: tuple[Vote, ...] = ()
    required_rejections: int = 1

    @property
    def filled(self) -> int:
        """The number of approvals that count toward the quorum."""
        return sum(line.filled for line in self.lines)

    @property
    def required(self) -> int:
        """The number of approvals that decide the request."""
        return sum(line.required for line in self.lines)

    @property
    def has_groups(self) -> bool:
        """Whether approvals must come from certain groups."""
        return any(line.group for line in self.lines)

    @property
    def is_single_answer(self) -> bool:
        """Whether one sentence says all there is, because the first answer decides."""
        return self.required == 1 and not self.has_groups and not self.rejections


def build_checklist(
    rules: Rules, votes: Sequence[Vote], delegator_by_user: Mapping[Respondent, Respondent | None], level: int
) -> Checklist:
    """Assign the approvals and the awaited users to the requirements of *rules*.

    :param delegator_by_user: The users whose answer is needed, each with the assignee whom they represent.
    :param level: The current escalation level.
    """
    approvals = [vote for vote in votes if vote.approved]
    awaited = _group_by_assignee(delegator_by_user)
    lines = _build_lines(rules, votes, awaited)
    will_add_users = any(step.people for step in rules.levels[level:])
    rejections = tuple(vote for vote in votes if not vote.approved)
    has_no_spare_user = len(approvals) + len(awaited) == needed_approvals(rules) > 1 and not rejections
    is_restricted = bool(list_users_at_level(rules, level))
    return Checklist(
        tuple(lines),
        is_restricted,
        is_everyone_required=is_restricted and has_no_spare_user and not (rules.groups or will_add_users),
        rejections=rejections,
        required_rejections=rules.required_rejections,
    )


def _build_lines(rules: Rules, votes: Sequence[Vote], awaited: tuple[Awaited, ...]) -> list[Line]:
    """Return a line for each group, and one for the approvals that anyone can give."""
    approvals = [vote for vote in votes if vote.approved]
    lines = _build_group_lines(rules.groups, approvals, awaited)
    other_approvals = [vote for vote in approvals if not any(vote in line.approvals for line in lines)]
    if other_count := needed_approvals(rules) - sum(line.required for line in lines):
        filled = count_filled_slots(rules, votes) - sum(line.filled for line in lines)
        candidates = awaited if filled < other_count else ()
        lines.append(Line("", filled, other_count, tuple(other_approvals), candidates))
    else:
        for vote in other_approvals:
            _add_surplus_approval(lines, rules.groups, vote)
    return lines


def _group_by_assignee(delegator_by_user: Mapping[Respondent, Respondent | None]) -> tuple[Awaited, ...]:
    delegates_by_assignee: dict[Respondent, list[Respondent]] = {}
    for user, delegator in delegator_by_user.items():
        delegates = delegates_by_assignee.setdefault(delegator or user, [])
        if delegator is not None:
            delegates.append(user)
    return tuple(Awaited(assignee, tuple(users)) for assignee, users in delegates_by_assignee.items())


def _build_group_lines(
    groups: Sequence[GroupRule], approvals: Sequence[Vote], awaited: Sequence[Awaited]
) -> list[Line]:
    if not groups:
        return []
    approvers = [vote.counts_for for vote in approvals]
    slots = fill_slots(groups, approvers)
    missing_after = {entry: unfilled(groups, (*approvers, entry.assignee)) for entry in awaited}
    lines = []
    for group in groups:
        members = [user for slot_group, user in slots if slot_group is group and user is not None]
        missing = group.required - len(members)
        # A member of another group can also fill a slot, by taking over from a member of both.
        candidates = tuple(
            entry
            for entry in awaited
            if missing
            and (entry.assignee.is_one_of(group.people) or missing_after[entry].get(group.name, 0) < missing)
        )
        group_approvals = tuple(vote for vote in approvals if vote.counts_for in members)
        lines.append(Line(group.name, len(members), group.required, group_approvals, candidates))
    return [_add_movable_approvals(line, group, lines) for line, group in zip(lines, groups, strict=True)]


def _add_movable_approvals(line: Line, group: GroupRule, lines: Sequence[Line]) -> Line:
    """Without these, a user would look required although the other groups' members can decide alone."""
    # The members of a complete group who could take over are already among the awaited users.
    sources = [other for other in lines if other is not line and 0 < other.missing < len(other.awaited)]
    movable = [
        vote for other in sources for vote in other.approvals if vote.counts_for.is_one_of(group.people)
    ]
    return line._replace(movable=tuple(movable)) if line.missing else line


def _add_surplus_approval(lines: list[Line], groups: Sequence[GroupRule], vote: Vote) -> None:
    """Show an approval that fills no slot with its group, or else on a line that requires nothing."""
    index = next((index for index, group in enumerate(groups) if vote.counts_for.is_one_of(group.people)), -1)
    if index < 0 and lines[-1].group:
        lines.append(Line("", filled=0, required=0, approvals=(), awaited=()))
    lines[index] = lines[index]._replace(approvals=(*lines[index].approvals, vote))


# -- Words


def summarize_checklist(checklist: Checklist, format_name: NameFormatter = str) -> str:
    """Return the short form, such as ``Finance 1 of 2: you or maria. Security 0 of 1: otto.``"""
    if checklist.has_groups:
        text = _summarize_groups(checklist, format_name, _MAX_SHORT_NAMES)
    else:
        text = _summarize_pool(checklist.lines[0], format_name)
    if checklist.rejections:
        return f"{text.removesuffix('.')}. {describe_votes(checklist.rejections, format_name)}"
    return text


def _summarize_pool(line: Line, format_name: NameFormatter) -> str:
    names = _list_awaited(line, format_name, _MAX_SHORT_NAMES)
    if line.required == 1:
        return f"Waiting for {names}" if names else "Waiting for an answer"
    if not names:
        names = "another approver" if line.filled else "an answer"
    return f"Waiting for {names}, {line.filled} of {line.required}"


def describe_deciders(rules: Rules, collectives: Collection[Respondent] = ()) -> str:
    """Describe who decides a request that has just opened, and who can after each escalation step.

    :param collectives: The assignees that stand for an unknown number of users, such as a role.
    """
    checklist = build_checklist(rules, (), dict.fromkeys(rules.able(rules.first)), level=0)
    if checklist.has_groups:
        sentences = [_summarize_groups(checklist, str, _MAX_NAMES, collectives).removesuffix(".")]
    else:
        sentences = [_describe_pool(checklist.lines[0], collectives)]
    for step in rules.levels:
        names = _join_names([user.name for user in rules.able(step.people)], "or", _MAX_NAMES)
        if names and step.exclusive:
            sentences.append(f"later only {names}")
        elif names and rules.first:
            sentences.append(f"later also {names}")
    return "; ".join(sentences)


def _describe_pool(line: Line, collectives: Collection[Respondent]) -> str:
    names = _list_awaited(line, str, _MAX_NAMES, collectives)
    if not names:
        return "any user" if line.required == 1 else f"any {line.required} users"
    if line.required == 1 or _needs_all(line, collectives):
        return names
    return f"{line.required} of {names}"


def _summarize_groups(
    checklist: Checklist, format_name: NameFormatter, max_names: int, collectives: Collection[Respondent] = ()
) -> str:
    sentences = []
    for line in checklist.lines:
        if not line.required:
            continue
        names = _list_awaited(line, format_name, max_names, collectives)
        count = f"{_label_line(line)} {line.filled} of {line.required}"
        sentences.append(f"{count}: {names}." if names else f"{count}.")
        sentences += _describe_movable_approvals(line, format_name)
    return " ".join(sentences)


def _describe_movable_approvals(line: Line, format_name: NameFormatter) -> list[str]:
    names = [name_voter(vote, format_name) for vote in line.movable]
    subjects = ["Your approval" if name == YOU else f"The approval by {name}" for name in names]
    return [f"{subject} can count for {_label_line(line)} instead." for subject in subjects]


class Item(NamedTuple):
    """A line of the checklist, in words.

    :param kind: ``approved``, ``rejected`` or ``pending``.
    :param label: The group and its count. It is empty for a required user.
    """

    kind: str
    label: str
    text: str

    def __str__(self) -> str:
        return f"{self.label}: {self.text}" if self.label else self.text


def list_checklist_items(checklist: Checklist, format_name: NameFormatter = str) -> list[Item]:
    """Return the long form, which also names everyone who has voted."""
    if checklist.is_everyone_required:
        (line,) = checklist.lines
        items = [Item("approved", "", describe_votes([vote], format_name)) for vote in line.approvals]
        for entry in line.awaited:
            names = _join_names(_list_representatives(entry, format_name), "or", _MAX_NAMES)
            items.append(Item("pending", "", f"Waiting for {names}."))
    else:
        items = [_describe_line(checklist, line, format_name) for line in checklist.lines]
    if rejections := checklist.rejections:
        label = f"Rejections {len(rejections)} of {checklist.required_rejections}"
        items.append(Item("rejected", label, describe_votes(rejections, format_name)))
    return items


def _describe_line(checklist: Checklist, line: Line, format_name: NameFormatter) -> Item:
    sentences = [describe_votes(line.approvals, format_name)] if line.approvals else []
    if names := _list_awaited(line, format_name, max_names=None):
        sentences.append(f"Waiting for {names}.")
    elif line.missing and checklist.is_restricted:
        sentences.append("No assignee can give the remaining approvals now.")
    elif line.missing:
        sentences.append("Any user with permission on the Dag can approve.")
    sentences += _describe_movable_approvals(line, format_name)
    label = _label_line(line) if checklist.has_groups else "Approvals"
    if line.required:
        label += f" {line.filled} of {line.required}"
    return Item("pending" if line.missing else "approved", label, " ".join(sentences))


def describe_votes(votes: Sequence[Vote], format_name: NameFormatter = str) -> str:
    """Return a sentence for votes that agree, such as ``bob and carl (for ada) approved.``"""
    names = join_with_and([name_voter(vote, format_name, in_list=len(votes) > 1) for vote in votes])
    return capitalize_you(f"{names} {votes[0].verb}.")


def capitalize_you(sentence: str) -> str:
    """Capitalize a sentence that starts with the reader. A username must keep its case."""
    return capitalize_first(sentence) if sentence.startswith((f"{YOU} ", f"{YOU},")) else sentence


def _label_line(line: Line) -> str:
    return capitalize_first(line.group) or "Others"


def _needs_all(line: Line, collectives: Collection[Respondent]) -> bool:
    has_collective = any(entry.assignee in collectives for entry in line.awaited)
    return line.missing >= len(line.awaited) and not has_collective


def _list_awaited(
    line: Line, format_name: NameFormatter, max_names: int | None, collectives: Collection[Respondent] = ()
) -> str:
    """Join the names with "and" if each is needed, and otherwise with "or"."""
    names_by_assignee = [_list_representatives(entry, format_name) for entry in line.awaited]
    if len(line.awaited) == 1 or not _needs_all(line, collectives):
        return _join_names([name for names in names_by_assignee for name in names], "or", max_names)
    names_by_assignee.sort(key=lambda names: YOU not in names)
    labels = [
        f"{name} (or {' or '.join(delegates)})" if delegates else name
        for name, *delegates in names_by_assignee
    ]
    return _join_names(labels, "and", max_names)


def _list_representatives(entry: Awaited, format_name: NameFormatter) -> list[str]:
    return [format_name(user.name) for user in (entry.assignee, *entry.delegates)]


def _join_names(names: Sequence[str], conjunction: str, max_names: int | None) -> str:
    labels = sorted(names, key=lambda name: name != YOU)
    if max_names is not None and len(labels) > max_names:
        labels = [*labels[: max_names - 1], f"{len(labels) - max_names + 1} others"]
    if len(labels) > 1:
        return f"{', '.join(labels[:-1])} {conjunction} {labels[-1]}"
    return "".join(labels)
