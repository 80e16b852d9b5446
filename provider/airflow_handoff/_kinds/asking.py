"""The content of ``@task.asking``, whose function decides what is asked next."""

from __future__ import annotations

import contextvars
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, cast

from airflow_handoff._arguments.enforcement import drop_enforced_arguments
from airflow_handoff._kinds.computed import Question
from airflow_handoff._kinds.content import PlainContent
from airflow_handoff._kinds.function_requests import apply_overrides
from airflow_handoff._kinds.replaying import Conversation
from airflow_handoff._request import recording
from airflow_handoff._request.approvers import assignees
from airflow_handoff._request.attempts.call_recovery import UnusedReplies
from airflow_handoff._request.attempts.once import OnceResult
from airflow_handoff._request.content import Returned, Step
from airflow_handoff._request.errors import HumanTimeout
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.session import RequestSession
from airflow_handoff._results.forms.form_models import prepare_returned_forms
from airflow_handoff.hitl import replay
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.recovery import Call, assess_past_events
from airflow_handoff.hitl.replay import QuestionRecord
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow_handoff._kinds.operators import DecoratedTask

#: The conversation of the function that is running.
CONVERSATION = contextvars.ContextVar[Conversation | None]("airflow_handoff_conversation", default=None)


class AskedContent(PlainContent):
    """Each step runs the function from its start, until it returns or reaches an unanswered question."""

    has_several_questions = True

    def __init__(self, session: RequestSession) -> None:
        super().__init__(session)
        if session.extra_kwargs:
            progress = replay.parse_progress(session.extra_kwargs)
            if "name" in progress["asked"]:
                session.call = Call.from_records(progress["asked"], progress["answered"])

    def create_state(self, *, is_new_request: bool = False) -> RequestState:
        """Describe the task for what concerns none of its questions, such as an earlier withdrawal."""
        if not is_new_request:
            return super().create_state()
        task_args = self.session.arguments
        has_users = self.session.began_before and task_args.policy is None
        users = assignees.parse_users(task_args.assigned_users) if has_users else ()
        return RequestState(
            approval_key=task_args.approval_key or task_args.task_id,
            kind=task_args.kind,
            question=AskedQuestion(subject=str(task_args.subject), options=(), assigned_users=users),
            try_number=self.session.context["ti"].try_number,
        )

    def start(self, state: RequestState) -> Step:
        """Run the function with the replies to its earlier attempts."""
        replies = UnusedReplies(self, assess_past_events(self.session.past_events, state).replies)
        return _run_function(Conversation(self.session, self._build_question_state, [], replies))

    def accept(self, decided: DecidedRequest) -> Step:
        """Run the function with one more answer, which counts once the function has validated it."""
        conversation = self._continue_with({"answer": decided.answer.model_dump(mode="json"), "reason": None})
        conversation.finish_latest = partial(recording.report_decision, self.session, decided, "answered")
        return _run_function(conversation)

    def accept_timeout(self, error: HumanTimeout) -> Step:
        """Run the function, whose latest call then raises the error."""
        return _run_function(self._continue_with({"answer": None, "reason": error.reason}))

    def _continue_with(self, ending: QuestionRecord) -> Conversation:
        progress = replay.parse_progress(self.session.extra_kwargs)
        answered = [*progress["answered"], progress["asked"] | ending]
        self.session.log.info("Running the function again from the start with %d answers.", len(answered))
        replies = UnusedReplies.load(self, progress["known"])
        once_results = {
            name: OnceResult(value, progress["done_types"].get(name, {}))
            for name, value in progress["done"].items()
        }
        return Conversation(
            self.session, self._build_question_state, answered, replies, once_results=once_results
        )

    def _build_question_state(self, question: Question) -> RequestState:
        session = self.session
        task = cast("DecoratedTask", session.task)
        overrides = question.get_given_fields()
        for name in ("assigned_users", "response_timeout"):
            if overrides[name] is None:
                del overrides[name]
        overrides = drop_enforced_arguments(task, overrides)
        return session.mask_texts(session.build_state(apply_overrides(task, session.arguments, overrides)))

    def find_answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Also validate a recovered answer against the model of its call."""
        reasons = super().find_answer_errors(state, answer)
        conversation = CONVERSATION.get()
        if reasons or conversation is None or conversation.form_model is None:
            return reasons
        fill = conversation.form_model.fill_with_answer
        return arguments.collect_errors(fill, state.question.form, answer.params_input)


def _run_function(conversation: Conversation) -> Returned:
    token = CONVERSATION.set(conversation)
    try:
        value = conversation.call_function()
    except Exception:
        conversation.finish_latest_request()
        raise
    finally:
        CONVERSATION.reset(token)
    conversation.finish_latest_request()
    conversation.check_replay_complete()
    return Returned(prepare_returned_forms(value, conversation.filled_forms))
