"""The client, CLI and agent docs match the code."""

from __future__ import annotations

import json
import re
from pathlib import Path

import httpx
from click.testing import CliRunner
from tests.unit.client.scripted_server import ScriptedServer

from airflow_handoff import cli as root
from airflow_handoff.client import cli
from airflow_handoff.client.client import HandoffClient

DOCS = Path(__file__).parents[3] / "docs"


def block(page: str, language: str) -> str:
    """Return the code block of a page in that language."""
    found, *_ = re.findall(rf"```{language}\n(.*?)```", (DOCS / page).read_text(encoding="utf-8"), re.DOTALL)
    return str(found)


def test_python_example_approves_every_request() -> None:
    """The block runs as written against a scripted server."""
    server = ScriptedServer()
    path = "/handoff/v1/dags/expense_approval/runs/run-1"
    gate = {"approval_key": "manager_approval"}
    server.script(
        "POST", "/api/v2/dags/expense_approval/dagRuns", httpx.Response(200, json={"dag_run_id": "run-1"})
    )
    server.script(
        "GET",
        path,
        httpx.Response(200, json={"status": "Interrupted", "interrupts": [gate]}),
        httpx.Response(200, json={"status": "Completed", "result": {"post": 120}}),
    )
    server.script("POST", f"{path}/approve/manager_approval", httpx.Response(200, json={}))
    code = block("reference/rest-api.md", "python")
    names: dict[str, object] = {}
    exec(compile(code, "docs/reference/rest-api.md", "exec"), names)
    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(server))
    assert names["pay"](client, 120)["result"] == {"post": 120}  # type: ignore[operator]
    assert server.bodies == [
        {"conf": {"amount": 120}, "logical_date": None},
        {"approved": True, "data": {}},
    ]


def test_the_page_has_every_command() -> None:
    """Each command is named in the table, and has help."""
    named = set(re.findall(r"`handoff ([a-z-]+)", (DOCS / "reference/cli.md").read_text(encoding="utf-8")))
    assert named == set(root.COMMANDS)
    for name in named:
        assert CliRunner().invoke(root.handoff, [name, "--help"]).exit_code == 0, name


def test_the_exit_codes_of_the_page_are_those_of_the_help() -> None:
    """Both lists have the same codes."""
    page = (DOCS / "reference/cli.md").read_text(encoding="utf-8")
    assert re.findall(r"^\| (\d+) \|", page, re.MULTILINE) == list(map(str, cli.EXIT_CODES))


def test_the_mcp_configuration_is_json() -> None:
    """The block loads as written and starts a command that exists."""
    server = json.loads(block("hitl/ai-agents.md", "json"))["mcpServers"]["handoff"]
    assert server["command"] == "handoff"
    assert server["args"][0] in root.COMMANDS
