"""Typed forms on a real Airflow, from the browser to the downstream task."""

from __future__ import annotations

import base64
import json
import re
from typing import Any

import pytest
from dev.receivers import run_mail_server
from dev.stack import Stack
from tests.system.browser import Browser, press
from tests.system.conftest import Run
from tests.system.pages import DESK, PHONE, SHOTS, form_of, keep, log_in, page_of

PRICE = "document.querySelector('[aria-label=\"Lines, row 1, Unit price\"]')"


@pytest.mark.needs("chromium", "chromedriver")
def test_invoice_is_corrected_in_german_and_approved_in_english(stack: Stack) -> None:
    """Downstream receives the exact model, and the emails show its values."""
    with run_mail_server() as (port, mails), Browser() as browser:
        extra = json.dumps({"disable_ssl": True, "disable_tls": True})
        mail = {"connection_id": "forms_mail", "conn_type": "smtp", "host": "127.0.0.1", "port": port}
        stack.client().post("/api/v2/connections", json={**mail, "extra": extra}).raise_for_status()
        run = Run(stack, "forms_invoice", stack.trigger("forms_invoice"))
        stack.wait_settled(run.dag_id, run.run_id)
        for user, language, zone, shown, typed in (
            ("alice", "de-DE", "Europe/Berlin", "1.250,50", "1.199,9"),
            ("bob", "en-US", "America/New_York", "1,199.90", None),
        ):
            browser.use_language(language)
            browser.live_in(zone)
            log_in(browser, stack, user)
            browser.open(page_of(run, "review"))
            browser.until("the local time", lambda zone=zone: zone in browser.text())
            assert browser.run(f"return {PRICE}.value") == shown
            assert "Due in 4 hours" in browser.text(), "the Dag run times out first"
            if typed:
                browser.run(f"{PRICE}.value = arguments[0]", typed)
                press(browser, "Approve")
                browser.until("the summary", lambda: "1.250,50 → 1.199,90" in browser.text())
            press(browser, "Approve")
            browser.until("the confirmation", lambda: "Answer saved" in browser.text())
        assert run.wait_run() == "success"
        browser.open(page_of(run, "review"))
        keep(browser, "forms-approved")
        assert "1,199.90" in browser.text()
        assert "1 of 2" not in browser.text()
    lines = (
        "[Line(description='Standing desk', quantity=2, unit_price=Decimal('1199.90')), "
        "Line(description='Desk lamp', quantity=4, unit_price=Decimal('39.90'))]"
    )
    assert run.xcom("pay") == ["Invoice", "2027-10-31T01:30:15.250000+00:00", lines]
    for part in ("plain", "html"):
        request, *_, outcome = (mail.get_body((part,)).get_content() for mail in mails)
        assert "1,250.50" in request
        assert "Unit price: 1,250.50 → 1,199.90" in outcome
        assert "Approved values" in outcome


@pytest.mark.full
@pytest.mark.needs("chromium", "chromedriver")
def test_invoice_passes_two_stages_by_link_and_login(stack: Stack) -> None:
    """The first correction is refused by the model, and the second changes the total."""
    with run_mail_server() as (port, mails), Browser() as browser:

        def read_email(number: int, name: str) -> str:
            browser.until(name, lambda: len(mails) >= number, timeout=180)
            html = mails[number - 1].get_body(("html",)).get_content()
            browser.open(f"data:text/html;base64,{base64.b64encode(html.encode()).decode()}")
            keep(browser, f"stages-email-{name}")
            return mails[number - 1].get_body(("plain",)).get_content()

        def look(name: str, text: str) -> None:
            browser.until(name, lambda: text in browser.text(), timeout=180)
            keep(browser, f"stages-{name}")
            browser.resize(PHONE, 900)
            assert browser.run(
                "return [...document.querySelectorAll('table')].every(t => t.scrollWidth <= 360)"
            )

        extra = json.dumps({"disable_ssl": True, "disable_tls": True})
        mail = {"connection_id": "stages_mail", "conn_type": "smtp", "host": "127.0.0.1", "port": port}
        stack.client().post("/api/v2/connections", json={**mail, "extra": extra}).raise_for_status()
        run = Run(stack, "forms_stages", stack.trigger("forms_stages"))
        link = re.search(r"/handoff/link\S+", read_email(1, "request"))[0]
        stack.wait_settled(run.dag_id, run.run_id)
        log_in(browser, stack)
        browser.open(f"{stack.url}/dags/{run.dag_id}/runs/{run.run_id}/tasks/manager/required_actions")
        browser.until("Airflow's form", lambda: "15,165.60" in browser.text() and "Approve" in browser.text())
        assert "[object Object]" not in browser.text()
        browser.resize(DESK, 1400)
        (SHOTS / "stages-airflow.png").write_bytes(base64.b64decode(browser.picture()))
        browser.forget()
        browser.open(f"{stack.url}{link}")
        look("link", "15,165.60")
        for price, name, text in (
            ("2250.50", "refused", "purchase order"),
            ("1199.9", "closed", "Approved by"),
        ):
            browser.run(f"{PRICE}.value = arguments[0]", price)
            browser.run("document.getElementById('comment').value = 'Only after the credit note'")
            press(browser, "Approve")
            browser.until("the summary", lambda: "Check your changes" in browser.text())
            press(browser, "Approve")
            look(name, text)
        assert "purchase order" in read_email(2, "refused")
        assert "14,558.40" in read_email(3, "approved")
        assert "14,558.40" not in read_email(4, "private")
        stack.wait_settled(run.dag_id, run.run_id)
        browser.use_language("de-DE")
        log_in(browser, stack, "bob")
        browser.open(page_of(run, "cfo"))
        look("login", "14.558,40")
        press(browser, "Approve")
        assert run.wait_run() == "success"
    assert run.xcom("pay") == {"total": "14558.40", "prices": ["1199.90", "39.90"]}


@pytest.mark.run("forms_plain")
def test_dictionary_keeps_its_types_and_standard_form_has_choices(run: Any) -> None:
    """Invalid and ambiguous input leaves the request pending."""
    client = run.stack.client()

    def submit(task_id: str, values: dict[str, str]) -> Any:
        page = client.get(page_of(run, task_id), headers={"accept-language": "de-DE"})
        return client.post(page.url, data=form_of(page) | {"confirmed": values["option"]} | values)

    assert run.answer("review", "Approve", {"price": "about forty"}).status_code == 400
    ambiguous = submit("review", {"option": "Approve", "field-3": "1.200"})
    assert (ambiguous.status_code, "1200 or 1,20" in ambiguous.text) == (400, True)
    assert submit("review", {"option": "Approve", "field-3": "1200"}).status_code == 303
    page = client.get(page_of(run, "standard"))
    if run.stack.version == "3.1":  # Its standard provider stores no schemas, so there are no choices.
        size = {page.text.partition('value="S" id="')[2].partition('"')[0]: "M"}
    else:
        size = {page.text.partition('type="radio" name="')[2].partition('"')[0]: '"M"'}
    assert submit("standard", {"option": "OK", "comment": "Fits", **size}).status_code == 303
    assert run.wait_run() == "success"
    assert run.xcom("pay") == "[Decimal('126'), datetime.date(2027, 1, 15), 1200.0]"
    assert run.xcom("standard")["params_input"] == {"size": "M", "note": None}


@pytest.mark.needs("chromium", "chromedriver")
@pytest.mark.run("forms_embedded")
def test_inbox_opens_inside_the_airflow_ui(run: Any) -> None:
    """A request can be answered in the frame, and links to Airflow leave it."""
    click = """
      const page = document.querySelector('iframe')?.contentDocument;
      for (const one of page?.querySelectorAll('details') ?? []) one.open = true;
      const found = [...page?.querySelectorAll('a, button') ?? []].find(e => e.innerText === arguments[0]);
      found?.click();
      return Boolean(found)"""
    text = "return document.querySelector('iframe')?.contentDocument.body?.innerText ?? ''"
    with Browser() as browser:
        log_in(browser, run.stack)
        browser.open(f"{run.stack.url}/plugin/handoff")
        browser.until("the inbox", lambda: "For me" in browser.run(text))
        browser.run("frames[0].location.search = 'order=newest&per_page=200'")
        browser.until("the list", lambda: browser.run("return frames[0].location.search"))
        keep(browser, "forms-embedded")
        for label, shown in (("Pay invoice 45?", "requested by"), ("Approve", "Answer saved")):
            browser.until(label, lambda label=label: browser.run(click, label))
            browser.until(shown, lambda shown=shown: shown in browser.run(text))
        browser.run("frames[0].location = arguments[0]", page_of(run, "approve"))
        browser.until("the outcome", lambda: "Approved by" in browser.run(text))
        browser.until("the link", lambda: browser.run(click, "Logs"))
        browser.until("the task page", lambda: "/tasks/approve" in browser.url)
    assert run.wait_run() == "success"
