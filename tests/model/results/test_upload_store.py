"""Uploads while their share is away, and the removal of those that no answer has used."""

from __future__ import annotations

import shutil
import tempfile
from unittest import mock

import pytest
from airflow.models.log import Log
from airflow.sdk import task
from airflow.utils.session import create_session
from sqlalchemy import delete
from tests.model.reviews import Review
from tests.model.uploading import (
    FILE,
    OTHER_PDF,
    PDF,
    CheckedContract,
    Store,
    Uploading,
    ask_for,
    review_draft,
    submit,
)

from airflow_handoff.decorators import ask
from airflow_handoff.doctor import files
from airflow_handoff.operators.hitl import HITLEntryOperator

PASSPORT = b"%PDF-1.7 passport"


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    return Store(tmp_path / "store", monkeypatch)


@pytest.mark.compat
@pytest.mark.parametrize("has_mount_point", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_share_that_is_away_is_an_outage(airflow, store, has_mount_point):
    approval, entry = review_draft(airflow, required_approvals=2), ask_for(airflow)
    value = approval.upload("ada", PDF)
    approval.approve("ada", signed=value)
    share = store.root.rename(store.root.with_name("away"))
    if has_mount_point:
        store.root.mkdir()

    page = submit(entry.open("ada").enter("field-1", "Typed"), "OK", field_0=("signed.pdf", PDF))
    assert (page.status, page.control("field-1")["value"], entry.paid) == (503, "Typed", [])
    assert (approval.send("bob").status_code, approval.download("bob", value).status_code) == (503, 503)
    attaching = Review(airflow, "Pay", attachments={"scan.pdf": PDF})
    assert (attaching.state("review"), "Mount its share" in str(airflow.last_error)) == ("failed", True)
    assert "Mount its share" in files.check_store()[0].said
    assert list(store.root.glob("*")) == []

    share.replace(store.root)
    approval.approve("bob")
    submit(page, "OK", field_0=("signed.pdf", PDF))
    assert [run.paid[0].signed.read_bytes() for run in (approval, entry)] == [PDF, PDF]


def test_retention_needs_no_step_and_an_emptied_directory_one(airflow, store):
    run = ask_for(airflow)
    run.upload("ada", PDF)
    store.list_paths()[0].unlink()
    shutil.rmtree(store.root / f"dag_id={run.dag_id}")
    run.upload("ada", PDF)
    shutil.rmtree(store.root)
    assert run.post("ada", PDF).status_code == 503
    (store.root / ".handoff").mkdir(parents=True)
    run.upload("ada", PDF)


@pytest.mark.compat
@pytest.mark.sql
def test_only_the_uploads_that_no_answer_has_named_are_removed(airflow, store):
    run = review_draft(airflow, required_approvals=2, attachments={"scan.pdf": b"%PDF-1.7 attached"})
    for content in (PASSPORT, b"%PDF-1.7 attached"):
        run.upload("ada", content)
    run.approve("ada", signed=run.upload("ada", PDF))
    assert PASSPORT in store.read_all()
    run.send("bob", "Reject", signed=run.upload("bob", OTHER_PDF))
    assert store.read_all() == {PDF, OTHER_PDF, b"%PDF-1.7 attached"}


def test_an_upload_stays_while_another_request_of_the_run_may_name_it(airflow, store):
    def build():
        HITLEntryOperator(task_id="other", subject="Send it", params={"signed": FILE})
        return HITLEntryOperator(task_id="review", subject="Send it", params={"signed": FILE}).output

    run = Uploading(airflow, build)
    for task_id in ("review", "other"):
        run.upload("ada", PASSPORT, task_id=task_id)
    run.send("ada", "OK", signed=run.upload("ada", PDF))
    assert store.read_all() == {PDF, PASSPORT}
    run.mark("other", "failed")
    assert store.read_all() == {PDF}


def test_an_upload_stays_while_a_later_question_of_its_task_is_open(airflow, store):
    @task.asking
    def review():
        ask("Continue?")
        return ask("Send the contract", form=CheckedContract).form

    run = Uploading(airflow, review)
    run.send("ada", "OK").raise_for_status()
    run.upload("bob", OTHER_PDF)
    run.send("ada", "OK", signed=run.upload("ada", b"%PDF-1.7 refused"))
    assert (run.paid, store.read_all()) == ([], {b"%PDF-1.7 refused", OTHER_PDF})
    run.send("ada", "OK", signed=run.upload("ada", PDF))
    assert store.read_all() == {b"%PDF-1.7 refused", PDF}


@pytest.mark.parametrize("doubt", ["secret", "turned away", "cleaned log", "earlier object", "no permission"])
def test_in_doubt_an_upload_is_kept_and_the_request_finishes(airflow, store, monkeypatch, doubt):
    field = "private_key" if doubt == "secret" else "signed"
    run = ask_for(airflow, {field: FILE})
    value = run.upload("ada", PASSPORT, field=field)
    if doubt == "secret":
        run.send("ada", "OK", private_key=value)
        assert (len(run.paid), store.read_all()) == (1, {PASSPORT})
        return
    if doubt == "turned away":
        store.is_down = True
        assert run.send("ada", "OK", signed=value).status_code == 503
        store.is_down = False
    elif doubt == "no permission":
        deny = mock.Mock(side_effect=PermissionError)
        monkeypatch.setattr("fsspec.implementations.local.LocalFileSystem.rm_file", deny)
    else:
        with create_session() as session:
            session.execute(delete(Log).filter_by(dag_id=run.dag_id))
    if doubt == "earlier object":
        run.upload("bob", PASSPORT)
    run.send("bob", "OK", signed=run.upload("bob", PDF))
    assert (len(run.paid), store.read_all()) == (1, {PASSPORT, PDF})


def test_a_form_gets_503_without_a_temporary_directory(airflow, store, monkeypatch):
    page = ask_for(airflow, {"signed": FILE}).open("ada")
    monkeypatch.setattr(tempfile, "tempdir", str(store.root / "missing"))
    page = submit(page, "OK", field_0=("a.pdf", PDF * 100_000))
    assert (page.status, "Nothing was saved" in page.text) == (503, True)


def test_a_form_keeps_a_quote_in_a_name(airflow):
    run = ask_for(airflow)
    submit(run.open("ada"), "OK", field_0=("pipe 3%22 100%25.pdf", PDF))
    assert run.paid[0].signed.name == 'pipe 3" 100%25.pdf'


def test_a_backup_reports_the_file_of_a_secret_field(airflow, cli, tmp_path):
    run = ask_for(airflow, {"authorization": FILE})
    run.send("ada", "OK", authorization=run.upload("ada", PDF, field="authorization"))
    result = cli("backup", tmp_path / "backup.zip", "--dag-id", run.dag_id)
    assert result.output.count("The file in 'authorization'") == 1
