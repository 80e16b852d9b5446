"""Describe closed requests, for the history list and for the record of a task instance."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode

from fastapi import Request, Response

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff._store.keys import Event
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.approvers import listed
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.links import request_query
from airflow_handoff.hitl.text import starter, visible
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.html import home, markdown, page_of, render
from airflow_handoff.server.pages.localization import formats_of
from airflow_handoff.server.pages.status import (
    Status,
    answer_status,
    task_result,
    verb,
    why_closed,
)
from airflow_handoff.server.pages.timeline import action, logged
from airflow_handoff.server.services import changes, decisions, files, history, snapshots
from airflow_handoff.server.services.history import Attempt
from airflow_handoff.server.services.runs import outcomes_of


def rows(request: Request, attempts: Sequence[Attempt], names: users.Names) -> Iterator[dict[str, Any]]:
    """Yield the rows of the history list."""
    outcomes = outcomes_of([one.request for one in attempts if one.request])
    for attempt in attempts:
        row, task_key = _summary(attempt, names) | {"notes": list(_notes(attempt, names))}, attempt.task_key
        if (current := attempt.request) and current.record.row:
            yield row | {
                "subject": current.record.row.subject,
                "requester": row["requester"]
                or names[starter(current.record.started_by, current.record.run_type)],
                "url": page_of(request, current.record),
                "result": task_result(current, outcomes.get(attempt.ti_id)),
            }
        else:
            query = request_query(
                *task_key[:4], task_key.iteration if isinstance(task_key.iteration, int) else None
            )
            yield row | {"url": f"{home(request)}/record?{query}#{attempt.ti_id}"}


def record_page(request: Request, task_key: TaskKey, user: Any) -> Response:
    """Render everything that the audit log has about a task instance's requests."""
    if not apiserver.may_access(user, "GET", "HITL_DETAIL", task_key.dag_id):
        raise ApiError(403, f"You may not read requests of the Dag {task_key.dag_id}.")
    if not (attempts := history.recorded(user, task_key)):
        raise ApiError(404, f"There is no record of {task_key}. Its Dag run may have been deleted.")
    current = records.read_request(*task_key)
    if current and current.state in records.SUSPENDED_STATES:
        attempts = [one for one in attempts if one.ti_id != current.ti_id]
    only = None if apiserver.may_access(user, "GET", "AUDIT_LOG", task_key.dag_id) else str(user.get_name())
    names = users.Names(user)
    return render(
        request,
        "record.html",
        **users.header(user),
        task_key=task_key,
        names=names,
        sections=[
            _summary(one, names) | _details(one, only, formats_of(request), current) for one in attempts
        ],
        current=current and current.row and page_of(request, current),
        deleted=not records.read_runs(task_key.run_id, task_key.dag_id),
        withheld=only is not None,
    )


def _summary(attempt: Attempt, names: users.Names) -> dict[str, Any]:
    started = attempt.fact("requester") or {}
    name = started.get("username") or started.get("name")
    return {
        "subject": (attempt.fact("question") or {}).get("subject") or attempt.task_key.task_id,
        "task_key": attempt.task_key,
        "requester": names[starter(name, started.get("run_type"))] if started else "",
        "status": _status(attempt, names),
        "answered_at": attempt.at,
    }


def _status(attempt: Attempt, names: users.Names) -> Status:
    if withdrawals := attempt.events(Event.WITHDRAWN):
        return Status("closed", f"Withdrawn by {names[withdrawals[-1].who or '']}")
    if marks := attempt.events(Event.MARKED):
        return Status("closed", f"Marked as successful by {names[marks[-1].who or '']}")
    if attempt.outcome:
        return _outcome_status(attempt, names)
    if not (attempt.request and (row := attempt.request.record.row)):
        return Status("closed", "Closed without a recorded outcome")
    if row.responded_at is None:
        return Status("closed", why_closed(attempt.request))
    return answer_status(row.chosen_options, names[row.responded_by["name"]] if row.responded_by else None)


def _outcome_status(attempt: Attempt, names: users.Names) -> Status:
    """Credit only the votes that were counted and agree with the outcome."""
    facts = attempt.outcome
    outcome, voters = str(facts.get("outcome")), facts.get("voters") or ()
    delegators = {
        _name(one, "respondent"): _name(one, "on_behalf_of") for one in attempt.events(Event.ANSWER)
    }
    voters = [{**one, "name": names.acting(one["name"], delegators.get(one["name"]))} for one in voters]
    text = outcome.replace("_", " ").capitalize()
    kind = next((kind for kind in ("approved", "rejected") if kind in outcome), "closed")
    if facts.get("timedout"):
        return Status(kind, text if outcome == "timed_out" else f"{text} on timeout")
    if kind == "closed" and voters and facts.get("kind") != "callback":
        return answer_status(voters[-1]["options"], voters[-1]["name"])
    agreed = [voter["name"] for voter in voters if verb(voter["options"]) == kind]
    return Status(kind, f"{text} by {listed(agreed)}" if agreed else text)


def _name(entry: LogEntry, role: str) -> str | None:
    return (entry.facts.get(role) or {}).get("name")


def _notes(attempt: Attempt, names: users.Names) -> Iterator[str]:
    """Yield the answers and reassignments that the status line does not mention."""
    answers, status = attempt.events(Event.ANSWER), _status(attempt, names)
    effects = decisions.effects_within(attempt.entries)
    void = {entry_id for entry_id, effect in effects.items() if effect.counted is False}
    is_decided = status.kind != "closed" and not attempt.outcome.get("timedout")
    options = {tuple(entry.facts.get("chosen_options") or ()) for entry in answers}
    if answers and (void or len(options) > 1 or not is_decided):
        yield "Answers: " + ", ".join(
            f"{names[entry.who or '']} {logged(entry).described(names)}"
            + " (not counted)" * (entry.id in void)
            for entry in answers
        )
    for entry in attempt.events(Event.REASSIGNED):
        yield f"Reassigned to {names[str(entry.facts.get('to'))]} by {names[entry.who or '']}"


def _details(
    attempt: Attempt, only: str | None, formats: Formats, record: RequestRecord | None
) -> dict[str, Any]:
    """Return the question and timeline. With *only*, others' comments, changes and channels are omitted."""
    question, timeline = attempt.fact("question") or {}, []
    if received := [one for one in attempt.events(Event.ANSWER) if "body_sha256" in one.facts]:
        question = snapshots.in_entry(received[-1].facts) or {}
    question, effects = (
        snapshots.complete(attempt.task_key, question),
        decisions.effects_within(attempt.entries),
    )
    for line in filter(action, attempt.entries):
        entry = logged(line)
        if line.event == Event.ANSWER and only not in (None, line.who):
            entry = replace(entry, comment=None, notes=())
        else:
            entry = replace(entry, changes=list(changes.shown(line, formats)))
        subject = (line.facts.get("question") or question).get("subject")
        notes = [f"in answer to: {subject}"] if subject != question.get("subject") else []
        notes += ["not counted"] if line.id in effects and effects[line.id].counted is False else []
        timeline.append(replace(entry, notes=[*entry.notes, *notes]))
    return {
        "id": attempt.ti_id,
        "try_number": attempt.entries[0].try_number,
        "body": markdown(snapshots.description(question)),
        "form": markdown(snapshots.values_as_markdown(question, formats)),
        "truncated": question.get("truncated"),
        "timeline": timeline,
        "files": list(_files(attempt, question, record or attempt.task_key)),
    }


def _files(
    attempt: Attempt, question: Mapping[str, Any], source: RequestRecord | TaskKey
) -> Iterator[dict[str, Any]]:
    """Yield each table and attachment, with the URL of its download if it is still stored."""
    found: list[tuple[str, File, str | None]] = []
    table, state = question.get("table") or {}, "Released" if attempt.is_released else "Last"
    labels = {"proposed": "Proposed rows", "before": "Rows before", "released": "Released rows"}
    counts = {"proposed": table.get("rows"), "released": table.get("released_rows")}
    for name, file in snapshots.row_files(question).items():
        if name != "released" or attempt.is_released:
            count = f" ({counts[name]:,})" if name in counts else ""
            found.append((labels[name] + count, file, table["field"] or "result"))
    for one in snapshots.tables_in(question) if "file" in question else ():
        found.append(
            (f"{state} rows of {one.field} ({len(one.rows):,})", File(**question["file"]), one.field)
        )
    found += [(visible(one["name"]), File(**one), None) for one in question.get("attachments", ())]
    path = "v1/dags/{}/runs/{}/requests/{}/files".format(
        *(quote(one, safe="") for one in attempt.task_key[:3])
    )
    for label, file, field in found:
        query = urlencode({"map_index": attempt.task_key.map_index, **({"csv": field} if field else {})})
        url = files.read(source, file) is not None and f"{path}/{file.sha256}?{query}"
        yield {"label": label, "file": file, "is_table": bool(field), "url": url}
