"""Notice a decision that would move the items under work that has already begun."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request.downstream.expansion import build_index_matcher
from airflow_handoff._request.errors import DecisionChanged

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context


def find_changed_decision(
    task: BaseOperator, context: Context, *, is_approved: bool
) -> DecisionChanged | None:
    """Return the error for a cleared item whose decision is not the one with which its work was expanded.

    That work has an instance for each approved item. One more or less would shift the items after it.
    """
    matcher = build_index_matcher(task)
    work_ids = sorted(matcher.find_absent_tasks(matcher.downstream, has_result=not matcher.withholds))
    if not work_ids:
        return None
    was_approved = plugin_calls.fetch_earlier_result(context["ti"], work_ids)
    if was_approved in (None, is_approved):
        return None
    return DecisionChanged(task.task_id, work_ids, was_approved=not is_approved)
