"""CLI commands, against a mock server."""

from __future__ import annotations

import csv
import io
import json
import re
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import pytest
from tests.unit.client.commands import ANSWER, run
from tests.unit.client.scripted_server import ScriptedServer, detail
from tests.unit.spreadsheets import read_sheets

from airflow_handoff.client import audit
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.request import Request, RequestTracker


@pytest.mark.parametrize(
    "command", ["pending", "show", "answer", "approve", "reject", "audit", "login", "mcp"]
)
def test_every_command_has_help_with_examples_and_json(command: str) -> None:
    """Help shows how it is used and that it can print JSON."""
    text = run(command, "--help").output
    assert "Examples:" in text
    assert f"handoff {command}" in text
    assert "--json" in text


@pytest.mark.parametrize("command", ["pending", "show", "audit"])
def test_help_lists_applicable_exit_codes(
    server: ScriptedServer, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    """Read-only commands omit the codes for answers."""
    reported = run(command, "--help").output.split("Exit codes:")[1]
    met = {0, 74}
    for status in (200, 400, 401, 403, 404, 418, 422, 429, 500):
        reply = httpx.Response(status, json={})
        monkeypatch.setattr(ScriptedServer, "__call__", lambda *_, reply=reply: reply)
        met.add(run(command, *(["expenses/run-1/review"] if command == "show" else [])).exit_code)
    assert {int(code) for code in re.findall(r"^ +(\d+)  ", reported, re.MULTILINE)} == met


@pytest.mark.slow
def test_the_agents_tools_are_listed_without_a_server(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """No login is needed."""
    pytest.importorskip("mcp")
    monkeypatch.setenv("HANDOFF_PROFILES", str(tmp_path / "none.yaml"))
    listed = json.loads(run("mcp", "--list-tools", "--allow-answer").output)
    assert [tool["name"] for tool in listed] == ["pending_requests", "show_request", "answer_request"]


def test_show_renders_markdown_as_text(server: ScriptedServer) -> None:
    """Key-value tables are printed without a header."""
    body = "|  |  |\n| --- | --- |\n| **Purpose** | Chairs |\n| **Cost center** | 7 |"
    server.script("GET", ANSWER, httpx.Response(200, json={**detail(), "body": body}))
    lines = run("show", "expenses/run-1/review").output.splitlines()
    assert lines[3:5] == ["body:     Purpose: Chairs", "          Cost center: 7"]


def test_pending_prints_usable_references(server: ScriptedServer) -> None:
    """Piped output is not wrapped."""
    server.details = [detail(run_id="manual__" + "x" * 120)]
    assert f"expenses/manual__{'x' * 120}/review" in run("pending").output


def test_pending_as_json_has_the_question_and_the_page(server: ScriptedServer) -> None:
    """One entry has all that a program needs to answer."""
    (entry,) = json.loads(run("pending", "--json").output)
    assert entry["request"] == "expenses/run-1/review"
    assert entry["options"] == ["Approve", "Reject"]
    assert entry["url"] == "http://airflow.test/dags/expenses/runs/run-1/tasks/review/required_actions"


def test_pending_without_requests(server: ScriptedServer) -> None:
    """It prints a message, or an empty JSON list."""
    server.details = []
    assert "No pending" in run("pending").output
    assert json.loads(run("pending", "--json").output) == []


def test_pending_forwards_filters(server: ScriptedServer) -> None:
    """Each option is Airflow's own query parameter."""
    options = {
        "--task-id": ("task_id", "t"),
        "--dag-id-pattern": ("dag_id_pattern", "d%"),
        "--task-id-pattern": ("task_id_pattern", "t%"),
        "--dag-id-prefix": ("dag_id_prefix_pattern", "d"),
        "--task-id-prefix": ("task_id_prefix_pattern", "t"),
        "--map-index": ("map_index", "3"),
        "--state": ("state", "deferred"),
        "--subject": ("subject_search", "pay"),
        "--body": ("body_search", "now"),
        "--created-after": ("created_at_gte", "2026-01-01T00:00:00+00:00"),
        "--created-before": ("created_at_lte", "2026-01-02T00:00:00+00:00"),
        "--responded-by-id": ("responded_by_user_id", "ada"),
        "--responded-by-name": ("responded_by_user_name", "Ada"),
        "--order-by": ("order_by", "-subject"),
    }
    arguments = [part for option, (_, value) in options.items() for part in (option, value)]
    assert run("pending", *arguments).exit_code == 0
    sent = dict(server.calls[0].url.params)
    assert {name: sent[name] for name, _ in options.values()} == dict(options.values())


def test_answered_requests_can_be_listed(server: ScriptedServer) -> None:
    """--answered lists what has an answer, whatever became of the task."""
    server.details = [detail("a"), detail("b", received=True, state="success")]
    (entry,) = json.loads(run("pending", "--answered", "--json").output)
    assert (entry["task_id"], entry["chosen_options"]) == ("b", ["Approve"])


def test_watching_prints_each_new_request_once(
    server: ScriptedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It prints JSON lines and survives a server outage."""
    looks = iter(["new request", "server away", "stop"])

    def between_two_looks(seconds: float) -> None:
        match next(looks):
            case "new request":
                server.details.append(detail("second"))
            case "server away":
                away = httpx.Response(503, text="restarting")
                server.script("GET", "/api/v2/dags/~/dagRuns/~/hitlDetails", away)
            case _:
                raise KeyboardInterrupt

    monkeypatch.setattr("airflow_handoff.client.cli.time.sleep", between_two_looks)
    result = run("pending", "--watch", "--json")
    lines = [json.loads(line) for line in result.stdout.splitlines()]
    assert [line["task_id"] for line in lines] == ["review", "second"]
    assert "still watching" in result.stderr
    assert result.exit_code == 0


def test_watch_prints_reopened_request() -> None:
    """An invalid answer reopens the request."""
    request = Request.from_detail(detail())
    new = RequestTracker()
    assert [new.detect_new(look) for look in ([request], [request], [], [request])] == [
        [request],
        [],
        [],
        [request],
    ]


def test_show_names_the_fields_that_answer_takes(server: ScriptedServer) -> None:
    """A form field is shown as the option that sets it."""
    server.script("GET", ANSWER, httpx.Response(200, json=detail()))
    assert "--set amount=<integer>  default 5  in euros" in run("show", "expenses/run-1/review").output


def test_show_prints_submitted_values(server: ScriptedServer) -> None:
    """The comment is shown separately from the fields."""
    answered = {**detail(received=True), "params_input": {"amount": 7, "comment": "so be it"}}
    server.script("GET", ANSWER, httpx.Response(200, json=answered))
    shown = run("show", "expenses/run-1/review").output
    assert "input:    amount = 7\ninput:    comment = so be it\n" in shown
    assert "--set" not in shown


def test_narrow_terminal_does_not_wrap_references(
    server: ScriptedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other columns wrap without truncation."""
    name, subject = "expenses/a-run-with-a-long-name/review", "Pay for the conference"
    server.details = [{**detail(run_id="a-run-with-a-long-name"), "subject": subject}]
    monkeypatch.setenv("COLUMNS", "60")
    monkeypatch.setenv("FORCE_COLOR", "1")
    shown = run("pending").output
    assert name in shown
    assert "\N{HORIZONTAL ELLIPSIS}" not in shown
    assert max(map(len, shown.splitlines())) <= 60


def test_respondent_filter_implies_answered(server: ScriptedServer) -> None:
    """The message for an empty result reflects that."""
    server.details = [detail(), detail("second", received=True)]
    assert "second" in run("pending", "--responded-by-name", "Ada").output
    server.details = [detail()]
    assert "No answered" in run("pending", "--answered").output


def test_show_earlier_try(server: ScriptedServer) -> None:
    """--try reads the history route."""
    server.script("GET", f"{ANSWER}/tries/1", httpx.Response(200, json=detail(received=True)))
    output = run("show", "expenses/run-1/review", "--try", "1").output
    assert "answered: Approve" in output
    assert "by:       Ada" in output


def test_try_and_digest_pin_the_question(server: ScriptedServer) -> None:
    """A changed question exits with 5."""
    known = {**detail(), "handoff": {"digest": "abc", "warnings": ["nobody is called ada"]}}
    path = "/handoff/v1/dags/expenses/runs/run-1/requests/review"
    server.script("GET", path, httpx.Response(200, json=known))
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    shown = run("show", "expenses/run-1/review").output
    assert "digest:   abc" in shown
    assert "warning:  nobody is called ada" in shown
    pinned = ["answer", "expenses/run-1/review", "Approve"]
    assert run(*pinned, "--try", "2").exit_code == 5
    assert run(*pinned, "--digest", "abd").exit_code == 5
    assert not server.bodies
    assert run(*pinned, "--try", "1", "--digest", "abc").exit_code == 0
    unchecked = {**detail(assigned=("ada",)), "handoff": {"digest": "abc", "assigned_checked": False}}
    server.script("GET", path, httpx.Response(200, json=unchecked))
    assert "not verified" in run("show", "expenses/run-1/review").output
    listed = httpx.Response(200, json={"hitl_details": [known], "total_entries": 1})
    server.script("GET", "/handoff/v1/requests", listed)
    assert "nobody is called ada" in run("pending").stderr
    entry = json.loads(run("pending", "--json").stdout)[0]
    assert (entry["digest"], entry["warnings"]) == ("abc", ["nobody is called ada"])


def test_a_number_in_a_text_field_stays_text(server: ScriptedServer) -> None:
    """The form's schema decides how a value is read: a number in a text field is the text."""
    texts = {"code": "12345", "zip": "007", "flag": "true", "none": "null", "exp": "1e5", "day": "2026-03-01"}
    form = {name: {"value": "", "schema": {"type": ["null", "string"]}} for name in texts}
    form["n"] = {"value": 1, "schema": {"type": "integer"}}
    known = {**detail(), "params": form}
    server.script("GET", ANSWER, httpx.Response(200, json=known))
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    sets = [part for name, text in {**texts, "n": "5"}.items() for part in ("--set", f"{name}={text}")]
    assert run("answer", "expenses/run-1/review", "Approve", *sets).exit_code == 0
    assert server.bodies[-1]["params_input"] == {**texts, "n": 5}
    assert run("approve", "expenses/run-1/review", *sets).exit_code == 0
    assert server.bodies[-1]["params_input"] == {**texts, "n": 5}
    listed = {**known, "handoff": {"approval_key": "manager"}}
    page = httpx.Response(200, json={"hitl_details": [listed], "total_entries": 1})
    server.script("GET", "/handoff/v1/requests", page)
    server.script("POST", "/handoff/v1/runs/run-1/approve/manager", httpx.Response(200, json={}))
    assert run("approve", "run-1", "manager", *sets).exit_code == 0
    assert server.bodies[-1]["data"] == {**texts, "n": 5}


def test_every_command_accepts_the_printed_reference(server: ScriptedServer) -> None:
    """Every command accepts the references that ``pending`` prints, as well as RUN KEY."""
    known = {**detail(), "handoff": {"approval_key": "manager", "digest": "abc"}}
    page = httpx.Response(200, json={"hitl_details": [known], "total_entries": 1})
    server.script("GET", "/handoff/v1/requests", page)
    server.script(
        "GET", "/handoff/v1/dags/expenses/runs/run-1/requests/review", httpx.Response(200, json=known)
    )
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    decided = "/handoff/v1/dags/expenses/runs/run-1/approve/manager"
    server.script("POST", decided, httpx.Response(200, json={}))
    entries = [
        {"dag_id": "expenses", "run_id": "run-1", "task_id": "review", "map_index": n} for n in (-1, 3)
    ]
    server.script("GET", "/handoff/v1/audit", httpx.Response(200, json={"entries": entries}))
    name = run("pending").output.splitlines()[1].split()[0]
    assert name == "expenses/run-1/review"
    assert run("show", name).exit_code == 0
    assert run("answer", name, "Approve").exit_code == 0
    for command, approved in (("approve", True), ("reject", False)):
        result = run(command, name, "--comment", "yes", "--digest", "abc")
        assert result.exit_code == 0, result.output
        assert result.output.lower().startswith(command)
        assert name in result.output
        assert server.bodies[-1] == {"approved": approved, "data": {}, "comment": "yes", "digest": "abc"}
    assert len(json.loads(run("audit", name, "--json").output)) == 2
    assert dict(server.calls[-1].url.params).items() >= {"dag_id": "expenses", "task_id": "review"}.items()
    (mapped,) = json.loads(run("audit", f"{name}/3", "--json").output)
    assert mapped["map_index"] == 3


def test_an_iteration_of_a_loop_is_part_of_the_name(server: ScriptedServer) -> None:
    """References include an iteration only inside loops."""
    (plain,) = json.loads(run("pending", "--json").output)
    assert "iteration" not in plain
    looped = detail()
    region = {"region_id": "01a2", "region_index": 2}
    looped["task_instance"] |= {**region, "loop_iteration": {"loop_id": "revise", "iteration": 2}}
    known = {**looped, "handoff": {"approval_key": "manager", "digest": "abc"}}
    server.details = [looped]
    (entry,) = json.loads(run("pending", "--json").output)
    name = entry["request"]
    assert (name, entry["iteration"]) == ("expenses/run-1/review/iteration=2", 2)
    assert entry["url"].endswith("/required_actions?region_id=01a2&region_index=2")
    shown = "/handoff/v1/dags/expenses/runs/run-1/requests/review"
    server.script("GET", shown, httpx.Response(200, json=known))
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    server.script(
        "POST", "/handoff/v1/dags/expenses/runs/run-1/approve/manager", httpx.Response(200, json={})
    )
    server.script("GET", "/handoff/v1/audit", httpx.Response(200, json={"entries": []}))
    for command in (["show", name], ["answer", name, "Approve"], ["approve", name], ["audit", name]):
        before = len(server.calls)
        result = run(*command)
        assert result.exit_code == 0, result.output
        for call in server.calls[before:]:
            named = {"region_id": "01a2"} if call.method == "PATCH" else {"iteration": "2"}
            assert dict(call.url.params).items() >= named.items(), call.url


@pytest.mark.parametrize(
    ("arguments", "reported"),
    [
        (["show", "expenses/run-1/review/iteration=0"], "iteration"),
        (["approve", "run-1"], "dag/run/task"),
        (["approve", "expenses/run-1/review", "--map-index", "1"], "--map-index"),
        (["audit", "expenses/run-1/review", "--dag-id", "expenses"], "--dag-id"),
    ],
)
def test_incomplete_reference_is_a_usage_error(
    server: ScriptedServer, arguments: list[str], reported: str
) -> None:
    """Nothing is guessed."""
    result = run(*arguments)
    assert result.exit_code == 2
    assert reported in result.stderr


def test_approve_requires_an_approval_request(server: ScriptedServer) -> None:
    """The message names the command that answers it."""
    server.script("GET", ANSWER, httpx.Response(200, json=detail(options=("a", "b"))))
    result = run("approve", "expenses/run-1/review")
    assert result.exit_code == 2
    assert "handoff answer expenses/run-1/review" in result.stderr


def test_run_id_with_slash_round_trips(server: ScriptedServer) -> None:
    """A deployment may allow it."""
    server.details = [detail(run_id="day/1%")]
    (entry,) = json.loads(run("pending", "--json").output)
    assert entry["request"] == "expenses/day%2F1%25/review"
    server.script("GET", ANSWER, httpx.Response(200, json=detail()))
    run("show", entry["request"])
    assert server.calls[-1].url.raw_path.decode().split("?")[0] == (
        "/api/v2/dags/expenses/dagRuns/day%2F1%25/taskInstances/review/-1/hitlDetails"
    )


def test_requests_that_the_user_may_answer_are_identified(server: ScriptedServer) -> None:
    """The server decides which requests are mine. Without the plugin, the token identifies the user."""
    listed = [{**detail(name), "mine": mine} for name, mine in (("a", True), ("b", False))]
    page = httpx.Response(200, json={"hitl_details": listed, "total_entries": 2})
    server.script("GET", "/handoff/v1/requests", page)
    assert [entry["task_id"] for entry in json.loads(run("pending", "--mine", "--json").output)] == ["a"]
    del server.scripted["GET", "/handoff/v1/requests"]
    assert run("pending", "--mine").exit_code == 2, "this token names nobody"
    server.details = [detail("c", assigned=("ada",)), detail("d", assigned=("ben",)), detail("e")]
    named = json.loads(run("pending", "--user", "ada", "--json").output)
    assert [entry["task_id"] for entry in named] == ["c", "e"]


def test_hidden_audit_entries_are_pointed_out(server: ScriptedServer) -> None:
    """The note about hidden entries is printed outside the table."""
    withheld = {"entries": [], "withheld": "Of expenses only your own answers are listed."}
    server.script("GET", "/handoff/v1/audit", httpx.Response(200, json=withheld))
    result = run("audit", "--json")
    assert json.loads(result.stdout) == []
    assert "only your own answers" in result.stderr


def test_pending_prints_the_first_page_before_it_loads_the_rest(server: ScriptedServer) -> None:
    """No request appears twice."""
    first = {"hitl_details": [detail("oldest")], "next_cursor": "more"}
    server.script("GET", "/handoff/v1/inbox", httpx.Response(200, json=first))
    everything = httpx.Response(200, json={"hitl_details": [detail("newest"), detail("oldest")]})
    server.script("GET", "/handoff/v1/pending", httpx.Response(503), everything)
    assert re.findall("oldest|newest|subject", run("pending").stdout) == ["subject", "oldest"]
    assert re.findall("oldest|newest|subject", run("pending").stdout) == ["subject", "oldest", "newest"]


def test_time_formats(server: ScriptedServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lists use relative times, ``show`` local time, and JSON UTC."""
    asked = datetime.now(UTC) - timedelta(minutes=3, seconds=5)
    text = asked.isoformat().replace("+00:00", "Z")
    server.details = [detail(created_at=text)]
    server.script("GET", ANSWER, httpx.Response(200, json=detail(created_at=text)))
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    time.tzset()
    try:
        assert "3 minutes ago" in run("pending").output
        shown = run("show", "expenses/run-1/review").output
        assert f"{asked + timedelta(hours=9):%Y-%m-%d %H:%M:%S} JST (3 minutes ago)" in shown
    finally:
        monkeypatch.delenv("TZ")
        time.tzset()
    assert json.loads(run("pending", "--json").output)[0]["created_at"] == text


def test_vote_does_not_reset_request_age(server: ScriptedServer) -> None:
    """The age is based on the first round, although the row is rewritten."""
    first, again = (
        (datetime.now(UTC) - timedelta(minutes=m)).isoformat().replace("+00:00", "Z") for m in (90, 1)
    )
    voted = {**detail(created_at=again), "handoff": {"asked_at": first, "digest": "d"}}
    server.details = [voted]
    server.script("GET", ANSWER, httpx.Response(200, json=voted))
    assert "90 minutes ago" in run("pending").output
    assert "(90 minutes ago)" in run("show", "expenses/run-1/review").output
    entry = json.loads(run("pending", "--json").output)[0]
    assert (entry["asked_at"], entry["created_at"]) == (first, again)


def test_answer_reads_values_as_json_or_text(server: ScriptedServer) -> None:
    """Numbers are numbers, quoted ones are text, anything else is text."""
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    fields = ["n=5", 'quoted="5"', "words=five of them", "flag=true", "empty="]
    sets = [part for field in fields for part in ("--set", field)]
    result = run("answer", "expenses/run-1/review", "Approve", *sets, "--comment", "ok")
    confirmation, advice = result.output.splitlines()
    assert confirmation == "Answered expenses/run-1/review: Approve"
    assert "has yet to validate" in advice
    assert advice.endswith("handoff show expenses/run-1/review")
    assert server.bodies[0]["params_input"] == {
        "n": 5,
        "quoted": "5",
        "words": "five of them",
        "flag": True,
        "empty": "",
        "comment": "ok",
    }


@pytest.mark.parametrize("bad", ["novalue", "=5"])
def test_a_malformed_field_is_exit_two(server: ScriptedServer, bad: str) -> None:
    """Nothing is sent for a field that is not key=value."""
    result = run("answer", "expenses/run-1/review", "Approve", "--set", bad)
    assert result.exit_code == 2
    assert "--set key=value" in result.stderr
    assert not server.calls


@pytest.mark.parametrize(
    ("status", "code"), [(400, 1), (401, 3), (403, 3), (404, 4), (409, 5), (422, 1), (500, 7)]
)
def test_exit_codes(server: ScriptedServer, status: int, code: int) -> None:
    """Each kind of error has its own code and one line on stderr."""
    server.script("PATCH", ANSWER, httpx.Response(status, json={"detail": "because"}))
    result = run("answer", "expenses/run-1/review", "Approve")
    assert result.exit_code == code
    assert len(result.stderr.splitlines()) == 1


@pytest.mark.parametrize(("command", "approved"), [("approve", True), ("reject", False)])
def test_approve_by_key(server: ScriptedServer, command: str, approved: bool) -> None:
    """The approve route gets the decision, the data and the comment."""
    path = "/handoff/v1/dags/expenses/runs/run-1/approve/manager"
    server.script("POST", path, httpx.Response(200, json={"chosen_options": []}))
    options = ["--dag-id", "expenses", "--map-index", "2", "--set", "amount=7", "--comment", "so be it"]
    assert run(command, "run-1", "manager", *options).exit_code == 0
    assert server.bodies == [{"approved": approved, "data": {"amount": 7}, "comment": "so be it"}]
    assert server.calls[-1].url.params["map_index"] == "2"


ENTRY = {
    "when": "2026-01-01T00:00:00Z",
    "who": "ada",
    "dag_id": "expenses",
    "run_id": "run-1",
    "task_id": "review",
    "map_index": -1,
    "try_number": 1,
    "approval_key": "review",
    "chosen_options": ["Approve"],
    "params_input": {"amount": 7},
    "comment": "=HYPERLINK(1)",
    "channel": "approve",
    "digest": "abc",
}


def test_audit_pages_are_followed_and_printed(server: ScriptedServer) -> None:
    """The output has all pages, and --since is forwarded."""
    first = httpx.Response(200, json={"entries": [ENTRY], "next_cursor": "5-1"})
    last = httpx.Response(200, json={"entries": [{**ENTRY, "who": "grace"}], "next_offset": None})
    server.script("GET", "/handoff/v1/audit", first, last)
    entries = json.loads(run("audit", "--since", "2026-01-01T00:00:00Z", "--json").output)
    assert [entry["who"] for entry in entries] == ["ada", "grace"]
    assert [call.url.params.get("cursor") for call in server.calls] == [None, "5-1"]
    assert server.calls[0].url.params["since"] == "2026-01-01T00:00:00+00:00"


def test_audit_as_csv_runs_no_formula(server: ScriptedServer) -> None:
    """A comment that a spreadsheet would evaluate is text; every column is there."""
    server.script(
        "GET", "/handoff/v1/audit", httpx.Response(200, json={"entries": [ENTRY], "next_offset": None})
    )
    (row,) = csv.DictReader(io.StringIO(run("audit", "--answers-only", "--format", "csv").output))
    assert row["comment"] == "'=HYPERLINK(1)"
    assert row["map_index"] == "-1"
    assert row["params_input"] == '{"amount": 7}'
    assert tuple(row) == audit.COLUMNS


def test_csv_is_text_in_a_spreadsheet_that_splits_at_semicolons(server: ScriptedServer) -> None:
    """Without --bom, the first column keeps its name for scripts."""
    entry = {**ENTRY, "who": "Jürgen", "comment": 'ok;=1+1;"@A1\n-2+3'}
    page = {"entries": [entry], "next_offset": None}
    server.script("GET", "/handoff/v1/audit", *(httpx.Response(200, json=page) for _ in range(2)))
    data = run("audit", "--format", "csv", "--bom").stdout_bytes
    assert data == b"\xef\xbb\xbf" + run("audit", "--format", "csv").stdout_bytes
    cells = [cell for row in csv.reader(io.StringIO(data.decode()), delimiter=";") for cell in row]
    assert "Jürgen" in cells[1]
    assert [cell for cell in cells if cell.startswith(("=", "@", "-"))] == []


def test_full_audit_in_every_format(server: ScriptedServer) -> None:
    """The CSV begins with the usual columns, and the workbook notes what is withheld."""
    entry = {
        **ENTRY,
        "run_id": "0018",
        "values": {"supplier": "Müller"},
        "counted": False,
        "outcome": "approved",
    }
    page = {"entries": [entry], "next_cursor": None, "full": True, "withheld": "Only yours."}
    server.script("GET", "/handoff/v1/audit", *(httpx.Response(200, json=page) for _ in range(3)))
    (row,) = csv.DictReader(io.StringIO(run("audit", "--format", "csv").stdout))
    assert (tuple(row)[: len(audit.COLUMNS)], row["values"]) == (audit.COLUMNS, '{"supplier": "Müller"}')
    assert re.search(r"REST API .* no +approved", run("audit", "--full").stdout)
    sheets = read_sheets(io.BytesIO(run("audit", "--format", "xlsx", "--search", "Müller").stdout_bytes))
    cells = dict(zip(*sheets["Decisions"], strict=False))
    assert (cells["Run"], cells["Comment"], cells["Counted"]) == ("0018", "=HYPERLINK(1)", "no")
    about = dict(sheets["About"])
    assert (about["Search"], about["Decisions: rows"]) == ("Müller", 1)
    assert about["Incomplete"] == "Only yours."
    assert {call.url.params["full"] for call in server.calls} == {"true"}


def test_audit_reports_missing_plugin(server: ScriptedServer) -> None:
    """The error names the package to install."""
    result = run("audit")
    assert result.exit_code == 4
    assert "/handoff" in result.stderr


@pytest.mark.parametrize(
    ("command", "method", "path", "status"),
    [
        (("audit",), "GET", "/handoff/v1/audit", 200),
        (("approve", "run-1", "review"), "POST", "/handoff/v1/runs/run-1/approve/review", 405),
    ],
)
def test_missing_plugin_is_detected(
    server: ScriptedServer, command: tuple[str, ...], method: str, path: str, status: int
) -> None:
    """Airflow serves its UI at unknown paths, for GET only."""
    server.script(method, path, httpx.Response(status, text="<!doctype html>"))
    result = run(*command)
    assert result.exit_code == 4
    assert "/handoff" in result.stderr


def test_non_airflow_server_error(server: ScriptedServer) -> None:
    """An HTML page is not parsed as a list."""
    server.script("GET", "/api/v2/dags/~/dagRuns/~/hitlDetails", httpx.Response(200, text="<html>"))
    result = run("pending")
    assert result.exit_code == 7
    assert "URL" in result.stderr


@pytest.mark.parametrize(
    ("path", "command"),
    [
        ("/api/v2/dags/~/dagRuns/~/hitlDetails", ("pending",)),
        (ANSWER, ("show", "expenses/run-1/review")),
        ("/handoff/v1/audit", ("audit",)),
    ],
)
def test_unexpected_json_error(server: ScriptedServer, path: str, command: tuple[str, ...]) -> None:
    """The response could come from another service or a future Airflow."""
    server.script("GET", path, httpx.Response(200, json={"hello": "world"}))
    result = run(*command)
    assert result.exit_code == 7
    assert "URL" in result.stderr


def test_url_without_scheme_error(server: ScriptedServer) -> None:
    """The error shows the correct format."""
    result = run("pending", "--url", "localhost:8080")
    assert result.exit_code == 2
    assert "http://" in result.stderr


@pytest.mark.parametrize(
    "extra",
    [("--set", "n=1e999"), ("--set", 'n="\\ud800"'), ("--token", "t\u00f6ken"), ("--comment", "\udcff")],
)
def test_unserializable_input_error(server: ScriptedServer, extra: tuple[str, str]) -> None:
    """Infinity, lone surrogates and invalid tokens cause no traceback."""
    result = run("answer", "expenses/run-1/review", "Approve", *extra)
    assert result.exit_code == 2, result.output
    assert result.stderr.startswith("Error: ")
    assert not server.bodies


def test_nan_and_infinity_are_strings(server: ScriptedServer) -> None:
    """JSON has no such numbers."""
    server.script("PATCH", ANSWER, httpx.Response(200, json={}))
    run("answer", "expenses/run-1/review", "Approve", "--set", "a=NaN", "--set", "b=-Infinity")
    assert server.bodies[0]["params_input"] == {"a": "NaN", "b": "-Infinity"}


@pytest.mark.parametrize("command", [("pending",), ("show", "expenses/run-1/review")])
def test_subject_is_sanitized(server: ScriptedServer, command: tuple[str, ...]) -> None:
    """Escape sequences are not printed, and a request stays on its line in a list."""
    hostile = {**detail(), "subject": "Pay\x1b[2J\rApproved\nnothing to do", "body": "\x1b]0;x\x07"}
    server.details = [hostile]
    server.script("GET", ANSWER, httpx.Response(200, json=hostile))
    output = run(*command).output
    assert not {"\x1b", "\r", "\x07"} & set(output)
    if command == ("pending",):
        assert len(output.splitlines()) == 2


def test_login_saves_token(server: ScriptedServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Credentials are not printed."""
    server.script("POST", "/auth/token", httpx.Response(201, json={"access_token": "fresh"}))
    result = run(
        "login", "--url", "http://airflow.test", "--username", "ada", "--password-stdin", stdin="hush\n"
    )
    assert result.exit_code == 0, result.output
    assert "hush" not in result.output
    assert "fresh" not in result.output
    monkeypatch.delenv("HANDOFF_TOKEN")
    run("pending")
    assert server.calls[-1].headers["authorization"] == "Bearer fresh"


def test_failed_login_message(server: ScriptedServer) -> None:
    """It does not suggest logging in."""
    server.script("POST", "/auth/token", httpx.Response(401, json={"detail": "Invalid credentials"}))
    login = ("login", "--username", "ada")
    error = run(*login, "--password-stdin", stdin="hush\n").stderr
    assert "Invalid credentials" in error
    assert "handoff login" not in error
    alone = run(*login, stdin="")
    assert (alone.exit_code, "standard input" in alone.stderr) == (2, True)


def test_login_reuses_profile_url(server: ScriptedServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """The new token replaces the expired one."""
    server.script("POST", "/prod/auth/token", httpx.Response(201, json={"access_token": "fresh"}))
    monkeypatch.delenv("HANDOFF_URL")
    monkeypatch.setenv("HANDOFF_PROFILE", "prod")
    who = ("--username", "ada", "--password-stdin")
    unknown = run("login", *who, stdin="hush\n")
    assert unknown.exit_code == 2
    assert "'prod'" in unknown.stderr
    assert "--url" in unknown.stderr
    for more in (("--url", "http://airflow.test/prod"), (), ("--profile", "prod")):
        reported = run("login", *who, "--json", *more, stdin="hush\n")
        assert reported.exit_code == 0, reported.output
        assert json.loads(reported.stdout)["url"] == "http://airflow.test/prod"
        assert json.loads(reported.stdout)["profile"] == "prod"


@pytest.mark.parametrize(
    "arguments", [("show", "gate/r1/\udcff"), ("answer", "d/r/t", "OK", "--set", "n=" + "[" * 100_000)]
)
def test_malformed_argument_errors(server: ScriptedServer, arguments: tuple[str, ...]) -> None:
    """Covers invalid UTF-8 and deeply nested values."""
    result = run(*arguments)
    assert result.exit_code == 2
    assert result.stderr.startswith("Error: ")


def test_callback_with_login(server: ScriptedServer, tmp_path: Path) -> None:
    """The file's JSON is the payload; the client's method posts the same."""
    path = "/handoff/v1/dags/release/runs/manual__1/callbacks/payment"
    server.script("POST", path, httpx.Response(200, json={"status": "success", "dag_id": "release"}))
    data = tmp_path / "result.json"
    data.write_text('{"id": 7}')
    done = run("callback", "manual__1", "payment", "--data", str(data), "--dag-id", "release")
    assert done.exit_code == 0, done.output
    assert "release/manual__1/payment" in done.output
    with HandoffClient("http://airflow.test", "token", transport=httpx.MockTransport(server)) as client:
        client.call_back("manual__1", "payment", payload={"id": 7}, dag_id="release")
    assert server.bodies == [{"status": "success", "payload": {"id": 7}}] * 2
    assert {call.headers["authorization"] for call in server.calls} == {"Bearer token"}
    data.write_text("{7}")
    refused = run("callback", "manual__1", "payment", "--data", str(data))
    assert (refused.exit_code, "--data" in refused.output) == (2, True)


@pytest.mark.parametrize(
    ("variable", "value", "reported"),
    [
        ("ALL_PROXY", "socks5://127.0.0.1:1", "pip install 'httpx[socks]'"),
        ("ALL_PROXY", "wrong://127.0.0.1:1", "HTTPS_PROXY"),
        ("HTTPS_PROXY", "127.0.0.1:x", "HTTPS_PROXY"),
        ("SSL_CERT_FILE", "/nowhere", "SSL_CERT_FILE"),
    ],
)
def test_an_invalid_proxy_is_a_connection_error(
    monkeypatch: pytest.MonkeyPatch, variable: str, value: str, reported: str
) -> None:
    """An invalid proxy setting is reported as a connection error."""
    monkeypatch.setitem(sys.modules, "socksio", None)
    monkeypatch.setenv(variable, value)
    result = run("pending", "--url", "http://127.0.0.1:1", "--token", "t")
    assert result.exit_code == 7
    assert reported in result.stderr
    assert result.stderr.count("\n") == 1
