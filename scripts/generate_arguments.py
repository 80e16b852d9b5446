"""Render the tables of arguments, from the signatures and docstrings of the public classes."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from inspect import Parameter, signature
from typing import Any

from generate_tables import format_names, render_table
from pydantic import BaseModel

from airflow_handoff.hitl.policy import MAX_ROUNDS, Rules
from airflow_handoff.hitl.policy_fields import APPROVAL_ONLY, FIELDS

#: What applies if one of these arguments is ``None``, which means that it was not given.
EFFECTIVE_DEFAULTS: dict[str, object] = {
    **{
        name: Rules.model_fields[name].default
        for name in ("required_approvals", "required_rejections", "allow_delegation", "supersede")
    },
    "max_rounds": MAX_ROUNDS,
    "allow_self_approval": True,
    "on_reject": "skip",
    "strict": True,
}

Row = tuple[str, str, str]


def read_descriptions(owner: object) -> dict[str, str]:
    """Return the description of each parameter in a docstring, in Markdown."""
    pattern = r":param (\w+): (.*?)(?=\s*:(?:param|raises|returns)|\n\n|\s*\Z)"
    descriptions = {}
    for name, text in re.findall(pattern, owner.__doc__ or "", re.DOTALL):
        text = re.sub(r":\w+:`~?(?:[\w.]+\.)?(\w+)`", r"`\1`", text)  # Markdown has no Sphinx roles.
        descriptions[name] = " ".join(text.split()).replace("``", "`").replace("|", "\\|")
    return descriptions


def read_parameters(owner: Callable[..., Any]) -> list[Parameter]:
    """Return the named parameters of a function, or those that a class adds to its base class."""
    if isinstance(owner, type) and issubclass(owner, BaseModel):
        # The docstring describes the defaults, whose types are not those that users write.
        return [
            Parameter(name, Parameter.KEYWORD_ONLY, default=Parameter.empty if field.is_required() else None)
            for name, field in owner.model_fields.items()
        ]
    if isinstance(owner, type):
        owner = vars(owner)["__init__"]  # The signature of an operator's class is that of its metaclass.
    return [
        parameter
        for parameter in signature(owner).parameters.values()
        if parameter.name not in ("self", "python_callable") and parameter.kind is not parameter.VAR_KEYWORD
    ]


def format_default(parameter: Parameter, *, as_json: bool) -> str:
    """Return the effective default, or nothing if the argument has none or its description explains it."""
    value = parameter.default
    if value is parameter.empty:
        return "required"
    if value is None:
        value = EFFECTIVE_DEFAULTS.get(parameter.name)
    if isinstance(value, str) and "\n" in value:
        return "built in"
    if value in (None, "", ()):
        return ""
    if as_json or isinstance(value, str | tuple):
        return f"`{json.dumps(value)}`"
    return f"`{value!r}`"


def list_rows(owner: Callable[..., Any], *, omit: Collection[str] = (), as_json: bool = False) -> list[Row]:
    """Return the name, default and description of each argument.

    :param omit: The arguments that another table describes.
    :param as_json: Whether users write the values in JSON instead of Python.
    :raises LookupError: If the docstring lacks an argument.
    """
    descriptions = read_descriptions(owner)
    rows = []
    for parameter in read_parameters(owner):
        if parameter.name in omit:
            continue
        if parameter.name not in descriptions:
            raise LookupError(f"The docstring of {owner.__name__} must have `:param {parameter.name}:`.")
        default = format_default(parameter, as_json=as_json)
        rows.append((f"`{parameter.name}`", default, descriptions[parameter.name]))
    return rows


def render_arguments(owner: Callable[..., Any], *, omit: Collection[str] = (), as_json: bool = False) -> str:
    """Return the table of a function's or class's arguments."""
    return render_table(("Argument", "Default", "Description"), list_rows(owner, omit=omit, as_json=as_json))


def render_classes(rows_by_class: dict[str, list[Row]]) -> str:
    """Return one table for classes that have few arguments each."""
    rows = [
        (f"`{class_name}`" if index == 0 else "", *row)
        for class_name, class_rows in rows_by_class.items()
        for index, row in enumerate(class_rows)
    ]
    return render_table(("Class", "Argument", "Default", "Description"), rows)


def render_operator_tables() -> dict[str, str]:
    """Return the tables of ``reference/arguments.md``, by marker."""
    # These are slow to import.
    from airflow_handoff.decorators import ask
    from airflow_handoff.operators import callback, conversation, hitl, runtime, taskflow

    approval_only = format_names(name for name in FIELDS if name in APPROVAL_ONLY)
    policy_parts = (hitl.Group, hitl.EscalationStep, hitl.BusinessHours)
    return {
        "operators": render_arguments(hitl.HITLOperator, omit=set(FIELDS) - {"comment"}),
        "approval": render_arguments(hitl.ApprovalOperator),
        "branch": render_arguments(hitl.HITLBranchOperator),
        "summary": render_arguments(hitl.ApprovalSummaryOperator),
        "policy": render_arguments(hitl.ApprovalPolicy, omit={"comment"})
        + f"\nOnly approvals accept {approval_only}.\n\n"
        + render_classes({cls.__name__: list_rows(cls) for cls in policy_parts}),
        "result": render_arguments(taskflow.ApprovalFunctionOperator),
        "asking": render_arguments(conversation.AskingFunctionOperator),
        "ask": render_arguments(ask),
        "callback": render_arguments(callback.ExternalCallbackOperator),
        "runtime": render_arguments(runtime.ExternalRuntimeOperator),
        "notifiers": render_notifier_tables(),
    }


def render_notifier_tables() -> str:
    """Return the arguments of all notifiers, and those that each adds."""
    from airflow_handoff.notifications import apprise, base, slack, smtp, webhook

    classes = (
        smtp.RequestMail,
        slack.RequestSlackMessage,
        apprise.RequestAppriseMessage,
        webhook.RequestWebhook,
    )
    own_arguments = render_classes({cls.__name__: list_rows(cls) for cls in classes})
    return f"{render_arguments(base.RequestNotifier)}\n{own_arguments}"


def render_coordinator_tables() -> str:
    """Return the arguments of all coordinators that start a program, and those that each adds."""
    from airflow_handoff.coordinators import base, languages

    classes = {
        "ExecutableCoordinator": languages.Executables,
        "JavaCoordinator": languages.Jars,
        "NodeCoordinator": languages.NodeBundles,
        "PythonCoordinator": languages.PythonPrograms,
    }
    own_arguments = render_classes(
        {name: list_rows(cls, omit={"bundles_root"}, as_json=True) for name, cls in classes.items()}
    )
    return f"{render_arguments(base.SubprocessCoordinator, as_json=True)}\n{own_arguments}"
