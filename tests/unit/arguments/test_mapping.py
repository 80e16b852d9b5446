"""Literals of mapped requests are checked when the Dag is parsed, wherever they are written."""

from __future__ import annotations

from typing import Any

import pytest
from airflow.sdk import DAG

from airflow_handoff._arguments.mapping import MAX_CHECKED_INSTANCES, UNKNOWN, iter_instance_arguments
from airflow_handoff.decorators.human import hitl
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
)


@pytest.mark.parametrize(
    ("operator", "given", "mapped", "word"),
    [
        (HITLOperator, {}, {"options": [["a"], []]}, "cannot be empty"),
        (HITLOperator, {"defaults": "z"}, {"options": [["z"], ["a"]]}, "subset"),
        (HITLOperator, {"options": ["a"]}, {"defaults": [["a"], ["z"]]}, "subset"),
        (HITLOperator, {}, {"options": [["a"]], "defaults": [["z"]]}, "subset"),
        (HITLOperator, {"options": ["a"]}, {"response_timeout": [-1]}, "positive"),
        (HITLOperator, {"options": ["a"]}, {"approval_key": ["k", "a/b"]}, "approval_key"),
        (HITLOperator, {"options": ["a"]}, {"params": [{"x": 1}, {"_options": 1}]}, "not allowed"),
        (ApprovalOperator, {}, {"defaults": [["Approve"], ["Maybe"]]}, "subset"),
        (HITLEntryOperator, {"defaults": "Fine"}, {"body": ["a"]}, "subset"),
        (HITLBranchOperator, {"options_mapping": {"x": "y"}}, {"options": [["x"], ["z"]]}, "options_mapping"),
        (HITLBranchOperator, {"options": ["x"]}, {"options_mapping": [{"x": 1}]}, "must be strings"),
    ],
)
def test_expanded_arguments_are_checked(operator: Any, given: Any, mapped: Any, word: str) -> None:
    """Each element is checked with the ``partial`` arguments, also for ``expand_kwargs``."""
    with DAG("d"), pytest.raises(InvalidQuestion, match=word):
        operator.partial(task_id="ask", subject="s", **given).expand(**mapped)
    each = [dict(zip(mapped, values, strict=True)) for values in zip(*mapped.values(), strict=True)]
    with DAG("e"), pytest.raises(InvalidQuestion, match=word):
        operator.partial(task_id="ask", subject="s", **given).expand_kwargs(each)


@pytest.mark.parametrize(
    ("arguments", "word"),
    [({"options": ["a"]}, "Passing options"), ({"multiple": True}, "Passing multiple")],
)
def test_a_mapped_approval_has_fixed_options_too(arguments: dict[str, Any], word: str) -> None:
    """The error is raised at parse time, as without mapping."""
    with DAG("d"), pytest.raises(ValueError, match=word):
        ApprovalOperator.partial(task_id="ask", **arguments)
    with DAG("d"), pytest.raises(ValueError, match="reject_policy"):
        ApprovalOperator.partial(task_id="ask", reject_policy="some")


def test_airflow_mapping_errors_are_preserved() -> None:
    """Airflow reports arguments that cannot be mapped."""
    with DAG("d"):
        with pytest.raises(TypeError, match="no arguments"):
            HITLOperator.partial(task_id="a", options=["a"]).expand()
        with pytest.raises(ValueError, match="unexpected type"):
            HITLOperator.partial(task_id="b", options=["a"]).expand(subject="s")
        with pytest.raises(TypeError, match="unmappable or already specified"):
            HITLOperator.partial(task_id="c", subject="s", options=["a"]).expand(subject=["s"])


def test_a_checked_mapping_is_an_ordinary_mapped_operator() -> None:
    """Serialization and copying are unaffected."""
    import copy

    from airflow.sdk.definitions.mappedoperator import MappedOperator
    from airflow.serialization import serialized_objects

    with DAG("d") as dag:
        made = ApprovalOperator.partial(task_id="ask").expand(subject=["a", "b"])
    assert type(made) is MappedOperator
    assert dag.get_task("ask") is made
    # Renamed in Airflow 3.2.
    serializer = getattr(serialized_objects, "DagSerialization", serialized_objects.SerializedDAG)
    (task,) = serializer.to_dict(dag)["dag"]["tasks"]
    assert task["__var"]["_is_mapped"] is True
    assert "resolve_template_files" not in task["__var"]
    copied = copy.deepcopy(dag).get_task("ask")
    assert type(copied) is MappedOperator
    assert copied is not made


def test_mapping_checks_are_bounded_and_deduplicated() -> None:
    """Irrelevant arguments do not multiply the combinations."""
    wide = {"options": [[str(n)] for n in range(200)], "defaults": [["0"]] * 200, "subject": ["s"] * 10_000}
    assert len(list(iter_instance_arguments({}, wide, ("options", "defaults")))) == MAX_CHECKED_INSTANCES
    assert list(iter_instance_arguments({"a": 1}, {"subject": ["s"] * 3}, ("options",))) == [
        {"a": 1, "subject": UNKNOWN}
    ]
    ends_badly = [["a", "b"]] * 5_000 + [["a", ""]]
    with DAG("wide"), pytest.raises(InvalidQuestion):
        HITLOperator.partial(task_id="ask", subject="s").expand(options=ends_badly)
    later = object()
    assert list(iter_instance_arguments({"a": 1}, later, ("a",))) == [{"a": 1}]
    assert list(iter_instance_arguments({"a": 1}, later, ("a",), final=False)) == []


def test_a_function_has_one_form_mapped_or_not() -> None:
    """Airflow merges Dag params into a mapped task's, so only the decorator can separate them."""

    def paint(colour: str) -> str:
        return colour

    for name, params in (("one", {"m": 1}), ("none", {})):
        with DAG(name, params={"team": "data"}):
            if params:
                with pytest.raises(InvalidQuestion, match='"form" and "params"'):
                    hitl(paint, form={"n": 1}, params=params, options=["a"])
            else:
                hitl(paint, form={"n": 1}, params=params, options=["a"]).expand(colour=["red", "blue"])
