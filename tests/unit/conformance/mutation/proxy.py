"""A proxy between the simulated supervisor and an SDK."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from unittest.mock import patch

from tests.unit.conformance.mutation.mutations import MESSAGES, find_models

from airflow_handoff.conformance.runner import CaseResult, run_case
from airflow_handoff.coordinators.run import Run
from airflow_handoff.wire.frames import FrameDecoder, decode_payload, encode_frame
from airflow_handoff.wire.lines import LineDecoder


class ProxiedRun(Run):
    """A run whose frames and log records can be read and changed on their way.

    :param visit: called with each model, its map, and whether the SDK is the receiver.
    """

    def __init__(self, visit: Callable[..., None]) -> None:
        super().__init__()
        self._visit = visit
        self._requests = FrameDecoder()
        self._replies = FrameDecoder()
        self._log_lines = LineDecoder()
        self._send_unchanged = self.host.send
        self.host.send = self._send_replies

    def receive_comm(self, data: bytes) -> None:
        """Forward the SDK's requests."""
        if not data:
            super().receive_comm(data)
        for frame in self._requests.feed(data):
            super().receive_comm(self._rewrite_frame(frame, inbound=False))

    def receive_logs(self, data: bytes) -> None:
        """Forward the SDK's log records."""
        if not data:
            super().receive_logs(data)
        for line in self._log_lines.feed(data):
            record = json.loads(line.data)
            self._visit(MESSAGES["LogRecord"], record, False)
            super().receive_logs(json.dumps(record).encode() + b"\n")

    def _send_replies(self, data: bytes) -> None:
        for frame in self._replies.feed(data):
            self._send_unchanged(self._rewrite_frame(frame, inbound=True))

    def _rewrite_frame(self, frame, *, inbound: bool) -> bytes:
        content = decode_payload(frame)
        for message in content[1:]:
            if message and message.get("type") in MESSAGES:
                for model, body in find_models(message, MESSAGES[message["type"]]):
                    self._visit(model, body, inbound)
        return bytes(encode_frame(content))


def run_through_proxy(case, target, visit) -> CaseResult:
    """Run a case with a proxy that calls ``visit``."""
    with patch("airflow_handoff.conformance.supervisor.Run", partial(ProxiedRun, visit)):
        result = run_case(case, target)
    assert result.outcome != "fault", result.problems[0]
    return result
