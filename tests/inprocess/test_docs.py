"""Run the documentation's examples on every Airflow version."""

from __future__ import annotations

import json
import os
import re
import shlex
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import date
from decimal import Decimal
from functools import partial
from pathlib import Path

import pandas
import pyarrow
import pytest
from airflow.sdk import DAG, task
from pydantic import BaseModel

from airflow_handoff.decorators import ask, once
from airflow_handoff.operators.hitl import ApprovalOperator
from airflow_handoff.testing.human import Human

ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"^```(\w+)\n(.*?)^```", re.MULTILINE | re.DOTALL)


class Refund(BaseModel):
    """The form that the guide's tool shows."""

    order: int
    amount: int


def files_of(page: str) -> dict[str, str]:
    """Return a page's code blocks that start with a file name."""
    found = {}
    for _, text in FENCE.findall((ROOT / "docs" / page).read_text()):
        named = re.match(r"# (\S+\.(?:py|yaml|R))\n", text)
        if named:
            found[named[1]] = text
    return found


def dags_of(page: str) -> list[str]:
    """The Dag files of a page that have no name."""
    blocks = [text for kind, text in FENCE.findall((ROOT / "docs" / page).read_text()) if kind == "python"]
    return [text for text in blocks if "@dag" in text and not text.startswith("# ")]


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A user's project, as docs/getting-started/testing.md writes it."""
    for name, text in files_of("getting-started/testing.md").items():
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    return tmp_path


def run(project: Path, *command: str, typed: str = "") -> subprocess.CompletedProcess[str]:
    """Run a command in a user's project, with an environment of its own."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    return subprocess.run(
        [sys.executable, "-m", *command],
        cwd=project,
        env={**kept, "AIRFLOW_HOME": str(project / "home")},
        input=typed,
        capture_output=True,
        text=True,
        check=False,
        timeout=240,
    )


def test_documented_tests_pass(project: Path) -> None:
    """As a user would run them: the plugin is found by its entry point."""
    done = run(project, "pytest", "-q", "-p", "no:cacheprovider")
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"\b3 passed", done.stdout), done.stdout
    assert "handoff: Airflow started in" in done.stdout


@pytest.mark.full
def test_documented_table(tmp_path: Path) -> None:
    """The guide's test passes with the guide's Dag."""
    for name, text in files_of("hitl/data-review.md").items():
        (tmp_path / name).write_text(text)
    done = run(tmp_path, "pytest", "-q", "-p", "no:cacheprovider")
    assert "1 passed" in done.stdout, done.stdout + done.stderr


def test_readme_operators_lead_to_the_selected_task(human: Human, tmp_path: Path) -> None:
    """Each of the four requests is answered."""
    (source,) = [
        text for _, text in FENCE.findall((ROOT / "README.md").read_text()) if "HITLOperator" in text
    ]
    path = tmp_path / "release.py"
    path.write_text(source)
    for task_id, option in {"region": "EU", "notes": "OK", "approve": "Approve", "route": "announce"}.items():
        human.will(task_id, option)
    states = human.run(path).states
    assert (states["announce"], states["wait"]) == ("success", "skipped")


def test_documented_frame(human: Human, tmp_path: Path) -> None:
    """An empty cell is filled in."""
    (path := tmp_path / "readings.py").write_text(files_of("hitl/data-review.md")["readings.py"])
    human.will("review", "Approve", changes={"M-1 / 2027-01-05T00:00:00": {"kwh": 10}})
    assert human.run(path).xcom("load") == 19.5


@pytest.mark.parametrize("library", ["Polars", "Arrow"])
def test_documented_conversions(human: Human, library: str) -> None:
    """Integers with missing values, dates and decimals keep their types."""
    polars = pytest.importorskip("polars", reason="Only the newest environment has it.")
    rows = [
        {"id": 1, "units": None, "due": date(2027, 1, 4), "amount": Decimal("1250.50")},
        {"id": 2, "units": 2**60 + 1, "due": None, "amount": Decimal("7.00")},
    ]
    page = (ROOT / "docs" / "reference/tables.md").read_text()
    (recipe,) = re.findall(rf"^\| {library} \| `(.*)` \|$", page, re.MULTILINE)
    names = {"frame": polars.DataFrame(rows), "table": pyarrow.Table.from_pylist(rows), "pd": pandas}
    with DAG("converted") as dag:
        task.approval(task_id="review", row_key="id", edit=True)(lambda: eval(recipe, names))()
    human.will("review", "Approve", changes={1: {"units": 3, "amount": Decimal("1200.5")}})
    released = human.run(dag).xcom("review")
    rows[0] |= {"units": 3, "amount": Decimal("1200.50")}
    assert pyarrow.Table.from_pandas(released).to_pylist() == rows


def test_documented_query(human: Human, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The operator returns tuples."""
    pytest.importorskip("airflow.providers.sqlite", reason="Only the newest environment has it.")
    with closing(sqlite3.connect(tmp_path / "erp.db")) as database:
        database.execute("create table invoices as select 'A' as number, 12.5 as amount union select 'B', 7")
    monkeypatch.setenv("AIRFLOW_CONN_ERP", json.dumps({"conn_type": "sqlite", "host": f"{tmp_path}/erp.db"}))
    (path := tmp_path / "open_items.py").write_text(files_of("hitl/data-review.md")["open_items.py"])
    human.will("review", "Approve", exclude={"B": "Paid"})
    assert human.run(path).xcom("review") == [{"number": "A", "amount": 12.5}]


@pytest.mark.full
def test_documented_commands(project: Path) -> None:
    """Answers are scripted, missing or interactive. --serve has a system test."""
    page = (ROOT / "docs" / "getting-started/testing.md").read_text()
    commands = [line for line in page.splitlines() if line.startswith("handoff test ")]
    assert [command.split()[-1] for command in commands] == ["answers.yaml", "--interactive", "--serve"]
    scripted = run(project, "airflow_handoff.cli", *shlex.split(commands[0])[1:], "--json")
    assert scripted.returncode == 0, scripted.stderr
    assert '"pay": "success"' in scripted.stdout
    (project / "none.yaml").write_text("[]")
    forgotten = run(project, "airflow_handoff.cli", *shlex.split(commands[0])[1:-1], "none.yaml", "--quiet")
    assert forgotten.returncode == 3
    assert "Pay 420 EUR?" in forgotten.stderr
    typed = run(
        project, "airflow_handoff.cli", *shlex.split(commands[1])[1:], "--quiet", typed="3\nReject\n\n"
    )
    assert typed.returncode == 0, typed.stderr
    assert "type an option or its number" in typed.stderr
    assert re.search(r"pay +skipped", typed.stdout)
    assert "expense: success" in typed.stdout


@pytest.mark.full
def test_decorators_match_the_standard_operators(human: Human) -> None:
    """The task states and the payment are the same."""
    paid = []
    for name in ("classic", "taskflow"):
        human.will("hand_in", "OK", form={"amount": 700})
        human.will("check", "Approve")
        human.will("account", "travel")
        human.will("when", "pay_later")
        done = human.run(Path(__file__).parent / "dags" / f"{name}.py")
        assert done.states["pay_now"] == "skipped"
        assert done.xcom("done") == "booked under travel"
        paid.append(done.xcom("pay_later"))
    assert paid == [500, 500]


def test_documented_dags_run(human: Human, tmp_path: Path) -> None:
    """Each one completes."""
    human.will("choose", "stew", form={"people": 2})
    human.will("draft", "Approve", form={"amount": 400})
    human.will("plan", "sea")
    human.will("plan", "OK", form={"nights": 2})
    human.will("settle", "Approve")
    human.will("settle", "Reject")
    values = []
    for number, text in enumerate([*dags_of("hitl/approve-a-result.md"), *dags_of("hitl/ask.md")]):
        path = tmp_path / f"flow_{number}.py"
        path.write_text(text)
        done = human.run(path)
        assert done.state == "success"
        values += [done.xcom(task) for task in ("pay", "plan") if task in done.states]
    assert values == ["400 EUR, 420 proposed", "2 nights at the sea"]


@pytest.mark.parametrize(("option", "returned"), [("Delete", "Delete"), (None, "Keep")])
def test_timeout_of_ask_can_be_caught(
    human: Human, tmp_path: Path, option: str | None, returned: str
) -> None:
    """The function returns its fallback."""
    (path := tmp_path / "cleanup.py").write_text(files_of("hitl/ask.md")["cleanup.py"])
    if option:
        human.will("decide", option)
    else:
        human.will_time_out("decide")
    assert human.run(path).xcom("decide") == returned


def test_requester_cannot_approve_the_purchase(human: Human, tmp_path: Path) -> None:
    """The two other assignees must approve."""
    (path := tmp_path / "purchase.py").write_text(files_of("hitl/who-decides.md")["purchase.py"])
    human.will("approve", "Approve", by="ada", refused=True)
    human.will("approve", "Approve", by="bob")
    human.will("approve", "Approve", by="cleo")
    votes = human.run(path, started_by="ada").xcom("approve")["votes"]
    assert [vote["respondent"]["name"] for vote in votes] == ["bob", "cleo"]


def test_three_users_trigger_review_and_release(human: Human, tmp_path: Path) -> None:
    """Neither the requester nor the reviewer can release."""
    (path := tmp_path / "four_eyes.py").write_text(files_of("hitl/who-decides.md")["four_eyes.py"])
    human.will("review", "Approve", by="bob")
    human.will("release", "Approve", by="ada", refused=True)
    human.will("release", "Approve", by="bob", refused=True)
    human.will("release", "Approve", by="cleo")
    assert human.run(path, started_by="ada").xcom("release")["responded_by_user"]["name"] == "cleo"


def test_requester_can_approve_by_default(human: Human) -> None:
    """docs/hitl/who-decides.md opens with this."""
    with DAG("own_run") as dag:
        ApprovalOperator(task_id="approve", subject="Buy the chairs?")
    human.will("approve", "Approve", by="ada")
    assert human.run(dag, started_by="ada").xcom("approve")["outcome"] == "approved"


def test_callback_example(human: Human, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its test passes, and the URL and secret are available before the task waits."""
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "https://airflow.example/base")
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", "a key that only this test knows")
    (tmp_path / "dags").mkdir()
    (dag_file,) = dags_of("hitl/callbacks.md")
    (tmp_path / "dags" / "paying.py").write_text(dag_file)
    (test,) = (
        text
        for _, text in FENCE.findall((ROOT / "docs" / "hitl/callbacks.md").read_text())
        if "human." in text
    )
    names: dict[str, object] = {}
    exec(compile(test, "hitl/callbacks.md", "exec"), names)
    monkeypatch.chdir(tmp_path)
    names["test_a_payment_is_booked"](human)  # type: ignore[operator]


def test_invoice_example(human: Human, tmp_path: Path) -> None:
    """A line item can be corrected."""
    (path := tmp_path / "invoice.py").write_text(dags_of("hitl/forms.md")[0])
    human.will("review", "Approve", form={"line_items": [{"description": "Desk", "unit_price": "1199.90"}]})
    assert "1199.9" in str(human.run(path).xcom("review"))


def test_automatic_approval_example(human, tmp_path):
    """Only the large amount is asked about, and the small one is released."""
    (path := tmp_path / "refunds.py").write_text(dags_of("hitl/auto-approval.md")[0])
    human.will("settle.review", "Reject", map_index=1)
    done = human.run(path)
    outcomes = [done.xcom("settle.review", key="handoff", map_index=index)["outcome"] for index in (0, 1)]
    assert outcomes == ["approved_by_rule", "rejected"]
    assert done.xcom("settle.pay", map_index=0) == "80 EUR to Mira Holm"


def test_llm_review_example(human: Human, tmp_path: Path) -> None:
    """The edited draft is sent."""
    pytest.importorskip("pydantic_ai")
    (source,) = [text for text in dags_of("hitl/drafts.md") if "def support_reply" in text]
    (path := tmp_path / "reply.py").write_text(source)
    human.will("reply", "Approve", by="ada", form={"value": "Refunded."})
    human.will("reply", "Approve", by="bob")
    assert human.run(path).xcom("send") == "Refunded."


def test_tool_that_asks(human: Human) -> None:
    """The agent starts again after each answer, but the corrected refund is paid once."""
    pydantic_ai = pytest.importorskip("pydantic_ai")
    from pydantic_ai.models.test import TestModel

    blocks = FENCE.findall((ROOT / "docs" / "hitl/ai-agents.md").read_text())
    (source,) = [text for _, text in blocks if text.startswith("@agent.tool_plain")]
    paid = []

    def pay_refund(refund: Refund) -> str:
        paid.append(refund.amount)
        return "Paid"

    def support() -> bool:
        names = {"agent": pydantic_ai.Agent(TestModel()), "Refund": Refund, "pay_refund": pay_refund}
        names |= {"ask": ask, "once": once, "partial": partial}
        exec(source, names)
        return names["is_approved"]

    with DAG("tool") as dag:
        task.asking(support)()
    human.will("support", "Approve", form={"amount": 30})
    human.will("support", "Approve")
    assert human.run(dag).xcom("support") is True
    assert paid == [30]


@pytest.mark.needs("Rscript")
def test_r_recipe_returns_a_table_unchanged(tmp_path: Path, human: Human) -> None:
    """Accents, dates, decimals, floats and missing values survive, and the approver can exclude a row."""
    for name, text in files_of("language-sdks/without-an-sdk.md").items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    human.will("review", "Approve", exclude={"000001": "Paid by phone"})
    done = human.run(tmp_path / "reminders.py")
    sent = done.xcom("extract")
    returned = done.xcom("overdue")
    days = [row.pop("days_overdue") for row in returned]
    assert len(sent) == 5000
    assert returned == sent
    assert [str(row["amount"]) for row in returned] == [str(row["amount"]) for row in sent]
    assert days == [row["due"] and (date(2026, 12, 31) - row["due"]).days for row in sent]
    assert done.xcom("remind") == sum(1 for count in days if count and count > 330) - 1


@pytest.mark.parametrize(
    ("rows", "option", "state"),
    [(900, "Approve", "success"), (900, "Reject", "skipped"), (1000, None, "success")],
)
def test_override_of_a_failed_check(
    human: Human, tmp_path: Path, rows: int, option: str | None, state: str
) -> None:
    """A check that passes asks nobody."""
    (path := tmp_path / "override.py").write_text(files_of("hitl/operators.md")["override.py"])
    if option:
        human.will("override", option, comment="A public holiday.")
    assert human.run(path, conf={"rows": rows}).states["publish"] == state
