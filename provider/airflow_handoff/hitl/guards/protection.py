"""Decide which XComs and state store entries only an Op may change, because Handoff decides from them."""

from __future__ import annotations

import re
import unicodedata

from airflow_handoff._schema import keys
from airflow_handoff.hitl.guards.graph import Graph, Node


def is_xcom_protected(graph: Graph, task_id: str, key: str) -> bool:
    """Return whether Handoff may decide from an XCom of any task in a Dag with approvals."""
    if task_id not in graph.nodes:
        return False
    node = graph.nodes[task_id]
    if node.kind:
        return True
    downstream = [graph.nodes[name] for name in graph.find_relatives(task_id, upstream=False)]
    is_counted = any(later.kind == "summary" for later in downstream)
    excludes_respondents = any(later.kind and _may_be_distinct_from(later, node) for later in downstream)
    key = _normalize_key(key)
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


def _may_be_distinct_from(request: Node, earlier: Node) -> bool:
    """Return whether ``distinct_from`` of *request* may name *earlier*, also relative to a task group."""
    names = str(request.get_policy_field("distinct_from") or "")
    policy = request.arguments.get("policy")
    if isinstance(policy, str) and "distinct_from" in policy:  # Airflow stored its text, not its fields.
        names = policy
    if any(f".{earlier.task_id}".endswith(f".{name}") for name in re.findall(r"[\w.-]+", names)):
        return True
    is_computed = "{" in names or "XComArg" in names
    return is_computed and {"subject", "body"} <= set(earlier.arguments.get("template_fields") or ())
