"""Find who made each correction of a request, and describe that for messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import CANONICAL, Formats, display
from airflow_handoff.hitl.fields.base import to_json
from airflow_handoff.hitl.presentation.text import visible
from airflow_handoff.hitl.question import Answer, Vote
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
    omitted = set(hidden)
    if state.table:
        omitted.update(PATCH_FIELDS)
    form = state.question.form
    votes = current_votes(state)
    original = {
        name: value for name, value in display.original_values(form, votes).items() if name not in omitted
    }
    current = {name: new for vote in votes for name, (_, new) in vote.changed.items()}
    return _credited(current, votes, lambda values: correction.between(form, original, values, redact))


def in_table(state: RequestState, review: Review) -> list[Correction]:
    """Return the corrections and exclusions that the request's table has now."""
    return _of_patch(display.defaults(state.question.form), state, review)


def reverted_in_table(state: RequestState, review: Review) -> list[Correction]:
    """Return the steps that brought a cell or a row back to what was proposed."""
    last_by_place: dict[Hashable, Correction] = {}
    for vote in current_votes(state):
        old, new = map(Patch.of, _sides(vote))
        last_by_place |= {change.place: change.made_in(vote) for change in review.changes(old, new)}
    corrected_places = {change.place for change in in_table(state, review)}
    return [change for place, change in last_by_place.items() if place not in corrected_places]


def released(state: RequestState, review: Review, answer: Answer) -> list[Correction]:
    """Return the corrections and exclusions of a table that the deciding answer accepts."""
    corrections = _of_patch(answer.params_input, state, review)
    if state.votes or state.earlier or answer.respondent is None:
        return corrections
    # Without a quorum there are no votes, and the only answer has made all corrections.
    return [replace(change, by=answer.respondent.name) for change in corrections]


def _of_patch(values: Mapping[str, Any], state: RequestState, review: Review) -> list[Correction]:
    votes = (*state.earlier, *state.votes)
    return _credited(values, votes, lambda form_values: review.changes(Patch(), Patch.of(form_values)))


def _credited(values: Mapping[str, Any], votes: Sequence[Vote], compare: Compare) -> list[Correction]:
    """Return the corrections in *values*, each with the author of the last vote that introduced it."""
    vote_by_identity: dict[Hashable, Vote] = {}
    for vote in votes:
        if not vote.changed:
            continue
        before, after = _sides(vote)
        earlier_changes = _by_identity(compare(before))
        for identity, change in _by_identity(compare(after)).items():
            # Every change of a secret looks the same.
            if identity not in earlier_changes or change.before == change.after:
                vote_by_identity[identity] = vote
    corrections = []
    for identity, change in _by_identity(compare(values)).items():
        if identity in vote_by_identity:
            corrections.append(change.made_in(vote_by_identity[identity]))
        else:
            corrections.append(change)
    return corrections


def _sides(vote: Vote) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the corrected fields before and after a vote."""
    before = {name: old for name, (old, _) in vote.changed.items()}
    return before, {name: new for name, (_, new) in vote.changed.items()}


def _by_identity(corrections: Iterable[Correction]) -> dict[Hashable, Correction]:
    """Key corrections by what stays the same if another row is corrected."""
    occurrences = Counter[Hashable]()
    by_identity: dict[Hashable, Correction] = {}
    for change in corrections:
        # The number of an added row changes if a row above it is added or removed.
        place = change.field if change.action == "added" else change.place
        identity = (change.action, place, to_json(change.after))
        occurrences[identity] += 1
        by_identity[identity, occurrences[identity]] = change
    return by_identity


def described(
    state: RequestState, formats: Formats = CANONICAL, redact: Redact = dict, hidden: Collection[str] = ()
) -> tuple[str, ...]:
    """Describe this round's corrections for a message.

    :param hidden: The fields whose values must not be shown.
    """
    votes = [vote for vote in current_votes(state) if vote.changed]
    # The table's summary lists all its changes, so only those of the last correction are attributed here.
    lines = []
    if votes and state.table and not hidden:
        lines = _row_lines(votes[-1])
    for vote in votes:
        if not vote.changed.keys().isdisjoint(hidden):
            author = _author(Correction("changed", field="").made_in(vote))
            lines.append(f"{author} changed the result.")
    lines += [
        f"{_author(change)} changed {change.shown(formats)}" for change in in_form(state, redact, hidden)
    ]
    return tuple(dict.fromkeys(lines))


def _row_lines(vote: Vote) -> list[str]:
    columns_by_row: dict[tuple[str, str, str], list[str]] = {}
    for change in correction.in_patch(vote):
        verb: str = "corrected" if change.action == "changed" else change.action
        columns = columns_by_row.setdefault((_author(change), verb, change.key), [])
        if change.column:
            columns.append(change.column)
    lines = []
    for (author, verb, key), columns in columns_by_row.items():
        line = f"{author} {verb} {visible(key)}"
        if columns:
            line += f" ({visible(', '.join(columns))})"
        lines.append(line)
    return lines


def _author(change: Correction) -> str:
    name = change.by or "somebody"
    return f"{name} for {change.on_behalf_of}" if change.on_behalf_of else name
