"""The check that a request names the running task instance."""

from __future__ import annotations

import pytest

from airflow_handoff.conformance.identity import check_identity

RUN = {"dag_id": "sales", "run_id": "today"}
INSTANCE = {**RUN, "id": "17", "task_id": "load", "map_index": 0}


@pytest.mark.parametrize(
    ("message", "values"),
    [
        ({"type": "SetXCom", **RUN, "task_id": "load"}, "sent 0, got null"),
        ({"type": "GetXCom", **RUN, "run_id": "yesterday"}, 'sent "today", got "yesterday"'),
        ({"type": "ClearTaskStateStore", "ti_id": "18"}, 'sent "17", got "18"'),
    ],
)
def test_another_instance_is_reported_once(message, values):
    """The problem has both values."""
    (problem,) = check_identity([message, message], INSTANCE)
    assert problem.endswith(values)


def test_an_unmapped_task_may_omit_its_index_and_read_other_tasks():
    """Invalid requests are left to the session."""
    requests = [{"type": "SetXCom", **RUN, "task_id": "load"}, {"type": "GetXCom", **RUN, "task_id": "other"}]
    assert check_identity([*requests, None, {"type": []}], {**INSTANCE, "map_index": -1}) == []
