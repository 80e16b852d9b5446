"""The types by which ``_kinds/`` knows the operators describe the real ones."""

from __future__ import annotations

import inspect

import pytest
from airflow.sdk import DAG, task

from airflow_handoff._kinds import operators as types
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalSummaryOperator, HITLBranchOperator


@pytest.mark.parametrize(
    ("declared", "build"),
    [
        (types.SkippingTask, lambda: ApprovalSummaryOperator(task_id="ask")),
        (types.BranchTask, lambda: HITLBranchOperator(task_id="ask", subject="Which?", options=["a"])),
        (types.CallbackTask, lambda: ExternalCallbackOperator(task_id="ask")),
        (types.DecoratedTask, lambda: task.asking(task_id="ask")(lambda: None)().operator),
        (types.EntryFunctionTask, lambda: task.hitl_entry(task_id="ask")(lambda: None)().operator),
        (types.ApprovalFunctionTask, lambda: task.approval(task_id="ask")(lambda: None)().operator),
    ],
)
def test_operator_has_every_declared_attribute(declared, build):
    """They are cast to these types, which mypy cannot check."""
    with DAG("types"):
        operator = build()
    classes = [cls for cls in declared.__mro__ if cls.__module__ == types.__name__]
    names = [name for cls in classes for name in inspect.get_annotations(cls)]
    assert names
    assert [name for name in names if not hasattr(operator, name)] == []
