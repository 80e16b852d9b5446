"""A Model Context Protocol server that exposes requests to AI agents over stdio.

It is read-only unless started with ``--allow-answer``, because the agent acts with the token's permissions.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import click

from airflow_handoff import __version__
from airflow_handoff._utils.timestamps import parse_timestamp
from airflow_handoff.client import calls
from airflow_handoff.client.cli import add_server_options, create_client, dump_request
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import ClientError, InvalidUse, RequestNotFound
from airflow_handoff.client.present import render_body_text
from airflow_handoff.client.profile import Connection, resolve_connection
from airflow_handoff.client.request import Request

MAX_PAGE_SIZE = 200
INSTALL_HINT = "The MCP server requires the mcp package. Run `pip install 'mcp>=2.0' httpx rich`."


def build_server(client: HandoffClient, *, allow_answer: bool) -> Any:
    """Build the server with its tools.

    :param allow_answer: Whether to include the ``answer_request`` tool.
    :raises InvalidUse: If the ``mcp`` package is not installed.
    """
    try:
        from mcp.server import MCPServer
        from mcp.server.mcpserver.exceptions import ToolError
        from mcp.types import ToolAnnotations
    except ImportError:
        raise InvalidUse(INSTALL_HINT) from None
    server = MCPServer(
        "handoff",
        instructions="Human-in-the-loop requests from Apache Airflow Dag runs.",
        version=__version__,
        log_level="WARNING",
    )
    read_only = ToolAnnotations(readOnlyHint=True)

    @contextmanager
    def convert_client_errors() -> Iterator[None]:
        # ToolError returns the message to the agent. Other exceptions are logged with a traceback.
        try:
            yield
        except ClientError as error:
            raise ToolError(str(error)) from None

    @server.tool(annotations=read_only)
    def pending_requests(
        dag_id: str = "~", run_id: str = "~", mine: bool = False, limit: int = 50, cursor: str = ""
    ) -> list[dict[str, Any]]:
        """List up to ``limit`` (1 to 200) pending requests, oldest first. ``~`` matches any Dag or run.

        Set ``mine`` to omit requests that are not waiting for you. If there are more results, the last item
        has a ``next_cursor``. Pass it as ``cursor`` to continue.
        """
        with convert_client_errors():
            return _fetch_page(client, mine, limit, cursor, dag_id=dag_id, run_id=run_id)

    @server.tool(annotations=read_only)
    def show_request(request: str, try_number: int | None = None) -> dict[str, Any]:
        """Show a request's question, form and answer. Use a request name from pending_requests."""
        with convert_client_errors():
            return _dump_request_with_text(client.show(request, try_number), client.base_url)

    if allow_answer:

        @server.tool(
            annotations=ToolAnnotations(readOnlyHint=False, destructiveHint=True, idempotentHint=False)
        )
        def answer_request(
            request: str,
            options: list[str],
            fields: dict[str, Any] | None = None,
            comment: str | None = None,
            try_number: int | None = None,
            digest: str | None = None,
            final: bool = False,
        ) -> dict[str, Any]:
            """Answer one request with its options, form fields and a comment. Cannot be undone.

            Pass the try_number and digest that you read, so that the call fails if the question has changed.
            If the task revises its drafts, Reject asks for a new one. Set final to end the review instead.
            """
            with convert_client_errors():
                return client.answer(
                    request, options, fields, comment, final=final, try_number=try_number, digest=digest
                )

    return server


def _dump_request_with_text(request: Request, base_url: str) -> dict[str, Any]:
    """Add the body as users read it, because its Markdown source has escape characters."""
    return {**dump_request(request, base_url), "body_text": render_body_text(request)}


def _fetch_page(
    client: HandoffClient, mine: bool, limit: int, cursor: str, **scope: Any
) -> list[dict[str, Any]]:
    """Return the requests after *cursor*, which is a sort key and so stays valid as requests are answered."""
    if not 1 <= limit <= MAX_PAGE_SIZE:
        raise InvalidUse(f"limit must be between 1 and {MAX_PAGE_SIZE}, got {limit}.")
    try:
        requests, next_cursor = client.run(
            calls.fetch_oldest_requests({**scope, "mine": mine, "cursor": cursor}, limit)
        )
    except RequestNotFound:
        requests, next_cursor = _paginate_locally(client, mine, limit, cursor, **scope)
    if next_cursor and not requests:  # All of them were answered while the page was loading.
        return _fetch_page(client, mine, limit, next_cursor, **scope)
    entries = [_dump_request_with_text(request, client.base_url) for request in requests]
    if next_cursor:
        entries[-1]["next_cursor"] = next_cursor
    return entries


def _paginate_locally(
    client: HandoffClient, mine: bool, limit: int, cursor: str, **scope: Any
) -> tuple[list[Request], str | None]:
    """Load the whole list, because the plugin is missing or too old to return it in order."""
    requests = {
        f"{parse_timestamp(request.asked_at)} {request.ref}": request for request in client.pending(**scope)
    }
    if mine and any(request.mine is None for request in requests.values()):
        raise InvalidUse("The mine filter requires Handoff on the API server.")
    keys = sorted(key for key, request in requests.items() if key > cursor and (request.mine or not mine))
    next_cursor = keys[limit - 1] if len(keys) > limit else None
    return [requests[key] for key in keys[:limit]], next_cursor


@click.command(
    epilog="""\b
Examples:
  handoff mcp
  handoff mcp --allow-answer --profile reviewer
"""
)
@click.option("--allow-answer", is_flag=True, help="Let the agent answer requests. Read-only by default.")
@click.option("--list-tools", is_flag=True, help="Print the tools as JSON and exit.")
@click.option("--json", "as_json", is_flag=True, help="Has no effect; the output is always JSON.")
@add_server_options
def mcp(*, allow_answer: bool, list_tools: bool, as_json: bool, **server: Any) -> None:
    """Serve pending, show and answer as MCP tools over standard input and output."""
    # Listing the tools does not contact the server.
    connection = Connection("http://localhost", "") if list_tools else resolve_connection(**server)
    with create_client(connection) as client:
        mcp_server = build_server(client, allow_answer=allow_answer)
        if not list_tools:
            mcp_server.run("stdio")
            return
        tools = asyncio.run(mcp_server.list_tools())
        click.echo(
            json.dumps([{"name": tool.name, "description": tool.description} for tool in tools], indent=2)
        )
