"""A policy as a Dag author writes it. Every Dag file with a HITL task loads this, so it has no models."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, get_args

from airflow_handoff.hitl import annotations as types

if TYPE_CHECKING:
    from airflow_handoff.hitl.business_hours import BusinessHours
BRANCH = "branch:"
CONTINUE = "continue"
OnTimeout = Literal["fail", "skip", "reject", "default", "auto_approve"]
CommentMode = Literal["optional", "required", "required_on_reject"]
ON_TIMEOUT: tuple[str, ...] = get_args(OnTimeout)
COMMENT_MODES: tuple[str, ...] = get_args(CommentMode)


class _StableRepr:
    """Gives a dataclass the same ``repr`` in every process.

    Airflow serializes it as text, and stores a new Dag version whenever that text changes.
    """

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={_format_stably(value)}" for name, value in vars(self).items())
        return f"{type(self).__name__}({fields})"


def _format_stably(value: object) -> str:
    """Format a value without memory addresses, and with sets in order."""
    if isinstance(value, set | frozenset):
        return f"{{{', '.join(sorted(map(_format_stably, value)))}}}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_format_stably, value))}]"
    if isinstance(value, dict):
        return f"{{{', '.join(f'{key!r}: {_format_stably(item)}' for key, item in value.items())}}}"
    return re.sub(r" at 0x[0-9a-fA-F]+", "", repr(value))


@dataclass(frozen=True, kw_only=True, repr=False)
class EscalationStep(_StableRepr):
    """Escalates a request that is still pending after a given time.

    :param after: The time since the request was created. (templated)
    :param users: Additional users who may answer from then on, in the format of ``assigned_users``.
        (templated)
    :param notifiers: The notifiers for this step. Defaults to the request's notifiers.
    :param exclusive: If true, the previous assignees can no longer answer.
    """

    after: types.Duration
    users: types.Users | None = None
    notifiers: types.Notifiers | None = None
    exclusive: bool = False


@dataclass(frozen=True, kw_only=True, repr=False)
class Group(_StableRepr):
    """A group of users with its own quorum.

    :param name: The name shown on pages and in notifications.
    :param users: The members, in the format of ``assigned_users``. (templated)
    :param required: The number of members who must approve. (templated)
    """

    name: str
    users: types.Users
    required: types.Count = 1


@dataclass(frozen=True, kw_only=True, repr=False)
class ApprovalPolicy(_StableRepr):
    """A reusable approval policy. Each field can also be passed directly to the operator.

    :param required_approvals: The number of distinct users who must approve, or ``"all"`` for all initial
        assignees. With groups, at least the sum of the group quorums is required.
    :param required_rejections: The number of users who must reject. With 1, every approver has a veto.
    :param groups: Groups with their own quorums. Each user counts toward one group only.
    :param allow_self_approval: Whether the user who triggered the Dag run may answer.
    :param allow_delegation: Whether a delegate may answer, and the request may be reassigned.
    :param distinct_from: IDs of tasks whose respondents may not answer this request.
    :param resolver: Resolves groups, roles and email addresses to users. A callable ``(kind, name) ->
        users``, its import path, a mapping ``{"group:finance": [...]}``, or ``"variable:NAME"`` to read such
        a mapping from a Variable.
    :param approve_if: A template, a value or a callable that takes the context. If true, the task is approved
        without creating a request. For ``@task.approval``, a callable can also take ``(result)`` or
        ``(context, result)``.
    :param remind_after: The delay before the first reminder.
    :param remind_every: The interval between further reminders.
    :param escalation: The escalation steps.
    :param business_hours: A ``BusinessHours`` calendar. Reminders, escalations and ``response_timeout`` then
        count only working time.
    :param supersede: Whether an approval cancels the same request in older Dag runs, and skips their tasks.
    :param on_timeout: The action on timeout: ``"fail"``, ``"skip"``, ``"reject"``, ``"default"`` or
        ``"auto_approve"``. By default, the task chooses its ``defaults``, and fails if it has none.
    :param on_reject: The action on rejection: ``"skip"``, ``"fail"``, ``"branch:<task_id>"``, or
        ``"continue"`` to skip nothing, which ``@task.approval`` does not support.
    :param revise: A callable ``(context, comment) -> Question``. If set, a rejection starts a new round with
        the revised question. If it requires a third argument, it also gets the ``Review``.
    :param max_rounds: The maximum number of rounds, including the first.
    :param comment: Whether a comment is ``"optional"``, ``"required"`` or ``"required_on_reject"``.
    :param reminder_notifiers: Notifiers for reminders. Defaults to the request's notifiers.
    :param answered_notifiers: Notifiers called when the request is decided.
    :param escalated_notifiers: Notifiers called on escalation, in addition to the step's notifiers.
    :param timeout_notifiers: Notifiers called when the request times out.
    :param cancelled_notifiers: Notifiers called when an open request is withdrawn, superseded or cleared, or
        a retry changes its question.
    :param event_notifiers: Notifiers for the question and for every event above, in addition to the others.
    """

    required_approvals: types.Count | None = None
    required_rejections: types.Count | None = None
    groups: Group | Sequence[Group] | Mapping[str, types.Count] | None = None
    allow_self_approval: bool | None = None
    allow_delegation: bool | None = None
    distinct_from: types.Texts | None = None
    resolver: types.UserResolver | None = None
    approve_if: types.Condition | None = None
    remind_after: types.Duration | None = None
    remind_every: types.Duration | None = None
    escalation: EscalationStep | Sequence[EscalationStep] | None = None
    business_hours: BusinessHours | None = None
    supersede: bool | None = None
    on_timeout: OnTimeout | None = None
    on_reject: str | None = None
    revise: types.Revise | None = None
    max_rounds: types.Count | None = None
    comment: bool | CommentMode | None = None
    reminder_notifiers: types.Notifiers | None = None
    answered_notifiers: types.Notifiers | None = None
    escalated_notifiers: types.Notifiers | None = None
    timeout_notifiers: types.Notifiers | None = None
    cancelled_notifiers: types.Notifiers | None = None
    event_notifiers: types.Notifiers | None = None

    def written(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""
        fields = {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}
        return {name: value for name, value in fields.items() if value is not None}


FIELDS: tuple[str, ...] = tuple(field.name for field in dataclasses.fields(ApprovalPolicy))
#: The arguments that say who may answer. Without a user, anyone may.
USER_LISTS = ("assigned_users", "escalate_to")
#: In one of these, it lets any user answer.
ANYONE = "*"
#: The templated arguments whose absence would let more users answer, or more tasks run.
RESTRICTIONS = ("assigned_users", "distinct_from", "escalate_to", "ignore_downstream_trigger_rules")
#: Fields that apply only to approvals, because other requests have no votes to count.
APPROVAL_ONLY = frozenset(
    {"required_approvals", "required_rejections", "groups", "on_reject", "revise", "max_rounds", "supersede"}
)
