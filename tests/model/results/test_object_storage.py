"""Attachments in ``[handoff] files_path``, here a directory.

``tests/system/deployments/test_s3.py`` uses S3.
"""

from __future__ import annotations

import hashlib
import json
import threading
import zipfile
from datetime import timedelta

import pytest
from airflow.models import xcom
from airflow.models.log import Log
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, pay
from sqlalchemy import delete, select
from tests.model.object_storage import SCAN, SETTING, Store, review_scan
from tests.model.reviews import Review, link

from airflow_handoff._store import objects
from airflow_handoff.decorators import Question, ask
from airflow_handoff.operators.hitl import HITLOperator
from airflow_handoff.server.services import object_reads
from airflow_handoff.server.services.answers.answer import AnswerService

XCOM = getattr(xcom, "XComModelV2", xcom.XComModel)
SHA256 = hashlib.sha256(SCAN).hexdigest()


def download(run, user="ada"):
    return run.airflow.call(user, "GET", f"{run.api}/requests/review/files/{SHA256}")


def open_record(run):
    return run.open("ada", run.url.replace("/answer", "/record"))


def read_file_records():
    """Return the XComs and the audit log entries of files, as text."""
    xcoms = select(XCOM.value).where(XCOM.key.contains(SHA256))
    entries = select(Log.extra).filter_by(event="handoff_file").where(Log.extra.contains(SHA256))
    with create_session() as session:
        return [*map(json.dumps, session.scalars(xcoms)), *session.scalars(entries)]


def back_up(cli, run, path):
    """Return the result of the command, and the files in the backup."""
    result = cli("backup", str(path), "--dag-id", run.dag_id)
    if not path.exists():
        return result, None
    with zipfile.ZipFile(path) as archive:
        return result, [archive.read(name) for name in archive.namelist() if name.startswith("files/")]


@pytest.mark.compat
def test_a_scan_is_only_in_the_store_and_outlives_its_retry_and_its_run(airflow, store):
    earlier_chars = len("".join(read_file_records()))
    run = review_scan(airflow, required_approvals=2, retries=1, retry_delay=0, signed_links=True)
    path = store.root / f"dag_id={run.dag_id}" / "run_id=R" / SHA256
    first_inode = path.stat().st_ino
    assert airflow.call(None, "GET", run.open(None, link(run, "bob")).file_urls[0]).content == SCAN
    run.retry("ada")
    run.approve("bob")
    assert run.paid == ["Pay"]
    assert (store.list_files(), path.stat().st_ino) == ([path], first_inode)
    assert 0 < len("".join(read_file_records())) - earlier_chars < 5_000

    run.call("rita", "DELETE", run.path)
    assert download(run).content == SCAN
    assert "Cannot be read" not in open_record(run).text
    assert download(run, user=None).status_code == 401
    path.unlink()
    assert download(run).status_code == 404
    assert "Cannot be read" in open_record(run).text


def test_rows_comparisons_and_short_strings_need_no_store(airflow, store):
    store.is_down = True
    texts = {"mail.txt": "é" * 20_000}
    comparison = Review(airflow, Question(result="New", before="Old\n" * 9_000, attachments=texts))
    table = Review(airflow, [{"id": 1}], row_key="id")
    for run in (comparison, table):
        assert "unavailable" not in run.open("ada").text
        run.approve("ada")
        assert run.paid
    assert (store.reads, store.list_files()) == ([], [])


def test_a_request_that_was_pending_before_the_setting_can_be_approved(airflow, tmp_path, monkeypatch):
    run = review_scan(airflow)
    store = Store(tmp_path, monkeypatch)
    store.is_down = True
    assert download(run).content == SCAN
    run.approve("ada")
    assert run.paid == ["Pay"]


@pytest.mark.parametrize("rule", [{}, {"approve_if": True}])
def test_the_task_fails_if_the_api_server_has_another_path(airflow, store, monkeypatch, rule):
    read_back = object_reads.read_back

    def read_back_elsewhere(*arguments):
        with monkeypatch.context() as server:
            server.setenv(SETTING, f"file://{store.root}-of-the-server")
            return read_back(*arguments)

    monkeypatch.setattr(object_reads, "read_back", read_back_elsewhere)
    run = review_scan(airflow, **rule)
    assert (run.state("review"), run.paid) == ("failed", [])
    assert "'scan.jpg'" in str(airflow.last_error)
    assert f"missing in file://{store.root}-of-the-server" in str(airflow.last_error)


def test_the_task_continues_without_the_plugin(airflow, store, separate_execution_api):
    run = review_scan(airflow)
    assert (run.state("review"), store.reads) == ("pending", [])
    assert download(run).content == SCAN


def test_a_changed_object_cannot_be_read_and_a_clear_repairs_it(airflow, store):
    run = review_scan(airflow)
    (path,) = store.list_files()
    path.write_bytes(SCAN[:-1] + b"?")
    assert "because “scan.jpg” cannot be opened" in run.open("ada").press("Approve").text
    path.write_bytes(SCAN[:9] + b"?" + SCAN[10:])
    assert "because “scan.jpg” cannot be opened" in run.open("ada").text
    assert (download(run).status_code, run.send("ada").status_code) == (404, 409)
    run.clear("review", include_downstream=True)
    run.approve("ada")
    assert run.paid == ["Pay"]


def test_a_request_survives_the_cleaning_of_its_xcoms(airflow, store):
    run = review_scan(airflow)
    with create_session() as session:
        session.execute(delete(XCOM).where(XCOM.key == f"handoff_file_{SHA256}_object"))
    assert download(run).content == SCAN


def test_an_outage_is_not_a_loss(airflow, store, cli, tmp_path):
    files = {"scan.jpg": SCAN, "other.bin": b"\0"}
    run = Review(airflow, "Pay", attachments=files, edit=True)
    earlier_page = run.open("ada")
    store.is_down = True
    response = download(run)
    assert (response.status_code, response.headers["retry-after"]) == (503, "10")
    assert "Try again later" in response.text
    assert run.send("ada").status_code == 503
    result, saved_files = back_up(cli, run, tmp_path / "backup.zip")
    assert (result.exit_code != 0, saved_files) == (True, None)

    store.reads.clear()
    page = run.open("ada")
    assert (page.status, page.text.count("Cannot be opened now"), len(store.reads)) == (200, 2, 1)
    page = earlier_page.enter("comment", "Checked by phone").press("Approve")
    assert (page.status, len(store.reads), run.state("review")) == (503, 2, "pending")
    assert page.control("comment")["value"] == "Checked by phone"
    assert "“scan.jpg” cannot be opened" not in page.text
    assert "secret-host" not in page.response.text + response.text

    store.is_down = False
    page.press("Check again").press("Approve")
    assert run.paid == ["Pay"]
    store.is_down = True
    assert "Its storage is unavailable" in open_record(run).text


def test_a_delayed_answer_reads_each_file_once(airflow, store, monkeypatch):
    run = review_scan(airflow)
    waits = [0.01] * 4
    monkeypatch.setattr(AnswerService, "_compute_resume_wait", lambda *_: waits.pop() if waits else 0)
    store.reads.clear()
    run.approve("ada")
    assert (waits, len(store.reads), run.paid) == ([], 1, ["Pay"])


def test_a_function_that_asks_can_be_rejected_during_an_outage(airflow, store):
    """It builds its question again when it resumes."""

    @task.asking(attachments={"scan.jpg": SCAN})
    def review():
        return ask("Pay?", options=["Approve", "Reject"]).chosen_options

    run = Payments(airflow, lambda: pay(review()))
    assert len(store.list_files()) == 1
    store.is_down = True
    run.answer("review", "Reject")
    assert [list(options) for options in run.paid] == [["Reject"]]


def test_an_approval_can_be_rejected_during_an_outage(airflow, store):
    run = review_scan(airflow)
    store.is_down = True
    assert run.send("ada", "Reject").status_code == 200
    assert run.state("pay") == "skipped"


@pytest.mark.parametrize("is_lost", [False, pytest.param(True, marks=pytest.mark.full)])
@pytest.mark.parametrize(("has_tried", "state"), [(True, "failed"), (False, "success")])
def test_a_timeout_does_not_override_an_answer_that_a_file_has_stopped(
    airflow, store, is_lost, has_tried, state
):
    question = {"subject": "Pay?", "options": ["Yes", "No"], "attachments": {"scan.jpg": SCAN}}
    timeout = {"defaults": "Yes", "response_timeout": timedelta(minutes=10)}
    run = Payments(airflow, lambda: HITLOperator(task_id="review", **question, **timeout))
    (path,) = store.list_files()
    path.unlink()
    store.is_down = not is_lost
    if has_tried:
        run.answer("review", "No", status=409 if is_lost else 503)
    path.write_bytes(SCAN)
    store.is_down = False
    airflow.clock.shift(timedelta(minutes=11))
    airflow.advance(run.dag_id)
    assert run.state("review") == state


def test_a_page_says_which_file_keeps_the_user_from_answering(airflow, store):
    arguments = {"subject": "Pay?", "options": ["Yes", "No"], "attachments": {"scan.jpg": SCAN}}
    run = Payments(airflow, lambda: HITLOperator(task_id="review", **arguments))
    approval = review_scan(airflow)
    for path in store.list_files():
        path.unlink()
    page = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=review")
    assert "cannot answer now, because “scan.jpg” cannot be opened" in page.text
    assert "cannot approve now, because “scan.jpg”" in approval.open("ada").text
    store.is_down = True
    assert "because the attachments cannot be opened" in approval.open("ada").text


def test_a_backup_has_the_scan_of_an_unanswered_request_of_a_deleted_dag(airflow, store, cli, tmp_path):
    run = review_scan(airflow)
    run.call("rita", "DELETE", run.path)
    assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").status_code == 204
    assert back_up(cli, run, tmp_path / "backup.zip")[1] == [SCAN]


def test_without_snapshots_a_deleted_run_serves_no_file_but_its_objects_remain(airflow, store, configure):
    configure("audit_snapshots", "False")
    run = review_scan(airflow)
    assert download(run).content == SCAN
    run.approve("ada")
    run.call("rita", "DELETE", run.path)
    assert download(run, "admin").status_code == 404
    assert len(store.list_files()) == 1


def test_a_record_of_a_later_release_is_not_taken_for_a_loss(airflow, store):
    run = review_scan(airflow)
    run.replace_xcoms(f"handoff_file_{SHA256}", {"version": 2})
    response = download(run)
    assert (response.status_code, "Upgrade" in response.text) == (503, True)


@pytest.mark.parametrize("problem", ["moved", "outage", "no record"])
@pytest.mark.parametrize("on_timeout", ["auto_approve", pytest.param("reject", marks=pytest.mark.full)])
def test_a_timeout_does_not_approve_a_scan_that_cannot_be_read(airflow, store, problem, on_timeout):
    run = review_scan(airflow, on_timeout=on_timeout, response_timeout=timedelta(minutes=10))
    store.is_down = problem == "outage"
    if problem == "moved":
        store.root.rename(store.root.with_name("elsewhere"))
    elif problem == "no record":
        with create_session() as session:
            session.execute(delete(XCOM).where(XCOM.key.contains(SHA256)))
            session.execute(delete(Log).filter_by(event="handoff_file", dag_id=run.dag_id))
    airflow.clock.shift(timedelta(minutes=11))
    airflow.advance(run.dag_id)
    assert (run.state("review"), run.paid) == ("success" if on_timeout == "reject" else "failed", [])
    assert ("'scan.jpg' cannot be read" in str(airflow.last_error)) == (on_timeout != "reject")


def test_a_task_waits_for_a_store_that_is_busy(airflow, store, monkeypatch):
    """The read takes longer than all attempts that a failing store gets."""
    is_free = threading.Event()
    read_back, read_object, replies = object_reads.read_back, objects.read_object, []

    def read_back_briefly(record, sha256, size, _timeout):
        if len(replies) == 6:
            is_free.set()
        replies.append(read_back(record, sha256, size, 10 if is_free.is_set() else 0.01))
        return replies[-1]

    monkeypatch.setattr(objects, "read_object", lambda *a: is_free.wait(10) and read_object(*a))
    monkeypatch.setattr(object_reads, "read_back", read_back_briefly)
    run = review_scan(airflow)
    is_free.set()
    assert (run.state("review"), len(store.reads)) == ("pending", 1)


def test_an_attachment_is_not_compressed(airflow, store):
    run = Review(airflow, Question(result="Pay", attachments={"rows.csv": b"1,2\n" * 9_000}))
    sha256 = hashlib.sha256(b"1,2\n" * 9_000).hexdigest()
    for path in (
        f"{run.api}/requests/review/files/{sha256}",
        f"{run.url.replace('/answer', '/file')}&sha256={sha256}",
    ):
        response = airflow.call("ada", "GET", path, headers={"accept-encoding": "gzip"})
        assert (response.status_code, response.headers.get("content-encoding")) == (200, "identity")


def test_a_page_reads_only_the_beginning_of_a_file(airflow, store):
    """That part ends inside a character."""
    run = Review(airflow, Question(result="Pay", attachments={"rows.csv": "a" + "😀,1\n" * 400_000}))
    store.reads.clear()
    page = run.open("ada").text
    assert ("😀,1" in page, "Only the beginning is shown" in page) == (True, True)
    assert [size for _, size, *_ in store.reads] == [256 * 1024]
