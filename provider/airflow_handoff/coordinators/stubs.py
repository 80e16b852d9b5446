"""Decide whether the code of a stub task would run otherwise than its Dag says."""

from __future__ import annotations

import ast
import json
from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._supervisor import limits
from airflow_handoff._supervisor.config import (
    SCHEMA_WITH_ARGUMENTS,
    get_default_impersonation,
    is_current_user,
)
from airflow_handoff._supervisor.limits import TaskOptions
from airflow_handoff.exceptions import HandoffError

MAPPED_ARGUMENTS_ERROR = (
    "Airflow does not pass the arguments of expand() or partial() to a @task.stub. Use @task.runtime "
    "instead. If the program selects its input by map index, set takes_arguments to false on its coordinator."
)
UNRESOLVED_ARGUMENTS_ERROR = (
    "Handoff cannot pass the arguments of expand(), or the results of a mapped task, to this task's program. "
    "Use @task.runtime instead. If the program reads its input itself, set takes_arguments to false on its "
    "coordinator."
)
_RUNTIME_REMEDY = "Use `@task.runtime` to run the same program from a Python task."
_UNNEEDED_REMEDY = "If the program does not need them, set takes_arguments to false on its coordinator."
#: The ignored options that have a check of their own.
_CHECKED_OPTIONS = (
    *limits.HOOKS,
    "run_as_user",
    limits.LITERAL_ARGUMENTS,
    limits.MAPPED_ARGUMENTS,
    limits.TEMPLATED_ARGUMENTS,
)


class LostDefault(HandoffError):
    """Raised if a program would not get a default in the signature of its stub."""


def list_harmless_options(options: TaskOptions) -> list[str]:
    """Return the options without effect that change neither whether nor how the code runs."""
    return [name for name in options.ignored if name not in _CHECKED_OPTIONS]


def describe_ignored_options(names: Sequence[str]) -> str:
    """Return the message for options without effect."""
    return f"Airflow applies these options to Python tasks only: {', '.join(names)}. {_RUNTIME_REMEDY}"


def find_option_error(options: TaskOptions, *, is_strict: bool) -> str | None:
    """Return why the code must not run without an option.

    :param is_strict: Whether the harmless ones count too.
    """
    if hooks := [name for name in limits.HOOKS if name in options.ignored]:
        return (
            f"This stub has {' and '.join(hooks)}, which Airflow applies to Python tasks only. skip_if and "
            f"run_if also set pre_execute. {_RUNTIME_REMEDY}"
        )
    user = options.run_as_user or get_default_impersonation()
    if user and not is_current_user(user):
        source = "run_as_user" if options.run_as_user else "[core] default_impersonation"
        return (
            f"This stub would run as the worker's user, although {source} is {user!r}. {_RUNTIME_REMEDY} "
            "To run it as the worker's user, name that user in the stub's run_as_user."
        )
    # The task can emit the events of its outlets itself.
    names = [name for name in list_harmless_options(options) if name != "outlets"]
    return describe_ignored_options(names) if is_strict and names else None


def find_native_user_error() -> str | None:
    """Return why a task of a native Dag would run as another user than the settings name."""
    user = get_default_impersonation()
    if not user or is_current_user(user):
        return None
    return (
        f"This task would run as the worker's user, although [core] default_impersonation is {user!r}. "
        "Airflow applies that setting to Python tasks only. Run native Dags on workers that run as that "
        "user, or that do not have the setting."
    )


def bind_defaults(options: TaskOptions, *, can_pass: bool) -> list[dict[str, Any]]:
    """
    Return the bindings that Airflow would have stored if the stub's call had an argument.

    :param can_pass: Whether the program can receive arguments.
    :raises LostDefault: If it would run without a default.
    """
    if can_pass:
        return [_bind_default(name, expression) for name, expression in options.defaults.items()]
    if names := [name for name, expression in options.defaults.items() if expression != "None"]:
        raise LostDefault(
            f"The program would not receive the defaults in the stub's signature ({', '.join(names)}), which "
            f"takes Airflow 3.4 and schema {SCHEMA_WITH_ARGUMENTS}. If the program has the same defaults, "
            f"remove them from the stub. Otherwise use `@task.runtime`."
        )
    return []


def _bind_default(name: str, expression: str | None) -> dict[str, Any]:
    try:
        value = json.loads(json.dumps(ast.literal_eval(expression or ""), allow_nan=False))
    except (SyntaxError, TypeError, ValueError):
        remedy = f"Pass {name} in the call."
        if expression is None:
            remedy = "The file has several stub functions of this name, so rename one and set its task_id."
        raise LostDefault(
            f"Airflow stores the defaults in a stub's signature only if its call has an argument, and the "
            f"default of {name} cannot be read from the Dag file. {remedy}"
        ) from None
    return {"name": name, "kind": "literal", "value": value, "from_default": True}


def find_argument_error(
    options: TaskOptions, details: Mapping[str, Any], lost_names: Sequence[str]
) -> str | None:
    """Return why the code would not get the arguments of the stub's call.

    :param details: The startup details.
    :param lost_names: The arguments that the program's schema cannot pass.
    """
    if limits.MAPPED_ARGUMENTS in options.ignored:
        return MAPPED_ARGUMENTS_ERROR
    if limits.LITERAL_ARGUMENTS in options.ignored:
        return f"Airflow 3.3 does not pass the arguments of a stub. {_RUNTIME_REMEDY} {_UNNEEDED_REMEDY}"
    if lost_names:
        return (
            f"The program would not receive the task's arguments ({', '.join(lost_names)}), because its "
            f"schema version does not support them. Build it with a newer SDK. {_UNNEEDED_REMEDY}"
        )
    bindings = (details.get("ti_context") or {}).get("arg_bindings") or ()
    # Airflow never renders the defaults of a signature.
    passed = [binding for binding in bindings if not binding.get("from_default")]
    if names := [binding["name"] for binding in passed if limits.has_jinja(binding.get("value"))]:
        return (
            f"Airflow does not render the templates in the arguments of a stub ({', '.join(names)}). To "
            "render them, use @task.runtime. If the braces are meant for the program, return the string from "
            "an upstream task."
        )
    return None
