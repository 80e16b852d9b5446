"""Revoke the signed links that were sent to a user."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, variables
from airflow_handoff.hitl.delivery import revocations
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import to_respondent
from airflow_handoff.server.services.users.permissions import require_self_or_variable_editor

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def revoke_links(user: BaseUser, approver: str) -> tuple[datetime, int]:
    """Revoke all existing links of *approver*, given by ID or name.

    :returns: The revocation time, and the number of pending requests with signed links assigned to the user.
    """
    caller = to_respondent(user)
    now = datetime.now(UTC)
    require_self_or_variable_editor(user, approver, revocations.VARIABLE, f"revoke the links of {approver}")
    entry = audit_log.build_entry(
        entries.LinksRevoked(person=approver, ended=now), about=None, owner=caller.name
    )
    variables.update_variable(
        revocations.VARIABLE,
        lambda variable_value: revocations.add_revocation(variable_value, approver, now),
        entry,
    )
    states = (
        StoredRequest.from_record_ignoring_errors(record).state
        for record in answers.iter_pending_requests([approver])
    )
    return now, sum(state.signed_links for state in states if state)
