"""Decide which XComs and state store entries only an Op may change, because Handoff decides from them."""

from __future__ import annotations

import re
import unicodedata

from airflow_handoff._schema import keys
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.policy import FIELDS

#: The arguments that say who decides a request, or how it is decided without an answer.
_RULE_ARGUMENTS = frozenset(
    {"assigned_users", "defaults", "options", "options_mapping", "policy", "response_timeout", *FIELDS}
)
_NAME = re.compile(r"[\w.-]+")


def is_xcom_protected(graph: Graph, task_id: str, key: str) -> bool:
    """Return whether Handoff may decide from an XCom of any task in a Dag with approvals."""
    if task_id not in graph.nodes:
        return False
    node = graph.nodes[task_id]
    if node.kind:
        return True
    key = _normalize_key(key)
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
    """Return whether a rule of *request* may be this XCom.

    Airflow serializes a reference as a template, as its ``repr`` or as a mapping. Each has the task's ID.
    """
    for rule in map(str, _list_rules(request)):
        is_reference = "xcom" in rule.lower() or "'task_id'" in rule
        has_key = key == "return_value" or key in _normalize_key(rule)
        if is_reference and has_key and task_id in _NAME.findall(rule):
            return True
    return False


def _list_rules(request: Node) -> list[object]:
    """Return the serialized values of the rule arguments, including those that the task expands over."""
    rules = [value for name, value in request.arguments.items() if name in _RULE_ARGUMENTS]
    expand_input = request.arguments.get("expand_input")
    if not request.arguments.get("_is_mapped") or not expand_input:
        return rules
    if expand_input["type"] == "dict-of-lists":
        rules += [value for name, value in expand_input["value"].items() if name in _RULE_ARGUMENTS]
    else:  # expand_kwargs can set any argument.
        rules.append(expand_input["value"])
    return rules


def _may_be_distinct_from(request: Node, earlier: Node) -> bool:
    """Return whether ``distinct_from`` of *request* may name *earlier*, also relative to a task group."""
    names = str(request.get_policy_field("distinct_from") or "")
    policy = request.arguments.get("policy")
    if isinstance(policy, str) and "distinct_from" in policy:  # Airflow stored its text, not its fields.
        names = policy
    if any(f".{earlier.task_id}".endswith(f".{name}") for name in _NAME.findall(names)):
        return True
    is_computed = "{" in names or "XComArg" in names
    return is_computed and {"subject", "body"} <= set(earlier.arguments.get("template_fields") or ())
