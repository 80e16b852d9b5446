"""List every vote and other decision with its effect, for auditors. These functions block on the database.

The audit log is only appended to, so whether a vote counted is read from the entry that closed its request.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from airflow_handoff._store import attempts, audit_log, history, inbox, records
from airflow_handoff._store.audit_log import LogEntry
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
    released: LogEntry | None = None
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
    lines: Sequence[LogEntry], only_own: Container[str], *, rows: bool
) -> Iterator[tuple[LogEntry, AuditDecision | None]]:
    """Yield each entry with its decision, if it is one.

    :param only_own: The Dags whose other answers the caller cannot see.
    :param rows: Whether to add the released rows, once per request.
    """
    effects, plain = _effects(lines), functools.cache(as_text)
    for line in lines:
        if not (decision := _decision(line)):
            yield line, None
            continue
        fields, outcome = audit.fields_of(line), _outcome(line)
        own = Effect(True, outcome, line if outcome in _RELEASING else None)
        effect, question = effects[line.id] if line.event == Event.ANSWER else own, fields["question"] or {}
        final = (effect.released and effect.released.facts.get("question")) or {}
        has_rows = rows and (effect.is_last or line.dag_id in only_own)
        tables, corrections = (
            snapshots.released(line.task_key, final) if has_rows else [],
            changes.recorded(line),
        )
        is_incomplete = tables is None or corrections is None or snapshots.is_truncated(final or question)
        fields["who"] = None if line.event == Event.OUTCOME else line.who
        # Airflow may record a display name, which could not be compared with the approver's username.
        fields["requester"] = (line.facts.get("requester") or {}).get("username") or fields["requester"]
        fields["comment"] = fields["comment"] or line.facts.get("note") or None
        submitted = {} if "table" in question else audit.masked(fields["params_input"])
        entry = AuditDecision(
            **fields,
            counted=effect.counted,
            outcome=effect.outcome,
            decision=decision,
            subject=(question or final).get("subject"),
            body=plain(snapshots.description(question or final)) or None,
            values=(final or question).get("values") or submitted,
            truncated=is_incomplete or bool(line.facts.get("omitted")),
            dag_version=line.facts.get("dag_version"),
            bundle_version=line.facts.get("bundle_version"),
            arrived_at=line.facts.get("arrived_at"),
            changes=corrections or [],
            files=snapshots.files_in(final or question, is_released=bool(final)),
            tables=tables or [],
        )
        yield line, entry


def effects_within(lines: Sequence[LogEntry]) -> dict[int, Effect]:
    """Return the effect of each answer whose request is closed by another of *lines*, by entry ID."""
    found: dict[int, Effect] = {}
    undecided: defaultdict[Any, list[LogEntry]] = defaultdict(list)
    for line in lines:
        facts = line.facts
        if line.event == Event.ANSWER:
            undecided[facts.get("ti_id")].append(line)
        elif line.event in _CLOSING and facts.get("ti_id"):
            ids = facts.get("attempts") or [facts["ti_id"]]
            answers = [answer for ti_id in ids for answer in undecided.pop(ti_id, ())]
            found.update(_judged(answers, line))
    return found


def _effects(lines: Sequence[LogEntry]) -> dict[int, Effect]:
    """Return the effect of every answer. Most requests close on the same page, and need no further query."""
    found = effects_within(lines)
    answers = [line for line in lines if line.event == Event.ANSWER and line.id not in found]
    related = audit_log.read_of_same_tasks(answers, (Event.REQUESTED, *EVENTS))
    found |= effects_within(related)
    # An outcome is recorded only if the worker reaches the plugin, which then also recorded the request.
    watched = {line.facts.get("ti_id") for line in related if line.event == Event.REQUESTED}
    answers = [line for line in answers if line.id not in found]
    known = inbox.load(list({line.facts["ti_id"] for line in answers if "ti_id" in line.facts}))
    for line in answers:
        ti_id = line.facts.get("ti_id", "")
        found[line.id] = _without_outcome(line, known.get(ti_id), ti_id in watched)
    return found


def _without_outcome(line: LogEntry, record: records.RequestRecord | None, is_watched: bool) -> Effect:
    """Return the effect of a vote on a request that is pending, or was cleared, failed or deleted.

    Other providers, programs and early releases record no outcome, so its absence means nothing for them.
    """
    is_vote = "changed" in line.facts
    record = record or (_retried(line) if is_vote else None)
    request = OpenRequest.leniently(record).once_counted() if record else None
    if request and request.status is not RequestStatus.OVER and (is_vote or request.state):
        return Effect(_is_among(line, request), "pending")
    return Effect(False, "cancelled") if is_vote and is_watched else Effect()


def _retried(line: LogEntry) -> records.RequestRecord | None:
    """Return the attempt that took over a vote after a retry."""
    task = (line.dag_id or "", line.run_id or "", line.task_id or "")
    record = records.read_request(*task, -1 if line.map_index is None else line.map_index, line.iteration)
    ids = [one.id for one in attempts.read(record).current] if record else []
    return record if line.facts["ti_id"] in ids else None


def _is_among(line: LogEntry, request: OpenRequest) -> bool | None:
    """Return whether a pending request has this vote, or ``None`` while its task is counting."""
    state = request.state
    if state is None or state.policy is None or state.kind != "approval":
        return None
    if request.status is RequestStatus.BUSY or (request.record.row and request.record.row.responded_at):
        return None
    at = answered_at(line)
    return any(vote.responded_at and abs(vote.responded_at - at) < _ROUNDING for vote in state.votes)


def _judged(answers: Sequence[LogEntry], closing: LogEntry) -> Iterator[tuple[int, Effect]]:
    voters, outcome = closing.facts.get("voters"), _outcome(closing)
    counted = {_answer_of(voter, answers) for voter in voters or ()}
    # With a quorum, the last vote may be a rejection that was outvoted.
    agreeing = [
        line.id
        for line in answers
        if line.id in counted and (outcome != "approved" or line.facts.get("chosen_options") == [APPROVE])
    ]
    releases = outcome in _RELEASING and not _decision(closing) and closing.facts.get("kind") != "callback"
    for line in answers:
        is_counted = None if voters is None else line.id in counted
        released = closing if releases and line.id in agreeing else None
        yield line.id, Effect(is_counted, outcome, released, [line.id] == agreeing[-1:])


def _answer_of(voter: Mapping[str, Any], answers: Sequence[LogEntry]) -> int | None:
    """Return the entry of a counted vote. Older outcomes lack its time, and it is then the user's last."""
    at = _parsed(voter["at"]) if voter.get("at") else None
    for line in reversed(answers):
        name = (line.facts.get("respondent") or {}).get("name", line.who)
        if line.facts.get("chosen_options") != voter["options"]:
            continue
        is_this_vote = name == voter["name"] if at is None else abs(answered_at(line) - at) < _ROUNDING
        if is_this_vote:
            return line.id
    return None


def answered_at(line: LogEntry) -> datetime:
    """Return the time that an answer has in its vote. The entry itself is slightly later."""
    return _parsed(text) if (text := line.facts.get("responded_at")) else line.when


def _parsed(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _outcome(line: LogEntry) -> str | None:
    return _OUTCOMES.get(line.event) or line.facts.get("outcome")


def _decision(line: LogEntry) -> str | None:
    """Classify an entry. Return ``None`` for an outcome that follows from an entry of a user."""
    if line.event in _DECISIONS:
        return _DECISIONS[line.event]
    outcome = str(line.facts.get("outcome"))
    if line.facts.get("timedout"):
        return "timeout"
    if outcome.endswith("_by_rule"):
        return "rule"
    return outcome if outcome in ("superseded", "refused") else None
