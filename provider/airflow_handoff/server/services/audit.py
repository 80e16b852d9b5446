"""Write and read the audit log entries for answers."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime, timezone
from typing import Any

from pydantic import BaseModel, Field

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import records
from airflow_handoff.hitl.people import MayAnswer, eligibility
from airflow_handoff.hitl.question import COMMENT
from airflow_handoff.hitl.verdict import Counted, Decision
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Audit, AuditEntry
from airflow_handoff.server.services.request import OpenRequest, Place
from airflow_handoff.server.services.validation import Submission

#: Event of an answer in Airflow's audit log.
ANSWER = "handoff_answer"
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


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


def line(request: OpenRequest, given: Submission, decided: Decision | None, reply: Any = None) -> str:
    """Build an answer's audit log entry as JSON, with enough detail to recover the vote."""
    state = request.state
    kept = {} if given.facts else given.params_input
    facts = {
        "channel": given.channel,
        "digest": request.digest,
        "approval_key": state.approval_key if state else request.record.task_id,
        "ti_id": request.record.ti_id,
        "chosen_options": list(given.chosen_options),
        "params_input": {name: value for name, value in kept.items() if name != COMMENT},
        "comment": kept.get(COMMENT),
        "level": state.level if state else 0,
        "responded_at": reply.get("responded_at") if isinstance(reply, dict) else None,
        "respondent": given.person.model_dump(),
    }
    giver = None
    if isinstance(decided, Counted):
        giver, facts["level"] = decided.vote.on_behalf_of, decided.vote.level
    elif state is not None:
        found = eligibility(state, given.person, datetime.now(timezone.utc), admitted=True)
        giver = found.on_behalf_of if isinstance(found, MayAnswer) else None
    if giver is not None:
        facts["on_behalf_of"] = giver.model_dump()
    return json.dumps({**facts, **given.facts})


def lines_of(place: Place, *events: str, limit: int, **narrower: Any) -> list[records.AuditLine]:
    """Read a task instance's audit log entries. Blocks on the database."""
    where: Any = {name: value for name, value in place._asdict().items() if name != "dag_id"}
    return records.read_audit(events, dag_ids=[place.dag_id], limit=limit, **where, **narrower)


def facts_of(line: records.AuditLine) -> Mapping[str, Any]:
    """Return the JSON object in an audit log entry, or an empty one."""
    try:
        found = json.loads(line.extra or "")
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def read(user: Any, query: AuditQuery) -> Audit:
    """List answers. Without audit log permission on a Dag, callers see only their own."""
    dag_ids, others = _readable(user, query.dag_id)
    lines = records.read_audit(
        (ANSWER,),
        dag_ids=dag_ids,
        own=(str(user.get_name()), others),
        run_id=query.run_id,
        task_id=query.task_id,
        iteration=query.iteration,
        since=_utc(query.since),
        limit=query.limit + 1,
        offset=query.offset,
    )
    return Audit(
        entries=[_entry(line) for line in lines[: query.limit]],
        next_offset=query.offset + query.limit if len(lines) > query.limit else None,
        withheld=_withheld(others) if others else None,
    )


def _readable(user: Any, dag_id: str | None) -> tuple[list[str], list[str]]:
    """Split the readable Dags into those with and without audit log permission."""
    known = apiserver.readable_dag_ids(user)
    if dag_id is None:
        known &= records.read_audited_dags((ANSWER,))
    elif dag_id in known:
        known = {dag_id}
    else:
        raise ApiError(403, f"You do not have permission to read Dag {dag_id}.")
    may = {dag: apiserver.may_access(user, "GET", "AUDIT_LOG", dag) for dag in sorted(known)}
    return [dag for dag in may if may[dag]], [dag for dag in may if not may[dag]]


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


def _entry(line: records.AuditLine) -> AuditEntry:
    facts = facts_of(line)
    return AuditEntry(
        when=line.when,
        who=line.who,
        dag_id=line.dag_id or "",
        run_id=line.run_id,
        task_id=line.task_id,
        map_index=-1 if line.map_index is None else line.map_index,
        iteration=line.iteration,
        try_number=line.try_number,
        approval_key=facts.get("approval_key"),
        chosen_options=facts.get("chosen_options") or [],
        params_input=facts.get("params_input") or {},
        comment=facts.get("comment"),
        # 0.1 wrote "door".
        channel=facts.get("channel", facts.get("door")),
        digest=facts.get("digest"),
        for_whom=(facts.get("on_behalf_of") or {}).get("name"),
    )
