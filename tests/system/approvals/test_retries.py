"""A real worker is killed as it resumes with an answer, and the retry finds that its rule has become true."""

from __future__ import annotations

import pytest
from tests.system.xcoms import results

pytestmark = [pytest.mark.full, pytest.mark.compat]


def case(dag_id, option, values, deaths, amounts):
    """Return one case with its Dag run."""
    return pytest.param(option, values, deaths, amounts, marks=pytest.mark.run(dag_id), id=dag_id)


@pytest.mark.parametrize(
    ("option", "values", "deaths", "amounts"),
    [
        case("retries_rejection", "Reject", {}, 1, []),
        case("retries_correction", "Approve", {"amount": 60}, 2, [60]),
        case("retries_mapped_rejection", "Reject", {}, 2, [100]),
        case("retries_mapped_correction", "Approve", {"amount": 60}, 1, [60, 100]),
    ],
)
def test_answer_stands_although_the_rule_has_become_true(run, option, values, deaths, amounts):
    """The first item of a mapped approval is approved by its rule from the start."""
    map_index = 1 if "mapped" in run.dag_id else -1
    waiting = {("ask", 0): "success", ("ask", 1): run.stack.suspended_state}
    run.wait_tasks(waiting if map_index == 1 else {"ask": run.stack.suspended_state})
    (run.stack.home / f"thaw_{run.dag_id}").touch()
    (run.stack.home / f"deaths_{run.dag_id}").write_text(str(deaths))
    assert run.answer("ask", option, values, map_index=map_index).status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert run.task_instance("ask", map_index)["try_number"] == deaths + 1
    assert results(run, "pay") == amounts
