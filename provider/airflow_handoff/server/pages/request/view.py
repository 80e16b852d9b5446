"""Collect the content of the request page. These functions block on the database."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime, timezone
from typing import Any
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.assignees import have_left
from airflow_handoff._schema import entries
from airflow_handoff._store import records
from airflow_handoff.hitl.approvers import listed, open_to
from airflow_handoff.hitl.comments import comment_box
from airflow_handoff.hitl.delivery import links
from airflow_handoff.hitl.fields import CANONICAL, Formats, display, rendering
from airflow_handoff.hitl.presentation import deadlines
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.values import shortened
from airflow_handoff.hitl.verdict import Counted
from airflow_handoff.hitl.votes import progress
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms, users
from airflow_handoff.server.pages.drafts import browser_storage
from airflow_handoff.server.pages.drafts.form_input import Entered, Unconfirmed, unsent
from airflow_handoff.server.pages.drafts.table_draft import Draft
from airflow_handoff.server.pages.html import markdown
from airflow_handoff.server.pages.request import attachments, content, receipt, stages, timeline
from airflow_handoff.server.pages.request.retry import Retry
from airflow_handoff.server.pages.status import Status, final_status, requester, status_of, task_result
from airflow_handoff.server.pages.table import actions, corrections, index, summary
from airflow_handoff.server.pages.table.grid import Grid
from airflow_handoff.server.services import quorum
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.answers.answer import AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.validation import obstacle, sentence
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists.runs import outcomes_of
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.tasks import superseding
from airflow_handoff.server.services.users import delegations
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import SignedUser, respondent

#: More options than this are shown as radio buttons.
MAX_BUTTONS = 6


def build(
    request: OpenRequest,
    user: Any,
    formats: Formats,
    *,
    only: Sequence[str] | None = None,
    sent: forms.Sent | None = None,
    error: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Return the content that both logged-in users and the users of signed links see.

    :param only: The options that the user's link allows.
    :param sent: The user's input, to display again.
    :param error: Why the input was not accepted.
    :param page: The form's ``action`` and CSRF ``mark``, a link's ``token``, and a ``notice``.
    """
    page["counting"] = request.vote_being_counted is not None
    is_counting = receipt.has_latest_answer(request, user)
    request = _as_seen_by(request, user)
    names = page["names"] = users.Names(None if isinstance(user, SignedUser) else user)
    row = request.record.row
    status = status_of(request, names)
    page |= {"request": request, "requester": names[requester(request)], "status": status}
    login = None if isinstance(user, SignedUser) else user
    page["timeline"], page["withheld"] = timeline.timeline(request, formats, login)
    page["stages"] = stages.earlier(request, user, formats)
    page |= _feedback(page, user, sent, error, keeps_input=status.kind == "pending")
    if isinstance(error, Unconfirmed | NotSavedYet):
        error = None
    if row is None:
        return page
    stored = content.stored(request)
    page |= content.of(request, status, formats, has_table=stored.table is not None)
    page["attachments"] = list(attachments.previews(request.record, stored.attachments))
    if status.kind == "pending":
        page["details"] = list(_details(request, names))
        page |= _pending(request, user, only)
        page |= _input(page, user, formats, sent, error)
    else:
        page |= _closed_status(request, status, names)
        page |= _build_answered_table(page, stored, formats, sent or forms.Sent())
    if grid := page.get("grid"):
        rows = index.Rows(grid.index, grid.current)
        page["receipt"] = receipt.build_receipt(
            request, page["status"], user, rows, grid.formats, is_counting=is_counting
        )
        page["comments"] = [
            entry for entry in page["timeline"] if entry.comment and entry.action != timeline.INVALID
        ]
    return page


def _build_answered_table(
    page: dict[str, Any], stored: content.Stored, formats: Formats, sent: forms.Sent
) -> dict[str, Any]:
    """Return the table of a request that is not pending, and the description of its changes."""
    table = index.load(page["request"].record, stored.table) if stored.table else None
    if table is None:
        return {"lacks_rows": stored.table is not None}
    patch = stored.patch or table.review.patch
    grid = Grid(table, formats, patch, patch, sent=sent)
    groups = corrections.describe_answered(grid.rows, page["timeline"], formats)
    return {"grid": grid, "has_rows": True, "formats": formats, "row_changes": groups} | _filter_errors(grid)


def outcome(
    request: OpenRequest,
    user: SignedUser,
    *,
    sent: forms.Sent | None = None,
    error: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Like :func:`build`, but with only the status, for a link that has ended."""
    request = _as_seen_by(request, user)
    names = users.Names()
    status = status_of(request, names)
    page |= {"request": request, "names": names, "status": status}
    page |= _feedback(page, user, sent, error, keeps_input=False)
    if status.kind != "pending":
        return page | _closed_status(request, status, names)
    return page | {"comment": sent.get("comment", "") if sent else "", "comment_need": _comment_need(request)}


def _as_seen_by(request: OpenRequest, user: Any) -> OpenRequest:
    """Count a waiting vote. A voter must not be told that their correction counts before it is checked."""
    vote = counted.vote if isinstance(counted := request.vote_being_counted, Counted) else None
    if vote and vote.changed and vote.respondent and vote.respondent.is_same_as(respondent(user)):
        return request
    return request.once_counted()


def _feedback(
    page: dict[str, Any], user: Any, sent: forms.Sent | None, error: ApiError | None, *, keeps_input: bool
) -> dict[str, Any]:
    """Return the notice for an error, or the form that sends a delayed answer again."""
    if isinstance(error, NotSavedYet) and sent:
        title = f"Your answer “{shortened(', '.join(sent.getlist('option')), 100)}” is not saved yet."
        return {"retry": Retry(title, error.reason, page["action"], sent.multi_items())}
    if error is None or isinstance(error, Unconfirmed | NotSavedYet):
        return {}
    # After a double click, the first answer was saved.
    if receipt.has_latest_answer(page["request"], user) or error.code == "link_used":
        sent = None
    return {"notice": _error_notice(page["request"], error, sent, page["names"], keeps_input=keeps_input)}


def _closed_status(request: OpenRequest, status: Status, names: users.Names) -> dict[str, Any]:
    """Return the status of a request that is not pending, and when to reload one that may open again."""
    row = request.record.row
    is_answered = request.status is RequestStatus.ANSWERED
    if row and row.responded_by and is_answered and receipt.needs_validation(request, row.chosen_options):
        waited = (datetime.now(timezone.utc) - (row.responded_at or row.created_at)).total_seconds()
        checking = Status(
            "checking", f"Answered by {names[str(row.responded_by.get('name'))]}, and being validated"
        )
        return {"status": checking, "refresh": int(min(60, max(2, waited / 2)))}
    is_final = request.status in (RequestStatus.ANSWERED, RequestStatus.OVER)
    obsolete = browser_storage.request_key(request.record) if is_final else ""
    return {"status": final_status(request, status, names), "obsolete_drafts": obsolete}


def _error_notice(
    request: OpenRequest, error: ApiError, sent: forms.Sent | None, names: users.Names, *, keeps_input: bool
) -> dict[str, Any]:
    """Explain an error. If the form of an answer is no longer shown, repeat what the user has entered."""
    # The message has the answer's time in UTC, which the timeline shows in the user's time zone.
    by = error.facts.get("answered_by")
    reason = error.detail
    if by:
        reason = f"This request has already been answered by {names[by]}."
    elif sent and sent.get("ti_id") != request.record.ti_id and not keeps_input:
        reason = "The task was cleared or retried. Answer again when it has opened a new request."
    if not sent or keeps_input:
        return {"kind": "bad", "title": reason}
    lines = [(line, "") for line in unsent(request, sent)]
    return {"kind": "bad", "title": "Your answer was not saved.", "text": reason, "lines": lines}


def _after_refusal(request: OpenRequest, user: Any, entered: Entered) -> dict[str, Any]:
    """Show why the task refused the user's last answer, and restore the input from the audit log."""
    state = request.state
    me = respondent(user, request.question.assigned_users)
    own = [
        one for one in (state.refused if state else ()) if one.respondent and one.respondent.is_same_as(me)
    ]
    if state is None or not own or state.vote_of(me):
        return {}
    logged = reading.read_kind(request.task_key, entries.Answer, limit=1000)
    last = next((one.details for one in reversed(logged) if me.is_same_as(reading.respondent_of(one))), None)
    if last is None or last.digest != request.digest:  # The question has changed since.
        return {}
    form = entered.form
    values = display.defaults(request.question.form) | (last.params_input or {})
    if entered.review:
        entered.draft = Draft.between(entered.review, entered.current, Patch.of(values), form.formats)
    for name, value in values.items():
        if name in form.controls and value != form.controls[name].original:
            form.controls[name].fill(value)
    lines = [(sentence(reason), "") for reason in own[-1].reasons]
    notice = {"kind": "bad", "title": "Your answer was not accepted.", "text": "Your input is kept below."}
    return {"notice": {**notice, "lines": lines}, "comment": last.comment or ""}


def _pending(request: OpenRequest, user: Any, only: Sequence[str] | None) -> dict[str, Any]:
    question = request.question
    row = request.record.row
    now = datetime.now(timezone.utc)
    offered = tuple(option for option in question.options if only is None or option in only)
    pick = "checkbox" if question.multiple and only is None else "radio"
    disabled = obstacle(request, Viewer(user))
    newer = superseding.warning(request)
    state = request.state
    defaults = state.defaults if state else row and row.defaults
    return {
        "newer": newer,
        "newer_query": newer and links.request_query(*newer.record.coordinates[:4], newer.record.iteration),
        "abandoned": row is not None and have_left([row.assignees])[0],
        "out_of_reach": quorum.warnings([request])[0],
        "disabled": disabled,
        "read_only": set(offered) <= set(disabled.options),
        "delay": math.ceil(request.settled_in(now, AnswerService.configured().settle)),
        "pick": "buttons" if pick == "radio" and len(offered) <= MAX_BUTTONS else pick,
        "options": offered,
        "defaults": [option for option in defaults or () if option in offered],
        "comment_box": comment_box(question, state, row.fields if row else ()),
        "comment_need": _comment_need(request),
        "at_deadline": _at_deadline(request),
    }


def _comment_need(request: OpenRequest) -> str:
    rule = request.state.policy.comment if request.state and request.state.policy else None
    return "required to reject" if rule == "required_on_reject" else rule or "optional"


def _at_deadline(request: OpenRequest) -> str:
    state = request.state
    row = request.record.row
    deadline = request.deadline
    if state is not None:
        return deadlines.consequence(state, deadline)
    is_own = deadline is not None and deadline == request.record.times_out_at
    return deadlines.of_defaults(row.defaults) if row and is_own else ""


def _input(
    page: dict[str, Any], user: Any, formats: Formats, sent: forms.Sent | None, error: ApiError | None
) -> dict[str, Any]:
    """Return the form and the table with the user's input, or the summary of it."""
    request = page["request"]
    owner = browser_storage.storage_key(request.record, user)
    if sent and sent.get("go") == "restore":
        entered, found = _restored(request, formats, sent, owner)
    elif sent:
        entered = Entered.of(request, sent)
        found = _input_notice(entered, error) | actions.perform(entered, read_only=page["read_only"])
    else:
        entered = Entered.initial(request, formats)
        found = _input_notice(entered, error) if error else _after_refusal(request, user, entered)
    found.setdefault("comment", entered.sent.get("comment", ""))
    if not entered.is_current:
        found["retry"] = None  # After a correction, the user must confirm again.
    elif sent:
        found["chosen"] = entered.sent.getlist("option")
    found |= {"form": entered.form, "formats": entered.form.formats, "has_rows": entered.table is not None}
    found |= corrections.describe_pending(entered, respondent(user))
    found["lacks_rows"] = bool(request.state and request.state.table and entered.table is None)
    found["is_unsent"] = bool(entered.draft or entered.form.edits())
    if entered.needs_summary and entered.is_kept and entered.is_valid:
        found |= {"summary": summary.of(entered, respondent(user)), "is_refused": error is not None}
    elif entered.table:
        found["grid"] = _grid(page | found, entered, entered.table)
        found = _filter_errors(found["grid"]) | found
    if not page["read_only"] and (copy := entered.saved(owner)):
        found["saved"] = copy.model_dump()
        found["submission"] = sent.get("submission", "") if sent else ""
        found["offers_restore"] = not sent
    return found | {"draft": entered.draft.sealed() if entered.table else ""}


def _restored(
    request: OpenRequest, formats: Formats, sent: forms.Sent, owner: str
) -> tuple[Entered, dict[str, Any]]:
    """Return the input that the browser has kept, and its announcement."""
    try:
        entered = Entered.restored(request, browser_storage.Saved.parse(sent.get("saved", ""), owner))
    except ApiError as error:
        return Entered.initial(request, formats), {"notice": {"kind": "bad", "title": error.detail}}
    return entered, actions.restored(entered)


def _grid(page: dict[str, Any], entered: Entered, table: index.TableIndex) -> Grid:
    patch, errors = entered.applied
    return Grid(
        table,
        entered.form.formats,
        entered.current,
        patch,
        entered.draft,
        errors,
        entered.sent,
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


def _filter_errors(grid: Grid) -> dict[str, Any]:
    if not grid.selection.errors:
        return {}
    lines = [(line, "") for line in grid.selection.errors]
    notice = {
        "kind": "bad",
        "title": "A filter is not valid.",
        "text": "Correct or remove it.",
        "lines": lines,
    }
    return {"notice": notice, "http_status": 400}


def _input_notice(entered: Entered, error: ApiError | None) -> dict[str, Any]:
    """Explain why an answer was not saved, and what has become of the input."""
    if not entered.is_current and (error is None or error.code == "asked_again"):
        title = "The request changed after you opened it."
        if entered.options:
            title = "Your answer was not saved because the request changed after you opened it."
        text = "Review it again."
        if entered.form.fields and not entered.is_kept:
            text += " What you entered in the form was not kept."
        elif entered.draft or entered.form.edits():
            text += " Your other changes were kept." if entered.conflicts else " Your changes were kept."
        lines = [(line, "") for line in entered.conflicts]
        return {"notice": {"kind": "bad", "title": title, "text": text, "lines": lines}}
    if error is None or error.status != 400:
        return {}
    lines = []
    if isinstance(error, forms.InvalidForm) and not entered.is_valid:
        lines = entered.form.errors() + [(text, "") for text in entered.cell_errors()]
    lines = lines or [(sentence(reason), "") for reason in error.facts.get("reasons") or [error.detail]]
    return {"notice": {"kind": "bad", "title": "Your answer was not saved.", "lines": lines}}


def _details(request: OpenRequest, names: users.Names) -> Iterator[tuple[str, str]]:
    state = request.state
    now = datetime.now(timezone.utc)
    assignees = open_to(state, now) if state else request.question.assigned_users
    shown = ", ".join(names[user.name] for user in assignees)
    yield "Assignees", shown or "Any user with permission on the Dag"
    if state is None or (votes := progress(state, now)) is None:
        return
    if state.policy and state.policy.groups and votes.missing:
        yield "Approvals needed", sentence(listed(votes.missing))
    if votes.levels:
        yield "Escalation", f"Step {votes.level} of {votes.levels}"
    if votes.round > 1:
        yield "Round", str(votes.round)


def template(page: dict[str, Any]) -> str:
    """Return the template that renders *page*."""
    return "summary.html" if "summary" in page else "answer.html"


def for_account(page: dict[str, Any], user: Any) -> dict[str, Any]:
    """Return the additional content that a logged-in user has permission to see."""
    request = page["request"]
    record = request.record
    recorded = None if page["status"].kind == "pending" else outcomes_of([request]).get(record.ti_id)
    visible = {"result": task_result(request, recorded)}
    if not apiserver.may_access(user, "GET", "RUN", record.dag_id):
        return visible
    task = links.task_path(*record.coordinates[:4])
    query = f"?{urlencode(record.region.query)}" if record.region and record.iteration else ""
    conf = records.read_conf(record.dag_id, record.run_id)
    own, others = delegations.reassignable(request, user)
    plain_conf = to_jsonable_python(conf, fallback=str)
    return {
        **visible,
        "airflow": {
            "run": links.run_path(record.dag_id, record.run_id),
            "task": f"{task}/details{query}",
            "log": f"{task}{query}",
        },
        "conf": markdown(rendering.of_value(plain_conf, CANONICAL)) if conf else "",
        "may_withdraw": withdrawal.may_withdraw(request, user),
        "reassignable": [*own, *others],
        "users": users.candidates(request) if own or others else (),
    }
