"""A file in an answer, with a directory as the store.

``tests/system/browsers/test_uploads.py`` uses a browser.
"""

from __future__ import annotations

import hashlib
import zipfile
from datetime import timedelta
from urllib.parse import parse_qs, urlsplit

import pytest
from airflow.sdk import task
from pydantic import BaseModel
from tests.model.reviews import link
from tests.model.uploading import (
    BYTES,
    FILE,
    OTHER_PDF,
    PDF,
    CheckedContract,
    Contract,
    Draft,
    Store,
    Uploading,
    ask_for,
    review_draft,
    submit,
)

from airflow_handoff._request.files import file_checks
from airflow_handoff._store.objects import TEST_STORE_VARIABLE
from airflow_handoff.decorators import ask
from airflow_handoff.files import FileUnreadable, UploadedFile
from airflow_handoff.operators.hitl import HITLEntryOperator
from airflow_handoff.server.services.uploads import MAX_UNUSED_UPLOADS


class Deal(BaseModel):
    contract: Contract


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    return Store(tmp_path / "store", monkeypatch)


def describe(content):
    return {"sha256": hashlib.sha256(content).hexdigest()}


def list_hashes(page):
    return [parse_qs(urlsplit(url).query)["sha256"][0] for url in page.file_urls]


@pytest.mark.compat
def test_the_next_task_reads_the_file_and_the_record_has_its_hash(airflow, store, cli, tmp_path):
    run = ask_for(airflow)
    unused = run.upload("ada", OTHER_PDF)
    value = run.upload("ada", PDF, "C:\\scans\\.\u202eContract.PDF")
    assert value == {"name": "Contract.PDF", "size": len(PDF), "uploaded_to": f"{run.dag_id}/R"} | describe(
        PDF
    )
    assert run.download("admin", value).status_code == 404
    assert airflow.call(
        "admin", "GET", f"{run.url.replace('answer', 'file')}&sha256={value['sha256']}"
    ).is_error
    assert run.send("ada", "OK", signed=value).status_code == 200
    (contract,) = run.paid
    assert (contract.signed.read_bytes(), contract.receipt) == (PDF, None)
    assert list_hashes(run.open("bob")) == [value["sha256"]]

    run.call("rita", "DELETE", run.path)
    record = run.open("bob", run.url.replace("/answer", "/record")).text
    assert "Contract.PDF Uploaded by Ada Example, 22 bytes" in record
    assert f"SHA-256 {value['sha256']}" in record
    assert (run.download("bob", value).content, run.download("admin", unused).status_code) == (PDF, 404)
    (decision,) = airflow.call("admin", "GET", f"/handoff/v1/audit?full=true&dag_id={run.dag_id}").json()[
        "entries"
    ]
    assert [(file["name"], file["sha256"]) for file in decision["files"]] == [
        ("Contract.PDF", value["sha256"])
    ]
    assert cli("backup", tmp_path / "backup.zip", "--dag-id", run.dag_id).exit_code == 0
    with zipfile.ZipFile(tmp_path / "backup.zip") as archive:
        assert [archive.read(name) for name in archive.namelist() if name.startswith("files/")] == [PDF]


def test_only_a_user_who_may_answer_now_can_upload(airflow, store):
    run = review_draft(airflow, assigned_users=["ada", "bob"], required_approvals=2, signed_links=True)
    used_link = run.open(None, link(run, "ada"))
    token = used_link.control("token")["value"]
    used_link.press("Approve")

    def post_to_link(token):
        url = "/handoff/link/file?field=signed&name=a.pdf"
        return airflow.call(None, "POST", url, content=PDF, headers=BYTES | {"handoff-link": token})

    statuses = {user: run.post(user, PDF).status_code for user in (None, "rita", "viewer")}
    assert statuses == {None: 401, "rita": 403, "viewer": 403}
    assert [post_to_link(text).status_code for text in (token, "", f"{token}x")] == [410, 403, 403]
    assert submit(used_link, "Approve", field_1=("a.pdf", PDF)).status == 410
    assert submit(used_link, "Approve", field_1=("a.pdf", PDF * 20_000)).status == 413
    assert run.post("bob", PDF, headers={"content-type": "text/plain"}).status_code == 415
    page_url = f"{run.url.replace('answer', 'file')}&field=signed&name=a.pdf"
    for user, headers, status in ((None, BYTES, 401), ("viewer", BYTES, 403), ("bob", {}, 415)):
        assert airflow.call(user, "POST", page_url, content=PDF, headers=headers).status_code == status
    assert airflow.call(None, "POST", f"{run.api}/callbacks/file", content=PDF * 20_000).status_code == 413
    page = run.open("bob")
    page.user = "rita"
    assert submit(page, "Approve", field_1=("a.pdf", PDF)).status == 403
    assert store.read_all() == set()

    assert post_to_link(run.open(None, link(run, "bob")).control("token")["value"]).status_code == 200
    assert store.read_all() == {PDF}
    run.approve("bob")
    assert run.post("bob", OTHER_PDF).status_code == 409
    assert store.read_all() == set()


def test_a_refused_upload_leaves_no_object(airflow, store):
    run = ask_for(airflow)
    responses = {
        "is empty": (run.post("ada", b""), 400),
        "takes only PDF files": (run.post("ada", PDF, "contract.pdf.exe"), 400),
        "it is not a PDF": (run.post("ada", b"<h1>Session expired</h1>"), 400),
        "it is a ZIP archive": (run.post("ada", b"PK\x03\x04" + PDF), 400),
        "no file field 'note'": (run.post("ada", PDF, field="note"), 400),
        "exceeds the limit of 1,000 bytes.": (run.post("ada", b"x" * 1001), 413),
        "the limit of 1,000 bytes": (run.post("ada", iter([b"x" * 600] * 2)), 413),
        "25 MB at most": (run.post("ada", PDF, headers=BYTES | {"content-length": str(2**31)}), 413),
    }
    for reason, (response, status) in responses.items():
        assert (response.status_code, reason in response.json()["detail"]) == (status, True), response.text
    multipart = {"content-type": "multipart/form-data; boundary=B"}
    assert airflow.call("ada", "POST", run.url, content=b"damaged", headers=multipart).status_code == 400
    assert store.read_all() == set()

    values = [run.upload("ada", PDF + b"%d" % number) for number in range(MAX_UNUSED_UPLOADS)]
    assert "20 unsent files" in run.post("ada", PDF).json()["detail"]
    assert len(store.read_all()) == MAX_UNUSED_UPLOADS
    assert run.upload("ada", PDF + b"0") == values[0]
    run.upload("bob", PDF)


def test_an_answer_names_only_a_file_of_its_own_user_and_request(airflow):
    run = review_draft(airflow)
    value = run.upload("ada", PDF)
    elsewhere = review_draft(airflow).upload("bob", PDF)
    attempts = [
        run.send("bob", signed=value),
        run.send("bob", "Reject", note=[value]),
        run.send("bob", signed=elsewhere),
        run.send("ada", signed=value | {"name": "other.pdf"}),
    ]
    for response in attempts:
        assert (response.status_code, "you have not uploaded" in response.text) == (400, True)
    assert "upload a file" in run.send("ada", signed=value | {"size": "22"}).text
    assert run.download("bob", value).status_code == 404


@pytest.mark.parametrize("by_link", [False, pytest.param(True, marks=pytest.mark.full)])
def test_the_input_stays_after_a_refused_file_an_outage_and_a_refused_answer(airflow, store, by_link):
    run = ask_for(airflow, CheckedContract, signed_links=True)

    def open_page():
        return run.open(None, link(run, "ada")) if by_link else run.open("ada")

    page = submit(open_page().enter("field-1", "Typed"), "OK")
    assert "Signed: This field is required" in page.text
    page = submit(page, "OK", field_0=("big.pdf", b"x" * 300_000), field_2=("receipt.png", b"receipt"))
    assert (page.status, "Your answer was not saved. “big.pdf” was not uploaded" in page.text) == (413, True)
    store.is_down = True
    page = submit(page, "OK", field_0=("contract.pdf", PDF))
    assert (page.status, "secret-host" in page.response.text) == (503, False)
    store.is_down = False
    submit(page.press("Check again"), "OK", field_0=("blank.pdf", b"%PDF-1.7"))

    page = open_page()
    assert "Signed: It has no signature." in page.text
    assert "blank.pdf (8 bytes" in page.text
    submit(page, "OK", field_0=("contract.pdf", PDF))
    (contract,) = run.paid
    assert (contract.signed.read_bytes(), contract.note) == (PDF, "Typed")
    assert contract.receipt.read_bytes() == b"receipt"


def test_the_timeline_has_every_field_before_the_task_resumes(airflow, monkeypatch):
    run = ask_for(airflow, CheckedContract)
    monkeypatch.setattr(airflow, "advance", lambda dag_id: None)  # No worker is free.
    page = run.open("ada").enter("field-1", "Typed")
    submit(page, "Send", field_0=("contract.pdf", PDF), field_2=("receipt.png", b"receipt"))
    timeline = run.open("ada").text.partition("Timeline")[2]
    assert [text for text in ("contract.pdf", "Typed", "receipt.png") if text not in timeline] == []


def test_back_keeps_the_file_and_a_refused_one_is_not_replaced_by_the_earlier(airflow):
    run = review_draft(airflow)
    summary = submit(run.open("ada").enter("field-0", "Typed"), "Approve", field_1=("contract.pdf", PDF))
    assert "Check your changes" in summary.text
    assert "contract.pdf (22 bytes" in summary.text
    page = submit(summary.press("Back"), "Approve", field_1=("empty.pdf", b""))
    assert ("the file is empty" in page.text, "Check your changes" in page.text, run.paid) == (
        True,
        False,
        [],
    )
    submit(page, "Approve").press("Approve")
    (draft,) = run.paid
    assert (draft.note, draft.signed.read_bytes()) == ("Typed", PDF)


def test_replacing_a_file_is_a_correction_and_the_first_approver_can_open_her_own(airflow):
    run = review_draft(airflow, required_approvals=2)
    first = run.upload("ada", PDF)
    run.approve("ada", signed=first)
    page = run.open("bob")
    assert "Uploaded by Ada Example" in page.text
    assert airflow.call("bob", "GET", page.file_urls[0]).content == PDF
    submit(page, "Approve", field_1=("changes.diff", OTHER_PDF)).press("Approve")
    assert run.paid == []

    page = run.open("ada")
    assert "contract.pdf → changes.diff" in page.text
    assert "uploaded_to" not in page.text
    assert {airflow.call("ada", "GET", url).content for url in page.file_urls} == {PDF, OTHER_PDF}
    submit(page, "Approve")
    assert run.paid[0].signed.read_bytes() == OTHER_PDF
    assert (
        "contract.pdf (in an earlier answer)" in run.open("ada", run.url.replace("/answer", "/record")).text
    )
    assert run.download("ada", first).content == PDF


def test_a_file_can_be_removed(airflow):
    run = review_draft(airflow, required_approvals=2)
    run.approve("ada", signed=run.upload("ada", PDF))
    submit(run.open("bob").enter("Remove Signed", True), "Approve").press("Approve")
    run.approve("ada")
    assert run.paid == [Draft(note="First")]


@pytest.mark.compat
def test_a_retry_keeps_the_file_and_a_clear_asks_again(airflow):
    run = review_draft(airflow, required_approvals=2, retries=1, retry_delay=0)
    value = run.upload("ada", PDF)
    unsent = run.upload("bob", OTHER_PDF)
    body = {"options": ["Approve"], "data": {"signed": value}}
    airflow.call("ada", "POST", f"{run.api}/answer/review", json=body)
    assert airflow.advance(run.dag_id, kill_after=1)
    assert airflow.task_instance(run.dag_id, "review").try_number == 2
    assert run.request()["files"] == [value]
    run.approve("bob", signed=unsent)

    path = f"/api/v2/dags/{run.dag_id}/clearTaskInstances"
    clear = {"dry_run": False, "only_failed": False, "dag_run_id": "R", "include_downstream": True}
    assert run.call("admin", "POST", path, task_ids=["review"], **clear).status_code == 200
    page = run.open("ada").enter("field-0", "Typed")
    assert airflow.call("admin", "POST", path, json=clear | {"task_ids": ["review"]}).is_success
    page = submit(
        page, "Approve", field_1=("late.pdf", b"%PDF-1.7 late")
    )  # The task has not asked again yet.
    assert (page.status in (404, 409), "Typed" in page.response.text) == (True, True)
    assert run.request()["files"] == []
    assert run.send("ada", signed=value).status_code == 400


def test_a_changed_object_can_be_neither_approved_nor_read(airflow, store):
    run = review_draft(airflow, required_approvals=2)
    value = run.upload("ada", PDF)
    run.approve("ada", signed=value)
    (path,) = store.list_paths()
    path.write_bytes(OTHER_PDF)
    response = run.send("bob")
    assert (response.status_code, "'contract.pdf' cannot be read" in response.text) == (409, True)
    assert "upload the file again" in response.text
    assert run.download("bob", value).status_code == 404
    with pytest.raises(FileUnreadable, match=r"contract\.pdf"):
        UploadedFile(**value).read_bytes()
    page = run.open("bob")
    assert "Cannot be opened" in page.text
    submit(page, "Approve", field_1=("contract.pdf", PDF))  # The same file repairs the object.
    assert run.paid[0].signed.read_bytes() == PDF


def test_airflows_form_keeps_the_file_and_links_to_the_page(airflow):
    run = review_draft(airflow, required_approvals=2)
    run.approve("ada", signed=run.upload("ada", PDF))
    path = f"{run.path}/taskInstances/review/-1/hitlDetails"
    browser = {"referer": f"http://testserver/dags/{run.dag_id}/runs/R/tasks/review/required_actions"}
    detail = airflow.call("bob", "GET", path, headers=browser | {"sec-fetch-site": "same-origin"}).json()
    assert "signed" not in detail["params"]
    assert "Open the request page to see or upload a file" in detail["body"]
    assert run.call(
        "bob", "PATCH", path, chosen_options=["Approve"], params_input={"note": "First"}
    ).is_success
    assert run.paid[0].signed.read_bytes() == PDF


def start_later_request(airflow, convert, **arguments):
    """Answer an entry with a file, and return the run in which ``review`` holds it."""

    def review(values):
        return convert(values["signed"])

    def build():
        entry = HITLEntryOperator(task_id="entry", subject="Send it", params={"signed": FILE})
        return task.approval(**arguments)(review)(entry.output["params_input"])

    run = Uploading(airflow, build)
    value = run.upload("ada", b"<svg onload=alert(1)>", "contract.svg", task_id="entry")
    assert run.call(
        "ada", "POST", f"{run.api}/answer/entry", options=["OK"], data={"signed": value}
    ).is_success
    return run, value


@pytest.mark.parametrize("edit", [False, True])
@pytest.mark.parametrize(
    "convert",
    [
        dict,
        pytest.param(lambda value: {"signed": value}, marks=pytest.mark.full),
        pytest.param(lambda value: {"signed": UploadedFile(**value)}, marks=pytest.mark.full),
    ],
    ids=["alone", "as JSON", "as a model"],
)
def test_a_later_request_shows_the_file_but_never_as_svg(airflow, convert, edit):
    run, value = start_later_request(airflow, convert, edit=edit)
    page = run.open("bob")
    assert ("contract.svg (21 bytes" in page.text, "uploaded_to" in page.text) == (True, False)
    assert [control["type"] for control in page.controls if control.get("id") == "field-0"] == ["file"] * edit
    response = airflow.call("bob", "GET", f"{run.url.replace('answer', 'file')}&sha256={value['sha256']}")
    assert response.headers["content-type"] == "application/octet-stream"
    assert response.content == b"<svg onload=alert(1)>"
    if edit:
        submit(page, "Approve", field_0=("new.pdf", PDF)).press("Approve")
        value = value | {"name": "new.pdf", "size": len(PDF)} | describe(PDF)
    else:
        run.approve("bob")
    assert run.paid == [convert(value)]
    assert run.download("bob", value).is_success


def test_a_timeout_does_not_approve_a_lost_file(airflow, store, monkeypatch):
    monkeypatch.setattr(file_checks, "_PAUSE_SECONDS", 0)
    run, _ = start_later_request(
        airflow, dict, response_timeout=timedelta(hours=1), on_timeout="auto_approve"
    )
    store.list_paths()[0].unlink()
    page = run.open("bob")
    assert not page.can_press("Approve")
    assert "“contract.svg” cannot be opened" in page.text
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.paid, "'contract.svg' cannot be read" in str(airflow.last_error)) == ([], True)


def test_the_file_of_another_run_is_not_shown(airflow):
    run, _ = start_later_request(airflow, lambda value: value | {"uploaded_to": "payroll/R"})
    assert airflow.task_instance(run.dag_id, "review").state == "failed"


def test_ask_takes_a_file_in_a_nested_model(airflow):
    @task.asking
    def review():
        deal = ask("Send the contract", form=Deal).form
        ask("Is this the one?", form=deal)
        return deal.contract.signed

    run = Uploading(airflow, review)
    submit(run.open("ada"), "OK", field_0_0=("contract.pdf", PDF))
    page = run.open("bob")
    assert list_hashes(page) == [describe(PDF)["sha256"]]
    run.upload("bob", OTHER_PDF, field="contract.signed")
    submit(page, "OK")
    assert run.paid[0].read_bytes() == PDF


def test_a_secret_field_shows_its_file_to_nobody(airflow):
    run = ask_for(airflow, {"private_key": FILE})
    value = run.upload("ada", b"%PDF-1.7 key", field="private_key")
    assert run.send("ada", "OK", private_key=value).is_success
    assert UploadedFile(**run.paid[0]["params_input"]["private_key"]).read_bytes() == b"%PDF-1.7 key"
    assert "Private key ***" in run.open("viewer").text
    assert (
        run.download("viewer", value).status_code,
        value["sha256"] in run.open("viewer").response.text,
    ) == (
        404,
        False,
    )


def test_the_cli_uploads_and_downloads(airflow, cli, tmp_path):
    run = review_draft(airflow, required_approvals=2)
    ref = f"{run.dag_id}/R/review"
    path = tmp_path / "contract.pdf"
    assert "Cannot read" in cli("approve", ref, "--set", f"signed=@{path}").output
    path.write_bytes(PDF)
    assert "signed=@PATH" in cli("answer", ref, "Approve", "--set", f"signed={path}").output
    result = cli(
        "approve", "R", "review", "--dag-id", run.dag_id, "--set", f"signed=@{path}", "--set", "note=@me"
    )
    assert result.output.endswith("run: handoff pending\n"), result.output
    airflow.advance(run.dag_id)
    assert "--set signed=<@PATH>  default contract.pdf (22 bytes" in cli("show", ref).output
    assert cli("download", ref, "--to", tmp_path / "copy").exit_code == 0
    assert (tmp_path / "copy/contract.pdf").read_bytes() == PDF
    run.approve("bob")
    assert (run.paid[0].note, run.paid[0].signed.read_bytes()) == ("@me", PDF)


def test_without_a_store_the_task_fails_before_anyone_is_asked(airflow, monkeypatch):
    monkeypatch.delenv("AIRFLOW__HANDOFF__FILES_PATH")
    monkeypatch.delenv(TEST_STORE_VARIABLE, raising=False)
    run = ask_for(airflow)
    assert airflow.task_instance(run.dag_id, "review").state == "failed"
    assert "files_path is not set" in str(airflow.last_error)
    assert "Send the contract" not in airflow.read_audit_log(run.dag_id)
