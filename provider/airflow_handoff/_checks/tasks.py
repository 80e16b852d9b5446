"""Read the tasks of a parsed Dag, whether they are Handoff's or the standard provider's."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Any, cast

from airflow.sdk import XComArg

from airflow_handoff._arguments import effective, spelling
from airflow_handoff._checks import code, templates
from airflow_handoff._request.parsing.arguments import is_literal, parse_relative_timeout, to_string_list
from airflow_handoff._request.policy import list_nested_values, split_policy
from airflow_handoff.compat.structure import MappedOperator, list_expand_inputs
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy_fields import FIELDS
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.hitl.timeouts import TimeoutAction, decide_timeout_action

if TYPE_CHECKING:
    from airflow.sdk import DAG

    from airflow_handoff.compat.structure import Operator
    from airflow_handoff.hitl.state import RequestKind

#: The task that a finding is about, and one sentence.
Problems = Iterator[tuple["Operator", str]]

#: With these trigger rules, a task reports or cleans up.
REPORTING_RULES = ("all_done", "all_done_setup_success", "all_failed", "all_skipped", "one_failed")
_STANDARD_MODULE = "airflow.providers.standard.operators.hitl"
_PROGRAM_MODULES = ("airflow_handoff.operators.runtime", "airflow_handoff._native.dags")
_STANDARD_KINDS: dict[str, RequestKind] = {
    "ApprovalOperator": "approval",
    "HITLBranchOperator": "branch",
    "HITLEntryOperator": "entry",
    "HITLOperator": "hitl",
}
_STANDARD_ARGUMENTS = (
    "assigned_users",
    "body",
    "defaults",
    "fail_on_reject",
    "ignore_downstream_trigger_rules",
    "multiple",
    "notifiers",
    "options",
    "options_mapping",
    "response_timeout",
    "subject",
)
_STARTING_METHODS = ("render_template_fields", "pre_execute", "execute")
_ROUTING_METHODS = ("execute_complete", "skip", "skip_all_except", "do_branch", "process_trigger_event_error")
#: Without a state and without options, only the run can tell.
_UNKNOWN_ACTION = TimeoutAction()


class Failure(str):
    """The sentence of a finding that fails a task. Only ``ignore_findings`` silences it."""

    __slots__ = ()


class RequestTask:
    """A HITL task with its effective arguments. One that its own class may replace is ``Expanded``."""

    def __init__(self, task: Operator, kind: RequestKind) -> None:
        self.task = task
        #: On a worker, the operator that a mapped task has created. Its constructor may set attributes.
        self.instance = task
        self.task_id = task.task_id
        self.kind = kind
        self.operator_class: Any = effective.get_operator_class(task)
        self.is_standard = not hasattr(self.operator_class, "_policy_arguments")
        self.arguments = (
            _read_standard_arguments(task) if self.is_standard else effective.read_arguments(task)
        )
        for name in _list_replaced_arguments(task) & self.arguments.keys():
            self.arguments[name] = effective.Expanded(
                None, effective.list_possible_values(self.arguments[name])
            )

    @property
    def dag(self) -> DAG:
        """The Dag that contains it."""
        return cast("DAG", self.task.dag)

    @property
    def decorator_name(self) -> str | None:
        """A name such as ``@task.approval``, if it decorates a function."""
        return self.task.operator_name if hasattr(self.task, "python_callable") else None

    @property
    def has_custom_routing(self) -> bool:
        """Whether a subclass acts on the answer itself."""
        return any(
            not vars(cls).keys().isdisjoint(_ROUTING_METHODS)
            for cls in code.list_custom_classes(self.operator_class)
        )

    @property
    def retries_after_failure(self) -> int:
        """How often it asks again after a timeout or a rejection has failed it. Handoff's never do."""
        return (self.task.retries or 0) if self.is_standard else 0

    def is_computed(self, name: str) -> bool:
        """Return whether its function seems to set an argument, in a ``Question`` or a call of ``ask``."""
        return name in self.function_code.names and name not in effective.get_enforced_arguments(self.task)

    @functools.cached_property
    def function_code(self) -> code.CodeSummary:
        """What its decorated function refers to."""
        return code.summarize_code([getattr(self.task, "python_callable", None)])

    def read_question_argument(self, name: str) -> Any:
        """Return an argument, or a placeholder that is not a literal if its function may replace it."""
        return object() if self.is_computed(name) else self.arguments.get(name)

    def list_values(self, name: str) -> list[Any]:
        """Return the single values that an argument has, in any instance of a mapped task."""
        return list_nested_values(effective.list_possible_values(self.arguments.get(name)))

    def list_policy_entries(self, name: str) -> list[dict[str, Any]]:
        """Return the fields of each of its ``groups`` or ``escalation`` steps, if they are known."""
        try:
            return list(split_policy({name: self.arguments.get(name) or ()}).fields[name])
        except InvalidQuestion:
            return []


def _read_standard_arguments(task: Operator) -> dict[str, Any]:
    accepted = spelling.list_accepted_arguments(effective.get_operator_class(task))
    values = effective.read_arguments(task, accepted.intersection(_STANDARD_ARGUMENTS))
    if not values.get("response_timeout"):  # Its name in older versions.
        values["response_timeout"] = task.execution_timeout
    return dict.fromkeys(_STANDARD_ARGUMENTS) | values


def _list_replaced_arguments(task: Operator) -> set[str]:
    """Return the arguments that a subclass seems to set once the task runs."""
    methods = ("__init__", *_STARTING_METHODS) if task.is_mapped else _STARTING_METHODS
    names = set(code.summarize_methods(effective.get_operator_class(task), methods).names)
    if "policy" in names:
        names.update(FIELDS)
    if "execution_timeout" in names and task.is_mapped:
        names.add("response_timeout")
    return names - effective.get_enforced_arguments(task).keys()


@functools.lru_cache(maxsize=1024)
def get_request_kind(operator_class: Any) -> RequestKind | None:
    """Return the kind of request that an operator opens, or ``None`` if it is no HITL operator."""
    if hasattr(operator_class, "_policy_arguments"):
        kind: RequestKind = operator_class.kind
        return kind
    for cls in operator_class.__mro__:
        if cls.__module__ == _STANDARD_MODULE and cls.__name__ in _STANDARD_KINDS:
            return _STANDARD_KINDS[cls.__name__]
    return None


def is_request(task: Operator) -> bool:
    """Return whether a task is a HITL task of either provider."""
    return get_request_kind(effective.get_operator_class(task)) is not None


def read_request(task: Operator) -> RequestTask | None:
    """Return a task with its arguments, if it is a HITL task."""
    kind = get_request_kind(effective.get_operator_class(task))
    return RequestTask(task, kind) if kind else None


def does_work(task: Operator) -> bool:
    """Return whether a task does more than to report, to clean up or to mark a place."""
    return task.trigger_rule not in REPORTING_RULES and not task.inherits_from_empty_operator


def passes_result_itself(request: RequestTask) -> bool:
    """Return whether a request has outlets, or a hook that gets its result."""
    task = request.task
    partial_kwargs = getattr(task, "partial_kwargs", {})
    hook = getattr(task, "_post_execute_hook", None) or partial_kwargs.get("post_execute")
    has_method = any("post_execute" in vars(cls) for cls in code.list_custom_classes(request.operator_class))
    return bool(task.outlets or hook or has_method)


def read_running_request(running_task: Operator) -> RequestTask | None:
    """Like :func:`read_request`, for the running operator, which is a copy with rendered arguments."""
    dag = running_task.get_dag()
    parsed_task = dag.task_dict.get(running_task.task_id) if dag else None
    request = read_request(parsed_task) if parsed_task else None
    if request and request.task.is_mapped:
        request.instance = running_task
    return request


def list_inputs(task: Operator, names: tuple[str, ...] | None = None) -> list[Any]:
    """Return the values that a task expands over, and those in *names*, by default its template fields."""
    fields = task.template_fields if names is None else names
    if isinstance(task, MappedOperator):
        return list_nested_values(
            [[task.partial_kwargs.get(name) for name in fields], list_expand_inputs(task)]
        )
    return list_nested_values([getattr(task, name, None) for name in fields])


def find_source_ids(values: list[Any]) -> set[str]:
    """Return the IDs of the tasks whose results are among these values."""
    return {source.task_id for source, _ in XComArg.iter_xcom_references(values)}


def may_read_output(task: Operator, source_id: str) -> bool:
    """Return whether a task takes an XCom of another, or its templates or its code may pull one."""
    values = list_inputs(task)
    if source_id in find_source_ids(values):
        return True
    for pulls in (templates.find_pulls(task.dag, value) for value in values if task.dag):
        if source_id in pulls.task_ids or not pulls.is_complete:
            return True
    return is_program(task) or any(
        summary.unread_modules
        or summary.names & code.XCOM_NAMES
        or (summary.pulled and source_id in summary.names | summary.pulled)
        for summary in summarize_task_code(task)
    )


def is_program(task: Operator) -> bool:
    """Return whether the code of a task is in another language."""
    modules = {cls.__module__ for cls in effective.get_operator_class(task).__mro__}
    return task.operator_name == "@task.stub" or not modules.isdisjoint(_PROGRAM_MODULES)


def summarize_task_code(task: Operator) -> tuple[code.CodeSummary, code.CodeSummary]:
    """Read the functions that a task is given, and the methods of its operator."""
    attributes = [*vars(task).values(), *getattr(task, "partial_kwargs", {}).values(), *list_inputs(task)]
    functions = code.summarize_code(value for value in attributes if callable(value))
    method_names = (*_STARTING_METHODS, "poke", "execute_complete")
    return functions, code.summarize_methods(effective.get_operator_class(task), method_names)


def is_uncalled_task(value: Any) -> bool:
    """Return whether a value is a decorated function, as opposed to the result of calling it."""
    return getattr(type(value), "_airflow_is_task_decorator", False) is True


def has_deadline(request: RequestTask) -> bool:
    """Return whether a request can time out. With a timeout of zero, it waits indefinitely."""
    timeout = request.read_question_argument("response_timeout")
    return timeout is not None and not (isinstance(timeout, timedelta) and not timeout)


def read_duration(request: RequestTask) -> timedelta | None:
    """Return ``response_timeout`` if it is a literal duration."""
    timeout = request.read_question_argument("response_timeout")
    try:
        return parse_relative_timeout(timeout) if is_literal(timeout) else None
    except InvalidQuestion:  # Another check reports it.
        return None


def is_cut_short_by_run(request: RequestTask) -> bool:
    """Return whether ``dagrun_timeout`` always ends the run before the request's own deadline."""
    duration = read_duration(request)
    run_timeout = request.dag.dagrun_timeout
    return bool(duration and run_timeout and run_timeout <= duration)


def predict_timeout_action(request: RequestTask) -> TimeoutAction | None:
    """Return what a timeout does, or ``None`` if the request cannot reach a deadline."""
    if not has_deadline(request) or is_cut_short_by_run(request):
        return None
    on_timeout = request.arguments.get("on_timeout")
    defaults = request.read_question_argument("defaults")
    # A function that asks can catch the timeout.
    if not is_literal([on_timeout, defaults]) or request.decorator_name == "@task.asking":
        return _UNKNOWN_ACTION
    if request.kind == "entry" and request.arguments.get("options") is None:  # It is mapped.
        defaults = defaults or ["OK"]
    action = decide_timeout_action(on_timeout, to_string_list(defaults or ()))
    is_rejection = request.kind == "approval" and action.options == (REJECT,) and not request.is_standard
    if action.options and action.uses_defaults and not is_rejection:
        return _check_form_defaults(request, action)
    return action


def _check_form_defaults(request: RequestTask, action: TimeoutAction) -> TimeoutAction:
    """Return *action* if every form field has a default. Otherwise the timeout fails the task."""
    task = request.task
    if request.is_standard:  # What it does without a value depends on the version of Airflow.
        has_values = all(task.params.get_param(name).has_value for name in task.params)  # type: ignore[union-attr]
        return action if has_values else _UNKNOWN_ACTION
    has_mapped_form = isinstance(task, MappedOperator) and (task.params or request.arguments.get("form"))
    if has_mapped_form or request.is_computed("form"):
        return _UNKNOWN_ACTION
    fields = getattr(task, "form", {}).values()
    return action if all(field.has_default for field in fields) else TimeoutAction("failed")
