"""The lifecycle of one attempt of a stub task, whether a program or a coordinator's method runs it."""

from __future__ import annotations

import contextlib
import logging
from typing import Any

from airflow_handoff._supervisor.config import get_default_timeout
from airflow_handoff._supervisor.limits import (
    LimitUnknown,
    TaskOptions,
    fetch_task_options,
    request_options_with_start,
    take_task_options,
)
from airflow_handoff._supervisor.native import is_native_dag_file
from airflow_handoff._supervisor.task import TaskSupervisor
from airflow_handoff._supervisor.workload import Workload
from airflow_handoff.compat.untested import describe_untested_version
from airflow_handoff.coordinators import stubs
from airflow_handoff.coordinators.launch import RunSettings
from airflow_handoff.coordinators.running_task import RequestFailed, RunningTask
from airflow_handoff.wire.requests import RetryTask, SucceedTask, Terminal

# Custom coordinators import the last two from here.
__all__ = ["Attempt", "RequestFailed", "RunningTask"]


class Attempt:
    """The steps before and after the code of a task. Call :meth:`start`, and then :meth:`finish`."""

    def __init__(self, workload: Workload, supervisor: TaskSupervisor, settings: RunSettings) -> None:
        self.supervisor = supervisor
        self._workload = workload
        self._settings = settings
        self._ignored_options: list[str] = []
        self._options: TaskOptions | None = None
        #: The startup details, once the task has started.
        self.details: dict[str, Any] = {}

    def start(self) -> str | None:
        """
        Mark the task as running, clear the XComs of earlier attempts, and check its options.

        :returns: The error message if the task's code must not run.
        :raises Exception: If the API server does not allow the task to start.
        """
        request_options_with_start(self._workload.client)
        self.details = self.supervisor.start_task()
        self._options = take_task_options(self.details)
        next_kwargs = (self.details.get("ti_context") or {}).get("next_kwargs")
        if error_message := describe_untested_version(next_kwargs):
            return error_message
        try:
            self.supervisor.clear_xcoms(self.details)
        except Exception as error:
            return f"Cannot clear the XComs of the previous attempt: {error}"
        if self.supervisor.is_terminated:
            return None
        if self.supervisor.has_unresolved_arguments and not self._settings.ignores_arguments:
            return stubs.UNRESOLVED_ARGUMENTS_ERROR
        lost_fields = self.supervisor.list_lost_argument_fields(self.details)
        if lost_fields and not self._settings.ignores_arguments:
            return (
                f"The program's schema version cannot represent {', '.join(lost_fields)}, so it could read "
                "the wrong values for its arguments. Build it with a newer SDK."
            )
        return self._apply_options(is_native=is_native_dag_file(self._workload.dag_rel_path))

    def fetch_timeout(self) -> float | None:
        """Return the Dag's ``execution_timeout`` in seconds, or log why it is not available."""
        try:
            seconds = self._read_options().timeout_seconds
            if seconds is None:
                seconds = get_default_timeout()
        except Exception as error:
            reason = str(error) or type(error).__name__
            self._log_warning(f"Cannot enforce an execution_timeout set in the Dag: {reason}")
            return None
        return seconds or None  # Zero means no timeout.

    def finish(self, exit_code: int, report: Terminal | None, failure: str | None) -> str:
        """
        Report the outcome to Airflow, and return the final state.

        :param report: The terminal message that the supervisor accepted, if any.
        :param failure: The error message if there is none.
        """
        self._warn_about_ignored_options(report)
        if isinstance(report, SucceedTask):
            self._report_expansion_problem()
        if isinstance(report, RetryTask) and report.retry_reason:
            self.supervisor.log_message(logging.INFO, f"The task will be retried: {report.retry_reason}", {})
        return self.supervisor.finish_task(exit_code, failure)

    def _read_options(self) -> TaskOptions:
        """Return the task's options from the API server. After an error, the next call tries again."""
        if self._options is None:
            self._options = fetch_task_options(self._workload.client, self._workload.ti)
        return self._options

    def _apply_options(self, *, is_native: bool) -> str | None:
        """Apply the options of a task, and return the error message if that is not possible."""
        try:
            options = self._read_options()
        except LimitUnknown as error:
            if is_native:
                return stubs.find_native_user_error()
            if self._settings.strict_options:
                return f"The coordinator has strict_options set, but cannot read the task's options: {error}"
            options = TaskOptions(timeout_seconds=None, ignored=[])
            if self._workload.ti.map_index not in (None, -1) and not self._settings.ignores_arguments:
                # It could also be a stub without arguments in a mapped task group.
                self._log_warning(
                    f"Cannot check the arguments of this task ({error}). {stubs.MAPPED_ARGUMENTS_ERROR}"
                )
        except Exception as error:
            return f"Cannot read the options of this task, which may keep it from running: {error}"
        self.supervisor.stores_result = options.do_xcom_push
        if is_native:  # Its program implements the other options.
            return stubs.find_native_user_error()
        self.supervisor.result_keys.is_enabled = options.multiple_outputs
        self._ignored_options = stubs.list_harmless_options(options)
        option_error = stubs.find_option_error(options, is_strict=self._settings.strict_options)
        if option_error or self._settings.ignores_arguments:
            return option_error
        argument_error = stubs.find_argument_error(options, self.details, self.supervisor.lost_arguments)
        return argument_error or self._pass_defaults(options)

    def _pass_defaults(self, options: TaskOptions) -> str | None:
        """Add the defaults that Airflow has not stored, or return the error message."""
        try:
            bindings = stubs.bind_defaults(options, can_pass=self.supervisor.passes_arguments)
        except stubs.LostDefault as error:
            return str(error)
        if bindings:
            self.details["ti_context"]["arg_bindings"] = bindings
        return None

    def _warn_about_ignored_options(self, report: Terminal | None) -> None:
        names = self._ignored_options
        if getattr(report, "task_outlets", None):  # The task emitted the asset events itself.
            names = [name for name in names if name != "outlets"]
        if names and not self.supervisor.is_terminated:
            self._log_warning(stubs.describe_ignored_options(names))

    def _report_expansion_problem(self) -> None:
        """Log why mapped tasks will fail without a log of their own."""
        problem = self.supervisor.result_lengths.expansion_problem
        if problem is None:
            return
        with contextlib.suppress(Exception):  # Without the plugin, the mapped tasks are unknown.
            if names := ", ".join(self._read_options().mapped_dependents):
                message = f"Airflow cannot expand {names} over the result of this task, because {problem}."
                self.supervisor.log_message(logging.ERROR, message, {})

    def _log_warning(self, text: str) -> None:
        self.supervisor.log_message(logging.WARNING, text, {})
