"""
Look up the options of a stub task, and those that have no effect on it.

Airflow sends only a task's identity to the worker, because Python tasks read their options from the Dag file.
The API server has them in the serialized Dag. Handoff's middleware adds them to the reply that starts the
task, and also serves them as a virtual XCom.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff._schema.keys import OPTIONS_HEADER, Call
from airflow_handoff._supervisor.config import get_default_impersonation
from airflow_handoff._supervisor.native import is_native_dag_file
from airflow_handoff.exceptions import HandoffError

#: The entry in the ignored options for the arguments of ``expand()`` and ``partial()``.
MAPPED_ARGUMENTS = "mapped arguments"
#: The entry for arguments that contain braces.
TEMPLATED_ARGUMENTS = "templates in its arguments"
#: The entry for the values in a call, which Airflow 3.3 does not pass.
LITERAL_ARGUMENTS = "arguments"
#: The options that can decide whether the task runs, or what it passes on.
HOOKS = ("pre_execute", "post_execute")
#: Attribute names in a serialized task.
_PYTHON_ONLY_OPTIONS = (
    "outlets",
    "has_on_execute_callback",
    "has_on_success_callback",
    "has_on_failure_callback",
    "has_on_retry_callback",
    "has_on_skipped_callback",
    "has_retry_policy",
    "email",
    "run_as_user",
    "map_index_template",
)
_EXPRESSION_PATTERN = re.compile(r"\{\{-?\s*((?:[A-Za-z_(]|['\"][^'\"]*['\"]\s*[|~]).*?)\}\}", re.DOTALL)
_STATEMENT_PATTERN = re.compile(r"\{%-?\s*(?:if|for|set|with|include|raw)\b.*?%\}", re.DOTALL)
#: An action of a Go template has an operand such as ``.Name`` or ``$item``, or ends a block.
_GO_ACTION_PATTERN = re.compile(
    r"[\s(][.$](?:[A-Za-z]|\s|$)|^(?:end|else|break|continue)\b|^(?:define|template) \""
)


class LimitUnknown(HandoffError):
    """Raised when the API server does not provide a task's options."""


class TaskOptions(NamedTuple):
    """A stub's ``execution_timeout``, and the names of the options that have no effect on it."""

    timeout_seconds: float | None
    ignored: list[str]
    #: The tasks and task groups that expand over its result.
    mapped_dependents: Sequence[str] = ()
    run_as_user: str | None = None
    do_xcom_push: bool = True
    #: The source of each default in its signature that Airflow does not pass, or ``None`` if it is unclear.
    defaults: Mapping[str, str | None] = {}
    multiple_outputs: bool = False


def request_options_with_start(client: Any) -> None:
    """Ask the API server to add the task's options to the reply that starts it."""
    client.headers[OPTIONS_HEADER] = "true"


def take_task_options(details: Mapping[str, Any]) -> TaskOptions | None:
    """Remove the options from the startup details and return them, if the API server has added them."""
    variables = (details.get("ti_context") or {}).get("variables") or []
    for variable in variables:
        if variable["key"] == Call.TASK_DETAILS:
            variables.remove(variable)
            return _parse_options(json.loads(variable["value"]))
    return None


def _parse_options(details: Mapping[str, Any]) -> TaskOptions:
    return TaskOptions(**{name: details[name] for name in TaskOptions._fields if name in details})


def fetch_task_options(client: Any, ti: Any) -> TaskOptions:
    """
    Fetch a task's options. This runs on the worker.

    :param client: Airflow's API client, with the task's token.
    :param ti: The task instance.
    :raises LimitUnknown: If Handoff is not installed on the API server. Client errors also propagate.
    """
    details = client.xcoms.get(ti.dag_id, ti.run_id, ti.task_id, Call.TASK_DETAILS).value
    if not isinstance(details, dict):
        raise LimitUnknown("Handoff is not installed on the API server")
    return _parse_options(details)


def read_task_options(ti_id: str) -> TaskOptions:
    """
    Read a task's options from its serialized Dag. This runs on the API server.

    :param ti_id: The task instance ID.
    """
    from airflow_handoff._store import dags
    from airflow_handoff._supervisor.stub_defaults import read_unpassed_defaults

    task = dags.read_task(ti_id)
    timeout_seconds = None
    if task.execution_timeout is not None:
        timeout_seconds = float(task.execution_timeout.total_seconds())
    dependents = []
    if not task.is_mapped:  # Airflow expands over the instances of a mapped task, whatever they return.
        dependents = sorted(node.node_id for node in task.iter_mapped_dependants())
    return TaskOptions(
        timeout_seconds=timeout_seconds,
        ignored=list_ignored_options(task),
        mapped_dependents=dependents,
        run_as_user=task.run_as_user,
        do_xcom_push=_get_option(task, "do_xcom_push", True),
        defaults=read_unpassed_defaults(task, ti_id),
        multiple_outputs=has_multiple_outputs(task),
    )


def _get_option(task: Any, name: str, default: object = None) -> Any:
    """Return an argument of a task. A mapped one has no attribute for some of them."""
    return getattr(task, "partial_kwargs", {}).get(name, getattr(task, name, default))


def list_ignored_options(task: Any) -> list[str]:
    """
    Return the options of a stub that have no effect because only the Python task runner applies them.

    :param task: A task from a serialized Dag.
    """
    option_names = [name for name in _PYTHON_ONLY_OPTIONS if getattr(task, name, None)]
    option_names += [name for name in HOOKS if _has_hook(task, name)]
    if argument_option := _find_ignored_arguments(task):
        option_names.append(argument_option)
    return [name.removeprefix("has_") for name in option_names]


def has_multiple_outputs(task: Any) -> bool:
    """Return whether the keys of a stub's result are XComs. ``-> dict`` implies that."""
    if _get_option(task, "multiple_outputs"):
        return True
    # A serialized mapped task lacks the option.
    key_read_pattern = re.compile(f"task_ids='{re.escape(task.task_id)}'[^)]*key='(?!return_value')")
    return any(key_read_pattern.search(f"{vars(downstream)}") for downstream in task.downstream_list)


def _has_hook(task: Any, name: str) -> bool:
    return bool(getattr(task, f"_{name}_hook", None) or getattr(task, "partial_kwargs", {}).get(name))


def _find_ignored_arguments(task: Any) -> str | None:
    """Return which kind of the stub's arguments its program does not receive, if any."""
    if task.is_mapped:  # The program of a native Dag resolves them itself.
        return None if is_native_dag_file(task.dag.fileloc) else MAPPED_ARGUMENTS
    if hasattr(task, "arg_bindings"):
        has_templates = any(has_jinja(binding.get("value")) for binding in task.arg_bindings or ())
        return TEMPLATED_ARGUMENTS if has_templates else None
    # Airflow 3.3 derives only dependencies from the arguments.
    op_args = getattr(task, "op_args", None) or ()
    op_kwargs = getattr(task, "op_kwargs", None) or {}
    arguments = [*op_args, *op_kwargs.values()]
    if any(not str(value).startswith("{{ task_instance.xcom_pull(") for value in arguments):
        return LITERAL_ARGUMENTS
    return None


def has_jinja(value: object) -> bool:
    """Return whether a value has a Jinja template, as opposed to a Go template such as ``{{ .Name }}``."""
    if isinstance(value, dict):
        return any(map(has_jinja, value.values()))
    if isinstance(value, list | tuple):
        return any(map(has_jinja, value))
    if not isinstance(value, str):
        return False
    expressions = _EXPRESSION_PATTERN.findall(value)
    has_expression = any(not _GO_ACTION_PATTERN.search(expression) for expression in expressions)
    return has_expression or bool(_STATEMENT_PATTERN.search(value))


class Stub(NamedTuple):
    """A stub task and its ignored options."""

    dag_id: str
    task_id: str
    ignored_options: Sequence[str] = ()


def read_stubs_by_queue() -> dict[str, list[Stub]]:
    """
    Return the stub tasks in the metadata database, grouped by queue.

    :raises Exception: If the database cannot be read.
    """
    from airflow_handoff._store import dags

    # Airflow applies this setting of the host to Python tasks only.
    ignored_settings = ["[core] default_impersonation"] if get_default_impersonation() else []
    stubs_by_queue: dict[str, list[Stub]] = {}
    for task in dags.read_all_tasks():
        if task.operator_name == "@task.stub":
            stub = Stub(task.dag_id, task.task_id, [*list_ignored_options(task), *ignored_settings])
            stubs_by_queue.setdefault(str(task.queue or "default"), []).append(stub)
    return stubs_by_queue
