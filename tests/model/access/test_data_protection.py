"""What is masked stays masked, a retry still gets it, and the manual's recipes erase it."""

from __future__ import annotations

import json
import re
import shlex
from random import Random
from types import SimpleNamespace

import pytest
import sqlalchemy
from airflow.cli import cli_parser
from airflow.models import Trigger
from airflow.providers.standard.operators.hitl import HITLEntryOperator
from airflow.sdk import Param, task
from airflow.sdk.log import mask_secret
from airflow.utils.session import create_session
from cryptography.fernet import Fernet
from dev.payments import Payments
from dev.receivers import run_web_server
from pydantic import BaseModel, Field
from tests.model.channels.markers import MANUAL, SHAPES, USERS, MarkedRequest, read_shown_kinds
from tests.model.history_pages import open_request_page, read_list_rows
from tests.model.reviews import Review
from tests.tiers import list_seeds, mark_full

from airflow_handoff._results.tables import table_proposal
from airflow_handoff._store import audit_log
from airflow_handoff.compat.versions import get_airflow_version
from airflow_handoff.decorators import Question, ask
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.webhook import RequestWebhook
from airflow_handoff.operators.hitl import ApprovalOperator


@pytest.fixture
def tools(airflow, cli, monkeypatch, tmp_path, capfd, caplog):
    """What a marked request needs."""

    def read_log():
        # Airflow's runner logs a task's result, which the table lists as an XCom.
        return re.sub(r"Returned value was.*", "", "".join([*capfd.readouterr(), caplog.text]))

    with run_web_server() as (url, webhooks):
        connection = {"conn_type": "http", "host": url, "password": "signing-secret"}
        monkeypatch.setenv("AIRFLOW_CONN_HANDOFF_WEBHOOK", json.dumps(connection))
        yield SimpleNamespace(
            airflow=airflow,
            cli=cli,
            monkeypatch=monkeypatch,
            folder=tmp_path,
            webhooks=webhooks,
            read_log=read_log,
        )


class Card(BaseModel):
    """A result with a password that has no sensitive name."""

    holder: str
    pin: str = Field(json_schema_extra={"format": "password"})


def read_answers(run):
    """Return the stored details of each answer."""
    rows = audit_log.read_raw_entries(run.dag_id, 0, 1000)
    return [json.loads(row["extra"]) for row in rows if row["event"] == "handoff_answer"]


def read_drafts(run):
    """Return the encrypted text of each kept draft."""
    rows = audit_log.read_raw_entries(run.dag_id, 0, 1000)
    return [json.loads(row["extra"])["encrypted"] for row in rows if row["event"] == "handoff_draft"]


@pytest.mark.compat
def test_markers_are_exactly_where_the_manual_says(tools):
    request = MarkedRequest(tools, "fields", "journey")
    request.take_steps("mistype ada", "correct ada", "retry bob")
    assert not request.list_leaks(), "\n".join(request.list_leaks())
    shown_kinds = read_shown_kinds()
    assert {place: set(request.sightings[place]) for place in shown_kinds} == shown_kinds
    run, url = request.run, request.url
    assert run.paid == [{"source": url, "targets": [{"urls": [url]}], "salary": request.salary}]
    assert run.xcom("votes")[0]["params_input"].items() >= request.typed.items()
    export = run.call("admin", "GET", f"/handoff/v1/audit?full=true&dag_id={run.dag_id}").json()
    assert [entry["truncated"] for entry in export["entries"]] == [False, False]


@pytest.mark.parametrize("seed", list_seeds(ci=[], full=10, matrix=40))
def test_no_marker_leaks_in_a_generated_history(tools, configure, seed):
    random = Random(seed)
    configure("audit_snapshots", str(seed % 3 != 1))
    first, second, third = random.sample(USERS, 3)
    request = MarkedRequest(tools, list(SHAPES)[seed % len(SHAPES)], seed)
    opening = random.choice(["approve", "correct", "retry", "mistype"])
    ending = random.choice(["approve", "approve", "retry", "reject"])
    request.take_steps(f"{opening} {first}", f"correct {second}", f"{ending} {third}")
    assert not request.list_leaks(), "\n".join(request.list_leaks())
    assert (request.url in str(request.run.paid)) == (ending != "reject")


@pytest.mark.compat
@pytest.mark.full
@pytest.mark.parametrize("is_from_0_9", [False, True])
def test_only_the_corrections_of_masked_cells_are_masked(airflow, monkeypatch, is_from_0_9):
    """Release 0.9 has not recorded which cells of a column those are."""

    def propose():
        mask_secret("Zq7hunter22x")
        return [{"id": "A", "reply": "Use Zq7hunter22x today"}, {"id": "B", "reply": "Refund 20 EUR"}]

    if is_from_0_9:
        monkeypatch.setattr(table_proposal, "_find_masked_cells", lambda *args: None)
    run = Review(airflow, propose, row_key="id", edit=True, required_approvals=2)
    replies = {"A": {"reply": "Use Zq7hunter22x tomorrow"}, "B": {"reply": "Refund 30 EUR"}}
    run.approve("ada", row_changes=replies)
    page = run.open("bob")
    assert ("Zq7hunter22x tomorrow" in page.text, "Refund 30 EUR" in page.text) == (True, True)
    page.press("Approve").press("Approve")
    assert run.paid == [[{"id": key, **cells} for key, cells in replies.items()]]
    recorded = {"A": {"reply": "***"}, "B": {"reply": "***" if is_from_0_9 else "Refund 30 EUR"}}
    assert read_answers(run)[0]["params_input"]["row_changes"] == recorded
    closed_text = run.open("rita").text
    assert ("Zq7hunter22x" in closed_text, "Use *** tomorrow" in closed_text) == (False, True)
    assert re.findall(r"Ada Example changed (\w)", closed_text) == ["A", "B"]


def test_messages_omit_a_new_password_in_a_masked_cell(airflow):
    def propose():
        mask_secret("Zq7hunter22x")
        return [{"id": "A", "url": "sftp://pay:Zq7hunter22x@old"}, {"id": "B", "url": "sftp://archive"}]

    mail = RequestMail()
    approvers = {"assigned_users": ["ada", "bob"], "required_approvals": 2}
    run = Review(airflow, propose, row_key="id", edit=True, event_notifiers=mail, **approvers)
    airflow.emails.clear()
    urls = {"A": {"url": "sftp://pay:Kx9rotated41@new"}, "B": {"url": "sftp://backup"}}
    run.approve("ada", row_changes=urls)
    run.approve("bob")
    assert run.paid == [[{"id": key, **cells} for key, cells in urls.items()]]
    texts = [email.get_body(("plain",)).get_content() for email in airflow.emails]
    assert len(texts) >= 3
    assert {("sftp://backup" in text, "Kx9rotated41" in text) for text in texts} == {(True, False)}


@pytest.mark.full
def test_a_secret_that_is_retyped_in_a_cell_stays_masked(tools):
    request = MarkedRequest(tools, "retyped", "quorum")
    request.take_steps("correct ada", "correct bob", "retry cleo")
    assert not request.list_leaks(), "\n".join(request.list_leaks())
    assert request.run.paid[0]["rows"][0]["url"] == f"{request.url}_of_bob"


@pytest.mark.full
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("has_snapshots", [True, False])
def test_no_marker_leaks_from_a_single_approval(tools, configure, shape, has_snapshots):
    configure("audit_snapshots", str(has_snapshots))
    request = MarkedRequest(tools, shape, "single", required_approvals=1)
    request.take_steps("correct ada")
    assert not request.list_leaks(), "\n".join(request.list_leaks())
    assert request.url in str(request.run.paid)


def test_only_users_who_can_answer_see_what_was_typed_into_a_masked_cell(airflow):
    rules = {"required_approvals": 2, "assigned_users": ["ada", "bob", "cleo"], "allow_exclude": True}
    rows = [{"id": key, "token": "proposed-1"} for key in "AB"]
    run = Review(airflow, rows, row_key="id", edit=["token"], **rules)
    changes = {"A": {"token": "typed-2"}, "B": {"token": "typed-3"}}
    run.approve("ada", row_changes=changes, excluded_rows={"B": "Unused"})
    page = run.open("bob")
    assert ("*** → typed-2" in page.text, "proposed-1" in page.text) == (True, False)
    assert "typed-" not in run.open("rita").text
    (cell,) = [one for one in page.controls if one.get("value") == "typed-2"]
    page.enter(cell["name"], "***-4")
    page = page.press("Approve")
    assert "hides a secret here" in page.text
    page.enter(cell["name"], "typed-4")
    page.press("Approve").press("Approve")
    run.open("cleo").press("Approve").press("Approve")
    assert run.paid == [[{"id": "A", "token": "typed-4"}]]


@pytest.mark.full
@pytest.mark.parametrize(("payee", "can_approve"), [("Acme", True), ("Ac\u200bme", False)])
def test_a_shared_channel_can_approve_only_what_its_modal_shows(airflow, payee, can_approve):
    notifier = RequestSlackMessage(shared="CPAYEES", interactive=True)
    Review(airflow, {"payee": payee}, edit=["payee"], notifiers=notifier)
    assert ("Approve" in airflow.slack.buttons("CPAYEES")) == can_approve


@pytest.mark.full
def test_a_corrected_cell_is_masked_before_and_after_the_task_resumes(airflow):
    rows = [{"id": "A", "amount": 1.5, "secret_price": 2.5}]
    run = Review(airflow, rows, row_key="id", edit=["secret_price"])
    body = {"options": ["Approve"], "data": {"row_changes": {"A": {"secret_price": 731.25}}}}
    assert airflow.call("ada", "POST", f"{run.api}/answer/review", json=body).is_success
    for _ in range(2):
        page = run.open("bob")
        assert (page.status, "731.25" in page.text) == (200, False)
        airflow.advance(run.dag_id)
    assert re.search(r"Ada Example[^.]* changed", page.text), page.text
    assert run.paid[0][0]["secret_price"] == 731.25


@pytest.mark.parametrize("shape", ["private", *mark_full(*(name for name in SHAPES if name != "private"))])
def test_no_marker_leaks_from_a_revised_draft(tools, shape):
    def revise(context, comment, review):
        return Question(result=review.result)

    request = MarkedRequest(tools, shape, "revised", revise=revise)
    request.take_steps("correct ada", "reject bob", "approve ada", "retry bob")
    assert not request.list_leaks(), "\n".join(request.list_leaks())
    assert request.url in str(request.run.paid)
    assert read_drafts(request.run) == []


def test_an_answer_to_a_standard_operator_is_masked(airflow):
    params = {"password": Param("", type="string")}
    run = Payments(airflow, lambda: HITLEntryOperator(task_id="ask", subject="Log in", params=params))
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/ask"
    assert airflow.call(
        "ada", "POST", path, json={"options": ["OK"], "data": {"password": "hunter22"}}
    ).is_success
    assert read_answers(run)[0]["params_input"] == {"password": "***"}
    assert "hunter22" not in str(airflow.read_audit_log(run.dag_id))


def test_an_answer_without_secrets_is_readable_and_has_no_copy(airflow):
    run = Review(airflow, {"secretary": "Kim", "password": ""}, edit=True, not_secret=["secretary"])
    run.approve("ada", secretary="Lee", password="")
    (answer,) = read_answers(run)
    assert answer["params_input"] == {"secretary": "Lee", "password": ""}
    assert answer.keys().isdisjoint({"encrypted", "omitted"})
    assert "Lee" in run.open("bob").text


@pytest.mark.parametrize("key", ["missing", pytest.param("replaced", marks=pytest.mark.full)])
def test_without_the_fernet_key_only_rejections_and_the_last_answer_count(airflow, monkeypatch, key):
    if key == "missing":
        monkeypatch.setattr(audit_log, "get_fernet", lambda: SimpleNamespace(is_encrypted=False))
    rules = {"required_approvals": 3, "required_rejections": 2, "retries": 1, "retry_delay": 0}
    run = Review(airflow, "Pay", params={"password": Param("hunter22", type="string")}, **rules)
    run.approve("ada", password="hunter22")
    assert run.send("bob", "Reject", password="hunter22").is_success
    body = {"options": ["Approve"], "data": {"password": "hunter22"}}
    assert airflow.call("cleo", "POST", f"{run.api}/answer/review", json=body).is_success
    monkeypatch.setattr(audit_log, "get_fernet", lambda: Fernet(Fernet.generate_key()))
    assert airflow.advance(run.dag_id, kill_after=1)
    assert [vote["respondent"]["name"] for vote in run.xcom("votes")] == ["bob", "cleo"]
    assert "***" not in str(run.xcom("votes"))
    assert "hunter22" not in str(airflow.read_audit_log(run.dag_id))
    assert {"encrypted" in answer for answer in read_answers(run)} == {key == "replaced"}


def list_tables_with(texts):
    """Search every row of the database."""
    with create_session() as session:
        quote = session.bind.dialect.identifier_preparer.quote
        contents = {
            name: str(
                [tuple(row) for row in session.execute(sqlalchemy.text(f"SELECT * FROM {quote(name)}"))]
            )
            for name in sqlalchemy.inspect(session.bind).get_table_names()
        }
    return {name for name, content in contents.items() if any(text in content for text in texts)}


def run_recipe(command, run):
    """Run a statement or a command of the manual."""
    command = command.replace("payroll", run.dag_id).replace("RUN_ID", "R")
    if command.startswith("DELETE"):
        with create_session() as session:
            session.execute(sqlalchemy.text(command))
    else:
        arguments = cli_parser.get_parser().parse_args(shlex.split(command)[1:])
        arguments.func(arguments)


@pytest.mark.full
@pytest.mark.parametrize("scope", ["run", "Dag"])
def test_the_recipes_erase_every_marker(tools, scope):
    other = Review(tools.airflow, "Stays")
    other.approve("ada")

    def revise(context, comment):
        return Question(result={"rows": [{"name": "A", "salary": request.salary, "token": None}]})

    request = MarkedRequest(tools, "table", scope, revise=revise)
    request.mistype("ada")
    request.correct("ada")
    request.reject("bob")
    request.approve("ada")
    request.retry("bob")
    run = request.run
    # Files are compressed and copies encrypted, so their names and texts stand for the markers in them.
    answer = read_answers(run)[0]
    markers = [
        *request.kind_by_marker,
        answer["encrypted"],
        read_drafts(run)[0],
        answer["question"]["table"]["proposed"]["sha256"],
    ]
    assert list_tables_with(markers) > {"log"}
    erase_run, _, delete_dag, clean_log, erase_dag = re.findall(
        r"DELETE .*?;|^airflow .*", MANUAL.read_text(), re.M
    )
    if scope == "run":
        assert tools.airflow.call("admin", "DELETE", run.path).is_success
        last_step = erase_run
    else:
        run_recipe(delete_dag, run)
        last_step = clean_log if get_airflow_version() >= (3, 2) else erase_dag
    Trigger.clean_unused()  # As the triggerer does.
    assert list_tables_with(markers) == {"log"}
    run_recipe(last_step, run)
    assert list_tables_with(markers) == set()
    assert other.dag_id in other.call("admin", "GET", "/handoff/history").text
    assert "Stays" in other.call("admin", "GET", f"/handoff/v1/audit?full=true&dag_id={other.dag_id}").text


@pytest.mark.full
def test_the_password_format_masks_a_read_only_result(airflow):
    card = Card(holder="Otto", pin="madeup8841")
    run = Review(airflow, [card], list[Card])
    texts = [run.open("ada").text]
    run.approve("ada")
    texts += [run.open("ada").text, airflow.read_audit_log(run.dag_id)]
    assert [("Otto" in text, card.pin in text) for text in texts] == [(True, False)] * 3
    assert run.paid == [[card]]


@pytest.mark.full
def test_a_known_secret_in_an_initial_form_value_stays_masked(airflow):
    url = "sftp://otto:madeup8841@files"
    received = []

    def converse():
        mask_secret("madeup8841")
        received.append(ask("Upload?", form={"target": url}).form["target"])

    run = Payments(airflow, lambda: task.asking(task_id="ask")(converse)())
    texts = read_list_rows(run, "inbox")
    run.answer("ask", "OK", target=url)
    texts += [open_request_page(run).text, airflow.read_audit_log(run.dag_id)]
    assert [("otto" in text, "madeup8841" in text) for text in texts] == [(True, False)] * 3
    assert received == [url]


@pytest.mark.full
def test_the_webhook_of_a_request_without_assignees_gets_no_correctable_value(tools):
    notifiers = dict.fromkeys(("notifiers", "answered_notifiers"), RequestWebhook())
    run = Review(tools.airflow, {"salary": "grade-one"}, edit=["salary"], **notifiers)
    run.approve("ada", salary="grade-two")
    asked, answered = (json.loads(webhook["body"]) for webhook in tools.webhooks)
    assert (asked["person"], answered["person"]["name"]) == (None, "rita")
    assert "grade" not in str([asked, answered])


def test_a_known_secret_in_a_revised_form_stays_masked(airflow):
    url = "sftp://otto:madeup8841@files"

    def revise(context, comment):
        mask_secret("madeup8841")
        return Question(subject="Upload here?", form={"target": url})

    run = Payments(
        airflow, lambda: ApprovalOperator(task_id="ask", subject="Upload?", revise=revise, max_rounds=2)
    )
    run.answer("ask", "Reject", comment="Where?")
    run.answer("ask", "Approve", target=url)
    texts = [open_request_page(run).text, airflow.read_audit_log(run.dag_id)]
    assert [("otto" in text, "madeup8841" in text) for text in texts] == [(True, False)] * 2
