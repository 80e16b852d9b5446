"""Replay a ``@task.asking`` function: match its calls with the recorded answers, and ask the next one.

``hitl/replay.py`` has the rules for a question that changes.
"""

from __future__ import annotations

import contextvars
import copy
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, NoReturn, cast

from pydantic import BaseModel

from airflow_handoff._kinds.computed import Question
from airflow_handoff._kinds.function_requests import call_decorated_function, convert_fields_to_params
from airflow_handoff._request.approvers import assignees
from airflow_handoff._request.attempts.call_recovery import UnusedReplies
from airflow_handoff._request.attempts.once import OnceResult, run_once
from airflow_handoff._request.content import AskAgain
from airflow_handoff._request.errors import HumanTimeout
from airflow_handoff._request.session import RequestSession
from airflow_handoff._request.turns import Turns
from airflow_handoff._results import hints
from airflow_handoff._results.forms import form_secrets
from airflow_handoff._results.forms.form_models import FilledForm
from airflow_handoff._results.forms.prefilled import FormModel, list_prefilled_fields
from airflow_handoff._results.once import compute_result, mask_recorded_secrets, record_secrets, restore_types
from airflow_handoff.compat.errors import AirflowFailException
from airflow_handoff.compat.secrets import redact_in_task
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import replay
from airflow_handoff.hitl.question import Answer, Respondent
from airflow_handoff.hitl.recovery import Call, EqualCallsMoved
from airflow_handoff.hitl.replay import Progress, QuestionRecord
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused

if TYPE_CHECKING:
    from airflow_handoff._kinds.operators import DecoratedTask

log = logging.getLogger(__name__)

#: How long a call from another thread waits for one that matches the answered question exactly.
_MATCH_SECONDS = 3.0
#: How long a task that suspends waits for a ``once()`` in another thread, which may never finish.
_FINISH_SECONDS = 300.0
#: The digests of the names of the ``once()`` calls around the running code, outermost first.
_ONCE_NAMES = contextvars.ContextVar[tuple[str, ...]]("airflow_handoff_once_names", default=())
_CHANGE_REMEDY = (
    'Read data that can change in once(), as in invoices = once("load", read_invoices). If only a count or a '
    "time changes, pass strict=False, with a name if it is in the subject."
)
_CHANGED_AFTER_ANSWER = "The question changed after the last answer, so that answer does not apply."
_CHANGED_BEFORE_TIMEOUT = "The question changed before it timed out."


class NotAsking(HandoffError, RuntimeError):
    """Raised when ``ask`` is called in a place where it cannot suspend the task."""


class AskingMistake(HandoffError, RuntimeError):
    """Raised when a function misuses ``ask``, its answer or ``once``. Task retries apply."""


class QuestionsChanged(HandoffError, AirflowFailException):
    """Raised when a replayed function asks different questions. The task is not retried.

    :param position: The number of the question, starting at 1.
    """

    def __init__(self, position: int, what: str) -> None:
        super().__init__(
            f"Question {position} of this task changed after it was asked: {redact_in_task(what)} A function "
            "that calls ask() must ask the same questions in the same order on every run. If concurrent "
            "calls can change their order, run them in sequence or ask before you start them. "
            f"{_CHANGE_REMEDY} Clearing the task starts over, and repeats every call of once(), so check "
            "first what those have done."
        )
        self.position = position


@dataclass
class Conversation:
    """The state of one replay of the function.

    :param build_state: Builds the request for a question.
    :param answered: The questions answered in earlier replays, in order.
    :param unused_replies: The answers and timeouts of earlier attempts. Each is used at most once.
    :param finish_latest: Finishes the latest request, after its answer has passed validation.
    :param once_results: The results of :func:`once`, by name.
    :param used_once_names: The names that this replay has passed to :func:`once`.
    :param recovered_questions: Those inside a ``once`` of an earlier attempt, until they join *answered*.
    :param asked: The question with which this replay suspends the task.
    :param form_model: The model of the latest question's form, if it has one.
    :param calls: What each call of this replay has shown, with the initial values of its form, by position.
    :param failure: An error that fails the task even if the function catches it.
    """

    session: RequestSession
    build_state: Callable[[Question], RequestState]
    answered: list[QuestionRecord]
    unused_replies: UnusedReplies
    finish_latest: Callable[[], Any] | None = None
    once_results: dict[str, OnceResult] = field(default_factory=dict)
    position: int = 0
    recovered_questions: list[QuestionRecord] = field(default_factory=list)
    asked: QuestionRecord | None = None
    form_model: FormModel | None = None
    used_once_names: set[str] = field(default_factory=set)
    calls: dict[int, tuple[QuestionRecord, str]] = field(default_factory=dict)
    filled_forms: list[FilledForm] = field(default_factory=list)
    failure: Exception | None = None
    turns: Turns = field(default_factory=Turns)

    def __post_init__(self) -> None:
        self._finished_once_names = {replay.hash_name(name) for name in self.once_results}

    def call_function(self) -> Any:
        """Run the task's function."""
        try:
            return call_decorated_function(cast("DecoratedTask", self.session.task), self.session.context)
        except BaseException as error:
            member = self.failure or self.turns.unwrap_group(error)
            self._save_progress()
            if member is error:
                raise
            raise member from member.__cause__

    def ask(self, name: str | None, question: Question, *, is_strict: bool) -> tuple[Answer, Any]:
        """Return the recorded answer with its form, or suspend the task."""
        with self.turns.take_turn(), self.turns.record_suspension():
            return self._answer_question(name, question, is_strict)

    def _build_params(self, name: str | None, question: Question) -> dict[str, Any]:
        """Return the form's params. A question from before 0.13 keeps the inputs for its secrets."""
        all_params = form_secrets.build_params_with_optional_secrets(question.form)
        identity = (name or question.subject, list(all_params))
        remaining = self.answered[self.position :]
        if any((record.get("name"), record.get("fields")) == identity for record in remaining):
            return all_params
        return form_secrets.build_params_without_secrets(question.form, keeps_instance=True)

    def _answer_question(self, name: str | None, question: Question, is_strict: bool) -> tuple[Answer, Any]:
        params = self._build_params(name, question)
        current = _build_record(name, question, params)
        if self.turns.is_other_thread:
            self._let_matching_calls_pass(current, is_strict)
        if self.failure is not None:
            raise self.failure
        self._advance_position(current, is_strict)
        self.form_model = _describe_form_model(question.form)
        initial_values = [getattr(param, "value", param) for param in params.values()]
        self.calls[self.position] = (current, repr(initial_values))
        question_with_params = Question(**{**question.get_given_fields(), "form": params})
        if self.position > len(self.answered):
            self._ask_now(current | self._find_twins(), question_with_params)
            return self._read_answer(pending_state=None)
        pending_state = self.session.resumed_state if self.position == len(self.answered) else None
        recorded = self.answered[self.position - 1]
        if pending_state and "passed_digest" in current and "passed_digest" not in recorded:  # Before 0.13.
            shown_params = convert_fields_to_params(pending_state.question.form)
            recorded["passed_digest"] = form_secrets.hash_passed_values(question.form, shown_params)
        if change := replay.find_refused_change(self.answered, self.position, current, is_strict=is_strict):
            self._ask_changed_question(current | self._find_twins(), question_with_params, change)
        if replay.describe_content_change(recorded, current) or not replay.has_same_values(recorded, current):
            recorded.setdefault("is_change_reported", False)
        if "once_names" in current:  # Earlier releases did not record them.
            recorded["once_names"] = current["once_names"]
        return self._read_answer(pending_state)

    def _read_answer(self, pending_state: RequestState | None) -> tuple[Answer, Any]:
        """Return the answer at this position with its form.

        :param pending_state: Its request, if the answer has yet to be validated.
        """
        entry = self.answered[self.position - 1]
        if entry["answer"] is None:
            raise HumanTimeout(self.session.arguments.task_id, entry["reason"] or "")
        answer = Answer.model_validate(copy.deepcopy(entry["answer"]))
        form: Any = dict(answer.params_input)
        if self.form_model is not None:
            filled_form = self._fill_form(self.form_model, answer, pending_state)
            self.filled_forms.append(filled_form)
            form = filled_form.model
        if self.position == len(self.answered):
            self.finish_latest_request()
        return answer, form

    def _fill_form(self, model: FormModel, answer: Answer, pending_state: RequestState | None) -> FilledForm:
        if pending_state is not None:
            model.check_initial_values(pending_state.question.form)  # Earlier releases asked without that.
        try:
            if pending_state is None:
                return model.fill(answer.params_input)
            return model.fill_with_answer(pending_state.question.form, answer.params_input)
        except ValueError as error:
            if answer.respondent is None:  # The defaults applied on timeout are invalid.
                raise HumanTimeout(self.session.arguments.task_id, str(error)) from None
            if pending_state is None:
                raise
            self._reopen_after_invalid_answer(pending_state, answer, str(error))

    def _find_unread_questions(self) -> dict[int, QuestionRecord]:
        """Return the answered questions that this replay may still repeat, by position."""
        remaining = enumerate(self.answered[self.position :], start=self.position + 1)
        return {
            position: record
            for position, record in remaining
            if not record.get("is_dropped") and not replay.is_inside_once(record, self._finished_once_names)
        }

    def _advance_position(self, current: QuestionRecord, is_strict: bool) -> None:
        """Move to the question of a call, past those of a finished ``once()`` and those no longer asked."""
        unread = self._find_unread_questions()
        position = replay.find_position(self.answered, unread, current, is_strict=is_strict)
        for unread_position, record in unread.items():
            if position is None or unread_position < position:
                record["is_dropped"] = True
        if position is not None:
            self.position = position
            return
        self.finish_latest_request()
        self.answered += self.recovered_questions
        self.recovered_questions = []
        self.position = len(self.answered) + 1

    def _let_matching_calls_pass(self, current: QuestionRecord, is_strict: bool) -> None:
        """Wait while the next answer may belong to a call in another thread, because threads race."""
        while self.failure is None and (unread := self._find_unread_questions()):
            seconds = _choose_wait(current, list(unread.values()), is_strict)
            if not seconds or not self._wait_for_next_position(seconds):
                return

    def _wait_for_next_position(self, seconds: float) -> bool:
        position = self.position
        return self.turns.admit_others_until(lambda: self.position != position, seconds)

    def _ask_changed_question(self, record: QuestionRecord, question: Question, change: str) -> NoReturn:
        """Discard the latest answer, and ask its changed question once more. Any other change fails."""
        recorded = self.answered[self.position - 1]
        self.finish_latest = None  # The function never gets that answer.
        if self.position < len(self.answered) or not replay.may_be_same_question(recorded, record):
            self.fail(QuestionsChanged(self.position, change))
        if recorded.get("is_asked_again"):
            self.fail(QuestionsChanged(self.position, f"{change} It has already been asked again."))
        record["is_asked_again"] = True
        is_from_user = replay.is_answered_by_user(recorded)
        if is_from_user:  # A timeout must not overrule that user.
            question = replace(question, defaults=None)
        reason = _CHANGED_AFTER_ANSWER if is_from_user else _CHANGED_BEFORE_TIMEOUT
        state = self._build_checked_state(question).model_copy(update={"asked_again": reason})
        shown_change = redact_in_task(change)
        log.warning("Asking question %d again, because %s %s", self.position, shown_change, _CHANGE_REMEDY)
        self.answered.pop()
        self._open_request(record, state)

    def fail(self, error: Exception) -> NoReturn:
        """Raise an error that fails the task even if the function catches it."""
        self.failure = error
        raise error

    def call_once(self, name: str, function: Callable[[], Any]) -> Any:
        """Return a copy of the recorded result, after calling *function* if there is none."""
        with self.turns.lock_name(name), self.turns.take_turn():
            if self.failure is not None:
                raise self.failure
            if name in self.used_once_names:
                message = (
                    f"The name {name!r} was used again, but once() calls only the first function with a "
                    'name. In a loop, give each item its own name, as in once(f"pay {invoice_id}", ...). To '
                    "use a result twice, keep it in a variable."
                )
                self.fail(AskingMistake(message))
            if name not in self.once_results:
                self.once_results[name] = self._compute_or_recover_result(name, function)
            self.used_once_names.add(name)
            result = self.once_results[name]
            return restore_types(result.value, mask_recorded_secrets(result))

    def _compute_or_recover_result(self, name: str, function: Callable[[], Any]) -> OnceResult:
        """Call the function of a ``once()``, unless an earlier attempt has stored its result."""
        once_name = replay.hash_name(name)
        is_recovered = True

        def compute_value() -> OnceResult:
            nonlocal is_recovered
            is_recovered = False
            token = _ONCE_NAMES.set((*_ONCE_NAMES.get(), once_name))
            try:
                with self.turns.pause_turn():
                    value = compute_result(name, function)
            finally:
                _ONCE_NAMES.reset(token)
            self._check_once_complete(once_name)
            return record_secrets(value)

        result = run_once(self.session.context, self.session.arguments.retries, name, compute_value)
        self._finished_once_names.add(once_name)
        if is_recovered:
            self.recovered_questions += self.unused_replies.take_questions_inside(once_name)
        return result

    def _check_once_complete(self, once_name: str) -> None:
        """Fail if the function of a ``once()`` has returned without an answer, which would be passed over."""
        if self.asked is not None and replay.is_inside_once(self.asked, [once_name]):
            self._fail_for_caught_suspension()
        for position, record in self._find_unread_questions().items():
            if replay.is_inside_once(record, [once_name]) and not replay.has_one_option(record):
                self._fail_for_unread_question(position)

    def _find_twins(self) -> QuestionRecord:
        """Describe the earlier calls of this replay that look like the latest."""
        current, current_values = self.calls[self.position]
        twins = {
            position: (record["options"], values)
            for position, (record, values) in self.calls.items()
            if position < self.position and replay.shows_same_content(record, current)
        }
        if not twins:
            return QuestionRecord()
        return QuestionRecord(
            twins=list(twins), is_repeated=(current["options"], current_values) in twins.values()
        )

    def _ask_now(self, record: QuestionRecord, question: Question) -> None:
        """Suspend the task with the next question, unless an earlier attempt got its answer or timed out."""
        state = self._build_checked_state(question)
        call = Call.from_records(record, self.answered)
        try:
            ending = self.unused_replies.take_ending(state, call)
        except EqualCallsMoved:
            self.failure = QuestionsChanged(
                self.position,
                f"{record['subject']!r} was asked several times with the same text, at other positions, so "
                "it could get the wrong answer. Give each its own name.",
            )
            raise self.failure from None
        if ending is None:
            self._open_request(record, state)
        self.answered.append(record | ending)

    def _build_checked_state(self, question: Question) -> RequestState:
        state = self.build_state(question)
        if self.form_model is not None:
            self.form_model.check_initial_values(state.question.form)
        return state

    def _open_request(self, record: QuestionRecord, state: RequestState) -> NoReturn:
        self.asked = record
        self.session.call = Call.from_records(record, self.answered)
        raise AskAgain(state)

    def _reopen_after_invalid_answer(self, state: RequestState, answer: Answer, reason: str) -> NoReturn:
        """Reopen the request because the answer fails a model that only the function knows."""
        record = self.answered.pop()  # The request reopens with the subject and body of this record.
        del record["answer"], record["reason"]
        self.finish_latest = None
        self.asked = record
        raise AskAgain(state, Refused((reason,), answer=answer))

    def _save_progress(self) -> None:
        """Save the answers so far and the current question in the resume kwargs, if the function asks."""
        if self.asked is None:
            return
        self.turns.wait_for_once_calls(_FINISH_SECONDS)  # The results of other threads must be kept too.
        progress = Progress(
            answered=self.answered,
            asked=self.asked,
            known=self.unused_replies.serialize(),
            done={name: result.value for name, result in self.once_results.items()},
            done_types={name: result.types for name, result in self.once_results.items() if result.types},
        )
        self.session.extra_kwargs = replay.serialize_progress(progress)

    def finish_latest_request(self) -> None:
        """Record the latest answer and send its notifications, at most once."""
        finish = self.finish_latest
        self.finish_latest = None
        if finish is not None:
            finish()

    def check_replay_complete(self) -> None:
        """Verify the replay after the function has returned.

        :raises NotAsking: If the function swallowed the exception that suspends the task.
        :raises QuestionsChanged: If it no longer asks a question with several options, or caught this error.
        """
        if self.failure is not None:
            raise self.failure
        if self.asked is not None:
            self._fail_for_caught_suspension()
        for position, record in self._find_unread_questions().items():
            if not replay.has_one_option(record):
                self._fail_for_unread_question(position)

    def _fail_for_caught_suspension(self) -> NoReturn:
        raise NotAsking(
            f"Question {self.position} was not asked because the function caught the exception that "
            "ask() raises to suspend the task. Catch Exception around ask(), not BaseException, "
            "and do not use a bare except or asyncio.gather(return_exceptions=True)."
        )

    def _fail_for_unread_question(self, position: int) -> NoReturn:
        name = self.answered[position - 1]["name"]
        self.fail(QuestionsChanged(position, f"{name!r} is no longer asked."))


def _build_record(name: str | None, question: Question, params: Mapping[str, Any]) -> QuestionRecord:
    record = replay.build_record(name, question.subject, question.body, question.options, params)
    users = (
        assignees.parse_references(question.assigned_users, "assigned_users")
        if question.assigned_users
        else ()
    )
    record["assignees"] = [user.id if isinstance(user, Respondent) else str(user) for user in users]
    if params:
        record["values_digest"] = form_secrets.hash_public_values(params)
        record["form_digest"] = form_secrets.hash_field_definitions(params)
    if params and name is None and not hints.is_model(question.form):
        record["passed_digest"] = form_secrets.hash_passed_values(question.form, params)
    if once_names := _ONCE_NAMES.get():
        record["once_names"] = list(once_names)
    return record


def _choose_wait(current: QuestionRecord, remaining: Sequence[QuestionRecord], is_strict: bool) -> float:
    """Return how many seconds a call waits before it takes the first of the *remaining* answers."""
    recorded, *later_records = remaining
    # A call that would fail the task or take another's answer lets one with a new timestamp go first.
    longest_wait = 2 * _MATCH_SECONDS
    if replay.describe_identity_change(recorded, current):
        return longest_wait
    later_twins = [later for later in later_records if replay.shows_same_content(later, current)]
    if replay.describe_content_change(recorded, current):
        if is_strict or later_twins:
            return longest_wait
    elif replay.has_same_values(recorded, current):
        return 0
    if replay.has_differed_before(recorded):  # Waiting again would add up in a long conversation.
        return 0
    if any(replay.has_same_values(later, current) for later in later_twins):
        return longest_wait
    return _MATCH_SECONDS


def _describe_form_model(form: object) -> FormModel | None:
    if isinstance(form, BaseModel):
        return FormModel(
            lambda values: FilledForm(type(form), form_secrets.add_secret_fields(form, values)),
            list_prefilled_fields(form),
        )
    if hints.is_model(form):
        return FormModel(lambda values: FilledForm(form, form_secrets.restore_default_secrets(form, values)))
    return None
