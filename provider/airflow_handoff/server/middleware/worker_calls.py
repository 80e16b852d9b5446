"""Virtual XComs, through which tasks exchange data with the API server plugin.

Workers cannot read the audit log or user accounts. To recover answers after a failure or reschedule, find
deactivated users, or get a non-Python task's timeout, a task pulls an XCom that does not exist. Once Airflow
has verified the task's token and returned 404, the middleware replaces the response.
"""

from __future__ import annotations

import functools
import json
import logging
from collections.abc import Iterable
from typing import Any

import jwt
from starlette.requests import Request

from airflow_handoff._airflow import accounts
from airflow_handoff._airflow.supervisor import limits
from airflow_handoff._store import notes, records
from airflow_handoff.hitl.delegation import HANDED_OVER
from airflow_handoff.hitl.question import COMMENT, SEEN, Respondent
from airflow_handoff.hitl.revocations import LEFT_AMONG, people_of
from airflow_handoff.hitl.state import THREADS, RequestState
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.services import audit
from airflow_handoff.server.services.request import Place

log = logging.getLogger(__name__)

#: Key prefixes for earlier answers and ``once()`` results, followed by the last try number to ignore.
KEY, DONE = "handoff_votes_after_try_", "handoff_done_after_try_"
#: The audit log event and XCom key for a ``once()`` result.
ONCE = "handoff_once"
XCOMS = "/execution/xcoms/"
#: The maximum number of audit log entries to read.
MOST = 1_000


def restore(exchange: Exchange) -> BufferedResponse:
    """Serve a virtual XCom.

    A stored XCom with the same key is ignored, so that users who can write XComs cannot forge votes.
    """
    reply, path, found = exchange.reply, exchange.request.scope["path"], []
    try:
        if reply.status == 200 or _misses_the_xcom(reply):
            found = _virtual_xcom(path, attempt_of(exchange.request))
    except Exception:
        log.exception("Could not serve the virtual XCom %s", path)
    if not found and reply.status == 404:
        return reply
    return reply.with_json({"key": path.rpartition("/")[2], "value": found or None}, 200)


def _misses_the_xcom(reply: BufferedResponse) -> bool:
    """Return whether the 404 came from the XCom endpoint, which has verified the task's token.

    Airflow also returns 404, without authentication, for an ``Airflow-API-Version`` that is too old.
    """
    detail = (reply.json() or {}).get("detail")
    return isinstance(detail, dict) and detail.get("reason") == "not_found"


def attempt_of(request: Request) -> str:
    """Return the id of the attempt that the request's token belongs to; Airflow has verified the token."""
    token = request.headers["authorization"].split()[-1]
    return str(jwt.decode(token, options={"verify_signature": False})["sub"])


def _virtual_xcom(path: str, attempt: str) -> list[Any]:
    key = path.rpartition("/")[2]
    if key == limits.KEY:
        return limits.read_limit(attempt)
    if key == accounts.STARTER:
        return accounts.read_starter(attempt)
    if key == HANDED_OVER:
        return handed_over(attempt)
    if key == THREADS:
        return threads(attempt)
    if key.startswith(DONE):
        return done(key, attempt)
    return _left(people_of(key)) if key.startswith(LEFT_AMONG) else votes(path, attempt)


def threads(attempt: str) -> list[Any]:
    """Return the notification threads of the previous attempt, if its request was still pending."""
    record = records.read_attempt(attempt)
    left = RequestState.from_kwargs(records.read_left_kwargs(record)) if record else None
    return list(left.threads.items()) if left else []


def done(key: str, attempt: str) -> list[Any]:
    """Return the names and values of the ``once()`` results from earlier attempts."""
    record, number = records.read_attempt(attempt), key.removeprefix(DONE)
    if record is None or not number.isdecimal():
        return []
    lines = audit.lines_of(Place(*record.coordinates), ONCE, limit=MOST, after_try=int(number))
    return [facts for facts in map(audit.facts_of, lines) if "value" in facts]


def handed_over(attempt: str) -> list[Any]:
    """Return a task's reassignments as ``[from, to]`` pairs, oldest first."""
    record = records.read_attempt(attempt)
    lines = audit.lines_of(Place(*record.coordinates), HANDED_OVER, limit=MOST) if record else ()
    return [[facts["from"], facts["to"]] for facts in map(audit.facts_of, lines) if "to" in facts]


def _left(people: Iterable[Respondent]) -> list[str]:
    """Return the IDs of the users who are known to have no active account."""
    found = []
    for person in people:
        try:
            accounts.account(person.id, person.name)
        except accounts.NoAccount as error:
            found += [person.id] if error.certain else []
    return found


def votes(path: str, attempt: str) -> list[dict[str, Any]]:
    """Return a task instance's answers in the format that operators read, oldest first.

    :param attempt: The ID of the calling attempt. A task can read only its own answers.
    """
    dag_id, _, rest = path.partition(XCOMS)[2].partition("/")
    place, _, key = rest.rpartition("/")
    run_id, _, task_id = place.rpartition("/")
    number = key.removeprefix(KEY)
    if not number.isdecimal() or not run_id:
        return []
    record = records.read_attempt(attempt)
    if record is None or (record.dag_id, record.run_id, record.task_id) != (dag_id, run_id, task_id):
        return []
    of_task = functools.partial(audit.lines_of, Place(*record.coordinates), after_try=int(number))
    lines = of_task(audit.ANSWER, limit=MOST)
    found = [vote for line in lines if (vote := _vote(line)) is not None]
    row = record.row
    if row is None or row.responded_at is None or row.responded_by is None:
        return found  # The task has already processed the latest answer, if any.
    # The row also has the payload of a callback, which the audit log does not keep.
    inputs = {name: value for name, value in row.params_input.items() if name not in (COMMENT, SEEN)}
    current = {"stands": True, "params_input": inputs, "responded_at": row.responded_at.isoformat()}
    who, chosen = Respondent.of(row.responded_by), list(row.chosen_options)
    if found and (found[-1]["respondent"]["id"], found[-1]["chosen_options"]) == (who.id, chosen):
        found[-1].update(current)
        return found
    # There is no audit log entry, so the plugin was disabled. After a clear the row may still have the old
    # answer, and Airflow 3.1 does not record when later attempts started.
    begun = int(number) and of_task("running", limit=1)
    if begun == 0 or (begun and begun[0].when < row.responded_at):
        asked = {"subject": row.subject, "body": row.body, "options": list(row.options)}
        comment = row.params_input.get(COMMENT)
        more = {"respondent": who.model_dump(), "chosen_options": chosen, "comment": comment, "asked": asked}
        found.append({**current, **more})
    return found


def _vote(line: records.AuditLine) -> dict[str, Any] | None:
    try:
        facts = audit.facts_of(line)
        person = facts.get("respondent") or {"id": line.who, "name": line.who}
        return {
            "chosen_options": list(facts["chosen_options"]),
            "params_input": facts.get("params_input") or {},
            "respondent": {"id": str(person["id"]), "name": str(person["name"])},
            "responded_at": facts.get("responded_at") or line.when.isoformat(),
            "comment": facts.get("comment"),
            "channel": facts.get("channel"),
            "level": int(facts.get("level") or 0),
            "digest": facts.get("digest"),
            "on_behalf_of": facts.get("on_behalf_of"),
        }
    except (ValueError, TypeError, KeyError, AttributeError):
        return None


def keep(exchange: Exchange) -> BufferedResponse:
    """Store a pushed value that must outlive the attempt: a ``once()`` result or a Dag run note.

    Since Airflow 3.4 a task can replace the note but not read it, which would overwrite users' notes.
    """
    task, sent = records.read_attempt(attempt_of(exchange.request)), json.loads(exchange.sent)
    if task is not None and exchange.request.scope["path"].endswith(ONCE):
        records.write_audit(ONCE, task, task.task_id, json.dumps(sent))
    elif task is not None and not notes.add_to_note(task.dag_id, task.run_id, str(sent)):
        log.warning("The note of %s, run %s, is too long to append %r", task.dag_id, task.run_id, sent)
    return exchange.reply
