"""Who decides a request: one line for each group or required user, and the words for those lines."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from airflow_handoff._utils.text import capitalize_first, format_count_with_noun
from airflow_handoff.hitl.approvers import join_with_and, list_users_at_level
from airflow_handoff.hitl.policy import GroupRule, Rules, fill_slots, needed_approvals, unfilled
from airflow_handoff.hitl.presentation.text import humanize_name
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.seating import list_absent_delegators, list_seated_users, seat_votes
from airflow_handoff.hitl.votes import can_only_reject, choose_verb, count_filled_slots, name_voter

#: Returns what a channel calls the user with this name, such as a full name or ``you``.
NameFormatter = Callable[[str], str]
#: The name of the reader.
YOU = "you"
_MAX_SHORT_NAMES = 3
_MAX_NAMES = 8


class Awaited(NamedTuple):
    """An assignee whose answer is needed, and the delegates who can give it instead.

    :param stands_in_for: The other assignees whose slot the approval of this one can fill.
    """

    assignee: Respondent
    delegates: tuple[Respondent, ...] = ()
    stands_in_for: tuple[Respondent, ...] = ()


class Line(NamedTuple):
    """One requirement.

    :param group: The name of the group, or an empty string if the approvals can come from any assignee.
    :param filled: How many of the *required* approvals are there. A group can have more *approvals*.
    :param awaited: Who can give a missing one now.
    :param movable: The approvals by its members that count for another group, unless that fills without them.
    :param substitutes: The members of a complete group whose approval would free one for another group.
    """

    group: str
    filled: int
    required: int
    approvals: tuple[Vote, ...]
    awaited: tuple[Awaited, ...]
    movable: tuple[Vote, ...] = ()
    substitutes: tuple[Awaited, ...] = ()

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
    offers_final_rejection: bool = False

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
    rules: Rules,
    votes: Sequence[Vote],
    delegator_by_user: Mapping[Respondent, Respondent | None],
    level: int,
    list_delegators: Callable[[Respondent], tuple[Respondent, ...]] = lambda _: (),
    *,
    offers_final_rejection: bool = False,
) -> Checklist:
    """Assign the approvals and the awaited users to the requirements of *rules*.

    :param delegator_by_user: The users whose answer is needed, each with the assignee whom they represent.
    :param level: The current escalation level.
    :param list_delegators: Returns the members of groups for whom an assignee can stand in.
    """
    approvals = [vote for vote in votes if vote.approved]
    awaited = tuple(
        entry._replace(stands_in_for=list_delegators(entry.assignee))
        for entry in _group_by_assignee(delegator_by_user)
    )
    lines = _build_lines(rules, seat_votes(rules, votes), awaited)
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
        offers_final_rejection=offers_final_rejection,
    )


def _build_lines(rules: Rules, votes: Sequence[Vote], awaited: tuple[Awaited, ...]) -> list[Line]:
    """Return a line for each group, and one for the approvals that anyone can give."""
    approvals = [vote for vote in votes if vote.approved]
    lines = _build_group_lines(rules, votes, awaited)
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


def _build_group_lines(rules: Rules, votes: Sequence[Vote], awaited: Sequence[Awaited]) -> list[Line]:
    if not rules.groups:
        return []
    lines = _seat_approvals(rules, votes, awaited)
    lines = _add_substitutes(lines, rules, votes, awaited)
    return _add_movable_votes(lines, rules, votes)


def _seat_approvals(rules: Rules, votes: Sequence[Vote], awaited: Sequence[Awaited]) -> list[Line]:
    """Return a line for each group, with its approvals and the members who can complete it."""
    approvals = [vote for vote in votes if vote.approved]
    approvers = list_seated_users(approvals)
    slots = _choose_slots(rules.groups, approvers, [entry.assignee for entry in awaited])
    lines = []
    for group in rules.groups:
        members = [user for slot_group, user in slots if slot_group is group and user in approvers]
        group_approvals = tuple(
            vote for vote, user in zip(approvals, approvers, strict=True) if user in members
        )
        candidates = _list_candidates(group, awaited) if len(members) < group.required else ()
        lines.append(Line(group.name, len(members), group.required, group_approvals, candidates))
    return lines


def _add_movable_votes(lines: Sequence[Line], rules: Rules, votes: Sequence[Vote]) -> list[Line]:
    """List with each incomplete group the approvals that another group can spare.

    Without these, a user would look required although the other groups' members can decide alone.
    """
    lines = list(lines)
    sources = [line for line in lines if line.substitutes or 0 < line.missing < len(line.awaited)]
    spare_votes = [vote for line in sources for vote in line.approvals]
    for index, (line, group) in enumerate(zip(lines, rules.groups, strict=True)):
        movable = [
            vote
            for vote in spare_votes
            if vote not in line.approvals and _can_count_for(group, vote, rules, votes)
        ]
        if line.missing:
            lines[index] = line._replace(movable=tuple(movable))
    return lines


def _choose_slots(
    groups: Sequence[GroupRule], approvers: Sequence[Respondent], awaited_users: Sequence[Respondent]
) -> list[tuple[GroupRule, Respondent | None]]:
    """Place the approvers so that the awaited users can fill the remaining slots, if that is possible."""
    slots = fill_slots(groups, approvers)
    other_users = [user for user in awaited_users if user not in approvers]
    empty_slots = [group.model_copy(update={"required": 1}) for group, user in slots if user is None]
    if approvers and unfilled(empty_slots, other_users):
        return fill_slots(
            groups, (*approvers, *other_users)
        )  # Later users move earlier ones, and unseat none.
    return slots


def _list_candidates(group: GroupRule, awaited: Sequence[Awaited]) -> tuple[Awaited, ...]:
    """Return the awaited members of a group, with the assignees outside it who can stand in for them."""
    outsiders = [
        entry for entry in awaited if entry.stands_in_for and not entry.assignee.is_one_of(group.people)
    ]
    candidates = []
    for entry in awaited:
        if entry.assignee.is_one_of(group.people):
            stand_ins = [other.assignee for other in outsiders if entry.assignee in other.stands_in_for]
            candidates.append(entry._replace(delegates=(*entry.delegates, *stand_ins)))
    return tuple(candidates)


def _add_substitutes(
    lines: list[Line], rules: Rules, votes: Sequence[Vote], awaited: Sequence[Awaited]
) -> list[Line]:
    """List with their own group the users who are needed although it is complete."""
    listed = {user for line in lines for entry in line.awaited for user in (entry.assignee, *entry.delegates)}
    group_rules = rules.model_copy(update={"required_approvals": 1})
    filled_count = sum(line.filled for line in lines)

    def fills_slot(entry: Awaited) -> bool:
        approval = Vote(chosen_options=(APPROVE,), respondent=entry.assignee, delegators=entry.stands_in_for)
        return count_filled_slots(group_rules, (*votes, approval)) > filled_count

    if not any(fills_slot(entry) for entry in awaited if entry.assignee not in listed):
        return lines
    useful = list(filter(fills_slot, awaited))
    return [
        line if line.missing else line._replace(substitutes=_list_candidates(group, useful))
        for line, group in zip(lines, rules.groups, strict=True)
    ]


def _can_count_for(group: GroupRule, vote: Vote, rules: Rules, votes: Sequence[Vote]) -> bool:
    users = (vote.counts_for, *list_absent_delegators(rules, vote, votes))
    return any(user.is_one_of(group.people) for user in users)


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
        return f"{text.removesuffix('.')}. {_describe_rejections(checklist, format_name)}"
    return text


def name_awaited_groups(checklist: Checklist, format_name: NameFormatter) -> str:
    """Return ``Waiting for otto (Security)``, or an empty string if that would not say all."""
    phrases = []
    for line in checklist.lines:
        if not line.missing:
            continue
        names = _list_awaited(line, format_name, _MAX_SHORT_NAMES)
        if not names or line.movable or checklist.rejections:
            return ""
        count = f"{line.missing} of " if 1 < line.missing < len(line.awaited) else ""
        phrases.append(f"{count}{names} ({_label_line(line)})")
    return f"Waiting for {', and '.join(phrases)}" if phrases else ""


def _summarize_pool(line: Line, format_name: NameFormatter) -> str:
    names = _list_awaited(line, format_name, _MAX_SHORT_NAMES)
    if line.required == 1:
        return f"Waiting for {names}" if names else "Waiting for an answer"
    if not names:
        names = "another approver" if line.filled else "an answer"
    return f"Waiting for {names}, {_count_approvals(line)}"


def _count_approvals(line: Line) -> str:
    return f"{line.filled} of {format_count_with_noun(line.required, 'approval')}"


def describe_deciders(rules: Rules, collectives: Collection[Respondent] = ()) -> str:
    """Describe who decides a request that has just opened, and who can after each escalation step.

    :param collectives: The assignees that stand for an unknown number of users, such as a role.
    """
    checklist = build_checklist(rules, (), dict.fromkeys(rules.able(rules.first)), level=0)
    if checklist.has_groups:
        sentences = [_summarize_groups(checklist, str, _MAX_NAMES, collectives).removesuffix(".")]
    else:
        sentences = [_describe_pool(checklist.lines[0], collectives)]
    return "; ".join([*sentences, *describe_later_deciders(rules, collectives)])


def describe_later_deciders(rules: Rules, collectives: Collection[Respondent]) -> list[str]:
    """Describe who can answer after each escalation step."""
    has_unknown_members = any(user in collectives for group in rules.groups for user in group.people)
    phrases = []
    for step in rules.levels:
        users = rules.able(step.people)
        names = _join_names([user.name for user in users], "or", _MAX_NAMES)
        outsiders = [user for user in users if can_only_reject(rules, user)]
        is_certain = (
            len(outsiders) == len(users) and not has_unknown_members and set(users).isdisjoint(collectives)
        )
        condition = ", but only members of a group can approve" if outsiders else ""
        if names and step.exclusive:
            phrases.append(f"later only {names}{condition}")
        elif names and is_certain:
            phrases.append(f"later {names} can also reject")
        elif names and rules.first:
            phrases.append(f"later also {names}{condition}")
    return phrases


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
        count = f"{_label_line(line)} ({_count_approvals(line)})"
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
    :param all_names: Everyone for whom it is waiting, if *text* only counts some of them.
    """

    kind: str
    label: str
    text: str
    all_names: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.label}: {self.text}" if self.label else self.text


def list_checklist_items(checklist: Checklist, format_name: NameFormatter = str) -> list[Item]:
    """Return the long form, which also names everyone who has voted."""
    if checklist.is_everyone_required and checklist.required <= _MAX_NAMES:
        (line,) = checklist.lines
        items = [Item("approved", "", describe_votes([vote], format_name)) for vote in line.approvals]
        for entry in line.awaited:
            names = _join_names(_list_representatives(entry, format_name), "or", _MAX_NAMES)
            items.append(Item("pending", "", f"Waiting for {names}."))
    else:
        items = [_describe_line(checklist, line, format_name) for line in checklist.lines]
    if rejections := checklist.rejections:
        noun = "Against" if checklist.offers_final_rejection else "Rejections"
        label = f"{noun} {len(rejections)} of {checklist.required_rejections}"
        items.append(Item("rejected", label, _describe_rejections(checklist, format_name)))
    return items


def _describe_line(checklist: Checklist, line: Line, format_name: NameFormatter) -> Item:
    sentences = [describe_votes(line.approvals, format_name)] if line.approvals else []
    if names := _list_awaited(line, format_name, _MAX_NAMES):
        sentences.append(f"Waiting for {names}.")
    elif line.missing and checklist.is_restricted:
        sentences.append("No assignee can give the remaining approvals now.")
    elif line.missing:
        sentences.append("Anyone with permission can approve.")
    sentences += _describe_movable_approvals(line, format_name)
    if substitutes := _list_names(line.substitutes, format_name):
        sentences.append(capitalize_you(f"{_join_names(substitutes, 'or', _MAX_NAMES)} can also approve."))
    all_names = _list_names(line.awaited, format_name)
    folded_names = tuple(all_names) if len(all_names) > _MAX_NAMES else ()
    label = _label_line(line) if checklist.has_groups else "Approvals"
    if line.required:
        label += (
            f" ({_count_approvals(line)})" if checklist.has_groups else f" {line.filled} of {line.required}"
        )
    return Item("pending" if line.missing else "approved", label, " ".join(sentences), folded_names)


def _describe_rejections(checklist: Checklist, format_name: NameFormatter) -> str:
    votes_by_verb: dict[str, list[Vote]] = {}
    for vote in checklist.rejections:
        verb = choose_verb(vote, offers_final_rejection=checklist.offers_final_rejection)
        votes_by_verb.setdefault(verb, []).append(vote)
    return " ".join(describe_votes(votes, format_name, verb) for verb, votes in votes_by_verb.items())


def describe_votes(votes: Sequence[Vote], format_name: NameFormatter = str, verb: str = "approved") -> str:
    """Return a sentence for votes that agree, such as ``bob and carl (for ada) approved.``"""
    if len(votes) == 1 and (voter := votes[0].respondent) and (delegator := votes[0].represented):
        return capitalize_you(f"{format_name(voter.name)} {verb} for {format_name(delegator.name)}.")
    names = join_with_and([name_voter(vote, format_name, in_list=len(votes) > 1) for vote in votes])
    return capitalize_you(f"{names} {verb}.")


def capitalize_you(sentence: str) -> str:
    """Capitalize a sentence that starts with the reader. A username must keep its case."""
    return capitalize_first(sentence) if sentence.startswith((f"{YOU} ", f"{YOU},")) else sentence


def _label_line(line: Line) -> str:
    return humanize_name(line.group) or "Others"


def _needs_all(line: Line, collectives: Collection[Respondent]) -> bool:
    has_collective = any(entry.assignee in collectives for entry in line.awaited)
    return line.missing >= len(line.awaited) and not has_collective


def _list_awaited(
    line: Line, format_name: NameFormatter, max_names: int, collectives: Collection[Respondent] = ()
) -> str:
    """Join the names with "and" if each is needed, and otherwise with "or"."""
    names_by_assignee = [_list_representatives(entry, format_name) for entry in line.awaited]
    if len(line.awaited) == 1 or not _needs_all(line, collectives):
        return _join_names(_list_names(line.awaited, format_name), "or", max_names)
    names_by_assignee.sort(key=lambda names: YOU not in names)
    labels = [
        f"{name} (or {' or '.join(delegates)})" if delegates else name
        for name, *delegates in names_by_assignee
    ]
    return _join_names(labels, "and", max_names)


def _list_names(awaited: Sequence[Awaited], format_name: NameFormatter) -> list[str]:
    users = dict.fromkeys(user for entry in awaited for user in (entry.assignee, *entry.delegates))
    return [format_name(user.name) for user in users]


def _list_representatives(entry: Awaited, format_name: NameFormatter) -> list[str]:
    return [format_name(user.name) for user in (entry.assignee, *entry.delegates)]


def _join_names(names: Sequence[str], conjunction: str, max_names: int) -> str:
    labels = sorted(names, key=lambda name: name != YOU)
    if len(labels) > max_names:
        labels = [*labels[: max_names - 1], f"{len(labels) - max_names + 1} others"]
    if len(labels) > 1:
        return f"{', '.join(labels[:-1])} {conjunction} {labels[-1]}"
    return "".join(labels)
