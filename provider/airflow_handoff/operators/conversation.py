"""The operator for ``@task.asking``, which requests input from inside a function.

``ask`` suspends the task. After the answer, the function is replayed from the start and each answered ``ask``
returns immediately. Code before a question must therefore be idempotent or wrapped in ``once``.
"""

from __future__ import annotations

import contextvars
import copy
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from pydantic import BaseModel

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._arguments.effective import get_enforced_arguments
from airflow_handoff._arguments.enforcement import drop_enforced_arguments
from airflow_handoff._request import arguments, assignees
from airflow_handoff._request.call_recovery import UnusedReplies
from airflow_handoff._request.once import compute_result, run_once
from airflow_handoff._request.runner import RequestRunner
from airflow_handoff._request.turns import Turns
from airflow_handoff._results import form_secrets, hints
from airflow_handoff._results.form_models import FilledForm, prepare_returned_forms
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowFailException
from airflow_handoff.compat.suspension import update_resume_kwargs
from airflow_handoff.compat.taskflow import DecoratedOperator
from airflow_handoff.exceptions import HandoffError, InvalidQuestion
from airflow_handoff.hitl import replay
from airflow_handoff.hitl.past_events import PastEvent
from airflow_handoff.hitl.presentation.text import escape_markdown
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.recovered_calls import EqualCallsMoved
from airflow_handoff.hitl.recovery import Call, assess_past_events
from airflow_handoff.hitl.replay import Progress, QuestionRecord
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.operators.computed import Computed, Question
from airflow_handoff.operators.function_requests import apply_overrides, call_decorated_function
from airflow_handoff.operators.hitl import ApprovalPolicy, HITLOperator, HumanTimeout
from airflow_handoff.operators.outputs import WITHHOLD_ARGUMENT
from airflow_handoff.operators.taskflow import (
    FunctionOperator,
    derive_subject,
    set_fallback_argument,
)

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.hitl import annotations as types
    from airflow_handoff.operators.keywords import Form

log = logging.getLogger(__name__)

#: How long a call from another thread waits for one that matches the answered question exactly.
_MATCH_SECONDS = 3.0
#: How long a task that suspends waits for a ``once()`` in another thread, which may never finish.
_FINISH_SECONDS = 300.0
#: The digests of the names of the ``once()`` calls around the running code, outermost first.
_ONCE_NAMES = contextvars.ContextVar[tuple[str, ...]]("airflow_handoff_once_names", default=())
_READ_DATA_ONCE = 'Read data that can change in once(), as in invoices = once("load", read_invoices).'


class NotAsking(HandoffError, RuntimeError):
    """Raised when ``ask`` is called in a place where it cannot suspend the task."""


class QuestionsChanged(HandoffError, AirflowFailException):
    """Raised when a replayed function asks different questions. The task is not retried.

    :param position: The number of the question, starting at 1.
    """

    def __init__(self, position: int, what: str) -> None:
        super().__init__(
            f"Question {position} of this task changed after it was asked: {what} A function that "
            "calls ask() must ask the same questions in the same order on every run. If concurrent calls "
            "can change their order, run them in sequence or ask before you start them. "
            f"{_READ_DATA_ONCE} Clear the task to start over."
        )
        self.position = position


class AskedAnswer(Answer):
    """The answer returned by ``ask``.

    :param form: The form values, as a mapping or as an instance of the form's Pydantic model.
    """

    form: Any = None
    _strict: bool | None = None

    @property
    def choice(self) -> str:
        """The chosen option, or the first one if several were chosen."""
        return self.chosen_options[0]

    def __bool__(self) -> bool:
        self._report_mistake(
            'The result of ask() is always true, even after "Reject". Test answer.choice == "Approve", or '
            '"answer is not None".'
        )
        return True

    def __eq__(self, other: object) -> bool:
        if isinstance(other, (str, bool, list, tuple)):
            self._report_mistake(
                f"The result of ask() never equals {other!r}. Compare answer.choice instead."
            )
        return super().__eq__(other)

    def _report_mistake(self, message: str) -> None:
        conversation = _CURRENT.get()
        if conversation is not None:  # Airflow may test an answer that the function has returned.
            conversation.report_mistake(message, self._strict)


@dataclass
class Conversation:
    """The state of one replay of the function.

    :param answered: The questions answered in earlier replays, in order.
    :param unused_replies: The answers and timeouts of earlier attempts. Each is used at most once.
    :param finish_latest: Finishes the latest request, after its answer has passed validation.
    :param once_results: The results of :func:`once`, by name.
    :param used_once_names: The names that this replay has passed to :func:`once`.
    :param recovered_questions: Those inside a ``once`` of an earlier attempt, until they join *answered*.
    :param asked: The question with which this replay suspends the task.
    :param fill_form: Builds the model of the latest question's form, if it has one.
    :param calls: What each call of this replay has shown, with the initial values of its form, by position.
    :param failure: An error that fails the task even if the function catches it.
    """

    operator: AskingFunctionOperator
    runner: RequestRunner
    answered: list[QuestionRecord]
    unused_replies: UnusedReplies
    finish_latest: Callable[[], Any] | None = None
    once_results: dict[str, Any] = field(default_factory=dict)
    position: int = 0
    recovered_questions: list[QuestionRecord] = field(default_factory=list)
    asked: QuestionRecord | None = None
    fill_form: Callable[[Mapping[str, Any]], FilledForm] | None = None
    used_once_names: set[str] = field(default_factory=set)
    reported_mistakes: set[str] = field(default_factory=set)
    calls: dict[int, tuple[QuestionRecord, str]] = field(default_factory=dict)
    filled_forms: list[FilledForm] = field(default_factory=list)
    failure: Exception | None = None
    turns: Turns = field(default_factory=Turns)

    def __post_init__(self) -> None:
        self._finished_once_names = {replay.hash_name(name) for name in self.once_results}

    def call_function(self) -> Any:
        """Run the task's function."""
        try:
            return call_decorated_function(self.operator, self.runner.context)
        except BaseException as error:
            member = self.turns.unwrap_group(error)
            self._save_late_results(member)
            if member is error:
                raise
            raise member from member.__cause__

    def _save_late_results(self, error: BaseException) -> None:
        """Let each ``once()`` in another thread finish before the task suspends, and keep its result."""
        if self.asked is None:
            return
        self.turns.wait_for_once_calls(_FINISH_SECONDS)
        self._save_progress(self.asked)
        update_resume_kwargs(error, self.runner.extra_kwargs)

    def ask(self, name: str | None, question: Question, strict: bool | None) -> AskedAnswer:
        """Return the recorded answer, or suspend the task."""
        with self.turns.take_turn(), self.turns.record_suspension():
            return self._answer_question(name, question, strict)

    def _answer_question(self, name: str | None, question: Question, strict: bool | None) -> AskedAnswer:
        params = form_secrets.build_params_with_optional_secrets(question.form)
        current = _build_record(name, question, params)
        if self.turns.is_other_thread:
            self._let_matching_calls_pass(current, strict)
        if self.failure is not None:
            raise self.failure
        self._advance_position()
        self.fill_form = _find_form_filler(question.form)
        self.calls[self.position] = (current, _describe_initial_values(params))
        if self.position > len(self.answered):
            self._ask_now(current | self._find_twins(), Question(**{**question.said(), "form": params}))
        entry = self.answered[self.position - 1]
        self._check_question(entry, current, strict)
        if entry["answer"] is None:
            raise HumanTimeout(self.operator.task_id, entry["reason"] or "")
        is_latest = self.position == len(self.answered)
        answer = Answer.model_validate(copy.deepcopy(entry["answer"]))
        form: Any = dict(answer.params_input)
        if self.fill_form is not None:
            try:
                filled_form = self.fill_form(form)
            except ValueError as error:
                if answer.respondent is None:  # The defaults applied on timeout are invalid.
                    raise HumanTimeout(self.operator.task_id, str(error)) from None
                if not is_latest:
                    raise
                self._ask_again(answer, str(error))
            self.filled_forms.append(filled_form)
            form = filled_form.model
        if is_latest:
            self.finish_latest_request()
        asked_answer = AskedAnswer(**{**dict(answer), "form": form})
        asked_answer._strict = strict
        return asked_answer

    def _find_unread_questions(self) -> dict[int, QuestionRecord]:
        """Return the answered questions that this replay must still repeat, by position."""
        remaining = enumerate(self.answered[self.position :], start=self.position + 1)
        return {
            position: record
            for position, record in remaining
            if not replay.is_inside_once(record, self._finished_once_names)
        }

    def _advance_position(self) -> None:
        """Move to the next question, past those of a finished ``once()``."""
        if unread := self._find_unread_questions():
            self.position = min(unread)
            return
        self.answered += self.recovered_questions
        self.recovered_questions = []
        self.position = len(self.answered) + 1

    def _let_matching_calls_pass(self, current: QuestionRecord, strict: bool | None) -> None:
        """Wait while the next answer may belong to a call in another thread, because threads race."""
        while self.failure is None and (unread := self._find_unread_questions()):
            seconds = _choose_wait(current, list(unread.values()), strict)
            if not seconds or not self._wait_for_next_position(seconds):
                return

    def _wait_for_next_position(self, seconds: float) -> bool:
        position = self.position
        return self.turns.admit_others_until(lambda: self.position != position, seconds)

    def _check_question(self, recorded: QuestionRecord, current: QuestionRecord, strict: bool | None) -> None:
        """Raise :class:`QuestionsChanged` if the recorded answer must not apply to this question."""
        content_change = replay.describe_content_change(recorded, current)
        other_position = content_change and replay.find_moved_question(
            self.answered, self.position, current, allows_changes=strict is False
        )
        if other_position:
            self.failure = QuestionsChanged(
                self.position,
                f"it now has the subject and body of question {other_position}, {current['subject']!r}, "
                "which would get the wrong answer. If they differ only in a count or a time, give each its "
                "own name, or pass strict=False in a loop that repeats one question.",
            )
            raise self.failure
        identity_change = replay.describe_identity_change(recorded, current)
        if strict and (change := identity_change or content_change):
            self.failure = QuestionsChanged(self.position, change)
            raise self.failure
        if identity_change:
            raise QuestionsChanged(self.position, identity_change)
        if content_change and strict is None and not recorded.get("is_change_reported"):
            self._report_change(content_change)
            recorded["is_change_reported"] = True
        elif content_change or not replay.has_same_values(recorded, current):
            recorded.setdefault("is_change_reported", False)
        if "once_names" in current:  # Earlier releases did not record them.
            recorded["once_names"] = current["once_names"]

    def _report_change(self, change: str) -> None:
        log.warning(
            "Question %d changed after it was asked: %s Its answer still applies. %s Set strict=True to fail "
            "instead, or strict=False if the change is harmless.",
            self.position,
            change,
            _READ_DATA_ONCE,
        )
        if any(record.get("is_change_reported") for record in self.answered):
            return  # All tasks of a run share a note of 1,000 characters.
        ti = self.runner.context["ti"]
        map_index = comms.get_map_index(ti)
        label = ti.task_id if map_index < 0 else f"{ti.task_id} {map_index}"
        note = (
            f"{label}: question {self.position} changed after it was asked, and its answer still applied. "
            "The task log lists all changed questions."
        )
        plugin_calls.add_run_note(ti, escape_markdown(note))

    def report_mistake(self, message: str, strict: bool | None = None) -> None:
        """Log a probable mistake in the function, or fail if the question or the task is strict."""
        if strict or self.operator.strict:
            self.failure = AirflowFailException(f"{message} This is an error because of strict=True.")
            raise self.failure
        if message not in self.reported_mistakes:
            self.reported_mistakes.add(message)
            log.warning("%s", message)

    def call_once(self, name: str, function: Callable[[], Any]) -> Any:
        """Return a copy of the recorded result, after calling *function* if there is none."""
        with self.turns.lock_name(name), self.turns.take_turn():
            if name in self.used_once_names:
                self.report_mistake(
                    f"The name {name!r} was used again, but once() calls only the first function with a "
                    'name. In a loop, give each item its own name, as in once(f"pay {invoice_id}", ...). To '
                    "use a result twice, keep it in a variable."
                )
            if name not in self.once_results:
                self.once_results[name] = self._compute_or_recover_result(name, function)
            self.used_once_names.add(name)
            return copy.deepcopy(self.once_results[name])

    def _compute_or_recover_result(self, name: str, function: Callable[[], Any]) -> Any:
        """Call the function of a ``once()``, unless an earlier attempt has stored its result."""
        once_name = replay.hash_name(name)
        is_recovered = True

        def compute_value() -> Any:
            nonlocal is_recovered
            is_recovered = False
            token = _ONCE_NAMES.set((*_ONCE_NAMES.get(), once_name))
            try:
                with self.turns.pause_turn():
                    value = compute_result(name, function)
            finally:
                _ONCE_NAMES.reset(token)
            self._check_once_complete(once_name)
            return value

        result = run_once(self.runner.context, self.operator.retries, name, compute_value)
        self._finished_once_names.add(once_name)
        if is_recovered:
            self.recovered_questions += self.unused_replies.take_questions_inside(once_name)
        return result

    def _check_once_complete(self, once_name: str) -> None:
        """Fail if the function of a ``once()`` has returned without an answer, which would be passed over."""
        if self.asked is not None and replay.is_inside_once(self.asked, [once_name]):
            self._fail_for_caught_suspension()
        for position, record in self._find_unread_questions().items():
            if replay.is_inside_once(record, [once_name]):
                self._fail_for_unread_question(position)

    def _find_twins(self) -> QuestionRecord:
        """Describe the earlier calls of this replay that look like the latest."""
        current, current_values = self.calls[self.position]
        twins = {
            position: (record["options"], values)
            for position, (record, values) in self.calls.items()
            if position < self.position and replay.shows_same_text(record, current)
        }
        if not twins:
            return QuestionRecord()
        return QuestionRecord(
            twins=list(twins), is_repeated=(current["options"], current_values) in twins.values()
        )

    def _ask_now(self, record: QuestionRecord, question: Question) -> None:
        """Suspend the task with the next question, unless an earlier attempt got its answer or timed out."""
        state = self.operator.build_question_state(self.runner, question)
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
            self._save_progress(record)
            self.runner.call = call
            self.runner.open_and_suspend(state)
        self.answered.append(record | ending)

    def _ask_again(self, answer: Answer, reason: str) -> NoReturn:
        """Reopen the request because the answer fails a model that only the function knows."""
        resumed_state = self.runner.resumed_state
        assert resumed_state is not None  # noqa: S101 - recovered answers were already validated by the model
        record = self.answered.pop()  # The request reopens with the subject and body of this record.
        del record["answer"], record["reason"]
        self.finish_latest = None
        self._save_progress(record)
        self.runner.discard_answer_and_reopen(resumed_state, Refused((reason,), answer=answer))

    def _save_progress(self, asked: QuestionRecord) -> None:
        """Save the answers so far and the current question in the resume kwargs."""
        self.asked = asked
        known = self.unused_replies.serialize()
        progress = Progress(answered=self.answered, asked=asked, known=known, done=self.once_results)
        self.runner.extra_kwargs = replay.serialize_progress(progress)

    def finish_latest_request(self) -> None:
        """Record the latest answer and send its notifications, at most once."""
        finish = self.finish_latest
        self.finish_latest = None
        if finish is not None:
            finish()

    def check_replay_complete(self) -> None:
        """Verify the replay after the function has returned.

        :raises NotAsking: If the function swallowed the exception that suspends the task.
        :raises QuestionsChanged: If it asked fewer questions than before, or caught this error.
        """
        if self.failure is not None:
            raise self.failure
        if self.asked is not None:
            self._fail_for_caught_suspension()
        if unread := self._find_unread_questions():
            self._fail_for_unread_question(min(unread))

    def _fail_for_caught_suspension(self) -> NoReturn:
        raise NotAsking(
            f"Question {self.position} was not asked because the function caught the exception that "
            "ask() raises to suspend the task. Catch Exception around ask(), not BaseException, "
            "and do not use a bare except or asyncio.gather(return_exceptions=True)."
        )

    def _fail_for_unread_question(self, position: int) -> NoReturn:
        name = self.answered[position - 1]["name"]
        self.failure = QuestionsChanged(position, f"{name!r} is no longer asked.")
        raise self.failure


def _build_record(name: str | None, question: Question, params: Mapping[str, Any]) -> QuestionRecord:
    record = replay.build_record(name, question.subject, question.body, question.options, params)
    if params:
        record["values_digest"] = form_secrets.hash_public_values(params)
    if once_names := _ONCE_NAMES.get():
        record["once_names"] = list(once_names)
    return record


def _choose_wait(current: QuestionRecord, remaining: Sequence[QuestionRecord], strict: bool | None) -> float:
    """Return how many seconds a call waits before it takes the first of the *remaining* answers."""
    recorded, *later_records = remaining
    # A call that would fail the task or take another's answer lets one with a new timestamp go first.
    longest_wait = 2 * _MATCH_SECONDS
    if replay.describe_identity_change(recorded, current):
        return longest_wait
    later_twins = [later for later in later_records if replay.shows_same_text(later, current)]
    if replay.describe_content_change(recorded, current):
        if strict or later_twins:
            return longest_wait
    elif replay.has_same_values(recorded, current):
        return 0
    if replay.has_differed_before(recorded):  # Waiting again would add up in a long conversation.
        return 0
    if any(replay.has_same_values(later, current) for later in later_twins):
        return longest_wait
    return _MATCH_SECONDS


def _describe_initial_values(params: Mapping[str, Any]) -> str:
    return repr([getattr(param, "value", param) for param in params.values()])


def _find_form_filler(form: object) -> Callable[[Mapping[str, Any]], FilledForm] | None:
    if isinstance(form, BaseModel):
        return lambda values: FilledForm(type(form), form_secrets.restore_secrets(form, values))
    if hints.is_model(form):
        return lambda values: FilledForm(form, form_secrets.restore_default_secrets(form, values))
    return None


_CURRENT: contextvars.ContextVar[Conversation | None] = contextvars.ContextVar(
    "airflow_handoff_conversation", default=None
)


def ask(
    subject: str,
    *,
    name: str | None = None,
    body: str | None = None,
    options: Sequence[str] = ("OK",),
    form: Form | None = None,
    assigned_users: types.Users | None = None,
    multiple: bool = False,
    defaults: types.Texts | None = None,
    response_timeout: types.Timeout | None = None,
    strict: bool | None = None,
) -> AskedAnswer:
    """Request user input from inside a ``@task.asking`` function.

    The task waits without occupying a worker. After the answer, the function runs again from the start.
    Concurrent calls are asked in turn. Give each its own *name*, so that none can get another's answer.

    :param subject: The title of the request.
    :param name: Identifies the question when the function runs again. Defaults to the subject, which must
        then be the same on every run.
    :param body: Details in Markdown.
    :param options: The options to choose from.
    :param form: The form: a mapping of ``Param`` objects or default values, or a Pydantic model.
    :param assigned_users: The users who may answer.
    :param multiple: Whether more than one option may be chosen.
    :param defaults: The options chosen on timeout.
    :param response_timeout: How long to wait for the answer.
    :param strict: Overrides ``strict`` of ``@task.asking`` for this question.
    :raises NotAsking: If called outside a ``@task.asking`` function, or from a thread without its context.
    :raises HumanTimeout: If the request times out and there are no defaults.
    :raises QuestionsChanged: If an earlier run of the function asked a different question at this position.
    """
    conversation = _get_conversation("ask")
    if strict is None or "strict" in get_enforced_arguments(conversation.operator):
        strict = conversation.operator.strict
    if isinstance(options, str):
        conversation.report_mistake(
            f"options={options!r} makes each character an option. Pass a list, as in options=[{options!r}].",
            strict,
        )
    return conversation.ask(
        name,
        Question(
            subject=subject,
            body=body,
            options=tuple(options),
            form=form,
            assigned_users=assigned_users,
            defaults=defaults,
            multiple=multiple,
            response_timeout=response_timeout,
        ),
        strict,
    )


def once(name: str, do: Callable[[], Any]) -> Any:
    """Call *do* once, and return its recorded result whenever the function runs again.

    The result survives task retries. Clearing the task discards it. If the worker dies while *do* is
    running, or before its result is stored, the retry calls it again.

    *do* may call :func:`ask`. It then starts again after each answer, until it returns. A side effect
    before its last question therefore needs a ``once`` of its own.

    :param name: Identifies the call when the function runs again. In a loop, each item needs its own name.
    :param do: A side effect that must not be repeated, such as a payment, or a query whose result must
        not change.
    :returns: A copy of the result, converted to JSON types.
    :raises NotAsking: If called outside a ``@task.asking`` function.
    """
    return _get_conversation("once").call_once(name, do)


def _get_conversation(name: str) -> Conversation:
    conversation = _CURRENT.get()
    if conversation is None:
        raise NotAsking(
            f"{name}() must be called from a running @task.asking function, in the same thread or "
            "through asyncio.to_thread(). In other tasks, use HITLOperator or @task.hitl."
        )
    return conversation


class AskingFunctionOperator(DecoratedOperator, HITLOperator):
    """The operator for ``@task.asking``.

    :param notifiers: Notifiers called for each question.
    :param assigned_users: The default assignees for each question.
    :param response_timeout: The default timeout for each question.
    :param strict: What happens if the subject or body of an answered question differs when the function runs
        again. ``True`` fails the task, as do probable mistakes such as ``if ask(...):``. ``False`` applies
        the answer. By default, the answer applies and the change is reported.
    """

    custom_operator_name: str = "@task.asking"
    template_fields = FunctionOperator.template_fields
    shallow_copy_attrs: Sequence[str] = ("python_callable",)

    def __init__(
        self, *, python_callable: Callable[..., Any], strict: bool | None = None, **kwargs: Any
    ) -> None:
        passed_names = self._list_passed_arguments(kwargs)
        for name in ("options", "form", "params", "multiple", "defaults", "body"):
            if name in passed_names:
                raise InvalidQuestion(f'"{name}" is an argument of ask(), not of @task.asking.')
        set_fallback_argument(kwargs, "subject", derive_subject(python_callable))
        policy = kwargs.get("policy")
        policy_fields = policy.written() if isinstance(policy, ApprovalPolicy) else {}
        settings = {**policy_fields, **kwargs}
        if settings.get("approve_if") is not None or settings.get("on_timeout") == "default":
            raise InvalidQuestion(
                '@task.asking does not support "approve_if" or on_timeout="default". Give ask() defaults.'
            )
        self.strict = strict
        withholds_keys = kwargs.pop(WITHHOLD_ARGUMENT, False)
        super().__init__(python_callable=python_callable, options=Computed(), **kwargs)
        self._withholds_keys = withholds_keys

    def execute(self, context: Context) -> Any:
        """Run the function until it returns or reaches an unanswered question."""
        runner = self._create_runner(context)
        replies: Sequence[PastEvent] = ()
        if runner.past_events:
            # A withdrawal ends the task, whatever the function would ask now.
            state = self._build_placeholder_state(runner)
            runner.fail_if_withdrawn(state)
            replies = assess_past_events(runner.past_events, state).replies
        conversation = Conversation(self, runner, answered=[], unused_replies=UnusedReplies(runner, replies))
        return self._publish_result(context, self._run_conversation(conversation))

    def _build_placeholder_state(self, runner: RequestRunner) -> RequestState:
        """Describe the task for an outcome that belongs to none of its questions."""
        task_args = runner.arguments
        users = assignees.parse_users(task_args.assigned_users) if task_args.policy is None else ()
        return RequestState(
            approval_key=task_args.approval_key or self.task_id,
            kind=self.kind,
            question=AskedQuestion(subject=str(task_args.subject), options=(), assigned_users=users),
            try_number=runner.context["ti"].try_number,
        )

    def execute_complete(self, context: Context, event: dict[str, Any], **kept: Any) -> Any:
        """Validate the answer and replay the function.

        :param kept: The progress of the function; see ``hitl/replay.py``.
        """
        if not comms.is_task_running(context):
            return super().execute_complete(context, event)
        progress = replay.parse_progress(kept)
        runner = self._create_runner(context, **kept)
        if "name" in progress["asked"]:
            runner.call = Call.from_records(progress["asked"], progress["answered"])
        finish_latest = None
        try:
            decided = runner.resume(event)
        except HumanTimeout as error:
            entry: QuestionRecord = {"answer": None, "reason": error.reason}
        else:
            finish_latest = partial(runner.finish, decided)
            entry = {"answer": decided.answer.model_dump(mode="json"), "reason": None}
        answered = [*progress["answered"], progress["asked"] | entry]
        self.log.info("Running the function again from the start with %d answers.", len(answered))
        unused_replies = UnusedReplies.load(runner, progress["known"])
        return self._run_conversation(
            Conversation(self, runner, answered, unused_replies, finish_latest, progress["done"])
        )

    def _run_conversation(self, conversation: Conversation) -> Any:
        token = _CURRENT.set(conversation)
        try:
            value = conversation.call_function()
        except Exception:
            conversation.finish_latest_request()
            raise
        finally:
            _CURRENT.reset(token)
        conversation.finish_latest_request()
        conversation.check_replay_complete()
        return prepare_returned_forms(value, conversation.filled_forms)

    def build_question_state(self, runner: RequestRunner, question: Question) -> RequestState:
        """Build the request state for one question."""
        overrides = question.said()
        for name in ("assigned_users", "response_timeout"):
            if overrides[name] is None:
                del overrides[name]
        overrides = drop_enforced_arguments(self, overrides)
        return runner.build_state(apply_overrides(self, runner.arguments, overrides))

    def _find_answer_errors(
        self, runner: RequestRunner, state: RequestState, answer: Answer
    ) -> Sequence[str]:
        reasons = super()._find_answer_errors(runner, state, answer)
        conversation = _CURRENT.get()
        if reasons or conversation is None or conversation.fill_form is None:
            return reasons
        return arguments.collect_errors(conversation.fill_form, answer.params_input)
