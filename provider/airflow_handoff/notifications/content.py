"""The wording of notifications: the event, the form values and the corrections."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.compat import secrets
from airflow_handoff.hitl import PATCH_FIELDS, masking
from airflow_handoff.hitl.approvers import join_with_and, list_users_at_level
from airflow_handoff.hitl.fields import MESSAGE_FORMATS, display, resolve_field_type
from airflow_handoff.hitl.presentation import result
from airflow_handoff.hitl.presentation.checklist import NameFormatter
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.refusals import describe_reasons
from airflow_handoff.hitl.presentation.rounds import describe_objection
from airflow_handoff.hitl.presentation.status import build_task_ending, summarize_ending
from airflow_handoff.hitl.presentation.text import escape_markdown, truncate_at_word
from airflow_handoff.hitl.question import APPROVED_OUTCOMES, OK, Answer, Respondent, Vote, drop_comment
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.request_uploads import list_request_uploads
from airflow_handoff.hitl.state import InvalidAnswer, RequestState
from airflow_handoff.hitl.tables import authors
from airflow_handoff.hitl.tables.correction import Redact
from airflow_handoff.hitl.vote_rounds import find_starting_vote, list_current_votes, list_starting_rejections
from airflow_handoff.hitl.votes import describe_cast_votes, explain_unneeded_approval

if TYPE_CHECKING:
    from airflow.sdk import Context

MAX_CHANGES = 10
INCOMPLETE_NOTICE = "This message does not show everything. Open the request to review all of it."
#: A short label for the subject, and sentences for the message.
Announcement = tuple[str, tuple[str, ...]]


def compute_deadline(state: RequestState, context: Context) -> datetime | None:
    """Return the response deadline or the Dag run's timeout, whichever is earlier."""
    timeout = getattr(context.get("dag"), "dagrun_timeout", None)
    started_at = getattr(context.get("dag_run"), "start_date", None)
    run_deadline = started_at + timeout if started_at and timeout else None
    return min(filter(None, (state.deadline, run_deadline)), default=None)


def render_body(state: RequestState, *, is_open: bool, is_shared: bool = False) -> str:
    """Return the body in Markdown. A closed request is quoted as it was asked."""
    if not is_open and _form_repeats_result(state):
        return ""
    return result.render_shared_body(state) if is_shared else result.render_message_body(state)


def select_webhook_body(state: RequestState, message_body: str, *, is_shared: bool) -> str | None:
    """Return the body as the task has it, unless that has more than the recipient may get."""
    body = state.question.body
    if body and (state.table or (is_shared and _form_repeats_result(state))):
        return message_body
    return result.mask_body(body, state.result)


def build_masker(state: RequestState) -> Redact:
    """Return the form's masker for this task process."""
    return masking.build_form_masker(secrets.redact_in_task, state.question.form, state)


def _form_repeats_result(state: RequestState) -> bool:
    """Return whether a message shows the result among the form values."""
    return (
        state.result is not None and bool(state.result.edited) and not result.is_hidden_from_messages(state)
    )


def describe_omission(state: RequestState, *, shows_form: bool) -> str:
    """Return a sentence if a message does not show everything that an approval releases."""
    if result.is_hidden_from_messages(state):
        return "This message does not show the result. Open the request to review it."
    if state.files:
        parts = {"rows": state.table, "attachments": state.attachments}
        missing_parts = " or ".join(name for name, part in parts.items() if part)
        return f"This message does not include the {missing_parts}. Open the request to review them."
    if list_request_uploads(state):
        return "This message does not include the uploaded files. Open the request to review them."
    if _form_repeats_result(state) and not shows_form:
        return INCOMPLETE_NOTICE
    return ""


def render_form_values(state: RequestState, event: Mapping[str, Any]) -> str:
    """Format the submitted values as Markdown, or the current ones if there is no answer yet."""
    if state.callback is not None:
        return ""
    form = state.question.form
    shown_result = state.result
    values = event.get("values") or get_default_values(form)
    is_open = "outcome" not in event and event["event"] != "cancelled"
    repeats_result = _form_repeats_result(state)
    omitted = result.get_correction_field_names(state)
    if is_open and repeats_result and result.list_keys_shown_as_form_values(state):
        omitted = set()
    values = {
        name: value for name, value in _drop_patch_and_comment(state, values).items() if name not in omitted
    }
    parts = [display.format_as_markdown(form, build_masker(state)(values), MESSAGE_FORMATS)]
    if shown_result and repeats_result and not is_open:
        parts = [
            result.render_result(shown_result, MESSAGE_FORMATS),
            result.render_table_and_files(state),
            *parts,
        ]
    elif repeats_result and omitted:
        parts.append(_describe_correctable_fields(state, omitted))
    if any(parts) and event.get("outcome") in APPROVED_OUTCOMES:
        parts.insert(0, "### Approved values")
    return "\n\n".join(filter(None, parts))


def _describe_correctable_fields(state: RequestState, fields: Collection[str]) -> str:
    if state.result and result.has_lone_text(state.result):
        return "You can correct the text."
    form = state.question.form
    names = (name for name in _drop_patch_and_comment(state, form) if name in fields)
    labels = [escape_markdown(resolve_field_type(form[name]).format_label(name)) for name in names]
    return f"You can correct: {', '.join(labels)}."


def describe_final_changes(state: RequestState, event: Mapping[str, Any]) -> list[str]:
    """List how the approved values differ from the requested ones."""
    if event.get("outcome") not in APPROVED_OUTCOMES:
        return []
    form = state.question.form
    before = display.recover_original_values(form, list_current_votes(state))
    after = event.get("values") or {}
    changes = display.format_changes(
        form, _drop_patch_and_comment(state, before), after, MESSAGE_FORMATS, build_masker(state)
    )
    if changes and result.is_hidden_from_messages(state):
        return ["The values were corrected."]
    return _truncate_changes([f"Changed {change.format_summary()}" for change in changes])


def _drop_patch_and_comment(state: RequestState, values: Mapping[str, Any]) -> dict[str, Any]:
    """Omit the comment and a table's patch, whose changes the table's summary lists."""
    return {
        name: value
        for name, value in drop_comment(values).items()
        if not (state.table and name in PATCH_FIELDS)
    }


def _truncate_changes(changes: Sequence[str]) -> list[str]:
    omitted_count = len(changes) - MAX_CHANGES
    lines = [truncate_at_word(change, max_chars=500) for change in changes[:MAX_CHANGES]]
    if omitted_count > 0:
        lines.append(f"And {omitted_count:,} more.")
    return lines


def describe_event(
    state: RequestState,
    description: Description,
    event: Mapping[str, Any],
    user: Respondent | None,
    format_name: NameFormatter,
    format_full_name: NameFormatter,
) -> Announcement:
    """Describe an event to *user*: the recipient or their delegator, or ``None`` for a shared channel.

    :param format_full_name: Unlike *format_name*, it does not call the recipient "you".
    """
    if closing := _describe_closing(state, event, format_full_name):
        return closing
    secret_fields = (
        masking.list_secret_corrections(secrets.redact_in_task, state) if user else state.question.form
    )
    progress_lines = _describe_progress(description, format_name, format_full_name, secret_fields)
    if event["event"] == "reminded":
        return "Reminder", ("This request is still waiting for an answer.", *progress_lines)
    has_lost_approval = user is not None and _has_lost_approval(state, user)
    is_asked_again = has_lost_approval and event["event"] == "asked"
    if not is_asked_again and (escalation := _describe_escalation(state, user, format_full_name)):
        mark, sentence = escalation
        return mark, (sentence, *progress_lines)
    invalid = _find_last_invalid_answer(state)
    if invalid and user and invalid.respondent and invalid.respondent.is_same_as(user):
        if result.is_hidden_from_messages(state):  # A validator's message may quote the result.
            return "Still open", ("Your answer was not accepted: open the request to see why.",)
        reasons = describe_reasons(state.question.form, invalid.reasons)
        return "Still open", (f"Your answer was not accepted: {reasons}",)
    changes = _describe_corrections(state, format_full_name, is_shared=user is None)
    if changes or state.round > 1:
        lines = [*_announce_round(state, format_full_name), *_truncate_changes(changes)]
        if has_lost_approval:
            lines.append("Your approval no longer counts, because it was given before this change.")
        return "Changed", (
            *lines,
            *_describe_progress(
                description, format_name, format_full_name, secret_fields, with_changes=False
            ),
        )
    return "", progress_lines


def _describe_corrections(
    state: RequestState, format_name: NameFormatter, *, is_shared: bool
) -> tuple[str, ...]:
    hidden: Collection[str] = ()
    if result.is_hidden_from_messages(state):
        hidden = state.question.form if is_shared else result.get_correction_field_names(state)
    elif is_shared:
        return authors.name_corrections(state, format_name)
    return authors.describe_corrections(state, MESSAGE_FORMATS, build_masker(state), hidden, format_name)


def _has_lost_approval(state: RequestState, user: Respondent) -> bool:
    """Return whether a correction or a revision has discarded the last vote of *user*, an approval."""
    votes = [vote for vote in state.earlier if vote.counts_for.is_same_as(user)]
    return bool(votes) and votes[-1].approved and state.find_vote(user) is None


def _describe_progress(
    description: Description,
    format_name: NameFormatter,
    format_full_name: NameFormatter,
    secret_fields: Collection[str],
    *,
    with_changes: bool = True,
) -> tuple[str, ...]:
    """Describe who has voted, who is still needed and who tried to answer, except for a plain question."""
    checklist = description.checklist
    lines = []
    if checklist is not None and description.state is not None and not checklist.is_single_answer:
        if description.replies:
            votes = describe_cast_votes(
                description.state, secret_fields, format_full_name, with_changes=with_changes
            )
            lines.append(f"{votes}.")
        elif checklist.required > 1:
            lines.append(f"This request needs {checklist.required} approvals.")
        lines.append(f"{description.describe_status(format_name).text.removesuffix('.')}.")
    if sentence := description.describe_uncounted_answers(format_name):
        lines.append(sentence)
    return tuple(lines)


def _describe_escalation(
    state: RequestState, user: Respondent | None, format_name: NameFormatter
) -> tuple[str, str] | None:
    """Return the label and the sentence for an escalation, unless *user* was assigned from the start."""
    if state.policy is None or state.level == 0:
        return None
    eligible = list_users_at_level(state.policy, state.level)
    if not eligible or (user and user.is_one_of(list_users_at_level(state.policy, level=0))):
        return None
    if user and user.is_one_of(eligible):
        if limit := explain_unneeded_approval(state, user, datetime.now(UTC)):
            return "Escalated", f"This request was escalated to you. {limit}"
        return "Your turn", "This request was escalated to you."
    names = join_with_and([format_name(assignee.name) for assignee in eligible])
    return "Escalated", f"This request was escalated to {names}."


def _summarize_outcome(state: RequestState, event: Mapping[str, Any], format_name: NameFormatter) -> str:
    """Return the summary of the event, with full names if users have decided."""
    if not event.get("by") or "outcome" not in event or event["event"] == "timed_out":
        return str(event.get("said", ""))
    answer = Answer(
        chosen_options=tuple(event.get("chosen", ())), respondent=Respondent.from_value(event["by"])
    )
    ending = build_task_ending(state, event["outcome"], answer, timedout=False)
    return summarize_ending(ending, format_name, is_form=state.question.options == (OK,))


def _describe_closing(
    state: RequestState, event: Mapping[str, Any], format_name: NameFormatter
) -> Announcement | None:
    summary = _summarize_outcome(state, event, format_name)
    respondent_name = format_name(event["by"]) if event.get("by") else None
    comment = event.get("comment")
    comment_lines = []
    if comment:
        comment_lines.append(f"{respondent_name or 'The respondent'} commented: {comment}")
    match event["event"]:
        case "answered" if state.kind in ("hitl", "branch"):
            label = f"Answered by {respondent_name}" if respondent_name else "Answered"
            return label, (f"Answer: {summary}.", *comment_lines)
        case "cancelled" if event.get("outcome") == "superseded":
            return "Superseded", ("This request was cancelled because a newer one was approved.",)
        case "answered" | "cancelled" if summary:
            label = capitalize_first(summary)
            return label, (f"{label}.", *comment_lines)
        case "timed_out" if event.get("chosen"):
            return "Timed out", (f"This request timed out: {summary}.",)
        case "timed_out" if event.get("explanation"):
            return "Timed out", ("This request timed out.", event["explanation"])
        case "timed_out":
            return "Timed out", ("This request timed out.",)
        case "cancelled":
            text = "This request is obsolete, because it was restarted or has failed."
            return "Cancelled", (f"{text} Any new request is sent separately.",)
    return None


def _announce_round(state: RequestState, format_name: NameFormatter) -> tuple[str, ...]:
    """Name the round, and quote the rejections that started it."""
    rejections = list_starting_rejections(state)
    if not rejections:
        return ()
    return (f"This is round {state.round}.", *(_quote_rejection(vote, format_name) for vote in rejections))


def _quote_rejection(rejection: Vote, format_name: NameFormatter) -> str:
    name = format_name(rejection.respondent.name) if rejection.respondent else "A reviewer"
    ending = f": {rejection.comment}" if rejection.comment else "."
    return f"{name} {describe_objection(rejection)}{ending}"


def _find_last_invalid_answer(state: RequestState) -> InvalidAnswer | None:
    """Return the last answer that the task did not accept, unless a new round has started since."""
    if not state.refused:
        return None
    invalid = state.refused[-1]
    rejection = find_starting_vote(state)
    if rejection and rejection.responded_at and invalid.at and invalid.at < rejection.responded_at:
        return None
    return invalid


def build_forwarding_warning(signed: bool) -> list[str]:
    """Return the line that a chat message needs if it has a signed link."""
    if not signed:
        return []
    return ["Do not forward this message. Anyone with the link can answer as you."]
