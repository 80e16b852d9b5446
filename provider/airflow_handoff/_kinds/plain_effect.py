"""The effect of a ``HITLOperator``, whose answer is for other tasks to read."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from airflow_handoff._checks import checks
from airflow_handoff._request.content import Effect
from airflow_handoff._request.errors import WiringError
from airflow_handoff.hitl.question import APPROVE, REJECT, Answer
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator


@dataclass
class PlainEffect(Effect):
    """Every answer lets the run continue, except a Reject that nothing would notice."""

    task: BaseOperator

    def _find_unwanted_task(self, state: RequestState, answer: Answer) -> str | None:
        if APPROVE in state.question.options and REJECT in answer.chosen_options:
            return checks.find_work_after_reject(self.task)
        return None

    def determine_outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return ``answered``."""
        return "answered", WiringError.__name__ if self._find_unwanted_task(state, answer) else None

    def apply(self, state: RequestState, answer: Answer, value: Any) -> None:
        """Fail the task if work would run against a Reject."""
        if name := self._find_unwanted_task(state, answer):
            raise WiringError(
                f"{self.task.task_id} was answered with Reject, but nothing reads that answer, so {name} "
                "would still run. Use ApprovalOperator, which skips it. If it should run, call "
                f'ignore_findings({self.task.task_id}, "ignored-answer").'
            )
