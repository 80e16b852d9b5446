"""Replays earlier answers when a function runs again after a human-in-the-loop request."""

from __future__ import annotations

from airflow_handoff_sdk.errors import SdkError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

#: The ``next_method`` of a task that is awaiting input.
ASK_METHOD = "handoff_sdk.ask_human"
_ANSWERS = "handoff_sdk_answers"
_SUBJECT = "handoff_sdk_subject"
_RESUME = "handoff_sdk_resume"


class Replay:
    """The answers that this try has received, and how many of them have been replayed."""

    def __init__(self, next_method: str | None, next_kwargs: Any) -> None:
        self.answers: list[dict[str, Any]] = []
        self.used = 0
        #: The name and arguments of the resume function that asked, if any.
        self.asking_function: tuple[str, dict[str, Any]] | None = None
        if next_method == ASK_METHOD and isinstance(next_kwargs, dict):
            self.answers = list(next_kwargs.get(_ANSWERS) or ())
            event = next_kwargs.get("event") or {}
            self.answers.append({"subject": next_kwargs.get(_SUBJECT), "event": event})
            if _RESUME in next_kwargs:
                self.asking_function = (next_kwargs[_RESUME]["name"], next_kwargs[_RESUME]["kwargs"])

    def next(self, subject: str) -> dict[str, Any] | None:
        """Return the event of the next answer, or ``None`` if the question is new."""
        if self.used >= len(self.answers):
            return None
        answer = self.answers[self.used]
        if answer["subject"] != subject:
            raise SdkError(
                f"question {self.used + 1} changed from {answer['subject']!r} to {subject!r}: a task "
                "must ask the same questions in the same order each time it runs"
            )
        self.used += 1
        return answer["event"]  # type: ignore[no-any-return]

    def build_resume_kwargs(
        self, subject: str, method: str | None, kwargs: dict[str, Any] | None
    ) -> dict[str, Any]:
        """Return the ``next_kwargs`` for a new question.

        :param method: the resume function that is running with ``kwargs``, if any.
        """
        state: dict[str, Any] = {_ANSWERS: self.answers, _SUBJECT: subject}
        if method is not None and method != ASK_METHOD:
            state[_RESUME] = {"name": method, "kwargs": kwargs or {}}
        return state
