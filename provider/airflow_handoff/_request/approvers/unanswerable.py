"""Show the requester why a request could not be opened, because they may not see the task's log."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from airflow_handoff._schema.keys import XCom
from airflow_handoff.compat import comms
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import APPROVE, REJECT

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)


class TooManyExcluded(InvalidQuestion):
    """Raised if a policy cannot be satisfied only because of the users that it excludes in this run."""

    def __init__(self, problems: Sequence[str], rules: Rules) -> None:
        message = " ".join(problems)
        reasons = dict.fromkeys(
            exclusion.reason for exclusion in rules.excluded if exclusion.reason not in message
        )
        remedy = "Add an assignee to the Dag and clear the task, or repeat the run with other users."
        super().__init__(" ".join((message, *reasons, remedy)))
        self.assignees = rules.first


def store_unanswerable_request(ti: RuntimeTaskInstanceProtocol, subject: str, error: TooManyExcluded) -> None:
    """Store the reason, and a HITL row with only the subject, through which lists find the task."""
    try:
        comms.push_to_database(ti, XCom.NOT_OPENED, str(error))
        comms.upsert_hitl_detail(
            ti_id=ti.id,
            subject=subject,
            body=None,
            options=(APPROVE, REJECT),
            defaults=None,
            multiple=False,
            params={},
            assigned_users=[user.model_dump() for user in error.assignees],
        )
    except Exception as failure:
        log.warning("Could not record why the request cannot be opened: %s", failure)
