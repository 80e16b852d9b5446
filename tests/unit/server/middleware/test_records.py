"""The guard of XComs finds a request among many instances without loading them all."""

from __future__ import annotations

from unittest import mock

import pytest
from dev import rows

from airflow_handoff.server.services.lists import approval_keys


@pytest.mark.parametrize(
    ("operator", "has_state", "has_row", "expected"),
    [
        ("@task", False, False, False),
        ("HITLOperator", False, True, False),
        ("@task.stub", False, False, False),
        ("@task.stub", False, True, False),
        ("ApprovalOperator", True, True, True),
    ],
)
def test_last_instance_is_found_without_loading_the_others(dag_id, operator, has_state, has_row, expected):
    """Only that one has a request state or a HITL row."""
    for index in range(8):
        rows.add_task(dag_id, "run", "work", map_index=index, ours=False, row=False)
    rows.add_task(dag_id, "run", "work", map_index=8, ours=has_state, row=has_row)
    rows.change_task(dag_id, "run", "work", custom_operator_name=operator)
    with mock.patch.object(approval_keys, "is_handoff_task", wraps=approval_keys.is_handoff_task) as check:
        assert approval_keys.has_handoff_instance(dag_id, "run", "work") is expected
    assert check.call_count <= 2
