"""The content and the effect of a callback from an external system."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, cast

from airflow_handoff._kinds.content import PlainContent
from airflow_handoff._request.approvers.assignees import parse_users
from airflow_handoff._request.content import Effect, Step
from airflow_handoff._request.early_callbacks import EarlyCallbacks
from airflow_handoff._request.errors import HumanRejected
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.session import RequestSession
from airflow_handoff.compat import (
    comms,
    secrets,
)
from airflow_handoff.compat.errors import AirflowFailException, AirflowSkipException
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import digest
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import OnFatal, Post
from airflow_handoff.hitl.fields import CANONICAL, rendering
from airflow_handoff.hitl.question import APPROVE, REJECT, Answer, Question
from airflow_handoff.hitl.state import CallbackSettings, RequestState

if TYPE_CHECKING:
    from airflow_handoff._kinds.operators import CallbackTask

#: Appended to the request body. These strings are part of stored digests.
_SYSTEM_ONLY_NOTE = "*Another system answers this, not a person.*"
_MANUAL_NOTE = "*Another system answers this; a person may end the wait in its place.*"


class CallbackFailed(HandoffError, AirflowFailException):
    """Raised when the external system reports a fatal error. The task is not retried.

    :param key: The callback key.
    :param payload: The payload of the callback.
    """

    def __init__(self, key: str, payload: Any) -> None:
        shown_payload = json.dumps(secrets.redact_in_task(payload))
        super().__init__(f"The callback {key!r} reported a fatal result: {shown_payload[:1000]}")
        self.key = key
        self.payload = payload


class EarlyCallbackUnusable(HandoffError, AirflowFailException):
    """Raised when a result that the API server accepted before the task waited cannot be delivered."""

    def __init__(self, key: str, problem: str) -> None:
        super().__init__(
            f"The callback {key!r} was accepted before this task started, but {problem} Its sender will not "
            "repeat it, so clear this task and have the result sent again."
        )


class CallbackContent(PlainContent):
    """The request that another system answers. A fatal result can lead to a second one, for a user."""

    has_several_questions = True

    def __init__(self, session: RequestSession, queue: EarlyCallbacks) -> None:
        super().__init__(session)
        self.task = cast("CallbackTask", session.task)
        self.queue = queue

    def create_state(self, *, is_new_request: bool = False) -> RequestState:
        """Build the request for the system. No rule can decide it, because a rule has no payload."""
        state = super().create_state()
        timeout = arguments.parse_relative_timeout(self.session.arguments.response_timeout)
        settings = CallbackSettings(
            schema_=self.task.payload_schema,
            manual=self.task.manual,
            extends=timeout.total_seconds() if timeout else None,
        )
        note = _MANUAL_NOTE if self.task.manual else _SYSTEM_ONLY_NOTE
        body = "\n\n".join(filter(None, (state.question.body, note)))
        users = state.question.assigned_users
        if not self.task.manual:
            users = (callback.CALLBACK_RESPONDENT,)
        elif users:  # An empty list allows any user, so it must stay empty.
            users = (*users, callback.CALLBACK_RESPONDENT)
        question = state.question.model_copy(
            update={"body": body, "assigned_users": users, "form": callback.build_form()}
        )
        return state.replace_question(question).model_copy(update={"callback": settings})

    def start(self, state: RequestState) -> Step:
        """Use a callback that has already arrived, or else wait for one."""
        has_accepted_result = self.queue.has_accepted_result()
        if early_answer := self.take_early_answer(state):
            return self.accept(DecidedRequest(state, early_answer))
        if has_accepted_result:
            raise EarlyCallbackUnusable(state.approval_key, "its Variable was changed or deleted.")
        return state

    def take_early_answer(self, state: RequestState) -> Answer | None:
        """Consume the queued callbacks: log the progress updates and return the result, if any."""
        if state.callback is None:
            return None
        answer = None
        for post in self.queue.read_new():
            if post["status"] == "progress":
                self.session.log.info("Progress at %s: %s", post["at"], post["message"] or "no message")
            elif answer is None:
                answer = self._validate_early_callback(state, post)
        if answer is not None:
            self.session.log.info("The callback arrived before the task started waiting.")
        return answer

    def _validate_early_callback(self, state: RequestState, post: Mapping[str, Any]) -> Answer:
        """Validate an early callback, because the API server may not have known the schema yet."""
        settings = state.callback or CallbackSettings()
        if post["status"] == "success" and (errors := settings.find_payload_errors(post["payload"])):
            problem = f"its payload does not match the schema: {' '.join(errors)}"
            raise EarlyCallbackUnusable(state.approval_key, problem)
        return _build_answer(post)

    def accept(self, decided: DecidedRequest) -> Step:
        """Finish the request, unless a fatal result is escalated."""
        if decided.state.callback is None:
            return decided
        post = callback.build_post(decided.answer.params_input)
        self.session.log_progress(decided.state)
        if post.status == "success":
            return decided
        self.session.log.warning("The callback reported a fatal result.")
        self.session.context["ti"].xcom_push(key="fatal", value=post.payload)
        if self.task.on_fatal != "hitl_escalate":
            return decided
        state = self._build_escalation_state(decided.state, post)
        # A user may have answered before the task was rescheduled.
        if not any(event.is_in_row and event.matches_question(state) for event in self.session.past_events):
            self.queue.requeue_fatal(post)
        return state

    def _build_escalation_state(self, state: RequestState, post: Post) -> RequestState:
        """Return the approval request for a fatal result. Its body is part of stored digests."""
        shown_payload = secrets.redact_in_task(post.payload)
        # A vote must not count for another payload that is masked in the same way.
        payload_digest = None if shown_payload == post.payload else digest.hash_value(post.payload)
        payload_text = rendering.render_value(shown_payload, CANONICAL)
        body = f"{callback.FATAL_PREFIX}\n\n{payload_text}\n\nGo on all the same?"
        question = Question(
            subject=state.question.subject,
            body=body,
            options=(APPROVE, REJECT),
            assigned_users=parse_users(self.task.escalate_to, "escalate_to"),
        )
        return state.replace_question(question, held=payload_digest).model_copy(
            update={
                "kind": "approval",
                "callback": None,
                "fatal": json.dumps(post.payload),
                "round": state.round + 1,
                "progress": (),
                "channel": None,
                "deadline": self.session.arguments.compute_deadline(),
            }
        )

    def build_return_value(self, state: RequestState, answer: Answer, standard_result: dict[str, Any]) -> Any:
        """Return the payload."""
        if state.callback is not None:
            return callback.build_post(answer.params_input).payload
        if state.fatal is not None:
            return json.loads(state.fatal)
        ti = self.session.context["ti"]
        # The state of a request from 0.1.0 does not have the payload.
        return ti.xcom_pull(key="fatal", task_ids=self.task.task_id, map_indexes=comms.get_map_index(ti))


@dataclass
class CallbackEffect(Effect):
    """A fatal result fails or skips the task."""

    on_fatal: OnFatal

    def determine_outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return ``received`` or ``fatal``, or a user's decision."""
        if state.callback is None:  # A user decided on a fatal result.
            if APPROVE in answer.chosen_options:
                return "approved", None
            return "rejected", HumanRejected.__name__
        if callback.build_post(answer.params_input).status == "success":
            return "received", None
        if self.on_fatal == "fail":
            return "fatal", CallbackFailed.__name__
        return "fatal", None

    def apply(self, state: RequestState, answer: Answer, value: Any) -> None:
        """Fail or skip the task after a fatal result, whose payload is not passed on."""
        outcome, _ = self.determine_outcome(state, answer)
        if outcome == "rejected":
            respondent_name = answer.respondent.name if answer.respondent else None
            raise HumanRejected(state.approval_key, respondent_name)
        if outcome == "fatal" and self.on_fatal == "skip":
            raise AirflowSkipException(f"The callback {state.approval_key!r} reported a fatal result.")
        if outcome == "fatal":
            raise CallbackFailed(state.approval_key, value)


def _build_answer(post: Mapping[str, Any]) -> Answer:
    return Answer(
        chosen_options=(callback.RECEIVED,),
        params_input={callback.STATUS: post["status"], callback.PAYLOAD: post["payload"]},
        respondent=callback.CALLBACK_RESPONDENT,
        responded_at=datetime.fromisoformat(post["at"]),
        channel="callback",
    )
