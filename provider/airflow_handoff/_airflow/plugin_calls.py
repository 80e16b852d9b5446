"""Every call from a worker to the API server plugin.

Workers can reach only the execution API, so a call reads or pushes a reserved XCom key that the plugin
intercepts; see ``server/middleware/worker_calls.py``. Without the plugin, as under ``--apps execution``,
reads return nothing and pushes store an ordinary XCom.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, TypedDict

from airflow_handoff._schema.keys import Call, XCom
from airflow_handoff.compat import comms
from airflow_handoff.hitl.delivery.encoding import encode_json
from airflow_handoff.hitl.question import Respondent

#: The IDs are sent in an XCom key, which is part of a URL.
_MAX_IDS_PER_CALL = 50


class AttemptsInfo(TypedDict):
    """The attempts of a task instance since its last clear."""

    ids: list[str]
    #: The last try before them, if a hook may have changed ``max_tries``.
    last_cleared_try: int | None
    #: Whether the audit log reaches back to the first of them.
    log_complete: bool
    #: The content digest of each early callback that they may use, by idempotency key. Old ones have none.
    callbacks: dict[str, str | None]
    #: Whether one of these is a result that is meant for this task instance.
    has_early_result: bool


class RequesterInfo(TypedDict):
    """The accounts that may have triggered a Dag run."""

    users: list[dict[str, str]]
    #: Whether a user triggered the run whose account cannot be determined.
    unknown: bool
    #: The Dag run's ``triggering_user_name``, which Airflow 3.1.0 does not send to tasks.
    name: str | None


class UnprocessedAnswers(TypedDict, total=False):
    """The answers that a task has not seen."""

    #: How many are waiting to be saved, or are saved and have not been delivered.
    tickets: int
    #: Whether the HITL row has a user's answer.
    is_in_row: bool
    #: What has happened to the task's requests, without form values.
    events: list[dict[str, Any]]
    #: Whether the audit log may have lost such events from before a retry.
    has_incomplete_log: bool


class FileCheck(TypedDict, total=False):
    """Whether the API server can read a file."""

    problem: str | None
    #: Whether the store is still busy with it. The next call gets the result of the same read.
    is_slow: bool
    #: Whether another call would find the same problem.
    is_final: bool


class LastOpening(TypedDict):
    """The question that a task instance asked last, before it began again."""

    #: The try that asked or ended it, or ``None`` if nothing was asked.
    try_number: int | None
    #: Whether no ending has been recorded.
    is_open: bool
    #: Whether the task has been cleared since.
    is_cleared: bool
    #: The ``subject``, ``body`` and ``options`` of its HITL row.
    shown: dict[str, Any] | None


class StoredDrafts(TypedDict):
    """The drafts of one round since the last clear."""

    #: Oldest first. ``None`` stands for one that cannot be decrypted.
    contents: list[str | None]
    #: False if Airflow has no Fernet key and ``audit_snapshots`` is off.
    may_store: bool
    #: The size of the largest content that fits into an entry.
    max_bytes: int


def fetch_last_opening(ti: Any) -> LastOpening | None:
    """Describe what the task asked last, or return ``None`` if that is unknown."""
    reply: LastOpening | None = comms.pull_from_database(ti, Call.LAST_OPENING)
    return reply


def fetch_attempts(ti: Any) -> AttemptsInfo | None:
    """Describe the task's attempts, or return ``None`` without the plugin."""
    reply: AttemptsInfo | None = comms.pull_from_database(ti, Call.ATTEMPTS)
    return reply


def fetch_states_by_attempt(ti: Any, task_id: str) -> dict[str, str | None] | None:
    """Return the states of another task's current attempts by their ID, or ``None`` without the plugin."""
    reply = comms.pull_from_database(ti, Call.CURRENT_ATTEMPTS + encode_json(task_id))
    return dict(reply["states"]) if reply else None


def is_start_check_enabled(ti: Any) -> bool:
    """Return whether the API server runs the start check."""
    return comms.pull_from_database(ti, Call.CHECKS_STARTS) is True


def fetch_unprocessed_answers(ti: Any) -> UnprocessedAnswers:
    """Describe the answers that the task has not seen. The result is empty without the plugin."""
    reply: UnprocessedAnswers | None = comms.pull_from_database(ti, Call.DELAYED_ANSWERS)
    return reply if isinstance(reply, dict) else {}


def fetch_turned_away(ti: Any) -> list[Any]:
    """Return the users whose answer to the open question was not saved, and who have not answered since."""
    return _fetch_list(ti, Call.TURNED_AWAY)


def fetch_earlier_decision(ti: Any, question: Iterable[object]) -> Mapping[str, Any] | None:
    """Return how a question was decided before the task was cleared, given what identifies it."""
    reply = comms.pull_from_database(ti, Call.EARLIER_DECISION + encode_json(list(question)))
    return reply["decision"] if reply else None


def fetch_requester(ti: Any) -> RequesterInfo | None:
    """Identify the requester, or return ``None`` without the plugin."""
    reply: RequesterInfo | None = comms.pull_from_database(ti, Call.REQUESTER)
    return reply


def fetch_requester_contacts(ti: Any) -> list[dict[str, str]]:
    """Return the ``id``, ``name`` and ``mail`` of each possible requester, or nothing after an error."""
    try:
        return _fetch_list(ti, Call.REQUESTER_CONTACTS)
    except Exception:
        return []


def fetch_earlier_requests(ti: Any, user: Respondent) -> list[str]:
    """Describe the run's earlier requests that *user* may read, or return nothing after an error."""
    try:
        return list(comms.pull_from_database(ti, Call.EARLIER + encode_json(user.model_dump()))["lines"])
    except Exception:
        return []


def fetch_unavailable_users(ti: Any, users: Iterable[Respondent]) -> list[str]:
    """Return the IDs of the users who are deactivated or may not read this Dag's requests."""
    from airflow_handoff.hitl.delivery.revocations import encode_users_key

    return _fetch_list(ti, encode_users_key(users))


def fetch_email_addresses(ti: Any, users: Iterable[Respondent]) -> dict[str, str]:
    """Map the IDs of *users* to the email addresses of their FAB accounts."""
    ids = [user.id for user in users]
    addresses: dict[str, str] = {}
    for start in range(0, len(ids), _MAX_IDS_PER_CALL):
        batch = ids[start : start + _MAX_IDS_PER_CALL]
        addresses.update(_fetch_list(ti, Call.EMAIL_ADDRESSES + encode_json(batch)))
    return addresses


def fetch_display_names(ti: Any, names: Sequence[str]) -> dict[str, str]:
    """Map logins to the names that pages show, or return nothing after an error."""
    display_names: dict[str, str] = {}
    try:
        for start in range(0, len(names), _MAX_IDS_PER_CALL):
            batch = list(names[start : start + _MAX_IDS_PER_CALL])
            display_names.update(_fetch_list(ti, Call.DISPLAY_NAMES + encode_json(batch)))
    except Exception:
        return {}
    return display_names


def has_shared_name(ti: Any, user: Respondent | None) -> bool:
    """Return whether a recipient could take this Dag's name for another's. An error counts as no."""
    try:
        return bool(
            comms.pull_from_database(ti, Call.SHARED_NAME + encode_json(user and user.model_dump()))["shared"]
        )
    except Exception:
        return False


def fetch_role_members(ti: Any, role: str) -> list[dict[str, str]]:
    """Return the ``id`` and ``name`` of each active user with a FAB role."""
    return _fetch_list(ti, Call.ROLE_MEMBERS + encode_json(role))


def fetch_past_events(context: Mapping[str, Any], retries: int | None, *, with_cleared: bool) -> list[Any]:
    """Return what has happened to the task's requests, oldest first.

    :param with_cleared: Whether the events before the last clear are needed. Otherwise they may be missing.
    """
    ti = context["ti"]
    cleared_try_number = find_last_cleared_try(ti, retries)
    if not with_cleared and _is_first_start_since(context, cleared_try_number):
        return []
    reply = comms.pull_from_database(ti, f"{Call.PAST_EVENTS}{cleared_try_number}")
    return list(reply["events"]) if reply else []


def fetch_cleared_item_events(ti: Any, digest: str) -> list[Any]:
    """Return what has happened to a question at any map index, if this instance has been cleared."""
    if comms.get_map_index(ti) < 0 or ti.try_number <= 1:
        return []
    reply = comms.pull_from_database(ti, Call.CLEARED_ITEM_EVENTS + encode_json(digest))
    return list(reply["events"]) if reply else []


def fetch_delegations(ti: Any) -> Mapping[str, str | None] | None:
    """Return the ``value`` of the delegations' Variable as the API server reads it, if it has the plugin."""
    reply: Mapping[str, str | None] | None = comms.pull_from_database(ti, Call.DELEGATIONS)
    return reply


def fetch_once_results(context: Mapping[str, Any], retries: int | None) -> list[Any]:
    """Return the results of ``once()`` that the audit log has since the last clear."""
    cleared_try_number = find_last_cleared_try(context["ti"], retries)
    if _is_first_start_since(context, cleared_try_number):
        return []
    return _fetch_list(context["ti"], f"{Call.ONCE_RESULTS}{cleared_try_number}")


def record_once_result(ti: Any, name: str, value: Any, types: Mapping[str, Any]) -> None:
    """Store a result of ``once()`` in the audit log. This also succeeds without the plugin."""
    # It is sent as text because Airflow also stores the XCom, and a database refuses some JSON values.
    comms.push_to_database(ti, XCom.ONCE, json.dumps({"name": name, "value": value, "types": types}))


def fetch_drafts(ti: Any, retries: int | None, round_number: int) -> StoredDrafts | None:
    """Return the stored drafts of a round, or ``None`` if the API server keeps no drafts."""
    argument = encode_json([find_last_cleared_try(ti, retries), round_number])
    reply: StoredDrafts | None = comms.pull_from_database(ti, Call.DRAFTS + argument)
    return reply


def record_draft(ti: Any, round_number: int, content: str) -> None:
    """Store a draft in the audit log. Without the plugin, this would leave it in an XCom."""
    comms.push_to_database(ti, XCom.DRAFT, {"round": round_number, "content": content})


def fetch_reassignments(ti: Any) -> list[Any]:
    """Return the task's reassignments as ``[from, to]`` pairs, oldest first."""
    return _fetch_list(ti, Call.REASSIGNMENTS)


def fetch_notification_threads(ti: Any) -> dict[str, str]:
    """Return the notification threads of the previous attempt."""
    return dict(_fetch_list(ti, Call.THREADS))


def fetch_earlier_result(ti: Any, work_ids: list[str]) -> bool | None:
    """Return whether this item was approved when these tasks began, or ``None`` if that is not known."""
    reply = comms.pull_from_database(ti, Call.EARLIER_RESULT + encode_json(work_ids))
    had_result: bool | None = reply["had_result"] if reply else None
    return had_result


def fetch_superseding_run(ti: Any, approval_key: str) -> dict[str, str | None] | None:
    """Return the ``run_id`` of a newer run with the same approval, or ``None`` without the plugin."""
    reply: dict[str, str | None] | None = comms.pull_from_database(
        ti, Call.SUPERSEDED_BY + encode_json(approval_key)
    )
    return reply


def resume_older_requests(ti: Any, approval_key: str) -> None:
    """Resume the same request in older runs, so that it finds out that it is superseded."""
    comms.pull_from_database(ti, Call.RESUME_OLDER + encode_json(approval_key))


def read_back_object(ti: Any, sha256: str, size: int, timeout: float) -> FileCheck:
    """Have the plugin read an object of this run."""
    reply: FileCheck | None = comms.pull_from_database(
        ti, Call.READ_BACK + encode_json([sha256, size, timeout])
    )
    return reply or {}


def check_file(ti: Any, sha256: str, size: int, timeout: float) -> FileCheck:
    """Have the plugin read a file of this request, wherever it is stored."""
    reply: FileCheck | None = comms.pull_from_database(
        ti, Call.CHECK_FILE + encode_json([sha256, size, timeout])
    )
    return reply or {}


def push_xcoms(ti: Any, values: Mapping[str, Any]) -> None:
    """Push several XComs, in one call if the plugin can store them."""
    if comms.has_start_variable(ti, XCom.BATCH) and not comms.has_custom_xcom_backend():
        batch = {key: comms.serialize_xcom(value) for key, value in values.items()}
        comms.push_to_database(ti, XCom.BATCH, batch)
        return
    for key, value in values.items():
        ti.xcom_push(key=key, value=value)


def add_run_note(ti: Any, text: str) -> None:
    """Append Markdown to the note of the Dag run."""
    comms.push_to_database(ti, XCom.RUN_NOTE, text)


def find_last_cleared_try(ti: Any, retries: int | None) -> int:
    """Return the last try number before a clear, assuming that ``retries`` has not changed since."""
    if ti.try_number <= 1:
        return 0
    if (try_number := fetch_mutated_cleared_try(ti)) is not None:
        return try_number
    max_tries = int(getattr(ti, "max_tries", 0) or 0)
    return max(max_tries - (retries or 0), 0)


def fetch_mutated_cleared_try(ti: Any) -> int | None:
    """Return the last try before a clear if a hook may have changed ``max_tries``, or else ``None``."""
    attempts = fetch_attempts(ti)
    return attempts["last_cleared_try"] if attempts else None


def _is_first_start_since(context: Mapping[str, Any], try_number: int) -> bool:
    return context["ti"].try_number <= try_number + 1 and not context.get("task_reschedule_count")


def _fetch_list(ti: Any, key: str) -> list[Any]:
    reply = comms.pull_from_database(ti, key)
    return reply if isinstance(reply, list) else []
