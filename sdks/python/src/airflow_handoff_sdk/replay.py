"""Replays earlier answers when a function runs again after a human-in-the-loop request."""

from __future__ import annotations

import logging
import threading

from airflow_handoff_sdk.outcomes import Fail, Suspend

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, NoReturn, Sequence

#: The ``next_method`` of a task that is awaiting input.
ASK_METHOD = "handoff_sdk.ask_human"
_ANSWERS = "handoff_sdk_answers"
_SUBJECT = "handoff_sdk_subject"
_CONTENT = "handoff_sdk_content"
_RESUME = "handoff_sdk_resume"
_REMEDY = "Read data that can change only once, and keep it in the task state store (ctx.state)."
_ORDER_REMEDY = "If concurrent calls can change their order, ask before you start them."
_CLEAR_WARNING = "Clearing the task asks every question again, and repeats the steps between them."
_NOTICE = "**Asked again. The question changed after the last answer, so that answer does not apply.**"
_TIMEOUT_NOTICE = "**Asked again. The question changed before it timed out.**"


def describe_content(
    subject: str, body: str | None, options: Sequence[str], fields: dict[str, Any]
) -> dict[str, Any]:
    """Return the record of what a question shows. Every SDK computes the same ``digest``.

    :param fields: its form, in JSON types.
    """
    import hashlib  # Most tasks ask nothing.
    import json

    digest = hashlib.sha256()
    for part in (subject, body or "", *options):
        encoded = str(part).encode("utf-8", "replace")
        digest.update(b"%d:%s" % (len(encoded), encoded))
    values_text = json.dumps(fields, sort_keys=True, default=str)
    return {
        "digest": f"v1:{digest.hexdigest()}",
        "options": list(options),
        "fields": sorted(fields),
        "values": hashlib.sha256(values_text.encode()).hexdigest(),
    }


def _get_content(answer: dict[str, Any]) -> dict[str, Any]:
    """Return what an answered question has shown. Earlier releases recorded only a part of it, or nothing."""
    return answer.get("content") or {}


def _has_one_option(answer: dict[str, Any]) -> bool:
    return len(_get_content(answer).get("options", ())) == 1


def _drop_digits(subject: str) -> str:
    return "".join(char for char in subject if char not in "0123456789")


def _is_from_user(answer: dict[str, Any]) -> bool:
    return not (answer["event"].get("error") or answer["event"].get("timedout"))


def _agrees(answer: dict[str, Any], content: dict[str, Any], *keys: str) -> bool:
    """Return whether these parts of a question are as recorded, as far as they are recorded."""
    return all(_get_content(answer).get(key, content[key]) == content[key] for key in keys)


def _describe_change(answer: dict[str, Any], subject: str, content: dict[str, Any]) -> str | None:
    if answer["subject"] != subject:
        return f"its subject is now {subject!r}"
    if not _agrees(answer, content, "options"):
        return "its options differ"
    if not _agrees(answer, content, "digest"):
        return "its body differs"
    return None if _agrees(answer, content, "values") else "its form or its initial values differ"


def _has_lost_assignment(answer: dict[str, Any], content: dict[str, Any]) -> bool:
    """Return whether the assignees have changed, so that the user who has answered may not be one."""
    now = set(content["assignees"])
    before = set(_get_content(answer).get("assignees") or ())
    if not now or not _is_from_user(answer) or "values" not in _get_content(answer):
        return False
    user_id = (answer["event"].get("responded_by_user") or {}).get("id")
    return user_id not in now and not (before and before <= now)  # A delegate is not listed.


def _log_warning(text: str) -> None:
    logging.getLogger("airflow_handoff_sdk").warning("%s", text)


class Discarded:
    """The answer that a changed question has lost.

    :param is_from_user: whether a user gave it, as opposed to a timeout.
    """

    def __init__(self, *, is_from_user: bool) -> None:
        self.is_from_user = is_from_user

    def add_notice(self, body: str | None) -> str:
        """Return a body that says why the question is asked again."""
        notice = _NOTICE if self.is_from_user else _TIMEOUT_NOTICE
        return f"{notice}\n\n{body}" if body else notice


class Replay:
    """The answers that this try has received, and how many of them have been replayed."""

    def __init__(self, next_method: str | None, next_kwargs: Any) -> None:
        self.answers: list[dict[str, Any]] = []
        self.used = 0
        #: What each replayed question has shown in this process, by position.
        self.shown: dict[int, tuple[str, str]] = {}
        #: Set if a changed question or a mistake must fail the task, even if the function continues.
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
        for index in self._list_unread():
            answer = self.answers[index]
            if _has_one_option(answer):
                continue
            if may_fail and _get_content(answer).get("strict"):
                self.fail(self._describe_unread_answer(index))
            _log_warning(self._describe_unread_answer(index))

    def fail(self, reason: str) -> NoReturn:
        """Fail the task without retries, even if the function catches the error."""
        self.failure = Fail(reason)
        raise self.failure

    def _list_unread(self) -> list[int]:
        indexes = range(self.used, len(self.answers))
        return [index for index in indexes if not self.answers[index].get("dropped")]

    def _describe_unread_answer(self, index: int) -> str:
        answer = self.answers[index]
        options = ", ".join(map(str, answer["event"].get("chosen_options") or ()))
        return (
            f"Question {index + 1} ({answer['subject']!r}) is no longer asked, so its answer [{options}] "
            f"was not read. {_REMEDY} {_ORDER_REMEDY}"
        )

    def next(self, subject: str, content: dict[str, Any]) -> dict[str, Any] | Discarded | None:
        """Return the event of the next answer, or ``None`` if the question is new.

        If the question just answered has changed, discard that answer and mark *content* as asked again.
        """
        if self.failure is not None:
            raise self.failure
        if self.suspension is not None:
            raise self.suspension
        index = self._find_answer(subject, content)
        for answer in self.answers[self.used : index]:
            answer["dropped"] = True
        self.used = index
        if index == len(self.answers):
            return None
        change = self._find_refused_change(index, subject, content)
        if change is not None:
            return self._discard_answer(index, subject, content, change)
        self.used += 1
        self.shown[self.used] = (content["digest"], content["values"])
        return self.answers[index]["event"]  # type: ignore[no-any-return]

    def _find_answer(self, subject: str, content: dict[str, Any]) -> int:
        """Return the index of a question's answer. Those before it are no longer asked."""
        candidates = []
        fallback = len(self.answers)
        for index in self._list_unread():
            candidates.append(index)
            if not _has_one_option(self.answers[index]):
                fallback = index
                break
        same_subject = [index for index in candidates if self.answers[index]["subject"] == subject]
        applicable = [
            index for index in same_subject if not self._find_refused_change(index, subject, content)
        ]
        reworded = [index for index in candidates if self._may_be_changed_latest(index, subject, content)]
        return [*applicable, *same_subject, *reworded, fallback][0]

    def _may_be_changed_latest(self, index: int, subject: str, content: dict[str, Any]) -> bool:
        """Return whether a question can be a new version of the one just answered, which has this index."""
        answer = self.answers[index]
        # Steps such as "Fix the file" and "Upload the rates" all have the same option. And if another
        # question replaced one that was not approved, its approval would overrule that answer.
        may_be_reworded = answer["event"].get("chosen_options") == ["Approve"] and not _has_one_option(answer)
        if not may_be_reworded and _drop_digits(answer["subject"]) != _drop_digits(subject):
            return False
        is_similar = answer["subject"] == subject or _agrees(answer, content, "options", "fields")
        return is_similar and index == len(self.answers) - 1

    def _find_refused_change(self, index: int, subject: str, content: dict[str, Any]) -> str | None:
        """Describe the change because of which an answer must not apply to a question."""
        answer = self.answers[index]
        change = _describe_change(answer, subject, content)
        if change is None:
            return (
                "it has other assignees"
                if content["strict"] and _has_lost_assignment(answer, content)
                else None
            )
        for position, other in enumerate(self.answers, start=1):
            is_equal = _get_content(other) and not _describe_change(other, subject, content)
            if is_equal and (content["strict"] or not self._are_twins(index + 1, position)):
                return f"it now equals question {position}, which would get the wrong answer"
        return change if content["strict"] or answer["subject"] != subject else None

    def _discard_answer(self, index: int, subject: str, content: dict[str, Any], change: str) -> Discarded:
        """Discard the answer to a changed question, or fail if it cannot be asked again."""
        answer = self.answers[index]
        heading = f"Question {index + 1} ({answer['subject']!r}) changed after it was asked: {change}."
        remedy = f"{_REMEDY} Pass strict=False if only a count or a time changes. {_ORDER_REMEDY}"
        if not self._may_be_changed_latest(index, subject, content):
            self.fail(f"{heading} {remedy} {_CLEAR_WARNING}")
        if _get_content(answer).get("asked_again"):
            self.fail(f"{heading} It has already been asked again. {remedy} {_CLEAR_WARNING}")
        content["asked_again"] = True
        _log_warning(f"{heading} Asking it again. {remedy}")
        self.answers.pop()
        return Discarded(is_from_user=_is_from_user(answer))

    def _are_twins(self, first: int, second: int) -> bool:
        """Return whether two questions showed the same when the later one was asked, as in a loop."""
        later_content = _get_content(self.answers[max(first, second) - 1])
        return min(first, second) in later_content.get("twins", ())

    def build_resume_kwargs(
        self, subject: str, content: dict[str, Any], method: str | None, kwargs: dict[str, Any] | None
    ) -> dict[str, Any]:
        """Return the ``next_kwargs`` for a new question.

        :param method: the resume function that is running with ``kwargs``, if any.
        """
        digests = (content["digest"], content["values"])
        twins = [position for position, shown in self.shown.items() if shown == digests]
        if twins:
            content = {**content, "twins": twins}
        state: dict[str, Any] = {_ANSWERS: self.answers, _SUBJECT: subject, _CONTENT: content}
        if method is not None and method != ASK_METHOD:
            state[_RESUME] = {"name": method, "kwargs": kwargs or {}}
        return state
