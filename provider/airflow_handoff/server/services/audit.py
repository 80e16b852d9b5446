"""Write and read the audit log entries for answers."""

from __future__ import annotations

import functools
import json
from collections.abc import Container, Iterable, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any

from pydantic import BaseModel, Field
from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._store import attempts, audit_log, dags, history, keys, records, requesters
from airflow_handoff._store.envelopes import unwrapped
from airflow_handoff._store.inbox import Filters
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.compat import secrets, settings
from airflow_handoff.hitl.approvers import MayAnswer, eligibility
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import COMMENT, REJECT, Question, comment_in, without_comment
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.verdict import Accepted, Counted, Decision
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Audit, AuditEntry
from airflow_handoff.server.services import changes, snapshots
from airflow_handoff.server.services.identity import require_session
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.validation import Submission

ANSWER, _OUTCOME = keys.Event.ANSWER, keys.Event.OUTCOME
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
    until: datetime | None = Field(None, description="Inclusive. Interpreted as UTC if it has no time zone.")
    search: str = Field("", max_length=1000, description="Words to search for in the requests.")
    dag_id_contains: str = Field("", max_length=1000)
    full: bool = Field(False, description="Add the other decisions, and each entry's effect and Dag version.")
    rows: bool = Field(False, description="With `full`, add the released rows. Pages may then be short.")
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
    """List answers."""
    lines, page = select(user, query, (ANSWER,))
    page.entries = [AuditEntry(**fields_of(line)) for line in lines]
    return page


def select(user: Any, query: AuditQuery, events: Sequence[str]) -> tuple[list[audit_log.LogEntry], Audit]:
    """Read a page of entries. Without audit log permission on a Dag, callers see only their own.

    :returns: The entries, and a response to add them to.
    """
    name, after = str(user.get_name()), _position(query.cursor)
    since, until = _utc(query.since, "since"), _utc(query.until, "until")
    if since and until and until < since:
        raise ApiError(400, "until must not be earlier than since.")
    if query.search and not apiserver.may_access(user, "GET", "HITL_DETAIL", query.dag_id):
        raise ApiError(403, "Searching requires permission to read requests.")
    read_lines = functools.partial(
        audit_log.read_audit,
        events,
        where=history.entry_conditions(Filters(dag=query.dag_id_contains, text=query.search)),
        run_id=query.run_id,
        task_id=query.task_id,
        iteration=query.iteration,
        since=since,
        until=until,
        after=after,
        limit=query.limit + 1,
        offset=query.offset,
    )
    if after and query.dag_id is None:
        # Listing the Dags scans all answers. Authorize only this page's, so that an export takes linear time.
        lines = read_lines(dag_ids=None)
        dag_ids, others = readable(user, {line.dag_id or "" for line in lines})
    else:
        named = audit_log.read_audited_dags(events) if query.dag_id is None else {query.dag_id}
        dag_ids, others = readable(user, named)
        if query.dag_id is not None and not dag_ids | others:
            raise ApiError(403, f"You do not have permission to read Dag {query.dag_id}.")
        lines = read_lines(dag_ids=sorted(dag_ids), own=(name, sorted(others)))
    page, has_more = lines[: query.limit], len(lines) > query.limit
    return visible(page, name, dag_ids, others), Audit(
        entries=[],
        full=query.full,
        next_offset=query.offset + query.limit if has_more and not after else None,
        next_cursor=cursor_after(page[-1]) if has_more else None,
        withheld=withheld(others),
    )


def visible(
    lines: Iterable[audit_log.LogEntry], name: str, audited: Container[str], others: Container[str]
) -> list[audit_log.LogEntry]:
    """Return all entries of the *audited* Dags, and those of the user *name* in the *others*."""
    return [
        one
        for one in lines
        if one.dag_id in audited or (one.dag_id in others and one.who == name and one.event != _OUTCOME)
    ]


def cursor_after(line: audit_log.LogEntry) -> str:
    """Return the cursor of the page that follows an entry."""
    return f"{(line.when - _EPOCH) // _MICROSECOND}-{line.id}"


def _position(cursor: str | None) -> tuple[datetime, int] | None:
    if cursor is None:
        return None
    microseconds, entry_id = map(int, cursor.split("-"))
    return _EPOCH + microseconds * _MICROSECOND, entry_id


def readable(user: Any, dag_ids: set[str]) -> tuple[set[str], set[str]]:
    """Split the readable Dags into those with and without audit log permission."""
    audited = permitted_dags(user, dag_ids, ("GET", "AUDIT_LOG"))
    others = permitted_dags(user, dag_ids - audited)
    if audited != dag_ids:
        require_session(user)
    return audited, others


def withheld(dag_ids: set[str]) -> str | None:
    """Name the Dags for which a user sees only their own answers."""
    if not dag_ids:
        return None
    few = ", ".join(sorted(dag_ids)[:5]) + (f" and {len(dag_ids) - 5} more Dags" if len(dag_ids) > 5 else "")
    return f"Showing only your own answers for {few}. Other answers require permission to read audit logs."


def _utc(given: datetime | None, name: str) -> datetime | None:
    if given is None:
        return None
    try:
        at = given.replace(tzinfo=timezone.utc) if given.tzinfo is None else given.astimezone(timezone.utc)
    except OverflowError:
        raise ApiError(400, f"{name} is out of range.") from None
    return max(at, _EPOCH)


def fields_of(line: audit_log.LogEntry) -> dict[str, Any]:
    """Return the fields of an :class:`AuditEntry`."""
    facts = line.facts
    return {
        "id": line.id,
        "when": line.when,
        "who": line.who,
        "dag_id": line.dag_id or "",
        "run_id": line.run_id,
        "task_id": line.task_id,
        "map_index": -1 if line.map_index is None else line.map_index,
        "iteration": line.iteration or facts.get("iteration"),
        "try_number": line.try_number,
        "approval_key": facts.get("approval_key"),
        "chosen_options": facts.get("chosen_options") or [],
        "params_input": facts.get("params_input") or {},
        "comment": facts.get("comment"),
        "channel": facts.get("channel", facts.get("door")),  # 0.1 wrote "door".
        "digest": facts.get("digest"),
        "for_whom": (facts.get("on_behalf_of") or {}).get("name"),
        "requester": (facts.get("requester") or {}).get("name"),
        "question": snapshots.in_entry(facts),
    }


def answer_facts(request: OpenRequest, given: Submission, decided: Decision | None) -> dict[str, Any]:
    """Build the details of an answer's entry, which must be enough to recover the vote after a retry."""
    state, user = request.state, given.respondent_of(request)
    values = {} if given.facts else given.params_input
    # Validation normalizes the values, for example to the decimal places of the current one.
    final = decided.answer.params_input if values and isinstance(decided, Accepted | Counted) else values
    is_declared = state is not None and COMMENT in state.question.form
    facts: dict[str, Any] = {
        "channel": given.channel,
        "digest": request.digest,
        "approval_key": state.approval_key if state else request.record.task_id,
        "chosen_options": list(given.chosen_options),
        "params_input": dict(values) if is_declared else without_comment(values),
        "comment": comment_in(values),
        "level": state.level if state else 0,
        "respondent": user.model_dump(),
    }
    delegator = None
    if isinstance(decided, Counted):
        delegator = decided.vote.on_behalf_of
        # The values before a correction are part of the question, so they count as a snapshot.
        changed = decided.vote.changed if settings.switch("audit_snapshots") else {}
        facts = {
            "changed": masked(to_jsonable_python(changed)),
            **facts,
            "level": decided.vote.level,
        }
    elif state is not None:
        found = eligibility(state, user, datetime.now(timezone.utc), admitted=True)
        delegator = found.on_behalf_of if isinstance(found, MayAnswer) else None
    if delegator is not None:
        facts["on_behalf_of"] = delegator.model_dump()
    is_rejection = tuple(given.chosen_options) == (REJECT,)
    if settings.switch("audit_snapshots") and not is_rejection and not (state and state.callback):
        facts |= changes.facts(request, final)
    if len(json.dumps(facts.get("changed"))) > changes.MAX_CHARS:
        facts["changed"] = {}  # Two copies of a long list would displace the rest on MySQL.
    return {
        **facts,
        **given.facts,
        **_context(request.record, request.question, final, *_shown(state), is_answer=True),
    }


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
    # The pushed outcome has no answer with a custom XCom backend, or without ``do_xcom_push``.
    submitted = answer.get("params_input") or (record.row.params_input if record.row else None)
    values = {} if kind == "callback" else submitted or {}
    names = ("approval_key", "outcome", "code", "timedout", "voters")
    facts = {name: outcome.get(name) for name in names}
    facts["digest"] = outcome.get("digest") or (request.state and request.state.digest)
    shown, attachments = _shown(request.state)
    attachments = [File(**one) for one in outcome.get("attachments") or ()] or attachments
    if outcome.get("result"):  # The task has applied the corrections.
        shown, form = ShownResult.model_validate(outcome["result"]), question.form if question else {}
        question = question and question.filled_in({name: values[name] for name in form if name in values})
    facts |= {"kind": kind, "chosen_options": answer.get("chosen_options"), **_retries(record)}
    audit_log.append(
        keys.Event.OUTCOME,
        record,
        "handoff",
        {**facts, **_context(record, question, values, shown, attachments)},
    )


def closing_facts(request: OpenRequest) -> dict[str, Any]:
    """Build the details of an entry with which a user closes a request without answering it."""
    record, state = request.record, request.once_counted().state
    question = request.question if state or record.row else None
    voters = [
        {"name": vote.respondent.name, "options": vote.chosen_options, "at": vote.responded_at}
        for vote in (state.votes if state else ())
        if vote.respondent
    ]
    facts = {"approval_key": state and state.approval_key, "voters": to_jsonable_python(voters)}
    return {**facts, **_retries(record), **_context(record, question, {}, *_shown(state))}


def mark_entry(ti_id: str, user: Any) -> Any:
    """Build the entry for Mark Success, from the task instance as it is before the transaction."""
    if (record := records.read_attempt(ti_id)) is None or record.state == "success":
        return None
    facts = {"channel": "airflow", **closing_facts(request := OpenRequest.leniently(record))}
    if request.state is None and "question" in facts:  # Once the task has ended, only the log has its result.
        for line in read_entries(request.task_key, keys.Event.REQUESTED, _OUTCOME, limit=5_000):
            if line.facts.get("ti_id") == ti_id:
                facts["question"] = line.facts.get("question") or facts["question"]
    return audit_log.entry(keys.Event.MARKED, record, str(user.get_name()) if user else "", facts)


def _retries(record: RequestRecord) -> dict[str, Any]:
    """List the attempts whose answers this one has taken over, which is unknown once the run is deleted."""
    return {"attempts": [one.id for one in attempts.read(record).current]} if record.try_number > 1 else {}


def masked(values: Mapping[str, Any]) -> dict[str, Any]:
    """Mask known secrets and the values of fields with sensitive names."""
    return dict(secrets.redacted_on_server(dict(values)))


def _last_event(record: RequestRecord) -> str | None:
    entries = read_entries(record.coordinates, keys.Event.REQUESTED, keys.Event.OUTCOME, limit=5_000)
    return next((one.event for one in reversed(entries) if one.facts.get("ti_id") == record.ti_id), None)


def _shown(state: RequestState | None) -> tuple[ShownResult | None, Sequence[File]]:
    return (state.result, state.attachments) if state else (None, ())


def _context(
    record: RequestRecord,
    question: Question | None,
    values: Mapping[str, Any],
    result: ShownResult | None = None,
    attachments: Sequence[File] = (),
    *,
    is_answer: bool = False,
) -> dict[str, Any]:
    """Return what makes an entry readable after its run is deleted. The history's search needs it last."""
    account = requesters.recorded(record) if record.started_by else None
    facts: dict[str, Any] = {
        "requester": {
            "id": account and account["id"],
            "name": record.started_by,
            "username": account and account["username"],
            "run_type": record.run_type,
        },
        "iteration": record.iteration,
        "dag_version": record.dag_version_id and dags.read_version_number(record.dag_version_id),
        "bundle_version": record.bundle_version,
    }
    if question is not None and settings.switch("audit_snapshots"):
        snapshot = snapshots.of(record, question, values, result, attachments)
        facts["question"] = snapshot if is_answer else snapshots.searchable(record, snapshot)
    return facts
