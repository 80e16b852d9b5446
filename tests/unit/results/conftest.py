"""Fixtures of the tests of results."""

from unittest import mock

import pytest
from dev.harness import mock_supervisor

from airflow_handoff.operators.taskflow import ApprovalFunctionOperator


@pytest.fixture
def driver():
    """Airflow's task runner with a double for the supervisor."""
    with mock_supervisor() as made:
        yield made


@pytest.fixture
def logged(monkeypatch):
    """The warnings in the task log. Where Airflow sends them depends on the tests that ran before."""
    warnings = []
    log = mock.Mock(warning=lambda text, *values: warnings.append(text % values))
    monkeypatch.setattr(ApprovalFunctionOperator, "log", log)
    return warnings
