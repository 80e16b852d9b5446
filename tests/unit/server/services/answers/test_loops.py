"""Two iterations of a loop have the same Dag, run, task and map index: each has its own request."""

from __future__ import annotations

from datetime import timedelta
from urllib.parse import urlencode

import pytest
from dev import rows

from airflow_handoff._store import records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.hitl.delivery import links
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.server.pages.inbox import batch
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import past_events

pytestmark = pytest.mark.asyncio


@pytest.mark.parametrize("mapped", [True, False], ids=["mapped", "plain"])
@pytest.mark.parametrize("ours", [True, False], ids=["ours", "standard"])
async def test_each_iteration_is_answered_through_airflow(api, dag_id, ours, mapped):
    """This includes the standard operator's requests."""
    index = 0 if mapped else -1
    passes = rows.add_passes(dag_id, "run", "gate", mapped=mapped, ours=ours)
    for number, region in enumerate(passes):
        taken = await api.patch(dag_id, "gate", ["Approve"], {"n": 4}, map_index=index, region=region)
        assert taken.status_code == 200, taken.text
        found = [records.read_request(dag_id, "run", "gate", index, one) for one in passes]
        answered = [record.row.responded_at is not None for record in found]
        assert answered == [one <= number for one in range(len(passes))]


async def test_iteration_defaults_to_latest(api, dag_id):
    """The page shows the iteration."""
    *_, latest = rows.add_passes(dag_id, "run", "gate", mapped=False)
    path = f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate"
    shown = await api.call("GET", path)
    assert shown.status_code == 200, shown.text
    assert records.Region.from_mapping(shown.json()["task_instance"]) == latest
    assert (await api.approve(dag_id, "gate")).status_code == 200
    assert records.read_request(dag_id, "run", "gate", -1, latest).row.responded_at is not None


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow has loops from 3.4 on")
async def test_endpoints_accept_iteration(api, dag_id):
    """An older iteration can be answered by number."""
    rows.add_passes(dag_id, "run", "gate", mapped=True)
    rows.add_task(dag_id, "run", "alone")
    open_ones = (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run")).json()["interrupts"]
    assert [one.get("iteration", "none") for one in open_ones] == [1, 2, "none"]
    taken = await api.approve(dag_id, "gate", query="?iteration=1")
    assert taken.status_code == 200, taken.text
    assert taken.json()["iteration"] == 1
    path = f"/handoff/v1/audit?dag_id={dag_id}&iteration="
    listed = [(await api.call("GET", f"{path}{number}")).json()["entries"] for number in (1, 2)]
    assert [[entry["iteration"] for entry in entries] for entries in listed] == [[1], []]
    answered = await api.approve(dag_id, "gate", query="?iteration=1")
    assert answered.status_code == 409
    missing = await api.approve(dag_id, "gate", query="?iteration=3")
    assert (missing.status_code, "iteration 3" in missing.json()["detail"]) == (404, True)
    shown = await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate?map_index=0&iteration=3")
    assert (shown.status_code, "iteration=3" in shown.json()["detail"]) == (404, True)


async def test_each_iteration_has_its_own_page(api, dag_id):
    """The iteration is shown only inside loops."""
    passes = rows.add_passes(dag_id, "run", "gate", mapped=True)
    for region in passes:
        record = records.read_request(dag_id, "run", "gate", 0, region)
        named = links.build_request_query(*record.task_key)
        by_region = f"{named.partition('&iteration')[0]}&{urlencode(region.query if region else {})}"
        for query in (named, by_region):  # The URLs of Handoff and of the Airflow UI.
            page = await api.call("GET", f"/handoff/answer?{query}")
            assert page.status_code == 200, page.text
            assert record.ti_id in page.text
        assert ("· iteration" in page.text) is (f"· iteration {record.iteration}" in page.text) is HAS_REGIONS
        place, _ = batch.decode_selection(batch.encode_selection(StoredRequest.from_record(record)))
        assert place == TaskKey(*record.task_key)


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow takes the time of a request from 3.4 on")
async def test_answer_to_earlier_request_is_not_accepted(api, dag_id):
    """Another user's vote does not make a page outdated."""
    rows.add_task(dag_id, "run", "gate", policy=Rules(required_approvals=2), row_age=0)
    asked_at = rows.read_task(dag_id, "run", "gate")[1].created_at
    earlier = {"request_created_at": (asked_at - timedelta(hours=2)).isoformat()}
    read = {"request_created_at": asked_at.isoformat()}
    assert (await api.patch(dag_id, "gate", ["Approve"], user="alice", more=earlier)).status_code == 409
    assert (await api.patch(dag_id, "gate", ["Approve"], user="alice", more=read)).status_code == 200
    rows.count_vote(dag_id, "run", "gate")
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob", more=earlier)).status_code == 409
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob", more=read)).status_code == 200


async def test_retry_recovers_only_its_own_iteration(api, dag_id):
    """Otherwise, the first iteration's approval would decide the second."""
    passes = rows.add_passes(dag_id, "run", "gate", mapped=True, policy=Rules())
    first, *later = [records.read_request(dag_id, "run", "gate", 0, one) for one in passes]
    taken = await api.patch(dag_id, "gate", ["Approve"], map_index=0, region=passes[0])
    assert taken.status_code == 200, taken.text
    assert [event.answer.chosen_options for event in past_events.read_past_events(first)] == [("Approve",)]
    assert all(past_events.read_past_events(record) == [] for record in later)
