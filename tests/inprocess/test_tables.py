"""Tables, ``before`` and attachments, run with scripted answers."""

from __future__ import annotations

import dataclasses
from datetime import date
from decimal import Decimal

import pytest
from airflow.sdk import DAG, ObjectStoragePath, task
from dev.samples import invoices
from dev.samples.invoices import PaymentRun

from airflow_handoff.decorators import Question
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import HITLEntryOperator


@dataclasses.dataclass
class Price:
    """A row with a numeric key."""

    sku: int
    price: Decimal


def reviewing(result, returns=None, **arguments):
    """Return a Dag with one approval of *result*."""

    def review():
        return result

    review.__annotations__ = {"return": returns} if returns else {}
    with DAG("review") as dag:
        task.approval(**arguments)(review)()
    return dag


def test_two_approvers_correct_and_exclude_rows(human):
    """The second correction keeps the first, and cancels its vote."""
    arguments = {"row_key": "invoices.number", "edit": True, "allow_exclude": True, "required_approvals": 2}
    proposed = invoices.build_payment_run(30)
    human.will("review", "Approve", by="ada", exclude={"INV-4106": "Paid"}, form={"reference": "Q1"})
    human.will("review", "Approve", by="bob", changes={"INV-4103": {"amount": Decimal("1200.5")}})
    human.will("review", "Approve", by="ada")
    run = human.run(reviewing(proposed, PaymentRun, **arguments))
    expected = [one.model_copy() for one in proposed.invoices if one.number != "INV-4106"]
    expected[3].amount = Decimal("1200.50")
    assert run.xcom("review") == PaymentRun(reference="Q1", invoices=expected)
    assert run.asked[-1].rows == [one.model_dump(mode="json") for one in expected]
    row = proposed.invoices[6].model_dump(mode="json")
    assert run.xcom("review", "excluded") == [{"key": "INV-4106", "row": row, "reason": "Paid", "by": "ada"}]
    diff = run.xcom("review", "diff")
    assert diff["INV-4103"] == {"amount": {"before": str(proposed.invoices[3].amount), "after": "1200.50"}}
    assert diff.keys() == {"INV-4103", "reference", "total_eur"}


@pytest.mark.full
def test_excluding_a_difference_keeps_the_old_row(human):
    """A changed or removed row keeps its old values, and an added row is dropped."""
    old = [Price(sku, Decimal("9.90")) for sku in (1, 2, 3, 4)]
    new = [old[0], Price(2, Decimal("10.90")), Price(4, Decimal("1.10")), Price(5, Decimal("5.00"))]
    dag = reviewing(Question(result=new, before=old), list[Price], row_key="sku", allow_exclude=True)
    human.will("review", "Approve", exclude={1: "Unchanged"}, refused=True)
    human.will("review", "Approve", exclude={2: "Too much", 3: "Still sold", 5: "Not yet"})
    run = human.run(dag)
    assert run.xcom("review") == [old[0], old[1], new[2], old[2]]
    assert [(one["key"], one["by"]) for one in run.xcom("review", "excluded")] == [
        (sku, "somebody") for sku in (2, 5, 3)
    ]
    assert "4 rows (2 changed, 1 added, 1 removed)" in run.asked[0].content


@pytest.mark.full
def test_a_column_is_editable_without_a_row_key(human):
    """Rows are then identified by their number, and cannot be added or removed."""
    proposed = {"invoices": invoices.build_rows(3), "reference": "January"}
    human.will("review", "Approve", changes={2: {"iban": "DE1"}}, refused=True)
    human.will("review", "Approve", form={"invoices": []}, refused=True)
    human.will("review", "Approve", changes={2: {"due": date(2027, 3, 1)}})
    released = human.run(reviewing(proposed, edit=["invoices.due"])).xcom("review")
    proposed["invoices"][1]["due"] = date(2027, 3, 1)
    assert released == proposed


def test_a_revision_replaces_the_rows_and_the_attachments(human):
    """The rows are still compared with the same ``before``."""

    def revise(context, comment):
        return Question(result=invoices.build_rows(2, seed=1), attachments={"why.txt": comment})

    first = Question(result=invoices.build_rows(3), before=invoices.build_rows(1), attachments={"a.txt": "a"})
    human.will("review", "Reject", comment="Fewer")
    human.will("review", "Approve", exclude={"INV-4100": "Keep"})
    run = human.run(reviewing(first, row_key="number", allow_exclude=True, revise=revise, max_rounds=2))
    assert [one.attachments for one in run.asked] == [{"a.txt": b"a"}, {"why.txt": b"Fewer"}]
    assert run.xcom("review") == [invoices.build_rows(1)[0], invoices.build_rows(2, seed=1)[1]]


def test_attachments_are_templated(human, tmp_path):
    """Strings and object storage paths are rendered, and bytes are not."""
    (tmp_path / "entry.pdf").write_bytes(b"%PDF\xff")
    with DAG("attached") as dag:
        attachments = {
            "statement.pdf": ObjectStoragePath(f"file://{tmp_path}/{{{{ task.task_id }}}}.pdf"),
            "local.pdf": tmp_path / "entry.pdf",
            "query.sql": "select '{{ dag.dag_id }}'",
            "upstream.txt": task(task_id="report")(lambda: "Fine")(),
            "raw.bin": b"\0{{",
        }
        HITLEntryOperator(task_id="entry", subject="Check", attachments=attachments)
    human.will("entry", "OK")
    assert list(human.run(dag).asked[0].attachments.values()) == [
        *[b"%PDF\xff"] * 2,
        *(b"select 'attached'", b"Fine", b"\0{{"),
    ]


def test_a_test_has_the_limits_of_the_sites_store_but_never_uses_it(human, tmp_path, monkeypatch):
    """The photo is too large for the database."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__FILES_PATH", f"file://{tmp_path}/site")
    photo = bytes(6_500_000)
    with DAG("photo") as dag:
        HITLEntryOperator(task_id="entry", subject="Check", attachments={"photo.jpg": photo})
    human.will("entry", "OK")
    run = human.run(dag)
    assert (run.state, run.asked[0].attachments["photo.jpg"] == photo) == ("success", True)
    assert not (tmp_path / "site").exists()


def test_attachments_of_other_operators_in_default_args_are_ignored(human):
    """Slack operators take a list of this name, which the standard HITL operators ignore."""
    with DAG("shared_defaults", default_args={"attachments": [{"color": "good"}]}) as dag:
        HITLEntryOperator(task_id="entry", subject="Check")
        HITLEntryOperator.partial(task_id="mapped").expand(subject=["Check"])
        task.approval(task_id="review")(lambda: 1)()
    for name, option in (("entry", "OK"), ("mapped", "OK"), ("review", "Approve")):
        human.will(name, option)
    run = human.run(dag)
    assert (run.errors, run.state) == ({}, "success")


def test_a_local_attachment_is_not_needed_after_the_answer(human, tmp_path):
    """The task may resume on another worker."""
    (path := tmp_path / "report.txt").write_text("Fine")
    with DAG("local") as dag:
        arguments = {"subject": "Check", "attachments": {"report.txt": path}}
        HITLEntryOperator.partial(task_id="entry", notifiers=lambda _: path.unlink(), **arguments).expand(
            body=["One"]
        )
    human.will("entry", "OK")
    run = human.run(dag)
    assert (run.state, path.exists(), run.asked[0].attachments) == ("success", False, {"report.txt": b"Fine"})


def test_excluding_requires_a_row_key():
    """This is found when the Dag is parsed."""
    with pytest.raises(InvalidQuestion, match="row_key"):
        reviewing([], allow_exclude=True)
