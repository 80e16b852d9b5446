"""Describe closed requests, for the history list and for the record of a task instance."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode

from fastapi import Request, Response

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import records
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.approvers import listed
from airflow_handoff.hitl.delivery.links import request_query
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.text import starter, visible
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import users
from airflow_handoff.server.pages.html import home, markdown, page_of, render
from airflow_handoff.server.pages.localization import formats_of
from airflow_handoff.server.pages.request.timeline import Entry, action, logged
from airflow_handoff.server.pages.status import (
    Status,
    answer_status,
    task_result,
    verb,
    why_closed,
)
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import corrected_cells, effects, history, reading, snapshots
from airflow_handoff.server.services.audit.history import Attempt
from airflow_handoff.server.services.audit.snapshots import as_file
from airflow_handoff.server.services.lists.runs import outcomes_of


def rows(request: Request, attempts: Sequence[Attempt], names: users.Names) -> Iterator[dict[str, Any]]:
    """Yield the rows of the history list."""
    outcomes = outcomes_of([one.request for one in attempts if one.request])
    for attempt in attempts:
        row = _summary(attempt, names) | {"notes": list(_notes(attempt, names))}
        task_key = attempt.task_key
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
    started = attempt.requester
    return {
        "subject": (attempt.question and attempt.question.subject) or attempt.task_key.task_id,
        "task_key": attempt.task_key,
        "requester": names[starter(started.username or started.name, started.run_type)] if started else "",
        "status": _status(attempt, names),
        "answered_at": attempt.at,
    }


def _status(attempt: Attempt, names: users.Names) -> Status:
    if withdrawals := attempt.of_kind(entries.Withdrawn):
        return Status("closed", f"Withdrawn by {names[withdrawals[-1].who or '']}")
    if marks := attempt.of_kind(entries.Marked):
        return Status("closed", f"Marked as successful by {names[marks[-1].who or '']}")
    if attempt.outcome:
        return _outcome_status(attempt, attempt.outcome, names)
    if not (attempt.request and (row := attempt.request.record.row)):
        if attempt.of_kind(entries.Unreadable):
            return Status("closed", "Closed, but its record cannot be read")
        return Status("closed", "Closed without a recorded outcome")
    if row.responded_at is None:
        return Status("closed", why_closed(attempt.request))
    return answer_status(row.chosen_options, names[row.responded_by["name"]] if row.responded_by else None)


def _outcome_status(attempt: Attempt, details: entries.Outcome, names: users.Names) -> Status:
    """Credit only the votes that were counted and agree with the outcome."""
    outcome = str(details.outcome)
    text = outcome.replace("_", " ").capitalize()
    kind = next((kind for kind in ("approved", "rejected") if kind in outcome), "closed")
    if details.timedout:
        return Status(kind, text if outcome == "timed_out" else f"{text} on timeout")
    delegators = _delegators(attempt)
    voters = [(one.options, names.acting(one.name, delegators.get(one.name))) for one in details.voters or ()]
    if kind == "closed" and voters and details.kind != "callback":
        return answer_status(*voters[-1])
    agreed = [name for options, name in voters if verb(options) == kind]
    return Status(kind, f"{text} by {listed(agreed)}" if agreed else text)


def _delegators(attempt: Attempt) -> dict[str, str | None]:
    """Return for whom each user gave their last answer."""
    answers = (line.details for line in attempt.of_kind(entries.Answer))
    return {
        one.respondent.name: one.on_behalf_of.name if one.on_behalf_of else None
        for one in answers
        if one.respondent
    }


def _notes(attempt: Attempt, names: users.Names) -> Iterator[str]:
    """Yield the answers, reassignments and unreadable entries that the status line does not mention."""
    answers = attempt.of_kind(entries.Answer)
    void = _not_counted(attempt)
    is_timed_out = attempt.outcome is not None and attempt.outcome.timedout
    is_decided = _status(attempt, names).kind != "closed" and not is_timed_out
    options = {tuple(entry.details.chosen_options or ()) for entry in answers}
    if answers and (void or len(options) > 1 or not is_decided):
        yield "Answers: " + ", ".join(
            f"{names[entry.who or '']} {logged(entry).described(names)}"
            + (" (not counted)" if entry.id in void else "")
            for entry in answers
        )
    for line in attempt.of_kind(entries.Reassigned):
        yield f"Reassigned to {names[str(line.details.receiver)]} by {names[line.who or '']}"
    yield from map(reading.unreadable, attempt.of_kind(entries.Unreadable))


def _not_counted(attempt: Attempt) -> set[int]:
    """Return the IDs of the answers that are known not to have counted."""
    found = effects.within(attempt.entries)
    return {entry_id for entry_id, effect in found.items() if effect.counted is False}


def _details(
    attempt: Attempt, only: str | None, formats: Formats, record: RequestRecord | None
) -> dict[str, Any]:
    """Return the question and timeline. With *only*, others' comments, changes and channels are omitted."""
    received = [line.details for line in attempt.of_kind(entries.Answer) if line.details.is_callback]
    stored = snapshots.in_entry(received[-1]) if received else attempt.question
    question = snapshots.complete(attempt.task_key, stored or entries.Snapshot(subject=""))
    return {
        "id": attempt.ti_id,
        "try_number": attempt.entries[0].try_number,
        "body": markdown(snapshots.description(question)),
        "form": markdown(snapshots.values_as_markdown(question, formats)),
        "truncated": question.truncated or snapshots.is_truncated(question),
        "timeline": list(_timeline(attempt, question.subject, only, formats)),
        "files": list(_files(attempt, question, record or attempt.task_key)),
    }


def _timeline(attempt: Attempt, subject: str, only: str | None, formats: Formats) -> Iterator[Entry]:
    void = _not_counted(attempt)
    answers = {line.id: line for line in attempt.of_kind(entries.Answer)}
    for line in filter(action, attempt.entries):
        entry = logged(line)
        if line.id in answers and only not in (None, line.who):
            entry = replace(entry, comment=None, notes=())
        elif line.id in answers:
            made = corrected_cells.corrections(answers[line.id])
            entry = replace(entry, changes=[one.shown(formats) for one in made])
        notes = list(entry.notes)
        asked = line.details.question if isinstance(line.details, entries.AboutRequest) else None
        if asked and asked.subject != subject:
            notes.append(f"in answer to: {asked.subject}")
        if line.id in void:
            notes.append("not counted")
        yield replace(entry, notes=notes)


def _files(
    attempt: Attempt, question: entries.Snapshot, source: RequestRecord | TaskKey
) -> Iterator[dict[str, Any]]:
    """Yield each table and attachment, with the URL of its download if it is still stored."""
    found: list[tuple[str, File, str | None]] = []
    if table := question.table:
        field = table.field or "result"
        found.append((f"Proposed rows ({table.rows:,})", as_file(table.proposed), field))
        if table.before:
            found.append(("Rows before", as_file(table.before), field))
        if attempt.is_released:
            found.append((f"Released rows ({table.released_rows:,})", as_file(table.released), field))
    if question.file:
        state = "Released" if attempt.is_released else "Last"
        for one in snapshots.tables_in(question):
            found.append(
                (f"{state} rows of {one.field} ({len(one.rows):,})", as_file(question.file), one.field)
            )
    found += [(visible(one.name), as_file(one), None) for one in question.attachments]
    path = "v1/dags/{}/runs/{}/requests/{}/files".format(
        *(quote(one, safe="") for one in attempt.task_key[:3])
    )
    for label, file, name in found:
        query = urlencode({"map_index": attempt.task_key.map_index, **({"csv": name} if name else {})})
        url = request_files.read(source, file) is not None and f"{path}/{file.sha256}?{query}"
        yield {"label": label, "file": file, "is_table": bool(name), "url": url}
