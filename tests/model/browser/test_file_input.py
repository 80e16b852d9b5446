"""The script of a file field."""

from __future__ import annotations

from airflow.sdk import Param, task
from tests.model.browser.tab import Tab
from tests.model.uploading import Store, Uploading, ask_for, review_draft

from airflow_handoff.files import UploadedFile

DROP = """
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([arguments[1]], arguments[0]));
  document.querySelector('.upload').dispatchEvent(new DragEvent('drop', {dataTransfer, bubbles: true}))"""
OK = "button[value=OK]"


def test_a_file_survives_a_reload_and_is_not_sent_for_a_refused_or_unfinished_one(
    airflow, site, browser, tmp_path, monkeypatch
):
    def review():
        """Send the contract"""

    Store(tmp_path, monkeypatch)
    form = {"signed": Param(type="object", format="file", extensions=[".pdf"])}
    run = Uploading(airflow, lambda: task.hitl_entry(form=form)(review)())
    tab = Tab(browser, site, run.url)

    def is_answer_held():
        tab.click(OK)
        return browser.run(
            "return document.activeElement.matches('.obstacle') && !document.querySelector('[inert]')"
        )

    browser.run(DROP, "<b>first.pdf", "%PDF-1.7")
    browser.until("upload", lambda: "<b>first.pdf is ready" in browser.text())
    tab.reload()
    browser.until("restored file", lambda: "<b>first.pdf (8 bytes" in browser.text())
    site.delivers_forms.clear()
    browser.run(DROP, "second.exe", "second")
    assert is_answer_held()
    site.delivers_forms.set()
    browser.until("refusal", lambda: "takes only PDF files" in browser.text())
    assert is_answer_held()

    tab.click(".obstacle button")
    tab.submit(OK)
    with site.lock:
        airflow.advance(run.dag_id)
    assert UploadedFile(**run.paid[0]["params_input"]["signed"]).read_bytes() == b"%PDF-1.7"


def test_the_pane_follows_the_chosen_file_and_the_page_says_what_is_in_the_way(
    airflow, site, browser, tmp_path, monkeypatch
):
    store = Store(tmp_path, monkeypatch)
    run = review_draft(airflow, required_approvals=2)
    run.approve("bob", signed=run.upload("bob", b"The other text", "other.txt"))
    tab = Tab(browser, site, run.url)
    store.is_down = True
    browser.run(DROP, "third.txt", "The third text")
    browser.until("outage", lambda: "storage for attachments is unavailable" in browser.text())
    tab.click("button[value=Approve]")
    browser.until("reason", lambda: "\u201cthird.txt\u201d is not ready" in browser.text())
    browser.until("second try", lambda: browser.run("return !!document.querySelector('.obstacle .error')"))

    store.is_down = False
    tab.submit("button[value=Approve]")  # The file is uploaded, and the answer follows it.
    assert ("Check your changes" in browser.text(), "Not sent yet" in browser.text()) == (True, True)
    tab.submit("button[value=back]")
    browser.run(DROP, "fourth.txt", "The fourth text")
    browser.until("pane", lambda: "The fourth text" in browser.find(".pane").text)
    assert ("The third text" in browser.text(), "is not ready" in browser.text()) == (False, False)


def test_an_error_goes_when_a_file_is_chosen(airflow, site, browser, tmp_path, monkeypatch):
    Store(tmp_path, monkeypatch)
    tab = Tab(browser, site, ask_for(airflow).url)
    tab.submit(OK)
    assert "This field is required" in browser.text()
    browser.run(DROP, "a.pdf", "%PDF-1.7")
    browser.until("upload", lambda: "a.pdf is ready" in browser.text())
    assert ("This field is required" in browser.text(), "not saved" in browser.text()) == (False, False)
    assert "sha256=" in browser.find(".chosen a").get_attribute("href")
