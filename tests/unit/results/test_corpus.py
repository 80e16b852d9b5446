"""What a plain task passes downstream is released unchanged."""

from __future__ import annotations

import pytest
from tests.unit.results.approvals import Approval
from tests.unit.results.corpus import CORPUS, describe_value, pass_plainly


@pytest.mark.slow
@pytest.mark.parametrize("name", CORPUS)
def test_a_result_is_released_as_a_plain_task_passes_it(driver, name):
    """What Airflow cannot pass is released intact, or refused with a conversion."""
    case = CORPUS[name]
    approval = Approval(driver, case.function, case.returns, **case.arguments)
    expected = pass_plainly(driver, case)
    if expected is None and not approval.is_open:
        assert "convert" in approval.problem.lower()
    else:
        assert describe_value(approval.approve().released) == (expected or describe_value(case.function()))
