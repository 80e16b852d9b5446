"""The table of the standard provider's behaviour names tests that exist, and every argument."""

from __future__ import annotations

import inspect
import re
from pathlib import Path

import pytest

pytest.importorskip("airflow.providers.standard.operators.hitl", reason="needs the standard provider")

from airflow.providers.standard.operators import hitl as standard

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "tests" / "standard.md").read_text()


def test_each_row_names_an_existing_test() -> None:
    """The last cell lists the tests."""
    tests = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    defined = set(re.findall(r"def (test_\w+)", tests))
    cases = "".join(path.read_text() for path in (ROOT / "tests" / "rules").glob("*.yaml"))
    lines = [line.split(" | ")[-1] for line in PAGE.splitlines() if line.startswith("| ")]
    cells = [cell for cell in lines if cell != "test |"]
    assert len(cells) >= 25
    for cell in cells:
        named = set(re.findall(r"`(test_\w+)`", cell))
        assert named, cell
        assert named <= defined, named - defined
        for why in re.findall(r"`test_rule`: ([^|]+) \|", cell):
            assert f"why: {why}." in cases, why


@pytest.mark.parametrize(
    "name", ["HITLOperator", "ApprovalOperator", "HITLBranchOperator", "HITLEntryOperator"]
)
def test_every_argument_of_the_standard_operators_has_a_line(name: str) -> None:
    """This detects arguments that the standard provider adds."""
    parameters = inspect.signature(inspect.unwrap(getattr(standard, name).__init__)).parameters
    for argument, parameter in parameters.items():
        if parameter.kind is inspect.Parameter.KEYWORD_ONLY:
            assert f"| `{argument}`" in PAGE, argument
