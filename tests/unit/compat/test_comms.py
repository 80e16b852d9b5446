"""Requests to the supervisor."""

from __future__ import annotations

from collections import deque
from uuid import uuid4

import pytest
from airflow.sdk.execution_time import task_runner
from airflow.sdk.execution_time.comms import GetVariable

from airflow_handoff.compat import comms


class QueuedReplies:
    """Takes the oldest unread reply for that of each request, as Airflow 3.1 does."""

    def __init__(self, replies_to_upsert):
        self.replies = {"CreateHITLDetailPayload": replies_to_upsert, "GetVariable": ["variable"]}
        self.unread = deque()

    def send(self, message):
        """Queue the replies to a request, and return the oldest one."""
        self.unread.extend(self.replies.get(message.type, [None]))
        return self._get_response()

    def _get_response(self):
        return self.unread.popleft()


@pytest.mark.parametrize("replies", [["row", "row"], ["row"]], ids=["Task SDK 1.1.0", "Task SDK 1.1.2"])
def test_the_request_after_an_upsert_gets_its_own_reply_on_airflow_3_1_0(monkeypatch, replies):
    """That release accepts Task SDKs that reply twice, and those that reply once."""
    monkeypatch.setattr(comms, "HAS_SINGLE_UPSERT_REPLY", False)
    monkeypatch.setattr(task_runner, "SUPERVISOR_COMMS", QueuedReplies(replies), raising=False)
    row = comms.upsert_hitl_detail(
        ti_id=uuid4(),
        subject="Publish?",
        body=None,
        options=["Approve"],
        defaults=None,
        multiple=False,
        params={},
        assigned_users=[],
    )
    assert row == "row"
    assert comms.send_to_supervisor(GetVariable(key="region")) == "variable"
