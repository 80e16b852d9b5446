"""The API server recognizes subclasses with custom template fields."""

from __future__ import annotations

import pytest

pytest.importorskip("airflow.sdk", reason="needs Airflow")

from airflow_handoff.operators.hitl import ApprovalOperator


def test_subclass_with_custom_template_fields_is_recognized() -> None:
    """Otherwise an answer after a clear would get a 200 and be lost."""

    class Own(ApprovalOperator):
        template_fields = ("subject", "body")

    class Inherits(Own):
        pass

    assert tuple(Own.template_fields) == ("subject", "body", *ApprovalOperator._read_by_server)
    assert "approval_key" in Own.template_fields
    assert Inherits.template_fields == Own.template_fields
