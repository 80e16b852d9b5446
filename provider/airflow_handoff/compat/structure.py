"""Private Airflow classes for Dag structure, and parse-time validation of mapped operators."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from airflow.sdk.definitions._internal.abstractoperator import DEFAULT_TASK_EXECUTION_TIMEOUT
from airflow.sdk.definitions._internal.mixins import ResolveMixin
from airflow.sdk.definitions._internal.types import NOTSET
from airflow.sdk.definitions.decorators.condition import skip_if
from airflow.sdk.definitions.mappedoperator import MappedOperator, OperatorPartial
from airflow.sdk.definitions.param import ParamsDict
from airflow.sdk.definitions.taskgroup import MappedTaskGroup
from airflow.sdk.definitions.xcom_arg import PlainXComArg

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.exceptions import InvalidQuestion

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator
    from airflow.sdk.types import Operator, RuntimeTaskInstanceProtocol

__all__ = [
    "CheckedPartial",
    "MappedOperator",
    "Operator",
    "OperatorPartial",
    "ParamsDict",
    "PlainXComArg",
    "ResolveMixin",
    "RuntimeTaskInstanceProtocol",
    "add_mapped_task_check",
    "add_partial_validation",
    "can_override_partial",
    "inherits_trigger_rule",
    "is_being_configured",
    "is_default_execution_timeout",
    "is_loop",
    "is_mapped_group",
    "list_expand_inputs",
    "may_skip_one_path",
    "refuse_iteration",
    "wrap_expansion",
]

#: Validates the mapped arguments, and returns a second check to run when the Dag is complete.
Validator = Callable[[Any, bool], Callable[[MappedOperator], None]]


def refuse_iteration(self: object, /, *args: Any, **kwargs: Any) -> NoReturn:
    """Replace the methods with which Airflow 3.5 processes all items in one task instance."""
    raise InvalidQuestion(
        "A request cannot use iterate(), because an iterated task cannot wait for an answer. Use expand() or "
        "expand_kwargs()."
    )


class CheckedPartial(OperatorPartial):
    """A partial operator whose mapped arguments are validated at parse time."""

    validator: Validator
    iterate = iterate_kwargs = refuse_iteration

    def expand(self, **mapped_kwargs: Any) -> MappedOperator:
        """Map over lists; see Airflow's ``expand``."""
        check_in_dag = self._validate_mapped_arguments(mapped_kwargs, strict=True)
        return _check_when_dag_is_complete(super().expand(**mapped_kwargs), check_in_dag)

    def expand_kwargs(self, kwargs: Any, *, strict: bool = True) -> MappedOperator:
        """Map over dictionaries of arguments; see Airflow's ``expand_kwargs``."""
        check_in_dag = self._validate_mapped_arguments(kwargs, strict)
        return _check_when_dag_is_complete(super().expand_kwargs(kwargs, strict=strict), check_in_dag)

    def _validate_mapped_arguments(self, mapped: Any, strict: bool) -> Callable[[MappedOperator], None]:
        self._expand_called = True  # Suppress the "never mapped" warning even if validation raises.
        return self.validator(mapped, strict)


def add_partial_validation(partial: OperatorPartial, validator: Validator) -> CheckedPartial:
    """Add validation to a partial operator."""
    partial._expand_called = True
    checked = CheckedPartial(
        operator_class=partial.operator_class, kwargs=partial.kwargs, params=partial.params
    )
    checked.validator = validator
    return checked


def _check_when_dag_is_complete(
    task: MappedOperator, check: Callable[[MappedOperator], None]
) -> MappedOperator:
    """Call *check* with a mapped task when its Dag is complete.

    Airflow resolves the template files of every task at that point. A mapped task's class belongs to Airflow,
    so the method is wrapped on the instance.
    """
    resolve = task.resolve_template_files

    def check_and_resolve() -> None:
        check(task)
        resolve()

    task.resolve_template_files = check_and_resolve  # type: ignore[method-assign]
    return task


def can_override_partial(task: MappedOperator) -> bool:
    """Return whether an instance may repeat an argument of ``partial``. With ``strict=True``, it fails."""
    return not task._disallow_kwargs_override


def is_being_configured(task: BaseOperator) -> bool:
    """Return whether an operator's constructor has finished, and the task has not started."""
    return bool(getattr(task, "_BaseOperator__instantiated", False)) and not task._lock_for_execution


def is_default_execution_timeout(timeout: object) -> bool:
    """Return whether a timeout is Airflow's configured default itself, and not merely equal to it."""
    return timeout is DEFAULT_TASK_EXECUTION_TIMEOUT


def is_mapped_group(group: object) -> bool:
    """Return whether a task group is expanded."""
    return isinstance(group, MappedTaskGroup)


def is_loop(group: object) -> bool:
    """Return whether a task group is a loop, which Airflow has since 3.4."""
    if not HAS_REGIONS:
        return False
    from airflow.sdk.definitions._internal.loop import LoopTaskGroup

    return isinstance(group, LoopTaskGroup)


def inherits_trigger_rule(task: Any) -> bool:
    """Return whether the trigger rule of a task is that in the ``default_args`` of its group or its Dag."""
    defaults = {**task.dag.default_args, **(getattr(task.task_group, "default_args", None) or {})}
    return bool(defaults.get("trigger_rule") == task.trigger_rule)


def drop_missing_items(value: Any) -> Any:
    """Return the results of a mapped task group without the placeholders that Airflow 3.1 adds for none."""
    if type(value) is not list:
        return value
    return [item for item in value if not isinstance(item, type(NOTSET))]


def may_skip_one_path(task: Any) -> bool:
    """Return whether a task has ``skip_if`` or ``run_if``, or short-circuits only its direct children."""
    given = {**vars(task), **task.partial_kwargs} if isinstance(task, MappedOperator) else vars(task)
    hook = given.get("_pre_execute_hook") or given.get("pre_execute")
    if getattr(hook, "__module__", None) == skip_if.__module__:
        return True
    # An approval has this argument too.
    return given.get("ignore_downstream_trigger_rules") is False and "subject" not in task.template_fields


def list_expand_inputs(node: Any) -> list[Any]:
    """Return the lists and ``XComArg`` objects that a mapped task or task group expands over, in order."""
    if isinstance(node, MappedOperator):
        value = node._get_specified_expand_input().value
    else:
        value = node._expand_input.value
    if isinstance(value, Mapping):
        return list(value.values())
    return [value]


def add_mapped_task_check(
    decorator: Any, prepare: Callable[[MappedOperator, Mapping[str, Any]], Callable[[MappedOperator], None]]
) -> Any:
    """Check each task that a decorator maps, when its Dag is complete.

    :param prepare: Receives the new task and the decorator's arguments, and returns the check.
    """

    def add_check(self: Any, result: Any) -> Any:
        _check_when_dag_is_complete(result.operator, prepare(result.operator, self.kwargs))
        return result

    return wrap_expansion(decorator, add_check)


def wrap_expansion(decorator: Any, wrap: Callable[[Any, Any], Any]) -> Any:
    """Pass what a decorator's ``expand`` and ``expand_kwargs`` return through *wrap*, with the decorator."""

    def expand(self: Any, /, **kwargs: Any) -> Any:
        return wrap(self, base.expand(self, **kwargs))

    def expand_kwargs(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return wrap(self, base.expand_kwargs(self, *args, **kwargs))

    # A subclass survives partial() and override(), which copy the decorator.
    base = type(decorator)
    decorator.__class__ = type(base.__name__, (base,), {"expand": expand, "expand_kwargs": expand_kwargs})
    return decorator
