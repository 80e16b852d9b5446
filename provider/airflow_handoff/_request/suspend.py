"""Publish a request in Airflow's HITL row, and suspend its task."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, cast

from airflow.sdk.timezone import utcnow

from airflow_handoff.compat import comms
from airflow_handoff.compat.suspension import (
    get_timer_delay,
    suspend_task,
)
from airflow_handoff.hitl import transitions
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.question import RESUMES_KEY, Respondent
from airflow_handoff.hitl.question_parts import CHECKS_STARTS_KEY, get_default_values
from airflow_handoff.hitl.state import (
    RequestState,
)
from airflow_handoff.hitl.validation import Accepted, validate_defaults
from airflow_handoff.hitl.votes import describe_cast_votes

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context
    from airflow.triggers.base import BaseTrigger


class WrittenRow(NamedTuple):
    """What the API server has replied to the upsert of a HITL row.

    :param state: The state with the row's actual assignees. Airflow may keep those of an earlier round.
    :param resumed_by_server: Whether the server will resume the task when it is answered.
    :param checks_starts: Whether the server runs the start check.
    """

    state: RequestState
    resumed_by_server: bool
    checks_starts: bool


def write_row(context: Context, state: RequestState, params: Mapping[str, Any], log: Any) -> WrittenRow:
    """Write the HITL row, which opens the request.

    :param params: The form in Airflow's format.
    """
    question = state.question
    users = list_assignees_and_delegates(state) if question.assigned_users else ()
    log.info("Asking %s: %s", state.approval_key, question.subject)
    row = _upsert_row(
        ti_id=context["ti"].id,
        subject=question.subject,
        body=render_row_body(state),
        options=question.options,
        defaults=choose_row_defaults(state),
        multiple=question.multiple,
        params=params,
        assigned_users=[approver.model_dump() for approver in users],
    )
    subject = getattr(row, "subject", question.subject)
    options = list(getattr(row, "options", question.options))
    if (subject, options) != (question.subject, list(question.options)):
        log.warning(
            "Users will see the question of an earlier round (%r, options %s) because the API "
            "server has not loaded the airflow-provider-handoff plugin.",
            subject,
            options,
        )
    row_users = getattr(row, "assigned_users", None) or ()
    row_people = tuple(Respondent(id=user.id, name=user.name) for user in row_users)
    state = transitions.record_row_assignees(state, row_people)
    flags = getattr(row, "params", None) or {}
    return WrittenRow(state, RESUMES_KEY in flags, bool(flags.get(CHECKS_STARTS_KEY, {}).get("value")))


def _upsert_row(body: str | None, **row: Any) -> Any:
    """Write the row, truncating the body if MySQL rejects it. Handoff's pages read it from the state."""
    try:
        return comms.upsert_hitl_detail(body=body, **row)
    except Exception:  # The type differs between a worker and dag.test().
        from airflow_handoff._store.sql import MYSQL_MAX_BYTES

        if body is None or len(body.encode()) <= MYSQL_MAX_BYTES:
            raise
    notice = "**This text is truncated. Handoff's request page has all of it.**\n\n"
    truncated = (notice + body).encode()[:MYSQL_MAX_BYTES].decode(errors="ignore")
    return comms.upsert_hitl_detail(body=truncated, **row)


def _build_trigger(
    context: Context, state: RequestState, params: Mapping[str, Any], resumed_by_server: bool
) -> BaseTrigger:
    from airflow_handoff.triggers.hitl import HITLTrigger

    defaults = choose_row_defaults(state) or None
    if defaults and _has_secret_values(state):
        # Defaults need the form, and Airflow shows a trigger's arguments to every reader of the task.
        # So the trigger only reports the timeout, and the task applies the defaults.
        defaults = None
    return HITLTrigger(
        ti_id=context["ti"].id,
        options=list(state.question.options),
        params=dict(params) if defaults else None,
        defaults=defaults,
        multiple=state.question.multiple,
        timeout_datetime=state.wakes_at,
        resumed_by_server=resumed_by_server,
    )


def _has_secret_values(state: RequestState) -> bool:
    values = get_default_values(state.question.form)
    if not values:
        return False
    from airflow_handoff.compat.secrets import redact_in_task
    from airflow_handoff.hitl.masking import build_form_masker

    mask_values = build_form_masker(redact_in_task, state.question.form, state)
    return bool(mask_values(values) != values)


def list_secret_fields(state: RequestState) -> set[str]:
    """Return the corrected fields whose values the tally must not have."""
    if not any(vote.changed for vote in state.votes):
        return set()
    from airflow_handoff.compat.secrets import redact_in_task
    from airflow_handoff.hitl.masking import list_secret_corrections

    return list_secret_corrections(redact_in_task, state)


def render_row_body(state: RequestState) -> str | None:
    """Return text that stays true after the deciding vote, which does not write the row again."""
    body = state.question.body
    if state.result is not None or state.attachments:
        from airflow_handoff.hitl.presentation.result import render_full_body

        body = render_full_body(state)
    if state.asked_again:
        body = "\n\n".join(filter(None, (f"**Asked again. {state.asked_again}**", body)))
    # The plugin records the channel of each vote, and adds the current status to the Airflow UI.
    if state.policy is None or all(vote.channel for vote in state.votes):
        return body
    from airflow_handoff.hitl.presentation.text import escape_markdown

    votes = describe_cast_votes(state, list_secret_fields(state))
    note = f"Approvals required: {needed_approvals(state.policy)}. Earlier votes: {votes}."
    return "\n\n".join(filter(None, (body, f"**{escape_markdown(note)}**")))


def choose_row_defaults(state: RequestState) -> tuple[str, ...] | None:
    """Return the defaults that Airflow itself may apply on timeout."""
    # With several timers, Airflow cannot distinguish the deadline from the others.
    has_only_deadline = state.policy is None and state.undelivered is None
    if has_only_deadline and isinstance(validate_defaults(state), Accepted):
        return state.defaults
    return None


def suspend_until_event(
    context: Context,
    state: RequestState,
    params: Mapping[str, Any],
    extra_kwargs: Mapping[str, Any],
    *,
    reopened: bool,
    resumed_by_server: bool,
) -> NoReturn:
    """Suspend the task until an answer arrives or the next timer is due.

    :param reopened: Whether this process has written the HITL row.
    :param resumed_by_server: Whether the API server resumes the task when it is answered.
    """
    now = utcnow()
    # Like an answer, a timer must not resume the task before the resume delay has passed. After a timer,
    # wait longer, so that a delayed answer can be delivered before the next one.
    min_delay = get_timer_delay()
    if not reopened:
        min_delay *= 3
    state = transitions.schedule_next_timer(state, now, min_delay)
    suspend_task(
        cast("BaseOperator", context["task"]),
        trigger=lambda: _build_trigger(context, state, params, resumed_by_server),
        method_name="execute_complete",
        kwargs={**state.to_kwargs(), **extra_kwargs},
        timeout=None if state.wakes_at is None else state.wakes_at - now,
    )
