"""The inbox finds the rows that the history does, and narrowing a search does not change its results."""

from __future__ import annotations

from collections import Counter
from datetime import date, timedelta
from decimal import Decimal
from random import Random

import pytest
from airflow.models import Log
from airflow.providers.standard.operators.hitl import ApprovalOperator as StandardApprovalOperator
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments
from sqlalchemy import delete
from tests.model.history_pages import read_list_rows
from tests.model.reviews import Review
from tests.tiers import list_seeds

from airflow_handoff._store import history, search_scope
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._store.sql import get_dialect

pytestmark = pytest.mark.sql

QUORUM = {"assigned_users": ["ada", "bob"], "required_approvals": 2}
ROWS = [
    {
        "number": f"INV-{number:04}",
        "supplier": supplier,
        "amount": Decimal("1200.50") + number,
        "due": date(2027, 1, 31) if number % 2 else None,
        "password": "made-up-secret",
    }
    for number, supplier in enumerate(["AT&T", *["Acme"] * 297, "ÉCOLE", "Müller"])
]
TABLE = {"row_key": "number", "edit": ["amount"], "allow_exclude": True}
#: Each is in only one place of one request.
WORDS = {
    "subject": "Söhne",
    "body": "\N{KELVIN SIGN}ühlung",
    "form": 'C:\\Temp"x"',
    "input": "50%_off",
    "result": "Überweisung",
    "proposed": "712005",
    "cell": "AT&T",
    "deleted": "請求書No7",
}


def find_words(run, page, words):
    return [word for word in words if read_list_rows(run, page, "bob", text=word)]


@pytest.mark.compat
def test_inbox_finds_the_same_cells_as_the_history(airflow):
    run = Review(airflow, ROWS, **TABLE, **QUORUM)
    found = ["at&t", "ÉCOLE", "école", "INV-0299", "MÜLLER payment", "1450.50", "2027-01-31"]
    words = [*found, "INV-0300", "made-up-secret"]
    assert find_words(run, "inbox", words) == found
    run.approve("ada", row_changes={"INV-0100": {"amount": "7.25"}}, excluded_rows={"INV-0250": "Paid"})
    found.remove("1450.50")
    assert find_words(run, "inbox", words) == found
    run.approve("bob")
    assert find_words(run, "history", words) == found


@pytest.mark.full
@pytest.mark.compat
def test_inbox_finds_only_the_mapped_item_with_the_row(airflow):
    def review(start):
        return ROWS[start : start + 150]

    run = Payments(airflow, lambda: task.approval(**TABLE)(review).expand(start=[0, 150]))
    (row,) = read_list_rows(run, "inbox", "bob", text="INV-0299")
    assert "item 2" in row


@pytest.fixture(scope="module")
def dag_ids(airflow):
    """Dags whose requests are closed, each with its words in other columns."""
    if get_dialect() != "postgresql":
        pytest.skip("only searches on PostgreSQL are narrowed")
    texts = {"subject": WORDS["subject"], "body": WORDS["body"], "params": {"path": WORDS["form"]}}
    standard = Payments(airflow, lambda: StandardApprovalOperator(task_id="ask", **texts))
    standard.answer("ask", "Approve", path=WORDS["input"])
    retry = {"retries": 1, "retry_delay": timedelta(0)}
    voted = Review(airflow, {"quantity": int(WORDS["proposed"])}, edit=True, **QUORUM, **retry)
    voted.approve("ada", quantity=48)
    voted.retry("bob")
    deleted = Review(airflow, ROWS, subject=WORDS["deleted"], **TABLE)
    deleted.approve("cleo")
    assert deleted.call("rita", "DELETE", deleted.path).is_success
    # Its row has the result in Markdown, with an escape character.
    unprocessed = Review(airflow, {"kind": f"{WORDS['result']}*bank"})
    assert unprocessed.call("admin", "PATCH", f"/api/v2/dags/{unprocessed.dag_id}", is_paused=True).is_success
    unprocessed.approve("dan")
    with create_session() as session:
        session.execute(delete(Log).where(Log.dag_id.in_([standard.dag_id, unprocessed.dag_id])))
    return [run.dag_id for run in (standard, voted, deleted, unprocessed)]


def vary_word(word, random):
    start = random.randrange(len(word))
    part = random.choice([word, word[start:], word[: start + 1]])
    return random.choice([str, str.lower, str.upper])(part)


@pytest.mark.full
@pytest.mark.parametrize("seed", list_seeds(ci=[0], full=4, matrix=20))
def test_narrowing_does_not_change_a_result(dag_ids, monkeypatch, seed):
    random = Random(seed)
    words = [*WORDS.values(), *dag_ids, "kühlung", "ung*bank", "ada", "Example", "January", "null", "absent"]
    variants = [
        " ".join(vary_word(word, random) for word in random.sample(words, random.choice((1, 1, 2))))
        for _ in range(40)
    ]
    reached = Counter()
    for text in (*words, *variants):
        monkeypatch.setattr(
            search_scope, "MAX_MATCHES", 2_000 if text in words else random.choice((3, 2_000))
        )
        filters = RequestFilters(dag_ids, text=text)
        narrowed = search_scope.narrow_search(filters)
        expected = history.read_keys(filters, "newest", 10)
        assert history.read_keys(narrowed, "newest", 10) == expected, text
        reached.update(key.dag_id for key in expected if len(narrowed.dag_ids) == 1)
    assert set(reached) == set(dag_ids)
