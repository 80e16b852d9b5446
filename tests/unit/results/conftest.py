"""Fixtures of the tests of results."""

import pytest
from dev.harness import supervised


@pytest.fixture
def driver():
    """Airflow's task runner with a double for the supervisor."""
    with supervised() as made:
        yield made
