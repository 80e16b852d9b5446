"""The arguments of a request, copied from its operator once per task process."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from airflow.sdk import timezone

from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.policy import UnresolvedPolicy
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.question import FormField
from airflow_handoff.hitl.state import RequestKind


@dataclass(frozen=True, kw_only=True)
class RequestArguments:
    """The rendered arguments of a HITL operator. The operator's own attributes show the current question.

    :param policy: ``None`` if the first answer decides.
    :param distinct_from: The IDs of those tasks, each with whether only the same map index counts.
    :param routing: The arguments that say what an answer does to the downstream tasks.
    :param enforced_names: The arguments that a cluster policy has set with ``set_argument``.
    :param min_approvals: A lower limit for ``required_approvals``.
    :param empty_restrictions: The restrictions that the run has left without a value. Nobody is then asked.
    :param read_result: Returns the result of ``@task.approval``, for ``approve_if``.
    """

    task_id: str
    kind: RequestKind
    approval_key: Any
    subject: Any
    body: Any
    options: Any
    defaults: Any
    multiple: bool
    form: Mapping[str, FormField]
    assigned_users: Any
    response_timeout: Any
    policy: UnresolvedPolicy | None
    distinct_from: Mapping[str, bool]
    comment_mode: str | None
    fail_on_reject: bool
    notifiers: tuple[Notifier, ...]
    signed_links: bool
    note_on_run: bool
    retries: int | None
    do_xcom_push: bool
    routing: Mapping[str, Any]
    attachments: Any = None
    enforced_names: tuple[str, ...] = ()
    min_approvals: int | None = None
    empty_restrictions: frozenset[str] = frozenset()
    read_result: Callable[[], Any] | None = None

    @property
    def effective_policy(self) -> UnresolvedPolicy:
        """The policy, or an empty one."""
        return self.policy or UnresolvedPolicy(fields={}, callables={})

    @property
    def are_standard(self) -> bool:
        """Whether an operator of the standard provider could have these arguments."""
        own_arguments = (self.policy, self.approval_key, self.attachments, self.comment_mode)
        return self.kind != "callback" and not any((*own_arguments, self.signed_links, self.note_on_run))

    def compute_deadline(self, start: datetime | None = None) -> datetime | None:
        """Return the deadline for an answer.

        :param start: The start of the wait. Defaults to now.
        """
        if (length := arguments.parse_relative_timeout(self.response_timeout)) is None:
            return arguments.parse_due_date(self.response_timeout)
        start = start or timezone.utcnow()
        hours = self.effective_policy.business_hours
        return hours.add(start, length) if hours else start + length
