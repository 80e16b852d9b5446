"""Find who made each correction of a request, and describe that for messages."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from airflow_handoff.hitl.fields import CANONICAL, Formats, display
from airflow_handoff.hitl.fields.base import to_json
from airflow_handoff.hitl.presentation.text import visible
from airflow_handoff.hitl.question import PATCH_FIELDS, Answer, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import correction
from airflow_handoff.hitl.tables.correction import Correction, Redact
from airflow_handoff.hitl.tables.review import Patch, Review
from airflow_handoff.hitl.votes import current_votes

#: Returns how some form values differ from the requested ones.
Compare = Callable[[Mapping[str, Any]], Iterable[Correction]]


def in_form(state: RequestState, redact: Redact = dict, hidden: Collection[str] = ()) -> list[Correction]:
    """Return how the form's values differ from the requested ones.

    :param hidden: The fields to omit, in addition to the patch of a table.
    """
    omitted = {*hidden, *(PATCH_FIELDS if state.table else ())}
    form = state.question.form
    votes = current_votes(state)
    original = {
        name: one for name, one in display.original_values(form, votes).items() if name not in omitted
    }
    current = {name: new for vote in votes for name, (_, new) in vote.changed.items()}
    return _credited(current, votes, lambda values: correction.between(form, original, values, redact))


def in_table(state: RequestState, review: Review) -> list[Correction]:
    """Return the corrections and exclusions that the request's table has now."""
    return _of_patch(display.defaults(state.question.form), state, review)


def reverted_in_table(state: RequestState, review: Review) -> list[Correction]:
    """Return the steps that brought a cell or a row back to what was proposed."""
    last: dict[Hashable, Correction] = {}
    for vote in current_votes(state):
        old, new = map(Patch.of, _sides(vote))
        last |= {one.place: one.made_in(vote) for one in review.changes(old, new)}
    standing = {one.place for one in in_table(state, review)}
    return [one for place, one in last.items() if place not in standing]


def released(state: RequestState, review: Review, answer: Answer) -> list[Correction]:
    """Return the corrections and exclusions of a table that the deciding answer accepts."""
    found = _of_patch(answer.params_input, state, review)
    if state.votes or state.earlier or answer.respondent is None:
        return found
    # Without a quorum there are no votes, and the only answer has made all corrections.
    return [replace(one, by=answer.respondent.name) for one in found]


def _of_patch(values: Mapping[str, Any], state: RequestState, review: Review) -> list[Correction]:
    votes = (*state.earlier, *state.votes)
    return _credited(values, votes, lambda some: review.changes(Patch(), Patch.of(some)))


def _credited(values: Mapping[str, Any], votes: Sequence[Vote], compare: Compare) -> list[Correction]:
    """Return the corrections in *values*, each with the author of the last vote that introduced it."""
    introduced: dict[Hashable, Vote] = {}
    for vote in votes:
        if not vote.changed:
            continue
        before, after = _sides(vote)
        known = _by_identity(compare(before))
        for identity, one in _by_identity(compare(after)).items():
            # Every change of a secret looks the same.
            if identity not in known or one.before == one.after:
                introduced[identity] = vote
    return [
        one.made_in(introduced[identity]) if identity in introduced else one
        for identity, one in _by_identity(compare(values)).items()
    ]


def _sides(vote: Vote) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the corrected fields before and after a vote."""
    before = {name: old for name, (old, _) in vote.changed.items()}
    return before, {name: new for name, (_, new) in vote.changed.items()}


def _by_identity(corrections: Iterable[Correction]) -> dict[Hashable, Correction]:
    """Key corrections by what stays the same if another row is corrected."""
    seen = Counter[Hashable]()
    found: dict[Hashable, Correction] = {}
    for one in corrections:
        # The number of an added row changes if a row above it is added or removed.
        place = one.field if one.action == "added" else one.place
        identity = (one.action, place, to_json(one.after))
        seen[identity] += 1
        found[identity, seen[identity]] = one
    return found


def described(
    state: RequestState, formats: Formats = CANONICAL, redact: Redact = dict, hidden: Collection[str] = ()
) -> tuple[str, ...]:
    """Describe this round's corrections for a message.

    :param hidden: The fields whose values must not be shown.
    """
    votes = [vote for vote in current_votes(state) if vote.changed]
    # The table's summary lists all its changes, so only those of the last correction are attributed here.
    lines = _row_lines(votes[-1]) if votes and state.table and not hidden else []
    for vote in votes:
        if not vote.changed.keys().isdisjoint(hidden):
            lines.append(f"{_author(Correction('changed', '').made_in(vote))} changed the result.")
    lines += [f"{_author(one)} changed {one.shown(formats)}" for one in in_form(state, redact, hidden)]
    return tuple(dict.fromkeys(lines))


def _row_lines(vote: Vote) -> list[str]:
    rows: defaultdict[tuple[str, str, str], list[str]] = defaultdict(list)
    for one in correction.in_patch(vote):
        verb = "corrected" if one.action == "changed" else one.action
        rows[_author(one), verb, one.key] += [one.column] if one.column else []
    return [
        f"{author} {verb} {visible(key)}" + (f" ({visible(', '.join(columns))})" if columns else "")
        for (author, verb, key), columns in rows.items()
    ]


def _author(one: Correction) -> str:
    name = one.by or "somebody"
    return f"{name} for {one.on_behalf_of}" if one.on_behalf_of else name
