"""Both clients' operations, against a mock server."""

from __future__ import annotations

import asyncio
import ssl
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from tests.unit.client.scripted_server import ScriptedServer, detail

from airflow_handoff.client import calls
from airflow_handoff.client.client import AsyncHandoffClient, HandoffClient
from airflow_handoff.client.errors import (
    AnswerRejected,
    InvalidUse,
    NotAllowed,
    NotAuthenticated,
    NotOpen,
    NotSettled,
    RequestNotFound,
    RunFailed,
    RunInterrupted,
    ServerUnreachable,
    WaitTimedOut,
)

ANSWER = "/api/v2/dags/expenses/dagRuns/run-1/taskInstances/review/-1/hitlDetails"


@pytest.fixture
def server() -> ScriptedServer:
    """Return a server with one open request."""
    return ScriptedServer(detail())


@pytest.fixture
def client(server: ScriptedServer) -> HandoffClient:
    """Return a client of the scripted server."""
    return HandoffClient("http://airflow.test/prod", "token", transport=httpx.MockTransport(server))


def test_pages_beyond_one_hundred_are_followed(server: ScriptedServer, client: HandoffClient) -> None:
    """All of 250 requests are listed, in three calls."""
    server.details = [detail(map_index=index) for index in range(250)]
    assert [request.ref.map_index for request in client.pending()] == list(range(250))
    assert len([call for call in server.calls if call.url.path.endswith("hitlDetails")]) == 3


def test_paging_skips_nothing_when_rows_disappear(server: ScriptedServer, client: HandoffClient) -> None:
    """The offset is adjusted for requests answered between pages."""
    server.details = [detail(map_index=index) for index in range(250)]
    taken = iter((0, 1, 2))

    def answered_elsewhere() -> None:
        for index in [i for i, _ in zip(taken, range(1), strict=False)]:
            server.details[index]["response_received"] = True

    server.after_page = answered_elsewhere
    assert {request.ref.map_index for request in client.pending()} >= set(range(3, 250))


def test_pending_excludes_finished_tasks(server: ScriptedServer, client: HandoffClient) -> None:
    """Answering them would return 409."""
    server.details = [
        detail("a", state="failed"),
        detail("b", state="deferred"),
        detail("c", state="running"),
    ]
    assert [request.ref.task_id for request in client.pending()] == ["b"]


def test_mine_matches_id_name_or_unassigned(server: ScriptedServer, client: HandoffClient) -> None:
    """Requests assigned to others are excluded."""
    server.details = [detail("a", assigned=("ada",)), detail("b", assigned=("grace",)), detail("c")]
    assert [r.ref.task_id for r in client.pending(user="ada")] == ["a", "c"]
    assert [r.ref.task_id for r in client.pending(user="Grace")] == ["b", "c"]


def test_an_answer_carries_options_fields_and_comment(server: ScriptedServer, client: HandoffClient) -> None:
    """The comment is sent as a form field."""
    server.script("PATCH", f"/prod{ANSWER}", httpx.Response(200, json={"chosen_options": ["Approve"]}))
    client.answer("expenses/run-1/review", "Approve", {"amount": 7}, "fine")
    assert server.bodies == [
        {"chosen_options": ["Approve"], "params_input": {"amount": 7, "comment": "fine"}}
    ]
    assert server.calls[0].headers["authorization"] == "Bearer token"


HANDOFF = "/prod/handoff/v1/dags/expenses/runs/run-1/requests/review"


def test_answer_identifies_its_question(server: ScriptedServer, client: HandoffClient) -> None:
    """A header has the attempt and, with the plugin, the digest."""
    known = {**detail(), "handoff": {"digest": "abc", "warnings": ["nobody is called ada"]}}
    server.script("GET", HANDOFF, httpx.Response(200, json=known))
    server.script("PATCH", f"/prod{ANSWER}", httpx.Response(200, json={}))
    client.answer("expenses/run-1/review", "Approve", try_number=1, digest="abc")
    assert server.calls[-1].headers["handoff-seen"] == "review--1:abc"
    assert client.show("expenses/run-1/review").warnings == ("nobody is called ada",)
    server.script("GET", HANDOFF, httpx.Response(200, text="<html>"))
    server.script("GET", f"/prod{ANSWER}", httpx.Response(200, json=detail()))
    client.answer("expenses/run-1/review", "Approve")
    assert server.calls[-1].headers["handoff-seen"] == "review--1:"


@pytest.mark.parametrize(
    "pin", [{"try_number": 2}, {"digest": "other"}, {"try_number": 1, "digest": "other"}]
)
def test_changed_question_is_not_answered(
    server: ScriptedServer, client: HandoffClient, pin: dict[str, Any]
) -> None:
    """The error points to the current question."""
    server.script("GET", HANDOFF, httpx.Response(200, json={**detail(), "handoff": {"digest": "abc"}}))
    with pytest.raises(NotOpen, match="handoff show expenses/run-1/review"):
        client.answer("expenses/run-1/review", "Approve", **pin)
    assert not server.bodies


def test_redirect_and_rate_limit_errors(server: ScriptedServer, client: HandoffClient) -> None:
    """Neither is reported as an invalid answer."""
    moved = httpx.Response(302, headers={"location": "https://sso.test/login"})
    server.script("PATCH", f"/prod{ANSWER}", moved)
    with pytest.raises(ServerUnreachable, match=r"sso\.test/login"):
        client.answer("expenses/run-1/review", "Approve")
    busy = httpx.Response(429, json={}, headers={"retry-after": "0"})
    server.script("PATCH", f"/prod{ANSWER}", busy, httpx.Response(200, json={"ok": True}))
    assert client.answer("expenses/run-1/review", "Approve") == {"ok": True}


def test_timeout_warns_that_answer_may_be_accepted() -> None:
    """The server can still write a delayed answer."""

    def hold(request: httpx.Request) -> httpx.Response:
        if request.method == "PATCH":
            raise httpx.ReadTimeout("timed out")
        return httpx.Response(200, json=detail())

    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(hold))
    with client, pytest.raises(ServerUnreachable, match="handoff show"):
        client.answer("expenses/run-1/review", "Approve")


def test_ids_are_percent_encoded(server: ScriptedServer, client: HandoffClient) -> None:
    """A run id with a plus and colons, and a grouped task id, reach the server as they are."""
    with pytest.raises(RequestNotFound):
        client.show("d/manual__2026-01-01T00:00:00+00:00/g.t/3")
    assert server.calls[-1].url.raw_path == (
        b"/prod/api/v2/dags/d/dagRuns/manual__2026-01-01T00%3A00%3A00%2B00%3A00/taskInstances/g.t/3/hitlDetails"
    )


@pytest.mark.parametrize(
    ("status", "body", "error", "says"),
    [
        (400, {"detail": "not offered"}, AnswerRejected, "not offered"),
        (400, {"detail": {"reasons": ["a", "b"]}}, AnswerRejected, "a; b"),
        (422, {"detail": [{"loc": ["body", "x"], "msg": "missing"}]}, AnswerRejected, "body.x: missing"),
        (401, {"detail": "Not authenticated"}, NotAuthenticated, "handoff login"),
        (403, {"detail": "not a respondent"}, NotAllowed, "not a respondent"),
        (409, {"detail": "answered"}, NotOpen, "answered"),
        (500, "<html>", ServerUnreachable, "HTTP 500"),
    ],
)
def test_status_codes_map_to_exceptions(
    server: ScriptedServer, client: HandoffClient, status: int, body: Any, error: type[Exception], says: str
) -> None:
    """The message includes the server's detail in any format."""
    response = httpx.Response(status, **({"json": body} if not isinstance(body, str) else {"text": body}))
    server.script("PATCH", f"/prod{ANSWER}", response)
    with pytest.raises(error, match=says):
        client.answer("expenses/run-1/review", "Approve")


def test_early_answer_is_retried(server: ScriptedServer, client: HandoffClient) -> None:
    """The client honors 425 with Retry-After."""
    early = httpx.Response(425, json={"detail": "still runs"}, headers={"retry-after": "0"})
    server.script("PATCH", f"/prod{ANSWER}", early, early, httpx.Response(200, json={"ok": True}))
    assert client.answer("expenses/run-1/review", "Approve") == {"ok": True}
    assert len(server.bodies) == 3


def test_retry_is_bound_to_the_question_that_was_pending() -> None:
    """Otherwise it would approve a correction that the user has not seen."""
    operation = calls.decide_by_key("run-1", "review", True)
    operation.send(None)
    assert operation.send(
        calls.HttpResponse(425, {"digest": "before", "try_number": 1}, retry_after=0)
    ).reason
    assert operation.send(None).json == {"approved": True, "data": {}, "digest": "before", "try_number": 1}


def test_early_answer_retries_are_limited() -> None:
    """The last server error is raised."""
    now = [0.0]
    operation = calls.decide_by_key("run-1", "review", True, retry_timeout=10, clock=lambda: now[0])
    early = calls.HttpResponse(425, {"detail": "still runs"}, retry_after=4)
    steps: list[object] = []

    def drive() -> None:
        step = operation.send(None)
        while True:
            steps.append(step)
            pause = isinstance(step, calls.Pause)
            now[0] += step.seconds if isinstance(step, calls.Pause) else 0
            step = operation.send(None if pause else early)

    with pytest.raises(NotSettled, match="still runs"):
        drive()
    assert steps.count(calls.Pause(4)) == 2


def test_wait_stops_at_pending_request(server: ScriptedServer, client: HandoffClient) -> None:
    """RunInterrupted carries the run and the key, so that the caller can approve and wait again."""
    path = "/prod/handoff/v1/dags/expenses/runs/run-1"
    gate = {"approval_key": "manager", "kind": "approval"}
    server.script(
        "GET",
        path,
        httpx.Response(200, json={"status": "Running"}),
        httpx.Response(200, json={"status": "Interrupted", "interrupts": [gate]}),
        httpx.Response(200, json={"status": "Completed", "result": {"post": 1}}),
    )
    with pytest.raises(RunInterrupted) as caught:
        client.wait("run-1", "expenses", every=0)
    assert (caught.value.run_id, caught.value.approval_key) == ("run-1", "manager")
    assert client.wait("run-1", "expenses")["result"] == {"post": 1}


def test_wait_reports_run_failure(server: ScriptedServer, client: HandoffClient) -> None:
    """The decision's code is an attribute."""
    body = {"status": "Failed", "error": {"code": "HumanRejected"}}
    server.script("GET", "/prod/handoff/v1/runs/run-1", httpx.Response(200, json=body))
    with pytest.raises(RunFailed) as caught:
        client.wait("run-1")
    assert caught.value.code == "HumanRejected"


def test_waiting_ends_after_its_timeout(server: ScriptedServer, client: HandoffClient) -> None:
    """The error says that the run is unfinished."""
    server.script("GET", "/prod/handoff/v1/runs/run-1", httpx.Response(200, json={"status": "Running"}))
    with pytest.raises(WaitTimedOut, match="still Running"):
        client.wait("run-1", timeout=0, every=0.01)


@pytest.mark.parametrize("status", [429, 502, 503])
def test_client_waits_through_a_restart(server: ScriptedServer, client: HandoffClient, status: int) -> None:
    """The client retries until its own timeout."""
    path = "/prod/handoff/v1/runs/run-1"
    away = httpx.Response(status, headers={"Retry-After": "7"})
    done = httpx.Response(200, json={"status": "Completed"})
    now, pauses = 0.0, list[float]()

    def drive(timeout: float | None) -> Any:
        nonlocal now
        operation, reply = calls.wait_for_run("run-1", timeout=timeout, clock=lambda: now), None
        try:
            while True:
                step = operation.send(reply)
                reply = None
                if isinstance(step, calls.Pause):
                    pauses.append(step.seconds)
                    now += step.seconds
                else:
                    reply = client._perform_step(step)
        except StopIteration as end:
            return end.value

    server.script("GET", path, away, done)
    assert drive(timeout=10) == {"status": "Completed"}
    assert pauses == [7]
    server.script("GET", path, away)
    with pytest.raises((NotSettled, ServerUnreachable)):
        drive(timeout=20)
    assert pauses == [7, 7, 7]


def test_client_waits_only_for_a_server_that_has_replied() -> None:
    """A server that never responded may have the wrong URL."""
    looks = iter([None, "Running", None, "Completed"])

    def look(request: httpx.Request) -> httpx.Response:
        if status := next(looks):
            return httpx.Response(200, json={"status": status})
        raise httpx.ConnectError("refused", request=request)

    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(look))
    with pytest.raises(ServerUnreachable):
        client.wait("run-1", every=0.01)
    assert client.wait("run-1", every=0.01) == {"status": "Completed"}


def certificate(folder: Path) -> Path:
    """Write a certificate of this machine's address with its key, signed by nobody else."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "127.0.0.1")])
    now = datetime.now(UTC)
    made = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    own = serialization.Encoding.PEM
    secret = key.private_bytes(own, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path = folder / "own.pem"
    path.write_bytes(secret + made.public_bytes(own))
    return path


def test_a_certificate_error_names_the_ca_variable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error names the CA variable, and setting it works."""
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    own = certificate(tmp_path)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            """Say that the run is over."""
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"status": "Completed"}')

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(own)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"https://127.0.0.1:{server.server_address[1]}"
        with pytest.raises(ServerUnreachable, match="SSL_CERT_FILE"):
            HandoffClient(url, "t").status("run-1")
        monkeypatch.setenv("SSL_CERT_FILE", str(own))
        assert HandoffClient(url, "t").status("run-1") == {"status": "Completed"}
        server.shutdown()


def test_connection_error_message() -> None:
    """It names the server."""

    def refuse(request: httpx.Request) -> httpx.Response:
        raise httpx.ConnectError("refused", request=request)

    client = HandoffClient("http://airflow.test", "t", transport=httpx.MockTransport(refuse))
    with pytest.raises(ServerUnreachable, match=r"http://airflow\.test.*refused"):
        client.pending()


def test_the_asynchronous_client_does_the_same(server: ScriptedServer) -> None:
    """Both clients drive the same operations."""
    server.script("POST", "/api/v2/dags/expenses/dagRuns", httpx.Response(200, json={"dag_run_id": "run-9"}))
    server.script("POST", "/handoff/v1/runs/run-9/approve/manager", httpx.Response(200, json={"ok": True}))

    async def story() -> tuple[str, int, dict[str, Any]]:
        transport = httpx.MockTransport(server)
        async with AsyncHandoffClient("http://airflow.test", "t", transport=transport) as client:
            run = await client.trigger("expenses", {"amount": 7})
            return run, len(await client.pending()), await client.approve(run, "manager", comment="ok")

    assert asyncio.run(story()) == ("run-9", 1, {"ok": True})
    assert server.bodies[-1] == {"approved": True, "data": {}, "comment": "ok"}


@pytest.mark.parametrize(
    ("body", "says"),
    [
        ({"dags": ["a", "b"]}, "--dag-id"),
        ({"map_indexes": [0]}, "--map-index"),
        ({"task_ids": []}, "task id"),
    ],
)
def test_ambiguous_request_is_not_reported_as_closed(
    server: ScriptedServer, client: HandoffClient, body: dict[str, Any], says: str
) -> None:
    """A script must not treat it as answered."""
    path = "/prod/handoff/v1/runs/run-1/approve/gate"
    server.script("POST", path, httpx.Response(409, json={"detail": "which?", **body}))
    with pytest.raises(InvalidUse, match=says):
        client.approve("run-1", "gate")
    wrong = {"detail": [{"loc": ["query", "map_index"], "msg": "too small"}]}
    server.script("POST", path, httpx.Response(422, json=wrong))
    with pytest.raises(InvalidUse, match="too small"):
        client.approve("run-1", "gate")


def test_invalid_filter_is_a_usage_error(server: ScriptedServer, client: HandoffClient) -> None:
    """It is not reported as an invalid answer."""
    for path in ("/prod/handoff/v1/requests", "/prod/api/v2/dags/~/dagRuns/~/hitlDetails"):
        server.script("GET", path, httpx.Response(400, json={"detail": "no such order"}))
    with pytest.raises(InvalidUse, match="no such order"):
        client.pending(order_by="nonsense")
