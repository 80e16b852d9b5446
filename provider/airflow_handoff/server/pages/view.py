"""Collect the content of the request page. These functions block on the database."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from datetime import datetime, timezone
from typing import Any
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.assignees import have_left
from airflow_handoff._store import records
from airflow_handoff.hitl import deadlines, links
from airflow_handoff.hitl.approvers import listed, open_to
from airflow_handoff.hitl.comments import comment_box
from airflow_handoff.hitl.fields import CANONICAL, Formats, tables
from airflow_handoff.hitl.question import REJECT, Respondent
from airflow_handoff.hitl.values import shortened
from airflow_handoff.hitl.verdict import Counted
from airflow_handoff.hitl.votes import corrections, progress
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import content, forms, stages, timeline, users
from airflow_handoff.server.pages.controls import Form
from airflow_handoff.server.pages.html import markdown
from airflow_handoff.server.pages.localization import submitted_formats
from airflow_handoff.server.pages.status import Status, final_status, requester, status_of, task_result, verb
from airflow_handoff.server.services import audit, delegations, quorum, superseding, withdrawal
from airflow_handoff.server.services.access import Viewer
from airflow_handoff.server.services.answer import AnswerService
from airflow_handoff.server.services.identity import SignedUser, respondent
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.runs import outcomes_of
from airflow_handoff.server.services.validation import obstacle, sentence

#: More options than this are shown as radio buttons.
MAX_BUTTONS = 6


def build(
    request: OpenRequest,
    user: Any,
    formats: Formats,
    *,
    only: str | None = None,
    sent: forms.Sent | None = None,
    error: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Return the content that both logged-in users and the users of signed links see.

    :param only: The only option that the user's link allows.
    :param sent: The user's input, to display again.
    :param error: Why the input was not accepted.
    :param page: The form's ``action`` and CSRF ``mark``, a link's ``token``, and a ``notice``.
    """
    vote = counted.vote if isinstance(counted := request.vote_being_counted, Counted) else None
    page["counting"], me = counted is not None, respondent(user)
    # A voter must not be told that their correction counts before the task has checked it.
    if not (vote and vote.changed and vote.respondent and vote.respondent.is_same_as(me)):
        request = request.once_counted()
    names = page["names"] = users.Names()
    row, status = request.record.row, status_of(request, names)
    page |= {"request": request, "requester": names.with_username(requester(request)), "status": status}
    login = None if isinstance(user, SignedUser) else user
    page["timeline"], page["withheld"] = timeline.timeline(request, formats, login)
    page["stages"] = stages.earlier(request, user, formats)
    if error is not None:
        # The message has the answer's time in UTC, which the timeline shows in the user's time zone.
        by = error.facts.get("answered_by")
        title = f"This request has already been answered by {by}." if by else error.detail
        page["notice"] = {"kind": "bad", "title": title}
    if row is None:
        return page
    page |= content.of(request, status, formats)
    if status.kind == "pending":
        page["details"] = list(_details(request, names))
        pending = _pending(request, user, formats, only) | _form(request, formats, sent, error)
        return page | pending | ({} if sent or error else _after_refusal(request, user, pending["form"]))
    if (
        request.status is RequestStatus.ANSWERED
        and row.responded_by
        and _is_checked(request, row.chosen_options)
    ):
        waited = (datetime.now(timezone.utc) - (row.responded_at or row.created_at)).total_seconds()
        checking = Status("checking", f"The task is checking the answer of {row.responded_by.get('name')}")
        return page | {"status": checking, "refresh": int(min(60, max(2, waited / 2)))}
    return page | {"status": final_status(request, status)}


def _is_checked(request: OpenRequest, options: Sequence[str]) -> bool:
    """Return whether Dag code, which the API server cannot run, may still refuse the form values."""
    state = request.state
    rejects = state is not None and state.kind == "approval" and tuple(options) == (REJECT,)
    return state is not None and bool(state.question.form) and not rejects


def _after_refusal(request: OpenRequest, user: Any, form: Form) -> dict[str, Any]:
    """Show why the task refused the user's last answer, and restore the input from the audit log."""
    state, me = request.state, respondent(user, request.question.assigned_users)
    own = [
        one for one in (state.refused if state else ()) if one.respondent and one.respondent.is_same_as(me)
    ]
    if state is None or not own or state.vote_of(me):
        return {}
    entries = audit.read_entries(request.task_key, audit.ANSWER, limit=1000)
    answers = [
        one.facts for one in entries if me.is_same_as(Respondent.of(one.facts.get("respondent") or ""))
    ]
    last = answers[-1] if answers else {}
    if last.get("digest") != request.digest:  # The question has changed since.
        return {}
    for name, value in (last.get("params_input") or {}).items():
        if name in form.controls and value != form.controls[name].original:
            form.controls[name].fill(value)
    lines = [(sentence(reason), "") for reason in own[-1].reasons]
    notice = {"kind": "bad", "title": "Your answer was not accepted.", "text": "Your input is kept below."}
    return {"notice": {**notice, "lines": lines}, "comment": last.get("comment") or ""}


def _pending(request: OpenRequest, user: Any, formats: Formats, only: str | None) -> dict[str, Any]:
    question, row, now = request.question, request.record.row, datetime.now(timezone.utc)
    offered = tuple(option for option in question.options if only in (None, option))
    pick = "checkbox" if question.multiple and only is None else "radio"
    disabled = obstacle(request, Viewer(user))
    newer, state = superseding.warning(request), request.state
    defaults = state.defaults if state else row and row.defaults
    return {
        "newer": newer,
        "newer_query": newer and links.request_query(*newer.record.coordinates[:4], newer.record.iteration),
        "corrections": corrections(request.state, formats, audit.masked) if request.state else (),
        "abandoned": row is not None and have_left([row.assignees])[0],
        "out_of_reach": quorum.warnings([request])[0],
        "disabled": disabled,
        "read_only": set(offered) <= set(disabled.options),
        "delay": math.ceil(request.settled_in(now, AnswerService.configured().settle)),
        "pick": "buttons" if pick == "radio" and len(offered) <= MAX_BUTTONS else pick,
        "options": offered,
        "defaults": [option for option in defaults or () if option in offered],
        "comment_box": comment_box(question, state, row.fields if row else ()),
        "at_deadline": _at_deadline(request),
    }


def _at_deadline(request: OpenRequest) -> str:
    state, row, deadline = request.state, request.record.row, request.deadline
    if state is not None:
        return deadlines.consequence(state, deadline)
    is_own = deadline is not None and deadline == request.record.times_out_at
    return deadlines.of_defaults(row.defaults) if row and is_own else ""


def _form(
    request: OpenRequest, formats: Formats, sent: forms.Sent | None, error: ApiError | None
) -> dict[str, Any]:
    if sent is None:
        return {"form": Form(request.question.form, formats)}
    form = Form(request.question.form, submitted_formats(sent), sent)
    page: dict[str, Any] = {
        "form": form,
        "chosen": sent.getlist("option"),
        "comment": sent.get("comment", ""),
    }
    if error is not None and error.status == 400:
        if isinstance(error, forms.InvalidForm):
            form.values()
        reasons = error.facts.get("reasons") or [error.detail]
        lines = form.errors() or [(sentence(reason), "") for reason in reasons]
        page["notice"] = {"kind": "bad", "title": "Your answer was not saved.", "lines": lines}
    return page


def _details(request: OpenRequest, names: users.Names) -> Iterator[tuple[str, str]]:
    state, now = request.state, datetime.now(timezone.utc)
    assignees = open_to(state, now) if state else request.question.assigned_users
    shown = ", ".join(names.with_username(user.name) for user in assignees)
    yield "Assignees", shown or "Any user with permission on the Dag"
    if state is None or (votes := progress(state, now)) is None:
        return
    if state.policy and state.policy.groups and votes.missing:
        yield "Approvals needed", sentence(listed(votes.missing))
    if votes.levels:
        yield "Escalation", f"Step {votes.level} of {votes.levels}"
    if votes.round > 1:
        yield "Round", str(votes.round)


def confirmation(request: OpenRequest, options: Sequence[str]) -> str:
    """Name what the user has just answered."""
    action, subject = shortened(verb(options), 100), shortened(request.question.subject, 120)
    if _is_checked(request, options):
        return f"Your answer to “{subject}” counts once the task has checked the values."
    return f"You {action}{' for' if ' ' in action else ''} “{subject}”"


def for_account(page: dict[str, Any], user: Any) -> dict[str, Any]:
    """Return the additional content that a logged-in user has permission to see."""
    request = page["request"]
    record = request.record
    outcome = None if page["status"].kind == "pending" else outcomes_of([request]).get(record.ti_id)
    visible = {"result": task_result(request, outcome)}
    if not apiserver.may_access(user, "GET", "RUN", record.dag_id):
        return visible
    task = links.task_path(*record.coordinates[:4])
    query = f"?{urlencode(record.region.query)}" if record.region and record.iteration else ""
    conf = records.read_conf(record.dag_id, record.run_id)
    own, others = delegations.reassignable(request, user)
    return {
        **visible,
        "airflow": {
            "run": links.run_path(record.dag_id, record.run_id),
            "task": f"{task}/details{query}",
            "log": f"{task}{query}",
        },
        "conf": markdown(tables.of_value(to_jsonable_python(conf, fallback=str), CANONICAL)) if conf else "",
        "may_withdraw": withdrawal.may_withdraw(request, user),
        "reassignable": [*own, *others],
        "users": users.candidates(request) if own or others else (),
    }
