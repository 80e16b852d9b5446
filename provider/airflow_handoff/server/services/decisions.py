"""List every vote and other decision with its effect, for auditors. These functions block on the database.

The audit log is only appended to, so whether a vote counted is read from the entry that closed its request.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from airflow_handoff._store import attempts, audit_log, entries, history, inbox, records
from airflow_handoff._store.audit_log import Line, LogEntry
from airflow_handoff._store.keys import Event
from airflow_handoff.hitl.markdown import as_text
from airflow_handoff.hitl.question import APPROVE, APPROVED
from airflow_handoff.server.models import Audit, AuditDecision
from airflow_handoff.server.services import audit, changes, snapshots
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

_CLOSING = (Event.OUTCOME, Event.WITHDRAWN, Event.MARKED)
EVENTS = (Event.ANSWER, *_CLOSING)
_OUTCOMES = {Event.WITHDRAWN: "withdrawn", Event.MARKED: "marked_success"}
_DECISIONS = {Event.ANSWER: "answer", Event.WITHDRAWN: "withdrawal", Event.MARKED: "mark_success"}
_RELEASING = (*APPROVED, "answered", "answered_by_rule", "branched")
#: A page with released rows ends once it has this many.
_MAX_PAGE_ROWS = 5_000
#: Airflow 3.1 passes times to tasks as floating-point numbers.
_ROUNDING = timedelta(milliseconds=1)


class Effect(NamedTuple):
    """Whether an answer was part of the decision, and its request's outcome. ``None`` means unknown.

    :param released: For an answer that released values, the closing entry. It has the task's recalculations
        and exact digits.
    :param is_last: Whether no later answer counted.
    """

    counted: bool | None = None
    outcome: str | None = None
    released: entries.Closing | None = None
    is_last: bool = True


def read(user: Any, query: audit.AuditQuery) -> Audit:
    """List one page of decisions."""
    lines, page = audit.select(user, query, EVENTS)
    page.user, page.oldest, rows = str(user.get_name()), history.oldest_entry(), 0
    others = audit.readable(user, {line.dag_id or "" for line in lines})[1] if query.rows else ()
    for number, (line, entry) in enumerate(described(lines, others, rows=query.rows), 1):
        page.entries += [entry] if entry else []
        rows += sum(len(table.rows) for table in entry.tables) + len(entry.changes) if entry else 0
        if query.rows and rows >= _MAX_PAGE_ROWS and number < len(lines):
            page.next_cursor = audit.cursor_after(line)
            page.next_offset = None if query.cursor else query.offset + number
            break
    return page


def described(
    lines: Sequence[Line], only_own: Container[str], *, rows: bool
) -> Iterator[tuple[Line, AuditDecision | None]]:
    """Yield each entry with its decision, if it is one.

    :param only_own: The Dags whose other answers the caller cannot see.
    :param rows: Whether to add the released rows, once per request.
    """
    effects, plain = _effects(lines), functools.cache(as_text)
    for line in lines:
        details = line.details
        if not isinstance(details, entries.Decision) or not (decision := _decision(details)):
            yield line, None
            continue
        fields, question = audit.fields_of(line), snapshots.in_entry(details)
        if isinstance(details, entries.Closing):
            outcome = _outcome(details)
            effect = Effect(True, outcome, details if outcome in _RELEASING else None)
        else:
            effect = effects[line.id]
        final = effect.released.question if effect.released else None
        has_rows = rows and (effect.is_last or line.dag_id in only_own)
        tables = snapshots.released(line.task_key, final) if has_rows and final else []
        corrections = changes.recorded(line) if isinstance(details, entries.Answer) else []  # type: ignore[arg-type]
        asked, last = question or final, final or question
        is_incomplete = tables is None or corrections is None or bool(last and snapshots.is_truncated(last))
        fields["who"] = None if line.event == Event.OUTCOME else line.who
        # Airflow may record a display name, which could not be compared with the approver's username.
        fields["requester"] = (details.requester and details.requester.username) or fields["requester"]
        fields["comment"] = fields["comment"] or getattr(details, "note", None) or None
        submitted = {} if question and question.table else audit.masked(fields["params_input"])
        entry = AuditDecision(
            **fields,
            counted=effect.counted,
            outcome=effect.outcome,
            decision=decision,
            subject=asked and asked.subject,
            body=(asked and plain(snapshots.description(asked))) or None,
            values=(last and last.values) or submitted,
            truncated=is_incomplete or bool(details.omitted),
            dag_version=details.dag_version,
            bundle_version=details.bundle_version,
            arrived_at=getattr(details, "arrived_at", None),
            changes=corrections or [],
            files=snapshots.files_in(last, is_released=bool(final)),
            tables=tables or [],
        )
        yield line, entry


def effects_within(lines: Sequence[Line]) -> dict[int, Effect]:
    """Return the effect of each answer whose request is closed by another of *lines*, by entry ID."""
    found: dict[int, Effect] = {}
    undecided: defaultdict[Any, list[Any]] = defaultdict(list)
    for line in lines:
        details = line.details
        if isinstance(details, entries.Answer):
            undecided[details.ti_id].append(line)
        elif isinstance(details, entries.Closing) and details.ti_id:
            ids = details.attempts or [details.ti_id]
            answers = [answer for ti_id in ids for answer in undecided.pop(ti_id, ())]
            found.update(_judged(answers, details))
    return found


def _effects(lines: Sequence[Line]) -> dict[int, Effect]:
    """Return the effect of every answer. Most requests close on the same page, and need no further query."""
    found = effects_within(lines)
    answers = [line for line in audit_log.only(lines, entries.Answer) if line.id not in found]
    related = audit_log.read_of_same_tasks(answers, (Event.REQUESTED, *EVENTS))
    found |= effects_within(related)
    # An outcome is recorded only if the worker reaches the plugin, which then also recorded the request.
    watched = {line.details.ti_id for line in related if line.event == Event.REQUESTED}
    answers = [line for line in answers if line.id not in found]
    known = inbox.load(list({line.details.ti_id for line in answers if line.details.ti_id}))
    for line in answers:
        ti_id = line.details.ti_id or ""
        found[line.id] = _without_outcome(line, known.get(ti_id), ti_id in watched)
    return found


def _without_outcome(
    line: LogEntry[entries.Answer], record: records.RequestRecord | None, is_watched: bool
) -> Effect:
    """Return the effect of a vote on a request that is pending, or was cleared, failed or deleted.

    Other providers, programs and early releases record no outcome, so its absence means nothing for them.
    """
    is_vote = line.details.is_vote
    record = record or (_retried(line) if is_vote else None)
    request = OpenRequest.leniently(record).once_counted() if record else None
    if request and request.status is not RequestStatus.OVER and (is_vote or request.state):
        return Effect(_is_among(line, request), "pending")
    return Effect(False, "cancelled") if is_vote and is_watched else Effect()


def _retried(line: Line) -> records.RequestRecord | None:
    """Return the attempt that took over a vote after a retry."""
    record = records.read_request(*line.task_key._replace(iteration=line.iteration))
    ids = [one.id for one in attempts.read(record).current] if record else []
    return record if line.details.ti_id in ids else None


def _is_among(line: LogEntry[entries.Answer], request: OpenRequest) -> bool | None:
    """Return whether a pending request has this vote, or ``None`` while its task is counting."""
    state = request.state
    if state is None or state.policy is None or state.kind != "approval":
        return None
    if request.status is RequestStatus.BUSY or (request.record.row and request.record.row.responded_at):
        return None
    at = answered_at(line)
    return any(vote.responded_at and abs(vote.responded_at - at) < _ROUNDING for vote in state.votes)


def _judged(
    answers: Sequence[LogEntry[entries.Answer]], closing: entries.Closing
) -> Iterator[tuple[int, Effect]]:
    voters, outcome = closing.voters, _outcome(closing)
    counted = {_answer_of(voter, answers) for voter in voters or ()}
    # With a quorum, the last vote may be a rejection that was outvoted.
    agreeing = [
        line.id
        for line in answers
        if line.id in counted and (outcome != "approved" or line.details.chosen_options == [APPROVE])
    ]
    releases = outcome in _RELEASING and not _decision(closing) and getattr(closing, "kind", "") != "callback"
    for line in answers:
        is_counted = None if voters is None else line.id in counted
        released = closing if releases and line.id in agreeing else None
        yield line.id, Effect(is_counted, outcome, released, [line.id] == agreeing[-1:])


def _answer_of(voter: entries.Voter, answers: Sequence[LogEntry[entries.Answer]]) -> int | None:
    """Return the entry of a counted vote. Older outcomes lack its time, and it is then the user's last."""
    for line in reversed(answers):
        if line.details.chosen_options != voter.options:
            continue
        if voter.at is None:
            is_this_vote = audit.respondent_of(line).name == voter.name
        else:
            is_this_vote = abs(answered_at(line) - voter.at) < _ROUNDING
        if is_this_vote:
            return line.id
    return None


def answered_at(line: LogEntry[entries.Answer]) -> datetime:
    """Return the time that an answer has in its vote. The entry itself is slightly later."""
    return line.details.responded_at or line.when


def _outcome(closing: entries.Closing) -> str | None:
    return closing.outcome if isinstance(closing, entries.Outcome) else _OUTCOMES[closing.event]


def _decision(details: entries.Decision) -> str | None:
    """Classify an entry. Return ``None`` for an outcome that follows from an entry of a user."""
    if not isinstance(details, entries.Outcome):
        return _DECISIONS[details.event]
    outcome = str(details.outcome)
    if details.timedout:
        return "timeout"
    if outcome.endswith("_by_rule"):
        return "rule"
    return outcome if outcome in ("superseded", "refused") else None
