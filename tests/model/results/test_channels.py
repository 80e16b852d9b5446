"""What each channel shows of the result of ``@task.approval``, and what the task then releases."""

from __future__ import annotations

import json
import re
from datetime import date, timedelta
from decimal import Decimal

import pytest
from airflow.sdk import Param, task
from dev.payments import Payments, pay
from dev.receivers import run_web_server
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, Field, model_validator
from pydantic.alias_generators import to_camel
from tests import results
from tests.model.run import Forms, post_form
from tests.results import Invoice, Line, missing, text_of
from tests.tiers import mark_full

from airflow_handoff.client import mcp, present
from airflow_handoff.client.request import Request
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS, render_html
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.teams import RequestTeamsMessage
from airflow_handoff.operators.hitl import EscalationStep

SCRIPT = "rm -rf /srv/*/cache/*\nDELETE FROM logs WHERE size > 2*1024*1024;\n+ added\n- removed"
PAYMENT = {"payee": "Holm & Söhne", "iban": "DE02120300000000202051", "amount": Decimal("1250.50")}
INVOICE = Invoice(payee="Holm", due=date(2027, 1, 15), lines=[Line(item="Desk", quantity=2, price="1250.50")])


@pytest.fixture(autouse=True)
def teams(monkeypatch):
    """The cards that were posted."""
    with run_web_server() as (url, caught):
        monkeypatch.setenv("AIRFLOW_CONN_TEAMS", json.dumps({"conn_type": "http", "host": url}))
        yield caught


class Approval(Payments):
    """A pending approval of *value*, with a notifier for each channel."""

    def __init__(self, airflow, value, **arguments):
        def compute():
            return value

        compute.__annotations__["return"] = type(value) if isinstance(value, BaseModel) else None
        notifiers = [
            RequestMail(),
            RequestSlackMessage(addresses={"ada": "UADA"}, interactive=True),
            RequestTeamsMessage(addresses={"ada": "teams"}),
        ]
        given = {"assigned_users": ["ada", "bob"], "signed_links": True, "event_notifiers": notifiers}
        airflow.emails.clear()
        airflow.slack.messages.clear()
        super().__init__(
            airflow, lambda: pay(task.approval(task_id="ask", subject="Pay?", **given | arguments)(compute)())
        )
        self.url = f"/handoff/answer?dag_id={self.dag_id}&run_id=R&task_id=ask"

    def get(self, path, user="ada", **headers):
        """Read a page or an endpoint."""
        return self.airflow.call(user, "GET", path, headers=headers)

    def page(self, user="ada", **headers):
        """Return the text of the request page."""
        return text_of(self.get(self.url, user, **headers).text)

    def row(self, **headers):
        """Return what Airflow's API returns for the request."""
        return self.get(f"{self.path}/taskInstances/ask/-1/hitlDetails", **headers).json()

    def email(self, user="ada"):
        """Return the text of both parts of a user's last email."""
        last = [one for one in self.airflow.emails if f"{user}@" in one["To"]][-1]
        return last.get_body("plain").get_content().replace("\r\n", "\n"), text_of(
            last.get_body("html").get_content()
        )

    def link(self, user="ada"):
        """Return the signed link in a user's last email."""
        return re.search(r"/handoff/link\?\S+", self.email(user)[0])[0]

    def submit(self, url, user=None, **fields):
        """Approve on a page, without running the task."""
        action, values = Forms(self.get(url, user).text).forms[0]
        changed = {name.replace("_", "-"): text for name, text in fields.items()}
        return post_form(self.airflow, user, action, values | changed | {"option": "Approve"})

    def snapshots(self):
        """Return the question of each answer in the audit log."""
        entries = self.get(f"/handoff/v1/audit?dag_id={self.dag_id}", "admin").json()["entries"]
        return [entry["question"] for entry in entries]

    def messages(self, teams):
        """Return the text of each message to ada."""
        card = json.loads(teams[-1]["body"])["attachments"][0]["content"]["body"]
        blocks = self.airflow.slack.message("UADA")["blocks"]
        return {
            **dict(zip(("text email", "HTML email"), self.email(), strict=True)),
            "Slack": "\n".join(block["text"]["text"] for block in blocks if block["type"] == "section"),
            "Teams": "\n".join(line["inlines"][0]["text"] for line in card).replace("\xa0", " "),
        }

    def views(self, capsys):
        """Return the text of each channel that requires a login."""
        request = Request.from_detail(self.row())
        capsys.readouterr()
        present.print_request_details(request, "")
        return {
            "CLI": capsys.readouterr().out,
            "MCP": mcp._dump_request_with_text(request, "")["body_text"],
            "Airflow UI": text_of(render_html(request.body)),
            "page": self.page(),
        }


@settings(
    derandomize=True,
    deadline=None,
    max_examples=2,
    phases=[Phase.explicit, Phase.generate],
    suppress_health_check=list(HealthCheck),
)
@given(
    value=st.dictionaries(results.texts, results.values, min_size=2, max_size=4) | results.invoices,
    edit=st.booleans(),
)
@example(value=SCRIPT, edit=False)
@example(value=INVOICE, edit=True)
def test_every_channel_shows_what_is_released(airflow, teams, capsys, value, edit):
    """The inbox shows it too, or else offers no bulk approval."""
    # An input shows JSON and times in its own notation, so only typed fields are compared there.
    run = Approval(airflow, value, edit=edit and isinstance(value, Invoice))
    seen = run.views(capsys) | run.messages(teams)
    inbox = run.get(f"/handoff/inbox?dag={run.dag_id}").text
    seen |= {} if "Review individually" in inbox else {"inbox": text_of(inbox)}
    run.answer("ask", "Approve")
    seen["closed page"] = run.page()
    seen["record"] = text_of(run.get(run.url.replace("answer", "record")).text)
    assert {name: gaps for name, text in seen.items() if (gaps := list(missing(value, text)))} == {}
    assert run.paid == [value]


@pytest.mark.full
def test_markdown_is_an_option(airflow):
    """By default, the source is shown."""
    pages = [Approval(airflow, "**Dear** all", markdown=option) for option in (False, True)]
    assert ["<strong>Dear</strong>" in run.get(run.url).text for run in pages] == [False, True]


@pytest.mark.parametrize("edit", [["amount"], *mark_full(False)])
def test_messages_with_a_body_hide_the_result_and_cannot_approve(airflow, teams, capsys, edit):
    """Messages show the body, and have no button that approves."""
    run = Approval(airflow, PAYMENT, body="Please check.", edit=edit, required_approvals=2)
    for text in run.views(capsys).values():
        assert ("Please check." in text, list(missing(PAYMENT, text))) == (True, [])
    for text in run.messages(teams).values():
        assert "Please check." in text
        assert "does not show the result" in text
        assert "Approve" not in text
    assert list(airflow.slack.buttons("UADA")) == ["Review request"]
    correction = {"amount": "1199.90"} if edit else {}
    run.answer("ask", "Approve", user="bob", **correction)
    run.answer("ask", "Approve")
    assert run.paid == [PAYMENT | {name: Decimal(text) for name, text in correction.items()}]
    assert run.snapshots()[0]["values"] == {**PAYMENT, "amount": "1250.50", **correction}
    sent = [part.get_content() for email in airflow.emails for part in email.iter_parts()]
    assert not re.search(r"DE02|Holm|1,?250\.5|1,?199\.9", str([sent, airflow.slack.messages, teams]))


class Order(BaseModel, alias_generator=to_camel, populate_by_name=True):
    """A model whose keys are in camel case."""

    payee_name: str
    unit_price: Decimal


@pytest.mark.full
def test_a_field_has_one_label_and_is_shown_once(airflow):
    """The audit log has the correction with the digits that are released."""
    run = Approval(airflow, Order(payeeName="Holm", unitPrice="42.10"), edit=["unitPrice"])
    for text in (run.page(), *run.email()):
        assert ("Payee name" in text, "Unit price" in text, text.count("42.10")) == (True, True, 1)
    run.answer("ask", "Approve", unitPrice="99.9")
    assert run.snapshots()[0]["values"] == {"payeeName": "Holm", "unitPrice": "99.90"}


@pytest.mark.full
def test_a_huge_result_needs_a_body(airflow):
    """The page says that it is not shown, and the inbox does not offer it."""
    huge = [f"row {number:>50}" for number in range(MAX_CHARS // 50)]
    assert Approval(airflow, huge).state("ask") == "failed"
    run = Approval(airflow, huge, body="4,000 rows")
    assert "The result is not shown" in run.page()
    assert "too large to show" in run.get(f"/handoff/inbox?dag={run.dag_id}").text
    run.answer("ask", "Approve")
    assert (run.paid, run.snapshots()[0]["truncated"]) == ([huge], True)


def test_a_long_result_is_not_approved_from_chat(airflow, teams):
    """Each message that cuts it says so."""
    run = Approval(airflow, [{"item": f"item {number}", "note": "x" * 100} for number in range(400)])
    seen = run.messages(teams)
    assert all(("item 399" in text, "Open the request" in text) == (False, True) for text in seen.values())
    assert (list(airflow.slack.buttons("UADA")), "Approve" in seen["HTML email"]) == (
        ["Review request"],
        False,
    )


def test_secrets_and_snapshots(airflow, teams, capsys, monkeypatch):
    """A masked value is still released. Without snapshots, the audit log has no result."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__AUDIT_SNAPSHOTS", "false")
    run = Approval(airflow, value := {"host": "warehouse", "password": "hunter2"})
    seen = run.views(capsys) | run.messages(teams)
    assert {("warehouse" in text, "hunter2" in text) for text in seen.values()} == {(True, False)}
    run.answer("ask", "Approve")
    assert "warehouse" not in airflow.read_audit_log(run.dag_id)
    assert (run.paid, "warehouse" in run.page()) == ([value], True)


def test_without_snapshots_a_correction_records_only_the_submitted_value(airflow, monkeypatch):
    """The earlier value is part of the result."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__AUDIT_SNAPSHOTS", "false")
    run = Approval(airflow, {"host": "old-host"}, edit=True)
    run.answer("ask", "Approve", host="new-host")
    logged = airflow.read_audit_log(run.dag_id)
    assert ("old-host" in logged, "new-host" in logged) == (False, True)


def test_a_corrected_secret_is_masked(airflow, teams):
    """Messages and the timeline say that it changed, and only its input shows it."""
    run = Approval(
        airflow, {"user": "svc", "password": "hunter2"}, edit=["user", "password"], required_approvals=2
    )
    for user in ("bob", "ada"):
        run.answer("ask", "Approve", user=user, password="tr0ub4dor")
    sent = [part.get_content() for email in airflow.emails for part in email.iter_parts()]
    assert "Password: *** → ***" in run.page()
    assert not re.search("hunter2|tr0ub4dor", str([sent, airflow.slack.messages, teams, run.page()]))
    assert run.paid == [{"user": "svc", "password": "tr0ub4dor"}]


@pytest.mark.full
def test_line_items_can_be_edited_in_the_airflow_ui(airflow):
    """That UI edits a list as JSON only if its items have a type other than string."""
    row = Approval(airflow, INVOICE, edit=True).row(**{"sec-fetch-site": "same-origin"})
    assert row["params"]["lines"]["schema"]["items"]["type"] == "object"
    _status, link, *_ = row["body"].split("\n\n")
    assert link.startswith("[Open the request page](</handoff/answer?dag_id=")
    assert "| Desk | 2 | 1,250.50 | 2,501.00 |" in row["body"]


@pytest.mark.full
def test_the_total_follows_each_correction(airflow):
    """The total follows each correction, and is hidden until the task has recalculated it."""
    run = Approval(airflow, INVOICE, edit=True, required_approvals=2)
    assert "Total\t 2.501,00" in run.page(**{"accept-language": "de"})
    old_link = run.link("bob")
    run.submit(run.url, "ada", field_2_0_1="3")
    assert ("being checked" in run.page(), "Your part is done" in run.page()) == (True, False)
    assert "2,501.00" not in run.page("bob")
    airflow.advance(run.dag_id)
    for text in (run.page("bob"), *run.email("bob"), run.row()["body"]):
        assert ("3,751.50" in text, "2,501.00" in text, "{" in text) == (True, False, False)
    assert "Ada Example corrected this request" in run.get(old_link, None).text
    run.submit(run.url, "bob", field_2_0_1="4")
    airflow.advance(run.dag_id)
    run.answer("ask", "Approve")
    assert run.paid[0].total == Decimal("5002.00")
    for text in (run.page(), *run.email()):
        assert ("5,002.00" in text, "2,501.00" in text, "3,751.50" in text) == (True, False, False)


class Receipt(BaseModel):
    """A model with a rule that only the task can check."""

    net: Decimal
    vat: Decimal
    gross: Decimal
    tags: list[Line] = Field(default_factory=list)

    @model_validator(mode="after")
    def _adds_up(self):
        if self.net + self.vat != self.gross:
            raise ValueError("net and VAT must add up to gross")
        return self


@pytest.mark.full
def test_an_approver_learns_that_the_request_was_reopened(airflow):
    """The account's ID is numeric, and she is assigned by name."""
    receipt = Receipt(net="100.00", vat="19.00", gross="119.00", tags=INVOICE.lines * 2)
    run = Approval(airflow, receipt, edit=True)
    link = run.link()
    edits = {"field_0": "90", "field_3_remove": "field-3-0", "comment": "Discount"}
    sent = text_of(run.submit(link, **edits).text)
    assert ("Approved" in sent, "Nothing more" in sent, "being checked" in sent) == (False, False, True)
    airflow.advance(run.dag_id)
    assert "Your answer was not accepted: Net and VAT must add up to gross." in run.email()[0]
    for page in (run.get(link, None), run.get(run.url)):
        assert "Net and VAT must add up to gross." in page.text
        assert Forms(page.text).forms[0][1].items() >= {"field-0": "90.00", "comment": "Discount"}.items()
    assert "Your answer was not accepted" not in run.page("bob")
    run.submit(link, field_2="109")
    airflow.advance(run.dag_id)
    assert [(one.net, len(one.tags)) for one in run.paid] == [(90, 1)]


@pytest.mark.full
def test_a_required_checkbox_is_enforced(airflow):
    """A result may also have keys with the names that Airflow and Handoff reserve."""
    terms = {"terms": Param(False, type="boolean", const=True)}
    run = Approval(airflow, {"comment": "draft", "map_index": 1}, edit=True, params=terms)
    assert "Terms: This must be selected" in run.submit(run.url, "ada").text
    run.submit(run.url, "ada", field_0="final", field_2="true", comment="Reworded")
    airflow.advance(run.dag_id)
    assert run.paid == [{"comment": "final", "map_index": 1}]
    assert run.snapshots()[0]["values"] == {"comment": "final", "map_index": 1, "terms": True}


@pytest.mark.full
@pytest.mark.parametrize("ending", ["Reject", "timeout"])
def test_a_notifier_that_is_listed_twice_is_called_once(airflow, ending):
    """A notifier that is also listed for one event is called once."""
    events = []

    def record(context):
        events.append(context.get("handoff", {"event": "asked"})["event"])

    run = Approval(
        airflow,
        1,
        event_notifiers=record,
        answered_notifiers=record,
        reminder_notifiers=lambda context: None,
        remind_after=timedelta(hours=1),
        escalation=[EscalationStep(after=timedelta(hours=3), users=["dan"], notifiers=lambda context: None)],
        response_timeout=timedelta(hours=5),
    )
    for _ in range(3 if ending == "timeout" else 2):
        airflow.clock.shift(timedelta(hours=2))
        airflow.advance(run.dag_id)
    if ending == "Reject":
        run.answer("ask", "Reject")
    assert events == ["asked", "reminded", "escalated", "answered" if ending == "Reject" else "timed_out"]
