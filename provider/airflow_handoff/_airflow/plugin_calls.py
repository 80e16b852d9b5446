"""Every call from a worker to the API server plugin.

Workers can reach only the execution API, so a call reads or pushes a reserved XCom key that the plugin
intercepts; see ``server/middleware/worker_calls.py``. Without the plugin, as under ``--apps execution``,
reads return nothing and pushes store an ordinary XCom.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypedDict

from airflow_handoff._schema.keys import Call, XCom
from airflow_handoff.compat import comms
from airflow_handoff.hitl.delivery.revocations import key_of
from airflow_handoff.hitl.delivery.token import encoded
from airflow_handoff.hitl.question import Respondent

#: The IDs are sent in an XCom key, which is part of a URL.
_MAX_IDS_PER_CALL = 50


class AttemptsInfo(TypedDict):
    """The attempts of a task instance since its last clear."""

    ids: list[str]
    #: Whether the audit log reaches back to the first of them.
    log_complete: bool
    #: The content digest of each early callback that they may use, by idempotency key. Old ones have none.
    callbacks: dict[str, str | None]


class RequesterInfo(TypedDict):
    """The accounts that may have triggered a Dag run."""

    users: list[dict[str, str]]
    #: Whether a user triggered the run whose account cannot be determined.
    unknown: bool
    #: The Dag run's ``triggering_user_name``, which Airflow 3.1.0 does not send to tasks.
    name: str | None


def attempts(ti: Any) -> AttemptsInfo | None:
    """Describe the task's attempts, or return ``None`` without the plugin."""
    reply: AttemptsInfo | None = comms.pull_plainly(ti, Call.ATTEMPTS)
    return reply


def checks_starts(ti: Any) -> bool:
    """Return whether the API server runs the start check."""
    return comms.pull_plainly(ti, Call.CHECKS_STARTS) is True


def has_delayed_answers(ti: Any) -> bool:
    """Return whether an answer holds a ticket for this attempt."""
    reply = comms.pull_plainly(ti, Call.DELAYED_ANSWERS)
    return isinstance(reply, dict) and bool(reply.get("tickets"))


def requester(ti: Any) -> RequesterInfo | None:
    """Identify the requester, or return ``None`` without the plugin."""
    reply: RequesterInfo | None = comms.pull_plainly(ti, Call.REQUESTER)
    return reply


def requester_contacts(ti: Any) -> list[dict[str, str]]:
    """Return the ``id``, ``name`` and ``mail`` of each possible requester, or nothing after an error."""
    try:
        return _list(ti, Call.REQUESTER_CONTACTS)
    except Exception:
        return []


def earlier(ti: Any, user: Respondent) -> list[str]:
    """Describe the run's earlier requests that *user* may read, or return nothing after an error."""
    try:
        return list(comms.pull_plainly(ti, Call.EARLIER + encoded(user.model_dump()))["lines"])
    except Exception:
        return []


def unavailable_users(ti: Any, users: Iterable[Respondent]) -> list[str]:
    """Return the IDs of the users who are deactivated or may not read this Dag's requests."""
    return _list(ti, key_of(users))


def email_addresses(ti: Any, users: Iterable[Respondent]) -> dict[str, str]:
    """Map the IDs of *users* to the email addresses of their FAB accounts."""
    ids = [user.id for user in users]
    addresses: dict[str, str] = {}
    for start in range(0, len(ids), _MAX_IDS_PER_CALL):
        batch = ids[start : start + _MAX_IDS_PER_CALL]
        addresses.update(_list(ti, Call.EMAIL_ADDRESSES + encoded(batch)))
    return addresses


def role_members(ti: Any, role: str) -> list[dict[str, str]]:
    """Return the ``id`` and ``name`` of each active user with a FAB role."""
    return _list(ti, Call.ROLE_MEMBERS + encoded(role))


def answers(context: Mapping[str, Any], retries: int | None) -> list[Any]:
    """Return the answers that were accepted since the last clear, oldest first."""
    return _since_clear(context, Call.ANSWERS, retries)


def once_results(context: Mapping[str, Any], retries: int | None) -> list[Any]:
    """Return the results of ``once()`` that the audit log has since the last clear."""
    return _since_clear(context, Call.ONCE_RESULTS, retries)


def record_once(ti: Any, name: str, value: Any) -> None:
    """Store a result of ``once()`` in the audit log. This also succeeds without the plugin."""
    comms.push_plainly(ti, XCom.ONCE, {"name": name, "value": value})


def reassignments(ti: Any) -> list[Any]:
    """Return the task's reassignments as ``[from, to]`` pairs, oldest first."""
    return _list(ti, Call.REASSIGNMENTS)


def threads(ti: Any) -> dict[str, str]:
    """Return the notification threads of the previous attempt."""
    return dict(_list(ti, Call.THREADS))


def superseded_by(ti: Any, approval_key: str) -> dict[str, str | None] | None:
    """Return the ``run_id`` of a newer run with the same approval, or ``None`` without the plugin."""
    reply: dict[str, str | None] | None = comms.pull_plainly(ti, Call.SUPERSEDED_BY + encoded(approval_key))
    return reply


def resume_older(ti: Any, approval_key: str) -> None:
    """Resume the same request in older runs, so that it finds out that it is superseded."""
    comms.pull_plainly(ti, Call.RESUME_OLDER + encoded(approval_key))


def add_run_note(ti: Any, text: str) -> None:
    """Append Markdown to the note of the Dag run."""
    comms.push_plainly(ti, XCom.RUN_NOTE, text)


def last_cleared_try(ti: Any, retries: int | None) -> int:
    """Return the last try number before a clear, assuming that ``retries`` has not changed since."""
    max_tries = int(getattr(ti, "max_tries", 0) or 0)
    return max(max_tries - (retries or 0), 0)


def _since_clear(context: Mapping[str, Any], prefix: str, retries: int | None) -> list[Any]:
    ti = context["ti"]
    cleared_try_number = last_cleared_try(ti, retries)
    if ti.try_number <= cleared_try_number + 1 and not context.get("task_reschedule_count"):
        return []
    return _list(ti, f"{prefix}{cleared_try_number}")


def _list(ti: Any, key: str) -> list[Any]:
    reply = comms.pull_plainly(ti, key)
    return reply if isinstance(reply, list) else []
