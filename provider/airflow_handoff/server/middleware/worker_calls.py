"""Serve every call from a worker; ``_airflow/plugin_calls.py`` is the other side.

A worker reads or pushes a reserved XCom key. Airflow authenticates the task first, and the plugin then
replaces the response. A task can access only its own data, whatever the path says.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import jwt
from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import accounts
from airflow_handoff._airflow.plugin_calls import RequesterInfo, StoredDrafts
from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import OBJECT_SUFFIX, Call, Event, XCom
from airflow_handoff._store import attempts, audit_log, dags, notes, records, sql, xcoms
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._supervisor import limits
from airflow_handoff.compat import settings
from airflow_handoff.hitl.delivery.encoding import decode_json
from airflow_handoff.hitl.delivery.revocations import decode_users_key
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.exchanges import BufferedResponse, Exchange, replay_body, transform_response
from airflow_handoff.server.middleware.fallback import FAILURE_MESSAGE
from airflow_handoff.server.presentation import stages
from airflow_handoff.server.services import object_reads, request_files, shared_names, unused_uploads
from airflow_handoff.server.services.audit import recording
from airflow_handoff.server.services.request import is_handled_by_handoff
from airflow_handoff.server.services.tasks import (
    earlier_attempts,
    endings,
    past_events,
    recovery,
    superseding,
    timeouts,
    turned_away,
)
from airflow_handoff.server.services.users import identity, respondents
from airflow_handoff.server.services.users.display_names import DisplayNames

log = logging.getLogger(__name__)
#: By default, nginx refuses a request of more than 1 MB.
_MAX_DRAFT_BYTES = 1_000_000
#: Encryption adds a third, and the column holds 65,535 bytes.
_MAX_MYSQL_BYTES = 48_000


def _describe_requester(record: RequestRecord) -> RequesterInfo:
    requester = identity.identify_requester(record)
    users = [
        alias.model_dump() for account in requester.candidates for alias in identity.list_aliases(account)
    ]
    return RequesterInfo(users=users, unknown=requester.is_unknown, name=record.started_by)


def _list_requester_contacts(record: RequestRecord) -> list[dict[str, str]]:
    return [
        {"id": account.id, "name": account.username, "mail": account.email}
        for account in identity.identify_requester(record).candidates
    ]


_CALLS: dict[str, Callable[[RequestRecord], Any]] = {
    Call.ATTEMPTS: recovery.read_attempts_info,
    Call.CHECKS_STARTS: lambda _: settings.get_boolean("start_check"),
    Call.DELAYED_ANSWERS: timeouts.describe_unprocessed_answers,
    Call.DELEGATIONS: lambda _: {"value": respondents.read_delegations_variable()},
    Call.LAST_OPENING: recovery.read_last_opening,
    Call.REASSIGNMENTS: recovery.read_reassignments,
    Call.THREADS: recovery.read_notification_threads,
    Call.TURNED_AWAY: turned_away.describe_turned_away,
    Call.REQUESTER: _describe_requester,
    Call.REQUESTER_CONTACTS: _list_requester_contacts,
    Call.TASK_DETAILS: lambda record: limits.read_task_options(record.ti_id)._asdict(),
    Call.PARAMS: lambda record: {"params": dags.read_params(record.ti_id)},
}
_CALLS_WITH_ARGUMENT: dict[str, Callable[[RequestRecord, str], Any]] = {
    Call.PAST_EVENTS: lambda record, argument: (
        argument.isdecimal() and past_events.describe_past_events(record, int(argument))
    ),
    Call.CLEARED_ITEM_EVENTS: lambda record, argument: past_events.describe_cleared_item_events(
        record, decode_json(argument)
    ),
    Call.EARLIER_DECISION: lambda record, argument: earlier_attempts.describe_earlier_decision(
        record, decode_json(argument)
    ),
    Call.EARLIER_RESULT: lambda record, argument: endings.describe_earlier_result(
        record, decode_json(argument)
    ),
    Call.ONCE_RESULTS: lambda record, argument: (
        argument.isdecimal() and recovery.read_once_results(record, int(argument))
    ),
    Call.DRAFTS: lambda record, argument: read_drafts(record, *decode_json(argument)),
    Call.READ_BACK: lambda record, argument: object_reads.read_back(record, *decode_json(argument)),
    Call.CHECK_FILE: lambda record, argument: request_files.check_file(record, *decode_json(argument)),
    Call.CURRENT_ATTEMPTS: lambda record, argument: {
        "states": attempts.read_current_states(record.dag_id, record.run_id, decode_json(argument))
    },
    Call.EMAIL_ADDRESSES: lambda _, argument: [
        [name, account.email] for name, account in accounts.find_accounts(decode_json(argument)).items()
    ],
    Call.DISPLAY_NAMES: lambda _, argument: DisplayNames().list_pairs(decode_json(argument)),
    Call.SHARED_NAME: lambda record, argument: {
        "shared": shared_names.has_shared_name(record, decode_json(argument))
    },
    Call.ROLE_MEMBERS: lambda _, argument: [
        {"id": account.id, "name": account.username}
        for account in accounts.list_role_members(decode_json(argument))
    ],
    Call.SUPERSEDED_BY: lambda record, argument: superseding.build_superseded_reply(
        record, decode_json(argument)
    ),
    # Airflow would log an empty list as a missing XCom.
    Call.EARLIER: lambda record, argument: {
        "lines": stages.describe_earlier_stages(record, Respondent.from_value(decode_json(argument)))
    },
    Call.RESUME_OLDER: lambda record, argument: superseding.resume_older_requests(
        record, decode_json(argument)
    ),
    Call.UNAVAILABLE_USERS: lambda record, argument: respondents.find_unauthorized_recipients(
        decode_users_key(argument), record.dag_id
    ),
}


def serve_read(exchange: Exchange) -> BufferedResponse:
    """Return a virtual XCom. A stored XCom with its key is ignored, because users can write XComs."""
    reply = exchange.response
    key = _get_xcom_key(exchange)
    if reply.status != 200 and not _is_missing_xcom(reply):
        return reply
    try:
        record = _read_calling_task(exchange)
        value = _dispatch_call(record, key) if record else None
    except Exception:
        return _build_retry_response(exchange)
    if value or reply.status == 200:
        return reply.copy_with_json({"key": key, "value": value or None}, 200)
    return reply


def serve_push(exchange: Exchange) -> BufferedResponse:
    """Copy a pushed XCom to where it outlives the attempt."""
    try:
        if (record := _read_calling_task(exchange)) is not None:
            _store_pushed_value(record, _get_xcom_key(exchange), json.loads(exchange.request_body or "null"))
    except Exception:
        return _build_retry_response(exchange)
    return exchange.response


async def serve_private_push(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Like :func:`serve_push`, but give Airflow a placeholder, so that no XCom has the value."""
    request = Request(scope, receive)
    body = await request.body()

    def store_value(exchange: Exchange) -> BufferedResponse:
        return serve_push(replace(exchange, request_body=body))

    await transform_response(store_value, {201}, app, scope, replay_body(b"true", request), send)


def _dispatch_call(record: RequestRecord, key: str) -> object:
    for prefix, call in _CALLS_WITH_ARGUMENT.items():
        if key.startswith(prefix):
            return call(record, key.removeprefix(prefix))
    if key in _CALLS:
        return _CALLS[key](record)
    return None


def _store_pushed_value(record: RequestRecord, key: str, value: Any) -> None:
    if key == XCom.ONCE:
        result = json.loads(value)
        details = entries.Once(name=result["name"], encrypted=audit_log.encrypt_value(result["value"]))
        if result.get("types"):  # Their paths have the keys of the value.
            details.encrypted_types = audit_log.encrypt_value(result["types"])
        audit_log.append_entry(details, record, record.task_id)
    elif key == XCom.DRAFT:
        store_draft(record, value["round"], value["content"])
    elif key == XCom.BATCH:
        xcoms.store_xcoms(record, value)
    elif key.startswith(XCom.FILE) and key.endswith(OBJECT_SUFFIX):
        request_files.record_object(record, key.removeprefix(XCom.FILE).removesuffix(OBJECT_SUFFIX), value)
    elif key.startswith(XCom.FILE):
        request_files.archive_pushed_file(record, key.removeprefix(XCom.FILE), value)
    elif key != XCom.RUN_NOTE:
        recording.record_outcome(record, value)
        if is_handled_by_handoff(record):
            unused_uploads.remove_unused_uploads(record.dag_id, record.run_id, record.task_key)
    # Airflow 3.4 lets a task replace the note but not read it, which would lose what users wrote.
    elif is_handled_by_handoff(record):
        _append_run_note(record, value)


def _append_run_note(record: RequestRecord, value: object) -> None:
    was_appended = notes.append_to_run_note(record.dag_id, record.run_id, str(value))
    if not was_appended:
        log.warning("The note of Dag %s, run %s is too long to add %r", record.dag_id, record.run_id, value)


def _build_retry_response(exchange: Exchange) -> BufferedResponse:
    """Make the worker retry. Airflow's own response would look as if nothing had been recorded."""
    log.exception("Could not serve %s for a worker", _get_xcom_key(exchange))
    return exchange.response.copy_with_json({"detail": FAILURE_MESSAGE}, 503)


def _get_xcom_key(exchange: Exchange) -> str:
    return str(exchange.request.scope["path"].rpartition("/")[2])


def _is_missing_xcom(reply: BufferedResponse) -> bool:
    """Distinguish a missing XCom from an unknown API version, for which Airflow checks no token."""
    detail = (reply.parse_json() or {}).get("detail")
    return isinstance(detail, dict) and detail.get("reason") == "not_found"


def _read_calling_task(exchange: Exchange) -> RequestRecord | None:
    """Return the task instance in the token that Airflow verified, if the path refers to that task."""
    token = exchange.request.headers["authorization"].split()[-1]
    claims = jwt.decode(token, options={"verify_signature": False})
    record = records.read_attempt(str(claims["sub"]))
    if record is None:
        return None
    own_path = f"/xcoms/{record.dag_id}/{record.run_id}/{record.task_id}/{_get_xcom_key(exchange)}"
    if not exchange.request.scope["path"].endswith(own_path):
        return None
    return record


def _may_store_drafts() -> bool:
    return audit_log.can_encrypt() or settings.get_boolean("audit_snapshots")


def store_draft(record: RequestRecord, round_number: int, content: str) -> None:
    """Add the entry of a draft, unless it would show readers of the audit log more than they see."""
    if _may_store_drafts():
        details = entries.Draft(round=round_number, encrypted=audit_log.encrypt_value(content))
        audit_log.append_entry(details, record, record.task_id)


def read_drafts(record: RequestRecord, after_try: int, round_number: int) -> StoredDrafts:
    """Return the drafts of one round since the last clear, and whether another can be stored."""
    attempts = recovery.read_attempts_since_clear(record, after_try)
    log_entries = recovery.read_attempt_entries(record, Event.DRAFT, from_attempts=attempts)
    drafts = [entry.details for entry in audit_log.filter_by_kind(log_entries, entries.Draft)]
    return StoredDrafts(
        contents=[_decrypt_draft(draft) for draft in drafts if draft.round == round_number],
        may_store=_may_store_drafts(),
        max_bytes=_MAX_MYSQL_BYTES if sql.get_dialect() == "mysql" else _MAX_DRAFT_BYTES,
    )


def _decrypt_draft(draft: entries.Draft) -> str | None:
    try:
        return str(audit_log.decrypt_value(draft.encrypted or ""))
    except ValueError:
        return None
