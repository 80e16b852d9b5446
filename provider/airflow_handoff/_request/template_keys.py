"""Find the keys of a task's XComs that later templates pull. An f-string with a key becomes such a template.

This searches the text, because every request reads all later templates, and Jinja's parser is much slower.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from airflow_handoff.compat.structure import MappedOperator, list_expand_inputs
from airflow_handoff.hitl.question_parts import FormField

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

_STRING = r"""(?:'[^']*'|"[^"]*")"""
_LIST = r"(?:\[[^][]*\]|\([^()]*\))"
_END = r"\s*(?:,|$)"
_CALL = re.compile(rf"""xcom_pull\s*\(((?:{_STRING}|\([^()]*\)|[^()'"])*)\)""")
#: The arguments are ``task_ids``, ``dag_id`` and ``key``, by position or by name.
_TASK_IDS = re.compile(rf"(?:^|\btask_ids\s*=)\s*({_STRING}|{_LIST}){_END}")
_KEY = re.compile(rf"(?:^\s*(?:{_LIST}|[^,=[(]+)\s*,[^,=]+,|\bkey\s*=)\s*({_STRING}){_END}")


def find_pulled_keys(task: Operator) -> set[str]:
    """Return the literal keys that the templates of downstream tasks may pull from *task*."""
    if not task.downstream_task_ids:  # The task may not belong to a Dag.
        return set()
    readers = task.get_flat_relatives(upstream=False)
    fields = [
        (_list_template_values(reader), _list_expanded_values(reader), _list_form_defaults(reader))
        for reader in readers
    ]
    calls = {call for text in _iter_texts(fields) for call in _CALL.findall(text)}
    matches = (_KEY.search(call) for call in calls if _may_pull_from(call, task.task_id))
    return {match[1][1:-1] for match in matches if match} - {"", "return_value"}


def _may_pull_from(call: str, task_id: str) -> bool:
    """Return False only if the arguments name other tasks. An expression could name any."""
    literal_ids = _TASK_IDS.search(call)
    return literal_ids is None or task_id in (text[1:-1] for text in re.findall(_STRING, literal_ids[1]))


def _list_template_values(owner: object) -> list[object]:
    names = getattr(owner, "template_fields", None)
    if not isinstance(names, list | tuple | set | frozenset):
        return []
    if isinstance(owner, MappedOperator):
        return [owner.partial_kwargs.get(name) for name in names]
    return [getattr(owner, name, None) for name in names]


def _list_expanded_values(reader: Operator) -> list[object]:
    """Return what a task and its groups expand over. Airflow renders the items of a literal list."""
    mapped_nodes: list[object] = [*reader.iter_mapped_task_groups()]
    if isinstance(reader, MappedOperator):
        mapped_nodes.append(reader)
    return [list_expand_inputs(node) for node in mapped_nodes]


def _list_form_defaults(reader: Operator) -> list[object]:
    """Return the initial values of a request's form, which Handoff renders too."""
    form = getattr(reader, "form", None)
    if not isinstance(form, Mapping):
        return []
    return [field.value for field in form.values() if isinstance(field, FormField)]


def _iter_texts(value: object) -> Iterator[str]:
    """Yield the strings that Airflow renders in a value, also in objects with their own template fields."""
    unvisited = [value]
    visited: dict[int, object] = {}  # It keeps the values alive, so that no ID is reused.
    while unvisited:
        item = unvisited.pop()
        if isinstance(item, str):
            yield item
        elif id(item) not in visited:
            visited[id(item)] = item
            if isinstance(item, Mapping):
                unvisited += item.values()
            elif isinstance(item, list | tuple | set | frozenset):
                unvisited += item
            else:
                unvisited += _list_template_values(item)
