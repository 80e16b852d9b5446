"""The task's side of ``supersede=True``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.compat.errors import AirflowSkipException
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl.question import APPROVED
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow_handoff._request.runner import RequestRunner


def skip_if_superseded(run: RequestRunner, state: RequestState) -> None:
    """Skip the task if a newer run was approved. This runs at every start and resume, so no race is lost."""
    if not run.task.policy.get("supersede"):
        return
    found = plugin_calls.superseded_by(run.context["ti"], state.approval_key)
    if found is None:
        raise EnvironmentUnfit(
            "supersede=True requires the Handoff plugin on the API server that workers call."
        )
    if found["run_id"] is not None:
        run.end(state, "superseded", None)
        raise AirflowSkipException(f"Request {state.approval_key!r} was superseded by run {found['run_id']}.")


def cancel_older(run: RequestRunner, state: RequestState, outcome: str) -> None:
    """After an approval, have the pending requests of older runs cancel themselves."""
    if not run.task.policy.get("supersede") or outcome not in APPROVED:
        return
    try:
        plugin_calls.resume_older(run.context["ti"], state.approval_key)
    except Exception as error:
        run.log.warning("Older requests will be cancelled only when they next resume: %s", error)
