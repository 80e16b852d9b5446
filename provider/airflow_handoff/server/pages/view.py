"""The page of one request, and what followed its answers."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.inbox import have_left
from airflow_handoff.hitl import delegation, links, text
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.people import listed, open_to
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import field_reasons
from airflow_handoff.hitl.votes import corrections, progress
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import AuditEntry
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import as_text, markdown
from airflow_handoff.server.pages.widgets import widget
from airflow_handoff.server.services import approval_keys, audit, delegations, withdrawal
from airflow_handoff.server.services.answer import AnswerService
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.runs import Outcome, outcomes_of
from airflow_handoff.server.services.validation import obstacle, over, sentence

#: With more options the page has radio buttons instead.
MAX_BUTTONS = 6
#: An answer and its audit line may be written one after the other.
_SLACK = timedelta(seconds=1)


def build(
    request: OpenRequest,
    user: Any,
    *,
    only: str | None = None,
    sent: forms.Sent | None = None,
    refused: ApiError | None = None,
    **page: Any,
) -> dict[str, Any]:
    """Collect what the template shows of *request* to *user*; blocks on the database.

    :param only: the one option that the reader's link may choose.
    :param sent: the reader's input, shown again if it was refused.
    :param refused: why it was.
    :param page: the form's ``action`` and ``mark``, the ``token`` of a link, and a ``notice``.
    """
    page["started_by"] = text.starter(request.record.started_by, request.record.run_type)
    page["counting"], request = request.vote_being_counted is not None, request.once_counted()
    record, row, state, now = request.record, request.record.row, request.state, datetime.now(timezone.utc)
    page["request"] = request
    if refused is not None:
        page["notice"] = _notice(refused, ())
    if row is None:
        return {**page, "closed": f"{record.task_id} has not asked anything yet."}
    question, status = request.question, request.status
    # For a callback, the row's body includes the latest progress.
    page["body"] = markdown(row.body if state and state.callback else question.body)
    page["corrections"] = corrections(state) if state else ()
    page["cut"] = len(question.body or "") > MAX_CHARS
    if row.responded_at is not None and status is not RequestStatus.NOT_ASKED:
        return {**page, "answered": True}
    page["progress"] = _progress(state, now) if state else ()
    page["people"] = open_to(state, now) if state else question.assigned_users
    page["alone"] = have_left([row.assignees])[0]
    if status is RequestStatus.OVER:
        return {**page, "closed": end_of(request)}
    if status is RequestStatus.BUSY and (said := withdrawal.withdrawn(request)):
        return {**page, "closed": said}  # its task is about to end
    if status is RequestStatus.NOT_ASKED:
        said = "This request is not open: its task was cleared or retried and has to ask again."
        return {**page, "closed": said}
    offered = tuple(option for option in question.options if only in (None, option))
    pick = "checkboxes" if question.multiple and only is None else "radios"
    disabled, fields = obstacle(request, user), _fields(question, sent, refused)
    if refused is not None:
        page["notice"] = _notice(refused, fields)
    return {
        **page,
        "disabled": disabled,
        "read_only": set(offered) <= set(disabled.options),
        "held": math.ceil(request.settled_in(now, AnswerService.configured().settle)),
        "pick": "buttons" if pick == "radios" and len(offered) <= MAX_BUTTONS else pick,
        "options": offered,
        "preferred": offered[:1] if len(offered) > 1 or only else offered,
        "chosen": sent.getlist("option") if sent else (offered if only else ()),
        "fields": fields,
        "comment": sent.get("comment", "") if sent else "",
    }


def end_of(request: OpenRequest) -> str:
    """Say what has ended a request that nobody has answered; blocks on the database."""
    if said := withdrawal.withdrawn(request):
        return said
    if became := followed_by(request, outcomes_of([request]).get(request.record.ti_id)):
        return f"Nobody has answered this request in time, and it is not open any more: {became}."
    return over(request)


def _progress(state: RequestState, now: datetime) -> list[tuple[str, str]]:
    """List how far the decision is, and what the task has refused."""
    facts = []
    if (known := progress(state, now)) is not None:
        facts.append(("So far", known.sentence))
        if known.levels:
            facts.append(("Escalation", f"step {known.level} of {known.levels}"))
        if known.waiting_for:
            facts.append(("Waiting for", ", ".join(person.name for person in known.waiting_for)))
        if known.round > 1:
            facts.append(("Round", str(known.round)))
        if state.deadline and known.on_timeout:
            facts.append(("When the time is up", known.on_timeout.replace("_", " ")))
    return facts + [("Refused by the task", str(refusal)) for refusal in state.refused]


def _fields(question: Question, sent: forms.Sent | None, refused: ApiError | None) -> list[dict[str, Any]]:
    """List the fields of the form, with the reader's input and its errors."""
    errors: Mapping[str, Sequence[str]] = {}
    if sent is not None and refused is not None and refused.status == 400:
        errors = field_reasons(question.form, forms.inputs(sent, question))
    shown = []
    for index, (name, asked) in enumerate(question.form.items()):
        control, looks = forms.control(index), widget(asked)
        value, chosen = looks.text, looks.chosen
        if looks.kind == "fixed":
            value = as_text(asked.schema["const"])
        elif sent is not None:
            chosen = tuple(sent.getlist(control))
            value = chosen[-1] if chosen else ""
        wrong = [_beside(name, reason) for reason in errors.get(name, ())]
        field = {"id": control, "widget": looks, "text": value, "chosen": chosen, "errors": wrong}
        shown.append({**field, "typed": sent is not None})
    return shown


def _beside(name: str, reason: str) -> str:
    """Shorten an error for its place beside the field."""
    said = reason.removeprefix(f"field {name!r}").removeprefix(":").strip()
    return "This is required." if said.startswith("is required") else sentence(said)


def _notice(refused: ApiError, fields: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the message above the question; lines about a field link to it."""
    if refused.status != 400:
        return {"kind": "bad", "title": refused.detail}
    lines: list[tuple[str, str | None]] = []
    for reason in refused.facts.get("reasons") or [refused.detail]:
        wrong = (
            one for one in fields if one["errors"] and reason.startswith(f"field {one['widget'].name!r}")
        )
        if about := next(wrong, None):
            said = f"{about['widget'].label}: {_beside(about['widget'].name, reason)}"
            lines.append((said, f"#{about['id']}"))
        else:
            lines.append((sentence(reason), None))
    title = "Your answer was not taken. The request is still open."
    return {"kind": "bad", "title": title, "lines": lines}


def stands(request: OpenRequest) -> str:
    """Say where a request stands: for whom it waits, or who has answered what; blocks on the database."""
    row, state = request.record.row, request.state
    if row is not None and row.responded_at is not None:
        who = (row.responded_by or {}).get("name") or "nobody: the time was up"
        return f"{who}: {', '.join(row.chosen_options)}"
    if request.status is RequestStatus.OVER:
        return end_of(request)
    if request.status is RequestStatus.NOT_ASKED:
        return "its task has to ask again"
    if request.status is RequestStatus.BUSY and (said := withdrawal.withdrawn(request)):
        return said
    now = datetime.now(timezone.utc)
    counted = progress(state, now) if state else None
    people = (counted and counted.waiting_for) or (
        open_to(state, now) if state else request.question.assigned_users
    )
    names = [person.name for person in people]
    more = f" ({counted.sentence})" if counted and state and state.votes else ""
    return f"waits for {listed(names) if names else 'anybody who may answer'}{more}"


def followed_by(request: OpenRequest, outcome: Outcome | None) -> str:
    """Describe what followed the answer in the row, if it is known. May block."""
    record = request.record
    failed = record.state in ("failed", "up_for_retry")
    if request.status is RequestStatus.NOT_ASKED and not failed:
        # With kwargs, it is another operator's task that goes on with its answer.
        return "the task was cleared since, or is tried again" if record.next_kwargs is None else ""
    attempt = f"attempt {record.try_number}" if record.try_number > 1 else "the task"
    if outcome is not None:
        ended = str(outcome["outcome"]).replace("_", " ")
        ended += f" in {attempt}" if record.try_number > 1 else ""
        return f"{ended}, then the task failed" if failed and not outcome.get("code") else ended
    if failed and record.task_id in approval_keys.of_dag(record.dag_id, record.dag_version_id):
        return f"{attempt} failed before it went on"
    return ""


def with_run(page: dict[str, Any], user: Any) -> dict[str, Any]:
    """Add what leads to Airflow's pages of the run, and its configuration; blocks on the database."""
    record = page["request"].record
    if not apiserver.may_access(user, "GET", "RUN", record.dag_id):
        return page
    task = links.task_path(*record.coordinates[:4])
    query = f"?{urlencode(record.region.query)}" if record.region and record.iteration else ""
    found = {
        "Run": links.run_path(record.dag_id, record.run_id),
        "Task": f"{task}/details{query}",
        "Log": f"{task}{query}",
    }
    conf = records.read_conf(record.dag_id, record.run_id)
    shown = markdown(text.of_value(to_jsonable_python(conf, fallback=str))) if conf else ""
    mine = withdrawal.may_withdraw(page["request"], user)
    own, others = delegations.places(page["request"], user)
    lines = audit.lines_of(page["request"].place, delegation.HANDED_OVER, limit=100)
    more = {
        "airflow": found,
        "conf": shown,
        "may_withdraw": mine,
        "places": [*own, *others],
        "handed": [audit.facts_of(line) for line in lines],
    }
    return {**page, **more}


def with_history(page: dict[str, Any], user: Any) -> dict[str, Any]:
    """Add what followed the answer, and earlier answers to the task that the page does not show.

    Those are votes that decided, and answers to earlier attempts. Blocks on the database.
    """
    request, answered = page["request"], page.get("answered")
    record = request.record
    # The page shows the votes on the current question only.
    has_changed = request.state is not None and bool(request.state.earlier)
    if not answered and record.try_number == 1 and not has_changed:
        return page
    outcome = outcomes_of([request]).get(record.ti_id)
    if answered:
        page = {**page, "became": followed_by(request, outcome)}
    query = audit.AuditQuery(
        dag_id=record.dag_id, run_id=record.run_id, task_id=record.task_id, iteration=record.iteration
    )
    try:
        found = audit.read(user, query)
    except ApiError:
        return page
    entries = [entry for entry in found.entries if entry.map_index == record.map_index]
    last = ((record.row.responded_by or {}).get("name"), list(record.row.chosen_options)) if answered else ()
    told_already = (
        entry.try_number in (None, record.try_number)
        and (not answered or (entry.who, entry.chosen_options) == last)
        for entry in entries
    )
    if not has_changed and all(told_already):
        return page
    trail = zip(entries, _what_followed(entries, request, outcome), strict=True)
    return {**page, "trail": list(trail), "withheld": found.withheld}


def _what_followed(
    entries: Sequence[AuditEntry], request: OpenRequest, outcome: Outcome | None
) -> tuple[str, ...]:
    """Describe what followed each answer to a task, oldest first; empty for one that just counted."""
    if outcome is not None and "answer" not in outcome:
        return ("",) * len(entries)  # An XCom backend has what counted.
    known = outcome or (request.state.model_dump(mode="json") if request.state else {})
    latest = request.record.try_number
    asked = request.state is not None or any(entry.try_number == latest for entry in entries)
    changed = known.get("rounds", known.get("round", 1)) > 1
    overtaken = _entries_of(known.get("earlier") or (), entries)
    counted = _entries_of([*(known.get("votes") or ()), known.get("answer") or {}], entries)
    said = []
    for number, entry in enumerate(entries):
        before = entry.try_number is not None and entry.try_number < latest
        if number in overtaken:
            said.append(f"asked again after a {'change' if changed else 'correction'}")
        elif number in counted:
            said.append(f"counted in attempt {latest}" if before else "")
        else:
            said.append(f"asked again in attempt {latest}" if before and asked else "")
    return tuple(said)


def _entries_of(votes: Sequence[Mapping[str, Any]], entries: Sequence[AuditEntry]) -> set[int]:
    """Find the audit entry of each vote: the first by that person, with that choice, that is not older."""
    found = set()
    for vote in votes:
        if not vote.get("responded_at"):
            continue
        at = datetime.fromisoformat(vote["responded_at"].replace("Z", "+00:00"))
        what = ((vote.get("respondent") or {}).get("name"), list(vote["chosen_options"]))
        same = (
            number
            for number, entry in enumerate(entries)
            if (entry.who, entry.chosen_options) == what and entry.when >= at - _SLACK
        )
        found |= {next(same, -1)}
    return found
