"""The lifecycle of one attempt of a stub task, whether a program or a coordinator's method runs it."""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Mapping
from functools import cached_property
from typing import Any

from airflow_handoff._airflow.supervisor.limits import (
    MAPPED_ARGUMENTS,
    TEMPLATED_ARGUMENTS,
    TaskOptions,
    fetch_task_options,
    list_ignored_settings,
)
from airflow_handoff._airflow.supervisor.native import is_native_dag_file
from airflow_handoff._airflow.supervisor.task import TaskSupervisor
from airflow_handoff._airflow.supervisor.workload import Workload
from airflow_handoff.coordinators.launch import RunSettings
from airflow_handoff.coordinators.running_task import RequestFailed, RunningTask
from airflow_handoff.wire.requests import RetryTask, SucceedTask, Terminal

# Custom coordinators import the last two from here.
__all__ = ["Attempt", "RequestFailed", "RunningTask"]

_MAPPED_STUB_MESSAGE = (
    "Airflow does not pass the arguments of expand() or partial() to a @task.stub. Use @task.runtime "
    "instead. If the program selects its input by map index, set takes_arguments to false on its coordinator."
)
_TEMPLATED_STUB_MESSAGE = (
    "Airflow does not render the templates in the arguments of a @task.stub ({}). To render them, use "
    "@task.runtime. If the braces are meant for the program, return the string from an upstream task."
)
_IGNORED_OPTIONS_MESSAGE = (
    "Airflow applies these options to Python tasks only: {}. "
    "Use `@task.runtime` to run the same program from a Python task."
)
#: The start of a Jinja expression. It does not match a Go template such as ``{{ .Name }}``.
_JINJA_PATTERN = re.compile(r"\{\{-?\s*[A-Za-z_]")


class Attempt:
    """
    The steps before and after the code of a task. Call :meth:`start`, and then :meth:`finish`.

    :param binds_arguments: Whether the code could depend on arguments, so that it must not run without them.
    """

    def __init__(
        self, workload: Workload, supervisor: TaskSupervisor, settings: RunSettings, *, binds_arguments: bool
    ) -> None:
        self.supervisor = supervisor
        self._workload = workload
        self._settings = settings
        self._binds_arguments = binds_arguments
        #: The startup details, once the task has started.
        self.details: dict[str, Any] = {}

    def start(self) -> str | None:
        """
        Mark the task as running, clear the XComs of earlier attempts, and check its options.

        :returns: The error message if the task's code must not run.
        :raises Exception: If the API server does not allow the task to start.
        """
        self.details = self.supervisor.start_task()
        try:
            self.supervisor.clear_xcoms(self.details)
        except Exception as error:
            return f"Cannot clear the XComs of the previous attempt: {error}"
        if self.supervisor.is_terminated:
            return None
        lost_fields = self.supervisor.list_lost_argument_fields(self.details)
        if lost_fields and not self._settings.ignores_arguments:
            return (
                f"The program's schema version cannot represent {', '.join(lost_fields)}, so it could read "
                "the wrong values for its arguments. Build it with a newer SDK."
            )
        if is_native_dag_file(self._workload.dag_rel_path):
            return None
        return self._find_option_error() or self._find_argument_error()

    def fetch_timeout(self) -> float | None:
        """Return the Dag's ``execution_timeout`` in seconds, or log why it is not available."""
        try:
            return self._options.timeout_seconds
        except Exception as error:
            reason = str(error) or type(error).__name__
            self._log_warning(f"Cannot enforce an execution_timeout set in the Dag: {reason}")
            return None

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

    @cached_property
    def _options(self) -> TaskOptions:
        """The task's options from the API server. An error is raised, and the next access tries again."""
        return fetch_task_options(self._workload.client, self._workload.ti)

    def _list_ignored_options(self) -> list[str]:
        """Return the ignored options, except those about arguments, which have their own check."""
        return [name for name in self._options.ignored if name not in (MAPPED_ARGUMENTS, TEMPLATED_ARGUMENTS)]

    def _find_option_error(self) -> str | None:
        if not self._settings.strict_options:
            return None
        try:
            names = self._list_ignored_options()
        except Exception as error:
            return (
                f"The coordinator has strict_options set, but cannot read the options of this task: {error}"
            )
        names = [name for name in names if name != "outlets"]  # The task can emit their events itself.
        names += list_ignored_settings()
        return _IGNORED_OPTIONS_MESSAGE.format(", ".join(names)) if names else None

    def _find_argument_error(self) -> str | None:
        if self._settings.ignores_arguments:
            return None
        if templated_names := _list_templated_arguments(self.details):
            message = _TEMPLATED_STUB_MESSAGE.format(", ".join(templated_names))
            if self._settings.strict_options:
                return message
            self._log_warning(message)  # The program may fill in the template itself.
        if self._has_mapped_arguments():
            if self._binds_arguments:
                return _MAPPED_STUB_MESSAGE
            self._log_warning(_MAPPED_STUB_MESSAGE)
        return None

    def _has_mapped_arguments(self) -> bool:
        if self._workload.ti.map_index in (None, -1):
            return False
        try:
            return MAPPED_ARGUMENTS in self._options.ignored
        except Exception as error:  # It could also be a stub without arguments in a mapped task group.
            self._log_warning(f"Cannot check the arguments of this task ({error}). {_MAPPED_STUB_MESSAGE}")
            return False

    def _warn_about_ignored_options(self, report: Terminal | None) -> None:
        if self.supervisor.is_terminated:
            return
        names = []
        with contextlib.suppress(Exception):
            names = self._list_ignored_options()
        if getattr(report, "task_outlets", None):  # The task emitted the asset events itself.
            names = [name for name in names if name != "outlets"]
        names += list_ignored_settings()
        if names:
            self._log_warning(_IGNORED_OPTIONS_MESSAGE.format(", ".join(names)))

    def _report_expansion_problem(self) -> None:
        """Log why mapped tasks will fail without a log of their own."""
        problem = self.supervisor.result_lengths.expansion_problem
        if problem is None:
            return
        with contextlib.suppress(Exception):  # Without the plugin, the mapped tasks are unknown.
            if names := ", ".join(self._options.mapped_dependents):
                message = f"Airflow cannot expand {names} over the result of this task, because {problem}."
                self.supervisor.log_message(logging.ERROR, message, {})

    def _log_warning(self, text: str) -> None:
        self.supervisor.log_message(logging.WARNING, text, {})


def _list_templated_arguments(details: Mapping[str, Any]) -> list[str]:
    ti_context = details.get("ti_context") or {}
    names = []
    for binding in ti_context.get("arg_bindings") or ():
        if binding.get("from_default"):  # Airflow never renders defaults.
            continue
        if _JINJA_PATTERN.search(str(binding.get("value"))):
            names.append(binding["name"])
    return names
