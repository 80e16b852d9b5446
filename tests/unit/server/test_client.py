"""Handoff's calls to Airflow's REST API have the identity of the caller."""

from __future__ import annotations

import pytest
from starlette.requests import Request
from starlette.responses import JSONResponse

from airflow_handoff.server.client import AirflowClient


@pytest.mark.asyncio
async def test_identity_header_of_a_proxy_is_forwarded():
    """The headers of the caller's own body and preferences are not."""

    async def echo(scope, receive, send):
        await JSONResponse(Request(scope).headers.items())(scope, receive, send)

    sent = {
        "x-goog-iap-jwt-assertion": "signed",
        "accept": "text/html",
        "accept-encoding": "gzip",
        "content-length": "900",
        "if-none-match": "abc",
    }
    scope = {"type": "http", "headers": [(name.encode(), value.encode()) for name, value in sent.items()]}
    reply = await AirflowClient(echo, scope).call_api("dags")
    assert reply.parse_json() == [["x-goog-iap-jwt-assertion", "signed"], ["accept", "application/json"]]
