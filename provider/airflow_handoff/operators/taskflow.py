"""The operators for ``@task.approval``, ``@task.hitl``, ``@task.hitl_entry`` and ``@task.hitl_branch``.

The decorated function runs once, before the request opens, and returns the body or a :class:`Question`.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn, get_type_hints

from airflow.sdk import Param
from pydantic import BaseModel, ValidationError

from airflow_handoff._request import arguments, dagchecks
from airflow_handoff._request.expansion import matcher_of
from airflow_handoff._store import keys
from airflow_handoff.compat import comms, decimals
from airflow_handoff.compat.structure import MappedOperator, checking_mapped
from airflow_handoff.compat.taskflow import DecoratedOperator, task_decorator_factory
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import digest
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.policy import CONTINUE
from airflow_handoff.hitl.question import Answer, FormField
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.result import ENGLISH, rendered
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.verdict import Refused
from airflow_handoff.operators import corrections, modelform, results
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff._request.runner import RequestRunner
    from airflow_handoff.hitl import annotations as types
    from airflow_handoff.operators.keywords import Form

#: The XCom that stores the function's result while it is pending approval, and after a rejection.
RESULT_KEY = keys.XCom.PENDING_RESULT
#: The XCom that lists the reviewer's corrections, with each field's value before and after.
DIFF_KEY = "diff"
_KEEP: Any = object()
_EXCHANGED = (
    f"Asked again: the result that waited for approval (XCom {RESULT_KEY}) was changed after it had been "
    "shown."
)
_NOT_REVISED = "Asked again: the revision did not replace the result, so it is computed and shown anew."
_FORM_TWICE = '"form" and "params" both describe the form. Move the fields from "params" into "form".'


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
    """

    subject: str = _KEEP
    body: str | None = _KEEP
    options: Sequence[str] = _KEEP
    form: Form | None = _KEEP
    assigned_users: types.Users | None = _KEEP
    defaults: types.Texts | None = _KEEP
    multiple: bool = _KEEP
    response_timeout: types.Timeout | None = _KEEP
    result: Any = _KEEP

    def said(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""
        given = {field.name: getattr(self, field.name) for field in fields(self)}
        return {name: value for name, value in given.items() if value is not _KEEP}

    def changing(self, asked: AskedQuestion) -> AskedQuestion:
        """Apply this result of ``revise`` to *asked*.

        :raises InvalidQuestion: If it sets a field that ``revise`` cannot change.
        """
        overrides = self.said()
        if unfit := overrides.keys() - {"subject", "body", "options", "form", "multiple"}:
            raise InvalidQuestion(
                f'"revise" can change only the content of a request, not {", ".join(sorted(unfit))}.'
            )
        if "form" in overrides:
            overrides["form"] = arguments.form_fields(modelform.params_of(overrides["form"]))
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
            if "params" in self._written(kwargs):
                raise InvalidQuestion(_FORM_TWICE)
            kwargs["params"] = modelform.params_of(form)
            object.__setattr__(self, "_given_params", frozenset(kwargs["params"]))
        self.form_model = form if modelform.is_model(form) else None
        if self.form_model is not None:
            modelform.register_model(self.form_model)
        kwargs.setdefault("subject", headline(python_callable))
        if self.needs_options:
            kwargs.setdefault("options", Computed())
        super().__init__(python_callable=python_callable, **kwargs)

    def _new_state(self, run: RequestRunner) -> RequestState:
        return self._state_of(run, self._question_of(run, call(self, run.context)))

    def _state_of(self, run: RequestRunner, question: Question) -> RequestState:
        """Merge the function's question with the decorator's arguments."""
        overrides = {name: value for name, value in question.said().items() if name != "result"}
        if "form" in overrides:
            self._check_form(overrides["form"])
        given = with_overrides(self, run.arguments, overrides)
        if isinstance(given.options, Computed):
            raise InvalidQuestion(
                f"{self.task_id!r} has no options. Pass them to the decorator or return them in a Question."
            )
        return run.state_for(given)

    def _question_of(self, run: RequestRunner, value: Any) -> Question:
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
                form=params_of_fields(value.form),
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

    def _answer_errors(self, run: RequestRunner, answer: Answer) -> Sequence[str]:
        reasons = super()._answer_errors(run, answer)
        if reasons or self.form_model is None:
            return reasons
        return arguments.errors_from(modelform.validated, self.form_model, answer.params_input)

    def _value(
        self, run: RequestRunner, state: RequestState, answer: Answer, returned: dict[str, Any]
    ) -> Any:
        if self.form_model is None:
            return returned
        return {**returned, "params_input": modelform.validated(self.form_model, answer.params_input)}


class HITLFunctionOperator(FunctionOperator, HITLOperator):
    """``@task.hitl``; see :class:`airflow_handoff.operators.hitl.HITLOperator`."""

    custom_operator_name: str = "@task.hitl"
    needs_options = True


class HITLBranchFunctionOperator(FunctionOperator, HITLBranchOperator):
    """``@task.hitl_branch``; see :class:`airflow_handoff.operators.hitl.HITLBranchOperator`."""

    custom_operator_name: str = "@task.hitl_branch"
    needs_options = True

    def _new_state(self, run: RequestRunner) -> RequestState:
        state = super()._new_state(run)
        self._targets(state.question.options)
        return state


class HITLEntryFunctionOperator(FunctionOperator, HITLEntryOperator):
    """``@task.hitl_entry``. Returns a model instance if the form is a model and the only option is OK."""

    custom_operator_name: str = "@task.hitl_entry"

    def _value(
        self, run: RequestRunner, state: RequestState, answer: Answer, returned: dict[str, Any]
    ) -> Any:
        value = super()._value(run, state, answer, returned)
        only_ok = list(state.question.options) == [self.OK]
        return value["params_input"] if self.form_model is not None and only_ok else value


class ApprovalFunctionOperator(FunctionOperator, ApprovalOperator):
    """``@task.approval``. The function's result is passed downstream only after it is approved.

    :param edit: ``True`` lets the reviewer correct the result before approving. A list of names limits this
        to those fields. The task returns the corrected result, and the ``diff`` XCom has each changed field's
        value before and after.
    :param markdown: Whether to render a string result as Markdown, which hides its formatting characters from
        the approver. By default, it is shown character for character.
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
        **kwargs: Any,
    ) -> None:
        self.edit, self.markdown = edit, markdown
        super().__init__(python_callable=python_callable, **kwargs)
        _check_on_reject(self.policy.get("on_reject"))
        hint = return_annotation(python_callable)
        self.result_model = hint if modelform.is_model(hint) else None
        if self.result_model is not None:
            modelform.register_model(self.result_model)

    @property
    def _continues(self) -> bool:
        return False  # Downstream tasks would run without a result.

    def _new_state(self, run: RequestRunner) -> RequestState:
        _check_on_reject(self.policy.get("on_reject"))  # It may be a template.
        value = call(self, run.context)
        is_question = isinstance(value, (Question, AskedQuestion))
        given = self._question_of(run, value).said() if is_question else {"result": value}
        if "result" not in given:  # The body is the result.
            given["result"] = given.get("body")
            given |= {"body": None} if "body" in given else {}
        question, shown = self._held(run, given)
        return self._with_result(run, self._state_of(run, question), given["result"], shown)

    def _held(self, run: RequestRunner, given: Mapping[str, Any]) -> tuple[Question, ShownResult | None]:
        """Store a result, and return its question and its description for approvers.

        :param given: The fields of a :class:`Question`, including the result.
        """
        result, body = given["result"], given.get("body", run.arguments.body)
        if isinstance(result, BaseModel) and type(result) is not self.result_model:
            raise InvalidQuestion(
                f"{self.python_callable.__qualname__} returns a {type(result).__qualname__}. Annotate "
                f"it with `-> {type(result).__qualname__}` so that downstream tasks can deserialize the "
                "result."
            )
        run.context["ti"].xcom_push(key=RESULT_KEY, value=decimals.preserved(result))
        overrides = {**given, **({"form": self._form_for(run, given)} if self.edit else {})}
        if result is None:
            return Question(**overrides), None
        is_text = isinstance(result, str)
        is_private = body is not None and not (is_text and body == result)
        shown = results.shown(result, _edited(run), is_private=is_private, markdown=self.markdown)
        if is_private or (self.edit is True and not is_text):
            return Question(**overrides), shown
        if shown.value is None and given.keys() == {"result"}:
            raise InvalidQuestion(
                f"The result has more than {MAX_CHARS:,} characters, which is the most that approvers can be "
                'shown. Return less, or summarize it in "body".'
            )
        return Question(**{**overrides, "body": result if is_text else rendered(shown, ENGLISH)}), shown

    def _form_for(self, run: RequestRunner, given: Mapping[str, Any]) -> dict[str, Any]:
        """Return the fields that correct the result, followed by the request's own."""
        own = modelform.params_of(given["form"]) if "form" in given else params_of_fields(run.arguments.form)
        hint = return_annotation(self.python_callable)
        editable = corrections.correction_params(given["result"], self.edit, hint)
        if twice := sorted(set(own) & set(editable)):
            raise InvalidQuestion(
                f"{twice!r} are fields of both the form and the result. Rename the form fields."
            )
        run.extra_kwargs = {"edited": list(editable)} if editable else {}
        return {**editable, **own}

    def _with_result(
        self, run: RequestRunner, state: RequestState, result: Any, shown: ShownResult | None
    ) -> RequestState:
        try:
            pulled = comms.as_pulled(decimals.preserved(result))
        except ValidationError as error:
            raise InvalidQuestion(
                f"Airflow cannot read the model {error.title} back from an XCom. A model with aliases needs "
                'populate_by_name=True, and one with computed fields cannot have extra="forbid".'
            ) from error
        held = digest.of_stored(pulled, lambda: self._stored_result(run.context), comms.encoded)
        return state.asking(state.question, held=held).model_copy(update={"result": shown})

    def _stored_result(self, context: Context) -> Any:
        ti = context["ti"]
        index = -1 if ti.map_index is None else ti.map_index
        return ti.xcom_pull(key=RESULT_KEY, task_ids=self.task_id, map_indexes=index)

    def _with_corrections(
        self, run: RequestRunner, state: RequestState, values: Mapping[str, Any]
    ) -> RequestState:
        known = state.result
        if known is None or not _edited(run):
            return state
        # A result that was replaced in the XCom must not be shown. It is never released either.
        if _bound(stored := self._stored_result(run.context)) != state.held:
            return state
        try:
            result = self._corrected(run, stored, values)
        except ValueError:  # Only an approval must have valid values.
            return state
        shown = results.shown(result, _edited(run), is_private=known.is_private, markdown=known.markdown)
        return state.model_copy(update={"result": shown.model_copy(update={"notice": known.notice})})

    def _answer_errors(self, run: RequestRunner, answer: Answer) -> Sequence[str]:
        if self.APPROVE not in answer.chosen_options:  # A rejection needs no valid form.
            return ()
        reasons = super()._answer_errors(run, answer)
        if reasons or not _edited(run):
            return reasons
        result = self._stored_result(run.context)
        return arguments.errors_from(self._corrected, run, result, answer.params_input)

    def _corrected(self, run: RequestRunner, result: Any, values: Mapping[str, Any]) -> Any:
        return corrections.corrected(result, values, _edited(run), return_annotation(self.python_callable))

    def _revision(self, run: RequestRunner, state: RequestState, returned: Any) -> RequestState:
        """Replace the result too, so that the rejected one is never released.

        :raises InvalidQuestion: If *returned* does not provide a new result.
        """
        is_partial = isinstance(returned, Question)
        changes = returned.said() if is_partial else {}
        result = changes.pop("result", _KEEP)
        asked = super()._revision(run, state, Question(**changes) if is_partial else returned).question
        rejected = self._stored_result(run.context)
        if result is _KEEP and rejected is None:
            return self._with_result(run, state.asking(asked), None, None)
        if not is_partial:
            changes["body"] = asked.body
        if result is _KEEP:
            is_body = isinstance(rejected, str) and (state.question.body or "").endswith(rejected)
            if not is_body or changes.get("body") is None:
                raise InvalidQuestion(
                    f'"revise" changed the question of {self.task_id!r} but not its result, so the rejected '
                    "result would be released. Return airflow_handoff.decorators.Question(result=...)."
                )
            result = asked.body
        if "form" not in changes:
            own = {name: one for name, one in asked.form.items() if name not in _edited(run)}
            changes["form"] = params_of_fields(own)
        final, shown = self._held(run, {"body": run.arguments.body, **changes, "result": result})
        question = Question(body=final.body, form=final.form).changing(asked)
        return self._with_result(run, state.asking(question), result, shown)

    def _ask_anew(self, run: RequestRunner, state: RequestState, answer: Answer, reason: str) -> NoReturn:
        """Run the function again and reopen the request, because the stored result was not the one shown."""
        again, notice = self._new_state(run), f"**{reason}**"
        body = "\n\n".join(filter(None, (notice, again.question.body)))
        question = again.question.model_copy(update={"body": body})
        retained = {
            "refused": state.refused,
            "deadline": state.deadline,
            "round": state.round,
            "result_round": state.round,
            "result": again.result and again.result.model_copy(update={"notice": notice}),
        }
        earlier = (*state.earlier, *state.votes)
        again = again.asking(question).model_copy(update={**retained, "earlier": earlier})
        run.discard_answer(again, Refused((reason,), answer=answer))

    def _value(
        self, run: RequestRunner, state: RequestState, answer: Answer, returned: dict[str, Any]
    ) -> Any:
        if self.APPROVE not in answer.chosen_options:
            return None  # A rejected result is never passed downstream.
        result = self._stored_result(run.context)
        if state.held is not None and _bound(result) != state.held:
            self._ask_anew(run, state, answer, _EXCHANGED)
        if result is not None and state.result_round < state.round:
            self._ask_anew(run, state, answer, _NOT_REVISED)
        if not _edited(run):
            return decimals.preserved(result)
        final = self._corrected(run, result, answer.params_input)
        changes = corrections.difference(result, final)
        self.log.info("The reviewer corrected %s.", ", ".join(changes) or "nothing")
        run.context["ti"].xcom_push(key=DIFF_KEY, value=changes)
        return decimals.preserved(final)


def _check_on_reject(on_reject: Any) -> None:
    if on_reject == CONTINUE:
        raise InvalidQuestion(
            '@task.approval does not support on_reject="continue", because it never releases a rejected '
            'result. Use ApprovalOperator, or on_reject="branch:<task_id>".'
        )


def _edited(run: RequestRunner) -> Sequence[str]:
    """Return the names of the form fields that edit the result."""
    fields: Sequence[str] = run.extra_kwargs.get("edited", ())
    return fields


def _bound(value: Any) -> str:
    """Return the digest of a result pending approval."""
    return digest.of_value(value, comms.encoded)


def decorator(operator_class: Any, function: Callable[..., Any] | None, arguments: Mapping[str, Any]) -> Any:
    """Return a task decorator for *operator_class*, or the decorated *function*.

    :raises InvalidQuestion: If both ``form`` and ``params`` are set. This is checked here because a mapped
        task creates no operator at parse time, and Airflow later merges in the Dag's params.
    """
    twice = arguments.get("form") is not None and arguments.get("params")
    if twice and issubclass(operator_class, FunctionOperator):
        raise InvalidQuestion(_FORM_TWICE)
    made: Any = task_decorator_factory(
        python_callable=function, decorated_operator_class=operator_class, **arguments
    )
    if not issubclass(operator_class, (ApprovalOperator, HITLBranchOperator)):
        return made
    # A mapped task creates no operator at parse time.
    _check_on_reject(arguments.get("on_reject") or getattr(arguments.get("policy"), "on_reject", None))
    if function is None:
        return lambda later: checking_mapped(made(later), _check_mapped)
    return checking_mapped(made, _check_mapped)


def _check_mapped(task: MappedOperator) -> None:
    dagchecks.warn_about_rejections(task, task.partial_kwargs)
    if issubclass(task.operator_class, ApprovalFunctionOperator):
        task._can_skip_downstream = _skips_by_index(task)


def _skips_by_index(task: MappedOperator) -> bool:
    """Return whether the scheduler must read the decisions of a mapped ``@task.approval``.

    Before 0.3, a rejection also listed tasks that expand over the approved results. In a run that was started
    then, the scheduler would skip the item that moves to the rejected index.
    """
    matcher = matcher_of(task)
    names = {one.task_id for one in dagchecks.downstream_of(task, all_levels=False)}
    return any(matcher.mapping_of(name).axes for name in names - matcher.absent(names, has_result=False))


def call(operator: Any, context: Context) -> Any:
    """Call the decorated function, passing context values by parameter name as ``@task`` does."""
    parameters = inspect.signature(operator.python_callable).parameters
    takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    taken = {*list(parameters)[: len(operator.op_args)], *operator.op_kwargs}
    wanted = [str(key) for key in context if (takes_all or key in parameters) and key not in taken]
    values = {key: context[key] for key in wanted}  # type: ignore[literal-required]
    value = operator.python_callable(*operator.op_args, **operator.op_kwargs, **values)
    return asyncio.run(value) if inspect.iscoroutine(value) else value


def params_of_fields(form: Mapping[str, FormField]) -> dict[str, Any]:
    """Convert form fields back to params."""
    return {
        name: Param(field.value, description=field.description, **field.schema)
        if field.has_default
        else Param(description=field.description, **field.schema)
        for name, field in form.items()
    }


def with_overrides(
    operator: HITLOperator, given: RequestArguments, overrides: Mapping[str, Any]
) -> RequestArguments:
    """Return the arguments with computed values. ``approve_if`` can read them from the operator."""
    values = dict(overrides)
    if isinstance(values.get("defaults"), str):
        values["defaults"] = [values["defaults"]]
    if "form" in values:
        values["form"] = arguments.form_fields(modelform.params_of(values["form"]), dag=operator.get_dag())
        operator.params = arguments.default_params(values["form"])
    for name, value in values.items():
        setattr(operator, name, value)
    return replace(given, **values)


def headline(function: Callable[..., Any]) -> str:
    """Return the first line of a function's docstring, or a title derived from its name."""
    text = (inspect.getdoc(function) or "").strip()
    return text.splitlines()[0] if text else function.__name__.replace("_", " ").capitalize()


def return_annotation(function: Callable[..., Any]) -> Any:
    """Return a function's resolved return annotation, or ``None``."""
    try:
        return get_type_hints(function).get("return")
    except Exception:  # The annotation may use a name imported only under TYPE_CHECKING.
        return None
