"""What approvers see of a large corrected table without scrolling. Screenshots are saved in ``.shots``."""

from __future__ import annotations

import pandas as pd
import pytest
from airflow.sdk import task
from dev.samples import supplier_invoices
from pydantic import BaseModel
from selenium.webdriver import Keys
from tests.model.browser.tab import Tab, by_label
from tests.model.browser.users import APPROVE
from tests.model.reviews import Review, payments
from tests.model.uploading import Store, Uploading, submit
from tests.system.browser import PROGRAMS, Browser
from tests.system.conftest import axe  # noqa: F401 - a fixture
from tests.system.pages import faults, keep

from airflow_handoff.decorators import Question
from airflow_handoff.files import UploadedFile

pytestmark = [pytest.mark.full, pytest.mark.needs(*PROGRAMS["chromium"])]


def test_two_bulk_changes_do_not_hide_a_tenfold_amount(airflow, running_site, request):
    frame = pd.DataFrame([row.model_dump() for row in supplier_invoices.build_invoices(20_000)])
    frame = frame.assign(amount=frame["amount"].astype(float), due=pd.to_datetime(frame["due"]))
    disputed = frame["number"][frame["supplier"] == "Müller Logistik GmbH"]
    moved = frame["number"][frame["due"] == "2027-01-29"]
    raised = frame.iloc[15_000]
    changes = {key: {"due": "2027-02-15T00:00:00"} for key in moved}
    changes[raised["number"]] = {"amount": round(raised["amount"] * 10, 2)}
    options = {"row_key": "number", "edit": ["due", "amount"], "allow_exclude": True, "required_approvals": 2}
    run = Review(airflow, frame, **options)
    run.approve(
        "ada", row_changes=changes, excluded_rows=dict.fromkeys(disputed, "Bank details under review")
    )

    def check_page(name):
        keep(browser, name, height=900)
        assert faults(browser, request.getfixturevalue("axe"), minor=True) == []

    running_site.user = "bob"
    with Browser(prefers_shell=True) as browser:
        tab = Tab(browser, running_site, run.url)
        check_page("second-approver")
        dates, exclusions, amount = tab.read_texts(".corrections > ul > li")
        assert f"Due from Jan 29, 2027 to Feb 15, 2027 in {len(moved)} rows" in dates
        assert f"excluded {len(disputed)} rows of Müller Logistik GmbH: Bank details" in exclusions
        assert f"{raised['amount']:,.2f} → {raised['amount'] * 10:,.2f}" in amount
        assert browser.find(".corrections").rect["y"] < browser.find(".grid").rect["y"] < 450

        tab.click("button" + by_label("Filter Supplier"))
        tab.type(by_label("Filter value for Supplier"), "Holm Bau")
        tab.press_enter()
        tab.click(".change-all")
        check_page("second-approver-change-all")
        browser.run("document.querySelector('#change-all').hidePopover()")
        tab.submit(APPROVE)
        check_page("second-approver-summary")
        tab.submit(APPROVE)
        tab.leave()
        with running_site.lock:
            airflow.advance(run.dag_id)
        tab.open()
        check_page("second-approver-finished")
        assert f"Approved {20_000 - len(disputed):,} of 20,000 rows" in browser.text()


def test_the_button_bar_never_hides_the_focused_cell_on_a_phone(airflow, running_site):
    measure_overlap = """
      const control = document.activeElement, bar = document.querySelector('.sticky');
      if (!control.closest('.grid td')) return null;
      return control.getBoundingClientRect().bottom - bar.getBoundingClientRect().top"""
    run = payments(airflow, 50, required_approvals=2)
    overlaps = []
    with Browser(prefers_shell=True) as browser:
        browser.resize(360, 640)
        Tab(browser, running_site, run.url)
        for _ in range(130):
            browser.press(Keys.TAB)
            overlaps.append(browser.run(measure_overlap))
    assert max(overlap for overlap in overlaps if overlap is not None) <= 0


class Contract(BaseModel):
    """A result with a file."""

    signer: str
    signed: UploadedFile | None = None


def test_the_form_of_round_two_begins_on_the_first_screen_of_a_phone(
    airflow, running_site, tmp_path, monkeypatch
):
    Store(tmp_path / "store", monkeypatch)

    def review() -> Contract:
        """Accept the contract with Berg AB?"""
        return Contract(signer="Eva Berg")

    def revise(context, comment, review):
        return Question(result=review.result)

    arguments = {"edit": True, "revise": revise, "max_rounds": 3}
    run = Uploading(airflow, lambda: task.approval(**arguments)(review)())
    for name in ("draft.pdf", "final.pdf"):
        page = run.open("ada").enter("comment", "This one has the signature")
        submit(page, "Request changes", field_1=(name, b"%PDF-1.7 " + name.encode())).press("Request changes")
    with Browser(prefers_shell=True) as browser:
        Tab(browser, running_site, run.url)
        keep(browser, "replaced-file")
        browser.resize(360, 640)
        assert "draft.pdf → final.pdf" in browser.text()
        assert browser.find("#field-0").rect["y"] < 600
