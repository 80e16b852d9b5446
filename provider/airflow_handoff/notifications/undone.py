"""Find the corrections that a later approver has undone, so that their authors can be notified."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.presentation.text import reveal_invisible, truncate_at_word
from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import correction
from airflow_handoff.hitl.vote_rounds import list_current_votes

_MAX_NAMED = 5
#: A row and its column, which is ``None`` for its exclusion. Without a row, it is a field of the form.
Place = tuple[str | None, str | None]


class UndoneCorrection(NamedTuple):
    """A correction that no longer applies.

    :param author: The vote that made the correction.
    :param undone_by: The vote that reverted or replaced it.
    """

    place: Place
    author: Vote
    undone_by: Vote


def find_undone_corrections(state: RequestState) -> list[UndoneCorrection]:
    """Return the undone corrections of this round, unless their authors have voted since."""
    last_change_by_place: dict[Place, tuple[Vote, Any]] = {}
    undone_corrections: list[UndoneCorrection] = []
    for vote in list_current_votes(state):
        undone_corrections = [
            undone
            for undone in undone_corrections
            if not undone.author.counts_for.is_same_as(vote.counts_for)
        ]
        for place, before, after in _iter_changes(state, vote):
            author, original = last_change_by_place.get(place, (vote, before))
            # Two approvers can correct different parts of one field, so only its old value undoes that.
            row_key, _ = place
            is_undone = row_key is not None or after == original
            if is_undone and not author.counts_for.is_same_as(vote.counts_for):
                undone_corrections.append(UndoneCorrection(place, author, vote))
            last_change_by_place[place] = (vote, before)
    return undone_corrections


def _iter_changes(state: RequestState, vote: Vote) -> Iterator[tuple[Place, Any, Any]]:
    for name, (before, after) in vote.changed.items():
        if not (state.table and name in PATCH_FIELDS):
            yield (None, name), before, after
    if not state.table:
        return
    for change in correction.list_patch_corrections(vote):
        is_new_reason = change.action == "excluded" and change.before is not None
        if not is_new_reason:
            yield (change.key, change.column), change.before, change.after


def list_authors(state: RequestState) -> list[Respondent]:
    """Return the users whose corrections were undone."""
    return list(
        dict.fromkeys(
            undone.author.respondent for undone in find_undone_corrections(state) if undone.author.respondent
        )
    )


def describe_for_author(
    state: RequestState, user: Respondent, format_name: Callable[[str], str], *, names_rows: bool
) -> list[str]:
    """Describe which corrections of a user were undone, and by whom."""
    names_by_approver: dict[str, list[str]] = {}
    for undone in find_undone_corrections(state):
        voters = [voter for voter in (undone.author.respondent, undone.author.on_behalf_of) if voter]
        if any(user.is_one_of([voter]) or voter.is_one_of([user]) for voter in voters):
            approver = format_name((undone.undone_by.respondent or undone.undone_by.counts_for).name)
            names_by_approver.setdefault(approver, []).append(_describe_correction(undone))
    if not names_rows:
        return [f"{approver} undid or replaced a change of yours." for approver in names_by_approver]
    lines = []
    for approver, names in names_by_approver.items():
        lines.append(f"{approver} undid or replaced your {abbreviate_names(names, _MAX_NAMED)}.")
    return lines


def _describe_correction(undone: UndoneCorrection) -> str:
    row_key, column = undone.place
    column_label = reveal_invisible(truncate_at_word(column or "", max_chars=60))
    if row_key is None:
        return f"correction of {column_label}"
    row_label = reveal_invisible(truncate_at_word(row_key, max_chars=60))
    if column is not None:
        return f"correction of {row_label} ({column_label})"
    _, exclusions_field = PATCH_FIELDS
    _, excluded_keys = undone.author.changed[exclusions_field]
    if row_key in excluded_keys:
        return f"exclusion of {row_label}"
    return f"inclusion of {row_label}"
