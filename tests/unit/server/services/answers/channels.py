"""Send an answer through each channel."""

from __future__ import annotations

from tests.unit.server.conftest import Api

CHANNELS = ["airflow", "approve"]


async def give(api: Api, channel: str, dag_id: str, task_id: str, approved: bool = True, **rest):
    """Answer through one of the channels."""
    if channel == "approve":
        params = rest.pop("params", None)
        return await api.approve(dag_id, task_id, approved, data=params or {}, **rest)
    return await api.patch(dag_id, task_id, ["Approve" if approved else "Reject"], **rest)
