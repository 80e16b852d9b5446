"""The operators for ``@task.approval``, ``@task.hitl``, ``@task.hitl_entry`` and ``@task.hitl_branch``.

The decorated function runs once, before the request opens, and returns the body or a :class:`Question`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from types import SimpleNamespace
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    NoReturn,
    Union,
    cast,
    get_type_hints,
)

from airflow.sdk import Param
from pydantic import BaseModel

from airflow_handoff._arguments import effective, enforcement, mapping
from airflow_handoff._request import arguments, dagchecks
from airflow_handoff._request.coroutines import await_result
from airflow_handoff._request.expansion import build_index_matcher
from airflow_handoff._request.function_arguments import select_context_values
from airflow_handoff._results import form_secrets, held, modelform, outputs, unions
from airflow_handoff._results.form_models import FilledForm
from airflow_handoff._results.held import HeldResult, ResultChanged, StoredProposal
from airflow_handoff._results.options import ResultOptions
from airflow_handoff._schema import keys
from airflow_handoff.compat.structure import MappedOperator, add_mapped_task_check
from airflow_handoff.compat.taskflow import DecoratedOperator, task_decorator_factory
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import PATCH_FIELDS, digest
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.policy import CONTINUE
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.result import (
    ENGLISH,
    get_correction_field_names,
    mask_body,
    render_result,
)
from airflow_handoff.hitl.question import Answer, FormField
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.operators.calls import refuse_calls_in_tasks
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)
from airflow_handoff.operators.outputs import WITHHOLD_ARGUMENT

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff._request.runner import RequestRunner
    from airflow_handoff._results.revisions import ResultReviser
    from airflow_handoff.hitl import annotations as types
    from airflow_handoff.hitl.verdict import Revised
    from airflow_handoff.operators.keywords import Form

#: The XCom that stores the function's result while it is pending approval, and after a rejection.
RESULT_KEY = keys.XCom.PENDING_RESULT
#: The XCom that lists the reviewer's corrections, with each field's value before and after.
DIFF_KEY = held.DIFF_KEY
#: The XCom that lists the rows that were excluded from a table.
EXCLUDED_KEY = held.EXCLUDED_KEY
_UNSET: Any = object()
_NOT_REVISED_NOTICE = (
    "Asked again: the revision did not replace the result, so it is computed and shown anew."
)
_NO_RESULT_BODY = "The task has produced no result."
_FORM_AND_PARAMS_ERROR = (
    '"form" and "params" both describe the form. Move the fields from "params" into "form".'
)


class Computed:
    """Placeholder for an argument that the function computes at run time."""

    def __repr__(self) -> str:
        return "computed when the task runs"


@dataclass(frozen=True)
class Question:
    """A request computed by a decorated function. Omitted fields default to the decorator's arguments.

    Import this class from ``airflow_handoff.decorators``. The ``Question`` in
    ``airflow_handoff.operators.hitl`` is the complete, stored form of a request. Decorated functions and
    ``revise`` may return either.

    :param subject: The title of the request.
    :param body: Details in Markdown.
    :param options: The options to choose from.
    :param form: The form: a mapping of ``Param`` objects or default values, or a Pydantic model.
    :param assigned_users: The users who may answer.
    :param defaults: The options chosen on timeout.
    :param multiple: Whether more than one option may be chosen.
    :param response_timeout: How long to wait for an answer.
    :param result: For ``@task.approval``, the value to show and to return on approval. Defaults to the body.
        ``revise`` uses it to replace a rejected result.
    :param before: For ``@task.approval``, the rows, the text or the fields that the result replaces.
        Approvers see the differences.
    :param attachments: Files for approvers to review, by name.
    """

    subject: str = _UNSET
    body: str | None = _UNSET
    options: Sequence[str] = _UNSET
    form: Form | None = _UNSET
    assigned_users: types.Users | None = _UNSET
    defaults: types.Texts | None = _UNSET
    multiple: bool = _UNSET
    response_timeout: types.Timeout | None = _UNSET
    result: Any = _UNSET
    before: Any = _UNSET
    attachments: types.Attachments | None = _UNSET

    def said(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        return {name: value for name, value in values.items() if value is not _UNSET}

    def changing(self, asked: AskedQuestion) -> AskedQuestion:
        """Apply this result of ``revise`` to *asked*.

        :raises InvalidQuestion: If it sets a field that ``revise`` cannot change.
        """
        overrides = self.said()
        overrides.pop("attachments", None)  # The runner stores them.
        if unsupported := overrides.keys() - {"subject", "body", "options", "form", "multiple"}:
            raise InvalidQuestion(
                f'"revise" can change only the content of a request, not {", ".join(sorted(unsupported))}.'
            )
        if "form" in overrides:
            params = modelform.convert_form_to_params(overrides["form"])
            overrides["form"] = arguments.build_form_fields(params)
        if "options" in overrides:
            overrides["options"] = tuple(overrides["options"])
        return asked.model_copy(update=overrides)


class FunctionOperator(DecoratedOperator, HITLOperator):
    """Base class for the operators of HITL decorators.

    :param subject: The title. Defaults to the first line of the function's docstring, or else its name.
    :param form: The form; see :class:`Question`. A mapping can also be passed as ``params``. With a Pydantic
        model, the answer's values are returned as an instance of it.
    """

    template_fields: Sequence[str] = ("op_args", "op_kwargs", *HITLOperator.template_fields)
    shallow_copy_attrs: Sequence[str] = ("python_callable", "form_model")
    #: Whether the decorator or the function must provide options.
    needs_options: ClassVar[bool] = False

    def __init__(
        self, *, python_callable: Callable[..., Any], form: Form | None = None, **kwargs: Any
    ) -> None:
        if form is not None:
            if "params" in self._list_passed_arguments(kwargs):
                raise InvalidQuestion(_FORM_AND_PARAMS_ERROR)
            kwargs["params"] = modelform.convert_form_to_params(form)
            object.__setattr__(self, "_given_params", frozenset(kwargs["params"]))
        self.form_model = form if modelform.is_model(form) else None
        self._register_models(python_callable, {**vars(self), "form": form})
        set_fallback_argument(kwargs, "subject", derive_subject(python_callable))
        if self.needs_options:
            set_fallback_argument(kwargs, "options", Computed())
        withholds_keys = kwargs.pop(WITHHOLD_ARGUMENT, False)
        super().__init__(python_callable=python_callable, **kwargs)
        self._withholds_keys = withholds_keys

    @classmethod
    def _register_models(cls, function: Callable[..., Any], operator_args: Mapping[str, Any]) -> None:
        """Allow downstream tasks to deserialize the models that a task with these arguments returns."""
        if modelform.is_model(form := operator_args.get("form")):
            modelform.register_model(form)
            outputs.register_field_classes(form)

    def _create_state(self, runner: RequestRunner, *, is_new_request: bool = False) -> RequestState:
        value = call_decorated_function(self, runner.context)
        question_fields = self._convert_to_question(runner, value).said()
        question = Question(**enforcement.drop_enforced_arguments(self, question_fields))
        return self._build_question_state(runner, question, is_new_request)

    def _build_question_state(
        self, runner: RequestRunner, question: Question, is_new_request: bool
    ) -> RequestState:
        """Merge the function's question with the decorator's arguments."""
        overrides = {name: value for name, value in question.said().items() if name != "result"}
        if overrides.pop("before", None) is not None:
            raise InvalidQuestion('"before" is supported only by @task.approval.')
        if "form" in overrides:
            self._check_form(overrides["form"])
        request_args = apply_overrides(self, runner.arguments, overrides)
        if isinstance(request_args.options, Computed):
            raise InvalidQuestion(
                f"{self.task_id!r} has no options. Pass them to the decorator or return them in a Question."
            )
        if isinstance(self, ApprovalFunctionOperator):
            request_args = replace(request_args, read_result=lambda: question.result)
        return runner.build_state(request_args, is_new_request=is_new_request)

    def _convert_to_question(self, runner: RequestRunner, value: Any) -> Question:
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
                assigned_users=[user.model_dump() for user in value.assigned_users] or None,
                multiple=value.multiple,
            )
        if value is None:
            return Question()
        if isinstance(value, str):
            return Question(body=value)
        raise InvalidQuestion(
            f"{self.python_callable.__qualname__} must return a string (the body) or a Question, got "
            f"{type(value).__name__}."
        )

    def _check_form(self, form: Any) -> None:
        model = type(form) if isinstance(form, BaseModel) else form
        if modelform.is_model(model) and model is not self.form_model:
            raise InvalidQuestion(
                f"{model.__qualname__} is not the form of {self.task_id!r}. Pass "
                f"form={model.__qualname__} to the decorator. The Question can then provide an instance "
                "with initial values."
            )

    def _find_answer_errors(
        self, runner: RequestRunner, state: RequestState, answer: Answer
    ) -> Sequence[str]:
        reasons = super()._find_answer_errors(runner, state, answer)
        if reasons or self.form_model is None:
            return reasons
        return arguments.collect_errors(FilledForm, self.form_model, answer.params_input)

    def _build_return_value(
        self, runner: RequestRunner, state: RequestState, answer: Answer, standard_result: dict[str, Any]
    ) -> Any:
        if self.form_model is None:
            return standard_result
        return {
            **standard_result,
            "params_input": FilledForm(self.form_model, answer.params_input).prepare_for_xcom(),
        }


class HITLFunctionOperator(FunctionOperator, HITLOperator):
    """``@task.hitl``; see :class:`airflow_handoff.operators.hitl.HITLOperator`."""

    custom_operator_name: str = "@task.hitl"
    needs_options = True


class HITLBranchFunctionOperator(FunctionOperator, HITLBranchOperator):
    """``@task.hitl_branch``; see :class:`airflow_handoff.operators.hitl.HITLBranchOperator`."""

    custom_operator_name: str = "@task.hitl_branch"
    needs_options = True

    def _create_state(self, runner: RequestRunner, *, is_new_request: bool = False) -> RequestState:
        state = super()._create_state(runner, is_new_request=is_new_request)
        self._resolve_branch_targets(state.question.options)
        return state


class HITLEntryFunctionOperator(FunctionOperator, HITLEntryOperator):
    """``@task.hitl_entry``. Returns the answer, which has the form values in ``params_input``.

    If the form is a Pydantic model and the only option is OK, it returns an instance of the model instead.
    """

    custom_operator_name: str = "@task.hitl_entry"

    def _find_answer_errors(
        self, runner: RequestRunner, state: RequestState, answer: Answer
    ) -> Sequence[str]:
        reasons = super()._find_answer_errors(runner, state, answer)
        # Another option may decline the form, and then needs no secret.
        if reasons or self.form_model is None or list(answer.chosen_options) != [self.OK]:
            return reasons
        filled_form = FilledForm(self.form_model, answer.params_input)
        return arguments.collect_errors(form_secrets.check_secrets_are_entered, filled_form.model)

    def _build_return_value(
        self, runner: RequestRunner, state: RequestState, answer: Answer, standard_result: dict[str, Any]
    ) -> Any:
        value = super()._build_return_value(runner, state, answer, standard_result)
        if self.form_model is not None and list(state.question.options) == [self.OK]:
            return value["params_input"]
        return value


class ApprovalFunctionOperator(FunctionOperator, ApprovalOperator):
    """``@task.approval``. The function's result is passed downstream only after it is approved.

    :param edit: ``True`` lets the reviewer correct the result before approving. A list of names limits this
        to those fields. The task returns the corrected result, and the ``diff`` XCom has each changed field's
        value before and after. A name can also be a column of a table, such as ``invoices.amount``.
    :param row_key: The column that identifies each row of the result, such as ``sku``, or of one of its
        fields, such as ``invoices.number``, or a list of such columns. The rows are then reviewed as a table.
    :param allow_exclude: Whether reviewers can exclude rows, each with a reason. The ``excluded`` XCom lists
        them.
    :param markdown: Whether to render a string result as Markdown, which hides its formatting characters from
        the approver. By default, it is shown character for character.
    :param not_secret: The fields and columns to show although Airflow would mask them because of their name,
        such as ``token_price``.
    :param sum_columns: The columns of a table whose sums approvers see. By default, the page chooses them.
    :param sum_by: The column for each of whose values the sums are separate, such as ``currency``.
    """

    custom_operator_name: str = "@task.approval"
    #: A rejected item has no return value.
    _withholds = True

    def __init__(
        self,
        *,
        python_callable: Callable[..., Any],
        edit: bool | str | Sequence[str] = False,
        markdown: bool = False,
        row_key: str | Sequence[str] | None = None,
        allow_exclude: bool = False,
        not_secret: str | Sequence[str] | None = None,
        sum_columns: str | Sequence[str] | None = None,
        sum_by: str | None = None,
        **kwargs: Any,
    ) -> None:
        self.edit = edit
        self.markdown = markdown
        self.row_key = row_key
        self.allow_exclude = allow_exclude
        self.not_secret = not_secret
        self.sum_columns = sum_columns
        self.sum_by = sum_by
        self._build_result_options(python_callable)  # Report invalid arguments when the Dag is parsed.
        # This overrides default_args. The result is stored in an XCom anyway, while it waits for approval.
        kwargs.setdefault("do_xcom_push", True)
        super().__init__(python_callable=python_callable, **kwargs)
        _check_on_reject(effective.get_argument(self, "on_reject"))

    @classmethod
    def _register_models(cls, function: Callable[..., Any], operator_args: Mapping[str, Any]) -> None:
        super()._register_models(function, operator_args)
        if modelform.is_model(hint := resolve_return_annotation(function)):
            modelform.register_model(hint)
        modelform.register_row_classes(hint)
        outputs.register_field_classes(hint)

    def _check_attributes(self) -> None:
        super()._check_attributes()
        _check_on_reject(effective.get_argument(self, "on_reject"))  # It may also be a template.
        if not self.do_xcom_push and (names := dagchecks.list_result_readers(self)):
            raise InvalidQuestion(
                f"{', '.join(names)} would receive None instead of the approved result. Set "
                f"do_xcom_push=True on {self.task_id!r}."
            )

    @property
    def _continues_on_reject(self) -> bool:
        return False  # Downstream tasks would run without a result.

    def _build_result_options(self, function: Callable[..., Any]) -> ResultOptions:
        return ResultOptions(
            hint=resolve_return_annotation(function),
            edit=self.edit,
            markdown=self.markdown,
            row_key=self.row_key,
            allow_exclude=self.allow_exclude,
            not_secret=self.not_secret,
            sum_columns=self.sum_columns,
            sum_by=self.sum_by,
        )

    def _get_held_result(self, runner: RequestRunner) -> HeldResult:
        if not isinstance(runner.held_result, HeldResult):
            options = self._build_result_options(self.python_callable)
            runner.held_result = HeldResult(options, runner, has_multiple_outputs=bool(self.multiple_outputs))
        return runner.held_result

    def _create_state(self, runner: RequestRunner, *, is_new_request: bool = False) -> RequestState:
        call_function = partial(self._compute_question_fields, runner)
        build_state = partial(self._build_result_state, runner, is_new_request=is_new_request)
        if is_new_request and "revise" in runner.policy.callables:
            return self._create_reviser(runner).start_first_round(call_function, build_state)
        return build_state(call_function())

    def _create_reviser(self, runner: RequestRunner) -> ResultReviser:
        from airflow_handoff._results.revisions import ResultReviser

        return ResultReviser(self._get_held_result(runner), Question)

    def _start_next_round(self, runner: RequestRunner, state: RequestState, verdict: Revised) -> RequestState:
        try:
            return self._create_reviser(runner).start_next_round(state, verdict)
        except ResultChanged as change:
            self._recompute_and_reopen(runner, state, verdict.answer, f"Asked again: {change.reason}")

    def _compute_question_fields(self, runner: RequestRunner) -> dict[str, Any]:
        """Call the function, and return the fields of its :class:`Question`, including the result."""
        value = call_decorated_function(self, runner.context)
        if isinstance(value, (Question, AskedQuestion)):
            question_fields = self._convert_to_question(runner, value).said()
        else:
            question_fields = {"result": value}
        if "result" not in question_fields:  # The body is the result.
            question_fields["result"] = question_fields.get("body")
            if "body" in question_fields:
                question_fields["body"] = None
        return question_fields

    def _build_result_state(
        self, runner: RequestRunner, question_fields: Mapping[str, Any], *, is_new_request: bool
    ) -> RequestState:
        question, stored_proposal = self._store_proposal(runner, question_fields)
        question = replace(
            question, result=stored_proposal.proposal.result
        )  # A cursor can be read only once.
        return stored_proposal.attach_to_request(self._build_question_state(runner, question, is_new_request))

    def _store_proposal(
        self, runner: RequestRunner, question_fields: Mapping[str, Any]
    ) -> tuple[Question, StoredProposal]:
        """Store a result, and return the question that asks for its approval.

        :param question_fields: The fields of a :class:`Question`, including the result.
        """
        question_fields = enforcement.drop_enforced_arguments(self, question_fields)
        result = question_fields["result"]
        hint = resolve_return_annotation(self.python_callable)
        if isinstance(result, BaseModel) and type(result) not in unions.list_members(hint):
            raise InvalidQuestion(
                f"{self.python_callable.__qualname__} returns a {type(result).__qualname__}. Annotate "
                f"it with `-> {type(result).__qualname__}`, or `-> {type(result).__qualname__} | Question`, "
                "so that downstream tasks can deserialize the result."
            )
        body = question_fields.get("body", runner.arguments.body)
        held_result = self._get_held_result(runner)
        stored_proposal = held_result.store_proposal(result, question_fields.get("before"), body)
        overrides = {name: value for name, value in question_fields.items() if name != "before"}
        if self.edit or stored_proposal.proposal.table:
            overrides["form"] = _build_review_form(runner, question_fields, stored_proposal)
        if body is None and unions.is_result_missing(result, hint):
            overrides["body"] = _NO_RESULT_BODY
        shown_result = stored_proposal.shown_result
        is_text = isinstance(result, str)
        form_shows_result = self.edit is True and not is_text
        if shown_result is None or shown_result.is_private or shown_result.table or form_shows_result:
            return Question(**overrides), stored_proposal
        if shown_result.value is None and question_fields.keys() == {"result"}:
            raise InvalidQuestion(
                f"The result has more than {MAX_CHARS:,} characters, which is the most that approvers can be "
                'shown. Return less, or summarize it in "body".'
            )
        overrides["body"] = result if is_text else render_result(shown_result, ENGLISH, layout=Layout.EXACT)
        return Question(**overrides), stored_proposal

    def _expose_question(self, state: RequestState) -> Mapping[str, Any]:
        row_params = super()._expose_question(state)
        self.body = mask_body(state.question.body, state.result)
        return row_params

    def _apply_corrections(
        self, runner: RequestRunner, state: RequestState, values: Mapping[str, Any]
    ) -> RequestState:
        return self._get_held_result(runner).store_corrections(state, values)

    def _find_answer_errors(
        self, runner: RequestRunner, state: RequestState, answer: Answer
    ) -> Sequence[str]:
        if self.APPROVE not in answer.chosen_options:  # A rejection needs no valid form.
            return ()
        reasons = super()._find_answer_errors(runner, state, answer)
        return reasons or self._get_held_result(runner).find_approval_errors(state, answer.params_input)

    def _apply_revision(self, runner: RequestRunner, state: RequestState, revision: Any) -> RequestState:
        """Replace the result too, so that the rejected one is never released.

        :raises InvalidQuestion: If *revision* does not provide a new result.
        """
        held_result = self._get_held_result(runner)
        is_partial = isinstance(revision, Question)
        changes = revision.said() if is_partial else {}
        result = changes.pop("result", _UNSET)
        before = changes.pop("before", _UNSET)
        if is_partial:
            revision = Question(**changes)
        new_question = super()._apply_revision(runner, state, revision).question
        if not is_partial:
            changes["body"] = new_question.body
        if result is _UNSET:
            rejected_result = held_result.read_stored_result()
            if rejected_result is None:
                return state.replace_question(new_question, held=digest.hash_value(value=None))
            self._check_body_is_result(state, rejected_result, changes.get("body"))
            result = new_question.body
        if changes.get("body") == _NO_RESULT_BODY:  # A new draft inherits the body of the previous round.
            del changes["body"]
        if "form" not in changes:
            result_fields = {*held_result.fields, *get_correction_field_names(state)}
            own_fields = {
                name: field for name, field in new_question.form.items() if name not in result_fields
            }
            changes["form"] = convert_fields_to_params(own_fields)
        if before is _UNSET:
            before = held_result.read_stored_result(keys.XCom.BEFORE) if state.files else None
        question_fields = {"body": runner.arguments.body, **changes, "result": result, "before": before}
        review_question, stored_proposal = self._store_proposal(runner, question_fields)
        question = Question(body=review_question.body, form=review_question.form).changing(new_question)
        return stored_proposal.attach_to_request(state.replace_question(question))

    def _check_body_is_result(self, state: RequestState, rejected: Any, new_body: str | None) -> None:
        was_body = isinstance(rejected, str) and (state.question.body or "").endswith(rejected)
        if not was_body or new_body is None:
            raise InvalidQuestion(
                f'"revise" changed the question of {self.task_id!r} but not its result, so the rejected '
                "result would be released. Return airflow_handoff.decorators.Question(result=...)."
            )

    def _build_records(self, state: RequestState, answer: Answer) -> dict[str, Any]:
        records = super()._build_records(state, answer)
        if self.APPROVE in answer.chosen_options:  # An empty result has no table that pushes these.
            records |= {DIFF_KEY: {}, EXCLUDED_KEY: []}
        return records

    def _recompute_and_reopen(
        self, runner: RequestRunner, state: RequestState, answer: Answer, reason: str
    ) -> NoReturn:
        """Run the function again and reopen the request, because the stored result was not the one shown."""
        new_state = self._create_state(runner)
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
        runner.discard_answer_and_reopen(new_state, Refused((reason,), answer=answer))

    def _build_return_value(
        self, runner: RequestRunner, state: RequestState, answer: Answer, standard_result: dict[str, Any]
    ) -> Any:
        if self.APPROVE not in answer.chosen_options:
            return None  # A rejected result is never passed downstream.
        held_result = self._get_held_result(runner)
        try:
            release = held_result.compute_approved_release(state, answer)
        except ResultChanged as change:
            self._recompute_and_reopen(runner, state, answer, f"Asked again: {change.reason}")
        if release.result is not None and state.result_round < state.round:
            self._recompute_and_reopen(runner, state, answer, _NOT_REVISED_NOTICE)
        return held_result.publish_release(state, answer, release)


def _build_review_form(
    runner: RequestRunner, question_fields: Mapping[str, Any], stored_proposal: StoredProposal
) -> dict[str, Any]:
    """Return the fields that correct the result, followed by the request's own."""
    if "form" in question_fields:
        own_params = modelform.convert_form_to_params(question_fields["form"])
    else:
        own_params = convert_fields_to_params(runner.arguments.form)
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


def _check_on_reject(on_reject: object) -> None:
    if on_reject == CONTINUE:
        raise InvalidQuestion(
            '@task.approval does not support on_reject="continue", because it never releases a rejected '
            'result. Use ApprovalOperator, or on_reject="branch:<task_id>".'
        )


def create_decorator(
    operator_class: Any, function: Callable[..., Any] | None, arguments: Mapping[str, Any]
) -> Any:
    """Return a task decorator for *operator_class*, or the decorated *function*.

    :raises InvalidQuestion: If both ``form`` and ``params`` are set. This is checked here because a mapped
        task creates no operator at parse time, and Airflow later merges in the Dag's params.
    """
    has_form_and_params = arguments.get("form") is not None and arguments.get("params")
    if has_form_and_params and issubclass(operator_class, FunctionOperator):
        raise InvalidQuestion(_FORM_AND_PARAMS_ERROR)
    if arguments.get("multiple_outputs") is False:
        arguments = {**arguments, WITHHOLD_ARGUMENT: True}
    task_decorator: Any = task_decorator_factory(
        python_callable=function, decorated_operator_class=operator_class, **arguments
    )
    # A mapped task creates no operator at parse time.
    if issubclass(operator_class, (ApprovalOperator, HITLBranchOperator)):
        _check_on_reject(effective.flatten_arguments(arguments).get("on_reject"))
    if function is None:
        return lambda decorated_function: _add_checks(task_decorator(decorated_function))
    return _add_checks(task_decorator)


def _add_checks(decorator: Any) -> Any:
    return add_mapped_task_check(refuse_calls_in_tasks(decorator), _prepare_mapped_task)


def _prepare_mapped_task(task: MappedOperator, decorator_args: Mapping[str, Any]) -> Callable[[Any], None]:
    mapping.keep_default_args(task.operator_class, task.partial_kwargs, decorator_args.get("default_args"))
    return _check_mapped_task


def _check_mapped_task(task: MappedOperator) -> None:
    if issubclass(task.operator_class, HITLOperator):
        task.operator_class._check_mapped_in_dag(task, instances=())
    if issubclass(task.operator_class, FunctionOperator):
        function = cast("DecoratedOperator", task).python_callable
        task.operator_class._register_models(function, effective.read_arguments(task))
    if issubclass(task.operator_class, ApprovalFunctionOperator):
        task._can_skip_downstream = _skips_by_index(task)


def _skips_by_index(task: MappedOperator) -> bool:
    """Return whether the scheduler must read the decisions of a mapped ``@task.approval``.

    Before 0.3, a rejection also listed tasks that expand over the approved results. In a run that was started
    then, the scheduler would skip the item that moves to the rejected index.
    """
    matcher = build_index_matcher(task)
    names = {child.task_id for child in dagchecks.list_skippable_tasks(task, all_levels=False)}
    return any(
        matcher.get_mapping(name).axes for name in names - matcher.find_absent_tasks(names, has_result=False)
    )


def call_decorated_function(operator: Any, context: Context) -> Any:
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
    operator: HITLOperator, request_args: RequestArguments, overrides: Mapping[str, Any]
) -> RequestArguments:
    """Return the arguments with computed values. ``approve_if`` can read them from the operator."""
    values = dict(overrides)
    if isinstance(values.get("defaults"), str):
        values["defaults"] = [values["defaults"]]
    if "form" in values:
        params = modelform.convert_form_to_params(values["form"])
        values["form"] = arguments.build_form_fields(params, dag=operator.get_dag())
        operator.params = arguments.build_default_params(values["form"])
    for name, value in values.items():
        setattr(operator, name, value)
    given_names = {name for name, value in values.items() if value is not None}
    return replace(request_args, empty_restrictions=request_args.empty_restrictions - given_names, **values)


def set_fallback_argument(operator_args: dict[str, Any], name: str, fallback: object) -> None:
    """Set an argument unless it is passed or in ``default_args``, where a mapping is another operator's."""
    default_value = (operator_args.get("default_args") or {}).get(name)
    if default_value is None or isinstance(default_value, Mapping):
        operator_args.setdefault(name, fallback)


def derive_subject(function: Callable[..., Any]) -> str:
    """Return the first line of a function's docstring, or a title derived from its name."""
    text = (inspect.getdoc(function) or "").strip()
    if text:
        return text.splitlines()[0]
    return function.__name__.replace("_", " ").capitalize()


def resolve_return_annotation(function: Callable[..., Any]) -> Any:
    """Return a function's resolved return annotation without ``| Question``, or ``None``."""
    try:
        # The annotations of the parameters are left out, because they may not be resolvable.
        annotation_holder = SimpleNamespace(__annotations__={"return": function.__annotations__["return"]})
        hint = get_type_hints(annotation_holder, getattr(inspect.unwrap(function), "__globals__", {}))[
            "return"
        ]
    except Exception:  # The annotation may be missing, or use a name imported only under TYPE_CHECKING.
        return None
    members = unions.list_members(hint)
    result_types = tuple(member for member in members if member is not Question)
    if Question in members and result_types:
        return Union[result_types]  # noqa: UP007 - the operator takes no tuple
    return hint
