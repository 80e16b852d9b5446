"""Test the MCP server with a client over standard input and output."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import httpx
import pytest
from mcp import ClientSession, StdioServerParameters, stdio_client
from tests.unit.client.scripted_server import ScriptedServer, detail

from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.mcp import build_server

PATCHES: list[dict[str, Any]] = []


class _Airflow(BaseHTTPRequestHandler):
    """A fake API server with one pending request."""

    def do_GET(self) -> None:
        """List or show requests."""
        one = detail()
        listed = {"hitl_details": [one], "total_entries": 1}
        self._send(200, one if "review" in self.path else listed)

    def do_PATCH(self) -> None:
        """Handle an answer."""
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        PATCHES.append(body)
        if body["chosen_options"] == ["Maybe"]:
            self._send(400, {"detail": "'Maybe' was not offered"})
        else:
            self._send(200, {"chosen_options": body["chosen_options"]})

    def _send(self, status: int, body: Any) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_: Any) -> None:
        """Suppress logging."""


@pytest.fixture
def url() -> Iterator[str]:
    """Serve a scripted Airflow on loopback."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), _Airflow)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield f"http://127.0.0.1:{server.server_port}"
    server.shutdown()
    server.server_close()


def converse(url: str, *options: str, calls: list[tuple[str, dict[str, Any]]]) -> tuple[set[str], list[Any]]:
    """Start ``handoff mcp``, list its tools, and call some of them."""

    async def session() -> tuple[set[str], list[Any]]:
        parameters = StdioServerParameters(
            command=sys.executable,
            args=["-m", "airflow_handoff.cli", "mcp", *options],
            env={**os.environ, "HANDOFF_URL": url, "HANDOFF_TOKEN": "t"},
        )
        async with stdio_client(parameters) as (read, write), ClientSession(read, write) as client:
            await client.initialize()
            names = {tool.name for tool in (await client.list_tools()).tools}
            return names, [await client.call_tool(name, arguments) for name, arguments in calls]

    return asyncio.run(session())


def test_answering_requires_allow_answer(url: str) -> None:
    """Without the option, the tool is neither listed nor callable."""
    PATCHES.clear()
    forbidden = ("answer_request", {"request": "expenses/run-1/review", "options": ["Approve"]})
    names, (pending, refused) = converse(url, calls=[("pending_requests", {}), forbidden])
    assert names == {"pending_requests", "show_request"}
    assert "expenses/run-1/review" in pending.content[0].text
    assert refused.is_error
    assert PATCHES == []


def test_invalid_answer_is_a_tool_error(url: str) -> None:
    """The error has the server's message. A valid answer is sent once, with the form's defaults."""
    PATCHES.clear()
    question = {"request": "expenses/run-1/review"}
    _, (shown, refused, taken) = converse(
        url,
        "--allow-answer",
        calls=[
            ("show_request", question),
            ("answer_request", {**question, "options": ["Maybe"]}),
            ("answer_request", {**question, "options": ["Approve"], "comment": "ok"}),
        ],
    )
    assert "Pay the invoice?" in shown.content[0].text
    assert refused.is_error
    assert "'Maybe' was not offered" in refused.content[0].text
    assert not taken.is_error
    assert PATCHES[-1] == {"chosen_options": ["Approve"], "params_input": {"amount": 5, "comment": "ok"}}
    assert len(PATCHES) == 2


def test_pending_requests_are_paged_and_filtered() -> None:
    """Answering the requests of one page does not make the cursor skip any."""
    server = ScriptedServer(*({**detail(f"t{n:03}"), "mine": n % 2 == 0} for n in range(120)))
    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(server))

    def call(**arguments: Any) -> list[dict[str, Any]]:
        result = asyncio.run(
            build_server(client, allow_answer=False).call_tool("pending_requests", arguments)
        )
        return [json.loads(item.text) for item in result.content]

    assert len(call()) == 50
    first = call(mine=True, limit=40)
    del server.details[:80]
    second = call(mine=True, cursor=first[-1]["next_cursor"])
    assert [item["task_id"] for item in first + second] == [f"t{n:03}" for n in range(0, 120, 2)]
    assert "next_cursor" not in second[-1]


def test_a_page_is_one_call() -> None:
    """The server's cursor is passed through."""
    server = ScriptedServer()
    page = {"hitl_details": [detail("oldest")], "next_cursor": "second"}
    server.script("GET", "/handoff/v1/inbox", httpx.Response(200, json=page))
    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(server))
    arguments = {"mine": True, "limit": 1, "cursor": "first"}
    (item,) = asyncio.run(
        build_server(client, allow_answer=False).call_tool("pending_requests", arguments)
    ).content
    assert json.loads(item.text)["next_cursor"] == "second"
    assert [dict(call.url.params) for call in server.calls] == [
        {"mine": "true", "cursor": "first", "limit": "1"}
    ]
