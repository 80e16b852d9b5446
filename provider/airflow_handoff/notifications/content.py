"""The wording of notifications: the event, the form values and the corrections."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, time
from typing import TYPE_CHECKING, Any

from airflow_handoff.compat import secrets
from airflow_handoff.hitl.approvers import at_level, listed
from airflow_handoff.hitl.fields import display, field_type
from airflow_handoff.hitl.presentation import result
from airflow_handoff.hitl.presentation.text import cut, escaped
from airflow_handoff.hitl.question import APPROVED, PATCH_FIELDS, Respondent, without_comment
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import authors
from airflow_handoff.hitl.votes import current_votes, progress

if TYPE_CHECKING:
    from airflow.sdk import Context

#: A recipient's locale is unknown, so values follow the language of the message.
_FORMATS = result.ENGLISH
MAX_CHANGES = 10
INCOMPLETE = "This message does not show everything. Open the request to review all of it."
#: A short label for the subject, and sentences for the message.
Description = tuple[str, tuple[str, ...]]


def deadline(state: RequestState, context: Context) -> datetime | None:
    """Return the response deadline or the Dag run's timeout, whichever is earlier."""
    timeout = getattr(context.get("dag"), "dagrun_timeout", None)
    started = getattr(context.get("dag_run"), "start_date", None)
    return min(
        filter(None, (state.deadline, started + timeout if started and timeout else None)), default=None
    )


def logical_date(run: Any) -> str:
    """Format the logical date that distinguishes a scheduled or backfill run from the others."""
    at = getattr(run, "logical_date", None)
    if at is None or getattr(run, "run_type", None) not in ("scheduled", "backfill"):
        return ""
    return f"{at:%Y-%m-%d}" if at.time() == time() else f"{at:%Y-%m-%d %H:%M %Z}"


def body(state: RequestState, *, is_open: bool) -> str:
    """Return the body in Markdown. A closed request is quoted as it was asked."""
    if is_open or state.result is None or not state.result.edited or result.is_withheld(state):
        return result.in_messages(state)
    return ""  # The form values include the whole result.


def omission(state: RequestState, *, shows_form: bool) -> str:
    """Return a sentence if a message does not show everything that an approval releases."""
    if result.is_withheld(state):
        return "This message does not show the result. Open the request to review it."
    if state.files:
        parts = {"rows": state.table, "attachments": state.attachments}
        what = " or ".join(name for name, part in parts.items() if part)
        return f"This message does not include the {what}. Open the request to review them."
    return INCOMPLETE if result.only_in_form(state) and not shows_form else ""


def form_values(state: RequestState, event: Mapping[str, Any]) -> str:
    """Format the submitted values as Markdown, or the current ones if there is no answer yet."""
    form = state.question.form
    shown = state.result
    values = event.get("values") or display.defaults(form)
    is_open = "outcome" not in event and event["event"] != "cancelled"
    repeats_result = shown is not None and bool(shown.edited) and not result.is_withheld(state)
    omitted = (
        () if is_open and repeats_result and result.only_in_form(state) else result.editing_fields(state)
    )
    values = {name: value for name, value in _without_patch(state, values).items() if name not in omitted}
    if state.callback is not None:
        return ""
    parts = [display.as_markdown(form, secrets.redacted(values), _FORMATS)]
    if shown and repeats_result and not is_open:
        parts[:0] = result.rendered(shown, _FORMATS), result.table_and_files(state)
    elif repeats_result and omitted:
        parts.append(_correctable(state, omitted))
    if any(parts) and event.get("outcome") in APPROVED:
        parts.insert(0, "### Approved values")
    return "\n\n".join(filter(None, parts))


def _correctable(state: RequestState, fields: Collection[str]) -> str:
    form = state.question.form
    names = (name for name in _without_patch(state, form) if name in fields)
    labels = [escaped(field_type(form[name]).label(name)) for name in names]
    return f"You can correct: {', '.join(labels)}."


def final_changes(state: RequestState, event: Mapping[str, Any]) -> list[str]:
    """List how the approved values differ from the requested ones."""
    if event.get("outcome") not in APPROVED:
        return []
    form = state.question.form
    before = display.original_values(form, current_votes(state))
    after = event.get("values") or {}
    changes = display.changes(form, _without_patch(state, before), after, _FORMATS, secrets.redacted)
    if changes and result.is_withheld(state):
        return ["The values were corrected."]
    return _first([f"Changed {change}" for change in changes])


def _without_patch(state: RequestState, values: Mapping[str, Any]) -> dict[str, Any]:
    """Omit the comment and a table's patch, whose changes the table's summary lists."""
    return {
        name: one
        for name, one in without_comment(values).items()
        if not (state.table and name in PATCH_FIELDS)
    }


def _first(changes: Sequence[str]) -> list[str]:
    more = len(changes) - MAX_CHANGES
    lines = [cut(one, 500) for one in changes[:MAX_CHANGES]]
    return [*lines, f"And {more:,} more."] if more > 0 else lines


def describe(
    state: RequestState, event: Mapping[str, Any], user: Respondent | None, now: datetime
) -> Description:
    """Describe an event to *user*, who is the recipient or the recipient's delegator."""
    if closing := _closing(state, event):
        return closing
    votes = progress(state, now)
    so_far = (votes.sentence,) if votes and state.votes else ()
    if event["event"] == "reminded":
        return "Reminder", ("This request is still waiting for an answer.", *so_far)
    if escalation := _escalation(state, user):
        mark, sentence = escalation
        return mark, (sentence, *so_far)
    invalid = state.refused[-1] if state.refused else None
    if invalid and user and invalid.respondent and invalid.respondent.is_same_as(user):
        # A validator's message may quote the result.
        why = "open the request to see why." if result.is_withheld(state) else " ".join(invalid.reasons)
        return "Still open", (f"Your answer was not accepted: {why}",)
    hidden = result.editing_fields(state) if result.is_withheld(state) else ()
    if (changed := authors.described(state, _FORMATS, secrets.redacted, hidden)) or state.round > 1:
        return "Changed", (*_first(changed), *_change_request(state), *so_far)
    return "", so_far


def _escalation(state: RequestState, user: Respondent | None) -> tuple[str, str] | None:
    """Return the label and the sentence for an escalation, unless *user* was assigned from the start."""
    eligible = at_level(state.policy, state.level) if state.policy and state.level else ()
    if not state.policy or not eligible or (user and user.is_one_of(at_level(state.policy, 0))):
        return None
    if user and user.is_one_of(eligible):
        return "Your turn", "This request was escalated to you."
    return "Escalated", f"This request was escalated to {listed([one.name for one in eligible])}."


def _closing(state: RequestState, event: Mapping[str, Any]) -> Description | None:
    summary = event.get("said", "")
    by = event.get("by")
    comment = event.get("comment")
    quoted = (f"{by or 'The respondent'} commented: {comment}",) if comment else ()
    match event["event"]:
        case "answered" if state.kind in ("hitl", "branch"):
            return f"Answered by {by}" if by else "Answered", (f"Answer: {summary}.", *quoted)
        case "cancelled" if event.get("outcome") == "superseded":
            return "Superseded", ("This request was cancelled because a newer run was approved.",)
        case "answered" | "cancelled" if summary:
            label = f"{summary[:1].upper()}{summary[1:]}"
            return label, (f"{label}.", *quoted)
        case "timed_out":
            return "Timed out", (f"This request timed out{f': {summary}' if event.get('chosen') else ''}.",)
        case "cancelled":
            text = "This request is obsolete because its task was cleared or failed."
            return "Cancelled", (f"{text} Any new request is sent separately.",)
    return None


def _change_request(state: RequestState) -> tuple[str, ...]:
    """Quote the comment of the rejection that started this round."""
    last = state.earlier[-1] if state.round > 1 and state.earlier else None
    if last is None or not last.comment:
        return ()
    return (f"{last.respondent.name if last.respondent else 'A reviewer'} asked for changes: {last.comment}",)


def forwarding_warning(signed: bool) -> list[str]:
    """Return the line that a chat message needs if it has a signed link."""
    return ["Do not forward this message. Anyone with the link can answer as you."] if signed else []
