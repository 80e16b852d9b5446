"""Find the tasks from which a template pulls XComs."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

import jinja2
from jinja2 import nodes

from airflow_handoff._request.parsing.arguments import is_template

if TYPE_CHECKING:
    from airflow.sdk import DAG

#: An XCom, or the task instance as the argument of a macro or a filter.
_XCOM_ACCESS = re.compile(r"xcom|\b(ti|task_instance)\b(?!\.)")
#: What a reference to the result of a request becomes in an f-string.
_RESULT_MACRO = re.compile(r"macros\.handoff\.result\('([^']+)'((?:, '[^'\\]*')*)")
#: Another template, or the macro of another plugin.
_HIDDEN_PART = re.compile(
    r"\{%[-+]?\s*(include|import|from|extends)\b|\bmacros\.(?!handoff\.result\(')(\w+)\."
)
_LIBRARY_MACROS = ("datetime", "dateutil", "json", "time", "timedelta", "uuid")
_UNKNOWN = object()


class Reference(NamedTuple):
    """The result of a task, or a part of it.

    :param path: The keys that lead to that part. The first can also be the key of another XCom.
    """

    task_id: str
    path: tuple[str, ...] = ()


class Pulls(NamedTuple):
    """The XComs of its own Dag run that a template reads.

    :param is_complete: Whether it cannot read those of other tasks too.
    """

    references: tuple[Reference, ...] = ()
    is_complete: bool = True

    @property
    def task_ids(self) -> tuple[str, ...]:
        """The tasks that have pushed them."""
        return tuple(dict.fromkeys(reference.task_id for reference in self.references))


def find_pulls(dag: DAG, value: object) -> Pulls:
    """Return what a value pulls when it is rendered."""
    if not isinstance(value, str) or not is_template(value):
        return Pulls()
    results = [
        Reference(task_id, tuple(re.findall(r"'([^']*)'", keys)))
        for task_id, keys in _RESULT_MACRO.findall(value)
    ]
    if not _XCOM_ACCESS.search(value):
        return Pulls(tuple(results))
    try:
        template = dag.get_template_env().parse(value)
    except jinja2.TemplateSyntaxError:
        return Pulls(is_complete=False)
    subscripts = {id(item.node): _read_constant(item.arg) for item in template.find_all(nodes.Getitem)}
    references = []
    is_complete = not _XCOM_ACCESS.search(value.replace(".xcom_pull(", ".("))
    for call in template.find_all(nodes.Call):
        if isinstance(call.node, nodes.Getattr) and call.node.attr == "xcom_pull":
            sources = _list_sources(dag, call)
            is_complete = is_complete and _UNKNOWN not in sources
            path = _read_path(call, subscripts.get(id(call)))
            references += [Reference(source, path) for source in sources if isinstance(source, str)]
    return Pulls((*references, *results), is_complete)


def has_hidden_parts(text: str) -> bool:
    """Return whether a template uses text or code that is elsewhere."""
    return is_template(text) and any(match[2] not in _LIBRARY_MACROS for match in _HIDDEN_PART.finditer(text))


def list_own_macros(dag: DAG, text: str) -> list[object]:
    """Return the Dag's macros and filters that a template names."""
    macros = {**(dag.user_defined_macros or {}), **(dag.user_defined_filters or {})}
    words = set(re.findall(r"\w+", text)) if macros and is_template(text) else set()
    return [macro for name, macro in macros.items() if name in words]


def _read_path(call: nodes.Call, subscript: object) -> tuple[str, ...]:
    """Return the key of the XCom, or else the key that the template looks up in the result."""
    key_nodes = [*call.args[2:3], *(keyword.value for keyword in call.kwargs if keyword.key == "key")]
    key = _read_constant(key_nodes[0]) if key_nodes else "return_value"
    if key == "return_value":
        key = subscript
    return (key,) if isinstance(key, str) else ()


def _list_sources(dag: DAG, call: nodes.Call) -> list[object]:
    names = ("task_ids", "dag_id", "key", "include_prior_dates")
    given = dict(zip(names, call.args, strict=False)) | {
        keyword.key: keyword.value for keyword in call.kwargs
    }
    if call.dyn_args or call.dyn_kwargs or "task_ids" not in given or "run_id" in given:
        return [_UNKNOWN]
    values = {name: _read_constant(node) for name, node in given.items()}
    if values.get("dag_id") not in (None, dag.dag_id) or values.get("include_prior_dates"):
        return [_UNKNOWN]
    task_ids = values["task_ids"]
    return list(task_ids) if isinstance(task_ids, list | tuple) else [task_ids or _UNKNOWN]


def _read_constant(node: nodes.Expr) -> object:
    if isinstance(node, nodes.List | nodes.Tuple):
        return [_read_constant(item) for item in node.items]
    return node.value if isinstance(node, nodes.Const) else _UNKNOWN
