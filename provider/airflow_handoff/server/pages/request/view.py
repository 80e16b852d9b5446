"""Collect the content of the request page. These functions block on the database."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import dags, records
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.comments import choose_comment_box
from airflow_handoff.hitl.delivery import links
from airflow_handoff.hitl.fields import CANONICAL, Formats, rendering
from airflow_handoff.hitl.masking import mask_params
from airflow_handoff.hitl.presentation import deadlines
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.next_steps import Survivors, describe_consequence, describe_forecast
from airflow_handoff.hitl.presentation.status import Status
from airflow_handoff.hitl.presentation.text_changes import MAX_SHORT_CHARS
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.uploads import find_uploads
from airflow_handoff.hitl.verdict import Counted
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.html import build_page_query, render_markdown
from airflow_handoff.server.pages.notices import Notice, Retry
from airflow_handoff.server.pages.origins import format_origin
from airflow_handoff.server.pages.request import (
    asked_again,
    attachments,
    chosen_files,
    content,
    details,
    rounds,
)
from airflow_handoff.server.pages.request.refusals import mark_fields
from airflow_handoff.server.pages.table import actions, corrections, index, summary
from airflow_handoff.server.pages.table.grid import Grid
from airflow_handoff.server.pages.task_facts import describe_task_result, read_requester_name
from airflow_handoff.server.pages.unsent import browser_storage
from airflow_handoff.server.pages.unsent.form_input import (
    ConfirmationRequired,
    FormInput,
    collect_unsent_input,
)
from airflow_handoff.server.pages.unsent.kept_input import KeptInput, build_restore_notice
from airflow_handoff.server.pages.unsent.table_input import UnsentEdits
from airflow_handoff.server.pages.unsent.unsent_input import sign_inputs
from airflow_handoff.server.presentation import receipt, stages, timeline
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.answers.answer import AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.validation import find_restriction
from airflow_handoff.server.services.audit import reading, submitted_values
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.obstacles import find_obstacles
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.tasks import superseding
from airflow_handoff.server.services.users import reassignments
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.availability import Availability
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: More options than this are shown as radio buttons.
MAX_BUTTONS = 6
_NOT_SAVED = "Your answer was not saved."
#: The errors that the page explains in the second person anyway.
_DENIAL_CODES = ("not_assigned", "person", "excluded", "voted")


def build_page(
    request: StoredRequest,
    user: AnyUser,
    formats: Formats,
    *,
    allowed_options: Sequence[str] | None = None,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Return the content that both logged-in users and the users of signed links see.

    :param allowed_options: The options that the user's link allows.
    :param form_data: The user's input, to display again.
    :param error: Why the input was not accepted.
    :param page: The form's ``action`` and CSRF ``mark``, the ``file_url`` of attachments, a link's
        ``token``, and a ``notice``.
    """
    page["counting"] = request.vote_being_counted is not None
    outlook = Outlook(request, user)
    page["refuses_answers"] = request.is_paused and not request.accepts_answer
    description = read_description(request)
    stored_request = request
    request = _apply_visible_vote(request, user)
    logged_in_user = None if isinstance(user, SignedUser) else user
    names = DisplayNames(user)
    page["names"] = names
    row = request.record.row
    requester_name = read_requester_name(request)
    names.load_names({requester_name, *description.list_user_names()})
    page["obstacles"] = find_obstacles(stored_request, Availability(), outlook, names.format_name)
    status = _choose_status(request, description, names)
    page |= {"request": request, "requester": names[requester_name], "status": status}
    page["description"] = description
    page["origin"] = format_origin(request.record, user, formats)
    page["timeline"], page["withheld"] = timeline.build_timeline(request, formats, logged_in_user)
    page["stages"] = stages.read_earlier_stages(request, user, formats)
    page |= _build_error_feedback(page, user, form_data, error, keeps_input=status.kind == "pending")
    if isinstance(error, ConfirmationRequired | NotSavedYet):
        error = None
    if form_data and status.kind != "pending":
        page |= _build_closed_input(page, form_data)
    if row is None:
        return page
    files = content.read_request_files(request)
    page |= content.build_content(request, status, formats, has_table=files.table is not None)
    page["attachments"] = attachments.build_previews(request.record, files.attachments, error)
    page["placed_files"] = attachments.place_files(page["attachments"], has_table=files.table is not None)
    if status.kind == "pending":
        page["checklist"] = description.list_checklist_items(names.format_name)
        page["uncounted"] = description.describe_uncounted_answers(names.format_name)
        page["asked_again"] = asked_again.build_notice(
            request.record, description, outlook, names, formats, is_logged_in=logged_in_user is not None
        )
        page["at_deadline"] = _describe_deadline_effect(request, description)
        page["details"] = list(details.iter_details(request, names, formats))
        page |= _build_pending_content(request, user, allowed_options, names)
        if error and error.code in _DENIAL_CODES and page["disabled"].reason:
            page["notice"] = Notice("bad", _NOT_SAVED, page["disabled"].reason)
        if request.state and request.state.policy and request.state.policy.max_rounds > 1:
            page |= rounds.build_content(Viewer(user).check_access(request), formats)
        page |= _build_input_content(page, user, formats, form_data, error)
        page |= _build_replaced_files(page)
        page |= chosen_files.build_content(page, user, error)
        page["masked_fields"] = content.list_secret_fields(request) if page["read_only"] else []
        can_continue = not (page["read_only"] or request.is_dag_paused)
        page |= _describe_next_steps(request, outlook) if can_continue else {}
    else:
        page |= _build_closed_content(request, status)
        page |= _build_answered_table(page, files, formats, form_data or forms.FormData())
    grid: Grid | None = page.get("grid")
    rows = index.PatchedRows(grid.index, grid.current_patch) if grid else None
    released = receipt.describe_released_rows(rows.review, rows.patch, page["formats"]) if rows else ""
    if "summary" not in page:
        page["receipt"] = receipt.build_receipt(stored_request, description, user, names, released)
    page["refresh"] = page.get("refresh") or receipt.is_being_checked(stored_request, user)
    if grid and rows:
        page["table_outcome"] = receipt.describe_table(
            request, status, rows, grid.formats, has_receipt=page["receipt"] is not None
        )
        page["timeline"] = corrections.name_timeline_rows(page["timeline"], grid.review, grid.formats)
        page["comments"] = _list_comments(page)
    return page


def _build_replaced_files(page: dict[str, Any]) -> dict[str, Any]:
    """Return the files that a change can link to, and the replaced ones that no change names."""
    replaced = page["request"].list_replaced_uploads()
    changes = [change for _, change, _ in page.get("corrections", ())]
    changes += page["round_changes"].fields if page.get("round_changes") else []
    named_hashes = {file.sha256 for change in changes for file in change.files}
    attached = [preview.file for preview in page["attachments"]]
    return {
        "replaced_files": [file for file in replaced if file.sha256 not in named_hashes],
        "readable_hashes": {file.sha256 for file in (*attached, *replaced)},
        # The form has these files itself, so on a narrow screen their viewer follows it.
        "has_only_uploads": set(attached)
        <= set(find_uploads(get_default_values(page["request"].question.form))),
    }


def _list_comments(page: dict[str, Any]) -> list[timeline.TimelineEntry]:
    """Return the comments to show above a table, except those that are shown with the new round."""
    round_changes = page.get("round_changes")
    shown = {(comment.by, comment.text) for comment in round_changes.comments} if round_changes else set()
    comments = [entry for entry in page["timeline"] if entry.comment and not entry.is_invalid]
    return [entry for entry in comments if (entry.user, entry.comment) not in shown]


def _build_closed_input(page: dict[str, Any], form_data: forms.FormData) -> dict[str, Any]:
    """Give back the input for a request that is not pending. A button such as Back has no error to show."""
    unsent = collect_unsent_input(page["request"], form_data)
    if not unsent or page.get("notice") or page.get("retry"):
        return {"unsent": unsent}
    notice = Notice("warning", "This request is no longer waiting for an answer.")
    return {"unsent": unsent, "notice": notice}


def _describe_next_steps(request: StoredRequest, outlook: Outlook) -> dict[str, Any]:
    """Return what the answer does in one line, and each option's effect on the tasks, if that is known."""
    prediction = outlook.prediction
    if request.state is None or not prediction.forecasts:
        return {}
    survivors = prediction.survivors or {}
    step_names = prediction.step_names if outlook.may_read("TASK") else None
    line = describe_consequence(
        request.state, prediction.forecasts, prediction.unaffected, survivors, step_names
    )
    effects = {
        option: describe_forecast(forecast, survivors.get(option, Survivors()))
        for option, forecast in prediction.forecasts.items()
    }
    return {"next_steps": line, "effects": [item for item in effects.items() if step_names and item[1]]}


def _build_answered_table(
    page: dict[str, Any], files: content.RequestFiles, formats: Formats, form_data: forms.FormData
) -> dict[str, Any]:
    """Return the table of a request that is not pending, and the description of its changes."""
    table = index.load_table(page["request"].record, files.table) if files.table else None
    if table is None:
        return {"lacks_rows": files.table is not None}
    patch = files.patch or table.review.patch
    grid = Grid(table, formats, patch, patch, form_data=form_data)
    groups = corrections.describe_final_corrections(grid.rows, page["timeline"], formats)
    return {
        "grid": grid,
        "has_rows": True,
        "formats": formats,
        "row_changes": groups,
    } | _build_filter_error_notice(grid)


def build_outcome_page(
    request: StoredRequest,
    user: SignedUser,
    *,
    form_data: forms.FormData | None = None,
    error: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Like :func:`build_page`, but with only the status, for a link that has ended."""
    description = read_description(request)
    names = DisplayNames(user)
    page["receipt"] = receipt.build_receipt(request, description, user, names)
    page["refresh"] = receipt.is_being_checked(request, user)
    request = _apply_visible_vote(request, user)
    status = _choose_status(request, description, names)
    page |= {"request": request, "names": names, "status": status}
    page |= _build_error_feedback(page, user, form_data, error, keeps_input=False)
    if form_data and "retry" not in page:
        page["unsent"] = collect_unsent_input(request, form_data)
    if status.kind != "pending":
        return page | _build_closed_content(request, status)
    comment = form_data.get("comment", "") if form_data else ""
    return page | {"comment": comment, "comment_need": _describe_comment_rule(request)}


def _apply_visible_vote(request: StoredRequest, user: AnyUser) -> StoredRequest:
    """Count a waiting vote. A voter must not be told that their correction counts before it is checked."""
    decision = request.vote_being_counted
    if isinstance(decision, Counted):
        vote = decision.vote
        if vote.changed and vote.respondent and vote.respondent.is_same_as(to_respondent(user)):
            return request
    return request.copy_with_vote_counted()


def _build_error_feedback(
    page: dict[str, Any],
    user: AnyUser,
    form_data: forms.FormData | None,
    error: ApiError | None,
    *,
    keeps_input: bool,
) -> dict[str, Any]:
    """Return the notice for an error, or the form that sends a delayed answer again."""
    if isinstance(error, NotSavedYet) and form_data:
        title = f"Your answer “{shorten_text(', '.join(form_data.getlist('option')), 100)}” is not saved yet."
        return {"retry": Retry(title, error.reason, page["action"], form_data.multi_items())}
    if error is None or isinstance(error, ConfirmationRequired | NotSavedYet):
        return {}
    # After a double click, the first answer was saved.
    if receipt.has_latest_answer(page["request"], user) or error.code == "link_used":
        form_data = None
    notice = _build_error_notice(page["request"], error, form_data, page["names"], keeps_input=keeps_input)
    return {"notice": notice}


def _choose_status(request: StoredRequest, description: Description, names: DisplayNames) -> Status:
    """Return the status, unless the task may still refuse the values of the last answer."""
    row = request.record.row
    is_answered = request.status is RequestStatus.ANSWERED
    if row and row.responded_by and is_answered and receipt.needs_validation(request, row.chosen_options):
        text = f"Answered by {names[str(row.responded_by.get('name'))]}, and being checked"
        return Status("checking", text, text)
    return description.describe_waiting(names.format_name)


def _build_closed_content(request: StoredRequest, status: Status) -> dict[str, Any]:
    """Return whether to watch a request that may open again, or else the unsent input that is obsolete."""
    if status.kind == "checking" or request.is_being_revised:
        return {"refresh": True}
    is_final = request.status in (RequestStatus.ANSWERED, RequestStatus.OVER)
    return {"obsolete_drafts": browser_storage.build_key_prefix(request.record) if is_final else ""}


def _build_error_notice(
    request: StoredRequest,
    error: ApiError,
    form_data: forms.FormData | None,
    names: DisplayNames,
    *,
    keeps_input: bool,
) -> Notice:
    """Explain an error."""
    reason = receipt.explain_error(error, names)
    is_replaced = form_data and form_data.get("ti_id") != request.record.ti_id and not keeps_input
    if is_replaced and "answered_by" not in error.extra_fields:
        reason = "This request was restarted. Answer again when it is back in your inbox."
    if not form_data or keeps_input:
        return Notice("bad", reason)
    return Notice("bad", _NOT_SAVED, reason)


def _restore_refused_answer(request: StoredRequest, user: AnyUser, user_input: FormInput) -> dict[str, Any]:
    """Show why the task refused the user's last answer, and restore the input from the audit log."""
    state = request.state
    approver = to_respondent(user, request.question.assigned_users)
    if state is None or state.find_vote(approver):
        return {}
    refusals = [
        refusal for refusal in state.refused if refusal.respondent and refusal.respondent.is_same_as(approver)
    ]
    if not refusals:
        return {}
    log_entries = reading.read_entries_by_kind(request.task_key, entries.Answer, limit=1000)
    own_answers = (
        entry.details for entry in reversed(log_entries) if approver.is_same_as(reading.get_respondent(entry))
    )
    last_answer = next(own_answers, None)
    if last_answer is None or last_answer.digest != request.digest:  # The question has changed since.
        return {}
    form = user_input.form
    values = get_default_values(request.question.form) | submitted_values.read_values(last_answer).values
    if user_input.review:
        user_input.draft = UnsentEdits.from_patches(
            user_input.review, user_input.current_patch, Patch.from_form_values(values), form.formats
        )
    for name, value in values.items():
        if name in form.controls and value != form.controls[name].original:
            form.controls[name].fill(value)
    lines = mark_fields(form, refusals[-1].reasons)
    notice = Notice("bad", "Your answer was not accepted.", "Your input is kept below.", lines)
    return {"notice": notice, "comment": last_answer.comment or ""}


def _build_pending_content(
    request: StoredRequest,
    user: AnyUser,
    allowed_options: Sequence[str] | None,
    names: DisplayNames,
) -> dict[str, Any]:
    question = request.question
    row = request.record.row
    now = datetime.now(UTC)
    offered_options = tuple(
        option for option in question.options if allowed_options is None or option in allowed_options
    )
    if question.multiple and allowed_options is None:
        option_widget = "checkbox"
    elif _fit_on_buttons(offered_options):
        option_widget = "buttons"
    else:
        option_widget = "radio"
    restriction = find_restriction(request, Viewer(user), names.format_name)
    newer_request = superseding.find_request_to_warn_about(request)
    state = request.state
    defaults: Sequence[str] | None = None
    if state:
        defaults = state.defaults
    elif row:
        defaults = row.defaults
    row_fields = row.fields if row else ()
    return {
        "newer": newer_request,
        "newer_query": build_page_query(newer_request.record) if newer_request else None,
        "disabled": restriction,
        "read_only": set(offered_options) <= set(restriction.options),
        "delay": math.ceil(request.compute_resume_wait(now, AnswerService.from_settings().resume_delay)),
        "pick": option_widget,
        "options": offered_options,
        "defaults": [option for option in defaults or () if option in offered_options],
        "comment_box": choose_comment_box(question, state, row_fields),
        "comment_need": _describe_comment_rule(request),
    }


def _fit_on_buttons(options: Sequence[str]) -> bool:
    """Return whether to show options as buttons. Whole texts are easier to read and compare in a list."""
    if len(options) == 1:
        return True
    return len(options) <= MAX_BUTTONS and all(len(option) <= MAX_SHORT_CHARS for option in options)


def _describe_comment_rule(request: StoredRequest) -> str:
    if not (request.state and request.state.policy):
        return "optional"
    rule = request.state.policy.comment
    if rule == "required_on_reject":
        return "required unless you approve" if request.state.offers_final_rejection else "required to reject"
    return rule or "optional"


def _describe_deadline_effect(request: StoredRequest, description: Description) -> str:
    row = request.record.row
    deadline = request.deadline
    if request.state is not None:
        return description.describe_timeout()
    if row and deadline is not None and deadline == request.record.times_out_at:
        return deadlines.describe_timeout_defaults(row.defaults)
    return ""


def _build_input_content(
    page: dict[str, Any],
    user: AnyUser,
    formats: Formats,
    form_data: forms.FormData | None,
    error: ApiError | None,
) -> dict[str, Any]:
    """Return the form and the table with the user's input, or the summary of it."""
    request = page["request"]
    owner = browser_storage.build_storage_key(request.record, user)
    can_answer = not page["read_only"]
    if form_data and form_data.get("go") == "restore":
        user_input, section = _restore_browser_input(
            request, formats, form_data, owner, can_answer=can_answer
        )
    elif form_data:
        user_input = FormInput.from_form_data(request, form_data, shows_typed_secrets=can_answer)
        section = _build_input_notice(user_input, error) | actions.perform_bulk_action(
            user_input, read_only=page["read_only"]
        )
    elif error:
        user_input = FormInput.from_request(request, formats, shows_typed_secrets=can_answer)
        section = _build_input_notice(user_input, error)
    else:
        user_input = FormInput.from_request(request, formats, shows_typed_secrets=can_answer)
        section = _restore_refused_answer(request, user, user_input)
    section.setdefault("comment", user_input.comment)
    section["inputs"] = sign_inputs(user_input.form) if can_answer else ""
    section["unsent"] = user_input.collect_lost_input(can_answer=can_answer)
    if not user_input.is_current:
        section["retry"] = None  # After a correction, the user must confirm again.
    if user_input.selected_options is not None:
        section["chosen"] = user_input.selected_options
    section |= {
        "form": user_input.form,
        "formats": user_input.form.formats,
        "has_rows": user_input.table is not None,
    }
    section |= corrections.describe_pending_corrections(user_input, to_respondent(user))
    section["lacks_rows"] = bool(request.state and request.state.table and user_input.table is None)
    section["is_unsent"] = user_input.has_edits
    if user_input.needs_summary and user_input.is_kept and user_input.is_valid:
        section |= {
            "summary": summary.build_summary(user_input, to_respondent(user)),
            "is_refused": error is not None,
        }
    elif user_input.table:
        section["grid"] = _build_grid(page | section, user_input, user_input.table)
        section = _build_filter_error_notice(section["grid"]) | section
    if can_answer:
        kept_input = KeptInput(user_input)
        default_options = None if page["pick"] == "buttons" else page["defaults"]
        section["saved"] = kept_input.build_draft(owner, section["inputs"], default_options).model_dump()
        section["secret_inputs"] = kept_input.list_secret_inputs()
        section["submission"] = form_data.get("submission", "") if form_data else ""
        section["offers_restore"] = not form_data
    if user_input.review is not None:
        user_input.draft.record_labels(user_input.review, user_input.form.formats)
        section["draft"] = user_input.draft.to_signed_text()
    return section


def _restore_browser_input(
    request: StoredRequest, formats: Formats, form_data: forms.FormData, owner: str, *, can_answer: bool
) -> tuple[FormInput, dict[str, Any]]:
    """Return the input that the browser has kept, and its announcement."""
    try:
        user_input = FormInput.from_browser_draft(
            request,
            browser_storage.BrowserDraft.parse(form_data.get("saved", ""), owner),
            shows_typed_secrets=can_answer,
        )
    except ApiError as error:
        return FormInput.from_request(request, formats, shows_typed_secrets=can_answer), {
            "notice": Notice("bad", error.detail)
        }
    return user_input, build_restore_notice(user_input)


def _build_grid(page: dict[str, Any], user_input: FormInput, table: index.TableIndex) -> Grid:
    patch, errors = user_input.draft_result
    return Grid(
        table,
        user_input.form.formats,
        user_input.current_patch,
        patch,
        user_input.draft,
        errors,
        user_input.form_data,
        _list_authors(page),
        read_only=page["read_only"],
        is_refused=page.get("is_action_refused", False),
    )


def _list_authors(page: dict[str, Any]) -> dict[str, list[str]]:
    """Return who has changed each row."""
    authors = defaultdict[str, list[str]](list)
    for group in page["row_changes"]:
        for row in group.rows:
            if group.step.by:
                authors[row.key].append(page["names"][group.step.by])
    return authors


def _build_filter_error_notice(grid: Grid) -> dict[str, Any]:
    if not grid.selection.errors:
        return {}
    lines = [(line, "") for line in grid.selection.errors]
    notice = Notice("bad", "A filter cannot be applied.", "Correct or remove it.", lines)
    return {"notice": notice, "http_status": 400}


def _build_change_notice(user_input: FormInput) -> dict[str, Any]:
    title = "The request changed after you opened it."
    if user_input.options:
        title = "Your answer was not saved because the request changed after you opened it."
    text = f"{user_input.describe_repeated_exclusions()} Review it again.".lstrip()
    if user_input.form.fields and not user_input.is_kept:
        text += " The form has the new values, without your edits."
    elif user_input.has_edits:
        kept_changes = "other changes" if user_input.conflicts else "changes"
        text += f" Your {kept_changes} were kept."
    lines = [(line, "") for line in user_input.conflicts]
    is_harmless = user_input.repeated_exclusions and not lines
    return {"notice": Notice("warning" if is_harmless else "bad", title, text, lines)}


def _build_input_notice(user_input: FormInput, error: ApiError | None) -> dict[str, Any]:
    """Explain why an answer was not saved, and what has become of the input."""
    if not user_input.is_current and (error is None or error.code == "asked_again"):
        return _build_change_notice(user_input)
    if error is None or error.status not in (400, 413):
        return {}
    lines = []
    if isinstance(error, forms.InvalidForm) and not user_input.is_valid:
        lines = user_input.form.list_errors() + [(text, "") for text in user_input.describe_cell_errors()]
    if not lines:
        reasons = error.extra_fields.get("reasons") or [error.detail]
        lines = mark_fields(user_input.form, reasons)
    return {"notice": Notice("bad", _NOT_SAVED, lines=lines)}


def choose_template(page: dict[str, Any]) -> str:
    """Return the template that renders *page*."""
    return "summary.html" if "summary" in page else "answer.html"


def _render_conf(record: records.RequestRecord, conf: object) -> str:
    schemas = dags.read_param_schemas(record.dag_id, record.dag_version_id)
    masked_conf = secrets.redact_on_server(mask_params(to_jsonable_python(conf, fallback=str), schemas))
    return render_markdown(rendering.render_value(masked_conf, CANONICAL, layout=rendering.Layout.MESSAGE))


def build_account_content(page: dict[str, Any], user: BaseUser) -> dict[str, Any]:
    """Return the additional content that a logged-in user has permission to see."""
    request = page["request"]
    record = request.record
    recorded_outcome = None
    if page["status"].kind != "pending":
        recorded_outcome = read_outcomes([request]).get(record.ti_id)
    account_content = {"result": describe_task_result(request, recorded_outcome, page["description"].ending)}
    if not apiserver.may_access(user, "GET", "RUN", record.dag_id):
        return account_content
    task_path = links.build_task_path(*record.task_key[:4])
    query = ""
    if record.region and record.iteration:
        query = f"?{urlencode(record.region.query)}"
    conf = records.read_run_conf(record.dag_id, record.run_id)
    own_assignments, other_assignments = reassignments.list_reassignable_assignees(request, user)
    return {
        **account_content,
        "airflow": {
            "run": links.build_run_path(record.dag_id, record.run_id),
            "task": f"{task_path}/details{query}",
            "log": f"{task_path}{query}",
        },
        "conf": _render_conf(record, conf) if conf else "",
        "may_withdraw": request.is_pending and withdrawal.may_withdraw(request, user),
        "reassignment_delay": reassignments.describe_delay(request),
        "reassignable": [*own_assignments, *other_assignments],
        "users": users.list_reassignment_candidates(request) if own_assignments or other_assignments else (),
    }
