"""A link that has ended gives no content, through any of its endpoints and in any state of the request."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from dev.samples import invoices
from tests.model.reviews import Review

from airflow_handoff.hitl.delivery.links import build_signed_link_url
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.pages import link as link_page
from airflow_handoff.server.services.signing import load_link_keys

RESULT = {"reference": "Confidential reference", "invoices": invoices.build_rows(3)}
CONTENT = ("INV-410", RESULT["invoices"][0]["iban"], "Confidential", "statement.txt", "Closing balance")
ARGUMENTS = {
    "row_key": "invoices.number",
    "edit": ["invoices.amount"],
    "allow_exclude": True,
    "signed_links": True,
    "required_approvals": 3,
    "attachments": {"statement.txt": "Closing balance", "scan.pdf": b"%PDF-Confidential"},
}


def link(run, user):
    """Return a link that is valid for an hour."""
    ti_id = str(run.airflow.task_instance(run.dag_id, "review").id)
    now = datetime.now(UTC)
    claim = LinkClaim(
        ti_id, run.request()["digest"], Respondent.from_value(user), now + timedelta(hours=1), created_at=now
    )
    return build_signed_link_url("http://testserver", load_link_keys().sign_claim(claim))


def vote(run, user, option="Approve", **data):
    """Answer without letting the task run."""
    body = {"options": [option], "data": data}
    response = run.airflow.call(user, "POST", f"{run.api}/answer/review", json=body)
    assert response.status_code == 200, response.text


def assert_no_content(run, url, page):
    """Open a link, and press each button of a page that it showed earlier."""
    responses = [run.airflow.call(None, method, url) for method in ("GET", "HEAD")]
    responses.append(run.airflow.call(None, "GET", page.file_urls[0]))
    form = {one["name"]: one.get("value", "") for one in page.controls if one.get("type") == "hidden"}
    for button in page.buttons:
        if button.get("name") and button["value"] != "Reject":
            data = form | {button["name"]: button["value"]}
            responses.append(run.airflow.call(None, "POST", "/handoff/link", data=data))
            assert responses[-1].status_code >= 400, button
    for response in responses:
        assert response.status_code < 500
        assert "content-disposition" not in response.headers
        assert [text for text in CONTENT if text in response.text] == []


@pytest.mark.parametrize(
    "last_state",
    [
        "approved",
        pytest.param("cleared", marks=pytest.mark.full),
        pytest.param("rejected", marks=pytest.mark.full),
        pytest.param("corrected and reverted", marks=pytest.mark.full),
        pytest.param("failed", marks=pytest.mark.full),
    ],
)
def test_an_ended_link_shows_no_content(airflow, monkeypatch, last_state):
    """ada's link is used, bob's is revoked, and dan's expires."""
    monkeypatch.setattr(link_page, "_enforce_rate_limit", lambda *_: None)
    run = Review(airflow, RESULT, **ARGUMENTS)
    urls = {user: link(run, user) for user in ("ada", "bob", "dan")}
    pages = {user: run.open(None, url) for user, url in urls.items()}
    assert [text for text in CONTENT if text not in pages["dan"].response.text] == []
    for page in pages.values():
        assert airflow.call(None, "GET", page.file_urls[0]).text == "%PDF-Confidential"

    class InTwoHours(datetime):
        @classmethod
        def now(cls, tz=None):
            return datetime.now(tz) + timedelta(hours=2)

    def check():
        for user in ("ada", "bob"):
            assert_no_content(run, urls[user], pages[user])
        with monkeypatch.context() as later:
            later.setattr(link_page, "datetime", InTwoHours)
            assert_no_content(run, urls["dan"], pages["dan"])

    confirmation = pages["ada"].press("Approve").press("Approve")
    assert "Answer saved" in confirmation.text
    assert "has expired or was used" in run.open(None, pages["ada"].file_urls[0]).text
    assert [text for text in CONTENT if text in confirmation.response.text] == []
    assert run.call("bob", "POST", "/handoff/v1/links/end", person="bob").status_code == 200
    check()
    if last_state == "approved":
        run.approve("bob", comment="Confidential comment")
        vote(run, "cleo")
    elif last_state == "rejected":
        vote(run, "cleo", "Reject")
    elif last_state == "corrected and reverted":
        run.approve("cleo", excluded_rows={"INV-4100": "Confidential reason"})
        vote(run, "bob", excluded_rows={})
    elif last_state == "failed":
        run.mark("review", "failed")
    else:
        run.clear("review")
    check()
    airflow.advance(run.dag_id)
    check()


def test_an_unused_link_shows_only_the_outcome_of_a_closed_request(airflow):
    run = Review(airflow, RESULT, **ARGUMENTS)
    url = link(run, "ada")
    page = run.open(None, url)
    assert run.send("bob", "Reject").status_code == 200
    assert "Rejected by Bob Example" in run.open(None, url).text
    assert_no_content(run, url, page)


def test_a_used_link_can_take_its_approval_back(airflow):
    run = Review(airflow, RESULT, **ARGUMENTS)
    url = link(run, "ada")
    run.open(None, url).press("Approve").press("Approve")
    page = run.open(None, url)
    assert "You approved this." in page.text
    assert "Answer saved" in page.enter("comment", "Too early").press("Reject").text
    assert run.state("pay") == "skipped"
