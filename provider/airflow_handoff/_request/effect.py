"""What an answer does to its task, and to the tasks after it."""

from __future__ import annotations

from typing import Any

from airflow_handoff.hitl.question import Answer, Question
from airflow_handoff.hitl.state import RequestState


class Effect:
    """Every answer lets the run continue. ``_kinds/`` has the other effects."""

    def check_question(self, question: Question) -> None:
        """Raise if an answer to this question could not take effect."""

    def determine_outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return the outcome of *answer*, and the name of the error with which it fails the task."""
        return "answered", None

    def apply(self, state: RequestState, answer: Answer, value: Any) -> None:
        """Act on the answer. An effect that raises must first push *value*, if other tasks may read it."""
