"""Connect Airflow's methods for running a task to the request runner, and the runner to Dag code."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, cast, final

from airflow_handoff._arguments import (
    computed_users,
    effective,
    enforcement,
    forms,
    overrides,
    rendering,
)
from airflow_handoff._arguments.parsing import ParsedOperator
from airflow_handoff._outputs import outputs
from airflow_handoff._outputs.references import ResultReference
from airflow_handoff._request import policy as policies
from airflow_handoff._request.errors import (
    HumanTimeout,
    RequestLost,
)
from airflow_handoff._request.parsing import arguments
from airflow_handoff._schema import keys
from airflow_handoff.compat import comms
from airflow_handoff.compat.params import list_inherited_params
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl import task_rules
from airflow_handoff.hitl.question_parts import FormField
from airflow_handoff.operators import pagelink

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._kinds.operators import RequestTask
    from airflow_handoff._request.content import Content, Effect
    from airflow_handoff._request.definition import RequestArguments
    from airflow_handoff._request.runner import RequestRunner
    from airflow_handoff._request.session import RequestSession
    from airflow_handoff.hitl.question import Answer
    from airflow_handoff.hitl.state import RequestState


class RunningOperator(ParsedOperator):
    """The base of the HITL operators. A kind of request replaces only its content and its effect."""

    hitl_summary_extra: dict[str, Any]
    #: The current request, for use by notifiers.
    current_request: RequestState | None = None

    @property
    def output(self) -> Any:
        """The result, as an argument for other tasks. ``output["key"]`` is one of its keys."""
        return ResultReference(self)

    def resolve(self, context: Context) -> Any:
        """Return the operator. Airflow calls this when it renders a task that takes it as an argument."""
        from airflow_handoff._outputs import reading
        from airflow_handoff.compat import references

        if self.kind != "callback":  # Its sender runs beside it.
            reading.check_operator_argument(self, context)
        references.render_nested_fields(context, self)
        return self

    # -- Airflow's methods

    @contextmanager
    def _allow_skipping(self, skips_tasks: bool = True) -> Iterator[None]:
        previous = self._execution.skips_tasks
        self._update_execution(skips_tasks=skips_tasks)
        try:
            yield
        finally:
            self._update_execution(skips_tasks=previous)

    def execute(self, context: Context) -> Any:
        """Send notifications, open the request and suspend the task."""
        self._update_execution(replayed_arguments=None)
        with self._allow_skipping():
            return self._publish_result(context, self._create_runner(context).begin())

    def resume_execution(self, next_method: str, next_kwargs: dict[str, Any] | None, context: Context) -> Any:
        """Resume the task. If Airflow could not deliver the answer, reopen the request."""
        from airflow_handoff.compat.suspension import find_delivery_error
        from airflow_handoff.hitl.state import HANDOFF_KEY, RequestState

        self._update_execution(replayed_arguments=None, is_resumed=True)
        reason = find_delivery_error(next_method, next_kwargs)
        if reason is not None:
            self._create_runner(context).resume_without_kwargs(reason)
        kwargs = {name: value for name, value in (next_kwargs or {}).items() if name != HANDOFF_KEY}
        if next_method == "execute_complete" and HANDOFF_KEY in (next_kwargs or {}) and "event" not in kwargs:
            # The task was removed from its Dag while it waited. Airflow restores it with its resume method.
            return self.execute(context)
        # Stored on the task so that subclasses can override execute_complete with the standard signature.
        self._update_execution(resumed_state=RequestState.from_kwargs(next_kwargs))
        if self._execution.resumed_state is not None:  # Otherwise the standard operator opened the request.
            pagelink.skip_pushing_link(self)
        if next_method == "execute_complete" and self._is_timer_for_override(kwargs.get("event")):
            kwargs["event"] = self._screen_timer(context, **kwargs)
        return self._publish_result(context, super().resume_execution(next_method, kwargs, context))

    def _is_timer_for_override(self, event: object) -> bool:
        is_timer = isinstance(event, dict) and event.get("error_type") == "timeout"
        has_override = not self.execute_complete.__module__.startswith("airflow_handoff.")
        return is_timer and has_override and self._execution.resumed_state is not None

    def _screen_timer(self, context: Context, event: dict[str, Any], **kept: Any) -> Mapping[str, Any]:
        with self._allow_skipping():
            runner = self._create_runner(context, **kept)
            self._update_execution(replayed_arguments=runner.arguments)
            return runner.screen_timer(event)

    def execute_complete(self, context: Context, event: dict[str, Any], **kept: Any) -> Any:
        """Validate the answer, then finish the task or reopen the request.

        :param event: The resume event from the scheduler, API server or trigger.
        :param kept: Additional resume kwargs from the previous process.
        :raises HumanTimeout: If the request timed out and there are no defaults.
        :raises ValueError: If called outside a running task with an invalid answer.
        """
        if not comms.is_task_running(context):
            from airflow_handoff._kinds import direct

            return direct.complete_outside_task(
                cast("RequestTask", self), self._create_effect(context), event
            )
        return self._create_runner(context, **kept).resume(event)

    def post_execute(self, context: Any, result: Any = None) -> None:
        """Record that nothing is excluded if a subclass finished without Handoff's outcome."""
        lacks_routing = self.kind in ("approval", "branch") and keys.XCom.VOTES not in self._execution.records
        if lacks_routing and comms.is_task_running(context):
            from airflow_handoff._request.downstream import skipping
            from airflow_handoff.hitl.guards.routing import Routing

            skipping.record_tasks_with_same_indexes(context)
            skipping.record_routing(context, Routing(frozenset()))

    def _publish_result(self, context: Context, result: Any) -> Any:
        """Push the keys of *result*, and return it."""
        outputs.push_keys(self, context, result, self._execution.records)
        return result

    # -- The runner

    @final
    def _create_runner(self, context: Context, **extra_kwargs: Any) -> RequestRunner:
        from airflow_handoff._request.runner import RequestRunner  # Not needed for Dag parsing.
        from airflow_handoff._request.session import RequestSession

        if self._execution.resumed_state is None and comms.is_task_running(context):
            from airflow_handoff._checks import checks

            if not self._execution.is_resumed:
                checks.fail_for_errors(self, context["ti"])
            checks.log_findings(self)
        request_args = self._build_request_arguments(context)
        session = RequestSession(request_args, self, context, self._execution.resumed_state, extra_kwargs)
        self._update_execution(records=session.records)
        return RequestRunner(self._create_content(session), self._create_effect(context))

    def _create_content(self, session: RequestSession) -> Content:
        from airflow_handoff._kinds.content import PlainContent

        return PlainContent(session)

    def _create_effect(self, context: Context) -> Effect:
        from airflow_handoff._kinds.plain_effect import PlainEffect
        from airflow_handoff._request.content import Effect

        return PlainEffect(self) if comms.is_task_running(context) else Effect()

    def _build_request_arguments(self, context: Context) -> RequestArguments:
        """Copy the rendered arguments, before :meth:`_expose_question` overwrites them."""
        from airflow_handoff._request.definition import RequestArguments

        if self._execution.replayed_arguments is not None:
            return self._execution.replayed_arguments
        enforcement.restore_enforced_arguments(self, context)
        if self._execution.resumed_state is None:
            self._check_attributes()
            self._complete_form(context)
        self.hitl_summary_extra.update(self._describe_routing())
        policy = self._build_policy()
        operator_args = effective.read_arguments(self)
        notifiers = policies.parse_notifiers(operator_args["notifiers"] or ())
        if policy is not None:
            notifiers = policies.add_event_notifiers(notifiers, policy.callables)
        empty_restrictions = rendering.find_empty_restrictions(self, operator_args)
        empty_restrictions |= computed_users.find_missing_users(self, operator_args)
        return RequestArguments(
            task_id=self.task_id,
            kind=self.kind,
            approval_key=operator_args["approval_key"],
            subject=operator_args["subject"],
            body=operator_args["body"],
            options=operator_args["options"],
            defaults=operator_args["defaults"],
            multiple=operator_args["multiple"],
            form=self.form,
            assigned_users=operator_args["assigned_users"],
            response_timeout=operator_args["response_timeout"],
            policy=policy,
            distinct_from=self._match_earlier_tasks(),
            comment_mode=self._get_comment_mode(),
            fail_on_reject=getattr(self, "fail_on_reject", False),
            notifiers=notifiers,
            signed_links=operator_args["signed_links"],
            note_on_run=operator_args["note_on_run"],
            retries=self.retries,
            do_xcom_push=self.do_xcom_push,
            attachments=operator_args["attachments"],
            routing={
                name: operator_args[name] for name in task_rules.ROUTING_ARGUMENTS if name in operator_args
            },
            enforced_names=tuple(effective.get_enforced_arguments(self)),
            min_approvals=self._execution.min_approvals,
            empty_restrictions=empty_restrictions,
        )

    def _check_attributes(self) -> None:
        """Validate what a cluster policy may have set after the last check at parse time."""
        is_mapping = isinstance(self.form, Mapping)
        if not is_mapping or not all(isinstance(field, FormField) for field in self.form.values()):
            raise InvalidQuestion('"form" cannot be set as an attribute. Set "params" to its fields instead.')

    def _describe_routing(self) -> dict[str, Any]:
        """Return the arguments that :attr:`hitl_summary` has for this kind of request."""
        return {}

    def _complete_form(self, context: Context) -> None:
        """Render the defaults, and apply what a subclass has changed."""
        fields = [self.form[name] for name in self._templated_param_names]
        self.form = {**self.form, **dict(arguments.render_defaults(self, fields, context))}
        self.form = overrides.read_form_from_params(self, context, self._templated_param_names)
        if self._is_overridden("serialized_params", RunningOperator):
            self.form = overrides.read_form_from_serialized_params(self)

    def _match_earlier_tasks(self) -> dict[str, bool]:
        """Return the tasks of ``distinct_from``, each with whether only the same map index counts."""
        if not (task_ids := self._resolve_distinct_from()):
            return {}
        from airflow_handoff._request.downstream.expansion import build_task_mapping

        groups = build_task_mapping(self).groups
        return {
            name: bool(groups) and build_task_mapping(self.dag.get_task(name)).groups == groups
            for name in task_ids
        }

    def _is_overridden(self, name: str, base: type) -> bool:
        return getattr(type(self), name) is not getattr(base, name)

    # -- What the runner calls

    def _expose_question(self, state: RequestState) -> Mapping[str, Any]:
        """Copy the current question to the attributes that notifiers, callbacks and listeners read."""
        question = state.question
        self.current_request = state
        self.subject = question.subject
        self.body = question.body
        self.options = list(question.options)
        self.form = question.form
        self.defaults = None if state.defaults is None else list(state.defaults)
        self.assigned_users = [user.model_dump() for user in question.assigned_users] or None
        self.hitl_summary_extra["timeout_datetime"] = state.deadline.isoformat() if state.deadline else None
        if state.result is None and state.masked_form is None:
            return self._build_row_params()
        from airflow_handoff.hitl.masking import add_shown_values

        return add_shown_values(self._build_row_params(), state)

    def _call_validation_hooks(self, answer: Answer) -> Sequence[str]:
        """Run a subclass's validation on an otherwise valid answer and return the errors."""
        try:
            if self._is_overridden("validate_chosen_options", RunningOperator):
                self.validate_chosen_options(list(answer.chosen_options))
            if self._is_overridden("validate_params_input", RunningOperator):
                self.validate_params_input(answer.params_input)
        except ValueError as error:
            return (str(error)[:1000] or type(error).__name__,)
        return ()

    def _call_error_hook(self, event: Mapping[str, Any]) -> None:
        """Call :meth:`process_trigger_event_error` if a subclass overrides it."""
        if self._is_overridden("process_trigger_event_error", RunningOperator):
            self.process_trigger_event_error(dict(event))

    def _replay_answer(self, state: RequestState, event: dict[str, Any], session: RequestSession) -> Any:
        self._update_execution(resumed_state=state, replayed_arguments=session.arguments)
        with self._allow_skipping(False):  # As after a resume, execute_complete decides.
            return self.execute_complete(session.context, event, **session.extra_kwargs)

    # -- The hooks of the standard operators

    def validate_chosen_options(self, chosen_options: list[str]) -> None:
        """Validate the chosen options. Override this to add rules.

        :raises ValueError: If the answer is invalid. The request is reopened.
        """
        if unknown := set(chosen_options) - set(self.options):
            raise ValueError(f"Responses {unknown} not in {list(self.options)}")

    def validate_params_input(self, params_input: Mapping[str, Any]) -> None:
        """Validate the form values. Override this to add rules.

        :raises ValueError: If the answer is invalid. The request is reopened.
        :raises ParamValidationError: If a value does not match its field's schema.
        """
        forms.validate_values(self.form, params_input, list_inherited_params(self.get_dag()))

    def process_trigger_event_error(self, event: dict[str, Any]) -> None:
        """Raise the exception for an error event. Override this to raise a different one.

        :param event: The event, with ``error`` and ``error_type``.
        :raises HumanTimeout: If the request timed out.
        :raises RequestLost: For any other error.
        """
        if event["error_type"] == "timeout":
            raise HumanTimeout(self.approval_key or self.task_id, str(event["error"]))
        raise RequestLost(str(event["error"]))

    @property
    def serialized_params(self) -> dict[str, dict[str, Any]]:
        """The form as stored in the HITL row. Override this to change the form."""
        return self._build_row_params()
