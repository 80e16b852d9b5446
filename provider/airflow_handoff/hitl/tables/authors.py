"""Find who made each correction of a request, and describe that for messages."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from airflow_handoff._utils.text import format_actor
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import CANONICAL, Formats, display
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.question import Answer, Vote
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import correction
from airflow_handoff.hitl.tables.correction import Correction, Redact
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.hitl.vote_rounds import list_current_votes
from airflow_handoff.hitl.votes import name_voter

#: Returns how some form values differ from the requested ones.
Compare = Callable[[Mapping[str, Any]], Iterable[Correction]]
#: Returns the differences between the corrected fields before and after a vote.
CompareStep = Callable[[Mapping[str, Any], Mapping[str, Any]], Iterable[Correction]]


def list_form_corrections(
    state: RequestState, redact: Redact = dict, hidden: Collection[str] = ()
) -> list[Correction]:
    """Return how the form's values differ from the requested ones.

    :param hidden: The fields to omit, in addition to the patch of a table.
    """
    omitted = set(hidden)
    if state.table:
        omitted.update(PATCH_FIELDS)
    form = state.question.form
    votes = list_current_votes(state)
    original = {
        name: value
        for name, value in display.recover_original_values(form, votes).items()
        if name not in omitted
    }
    current = {name: new for vote in votes for name, (_, new) in vote.changed.items()}
    corrections = _attribute_corrections(
        current, votes, lambda values: correction.find_corrections(form, original, values, redact)
    )
    return _split_by_author(
        corrections, votes, lambda before, after: correction.find_corrections(form, before, after, redact)
    )


def list_form_reversals(state: RequestState, redact: Redact) -> list[Correction]:
    """Return the steps that have undone a correction of a field or a text."""
    omitted = PATCH_FIELDS if state.table else ()

    def compare_fields(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[Correction]:
        values = {name: value for name, value in before.items() if name not in omitted}
        return correction.find_corrections(state.question.form, values, after, redact)

    return _list_reversals(list_current_votes(state), compare_fields, list_form_corrections(state, redact))


def _list_reversals(
    votes: Sequence[Vote], compare_step: CompareStep, corrections: Iterable[Correction]
) -> list[Correction]:
    """Return the steps that brought a value or a row back to what was requested.

    :param corrections: Those that the request has now.
    """
    # A step is matched by the value that it replaces, because the rows of a list can move.
    author_by_value: dict[Hashable, str | None] = {}
    last_by_place: dict[Hashable, Correction] = {}
    for vote in votes:
        steps = [step.attribute_to(vote) for step in compare_step(*_split_changes(vote))]
        for step in steps:
            replaced = _identify_value(step, step.before)
            if replaced in author_by_value:
                author = author_by_value[replaced]
                last_by_place[step.place] = replace(step, undoes=None if author == step.by else author)
            else:
                last_by_place.pop(step.place, None)
        author_by_value |= {_identify_value(step, step.after): step.by for step in steps}
    corrected_places = {change.place for change in corrections}
    return [step for place, step in last_by_place.items() if place not in corrected_places]


def _identify_value(step: Correction, value: object) -> Hashable:
    return step.field, step.row if step.is_cell else None, step.column, dump_sorted_json(value)


def _split_by_author(
    corrections: list[Correction], votes: Sequence[Vote], compare_step: CompareStep
) -> list[Correction]:
    """Return each user's own step if several have changed a value, so that none is blamed for another's."""
    correcting_votes = [vote for vote in votes if vote.changed]
    if len(correcting_votes) < 2:
        return corrections
    steps_by_place = defaultdict[Hashable, list[Correction]](list)
    for vote in correcting_votes:
        for step in compare_step(*_split_changes(vote)):
            steps_by_place[step.place].append(step.attribute_to(vote))
    result = []
    for change in corrections:
        steps = steps_by_place[change.place]
        # The rows of a list can move, so steps in one place may concern different rows.
        olds = [*(step.before for step in steps), change.after]
        is_chain = olds == [change.before, *(step.after for step in steps)]
        is_shared = change.action == "changed" and len({step.by for step in steps}) > 1
        result += steps if is_shared and is_chain else [change]
    return result


def list_table_steps(state: RequestState, review: TableReview) -> list[Correction]:
    """Like :func:`list_table_corrections`, with a step for each user who has changed the same cell."""

    def compare_rows(before: Mapping[str, Any], after: Mapping[str, Any]) -> Iterable[Correction]:
        return review.compare_patches(Patch.from_form_values(before), Patch.from_form_values(after))

    return _split_by_author(list_table_corrections(state, review), list_current_votes(state), compare_rows)


def list_table_corrections(state: RequestState, review: TableReview) -> list[Correction]:
    """Return the corrections and exclusions that the request's table has now."""
    return _list_patch_corrections(get_default_values(state.question.form), state, review)


def list_table_reversals(state: RequestState, review: TableReview) -> list[Correction]:
    """Return the steps that have undone a correction of a cell, or an exclusion."""
    excluded = Patch.from_form_values(get_default_values(state.question.form)).excluded

    def compare_rows(before: Mapping[str, Any], after: Mapping[str, Any]) -> list[Correction]:
        steps = review.compare_patches(Patch.from_form_values(before), Patch.from_form_values(after))
        return [step for step in steps if step.key not in excluded]

    return _list_reversals(list_current_votes(state), compare_rows, list_table_corrections(state, review))


def list_released_corrections(state: RequestState, review: TableReview, answer: Answer) -> list[Correction]:
    """Return the corrections and exclusions of a table that the deciding answer accepts."""
    corrections = _list_patch_corrections(answer.params_input, state, review)
    if state.votes or state.earlier or answer.respondent is None:
        return corrections
    # Without a quorum there are no votes, and the only answer has made all corrections.
    return [replace(change, by=answer.respondent.name) for change in corrections]


def _list_patch_corrections(
    values: Mapping[str, Any], state: RequestState, review: TableReview
) -> list[Correction]:
    votes = (*state.earlier, *state.votes)
    return _attribute_corrections(
        values,
        votes,
        lambda form_values: review.compare_outcomes(Patch(), Patch.from_form_values(form_values)),
    )


def _attribute_corrections(
    values: Mapping[str, Any], votes: Sequence[Vote], compare: Compare
) -> list[Correction]:
    """Return the corrections in *values*, each with the author of the last vote that introduced it."""
    vote_by_identity: dict[Hashable, Vote] = {}
    for vote in votes:
        if not vote.changed:
            continue
        before, after = _split_changes(vote)
        earlier_changes = _index_by_identity(compare(before))
        for identity, change in _index_by_identity(compare(after)).items():
            # Every change of a secret looks the same.
            if identity not in earlier_changes or change.before == change.after:
                vote_by_identity[identity] = vote
    return [
        change.attribute_to(vote_by_identity[identity]) if identity in vote_by_identity else change
        for identity, change in _index_by_identity(compare(values)).items()
    ]


def _split_changes(vote: Vote) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the corrected fields before and after a vote."""
    before = {name: old for name, (old, _) in vote.changed.items()}
    return before, {name: new for name, (_, new) in vote.changed.items()}


def _index_by_identity(corrections: Iterable[Correction]) -> dict[Hashable, Correction]:
    """Key corrections by what stays the same if another row is corrected."""
    occurrences = Counter[Hashable]()
    by_identity: dict[Hashable, Correction] = {}
    for change in corrections:
        # The number of an added row changes if a row above it is added or removed.
        place = change.field if change.action == "added" else change.place
        identity = (change.action, place, dump_sorted_json(change.after))
        occurrences[identity] += 1
        by_identity[identity, occurrences[identity]] = change
    return by_identity


def describe_corrections(
    state: RequestState,
    formats: Formats = CANONICAL,
    redact: Redact = dict,
    hidden: Collection[str] = (),
    format_name: Callable[[str], str] = str,
) -> tuple[str, ...]:
    """Describe this round's corrections for a message.

    :param hidden: The fields whose values must not be shown.
    """
    votes = [vote for vote in list_current_votes(state) if vote.changed]
    # The table's summary lists all its changes, so only those of the last correction are attributed here.
    lines = []
    if votes and state.table and not hidden:
        lines = _describe_row_corrections(votes[-1], format_name)
    if lines and len(votes) == 1:  # The summary has no other changes.
        lines = [f"{name_voter(votes[0], format_name)} changed the table."]
    for vote in votes:
        if not vote.changed.keys().isdisjoint(hidden):
            author = _format_author(Correction("changed", field="").attribute_to(vote), format_name)
            lines.append(f"{author} changed the result.")
    lines += [
        f"{_format_author(change, format_name)} changed {change.format_change(formats).format_summary()}"
        for change in list_form_corrections(state, redact, hidden)
    ]
    return tuple(dict.fromkeys(lines))


def name_corrections(state: RequestState, format_name: Callable[[str], str]) -> tuple[str, ...]:
    """Name the author and the fields or rows of each correction in this round, without their values."""
    votes = [vote for vote in list_current_votes(state) if vote.changed]
    lines = _describe_row_corrections(votes[-1], format_name) if votes and state.table else []
    form_type = correction.build_form_type(state.question.form)
    for vote in votes:
        author = _format_author(Correction("changed", field="").attribute_to(vote), format_name)
        names = [name for name in vote.changed if not (state.table and name in PATCH_FIELDS)]
        lines += [f"{author} changed {form_type.get_member_type(name).format_label(name)}." for name in names]
    return tuple(dict.fromkeys(lines))


def _describe_row_corrections(vote: Vote, format_name: Callable[[str], str]) -> list[str]:
    columns_by_row: dict[tuple[str, str, str], list[str]] = {}
    for change in correction.list_patch_corrections(vote):
        verb: str = "corrected" if change.action == "changed" else change.action
        columns = columns_by_row.setdefault((_format_author(change, format_name), verb, change.key), [])
        if change.column:
            columns.append(change.column)
    lines = []
    for (author, verb, key), columns in columns_by_row.items():
        line = f"{author} {verb} {reveal_invisible(key)}"
        if columns:
            line += f" ({reveal_invisible(', '.join(columns))})"
        lines.append(line)
    return lines


def _format_author(change: Correction, format_name: Callable[[str], str]) -> str:
    delegator = format_name(change.on_behalf_of) if change.on_behalf_of else None
    return format_actor(format_name(change.by) if change.by else None, delegator)
