"""The round of a pending request, and who can answer it after each escalation step."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

from airflow_handoff.hitl.approvers import compute_escalation_level, join_with_and
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import can_only_reject
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames


def iter_details(request: StoredRequest, names: DisplayNames, formats: Formats) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of each detail."""
    state = request.state
    now = datetime.now(UTC)
    if state is None or state.policy is None:
        return
    if sentences := list(_describe_escalation(state, now, names, formats)):
        yield "Escalation", " ".join(sentences)
    if state.round > 1:
        yield (
            "Round",
            f"{state.round} of {state.policy.max_rounds}" if state.kind == "approval" else str(state.round),
        )


def _describe_escalation(
    state: RequestState, now: datetime, names: DisplayNames, formats: Formats
) -> Iterator[str]:
    rules = state.policy
    if rules is None or state.asked_at is None:
        return
    level = compute_escalation_level(state, now)
    for step in rules.levels[level:]:
        due_at = rules.due(state.asked_at, step.after)
        time = format_datetime(due_at.replace(second=0, microsecond=0), formats)
        users = [names[user.name] for user in rules.able(step.people)]
        if users and step.exclusive:
            yield f"From {time}, only {join_with_and(users)} can answer."
        elif users and any(can_only_reject(rules, user) for user in step.people):
            yield f"From {time}, {join_with_and(users)} can also answer, but only the groups can approve."
        elif users and rules.first:
            yield f"From {time}, {join_with_and(users)} can also answer."
        else:
            yield f"It is escalated on {time}."
