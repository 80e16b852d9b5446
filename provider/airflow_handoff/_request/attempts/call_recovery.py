"""Give the ``ask()`` calls of a function the answers and timeouts of its earlier attempts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from airflow_handoff._request import recording
from airflow_handoff._request.attempts import recovery
from airflow_handoff._request.content import Content
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff.hitl.past_events import PastEvent, parse_past_event
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.recovery import Call, assess_past_events, select_replies
from airflow_handoff.hitl.replay import QuestionRecord
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Accepted, validate_answer


class UnusedReplies:
    """The answers and timeouts of earlier attempts that no call has used yet."""

    def __init__(self, content: Content, replies: Iterable[PastEvent]) -> None:
        self._content = content
        self._session = content.session
        self._replies = list(replies)

    @classmethod
    def load(cls, content: Content, records: Sequence[Mapping[str, Any]]) -> UnusedReplies:
        """Read what :meth:`serialize` returned. Format version 1 stored answers without their digests."""
        replies = [parse_past_event(record) for record in records]
        if all(reply.identifies_question for reply in replies):
            return cls(content, replies)
        logged_answers = [event.answer for event in content.session.fetch_past_events() if event.is_countable]
        return cls(content, (reply.restore_digest(logged_answers) for reply in replies))

    def serialize(self) -> list[dict[str, Any]]:
        """Return the replies for the resume kwargs."""
        return [reply.serialize() for reply in self._replies]

    def take_ending(self, state: RequestState, call: Call) -> QuestionRecord | None:
        """Use up the replies to a call, and return its answer or timeout if that still applies.

        :raises EqualCallsMoved: If it could get the reply to another call.
        """
        replies = select_replies(self._replies, state, call)
        if not replies:
            self._log_changed_question(state, call)
            return None
        if replies[0].call_name is None:
            return self._take_unidentified_answer(state, replies)
        latest = replies[-1]
        is_overtaken = latest in assess_past_events(self._replies, state, call=call).overtaken
        self._replies = [reply for reply in self._replies if reply not in replies]
        ending = None if is_overtaken else self._apply_reply(state, latest)
        if ending is None and latest.kind == "answer":
            recovery.log_lost_answer(self._session, state, latest, is_overtaken=is_overtaken)
        return ending

    def take_questions_inside(self, once_name: str) -> list[QuestionRecord]:
        """Use up the replies inside a ``once()`` that an earlier attempt finished, and describe their calls.

        These records keep the later questions at their positions, and show that an objection was counted.
        """
        replies = [reply for reply in self._replies if once_name in (reply.once_names or ())]
        self._replies = [reply for reply in self._replies if reply not in replies]
        latest_by_position = {reply.question_number: reply for reply in replies}
        return [
            QuestionRecord(
                name="",  # The audit log has only its digest.
                once_names=[once_name],
                answer=reply.answer.model_dump(mode="json") if reply.kind == "answer" else None,
                reason=None,
            )
            for reply in latest_by_position.values()
        ]

    def _log_changed_question(self, state: RequestState, call: Call) -> None:
        calls = {(reply.call_name, reply.question_number) for reply in self._replies}
        if (call.name, call.position) in calls:
            subject = state.question.subject
            self._session.log.warning(
                "Asking %r again, because it has changed since an earlier try.", subject
            )

    def _take_unidentified_answer(
        self, state: RequestState, replies: Sequence[PastEvent]
    ) -> QuestionRecord | None:
        """Use the first valid answer. A timeout only keeps its place, because 0.7.0 asked again after it."""
        for reply in replies:
            ending = self._apply_reply(state, reply) if reply.kind == "answer" else None
            if ending is not None or reply.kind == "timeout":
                self._replies.remove(reply)
                return ending
        return None

    def _apply_reply(self, state: RequestState, reply: PastEvent) -> QuestionRecord | None:
        """Return how a call has ended, or ``None`` if the reply is no longer valid."""
        if reply.timeout_outcome == "timed_out":
            return QuestionRecord(answer=None, reason=f"no answer was received in try {reply.try_number}.")
        if reply.kind == "timeout":
            options = recovery.get_timeout_options(state, reply)
            defaults = Answer(chosen_options=options, responded_at=reply.answer.responded_at)
            decision: object = validate_answer(state, defaults)
        else:
            decision = recovery.evaluate_answer(self._content, state, reply)
        if not isinstance(decision, Accepted):
            return None
        if reply.is_in_row:  # The earlier answers were already recorded and notified.
            state = self._session.restore_threads(state)
            recording.report_decision(self._session, DecidedRequest(state, decision.answer), "answered")
        return QuestionRecord(answer=decision.answer.model_dump(mode="json"), reason=None)
