"""How a draft differs from that of the previous round.

The request's state has the previous body and result. The audit log entry of the vote that started the round
has the digest of the whole question, and its other parts if snapshots are on.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.display import format_changes
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.presentation.field_changes import FieldChange, list_field_changes
from airflow_handoff.hitl.presentation.result import get_correction_field_names, get_description
from airflow_handoff.hitl.presentation.rounds import describe_objection
from airflow_handoff.hitl.presentation.unified_diff import DIFF_FILE_NAME
from airflow_handoff.hitl.question import drop_comment
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import CorrectionText
from airflow_handoff.hitl.vote_rounds import find_starting_vote, list_starting_rejections
from airflow_handoff.server.services.audit import corrected_cells, snapshots

#: Markdown's bold italics, which have the same asterisks as a mask.
_EMPHASIS = re.compile(r"(?<![A-Za-z0-9:=/])\*{3}\w[^*\n]*(?<![\s=/])\*{3}")
_WORD = re.compile(r"\w+|\S")


class Objection(NamedTuple):
    """The comment of a rejection that started the round."""

    by: str
    action: str
    text: str


class RoundChanges(NamedTuple):
    """How a draft differs from that of the previous round.

    :param comments: Those of the rejections that asked for it.
    :param edits: What the last of them passed on to ``revise``, which may have ignored it, with the author.
    :param texts: The old and the new body or text result, if they differ.
    :param note: What is not compared, or that nothing has changed.
    """

    comments: list[Objection]
    edits: list[tuple[str, CorrectionText]]
    texts: list[tuple[str, str]]
    fields: list[FieldChange]
    note: str


class _Comparison(NamedTuple):
    """The differences in one part of a question.

    :param skipped: The name of what could not be compared.
    """

    texts: Sequence[tuple[str, str]] = ()
    fields: Sequence[FieldChange] = ()
    skipped: str = ""
    note: str = ""


def compare_with_previous_round(
    state: RequestState, formats: Formats, rejection: entries.Answer | None = None
) -> RoundChanges | None:
    """Compare the masked drafts, if the task has stored the previous one.

    :param rejection: The audit log entry of the vote that started the round, if there is one.
    """
    revisions = state.revisions
    if revisions is None or revisions.previous_body is None:
        return None
    if rejection and rejection.digest and state.has_digest(rejection.digest):
        parts = [_Comparison(note="This draft is the same as before.")]
    else:
        snapshot = rejection.question if rejection else None
        parts = [
            _compare_subjects(state, snapshot, formats),
            _compare_texts(revisions.previous_body, get_description(state)),
            _compare_results(state, revisions.previous_result, formats),
            _compare_forms(state, rejection, formats),
            _compare_attachments(state, snapshot),
        ]
    return RoundChanges(
        comments=_list_objections(state),
        edits=_list_passed_edits(state, formats),
        texts=[texts for part in parts for texts in part.texts],
        fields=[field for part in parts for field in part.fields],
        note=_join_notes(parts),
    )


def _join_notes(parts: Sequence[_Comparison]) -> str:
    notes = list(dict.fromkeys(part.note for part in parts if part.note))
    if skipped := [part.skipped for part in parts if part.skipped]:
        notes.append(f"Not compared: {join_with_and(skipped)}.")
    if not notes and not any(part.texts or part.fields for part in parts):
        return "No changed value was found. Not compared: which fields the form has, and their validation."
    return " ".join(notes)


def _compare_texts(old: str, new: str) -> _Comparison:
    return _Comparison() if old == new else _Comparison(texts=[(old, new)])


def _compare_subjects(
    state: RequestState, snapshot: entries.Snapshot | None, formats: Formats
) -> _Comparison:
    if snapshot is None or len(snapshot.subject) > snapshots.MAX_SUBJECT_CHARS:
        return _Comparison(skipped="the subject")
    old = {"request_subject": snapshot.subject}
    new = secrets.redact_on_server({"request_subject": state.question.subject})
    return _Comparison(fields=list_field_changes(old, new, {}, formats))


def _compare_results(state: RequestState, previous_result: str | None, formats: Formats) -> _Comparison:
    result = state.result
    if result is None:
        if previous_result is None:
            return _Comparison()
        return _Comparison(note="The result was removed, so this draft has none.")
    if result.value is None or previous_result is None:
        return _Comparison(skipped="the result")
    old = _split_result(previous_result)
    new = _split_result(result.value)
    if _is_lone_text(old) and _is_lone_text(new):
        comparison = _compare_texts(old["value"], new["value"])
    else:
        comparison = _Comparison(fields=list_field_changes(old, new, json.loads(result.types), formats))
    return comparison._replace(
        skipped="the table" if state.table else "", note=_describe_masks(state, old, new)
    )


def _compare_forms(state: RequestState, rejection: entries.Answer | None, formats: Formats) -> _Comparison:
    """Compare the fields that do not correct the result."""
    form = drop_comment(state.question.form)
    old = _find_previous_form_values(rejection)
    if old is None or state.result is not None:
        has_own_fields = bool(form.keys() - get_correction_field_names(state))
        return _Comparison(skipped="the form" if has_own_fields else "")
    mask_values = build_form_masker(secrets.redact_on_server, form, state)
    new = dict(mask_values(get_default_values(form)))
    schema = {"properties": {name: field.schema for name, field in form.items()}}
    return _Comparison(
        fields=list_field_changes(old, new, schema, formats), note=_describe_masks(state, old, new)
    )


def _find_previous_form_values(rejection: entries.Answer | None) -> dict[str, Any] | None:
    """Return the masked values of the rejected form, unless they are mixed with edits or with a result."""
    if rejection is None or rejection.question is None or corrected_cells.is_correction(rejection):
        return None
    snapshot = rejection.question
    if snapshot.has_result or snapshot.file or not isinstance(snapshot.values, dict):
        return None
    return snapshot.values


def _compare_attachments(state: RequestState, snapshot: entries.Snapshot | None) -> _Comparison:
    if snapshot is None:
        return _Comparison(skipped="the attachments" if state.attachments else "")
    old = {(file.name, file.sha256) for file in snapshot.attachments if not file.uploaded_to}
    new = {(file.name, file.sha256) for file in state.attachments}
    names = sorted({name for name, _ in old ^ new})
    skipped = ""
    if DIFF_FILE_NAME in names and state.result:  # The task derives it from the result and ``before``.
        names.remove(DIFF_FILE_NAME)
        skipped = "the text that the result replaces"
    if not names:
        return _Comparison(skipped=skipped)
    return _Comparison(
        skipped=skipped, note=f"Attachments that were added, changed or removed: {join_with_and(names)}."
    )


def _describe_masks(state: RequestState, old: dict[str, Any], new: dict[str, Any]) -> str:
    """Return a sentence if both drafts have a mask, behind which they may differ."""
    real_texts = {state.question.body, *_iter_texts(get_default_values(state.question.form))}
    masked_texts = (text for text in _iter_texts(new) if text not in real_texts)
    if any(map(_may_have_mask, masked_texts)) and any(map(_may_have_mask, _iter_texts(old))):
        return "Masked values are not compared."
    return ""


def _may_have_mask(text: str) -> bool:
    return MASK in _EMPHASIS.sub("", text)


def _iter_texts(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        yield from _iter_texts(list(value.values()))
    elif isinstance(value, list):
        for item in value:
            yield from _iter_texts(item)


def _list_objections(state: RequestState) -> list[Objection]:
    return [
        Objection((vote.respondent or vote.counts_for).name, describe_objection(vote), vote.comment)
        for vote in list_starting_rejections(state)
        if vote.comment
    ]


def _list_passed_edits(state: RequestState, formats: Formats) -> list[tuple[str, CorrectionText]]:
    """Describe the masked edits of the previous round's last vote, unless the draft has them."""
    vote = find_starting_vote(state)
    if vote is None or vote.respondent is None:
        return []
    old_values = {name: old for name, (old, _) in vote.changed.items()}
    draft = get_default_values(state.question.form)
    if state.result is not None and state.result.value is not None:  # The last round's form had its fields.
        draft = _split_result(state.result.value) | draft
    new_values = {
        name: new for name, (old, new) in vote.changed.items() if not _has_edit(draft.get(name), old, new)
    }
    changes = format_changes(state.question.form, old_values, new_values, formats)
    return [(vote.respondent.name, change) for change in changes]


def _has_edit(value: object, old: object, edit: object) -> bool:
    """Return whether a draft has the words that an edit added, and no passage that it replaced."""
    if not (isinstance(value, str) and isinstance(edit, str)):
        return value == edit
    draft_words, old_words, edited_words = (
        ["", *_WORD.findall(str(text)), ""] for text in (value, old, edit)
    )
    replaced_pairs = set(pairwise(old_words)) - set(pairwise(edited_words))
    added_words = set(edited_words) - set(old_words)
    return added_words <= set(draft_words) and replaced_pairs.isdisjoint(pairwise(draft_words))


def _split_result(shown_json: str) -> dict[str, Any]:
    value = json.loads(shown_json)
    return value if isinstance(value, dict) else {"value": value}


def _is_lone_text(fields: dict[str, Any]) -> bool:
    return fields.keys() == {"value"} and isinstance(fields["value"], str)
