"""Run the request of a decorated function. Only a task that opens or resumes one imports this module."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NoReturn, cast

from airflow.sdk import Param
from pydantic import BaseModel

from airflow_handoff._arguments import computed_users, enforcement
from airflow_handoff._kinds.computed import UNSET, Computed, Question
from airflow_handoff._kinds.content import PlainContent
from airflow_handoff._request import opening
from airflow_handoff._request.content import AskAgain, build_revised_question
from airflow_handoff._request.errors import WiringError
from airflow_handoff._request.functions import await_result, select_context_values
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.session import RequestSession
from airflow_handoff._results import hints, shapes
from airflow_handoff._results.forms import form_secrets
from airflow_handoff._results.forms.form_models import FilledForm
from airflow_handoff._results.forms.prefilled import FormModel, list_prefilled_fields
from airflow_handoff._results.held import UNREADABLE_ERRORS, HeldResult, ResultChanged, StoredProposal
from airflow_handoff._schema import keys
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import PATCH_FIELDS, digest
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.policy_fields import ANYONE
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.result import ENGLISH, get_correction_field_names, render_result
from airflow_handoff.hitl.question import Answer, FormField
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import MAX_REASONS, Refused

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._kinds.arrival import ArrivalCheck
    from airflow_handoff._kinds.operators import (
        ApprovalFunctionTask,
        DecoratedTask,
        EntryFunctionTask,
        FunctionTask,
        RequestTask,
    )
    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff._results.options import ResultOptions
    from airflow_handoff._results.pending import Release
    from airflow_handoff._results.rounds.revisions import ResultReviser
    from airflow_handoff.hitl.verdict import Revised

_UNSET: Any = object()
#: The resume argument with the fields that an instance of the form's model has prefilled.
_PREFILLED_KEY = "prefilled"
_NOT_REVISED_NOTICE = (
    "Asked again: the revision did not replace the result, so it is computed and shown anew."
)
#: Never reword this. Requests and drafts store it, and nothing else tells it from a body that the Dag wrote.
_NO_RESULT_BODY = "The task has produced no result."


class FunctionRequest(PlainContent):
    """The request of ``@task.hitl``, ``@task.hitl_entry`` or ``@task.hitl_branch``.

    :param form_error: Why the decorator's form cannot be asked. A pending request still finishes.
    """

    def __init__(self, session: RequestSession, form_error: str | None) -> None:
        super().__init__(session)
        task = cast("FunctionTask", session.task)
        self.task = task
        self.function: Callable[..., Any] = task.python_callable
        self.form_model: type[BaseModel] | None = task.form_model
        self._form_error = form_error

    def create_state(self, *, is_new_request: bool = False) -> RequestState:
        """Call the function, and return the request that it describes."""
        if is_new_request and self._form_error:
            raise InvalidQuestion(self._form_error)
        return self._build_first_state(is_new_request)

    def _build_first_state(self, is_new_request: bool) -> RequestState:
        value = call_decorated_function(self.task, self.session.context)
        question_fields = self._convert_to_question(value).get_given_fields()
        question = Question(**enforcement.drop_enforced_arguments(self.task, question_fields))
        state = self._build_question_state(question, is_new_request)
        if self.form_model is not None and (prefilled := list_prefilled_fields(question.form)):
            self.session.extra_kwargs[_PREFILLED_KEY] = prefilled
            self._describe_model(self.form_model).check_initial_values(state.question.form)
        return state

    def _describe_model(self, model_class: type[BaseModel]) -> FormModel:
        return FormModel(partial(FilledForm, model_class), self.session.extra_kwargs.get(_PREFILLED_KEY, ()))

    def _build_question_state(self, question: Question, is_new_request: bool) -> RequestState:
        """Merge the function's question with the decorator's arguments."""
        overrides = {name: value for name, value in question.get_given_fields().items() if name != "result"}
        if overrides.pop("before", None) is not None:
            raise InvalidQuestion('"before" is supported only by @task.approval.')
        if "form" in overrides:
            self._check_form(overrides["form"])
        request_args = apply_overrides(self.task, self.session.arguments, overrides)
        if isinstance(request_args.options, Computed):
            raise InvalidQuestion(
                f"{self.task.task_id!r} has no options. Pass them to the decorator or return them in a "
                "Question."
            )
        if self.task.kind == "approval":
            request_args = replace(request_args, read_result=lambda: question.result)
        return self.session.build_state(request_args, is_new_request=is_new_request)

    def _convert_to_question(self, value: Any) -> Question:
        """Convert the function's return value to a question.

        :raises InvalidQuestion: If it is neither a string nor a question.
        """
        if isinstance(value, Question):
            return value
        if isinstance(value, AskedQuestion):
            return Question(
                subject=value.subject,
                body=value.body,
                options=value.options,
                form=convert_fields_to_params(value.form),
                assigned_users=[user.model_dump() for user in value.assigned_users] or UNSET,
                multiple=value.multiple,
            )
        if value is None:
            return Question()
        if isinstance(value, str):
            return Question(body=value)
        raise InvalidQuestion(
            f"{self.function.__qualname__} must return a string (the body) or a Question, got "
            f"{type(value).__name__}."
        )

    def _check_form(self, form: Any) -> None:
        model = type(form) if isinstance(form, BaseModel) else form
        if hints.is_model(model) and model is not self.form_model:
            raise InvalidQuestion(
                f"{model.__qualname__} is not the form of {self.task.task_id!r}. Pass "
                f"form={model.__qualname__} to the decorator. The Question can then provide an instance "
                "with initial values."
            )

    def find_answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Return the reasons why the task's model does not accept the answer, if it has a model."""
        reasons = super().find_answer_errors(state, answer)
        if reasons or self.form_model is None:
            return reasons
        fill = self._describe_model(self.form_model).fill_with_answer
        return arguments.collect_errors(fill, state.question.form, answer.params_input)

    def build_return_value(self, state: RequestState, answer: Answer, standard_result: dict[str, Any]) -> Any:
        """Return the standard result. If the form is a model, the values are an instance of it."""
        if self.form_model is None:
            return standard_result
        filled_form = FilledForm(self.form_model, answer.params_input)
        return {**standard_result, "params_input": filled_form.prepare_for_xcom()}


class EntryRequest(FunctionRequest):
    """The request of ``@task.hitl_entry``."""

    task: EntryFunctionTask

    def find_answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Also require the secrets of the task's model."""
        reasons = super().find_answer_errors(state, answer)
        # Another option may decline the form, and then needs no secret.
        if reasons or self.form_model is None or list(answer.chosen_options) != [self.task.OK]:
            return reasons
        filled_form = FilledForm(self.form_model, answer.params_input)
        return arguments.collect_errors(form_secrets.check_secrets_are_entered, filled_form.model)

    def build_return_value(self, state: RequestState, answer: Answer, standard_result: dict[str, Any]) -> Any:
        """Return only the model if OK is the only option."""
        value = super().build_return_value(state, answer, standard_result)
        if self.form_model is not None and list(state.question.options) == [self.task.OK]:
            return value["params_input"]
        return value


class ResultRequest(FunctionRequest):
    """The request of ``@task.approval``, which holds the function's result until it is approved."""

    task: ApprovalFunctionTask

    def __init__(self, session: RequestSession, form_error: str | None, options: ResultOptions) -> None:
        super().__init__(session, form_error)
        self.options = options

    @cached_property
    def held_result(self) -> HeldResult:
        """The result."""
        return HeldResult(self.options, self.session, has_multiple_outputs=bool(self.task.multiple_outputs))

    def _build_first_state(self, is_new_request: bool) -> RequestState:
        """Return the request for the function's result, or for the first draft of an earlier attempt."""
        build_state = partial(self._build_result_state, is_new_request=is_new_request)
        if is_new_request and "revise" in self.session.policy.callables:
            state = self._create_reviser().start_first_round(self._compute_question_fields, build_state)
        else:
            state = build_state(self._compute_question_fields())
        proposal = self.held_result.latest_proposal
        is_asked = is_new_request and state.policy is not opening.APPROVED_BY_RULE
        if is_asked and proposal and self._is_correctable and self._arrival and not self._has_asked_before():
            self._arrival.check_proposal(proposal.result)
        return state

    @property
    def _is_correctable(self) -> bool:
        return bool(self.options.edit or self.options.allow_exclude)

    def _has_asked_before(self) -> bool:
        from airflow_handoff._checks import checks

        return self.session.began_before and checks.continues_request(self.session.context["ti"])

    @cached_property
    def _arrival(self) -> ArrivalCheck | None:
        """The check that work gets what is decided, unless the task is outside a Dag."""
        from airflow_handoff._kinds.arrival import ArrivalCheck
        from airflow_handoff._kinds.old_inputs import OldInputs

        old_inputs = OldInputs.from_session(self.session)
        return ArrivalCheck(self.held_result, old_inputs) if old_inputs else None

    def _create_reviser(self) -> ResultReviser:
        from airflow_handoff._results.rounds.revisions import ResultReviser

        return ResultReviser(self, self.held_result, Question)

    def start_next_round(self, state: RequestState, verdict: Revised) -> RequestState:
        """Return *state* with the draft of the next round."""
        old_result = None
        with suppress(*UNREADABLE_ERRORS):  # The revision reports that, if it needs the result.
            old_result = self.held_result.read_stored_result()
        try:
            next_round = self._create_reviser().start_next_round(state, verdict)
        except ResultChanged as change:
            self._recompute_and_reopen(state, verdict.answer, f"Asked again: {change.reason}")
        proposal = self.held_result.latest_proposal
        if self._arrival and proposal and old_result is not None:
            self._arrival.check_revised_result(old_result, proposal.result)
        elif self._arrival:
            self._arrival.old_inputs.check_revised_question(state, next_round)
        return next_round

    def _compute_question_fields(self) -> dict[str, Any]:
        """Call the function, and return the fields of its :class:`Question`, including the result."""
        value = call_decorated_function(self.task, self.session.context)
        if isinstance(value, (Question, AskedQuestion)):
            question_fields = self._convert_to_question(value).get_given_fields()
        else:
            question_fields = {"result": value}
        if "result" not in question_fields:  # The body is the result.
            question_fields["result"] = question_fields.get("body")
            if "body" in question_fields:
                question_fields["body"] = None
        return question_fields

    def _build_result_state(
        self, question_fields: Mapping[str, Any], *, is_new_request: bool
    ) -> RequestState:
        question, stored_proposal = self._store_proposal(question_fields)
        # A cursor can be read only once.
        question = replace(question, result=stored_proposal.proposal.result)
        return stored_proposal.attach_to_request(self._build_question_state(question, is_new_request))

    def _store_proposal(self, question_fields: Mapping[str, Any]) -> tuple[Question, StoredProposal]:
        """Store a result, and return the question that asks for its approval.

        :param question_fields: The fields of a :class:`Question`, including the result.
        """
        question_fields = enforcement.drop_enforced_arguments(self.task, question_fields)
        result = question_fields["result"]
        hint = self.options.hint
        if isinstance(result, BaseModel) and type(result) not in hints.list_members(hint):
            raise InvalidQuestion(
                f"{self.function.__qualname__} returns a {type(result).__qualname__}. Annotate "
                f"it with `-> {type(result).__qualname__}`, or `-> {type(result).__qualname__} | Question`, "
                "so that downstream tasks can deserialize the result."
            )
        body = question_fields.get("body", self.session.arguments.body)
        stored_proposal = self.held_result.store_proposal(result, question_fields.get("before"), body)
        if self._is_correctable and self._arrival and stored_proposal.shown_result:
            totals = self._arrival.list_fixed_totals(stored_proposal.proposal)
            with_totals = stored_proposal.shown_result.model_copy(update={"totals": totals})
            stored_proposal = replace(stored_proposal, shown_result=with_totals)
        overrides = {name: value for name, value in question_fields.items() if name != "before"}
        if self.options.edit or stored_proposal.proposal.table:
            overrides["form"] = _build_review_form(self.session, question_fields, stored_proposal)
        if body is None and shapes.is_result_missing(result, hint):
            overrides["body"] = _NO_RESULT_BODY
        shown_result = stored_proposal.shown_result
        is_text = isinstance(result, str)
        form_shows_result = self.options.edit is True and not is_text
        if shown_result is None or shown_result.is_private or shown_result.table or form_shows_result:
            return Question(**overrides), stored_proposal
        if shown_result.value is None and question_fields.keys() == {"result"}:
            raise InvalidQuestion(
                f"The result has more than {MAX_CHARS:,} characters, which is the most that approvers can be "
                'shown. Return less, or summarize it in "body".'
            )
        overrides["body"] = result if is_text else render_result(shown_result, ENGLISH, layout=Layout.EXACT)
        return Question(**overrides), stored_proposal

    def apply_revision(self, state: RequestState, revision: Any) -> RequestState:
        """Replace the result too, so that the rejected one is never released.

        :raises InvalidQuestion: If *revision* does not provide a new result.
        """
        is_partial = isinstance(revision, Question)
        changes = revision.get_given_fields() if is_partial else {}
        result = changes.pop("result", _UNSET)
        before = changes.pop("before", _UNSET)
        if is_partial:
            revision = Question(**changes)
        new_question = state.replace_question(build_revised_question(state, revision)).question
        if not is_partial:
            changes["body"] = new_question.body
        if result is _UNSET:
            rejected_result = self.held_result.read_stored_result()
            if rejected_result is None:
                return state.replace_question(new_question, held=digest.hash_value(value=None))
            self._check_body_is_result(state, rejected_result, changes.get("body"))
            result = new_question.body
        if changes.get("body") == _NO_RESULT_BODY:  # A new draft inherits the body of the previous round.
            del changes["body"]
        if "form" not in changes:
            result_fields = {*self.held_result.fields, *get_correction_field_names(state)}
            own_fields = {
                name: field for name, field in new_question.form.items() if name not in result_fields
            }
            changes["form"] = convert_fields_to_params(own_fields)
        if before is _UNSET:
            before = self.held_result.read_stored_result(keys.XCom.BEFORE) if state.files else None
        question_fields = {"body": self.session.arguments.body, **changes, "result": result, "before": before}
        review_question, stored_proposal = self._store_proposal(question_fields)
        question = Question(body=review_question.body, form=review_question.form).apply_to(new_question)
        return stored_proposal.attach_to_request(state.replace_question(question))

    def _check_body_is_result(self, state: RequestState, rejected: Any, new_body: str | None) -> None:
        was_body = isinstance(rejected, str) and (state.question.body or "").endswith(rejected)
        if not was_body or new_body is None:
            raise InvalidQuestion(
                f'"revise" changed the question of {self.task.task_id!r} but not its result, so the rejected '
                "result would be released. Return airflow_handoff.decorators.Question(result=...)."
            )

    def _recompute_and_reopen(self, state: RequestState, answer: Answer, reason: str) -> NoReturn:
        """Run the function again and reopen the request, because the stored result was not the one shown."""
        new_state = self.create_state()
        notice = f"**{reason}**"
        body = "\n\n".join(filter(None, (notice, new_state.question.body)))
        question = new_state.question.model_copy(update={"body": body})
        retained: dict[str, object] = {
            "refused": state.refused,
            "deadline": state.deadline,
            "round": state.round,
            "result_round": state.round,
            "earlier": (*state.earlier, *state.votes),
        }
        if new_state.result is not None:
            retained["result"] = new_state.result.model_copy(update={"notice": notice})
        new_state = new_state.model_copy(update=retained).replace_question(question)
        raise AskAgain(new_state, Refused((reason,), answer=answer))

    def build_return_value(self, state: RequestState, answer: Answer, standard_result: dict[str, Any]) -> Any:
        """Release the approved result, or ask again if it is not the one that was shown."""
        if self.task.APPROVE not in answer.chosen_options:
            return None  # A rejected result is never passed downstream.
        try:
            release = self.held_result.compute_release(state, answer.params_input)
        except ResultChanged as change:
            self._recompute_and_reopen(state, answer, f"Asked again: {change.reason}")
        if release.result is not None and state.result_round < state.round:
            self._recompute_and_reopen(state, answer, _NOT_REVISED_NOTICE)
        if (
            answer.respondent is None
        ):  # An edit of the Dag may have removed the reader of a counted correction.
            for _, problem in self._find_lost_corrections(state, answer):
                raise WiringError(problem)
        value = self.held_result.publish_release(state, answer, release)
        if self.options.edit or self.options.row_key:
            self._record_corrections(release)
        return value

    def _record_corrections(self, release: Release) -> None:
        if release.table is None:  # An empty result has no table that pushes these.
            if self.options.row_key:
                self.session.records[keys.EXCLUDED] = []
            if not self.held_result.fields:
                self.session.records[keys.DIFF] = {}

    def apply_corrections(self, state: RequestState, values: Mapping[str, Any]) -> RequestState:
        """Return *state* with the result that these form values would release."""
        return self.held_result.store_corrections(state, values)

    def find_answer_errors(self, state: RequestState, answer: Answer) -> Sequence[str]:
        """Also check the corrections of an approval."""
        if self.task.APPROVE not in answer.chosen_options:  # A rejection needs no valid form.
            return ()
        reasons = super().find_answer_errors(state, answer)
        reasons = reasons or self.held_result.find_approval_errors(state, answer.params_input)
        if reasons:
            return reasons
        losses = self._find_lost_corrections(state, answer)
        for _, problem in losses:
            self.session.log.warning("%s", problem)
        return [reason for reason, _ in losses[:MAX_REASONS]]

    def _find_lost_corrections(self, state: RequestState, answer: Answer) -> list[tuple[str, str]]:
        release = self._find_corrected_release(state, answer)
        if release is None or self._arrival is None:
            return []
        return list(self._arrival.find_lost_corrections(state, answer.params_input, release))

    def find_unconfirmed_totals(self, state: RequestState, answer: Answer) -> Mapping[str, str]:
        """Return the totals that work may read, and that the answer leaves outdated without saying so."""
        release = self._find_corrected_release(state, answer)
        if release is None or self._arrival is None:
            return {}
        return self._arrival.find_unconfirmed_totals(state, answer, release)

    def _find_corrected_release(self, state: RequestState, answer: Answer) -> Release | None:
        if self.task.APPROVE not in answer.chosen_options or not (self.held_result.fields or state.table):
            return None
        try:
            release = self.held_result.compute_release(state, answer.params_input)
        except ResultChanged:  # The request is asked again instead of releasing anything.
            return None
        return release if release.corrected_paths else None


def _build_review_form(
    session: RequestSession, question_fields: Mapping[str, Any], stored_proposal: StoredProposal
) -> dict[str, Any]:
    """Return the fields that correct the result, followed by the request's own."""
    if "form" in question_fields:
        own_params = form_secrets.build_params_without_secrets(question_fields["form"])
    else:
        own_params = convert_fields_to_params(session.arguments.form)
    editable = stored_proposal.proposal.fields
    table = stored_proposal.proposal.table
    duplicates = own_params.keys() & editable.keys()
    if table:
        duplicates |= {*own_params, *editable} & set(PATCH_FIELDS)
    if duplicates:
        raise InvalidQuestion(
            f"{sorted(duplicates)!r} are fields of both the form and the result. Rename the form fields."
        )
    patch_params = table.build_patch_params() if table else {}
    return {**editable, **patch_params, **own_params}


def call_decorated_function(operator: DecoratedTask, context: Context) -> Any:
    """Call the decorated function, passing context values by parameter name as ``@task`` does."""
    values = select_context_values(operator, context)
    value = operator.python_callable(*operator.op_args, **operator.op_kwargs, **values)
    return await_result(value)


def convert_fields_to_params(form: Mapping[str, FormField]) -> dict[str, Param]:
    """Convert form fields back to params."""
    params = {}
    for name, field in form.items():
        if field.has_default:
            params[name] = Param(field.value, description=field.description, schema=dict(field.schema))
        else:
            params[name] = Param(description=field.description, schema=dict(field.schema))
    return params


def apply_overrides(
    operator: RequestTask, request_args: RequestArguments, overrides: Mapping[str, Any]
) -> RequestArguments:
    """Return the arguments with computed values. ``approve_if`` can read them from the operator."""
    values = dict(overrides)
    if isinstance(values.get("defaults"), str):
        values["defaults"] = [values["defaults"]]
    if "form" in values:
        params = form_secrets.build_params_without_secrets(values["form"])
        values["form"] = arguments.build_form_fields(params, dag=operator.get_dag())
        operator.params = arguments.build_default_params(values["form"])
    empty_restrictions = request_args.empty_restrictions
    if "assigned_users" in values:
        users = _choose_users(values["assigned_users"], request_args)
        values["assigned_users"] = users
        empty_restrictions -= {"assigned_users"}
        if computed_users.is_nobody(users):
            empty_restrictions |= {"assigned_users"}
    for name, value in values.items():
        setattr(operator, name, value)
    return replace(request_args, empty_restrictions=empty_restrictions, **values)


def _choose_users(computed: object, request_args: RequestArguments) -> object:
    """Return the users that a function has computed, or the decorator's instead of ``None``."""
    if isinstance(computed, Iterator):
        return list(computed)
    if computed is not None:
        return computed
    has_only_groups = request_args.assigned_users is None and request_args.effective_policy.fields.get(
        "groups"
    )
    return ANYONE if has_only_groups else request_args.assigned_users  # The groups restrict it.
