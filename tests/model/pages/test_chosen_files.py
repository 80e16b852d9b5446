"""What the request page shows of the files that its user would send."""

from __future__ import annotations

import html
import re

import pytest
from airflow.sdk import task
from tests.model.reviews import link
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

from airflow_handoff.operators.hitl import HITLEntryOperator


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    return Store(tmp_path / "store", monkeypatch)


@pytest.mark.parametrize("by_link", [False, pytest.param(True, marks=pytest.mark.full)])
def test_the_page_and_the_confirmation_show_the_file_that_will_be_sent(airflow, by_link):
    run = review_draft(airflow, assigned_users=["ada", "bob"], required_approvals=2, signed_links=True)
    run.approve("ada", signed=run.upload("ada", OTHER_PDF, "other.pdf"))
    page = run.open(None, link(run, "bob")) if by_link else run.open("bob")
    summary = submit(page, "Approve", field_1=("third.pdf", PDF))
    for page in (summary, summary.press("Back")):
        (caption,) = re.findall("<figcaption>.*?</figcaption>", page.response.text)
        file_url = html.unescape(re.search('href="(.*?)"', caption)[1])
        assert ("third.pdf" in caption, airflow.call(page.user, "GET", file_url).content) == (True, PDF)
    url = f"{run.url.replace('answer', 'file')}&sha256={file_url.rpartition('=')[2]}"
    statuses = [airflow.call(user, "GET", url).status_code for user in ("bob", "ada", "admin")]
    assert statuses == [200, 404, 404]


def test_approve_is_off_while_the_share_with_the_file_of_a_field_is_away(airflow, store):
    run = review_draft(airflow, required_approvals=2)
    run.approve("ada", signed=run.upload("ada", PDF))
    share = store.root.rename(store.root.with_name("away"))
    page = run.open("bob")
    assert (bool(page.can_press("Approve")), "the attachments cannot be opened" in page.text) == (False, True)
    share.rename(store.root)
    page.press("Check again").press("Approve")
    assert run.paid[0].signed.read_bytes() == PDF


def test_the_field_whose_file_a_validator_has_refused_is_marked(airflow):
    run = ask_for(airflow, CheckedContract)
    submit(run.open("ada"), "OK", field_0=("blank.pdf", b"%PDF-1.7"))
    page = run.open("ada")
    assert [control["id"] for control in page.controls if "aria-invalid" in control] == ["field-0"]
    assert 'href="#field-0"' in page.response.text


@pytest.mark.parametrize("edit", [False, pytest.param(True, marks=pytest.mark.full)])
def test_the_page_says_that_the_file_of_a_secret_key_is_withheld(airflow, edit):
    def review(values):
        return {"authorization": values["signed"], "amount": 5}

    def build():
        entry = HITLEntryOperator(task_id="entry", subject="Send it", params={"signed": FILE})
        return task.approval(edit=edit and ["amount"])(review)(entry.output["params_input"])

    run = Uploading(airflow, build)
    value = run.upload("ada", PDF, task_id="entry")
    run.call("ada", "POST", f"{run.api}/answer/entry", options=["OK"], data={"signed": value})
    assert "The file in “authorization” is withheld" in run.open("bob").text
    run.approve("bob")
    assert run.paid == [{"authorization": value, "amount": 5}]
