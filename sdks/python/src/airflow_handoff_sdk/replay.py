"""Replays earlier answers when a function runs again after a human-in-the-loop request."""

from __future__ import annotations

import logging
import threading

from airflow_handoff_sdk.errors import SdkError
from airflow_handoff_sdk.outcomes import Fail, Suspend

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Sequence

#: The ``next_method`` of a task that is awaiting input.
ASK_METHOD = "handoff_sdk.ask_human"
_ANSWERS = "handoff_sdk_answers"
_SUBJECT = "handoff_sdk_subject"
_CONTENT = "handoff_sdk_content"
_RESUME = "handoff_sdk_resume"
_REMEDY = "Read data that can change only once, and keep it in the task state store (ctx.state)."
_ORDER_REMEDY = "If concurrent calls can change their order, ask before you start them."


def describe_content(subject: str, body: str | None, options: Sequence[str]) -> dict[str, Any]:
    """Return the record of what a question shows. Every SDK computes the same digest."""
    import hashlib  # Most tasks ask nothing.

    digest = hashlib.sha256()
    for part in (subject, body or "", *options):
        encoded = str(part).encode("utf-8", "replace")
        digest.update(b"%d:%s" % (len(encoded), encoded))
    return {"digest": f"v1:{digest.hexdigest()}", "options": list(options)}


def _is_strict(answer: dict[str, Any]) -> bool:
    return bool((answer.get("content") or {}).get("strict"))


class Replay:
    """The answers that this try has received, and how many of them have been replayed."""

    def __init__(self, next_method: str | None, next_kwargs: Any) -> None:
        self.answers: list[dict[str, Any]] = []
        self.used = 0
        #: The digest that each replayed question has had in this process.
        self.shown_digests: list[str] = []
        #: Set if a changed question must fail the task, even if the function continues.
        self.failure: Fail | None = None
        #: Set once a question is open. A second one would replace it, and pass its answer to the first.
        self.suspension: Suspend | None = None
        #: Makes threads ask in turn.
        self.lock = threading.RLock()
        #: The name and arguments of the resume function that asked, if any.
        self.asking_function: tuple[str, dict[str, Any]] | None = None
        if next_method == ASK_METHOD and isinstance(next_kwargs, dict):
            self.answers = list(next_kwargs.get(_ANSWERS) or ())
            event = next_kwargs.get("event") or {}
            content = next_kwargs.get(_CONTENT)  # Earlier releases did not record it.
            self.answers.append({"subject": next_kwargs.get(_SUBJECT), "content": content, "event": event})
            if _RESUME in next_kwargs:
                self.asking_function = (next_kwargs[_RESUME]["name"], next_kwargs[_RESUME]["kwargs"])

    def check_complete(self) -> None:
        """Fail a function that has returned although a question has failed, is open or was not repeated."""
        if self.failure is not None:
            raise self.failure
        if self.suspension is not None:
            raise Fail(
                "The function returned while its question was open. Let the exception of ask_human() "
                "reach the task: do not catch BaseException, and call result() on the future of a thread."
            )
        self.check_unread_answers(may_fail=True)

    def check_unread_answers(self, *, may_fail: bool) -> None:
        """Report the answers that the function has not asked for again. A strict one may fail the task."""
        for position, answer in enumerate(self.answers[self.used :], start=self.used + 1):
            options = ", ".join(map(str, answer["event"].get("chosen_options") or ()))
            text = (
                f"Question {position} ({answer['subject']!r}) is no longer asked, so its answer [{options}] "
                f"was not read. {_REMEDY} {_ORDER_REMEDY}"
            )
            if may_fail and _is_strict(answer):
                raise Fail(text)
            logging.getLogger("airflow_handoff_sdk").warning("%s", text)

    def next(self, subject: str, content: dict[str, Any], strict: bool | None) -> dict[str, Any] | None:
        """Return the event of the next answer, or ``None`` if the question is new."""
        if self.failure is not None:
            raise self.failure
        if self.suspension is not None:
            raise self.suspension
        if self.used >= len(self.answers):
            return None
        answer = self.answers[self.used]
        if answer["subject"] != subject:
            self._fail_for_strict_answer()
            raise SdkError(
                f"question {self.used + 1} changed from {answer['subject']!r} to {subject!r}: a task "
                f"must ask the same questions in the same order each time it runs. {_ORDER_REMEDY} {_REMEDY}"
            )
        self.used += 1
        self.shown_digests.append(content["digest"])
        self._check_content(answer, content, strict)
        return answer["event"]  # type: ignore[no-any-return]

    def _fail_for_strict_answer(self) -> None:
        """Fail without retries if a strict answer is unread, because a retry would not know it."""
        if not any(map(_is_strict, self.answers[self.used :])):
            return
        try:
            self.check_unread_answers(may_fail=True)
        except Fail as failure:
            self.failure = failure
            raise

    def _check_content(self, answer: dict[str, Any], content: dict[str, Any], strict: bool | None) -> None:
        recorded = answer.get("content")
        if recorded is None or recorded["digest"] == content["digest"]:
            return
        heading = f"Question {self.used} ({answer['subject']!r}) changed after it was asked"
        for position, other in enumerate(self.answers, start=1):
            has_same_content = (other.get("content") or {}).get("digest") == content["digest"]
            if has_same_content and not (strict is False and self._are_twins(self.used, position)):
                self.failure = Fail(
                    f"{heading}: it now equals question {position}, which would get the wrong answer. "
                    f"{_REMEDY}"
                )
                raise self.failure
        change = "its body differs" if recorded["options"] == content["options"] else "its options differ"
        if strict:
            self.failure = Fail(f"{heading}: {change}. {_REMEDY}")
            raise self.failure
        if strict is None and not answer.get("reported"):
            answer["reported"] = True
            logging.getLogger("airflow_handoff_sdk").warning(
                "%s: %s. Its answer still applies. %s Set strict=True to fail instead, or strict=False if "
                "the change is harmless.",
                heading,
                change,
                _REMEDY,
            )

    def _are_twins(self, first: int, second: int) -> bool:
        """Return whether two questions showed the same when the later one was asked, as in a loop."""
        later_content = self.answers[max(first, second) - 1].get("content") or {}
        return min(first, second) in later_content.get("twins", ())

    def build_resume_kwargs(
        self, subject: str, content: dict[str, Any], method: str | None, kwargs: dict[str, Any] | None
    ) -> dict[str, Any]:
        """Return the ``next_kwargs`` for a new question.

        :param method: the resume function that is running with ``kwargs``, if any.
        """
        shown = enumerate(self.shown_digests, start=1)
        twins = [position for position, digest in shown if digest == content["digest"]]
        if twins:
            content = {**content, "twins": twins}
        state: dict[str, Any] = {_ANSWERS: self.answers, _SUBJECT: subject, _CONTENT: content}
        if method is not None and method != ASK_METHOD:
            state[_RESUME] = {"name": method, "kwargs": kwargs or {}}
        return state
