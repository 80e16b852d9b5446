"""Decide which XComs and state store entries only an Op may change, because Handoff decides from them."""

from __future__ import annotations

import re
import unicodedata

from airflow_handoff._schema import keys
from airflow_handoff.hitl.guards.branches import find_branches
from airflow_handoff.hitl.guards.graph import Graph, Node

_NAME = re.compile(r"[\w.-]+")


def is_xcom_protected(graph: Graph, task_id: str, key: str) -> bool:
    """Return whether Handoff may decide from an XCom of any task in a Dag with approvals."""
    if task_id not in graph.nodes:
        return False
    node = graph.nodes[task_id]
    if node.kind:
        return True
    key = _normalize_key(key)
    if key in ("", keys.XCom.SKIPPED) and task_id in find_branches(graph):
        return True
    if any(_takes_rules_from(request, task_id, key) for request in graph.nodes.values() if request.kind):
        return True
    downstream = [graph.nodes[name] for name in graph.find_relatives(task_id, upstream=False)]
    is_counted = any(later.kind == "summary" for later in downstream)
    excludes_respondents = any(later.kind and _may_be_distinct_from(later, node) for later in downstream)
    # Airflow takes an empty key for any key.
    if key in ("", keys.XCom.OUTCOME):
        return is_counted or excludes_respondents
    # Another provider's HITL task names its respondent in its return value.
    return key == "return_value" and excludes_respondents


def is_state_key_protected(key: str) -> bool:
    """Return whether a key in the state store of a HITL task is Handoff's."""
    return _normalize_key(key).startswith(keys.ONCE_RESULT)


def _normalize_key(key: str) -> str:
    """Depending on its collation, MySQL ignores trailing spaces, case and accents."""
    return unicodedata.normalize("NFKD", key).encode("ascii", "ignore").decode().strip().lower()


def _takes_rules_from(request: Node, task_id: str, key: str) -> bool:
    """Return whether a rule of *request* may be this XCom."""
    for source in request.rules.xcom_sources:
        has_key = key == "return_value" or key in _normalize_key(source)
        if has_key and task_id in _NAME.findall(source):
            return True
    return False


def _may_be_distinct_from(request: Node, earlier: Node) -> bool:
    """Return whether ``distinct_from`` of *request* may name *earlier*, also relative to a task group."""
    names = _NAME.findall(" ".join(request.rules.distinct_from))
    if any(f".{earlier.task_id}".endswith(f".{name}") for name in names):
        return True
    is_computed = "distinct_from" in request.rules.unknown
    return is_computed and {"subject", "body"} <= set(earlier.arguments.get("template_fields") or ())
