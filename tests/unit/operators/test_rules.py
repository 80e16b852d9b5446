"""The cases in ``tests/rules``, run through the decision logic and the operator."""

from __future__ import annotations

from typing import Any

import pytest
from dev.harness import Driver
from tests.rules import play


@pytest.mark.parametrize("case", play.cases())
def test_rule(driver: Driver, case: dict[str, Any]) -> None:
    """Both produce the expected outcome and the same next state."""
    play.play(case, driver)
