"""The operators for ``@task.approval``, ``@task.hitl``, ``@task.hitl_entry`` and ``@task.hitl_branch``.

The decorated function runs once, before the request opens, and returns the body or a :class:`Question`.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn, get_args, get_type_hints

from airflow.sdk import Param
from pydantic import BaseModel, ValidationError

from airflow_handoff._request import arguments, dagchecks, files
from airflow_handoff._request.expansion import matcher_of
from airflow_handoff._results import corrections, display, modelform
from airflow_handoff._results.pending import PendingResult
from airflow_handoff._results.table import Table, patch_form, text_difference
from airflow_handoff._store import keys
from airflow_handoff.compat import comms, decimals
from airflow_handoff.compat.structure import MappedOperator, checking_mapped
from airflow_handoff.compat.taskflow import DecoratedOperator, task_decorator_factory
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import digest
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.policy import CONTINUE
from airflow_handoff.hitl.question import PATCH_FIELDS, Answer, FormField
from airflow_handoff.hitl.question import Question as AskedQuestion
from airflow_handoff.hitl.result import ENGLISH, editing_fields, rendered
from airflow_handoff.hitl.review import Review
from airflow_handoff.hitl.state import RequestState, ShownResult, ShownTable
from airflow_handoff.hitl.verdict import Refused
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
#: The XCom that lists the rows that were excluded from a table.
EXCLUDED_KEY = "excluded"
#: The attachment that compares a text result with ``before``.
_TEXT_DIFF = "changes.diff"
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
    :param before: For ``@task.approval``, the rows or the text that the result replaces. Approvers see the
        differences.
    :param attachments: Files for approvers to review, by name.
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
    before: Any = _KEEP
    attachments: types.Attachments | None = _KEEP

    def said(self) -> dict[str, Any]:
        """Return the fields that are set, by name."""
        given = {field.name: getattr(self, field.name) for field in fields(self)}
        return {name: value for name, value in given.items() if value is not _KEEP}

    def changing(self, asked: AskedQuestion) -> AskedQuestion:
        """Apply this result of ``revise`` to *asked*.

        :raises InvalidQuestion: If it sets a field that ``revise`` cannot change.
        """
        overrides = self.said()
        overrides.pop("attachments", None)  # The runner stores them.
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
        self._register_models(python_callable, {**vars(self), "form": form})
        kwargs.setdefault("subject", headline(python_callable))
        if self.needs_options:
            kwargs.setdefault("options", Computed())
        super().__init__(python_callable=python_callable, **kwargs)

    @classmethod
    def _register_models(cls, function: Callable[..., Any], given: Mapping[str, Any]) -> None:
        """Allow downstream tasks to deserialize the models that a task with these arguments returns."""
        if modelform.is_model(form := given.get("form")):
            modelform.register_model(form)

    def _new_state(self, run: RequestRunner, *, may_approve: bool = False) -> RequestState:
        return self._state_of(run, self._question_of(run, call(self, run.context)), may_approve)

    def _state_of(self, run: RequestRunner, question: Question, may_approve: bool) -> RequestState:
        """Merge the function's question with the decorator's arguments."""
        overrides = {name: value for name, value in question.said().items() if name != "result"}
        if overrides.pop("before", None) is not None:
            raise InvalidQuestion('"before" is supported only by @task.approval.')
        if "form" in overrides:
            self._check_form(overrides["form"])
        given = with_overrides(self, run.arguments, overrides)
        if isinstance(given.options, Computed):
            raise InvalidQuestion(
                f"{self.task_id!r} has no options. Pass them to the decorator or return them in a Question."
            )
        return run.state_for(given, may_approve=may_approve)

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

    def _answer_errors(self, run: RequestRunner, state: RequestState, answer: Answer) -> Sequence[str]:
        reasons = super()._answer_errors(run, state, answer)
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

    def _new_state(self, run: RequestRunner, *, may_approve: bool = False) -> RequestState:
        state = super()._new_state(run, may_approve=may_approve)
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
        value before and after. A name can also be a column of a table, such as ``invoices.amount``.
    :param row_key: The column that identifies each row of the result, such as ``sku``, or of one of its
        fields, such as ``invoices.number``. The rows are then reviewed as a table.
    :param allow_exclude: Whether reviewers can exclude rows, each with a reason. The ``excluded`` XCom lists
        them.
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
        row_key: str | None = None,
        allow_exclude: bool = False,
        **kwargs: Any,
    ) -> None:
        self.edit, self.markdown, self.row_key, self.allow_exclude = edit, markdown, row_key, allow_exclude
        if row_key is not None and not (isinstance(row_key, str) and row_key):
            raise InvalidQuestion(f'"row_key" must be the name of one column, got {row_key!r}.')
        if allow_exclude and row_key is None:
            raise InvalidQuestion('"allow_exclude" requires "row_key", the column that identifies each row.')
        super().__init__(python_callable=python_callable, **kwargs)
        _check_on_reject(self.policy.get("on_reject"))
        hint = return_annotation(python_callable)
        self.result_model = hint if modelform.is_model(hint) else None

    @classmethod
    def _register_models(cls, function: Callable[..., Any], given: Mapping[str, Any]) -> None:
        super()._register_models(function, given)
        if modelform.is_model(hint := return_annotation(function)):
            modelform.register_model(hint)
        if given.get("row_key") or given.get("edit"):
            modelform.register_rows(hint)

    @property
    def _continues(self) -> bool:
        return False  # Downstream tasks would run without a result.

    def _new_state(self, run: RequestRunner, *, may_approve: bool = False) -> RequestState:
        _check_on_reject(self.policy.get("on_reject"))  # It may be a template.
        value = call(self, run.context)
        is_question = isinstance(value, (Question, AskedQuestion))
        given = self._question_of(run, value).said() if is_question else {"result": value}
        if "result" not in given:  # The body is the result.
            given["result"] = given.get("body")
            given |= {"body": None} if "body" in given else {}
        question, shown = self._held(run, given)
        return self._with_result(run, self._state_of(run, question, may_approve), given, shown)

    def _held(self, run: RequestRunner, given: Mapping[str, Any]) -> tuple[Question, ShownResult | None]:
        """Store a result, and return its question and its description for approvers.

        :param given: The fields of a :class:`Question`, including the result.
        """
        result, body = given["result"], given.get("body", run.arguments.body)
        if isinstance(result, BaseModel) and type(result) is not self.result_model:
            raise InvalidQuestion(
                f"{self.python_callable.__qualname__} returns a {type(result).__qualname__}. Annotate "
                f"it with `-> {type(result).__qualname__}`, or `-> {type(result).__qualname__} | Question`, "
                "so that downstream tasks can deserialize the result."
            )
        table, edit = self._store_result(run, result, given.get("before"))
        overrides = {name: value for name, value in given.items() if name != "before"}
        if self.edit or table:
            overrides["form"] = self._form_for(run, given, edit, table)
        if result is None:
            return Question(**overrides), None
        is_text = isinstance(result, str)
        is_private = body is not None and not (is_text and body == result)
        shown = display.shown(
            result, _edited(run), is_private=is_private, markdown=self.markdown, table=table
        )
        if is_private or table or (self.edit is True and not is_text):
            return Question(**overrides), shown
        if shown.value is None and given.keys() == {"result"}:
            raise InvalidQuestion(
                f"The result has more than {MAX_CHARS:,} characters, which is the most that approvers can be "
                'shown. Return less, or summarize it in "body".'
            )
        return Question(**{**overrides, "body": result if is_text else rendered(shown, ENGLISH)}), shown

    def _store_result(self, run: RequestRunner, result: Any, before: Any) -> tuple[ShownTable | None, Any]:
        """Push the result and *before*. Return its table, and what is left of ``edit`` for other fields."""
        ti, edit, shown = run.context["ti"], self.edit, None
        if table := self._table(result, before):
            edit, columns = table.split_edit(self.edit)
            shown = table.described(columns, _table_store(run), allow_exclude=self.allow_exclude)
        elif before is not None and not (isinstance(result, str) and isinstance(before, str)):
            raise InvalidQuestion('"before" requires "row_key", unless it and the result are both strings.')
        ti.xcom_push(key=RESULT_KEY, value=decimals.preserved(result))
        if before is not None:
            ti.xcom_push(key=keys.XCom.BEFORE, value=decimals.preserved(before))
        if shown and before is not None:
            held = self._digest_of(run, before, keys.XCom.BEFORE, is_table=True)
            shown = shown.model_copy(update={"before_digest": held})
        return shown, edit

    def _table(self, result: Any, before: Any) -> Table | None:
        return Table.find(result, self.row_key, self.edit, before, return_annotation(self.python_callable))

    def _form_for(
        self, run: RequestRunner, given: Mapping[str, Any], edit: Any, table: ShownTable | None
    ) -> dict[str, Any]:
        """Return the fields that correct the result, followed by the request's own."""
        own = modelform.params_of(given["form"]) if "form" in given else params_of_fields(run.arguments.form)
        hint = return_annotation(self.python_callable)
        editable = corrections.correction_params(given["result"], edit, hint) if edit else {}
        if twice := sorted(set(own) & set(editable) | {*own, *editable} & {*(PATCH_FIELDS if table else ())}):
            raise InvalidQuestion(
                f"{twice!r} are fields of both the form and the result. Rename the form fields."
            )
        run.extra_kwargs = {"edited": list(editable)} if editable else {}
        return {**editable, **(patch_form(table) if table else {}), **own}

    def _with_result(
        self, run: RequestRunner, state: RequestState, given: Mapping[str, Any], shown: ShownResult | None
    ) -> RequestState:
        """Bind the request to its stored result.

        :param given: The result, and optionally ``before``.
        """
        result, before, attachments = given["result"], given.get("before"), state.attachments
        if isinstance(before, str):
            diff = files.attach(run.context["ti"], {_TEXT_DIFF: text_difference(before, result)})
            attachments = (*diff, *(file for file in attachments if file.name != _TEXT_DIFF))
        state = state.model_copy(update={"result": shown, "attachments": attachments})
        held = self._digest_of(run, result, RESULT_KEY, is_table=state.table is not None)
        return state.asking(state.question, held=held)

    def _digest_of(self, run: RequestRunner, value: Any, key: str, *, is_table: bool) -> str:
        """Return the digest of a stored value. Fail before anyone reviews one that cannot be read back."""
        try:
            pulled = comms.as_pulled(decimals.preserved(value))
        except ImportError as error:
            raise InvalidQuestion(
                f"{error} For the rows of a table, it is enough to name their class in the function's "
                "annotation, as in `-> list[Invoice]` or `-> list[Invoice] | Question`."
            ) from error
        except ValidationError as error:
            raise InvalidQuestion(
                f"Airflow cannot read the model {error.title} back from an XCom. A model with aliases needs "
                'populate_by_name=True, and one with computed fields cannot have extra="forbid".'
            ) from error
        try:
            if is_table:
                self._stored_result(run.context, key)
        except Exception as error:  # The type differs between a worker and dag.test().
            raise InvalidQuestion(
                f"Airflow could not read the rows back from the XCom {key}. On MySQL, raise "
                "sort_buffer_size to 16 MB, or use an XCom backend."
            ) from error
        return digest.of_stored(pulled, lambda: self._stored_result(run.context, key), comms.encoded)

    def _stored_result(self, context: Context, key: str = RESULT_KEY) -> Any:
        ti = context["ti"]
        index = -1 if ti.map_index is None else ti.map_index
        return ti.xcom_pull(key=key, task_ids=self.task_id, map_indexes=index)

    def _pending(self, run: RequestRunner, state: RequestState) -> PendingResult | None:
        """Load the stored result. Return ``None`` if it is not the one that was shown."""
        result, shown, table, review = self._stored_result(run.context), state.table, None, None
        if state.held is not None and _bound(result) != state.held:
            return None
        hint = return_annotation(self.python_callable)
        if shown is not None:
            before = self._stored_result(run.context, keys.XCom.BEFORE) if shown.before else None
            review = Review.load(shown, functools.partial(files.pull, run.context["ti"]))
            if review is None or (shown.before and _bound(before) != shown.before_digest):
                return None
            # The Dag's arguments may have changed since the request opened.
            table = Table(result, shown.field, next(iter(shown.key_columns), None), before, hint)
        return PendingResult(result, _edited(run), hint, table, review)

    def _with_corrections(
        self, run: RequestRunner, state: RequestState, values: Mapping[str, Any]
    ) -> RequestState:
        known = state.result
        if known is None or not known.is_correctable or (pending := self._pending(run, state)) is None:
            return state
        try:
            result, table = pending.stored(values, _table_store(run))
        except ValueError:  # Only an approval must have valid values.
            return state
        shown = display.shown(
            result, _edited(run), is_private=known.is_private, markdown=known.markdown, table=table
        )
        shown = display.in_order_of(shown, known).model_copy(update={"notice": known.notice})
        return state.model_copy(update={"result": shown})

    def _answer_errors(self, run: RequestRunner, state: RequestState, answer: Answer) -> Sequence[str]:
        if self.APPROVE not in answer.chosen_options:  # A rejection needs no valid form.
            return ()
        reasons = super()._answer_errors(run, state, answer)
        if reasons or not (_edited(run) or state.table) or (pending := self._pending(run, state)) is None:
            return reasons
        return arguments.errors_from(pending.corrected, answer.params_input)

    def _revision(self, run: RequestRunner, state: RequestState, returned: Any) -> RequestState:
        """Replace the result too, so that the rejected one is never released.

        :raises InvalidQuestion: If *returned* does not provide a new result.
        """
        is_partial = isinstance(returned, Question)
        changes = returned.said() if is_partial else {}
        result, before = changes.pop("result", _KEEP), changes.pop("before", _KEEP)
        asked = super()._revision(run, state, Question(**changes) if is_partial else returned).question
        rejected = self._stored_result(run.context)
        if result is _KEEP and rejected is None:
            return self._with_result(run, state.asking(asked), {"result": None}, None)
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
            own = {
                name: one
                for name, one in asked.form.items()
                if name not in {*_edited(run), *editing_fields(state)}
            }
            changes["form"] = params_of_fields(own)
        if before is _KEEP:
            before = self._stored_result(run.context, keys.XCom.BEFORE) if state.files else None
        given = {"body": run.arguments.body, **changes, "result": result, "before": before}
        final, shown = self._held(run, given)
        question = Question(body=final.body, form=final.form).changing(asked)
        return self._with_result(run, state.asking(question), given, shown)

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
        again = again.model_copy(update={**retained, "earlier": earlier}).asking(question)
        run.discard_answer(again, Refused((reason,), answer=answer))

    def _value(
        self, run: RequestRunner, state: RequestState, answer: Answer, returned: dict[str, Any]
    ) -> Any:
        if self.APPROVE not in answer.chosen_options:
            return None  # A rejected result is never passed downstream.
        if (pending := self._pending(run, state)) is None:
            self._ask_anew(run, state, answer, _EXCHANGED)
        if pending.result is not None and state.result_round < state.round:
            self._ask_anew(run, state, answer, _NOT_REVISED)
        if not (_edited(run) or state.table):
            return decimals.preserved(pending.result)
        ti, final = run.context["ti"], pending.corrected(answer.params_input)
        changes = pending.difference(final, answer.params_input)
        self.log.info("The reviewer corrected %s.", ", ".join(changes) or "nothing")
        ti.xcom_push(key=DIFF_KEY, value=changes)
        if state.table:
            ti.xcom_push(key=EXCLUDED_KEY, value=decimals.preserved(pending.excluded(state, answer)))
        return decimals.preserved(final)


def _table_store(run: RequestRunner) -> Callable[[str, bytes], File]:
    return functools.partial(files.push, run.context["ti"], is_table=True)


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
    if not issubclass(operator_class, FunctionOperator):
        return made
    # A mapped task creates no operator at parse time.
    if issubclass(operator_class, (ApprovalOperator, HITLBranchOperator)):
        _check_on_reject(arguments.get("on_reject") or getattr(arguments.get("policy"), "on_reject", None))
    if function is None:
        return lambda later: checking_mapped(made(later), _check_mapped)
    return checking_mapped(made, _check_mapped)


def _check_mapped(task: Any) -> None:
    task.operator_class._register_models(task.python_callable, task.partial_kwargs)
    if issubclass(task.operator_class, (ApprovalOperator, HITLBranchOperator)):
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
    """Return a function's resolved return annotation without ``| Question``, or ``None``."""
    try:
        hint = get_type_hints(function).get("return")
    except Exception:  # The annotation may use a name imported only under TYPE_CHECKING.
        return None
    others = [one for one in get_args(hint) if one is not Question]
    return others[0] if len(others) == 1 and Question in get_args(hint) else hint
