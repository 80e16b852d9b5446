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
_RESULT_MACRO = re.compile(r"macros\.handoff\.result\('([^']+)'")
_UNKNOWN = object()


class Pulls(NamedTuple):
    """The XComs of its own Dag run that a template reads.

    :param is_complete: Whether it cannot read those of other tasks too.
    """

    task_ids: tuple[str, ...] = ()
    is_complete: bool = True


def find_pulls(dag: DAG, value: object) -> Pulls:
    """Return what a value pulls when it is rendered."""
    if not isinstance(value, str) or not is_template(value):
        return Pulls()
    request_ids = _RESULT_MACRO.findall(value)
    if not _XCOM_ACCESS.search(value):
        return Pulls(tuple(dict.fromkeys(request_ids)))
    try:
        template = dag.get_template_env().parse(value)
    except jinja2.TemplateSyntaxError:
        return Pulls(is_complete=False)
    sources = [
        source
        for call in template.find_all(nodes.Call)
        if isinstance(call.node, nodes.Getattr) and call.node.attr == "xcom_pull"
        for source in _list_sources(dag, call)
    ]
    sources += request_ids
    task_ids = tuple(dict.fromkeys(source for source in sources if isinstance(source, str)))
    has_other_access = _XCOM_ACCESS.search(value.replace(".xcom_pull(", ".("))
    return Pulls(task_ids, is_complete=_UNKNOWN not in sources and not has_other_access)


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
