"""Check the arguments of a HITL operator when its Dag is parsed, and render them when its task runs."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from airflow_handoff._arguments import (
    attributes,
    effective,
    forms,
    mapping,
    record,
    rendering,
    spelling,
)
from airflow_handoff._arguments.effective import get_argument
from airflow_handoff._arguments.mapping import UNKNOWN, iter_instance_arguments
from airflow_handoff._request.parsing import arguments, dagchecks, dagwarnings
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowProviderDeprecationWarning
from airflow_handoff.compat.secrets import mask_encoded_secrets_in_logs
from airflow_handoff.compat.structure import add_partial_validation
from airflow_handoff.hitl.question_parts import COMMENT

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.compat.structure import MappedOperator, Operator
    from airflow_handoff.hitl.state import RequestKind


class ParsedOperator(attributes.BaseHITLOperator):
    """Airflow's methods for parsing, mapping and rendering."""

    kind: ClassVar[RequestKind] = "hitl"
    # Templates and the results of upstream tasks are rendered before Dag code reads these.
    subject: str
    body: str | None
    options: Sequence[str]
    defaults: Sequence[str] | None
    approval_key: str | None
    assigned_users: Any
    response_timeout: Any
    multiple: bool

    def _withhold_templated_params(self, task_param_names: frozenset[str]) -> None:
        #: Fields with templated defaults. Values from ``expand`` are never rendered.
        self._templated_param_names = forms.list_templated_fields(self.form, task_param_names)
        for name in self._templated_param_names:
            # The template may refer to the Dag run's param of the same name.
            del self.params[name]

    def _list_passed_arguments(self, names: Collection[str]) -> set[str]:
        """Return the explicitly passed arguments in *names*, ignoring params inherited from the Dag."""
        task_param_names: frozenset[str] = self._given_params  # type: ignore[attr-defined]
        return {name for name in names if name != "params" or task_param_names}

    @classmethod
    def partial(cls, **kwargs: Any) -> Any:
        """Start dynamic task mapping. Literal arguments are validated immediately."""
        if isinstance(kwargs.get("params"), Mapping):
            kwargs["params"] = arguments.mark_templates(kwargs["params"])
        # The policy is incomplete, because expand() and default_args can add to it.
        cls._check_arguments({**kwargs, "policy": UNKNOWN})
        with spelling.suggest_arguments(cls, kwargs):
            partial_operator = super().partial(**kwargs)
        mapping.keep_default_args(cls, partial_operator.kwargs, kwargs.get("default_args"))
        known_args = mapping.add_prerequisites(cls.kind, kwargs, partial_operator.kwargs)

        def check_instances(mapped: Any, final: bool) -> Callable[[MappedOperator], None]:
            instances = [
                cls._add_default_arguments(instance)
                for instance in iter_instance_arguments(
                    known_args, mapped, mapping.CHECKED_ARGUMENTS, final=final
                )
            ]
            for operator_args in instances:
                cls._check_arguments(operator_args)
            return lambda task: cls._check_mapped_in_dag(task, instances)

        return add_partial_validation(partial_operator, check_instances)

    @classmethod
    def _check_arguments(cls, operator_args: Mapping[str, Any]) -> None:
        """Validate the literal arguments of a mapped task that are known so far."""
        mapping.check_known_arguments(cls.kind, operator_args)

    @classmethod
    def _add_default_arguments(cls, operator_args: Mapping[str, Any]) -> Mapping[str, Any]:
        """Add defaults for arguments passed to neither ``partial`` nor ``expand``."""
        return operator_args

    @classmethod
    def _check_mapped_in_dag(cls, task: MappedOperator, instances: Sequence[Mapping[str, Any]]) -> None:
        """Run the checks on a mapped task that need the complete Dag.

        :param instances: The known arguments of each instance.
        """
        mapping.finish_mapped_task(task)
        record.attach_record(task)
        cls._check_in_dag(task, [operator_args.get("approval_key") for operator_args in instances])

    @classmethod
    def _check_in_dag(cls, task: Operator, approval_keys: Sequence[object]) -> None:
        """Run the checks that plain and mapped tasks share."""
        dag = task.get_dag()
        if dag is not None and any(key is not None for key in approval_keys):
            keys_by_task = {
                other.task_id: get_argument(other, "approval_key") or other.task_id
                for other in dag.tasks
                if issubclass(effective.get_operator_class(other), ParsedOperator)
            }
            dagchecks.check_keys_are_unique(task, approval_keys, keys_by_task)
        operator_args = {
            name: None if isinstance(value, effective.Expanded) else value
            for name, value in effective.read_arguments(task).items()
        }
        dagwarnings.warn_about_task(task, cls.kind, operator_args)

    def _move_execution_timeout(self) -> None:
        timeout = effective.get_passed_execution_timeout(mapping.find_mapped_task(self) or self)
        if timeout is None:
            return
        warnings.warn(
            "Using execution_timeout as the response timeout is deprecated: use response_timeout. The "
            "value was moved there, so that the task is not terminated while it is waiting.",
            AirflowProviderDeprecationWarning,
            stacklevel=4,
        )
        self.response_timeout = timeout
        if self.execution_timeout is timeout:
            self.execution_timeout = None

    def resolve_template_files(self) -> None:
        """Run the checks that need other tasks. Airflow calls this once the Dag is complete."""
        fields = self.template_fields
        # Options and assignees are never file names.
        self.template_fields = [name for name in fields if name not in rendering.EXTRA_TEMPLATE_FIELDS]
        try:
            super().resolve_template_files()
        finally:
            self.template_fields = fields
        self._check_in_dag(self, [self.approval_key])
        dagchecks.resolve_reject_branch(self, get_argument(self, "on_reject"))
        if arguments.is_literal(get_argument(self, "distinct_from")):
            self._resolve_distinct_from()

    def render_template_fields(self, context: Context, jinja_env: Any = None) -> None:
        """Render the templates, and let notifiers and callbacks find this task in the context."""
        comms.update_context_task(context, self)
        super().render_template_fields(context, jinja_env)
        mask_encoded_secrets_in_logs(f"{self.subject}\n{self.body}")  # Airflow stores the rendered fields.

    def render_template(self, content: Any, context: Context, *args: Any, **kwargs: Any) -> Any:
        """Keep literal text as it is. Native rendering would make ``"None"`` a null."""
        if rendering.is_kept_as_written(self, content):
            return content
        rendered = super().render_template(content, context, *args, **kwargs)
        names = rendering.find_argument_names(self, content)
        if names:
            rendered = rendering.restore_types(content, rendered, names, self.get_template_env())
        if names and rendering.is_nothing(rendered):
            self._update_execution(empty_arguments=self._execution.empty_arguments | names)
        return rendered

    def _resolve_distinct_from(self) -> list[str]:
        names = arguments.to_string_list(get_argument(self, "distinct_from") or ())
        return [dagchecks.resolve_upstream_id(self, name) for name in names]

    def _set_form(
        self, params: Mapping[str, Any] | None, task_param_names: Collection[str] | None = None
    ) -> None:
        self.form = arguments.build_form_fields(params, task_param_names=task_param_names, dag=self.get_dag())
        self.params = arguments.build_default_params(self.form)

    def _build_row_params(self) -> dict[str, dict[str, Any]]:
        row = forms.serialize_fields(self.form)
        if self.comment:
            row.setdefault(COMMENT, arguments.build_comment_field(self._get_comment_mode()))
        return row
