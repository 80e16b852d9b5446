"""Functions can be written the way model clients need them: async, and with a union as their result."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Annotated

import httpx
import pytest
from airflow.sdk import get_current_context
from pydantic import BaseModel
from tests.unit.operators.conversations import AskingRun
from tests.unit.results.approvals import Approval

from airflow_handoff.decorators import Question, ask, once


class Reply(BaseModel):
    """What a model usually returns."""

    text: str


class Refusal(BaseModel):
    """What it returns otherwise."""

    reason: str


@pytest.mark.parametrize(
    "annotation",
    [Reply | None, Refusal | Reply, Reply | Question | None, Annotated[Reply | str, "output"]],
    ids=str,
)
def test_any_member_of_a_union_is_accepted(driver, annotation):
    """It can be corrected, too."""
    approval = Approval(driver, Reply(text="Hi"), annotation, edit=True)
    assert approval.approve(text="Hello").released == Reply(text="Hello")


@pytest.mark.parametrize("annotation", [Refusal | None, list[Reply]], ids=str)
def test_a_model_outside_the_union_is_refused(driver, annotation):
    """The error has the annotation that it needs."""
    assert "-> Reply" in Approval(driver, Reply(text="Hi"), annotation).problem


@pytest.mark.parametrize("result", [None, Refusal(reason="No"), "No"], ids=repr)
@pytest.mark.parametrize(
    ("member", "arguments"),
    [
        (Reply, {"edit": ["text"]}),
        (dict, {"edit": "text"}),
        (list[Reply], {"row_key": "text", "allow_exclude": True}),
    ],
)
def test_the_names_of_another_member_are_ignored(driver, result, member, arguments):
    """The request opens without their inputs."""
    approval = Approval(driver, result, member | Refusal | str | None, **arguments)
    assert not approval.state.question.form
    assert approval.approve().released == result


@pytest.mark.parametrize(
    ("result", "annotation"), [(Reply(text="Hi"), Reply | str), ({"text": "Hi"}, dict | None)]
)
def test_a_name_of_no_member_is_refused(driver, result, annotation):
    """It is probably misspelled."""
    assert "txet" in Approval(driver, result, annotation, edit=["txet"]).problem


def test_a_round_without_a_result_says_so(driver):
    """The next round has its form again."""
    drafts = iter([None, Reply(text="Third")])
    arguments = {"revise": lambda context, comment: Question(result=next(drafts)), "max_rounds": 3}
    approval = Approval(driver, Reply(text="First"), Reply | None, edit=["text"], **arguments)
    for lacks_result in (True, False):
        approval.outcome = driver.answer(approval.task, "Reject", suspended=approval.outcome)
        question = approval.state.question
        assert ("no result" in question.body, "text" not in question.form) == (lacks_result, lacks_result)
    assert approval.approve(text="Edited").released == Reply(text="Edited")


@pytest.mark.parametrize("cls", [Reply, dict])
def test_an_approver_writes_the_missing_result(driver, cls):
    """The second approver confirms it."""
    approval = Approval(driver, None, cls | None, edit=True, required_approvals=2)
    assert approval.approve(value={"text": "By hand"}).approve("bob").released == cls(text="By hand")


def test_revise_is_awaited(driver):
    """It may return another member of the union."""

    async def revise(context, comment, review):
        return Question(result=Reply(text=review.result.reason.upper()))

    approval = Approval(
        driver, Refusal(reason="sorry"), Reply | Refusal, revise=revise, max_rounds=2, edit=True
    )
    approval.outcome = driver.answer(approval.task, "Reject", suspended=approval.outcome)
    assert approval.approve().released == Reply(text="SORRY")


@pytest.mark.parametrize(("amount", "is_open"), [(5, False), (500, True)])
def test_approve_if_is_awaited(driver, amount, is_open):
    """A coroutine itself is no boolean."""

    async def is_small(context, result):
        return result < 100

    approval = Approval(driver, amount, approve_if=is_small)
    assert (approval.outcome.error, approval.is_open) == (None, is_open)


@pytest.mark.parametrize("is_async", [False, True])
def test_resolvers_and_notifiers_are_awaited(driver, is_async):
    """In an async function, an event loop is already running."""
    notified = []

    async def find_members(kind, name):
        return ["ada"]

    async def notify(context):
        notified.extend(user["name"] for user in get_current_context()["task"].assigned_users)

    async def ask_async():
        ask("Send?")

    function = ask_async if is_async else lambda: ask("Send?")
    run = AskingRun(
        driver, function, assigned_users="group:support", resolver=find_members, notifiers=[notify]
    )
    assert (run.outcome.error, notified) == (None, ["ada"])


class KeepAliveHandler(BaseHTTPRequestHandler):
    """Stands for the API of a model."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        """Reply, and leave the connection open."""
        self.send_response_only(204)
        self.end_headers()


@pytest.fixture
def call_model():
    """An async function whose calls share one client, like one at module level."""
    with ThreadingHTTPServer(("127.0.0.1", 0), KeepAliveHandler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        client = httpx.AsyncClient(base_url=f"http://127.0.0.1:{server.server_port}", trust_env=False)

        async def call(context=None):
            return (await client.get("/")).is_success

        yield call
        server.shutdown()


def test_async_functions_can_share_a_client(driver, call_model):
    """Its connections belong to the event loop that has opened them."""
    assert Approval(driver, call_model, approve_if=call_model).released is True
    assert AskingRun(driver, lambda: [once(name, call_model) for name in "AB"]).result == [True, True]
