"""Tests of the HITL example Dags, written as users would write them."""

from __future__ import annotations

import re
import shutil
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import pytest
import sqlalchemy
from dev.services import Postgres

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.testing.human import Human

EXAMPLES = Path(__file__).resolve().parents[2] / "example_dags"


def test_expenses_taskflow(human: Human) -> None:
    """The expense is submitted, categorized, corrected, approved, paid later and closed."""
    human.will_answer_in_order(
        [
            ("hand_in", "OK", {"amount": 800}),
            ("sort", "travel"),
            ("check", "Approve", {"amount": 450}),
            ("when", "pay_later"),
            ("close", "no"),
            ("close", "OK", {"why": "lost"}),
        ]
    )
    run = human.run(EXAMPLES / "expenses_taskflow.py")
    assert run.states["pay_now"] == "skipped"
    assert run.xcom("pay_later") == 450
    assert run.xcom("check", "diff") == {"amount": {"before": 500, "after": 450}}
    assert run.xcom("close") == "closed without a receipt: lost"
    assert run.asked_by("check")[0].form["amount"]["default"] == 500


def test_expense_approval(human: Human) -> None:
    """Approved with another cost centre; a rejected one is a failed run."""
    human.will("manager_approval", "Approve", by="ada", form={"cost_center": "12"}, refused=True)
    human.will("manager_approval", "Approve", by="ada", form={"cost_center": "1234"})
    run = human.run(EXAMPLES / "expense_approval.py")
    assert run.xcom("accounting_post") == {"posted": 128.5, "cost_center": "1234", "approved_by": "ada"}
    human.will("manager_approval", "Reject")
    assert human.run(EXAMPLES / "expense_approval.py").state == "failed"


@pytest.mark.full
def test_expense_receipt(human: Human) -> None:
    """The non-Python task is mocked."""
    human.will("manager_approval", "Approve")
    run = human.run(EXAMPLES / "expense_receipt.py", instead={"receipt": "No. 7", "copy": "No. 7"})
    assert run.xcom("accounting_post") == "posted: No. 7"


@pytest.mark.needs("postgresql")
@pytest.mark.full
def test_staged_repair(human: Human, monkeypatch: pytest.MonkeyPatch) -> None:
    """Of 200,000 prices, 40 are converted and 2 removed. The approver corrects one and keeps two."""
    fill = """
        create table prices (sku text primary key, price numeric(12, 2), valid_from date not null);
        insert into prices select 'S' || n, case when n % 100000 = 1 then null when n % 5000 = 0 then 123450
        else 10 + n % 90 end, date '2027-01-01' + n % 30 from generate_series(1, 200000) n
    """
    with Postgres() as server:
        url = server.create("warehouse")
        monkeypatch.setenv("AIRFLOW_CONN_WAREHOUSE", url.replace("postgresql+psycopg2", "postgres"))
        engine = sqlalchemy.create_engine(url)
        with engine.begin() as connection:
            connection.execute(sqlalchemy.text(fill))
        kept = {"S10000": "Really that expensive", "S1": "Still sold"}
        human.will("review", "Approve", changes={"S5000": {"price": Decimal("99.90")}}, exclude=kept)
        run = human.run(EXAMPLES / "staged_repair.py")
        assert (run.errors, run.xcom("publish")) == ({}, 41)
        with engine.connect() as connection:
            prices = dict(connection.execute(sqlalchemy.text("select sku, price from prices")).all())
    assert len(prices) == 199_999
    assert [prices[f"S{n}"] for n in (1, 2, 5000, 10000, 15000)] == [
        *(None, 12, Decimal("99.90"), 123450, Decimal("1234.50"))
    ]


def test_data_repair(human: Human) -> None:
    """Excluding the removal of a reading keeps it."""
    human.will("review", "Approve", by="ada", exclude={"M-1007": "Read by hand"})
    run = human.run(EXAMPLES / "data_repair.py")
    assert (run.xcom("replace_readings"), run.xcom("report")) == (236, ["M-1007: Read by hand (ada)"])
    assert run.asked[0].attachments["readings.png"].startswith(b"\x89PNG")


def test_handoff_sdks(human: Human) -> None:
    """A list from another language can be expanded over."""
    run = human.run(EXAMPLES / "handoff_sdks.py", instead={"double": [2, 4, 6], "publish": None})
    assert [run.xcom("halve", map_index=index) for index in range(3)] == [1.0, 2.0, 3.0]
    assert run.states["publish"] == "success"


@pytest.mark.full
def test_content_moderation(human: Human) -> None:
    """Each flagged post has its own request. The second times out and stays hidden."""
    human.will("moderate.decision", "Publish", map_index=0)
    human.will_time_out("moderate.decision", map_index=1)
    run = human.run(EXAMPLES / "content_moderation.py")
    assert run.xcom("moderate.publish", map_index=0) == "published"
    assert run.states["moderate.publish", 1] == "skipped"
    assert run.xcom("moderate.hide", map_index=1) == "hidden"
    assert run.xcom("report") == "done"


@pytest.mark.full
def test_draft_review(human: Human) -> None:
    """Only the corrected text is sent; the form has no default for it."""
    human.will("correction", "OK", refused=True)
    human.will("correction", "OK", form={"text": "It arrives on Friday.", "tone": "formal"})
    human.will("release", "Approve")
    run = human.run(EXAMPLES / "draft_review.py")
    assert "default" not in run.asked_by("correction")[0].form["text"]
    assert run.asked_by("release")[0].body == "It arrives on Friday."
    assert run.xcom("send") == "sent: It arrives on Friday."


@pytest.mark.full
def test_hitl_all_forms(human: Human) -> None:
    """This covers every kind of request."""
    human.will("trip", "OK", form={"city": "Oslo"})
    human.will("hotel", "By the sea")
    human.will("extras", "Breakfast", "Bicycle")
    human.will_time_out("insurance")
    human.will("book", "Approve", by="reviewer")
    human.will("payment", "Invoice")
    run = human.run(EXAMPLES / "hitl_all_forms.py")
    assert run.states["charge_card"] == "skipped"
    assert run.xcom("confirm") == "booked"
    assert run.xcom("insurance")["timedout"] is True
    assert "| extras | Breakfast, Bicycle |" in (run.asked_by("book")[0].body or "")


def test_policy_quorum(human: Human) -> None:
    """Two of finance and one of security; nobody counts twice."""
    human.will("release", "Approve", by="ada")
    human.will("release", "Approve", by="ada", refused=True)
    human.will("release", "Approve", by="dan")
    human.will("release", "Approve", by="mira", refused=True)
    human.will("release", "Approve", by="cleo")
    run = human.run(EXAMPLES / "policy_quorum.py")
    assert run.xcom("pay") == ["ada", "dan", "cleo"]


@pytest.mark.full
def test_policy_four_eyes(human: Human) -> None:
    """Neither the one who triggered the run nor the one who reviewed may release."""
    human.will("review", "Approve", by="dag_test", refused=True)
    human.will("review", "Approve", by="ada")
    human.will("release", "Approve", by="ada", refused=True)
    human.will("release", "Approve", by="bob")
    run = human.run(EXAMPLES / "policy_four_eyes.py")
    assert run.states["deploy"] == "success"


@pytest.mark.full
def test_policy_escalation(human: Human) -> None:
    """The second level may answer after four hours, the first no longer after eight."""
    human.will("decide", "Approve", by="bob", refused=True)
    human.will("decide", "Approve", by="bob", after=timedelta(hours=5))
    run = human.run(EXAMPLES / "policy_escalation.py")
    assert run.states["restart"] == "success"
    human.will("decide", "Approve", by="ada", after=timedelta(hours=9), refused=True)
    human.will("decide", "Approve", by="cleo", after=timedelta(hours=9))
    assert human.run(EXAMPLES / "policy_escalation.py").states["restart"] == "success"


@pytest.mark.full
def test_policy_changes(human: Human) -> None:
    """A Reject with a comment asks the changed question in the same task."""
    human.will("review", "Reject", refused=True)
    human.will("review", "Reject", comment="When?")
    human.will("review", "Approve")
    run = human.run(EXAMPLES / "policy_changes.py")
    first, second = (request.body for request in run.asked_by("review"))
    assert first != second
    assert run.states["send"] == "success"


@pytest.mark.full
def test_policy_by_rule(human: Human) -> None:
    """The rule approves a small amount, and a user approves a large one."""
    run = human.run(EXAMPLES / "policy_by_rule.py", conf={"amount": 80})
    assert (run.asked, run.xcom("pay")) == ([], "approved_by_rule")
    human.will("approve", "Approve")
    run = human.run(EXAMPLES / "policy_by_rule.py", conf={"amount": 800})
    assert run.xcom("pay") == "approved"


@pytest.mark.skipif(not HAS_REGIONS, reason="task groups loop from Airflow 3.4 on")
@pytest.mark.full
def test_revise_until_accepted(human: Human) -> None:
    """Each iteration shows the changes requested in the previous one."""
    human.will("revise.review", "Revise", comment="Shorter.")
    human.will("revise.review", "Accept")
    run = human.run(EXAMPLES / "revise_until_accepted.py")
    assert [asked.body for asked in run.asked] == [
        "Draft 1. Changed: nothing yet",
        "Draft 2. Changed: Shorter.",
    ]
    assert run.states["publish"] == "success"
    human.will_answer_in_order([("revise.review", "Revise")] * 5)
    assert human.run(EXAMPLES / "revise_until_accepted.py").state == "failed"


def test_every_example_has_a_test() -> None:
    """The test is named after the Dag."""
    sources = "".join(
        path.read_text() for path in (Path(__file__), Path(__file__).with_name("test_uploads.py"))
    )
    tests = set(re.findall(r"^def test_(\w+)", sources, re.MULTILINE))
    assert {path.stem for path in EXAMPLES.glob("*.py")} <= tests


@pytest.mark.full
def test_payment_callback(human: Human) -> None:
    """This covers success, an invalid payload, and a fatal result that a user decides."""
    human.will_call_back("paid", {"id": "seven"}, refused=True)
    human.will_call_back("paid", {"id": 7})
    run = human.run(EXAMPLES / "payment_callback.py")
    assert run.xcom("book") == "booked 7"
    assert run.xcom("paid") == {"id": 7}
    for option, state in (("Approve", "success"), ("Reject", "failed")):
        human.will_call_back("paid", {"reason": "no funds"}, status="fatal")
        human.will("paid", option, by="ada")
        run = human.run(EXAMPLES / "payment_callback.py")
        assert run.state == state
        assert "no funds" in (run.asked_by("paid")[1].body or "")
    assert run.xcom("paid", "handoff")["code"] == "HumanRejected"
    human.will_time_out("paid")
    assert human.run(EXAMPLES / "payment_callback.py").states["paid"] == "failed"


def test_prices_runtime(human: Human) -> None:
    """The program itself runs, with the arguments that Airflow has rendered."""
    run = human.run(EXAMPLES / "prices_runtime.py")
    assert run.xcom("discount") == [11.25, 36.0, 89.99]
    assert run.xcom("total") == 137.24


@pytest.mark.skipif(not HAS_REGIONS, reason="Pydantic AI is installed with the newest Airflow only")
@pytest.mark.full
def test_agent_tool_approval(human: Human, monkeypatch: pytest.MonkeyPatch) -> None:
    """The model gets a correction or a comment, and replays call neither it nor the tool again."""
    from pydantic_ai.models.test import TestModel

    requests, request = [], TestModel.request
    monkeypatch.setattr(TestModel, "request", lambda *given: requests.append(1) or request(*given))
    human.will("support", "Approve", by="bob", form={"amount": 900}, refused=True)
    human.will("support", "Approve", by="bob", form={"amount": 40})
    run = human.run(EXAMPLES / "agent_tool_approval.py")
    assert "refunded 40 EUR for order 1" in run.xcom("support")
    assert len(requests) == 2

    human.will("support", "Reject", by="bob", comment="Offer a voucher.")
    run = human.run(EXAMPLES / "agent_tool_approval.py")
    assert (run.state, "Offer a voucher." in run.xcom("support")) == ("success", True)
    assert "refunded" not in run.xcom("support")


@pytest.mark.skipif(not HAS_REGIONS, reason="Pydantic AI is installed with the newest Airflow only")
@pytest.mark.full
def test_support_reply(human: Human) -> None:
    """The second draft is sent, and a final rejection needs no further round."""
    human.will("reply", "Reject", by="ada", comment="Sooner.")
    human.will("reply", "Approve", by="ada")
    human.will("reply", "Approve", by="bob")
    run = human.run(EXAMPLES / "support_reply.py")
    assert run.xcom("send") == run.asked_by("reply")[-1].body
    assert b"2*15*3" in run.asked_by("reply")[-1].attachments["complaint.txt"]

    human.will("reply", "Reject", comment="This is spam.", final=True)
    assert human.run(EXAMPLES / "support_reply.py").states["send"] == "skipped"


@pytest.mark.full
def test_invoice_extraction(human: Human) -> None:
    """Only the uncertain invoice is reviewed, beside its own scan."""
    human.will("process.extract", "Approve", form={"total": "1284.50"})
    run = human.run(EXAMPLES / "invoice_extraction.py")
    (request,) = run.asked
    assert request.attachments["INV-7718.png"] == (EXAMPLES / "scans/INV-7718.png").read_bytes()
    booked = [run.xcom("process.book", map_index=index) for index in range(2)]
    assert booked == ["416.40 EUR to Holm Office Supplies", "1284.50 EUR to Lindqvist Freight"]


def test_a_scan_that_is_too_large_stops_no_other_invoice(human: Human, tmp_path: Path) -> None:
    """The error names the scan."""
    shutil.copy(EXAMPLES / "invoice_extraction.py", tmp_path)
    shutil.copytree(EXAMPLES / "scans", tmp_path / "scans")
    (tmp_path / "scans/INV-7718.png").write_bytes(bytes(5_600_000))
    run = human.run(tmp_path / "invoice_extraction.py")
    assert run.xcom("process.book", map_index=0) == "416.40 EUR to Holm Office Supplies"
    (error,) = (str(task.error) for task in run.end.tasks if task.error)
    assert f"{tmp_path}/scans/INV-7718.png" in error
