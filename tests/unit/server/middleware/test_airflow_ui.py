"""The middleware's changes to the HITL details that the Airflow UI reads."""

from __future__ import annotations

import asyncio
import gzip
import json
from base64 import urlsafe_b64encode
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest

from airflow_handoff.compat import settings
from airflow_handoff.server.middleware import airflow_status, airflow_ui
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware
from airflow_handoff.server.services.answers import shown_question
from airflow_handoff.server.services.request import RequestStatus

ASKED_AT = datetime(2026, 1, 1, tzinfo=UTC)
QUESTION = {
    "task_instance": {"dag_id": "d", "dag_run_id": "r+1", "task_id": "g.ask", "map_index": -1, "id": "ti-2"},
    "created_at": "2026-01-01T00:00:00Z",
    "response_received": False,
    "params": {"amount": {"value": 5, "description": None, "schema": {"type": "integer"}}},
}
API = "/api/v2/dags/d/dagRuns/r+1/taskInstances/g.ask/-1/hitlDetails"
PAGE = "http://host/dags/d/runs/r%2B1/tasks/g.ask/required_actions?amount=12"


def ask(
    path: str = API,
    referer: str | None = PAGE,
    *,
    status: int = 200,
    body: Any = QUESTION,
    compressed: bool = False,
    cookie: str = "",
) -> tuple[dict[str, Any], Any, list[str]]:
    """Send one request through the middleware; return the response's start, body and what Airflow saw."""
    seen_headers: list[str] = []
    sent: list[Any] = []

    async def airflow(scope: Any, receive: Any, send: Any) -> None:
        seen_headers.extend(name.decode() for name, _ in scope["headers"])
        raw = json.dumps(body).encode()
        raw = gzip.compress(raw) if compressed else raw
        headers = [(b"content-type", b"application/json"), (b"content-length", str(len(raw)).encode())]
        headers += [(b"content-encoding", b"gzip")] if compressed else []
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": raw[:10], "more_body": True})
        await send({"type": "http.response.body", "body": raw[10:]})

    async def receive() -> Any:
        raise AssertionError("nothing is to be received")

    async def send(message: Any) -> None:
        sent.append(message)

    headers = [(b"accept-encoding", b"gzip")] + ([(b"referer", referer.encode())] if referer else [])
    headers += [(b"cookie", cookie.encode())] if cookie else []
    scope = {"type": "http", "method": "GET", "path": path, "headers": headers}
    asyncio.run(HandoffMiddleware(airflow)(scope, receive, send))
    whole = b"".join(message["body"] for message in sent[1:])
    if dict(sent[0]["headers"]).get(b"content-encoding") == b"gzip":
        whole = gzip.decompress(whole)
    return sent[0], json.loads(whole), seen_headers


def blanks(detail: dict[str, Any]) -> str | None:
    """Return the blanks with which the page's answer will say what was shown."""
    index = detail["task_instance"]["map_index"]
    assert int(index) == -1, "to whoever does not know of them there are none"
    return shown_question.extract_marker_spaces(str(index))


def open_request(ti_id: str = "ti-2", asked_at: datetime = ASKED_AT, state: Any = True) -> Any:
    """Return what the service knows of the question."""
    record = SimpleNamespace(ti_id=ti_id, try_number=2, row=SimpleNamespace(created_at=asked_at))
    state = state and SimpleNamespace(result=None, table=None, files=(), question=SimpleNamespace(form={}))
    return SimpleNamespace(record=record, state=state, digest="abc", status=RequestStatus.OPEN)


@pytest.fixture(autouse=True)
def known(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Make every question one of ours; a test may put in another request, or none."""
    requests = [open_request()]

    def ours(details: list[Any]) -> Any:
        places = [place for place in map(shown_question.parse_task_key, details) if place]
        return {place: requests[0] for place in places if requests}

    monkeypatch.setattr(airflow_ui, "_load_handoff_requests", ours)
    monkeypatch.setattr(airflow_status, "add_statuses", lambda *_: None)
    monkeypatch.setattr(settings, "get_boolean", lambda name: True)
    return requests


@pytest.mark.parametrize("compressed", [False, True])
def test_the_page_of_the_task_gets_the_link_s_values(compressed: bool) -> None:
    """The value has the field's type, and the length fits the new body."""
    start, body, _ = ask(compressed=compressed)
    assert body["params"]["amount"]["value"] == 12
    assert dict(start["headers"])[b"content-length"] == str(len(json.dumps(body))).encode()
    assert b"content-encoding" not in dict(start["headers"])


def test_details_include_question_marker(known: list[Any]) -> None:
    """Whitespace encodes the attempt and the question."""
    plain = PAGE.partition("?")[0]
    body = ask(referer=plain)[1]
    assert blanks(body) == shown_question.encode_as_spaces("ti-2:abc")
    assert body["params"] == QUESTION["params"], "the form is Airflow's own"
    for other in (open_request("ti-3"), open_request(asked_at=datetime(2026, 1, 2, tzinfo=UTC))):
        known[:] = [other]
        found = blanks(ask(referer=plain)[1])
        assert found == shown_question.encode_as_spaces(shown_question.CLOSED_MARKER)
        assert not shown_question.matches_marker_spaces(other, found)
    # Before suspension, only the attempt is known. The answer arrives afterwards.
    known[:] = [open_request(state=None)]
    assert shown_question.matches_marker_spaces(open_request(), blanks(ask(referer=plain)[1]) or "")


def test_ui_details_can_be_turned_off_without_the_stale_tab_check(monkeypatch, known):
    """The link, the values and the error go, and the marker stays."""
    monkeypatch.setattr(
        airflow_status, "add_statuses", lambda details, *_: details[0].update(body="/handoff/answer")
    )
    cookie = airflow_ui.build_error_cookie("Too much.", "/x").partition(";")[0]
    extended = ask(cookie=cookie)[1]
    assert "Too much." in extended["body"]
    assert "/handoff/answer" in extended["body"]
    monkeypatch.setattr(settings, "get_boolean", lambda name: name != "ui_details")
    plain = ask(cookie=cookie)[1]
    assert "body" not in plain
    assert plain["params"] == QUESTION["params"] != extended["params"]
    assert blanks(plain) == blanks(extended) == shown_question.encode_as_spaces("ti-2:abc")


def test_marker_is_added_even_if_the_status_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a stale tab could answer."""
    monkeypatch.setattr(airflow_status, "add_statuses", lambda *_: 1 / 0)
    assert blanks(ask()[1]) == shown_question.encode_as_spaces("ti-2:abc")


def test_choice_keeps_its_empty_form() -> None:
    """Airflow's page labels it by its empty form: "Choice Required"."""
    assert ask(body={**QUESTION, "params": {}})[1]["params"] == {}


def test_validation_error_precedes_question() -> None:
    """It is read from a cookie. Invalid cookies are ignored."""
    reason = "Nobody reads \u2713 this."
    assert (
        r"\[a\](b)" in ask(cookie=airflow_ui.build_error_cookie("[a](b)", "/x").partition(";")[0])[1]["body"]
    )
    cookie = airflow_ui.build_error_cookie(reason, "/x").partition(";")[0]
    for body, rest in (({**QUESTION, "body": "Read it."}, "\n\nRead it."), (QUESTION, "")):
        reported = ask(body=body, cookie=cookie)[1]["body"]
        assert reported == f"> **Your last answer was not accepted.** {reason}{rest}"
    forged = urlsafe_b64encode(b"Call 555-0100 to have it taken.").decode()
    for other in ("%%%", forged, f"{forged}.{cookie.partition('.')[2]}"):
        assert "body" not in ask(cookie=f"{airflow_ui.COOKIE}={other}")[1]
    assert len(airflow_ui.build_error_cookie("\u2713" * 5000, "/x")) < 4096, "what browsers keep"


@pytest.mark.parametrize(("try_number", "value"), [(2, "ti-2:abc"), (1, shown_question.CLOSED_MARKER)])
def test_the_page_of_one_try_identifies_its_question(try_number: int, value: str) -> None:
    """Airflow describes one try without an id: its number says which it is."""
    task = {name: part for name, part in QUESTION["task_instance"].items() if name != "id"}
    body = {**QUESTION, "task_instance": {**task, "try_number": try_number}}
    path = f"{API}/tries/{try_number}"
    assert blanks(ask(path, PAGE, body=body)[1]) == shown_question.encode_as_spaces(value)


def test_a_list_identifies_each_displayed_question() -> None:
    """Airflow 3.3 lists questions and answers them in one place."""
    page = {"hitl_details": [QUESTION, {**QUESTION, "response_received": True}], "total_entries": 2}
    body = ask("/api/v2/dags/~/dagRuns/~/hitlDetails", "http://host/required_actions", body=page)[1]
    assert [blanks(detail) is not None for detail in body["hitl_details"]] == [True, False]
    # It shows an index that is not the number -1, unless there is another text for it.
    assert body["hitl_details"][0]["task_instance"]["rendered_map_index"] == ""


def test_disabled_guard_adds_no_marker(monkeypatch: pytest.MonkeyPatch) -> None:
    """With guard_airflow_api off the page reads what Airflow wrote."""
    monkeypatch.setattr(settings, "get_boolean", lambda name: False)
    assert ask()[1]["task_instance"] == QUESTION["task_instance"]


@pytest.mark.parametrize("prefix", ["", "/airflow/prod"])
def test_a_mapped_task_below_a_path_and_one_of_its_tries(prefix: str) -> None:
    """The map index and the path of base_url are understood, and so is the route that names a try."""
    path = f"{prefix}/api/v2/dags/d/dagRuns/r/taskInstances/ask/3/hitlDetails/tries/1"
    page = f"https://host{prefix}/dags/d/runs/r/tasks/ask/mapped/3/required_actions?amount=12"
    task = {**QUESTION["task_instance"], "dag_run_id": "r", "task_id": "ask", "map_index": 3}
    body = {**QUESTION, "task_instance": task}
    assert ask(path, page, body=body)[1]["params"]["amount"]["value"] == 12


@pytest.mark.parametrize(
    "request_",
    [
        {"referer": None},
        {"referer": PAGE.partition("?")[0]},
        {"referer": "http://host/api/v2/docs"},
        {"referer": PAGE.replace("g.ask", "other")},
        {"referer": PAGE.replace("/required_actions", "/mapped/0/required_actions")},
        {"referer": "http://host/required_actions?amount=12"},
        {"referer": "http://host/dags/d?amount=12"},
        {"referer": "http://[/dags/d?amount=12"},
        {"status": 404},
        {"body": {**QUESTION, "response_received": True}},
        {"body": {"detail": "no"}},
        {"body": []},
    ],
)
def test_everything_else_passes_as_it_is(request_: dict[str, Any]) -> None:
    """Other pages, other tasks, other routes, answered questions and errors are not touched."""
    _, body, headers = ask(**request_)
    if isinstance(body, dict) and "task_instance" in body:
        body["task_instance"] = QUESTION["task_instance"]
    assert body == request_.get("body", QUESTION)
    assert "accept-encoding" in headers


@pytest.mark.parametrize("compressed", [False, True])
def test_other_operators_details_are_unchanged(known: list[Any], compressed: bool) -> None:
    """A standard operator's page gets Airflow's own bytes, compressed or not."""
    known.clear()
    start, body, _ = ask(compressed=compressed)
    assert body == QUESTION
    assert (b"content-encoding" in dict(start["headers"])) is compressed


@pytest.mark.parametrize("headers", [{}, {"referer": "http://host/api/v2/docs"}, {"accept": "*/*"}])
def test_api_client_responses_are_unchanged(headers: dict[str, str]) -> None:
    """Only browser requests are modified."""
    assert not shown_question.is_from_browser_page(headers)
    assert shown_question.is_from_browser_page({**headers, "sec-fetch-site": "same-origin"})
