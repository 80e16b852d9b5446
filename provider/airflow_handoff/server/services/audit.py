"""Write and read the audit log entries for answers."""

from __future__ import annotations

import functools
import json
from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from typing import Any

from pydantic import BaseModel, Field

from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._store import audit_log, dags, keys, requesters
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.compat import secrets, settings
from airflow_handoff.hitl import callback
from airflow_handoff.hitl.approvers import MayAnswer, eligibility
from airflow_handoff.hitl.question import COMMENT, Question
from airflow_handoff.hitl.state import unwrapped
from airflow_handoff.hitl.values import shortened
from airflow_handoff.hitl.verdict import Counted, Decision
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Audit, AuditEntry
from airflow_handoff.server.services.identity import require_session
from airflow_handoff.server.services.request import OpenRequest, TaskKey
from airflow_handoff.server.services.validation import Submission

ANSWER = keys.Event.ANSWER
#: The size limits of a snapshot's subject, and of its body and its values.
MAX_SUBJECT_CHARS, MAX_SNAPSHOT_CHARS = 500, 4_000
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)


class AuditQuery(BaseModel):
    """Filters for the audit log."""

    dag_id: str | None = Field(None, max_length=1000)
    run_id: str | None = Field(None, max_length=1000)
    task_id: str | None = Field(None, max_length=1000)
    iteration: int | None = Field(
        None, ge=1, le=2**31 - 1, description="Only answers in this iteration of a loop."
    )
    since: datetime | None = Field(None, description="Interpreted as UTC if it has no time zone.")
    limit: int = Field(100, ge=1, le=1000)
    offset: int = Field(0, ge=0, le=2**31 - 1)
    cursor: str | None = Field(
        None, pattern="^[0-9]{1,17}-[0-9]{1,10}$", description="The `next_cursor` of the previous page."
    )


def read_entries(task_key: TaskKey, *events: str, limit: int, **narrower: Any) -> list[audit_log.LogEntry]:
    """Read a task instance's audit log entries. Blocks on the database."""
    where: Any = {name: value for name, value in task_key._asdict().items() if name != "dag_id"}
    return audit_log.read_audit(events, dag_ids=[task_key.dag_id], limit=limit, **where, **narrower)


def facts_of(line: audit_log.LogEntry) -> Mapping[str, Any]:
    """Return the JSON object in an audit log entry, or an empty one."""
    return line.facts


def read(user: Any, query: AuditQuery) -> Audit:
    """List answers. Without audit log permission on a Dag, callers see only their own."""
    name, after = str(user.get_name()), _position(query.cursor)
    select = functools.partial(
        audit_log.read_audit,
        (ANSWER,),
        run_id=query.run_id,
        task_id=query.task_id,
        iteration=query.iteration,
        since=_utc(query.since),
        after=after,
        limit=query.limit + 1,
        offset=query.offset,
    )
    if after and query.dag_id is None:
        # Listing the Dags scans all answers. Authorize only this page's, so that an export takes linear time.
        lines = select(dag_ids=None)
        dag_ids, others = _readable(user, {line.dag_id or "" for line in lines})
    else:
        named = audit_log.read_audited_dags((ANSWER,)) if query.dag_id is None else {query.dag_id}
        dag_ids, others = _readable(user, named)
        if query.dag_id is not None and not dag_ids | others:
            raise ApiError(403, f"You do not have permission to read Dag {query.dag_id}.")
        lines = select(dag_ids=sorted(dag_ids), own=(name, sorted(others)))
    page, has_more = lines[: query.limit], len(lines) > query.limit
    visible = (one for one in page if one.dag_id in dag_ids or (one.dag_id in others and one.who == name))
    return Audit(
        entries=[_entry(line) for line in visible],
        next_offset=query.offset + query.limit if has_more and not after else None,
        next_cursor=f"{(page[-1].when - _EPOCH) // _MICROSECOND}-{page[-1].id}" if has_more else None,
        withheld=_withheld(sorted(others)) if others else None,
    )


def _position(cursor: str | None) -> tuple[datetime, int] | None:
    if cursor is None:
        return None
    microseconds, entry_id = map(int, cursor.split("-"))
    return _EPOCH + microseconds * _MICROSECOND, entry_id


def _readable(user: Any, dag_ids: set[str]) -> tuple[set[str], set[str]]:
    """Split the readable Dags into those with and without audit log permission."""
    audited = permitted_dags(user, dag_ids, ("GET", "AUDIT_LOG"))
    others = permitted_dags(user, dag_ids - audited)
    if audited != dag_ids:
        require_session(user)
    return audited, others


def _withheld(dag_ids: list[str]) -> str:
    few = ", ".join(dag_ids[:5]) + (f" and {len(dag_ids) - 5} more Dags" if len(dag_ids) > 5 else "")
    return f"Showing only your own answers for {few}. Other answers require permission to read audit logs."


def _utc(since: datetime | None) -> datetime | None:
    if since is None:
        return None
    try:
        at = since.replace(tzinfo=timezone.utc) if since.tzinfo is None else since.astimezone(timezone.utc)
    except OverflowError:
        raise ApiError(400, "since is out of range.") from None
    return max(at, _EPOCH)


def _entry(line: audit_log.LogEntry) -> AuditEntry:
    facts = facts_of(line)
    return AuditEntry(
        when=line.when,
        who=line.who,
        dag_id=line.dag_id or "",
        run_id=line.run_id,
        task_id=line.task_id,
        map_index=-1 if line.map_index is None else line.map_index,
        iteration=line.iteration or facts.get("iteration"),
        try_number=line.try_number,
        approval_key=facts.get("approval_key"),
        chosen_options=facts.get("chosen_options") or [],
        params_input=facts.get("params_input") or {},
        comment=facts.get("comment"),
        # 0.1 wrote "door".
        channel=facts.get("channel", facts.get("door")),
        digest=facts.get("digest"),
        for_whom=(facts.get("on_behalf_of") or {}).get("name"),
        requester=(facts.get("requester") or {}).get("name"),
        question=facts.get("question"),
    )


def answer_facts(request: OpenRequest, given: Submission, decided: Decision | None) -> dict[str, Any]:
    """Build the details of an answer's entry, which must be enough to recover the vote after a retry."""
    state, user = request.state, given.respondent_of(request)
    values = {} if given.facts else given.params_input
    facts = {
        "channel": given.channel,
        "digest": request.digest,
        "approval_key": state.approval_key if state else request.record.task_id,
        "chosen_options": list(given.chosen_options),
        "params_input": {name: value for name, value in values.items() if name != COMMENT},
        "comment": values.get(COMMENT),
        "level": state.level if state else 0,
        "respondent": user.model_dump(),
        **_context(request.record, request.question, values),
    }
    delegator = None
    if isinstance(decided, Counted):
        delegator, facts["level"] = decided.vote.on_behalf_of, decided.vote.level
    elif state is not None:
        found = eligibility(state, user, datetime.now(timezone.utc), admitted=True)
        delegator = found.on_behalf_of if isinstance(found, MayAnswer) else None
    if delegator is not None:
        facts["on_behalf_of"] = delegator.model_dump()
    return {**facts, **given.facts}


def record_request(record: RequestRecord) -> None:
    """Record a new request. Reopening it after a vote or an invalid answer adds no entry."""
    if record.row is not None and _last_event(record) != keys.Event.REQUESTED:
        question = OpenRequest(record, None).question
        audit_log.append(keys.Event.REQUESTED, record, "handoff", _context(record, question, {}))


def record_outcome(record: RequestRecord, pushed: Any) -> None:
    """Record how a request ended, from the outcome XCom that its task pushed."""
    outcome = unwrapped(pushed)
    # A custom XCom backend may push only a reference, and then the task also pushes a summary.
    if not isinstance(outcome, Mapping) or not {"outcome", "approval_key"} <= set(outcome):
        return
    if _last_event(record) == keys.Event.OUTCOME:
        return
    request, answer = OpenRequest.leniently(record), outcome.get("answer") or {}
    question = request.question if request.state or record.row else None
    if "subject" in outcome:  # approve_if creates no HITL row.
        question = Question(subject=outcome["subject"], options=())
    kind = outcome.get("kind") or (request.state and request.state.kind)
    values = {} if kind == "callback" else answer.get("params_input") or {}
    facts = {name: outcome.get(name) for name in ("approval_key", "outcome", "code", "timedout", "voters")}
    audit_log.append(
        keys.Event.OUTCOME, record, "handoff", {**facts, "kind": kind, **_context(record, question, values)}
    )


def masked(values: Mapping[str, Any]) -> dict[str, Any]:
    """Mask known secrets and the values of fields with sensitive names."""
    return dict(secrets.redacted_on_server(dict(values)))


def _last_event(record: RequestRecord) -> str | None:
    entries = read_entries(
        TaskKey(*record.coordinates), keys.Event.REQUESTED, keys.Event.OUTCOME, limit=5_000
    )
    return next((one.event for one in reversed(entries) if one.facts.get("ti_id") == record.ti_id), None)


def _audited_body(record: RequestRecord, question: Question) -> str:
    """Return the body without a callback's payload or progress message, which are never audited."""
    body = question.body or ""
    is_waiting = callback.RECEIVED in question.options
    before, prefix, _ = body.partition(callback.PROGRESS_PREFIX if is_waiting else callback.FATAL_PREFIX)
    if not prefix:
        return body
    # A requester must not be able to hide the body of another request by quoting the prefix.
    task = dags.read_dag(record.dag_id, record.dag_version_id).get(record.task_id)
    if task is not None and not dags.is_callback(task):
        return body
    return before.rstrip() if is_waiting else f"{before}{prefix} (payload omitted)"


def _context(record: RequestRecord, question: Question | None, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return what makes an entry readable after its run is deleted."""
    account = requesters.recorded(record) if record.started_by else None
    facts: dict[str, Any] = {
        "requester": {
            "id": account and account["id"],
            "name": record.started_by,
            "run_type": record.run_type,
        },
        "iteration": record.iteration,
    }
    if question is not None and settings.switch("audit_snapshots"):
        form = {
            name: values.get(name, field.value) for name, field in question.form.items() if name != COMMENT
        }
        shown = masked({"subject": question.subject, "body": _audited_body(record, question), "values": form})
        text = json.dumps(shown["values"], ensure_ascii=False)
        facts["question"] = {
            "subject": shortened(shown["subject"], MAX_SUBJECT_CHARS),
            "body": shortened(shown["body"], MAX_SNAPSHOT_CHARS),
            "values": shown["values"]
            if len(text) <= MAX_SNAPSHOT_CHARS
            else shortened(text, MAX_SNAPSHOT_CHARS),
        }
    return facts
