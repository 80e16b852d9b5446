"""Find the corrections that a later approver has undone, so that their authors can be told."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from airflow_handoff.hitl.presentation.text import cut, visible
from airflow_handoff.hitl.question import PATCH_FIELDS, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import correction
from airflow_handoff.hitl.votes import current_votes

_MAX_NAMED = 5
#: A row and its column, which is ``None`` for its exclusion. Without a row, it is a field of the form.
Place = tuple[str | None, str | None]


class Undone(NamedTuple):
    """A correction that no longer applies.

    :param author: The vote that made the correction.
    :param by: The vote that reverted or replaced it.
    """

    place: Place
    author: Vote
    by: Vote


def in_request(state: RequestState) -> list[Undone]:
    """Return the undone corrections of this round, unless their authors have voted since."""
    standing: dict[Place, tuple[Vote, Any]] = {}
    found: list[Undone] = []
    for vote in current_votes(state):
        found = [one for one in found if not one.author.counts_for.is_same_as(vote.counts_for)]
        for place, before, after in _steps(state, vote):
            author, original = standing.get(place, (vote, before))
            # Two approvers can correct different parts of one field, so only its old value undoes that.
            is_undone = place[0] is not None or after == original
            if is_undone and not author.counts_for.is_same_as(vote.counts_for):
                found.append(Undone(place, author, vote))
            standing[place] = (vote, before)
    return found


def _steps(state: RequestState, vote: Vote) -> Iterator[tuple[Place, Any, Any]]:
    for name, (before, after) in vote.changed.items():
        if not (state.table and name in PATCH_FIELDS):
            yield (None, name), before, after
    for one in correction.in_patch(vote) if state.table else ():
        is_new_reason = one.action == "excluded" and one.before is not None
        if not is_new_reason:
            yield (one.key, one.column), one.before, one.after


def authors(state: RequestState) -> list[Respondent]:
    """Return the users whose corrections were undone."""
    return list(dict.fromkeys(one.author.respondent for one in in_request(state) if one.author.respondent))


def sentences(state: RequestState, user: Respondent, *, names_rows: bool) -> list[str]:
    """Describe which corrections of a user were undone, and by whom."""
    places: dict[str, list[str]] = {}
    for one in in_request(state):
        voters = [voter for voter in (one.author.respondent, one.author.on_behalf_of) if voter]
        if any(user.is_one_of([voter]) or voter.is_one_of([user]) for voter in voters):
            places.setdefault((one.by.respondent or one.by.counts_for).name, []).append(_name(one))
    if not names_rows:
        return [f"{by} undid or replaced a change of yours." for by in places]
    found = []
    for by, names in places.items():
        more = f" and {len(names) - _MAX_NAMED:,} more" if len(names) > _MAX_NAMED else ""
        found.append(f"{by} undid or replaced your {', '.join(names[:_MAX_NAMED])}{more}.")
    return found


def _name(undone: Undone) -> str:
    key, column = (None if part is None else visible(cut(part, 60)) for part in undone.place)
    if key is None:
        return f"correction of {column}"
    if column is not None:
        return f"correction of {key} ({column})"
    _, excluded = undone.author.changed[PATCH_FIELDS[1]]
    return f"exclusion of {key}" if undone.place[0] in excluded else f"inclusion of {key}"
