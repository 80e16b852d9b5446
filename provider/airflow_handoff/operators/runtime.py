"""
Run a non-Python program from a Python task, on any supported Airflow version.

The program is the same one that a coordinator would run, and uses the same wire protocol. Its requests are
forwarded to the supervisor of the Python task.
"""

from __future__ import annotations

import msgspec

from airflow_handoff.compat.versions import require_airflow

require_airflow("airflow_handoff.operators.runtime")

import dis  # noqa: E402
import functools  # noqa: E402
import importlib  # noqa: E402
import inspect  # noqa: E402
import os  # noqa: E402
from collections.abc import Callable, Collection, Mapping, Sequence  # noqa: E402
from datetime import UTC, datetime, timedelta  # noqa: E402
from types import CodeType  # noqa: E402
from typing import TYPE_CHECKING, Any, ClassVar, Unpack  # noqa: E402

from airflow_handoff._schema.keys import Call  # noqa: E402
from airflow_handoff._supervisor.config import read_json_option  # noqa: E402
from airflow_handoff._supervisor.replies import RuntimeReply, build_error_reply  # noqa: E402
from airflow_handoff._utils.suggestions import format_suggestion  # noqa: E402
from airflow_handoff.compat import comms, decimals  # noqa: E402
from airflow_handoff.compat.errors import (  # noqa: E402
    AirflowException,
    AirflowFailException,
    AirflowRescheduleException,
    AirflowSkipException,
)
from airflow_handoff.compat.rescheduling import ReschedulableOperator  # noqa: E402
from airflow_handoff.compat.suspension import FAIL_METHOD, defer_to_trigger, get_resume_delay, suspend_task  # noqa: E402
from airflow_handoff.compat.taskflow import DecoratedOperator, TaskDecorator, task_decorator_factory  # noqa: E402
from airflow_handoff.compat.untested import describe_untested_version  # noqa: E402
from airflow_handoff.coordinators.arguments import (  # noqa: E402
    InvalidArguments,
    bind_arguments,
    check_accepts_arguments,
    check_argument_names,
)
from airflow_handoff.coordinators.launch import CoordinatorMisconfigured, prepare_safely  # noqa: E402
from airflow_handoff.exceptions import LaunchError  # noqa: E402

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._supervisor.bridge import TaskBridge
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.coordinators.run import Run, RunResult
    from airflow_handoff.operators.keywords import OperatorArguments

#: The configuration options in which runtime names are looked up, in order.
PLACES = (("handoff", "runtimes"), ("sdk", "coordinators"))
_BUILT_IN_COORDINATORS = tuple(
    f"airflow_handoff.coordinators.{name}"
    for name in ("ExecutableCoordinator", "JavaCoordinator", "NodeCoordinator", "PythonCoordinator")
)
#: Keys that Airflow's serializer reserves in a task's result.
_RESERVED_KEYS = ("__classname__", "__id__")
#: The keys of a coordinator's ``extra`` with which KubernetesExecutor selects the pod of a stub task.
_POD_OPTIONS = ("pod_template_file", "worker_container_repository", "worker_container_tag")
_NO_RESULT: Any = object()


class ProgramFailed(AirflowException):
    """Raised when the program exits without a result or requests a retry."""


class ProgramReportedFailure(AirflowFailException):
    """Raised when the program reports a failure that must not be retried."""


class ExternalRuntimeOperator(ReschedulableOperator):
    """
    Run a non-Python program and return its result.

    As with a coordinator, the program selects the task by Dag ID and task ID.

    :param runtime: A key in ``[handoff] runtimes`` or ``[sdk] coordinators``, the class path of a
        coordinator, or a coordinator instance.
    :param runtime_kwargs: Keyword arguments for the coordinator, which override the configured ones.
    :param arguments: The arguments for the program, which can include the results of upstream tasks. They are
        sent in order as JSON. (templated)
    """

    template_fields: Sequence[str] = ("arguments", "runtime_kwargs")
    template_fields_renderers: ClassVar[dict[str, str]] = {"arguments": "json", "runtime_kwargs": "json"}
    ui_color = "#e3ecf5"

    def __init__(
        self,
        *,
        runtime: str | SubprocessCoordinator,
        runtime_kwargs: Mapping[str, Any] | None = None,
        arguments: Mapping[str, Any] | None = None,
        **kwargs: Unpack[OperatorArguments],
    ) -> None:
        super().__init__(**kwargs)
        self.runtime = runtime
        self.runtime_kwargs = dict(runtime_kwargs or {})
        self.arguments = arguments if arguments is None else dict(arguments)
        if isinstance(arguments, Mapping):
            check_argument_names(list(arguments))
            self._check_accepts_arguments(arguments)

    def execute(self, context: Context) -> Any:
        """Run the program."""
        return self._run_program(context, resumed=None)

    def resume_execution(self, next_method: str, next_kwargs: dict[str, Any] | None, context: Context) -> Any:
        """
        Run the program again to resume a suspended task.

        :param next_method: The name that the program specified when it suspended the task.
        """
        if next_method == FAIL_METHOD:
            return super().resume_execution(next_method, next_kwargs, context)
        return self._run_program(context, (next_method, next_kwargs or {}))

    def on_kill(self) -> None:
        """Terminate the program and its descendants, which makes ``execute`` raise."""
        run: Run | None = self.__dict__.get("_running")
        if run is not None:
            run.request_stop("The task was terminated while the program was running.")

    def _check_accepts_arguments(self, names: Collection[str]) -> None:
        """Check at parse time that the program can receive arguments."""
        if not names:
            return
        try:
            runtime = resolve_runtime(self.runtime, self.runtime_kwargs)
        except Exception:
            return  # The runtime may exist only on workers, where the check is repeated.
        check_accepts_arguments(runtime, names)
        try:
            launch = runtime.find(self.dag_id, self.task_id)
        except Exception:
            return  # The program may also exist only on workers.
        check_accepts_arguments(runtime, names, launch)

    def _collect_arguments(self, context: Context) -> Mapping[str, Any]:
        return self.arguments or {}

    def _bind_arguments(self, arguments: Mapping[str, Any]) -> list[dict[str, Any]]:
        return bind_arguments(arguments)

    def _run_program(self, context: Context, resumed: tuple[str, Mapping[str, Any]] | None) -> Any:
        from airflow_handoff._supervisor.bridge import TaskBridge
        from airflow_handoff.coordinators.run import Run

        if error_message := describe_untested_version(resumed[1] if resumed else None):
            raise ProgramFailed(error_message)
        capture = _ResultCapture(TaskBridge(context["ti"], context.get("dag_run")), context)
        try:
            with Run(final=False) as run:
                self.__dict__["_running"] = run
                outcome = self._serve_program(run, capture, context, resumed)
        except LaunchError as error:
            raise ProgramFailed(str(error)) from error
        finally:
            self.__dict__.pop("_running", None)
        if outcome.report is None or outcome.report.state != "success":
            capture.push_result()
        return self._convert_outcome(outcome, capture)

    def _serve_program(
        self,
        run: Run,
        capture: _ResultCapture,
        context: Context,
        resumed: tuple[str, Mapping[str, Any]] | None,
    ) -> RunResult:
        from airflow_handoff._supervisor.bridge import build_startup_details
        from airflow_handoff.coordinators.forwarder import AirflowForwarder
        from airflow_handoff.coordinators.telemetry import RunTelemetry

        ti: Any = context["ti"]
        runtime = resolve_runtime(self.runtime, self.runtime_kwargs)
        self._warn_about_ignored_pod_options()
        arguments = self._collect_arguments(context)
        bindings = self._bind_arguments(arguments)
        bundle = getattr(ti, "bundle_instance", None)
        telemetry = RunTelemetry(runtime.settings.name, ti)
        state = "failed"
        try:
            prepared = prepare_safely(
                lambda: runtime.prepare(ti, bundle_info=bundle, arguments=tuple(arguments))
            )
            run.launch(runtime.settings, prepared, telemetry.record_launch)
            outcome = run.serve(
                AirflowForwarder(capture, telemetry),
                lambda: build_startup_details(ti, resume_call=resumed, bindings=bindings),
            )
            outcome = run.fail_if_task_missing(outcome, ti.task_id)
            if outcome.report is not None:
                state = outcome.report.state
        finally:
            telemetry.record_exit(run.host.exit_code, state)
        return outcome

    def _warn_about_ignored_pod_options(self) -> None:
        """Warn if the runtime names an image or pod template, and this task does not select its own."""
        in_default_pod = os.environ.get("AIRFLOW_IS_K8S_EXECUTOR_POD") and not self.executor_config
        if not in_default_pod or not isinstance(self.runtime, str):
            return
        spec, _ = _find_runtime_spec(self.runtime)
        extra = spec.get("extra")
        if isinstance(extra, Mapping) and (ignored := [name for name in _POD_OPTIONS if name in extra]):
            self.log.warning(
                "This task runs in the default worker pod. Airflow applies the extra of runtime %r (%s) only "
                "to stub tasks. To select another image or pod template, set executor_config on the task.",
                self.runtime,
                ", ".join(ignored),
            )

    def _convert_outcome(self, outcome: RunResult, capture: _ResultCapture) -> Any:
        """Convert the program's outcome into the equivalent return value or Airflow exception."""
        from airflow_handoff._supervisor.bridge import amend_terminal_message

        report = outcome.report
        body = outcome.body or {}
        if report is None:
            raise ProgramFailed(outcome.failure or "The program ended without a result.")
        message_type = type(report).__name__
        amend_terminal_message(body)
        if message_type == "SucceedTask":
            return capture.return_value()
        if message_type == "RetryTask":
            raise ProgramFailed(
                f"The task will be retried: {body.get('retry_reason') or 'the program gave no reason'}"
            )
        if message_type == "RescheduleTask":
            earliest_date = datetime.now(UTC) + get_resume_delay(rescheduled=True)
            requested_date = msgspec.convert(str(body["reschedule_date"]), datetime)
            raise AirflowRescheduleException(max(requested_date, earliest_date))  # type: ignore[no-untyped-call]
        if message_type in ("DeferTask", "AwaitInputTask"):
            self._suspend(message_type, report, body, capture.bridge)
        if body.get("state") == "failed":
            raise ProgramReportedFailure("The program reported that it failed.")
        raise AirflowSkipException(f"The program reported {body.get('state')}.")

    def _suspend(self, message_type: str, report: Any, body: Mapping[str, Any], bridge: TaskBridge) -> None:
        from airflow_handoff._supervisor.bridge import deserialize_value

        method = str(report.next_method)
        if message_type == "DeferTask":
            trigger_kwargs = deserialize_value(body.get("trigger_kwargs")) or {}
            defer_to_trigger(
                report.classpath, trigger_kwargs, method_name=method, timeout=report.trigger_timeout
            )

        def build_trigger() -> Any:
            from airflow_handoff.triggers.hitl import HITLTrigger

            request = bridge.last_hitl_request
            deadline = None
            if report.timeout is not None:
                deadline = datetime.now(UTC) + report.timeout
            return HITLTrigger(
                ti_id=request["ti_id"],
                options=request.get("options") or (),
                params=request.get("params") or {},
                defaults=request.get("defaults"),
                multiple=bool(request.get("multiple")),
                timeout_datetime=deadline,
            )

        timeout: timedelta | None = report.timeout
        suspend_task(self, trigger=build_trigger, method_name=method, kwargs={}, timeout=timeout)


class _ResultCapture:
    """Forwards requests to the supervisor, but serves the params and captures the return value."""

    def __init__(self, bridge: TaskBridge, context: Mapping[str, Any]) -> None:
        ti = context["ti"]
        self._context = context
        self._task = ti.task
        self.bridge = bridge
        self.log_message = bridge.log_message
        self.parse_request = bridge.parse_request
        self.result = _NO_RESULT
        index = getattr(ti, "map_index", None)
        self._instance_key = {name: getattr(ti, name) for name in ("dag_id", "run_id", "task_id")}
        self._instance_key["map_index"] = -1 if index is None else index
        #: Airflow takes the length of a result that other tasks expand over only from a return value.
        self._is_expanded_over = comms.is_expanded_over(ti)

    def answer_request(self, model: Any, request_id: int, carrier: Mapping[str, str] | None) -> RuntimeReply:
        """Handle a request. Errors are returned as replies."""
        message_type = type(model).__name__
        if message_type == "GetXCom" and model.key == Call.PARAMS:
            from airflow_handoff._supervisor.bridge import serialize_value

            value = {"params": serialize_value(self._context["params"])}
            return RuntimeReply({"type": "XComResult", "key": model.key, "value": value})
        if message_type in ("SetXCom", "GetXCom", "DeleteXCom") and self._is_result(model):
            is_captured = self._is_expanded_over or not self._task.do_xcom_push
            if message_type == "SetXCom" and (is_captured or _can_return_unchanged(model.value)):
                self.result = model.value
                return RuntimeReply()
            self.push_result(request_id)
            if message_type == "SetXCom" and (error := self._push_outputs(model.value, request_id)):
                return error
        return self.bridge.answer_request(model, request_id, carrier)

    def _push_outputs(self, result: Any, request_id: int) -> RuntimeReply | None:
        """Apply ``multiple_outputs`` to a result that the operator cannot return, and return any error."""
        if not self._task.multiple_outputs:
            return None
        if not isinstance(result, dict) or any(reserved_key in result for reserved_key in _RESERVED_KEYS):
            return build_error_reply("a task with multiple_outputs must return a map", 422)
        replies = (self._push_xcom(key, value, request_id) for key, value in result.items())
        return next((reply for reply in replies if reply.error), None)

    def _push_xcom(self, key: str, value: Any, request_id: int) -> RuntimeReply:
        body = {"type": "SetXCom", "key": key, "value": value, **self._instance_key}
        return self.bridge.answer_request(self.parse_request(body), request_id, carrier=None)

    def _is_result(self, model: Any) -> bool:
        index = -1 if model.map_index is None else model.map_index
        instance_key = {**{name: getattr(model, name) for name in self._instance_key}, "map_index": index}
        return model.key == "return_value" and instance_key == self._instance_key

    def return_value(self) -> Any:
        """Return the captured value in a form that Airflow can serialize."""
        from airflow_handoff._supervisor.bridge import deserialize_value

        if self._is_expanded_over and not _can_return_unchanged(self.result):
            return decimals.preserve_digits(deserialize_value(self.result))
        return None if self.result is _NO_RESULT else self.result

    def push_result(self, request_id: int = 0) -> None:
        """Push the captured value as an XCom instead of returning it from the operator."""
        if self.result is not _NO_RESULT:
            result = self.result
            self.result = _NO_RESULT
            self._push_xcom("return_value", result, request_id)


def _can_return_unchanged(value: object) -> bool:
    """Return whether a Python task can return the value unchanged."""
    stack = [value]
    while stack:
        item = stack.pop()
        if isinstance(item, dict):
            if any(reserved_key in item for reserved_key in _RESERVED_KEYS):
                return False
            stack.extend(item.values())
        elif isinstance(item, (list, tuple)):
            stack.extend(item)
    return True


class RuntimeFunctionOperator(DecoratedOperator, ExternalRuntimeOperator):
    """The operator for ``@task.runtime``. The function only declares arguments and is never called."""

    template_fields: Sequence[str] = ("op_args", "op_kwargs", "runtime_kwargs")
    template_fields_renderers: ClassVar[dict[str, str]] = {"op_args": "py", "op_kwargs": "py"}
    custom_operator_name = "@task.runtime"

    def __init__(self, *, python_callable: Callable[..., Any], **kwargs: Any) -> None:
        check_function(python_callable)
        super().__init__(python_callable=python_callable, **kwargs)
        self._check_accepts_arguments(inspect.signature(python_callable).parameters)

    def execute(self, context: Context) -> Any:
        """Run the program instead of the function."""
        return ExternalRuntimeOperator.execute(self, context)

    def _collect_arguments(self, context: Context) -> Mapping[str, Any]:
        """Return the arguments that ``@task`` would pass. Airflow has validated them at parse time."""
        signature = inspect.signature(self.python_callable)
        bound = signature.bind_partial(*self.op_args, **self.op_kwargs)
        values: Mapping[str, Any] = context
        for name in signature.parameters:
            if name not in bound.arguments and name in values:
                bound.arguments[name] = values[name]
        bound.apply_defaults()
        return bound.arguments


def check_function(function: Callable[..., Any]) -> None:
    """
    Check that a function is a valid declaration for ``@task.runtime``.

    :raises InvalidArguments: If it has a body, variadic parameters or colliding parameter names.
    """
    parameters = inspect.signature(function).parameters
    for parameter in parameters.values():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            raise InvalidArguments(
                f"{function.__name__} takes {str(parameter).partition(':')[0]}, but programs have a "
                "fixed list of parameters. Declare each one by name."
            )
    check_argument_names(list(parameters))
    code = getattr(function, "__code__", None)
    if code is not None and not _list_operations(code) <= _list_empty_operations():
        raise InvalidArguments(
            f"{function.__name__} has a body, which would never run because the program implements the "
            "task. Replace the body with `...`."
        )


def _list_operations(code: CodeType) -> set[tuple[str, str]]:
    return {(instruction.opname, repr(instruction.argval)) for instruction in dis.get_instructions(code)}


@functools.cache
def _list_empty_operations() -> set[tuple[str, str]]:
    """Return what this version of Python compiles functions without a body to."""
    module = compile("def empty():\n 'Docstring.'\n pass\n ...\n return None", "<empty>", "exec")
    return next(_list_operations(code) for code in module.co_consts if isinstance(code, CodeType))


def function_decorator(operator: type[Any], **kwargs: Any) -> TaskDecorator:
    """Return a TaskFlow decorator for an operator class."""
    return task_decorator_factory(decorated_operator_class=operator, **kwargs)


# -- resolving runtime names


def resolve_runtime(runtime: Any, kwargs: Mapping[str, Any]) -> Any:
    """
    Return the coordinator for a task's ``runtime`` argument.

    :param runtime: A configuration key, a class path or a coordinator instance.
    :param kwargs: Overrides for the configured keyword arguments.
    :raises CoordinatorMisconfigured: If the runtime is unknown or its configuration is invalid.
    """
    if not isinstance(runtime, str):
        return runtime
    spec, origin = _find_runtime_spec(runtime)
    cls = _load_coordinator_class(str(spec.get("classpath", "")), origin)
    coordinator_kwargs = {**dict(spec.get("kwargs") or {}), **kwargs}
    try:
        coordinator = cls(**coordinator_kwargs)
    except TypeError as error:
        raise CoordinatorMisconfigured(f"{origin}, but its kwargs are invalid: {error}") from error
    if not hasattr(coordinator, "prepare"):
        raise CoordinatorMisconfigured(
            f"{origin}, which cannot run in a Python task because it is not a subclass of "
            "airflow_handoff.coordinators.base.SubprocessCoordinator"
        )
    return coordinator


def _find_runtime_spec(name: str) -> tuple[Mapping[str, Any], str]:
    names: list[str] = []
    for section, option in PLACES:
        spec_by_name = read_json_option(section, option)
        if not isinstance(spec_by_name, Mapping):
            raise CoordinatorMisconfigured(f"[{section}] {option} must be a mapping of names")
        if name in spec_by_name:
            spec = spec_by_name[name]
            origin = f"[{section}] {option} names {name!r}"
            if not isinstance(spec, Mapping) or not spec.get("classpath"):
                raise CoordinatorMisconfigured(f"{origin} without a classpath")
            return spec, f"[{section}] {option} names {spec['classpath']!r} for {name!r}"
        names += spec_by_name
    if "." in name:
        return {"classpath": name}, f"the runtime is {name!r}"
    hint = format_suggestion(name, names, list_choices=True) or "; both are empty"
    raise CoordinatorMisconfigured(
        f"Runtime {name!r} is not in [handoff] runtimes or [sdk] coordinators{hint}"
    )


def _load_coordinator_class(classpath: str, origin: str) -> Any:
    module, _, name = classpath.rpartition(".")
    try:
        cls = getattr(importlib.import_module(module), name)
    except (ImportError, ValueError) as error:
        hint = format_suggestion(classpath, _BUILT_IN_COORDINATORS)
        raise CoordinatorMisconfigured(f"{origin}, which cannot be imported ({error}){hint}") from error
    except AttributeError as error:
        hint = format_suggestion(classpath, _BUILT_IN_COORDINATORS)
        raise CoordinatorMisconfigured(f"{origin}, but the module has no {name!r}{hint}") from error
    return cls
