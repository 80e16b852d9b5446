"""A client that stops sending its body is given up."""

from __future__ import annotations

import asyncio

import pytest
from starlette.exceptions import HTTPException

from airflow_handoff.server import limits


@pytest.mark.parametrize("more_body", [True, False])
def test_only_silence_within_a_body_ends_the_request(monkeypatch, more_body):
    monkeypatch.setattr(limits, "MAX_SILENCE_SECONDS", 0.01)
    messages = [{"type": "http.request", "body": b"%PDF", "more_body": more_body}]
    results = []

    async def receive():
        return messages.pop() if messages else await asyncio.sleep(0.2, {"type": "http.disconnect"})

    async def app(_scope, receive, _send):
        await receive()
        try:
            results.append((await receive())["type"])
        except HTTPException as error:
            results.append(error.status_code)

    scope = {"type": "http", "path": "/uploads", "headers": []}
    asyncio.run(limits.RequestLimitsMiddleware(app)(scope, receive, None))
    assert results == [408 if more_body else "http.disconnect"]
