"""A user whom the store keeps from sending an answer is turned away, so no timeout overrules them."""

from __future__ import annotations

import pytest
from airflow.sdk import Param, task
from tests.model.reviews import Review, link
from tests.model.timeouts import AUTO_APPROVE, time_out
from tests.model.uploading import BYTES, Store, Uploading, submit

from airflow_handoff.decorators import Question


@pytest.fixture
def store(tmp_path, monkeypatch):
    return Store(tmp_path / "store", monkeypatch)


@pytest.mark.parametrize(("by_link", "is_down"), [(False, True), (True, True), (False, False)])
def test_a_correction_that_cannot_be_confirmed_stops_the_timeout(airflow, store, by_link, is_down):
    question = Question(result={"amount": 900}, attachments={"scan.pdf": b"%PDF-1.4"})
    run = Review(airflow, question, edit=True, assigned_users=["ada"], signed_links=True, **AUTO_APPROVE)
    page = run.open(None, link(run, "ada")) if by_link else run.open("ada")
    store.is_down = is_down
    summary = page.enter("field-0", "90").press("Approve")
    assert "900 → 90" in summary.text
    store.is_down = False
    time_out(run)
    assert run.paid == ([] if is_down else [{"amount": 900}])


@pytest.mark.parametrize("channel", ["api", "form", "script", "only chosen"])
def test_an_upload_that_cannot_be_stored_stops_the_timeout_if_its_user_was_answering(airflow, store, channel):
    params = {"signed": Param(None, type=["object", "null"], format="file")}
    run = Uploading(airflow, task.approval(task_id="review", params=params, **AUTO_APPROVE)(lambda: "A"))
    store.is_down = True
    if channel == "api":
        response = run.post("ada", b"%PDF-1.4")
    elif channel == "form":
        response = submit(run.open("ada"), "Approve", field_0=("a.pdf", b"%PDF-1.4")).response
    else:
        url = f"{run.url.replace('answer', 'file')}&field=signed&name=a.pdf"
        headers = BYTES | ({"handoff-answering": "true"} if channel == "script" else {})
        response = airflow.call("ada", "POST", url, content=b"%PDF-1.4", headers=headers)
    assert response.status_code == 503
    store.is_down = False
    was_answering = channel != "only chosen"
    assert ("Your answer was not saved" in run.open("ada").text) == was_answering
    assert ("tried to answer" in run.open("bob").text) == was_answering
    time_out(run)
    assert run.paid == ([] if was_answering else ["A"])
