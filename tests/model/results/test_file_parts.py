"""Files are stored in parts that fit the defaults of nginx and MySQL."""

from __future__ import annotations

import hashlib
import json
import random

import pytest
from airflow.models import xcom
from airflow.utils.session import create_session
from sqlalchemy import delete, select
from tests.model.exports import export_sheets, read_released_rows
from tests.model.reviews import Review

from airflow_handoff._request.files import uploads
from airflow_handoff.decorators import Question

XCOM = getattr(xcom, "XComModelV2", xcom.XComModel)


def scan(size):
    """Return a result with an attachment that does not compress."""
    return Question(result="Pay", attachments={"scan.pdf": random.Random(size).randbytes(size)})


def sha256_of(question):
    return hashlib.sha256(question.attachments["scan.pdf"]).hexdigest()


def download(run, question):
    return run.airflow.call("ada", "GET", f"{run.api}/requests/review/files/{sha256_of(question)}")


def stored_sizes(sha256):
    with create_session() as session:
        values = session.scalars(select(XCOM.value).where(XCOM.key.contains(sha256)))
        return [len(json.dumps(value)) for value in values]


@pytest.mark.full
def test_an_attachment_of_five_megabytes_survives_a_retry(airflow):
    question = scan(5 * 2**20)
    run = Review(airflow, question, required_approvals=2, retries=1, retry_delay=0)
    assert max(stored_sizes(sha256_of(question))) < 128 * 1024
    run.retry("ada")
    assert download(run, question).content == question.attachments["scan.pdf"]
    run.approve("bob")
    assert run.paid == ["Pay"]


@pytest.mark.parametrize("damage", ["deleted", "changed"])
def test_a_damaged_part_is_detected(airflow, damage):
    question = scan(400_000)
    run = Review(airflow, question)
    key = f"handoff_file_{sha256_of(question)}_2"
    if damage == "changed":
        run.replace_xcoms(key, {"version": 2, "data": "A" * 100_000})
    else:
        with create_session() as session:
            session.execute(delete(XCOM).where(XCOM.key == key))
    response = run.send("ada")
    assert response.status_code == 409
    assert "scan.pdf" in response.text
    assert run.paid == []


def test_a_file_in_one_large_part_is_still_read(airflow, monkeypatch):
    """Release 0.3 wrote every file like that."""
    question = scan(150_000)
    with monkeypatch.context() as earlier:
        earlier.setattr(uploads, "_PART_CHARS", 10**8)
        run = Review(airflow, question)
    assert download(run, question).content == question.attachments["scan.pdf"]


def test_a_table_in_parts_is_released_and_kept_for_the_export(airflow):
    choose = random.Random(0)
    rows = [{"id": number, "reference": choose.randbytes(300).hex()} for number in range(400)]
    run = Review(airflow, rows, row_key="id", allow_exclude=True)
    run.approve("ada", excluded_rows={"0": "Twice"})
    assert run.paid == [rows[1:]]
    run.call("rita", "DELETE", run.path)
    assert read_released_rows(export_sheets(run)) == rows[1:]
