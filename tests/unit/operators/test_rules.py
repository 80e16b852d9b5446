"""The rules of ``tests/rules``, played through the judge and the operator."""

from __future__ import annotations

from typing import Any

import pytest
from dev.harness import Driver
from tests.rules import play


@pytest.mark.parametrize("case", play.cases())
def test_rule(driver: Driver, case: dict[str, Any]) -> None:
    """Both say what the case says, and the operator parks with what the judge says the request becomes."""
    play.play(case, driver)
