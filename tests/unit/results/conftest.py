"""Fixtures of the tests of results."""

from unittest import mock

import pytest

from airflow_handoff.operators.taskflow import ApprovalFunctionOperator


@pytest.fixture
def logged(monkeypatch):
    """The warnings in the task log. Where Airflow sends them depends on the tests that ran before."""
    warnings = []
    log = mock.Mock(warning=lambda text, *values: warnings.append(text % values))
    monkeypatch.setattr(ApprovalFunctionOperator, "log", log)
    return warnings
