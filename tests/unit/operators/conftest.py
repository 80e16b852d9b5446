"""Fixtures of the operators' tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from dev.harness import Driver, mock_supervisor


@pytest.fixture
def driver() -> Iterator[Driver]:
    """Airflow's task runner with a double for the supervisor."""
    with mock_supervisor() as made:
        yield made
