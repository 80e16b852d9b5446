"""The pane of attachments in a browser."""

from __future__ import annotations

import pytest
from dev.stack import ROOT
from tests.model.browser.tab import Tab
from tests.model.reviews import Review

SCAN = ROOT / "example_dags/scans/INV-7718.png"


@pytest.fixture
def wide_browser(browser):
    if browser.name == "chromium":
        browser.resize(1400, 900)
    else:
        browser.driver.set_window_size(1400, 900)
    return browser


@pytest.mark.parametrize(("columns", "is_beside"), [(2, True), (6, False)])
def test_the_pane_is_beside_the_form_unless_it_would_hide_a_column(
    airflow, site, wide_browser, columns, is_beside
):
    rows = [{f"column_{number}": "Pallet" for number in range(columns)}] * 6
    run = Review(airflow, {"lines": rows}, edit=True, attachments={"scan.png": SCAN})
    browser = wide_browser
    Tab(browser, site, run.url)
    browser.until("scan", lambda: browser.find(".pane img").get_property("naturalWidth"))
    pane = browser.find(".pane").rect
    table = browser.find(".scroll")
    assert table.get_property("scrollWidth") == table.get_property("clientWidth")
    assert browser.find(".pane img").rect["width"] > 680
    if is_beside:
        assert table.rect["x"] + table.rect["width"] < pane["x"]
    else:
        assert pane["y"] + pane["height"] < table.rect["y"]


def test_html_disguised_as_a_pdf_or_an_image_runs_nothing(airflow, site, browser):
    # The pages' policy allows this script, so only the type of the file stops it.
    html = b"<html><script src='/handoff/static/retry.js?disguised'></script>"
    run = Review(airflow, "Draft", attachments={"a.pdf": b"%PDF-1.4" + html, "b.gif": b"GIF89a" + html})
    pdf_url, image_url = run.open("ada").file_urls
    browser.open(site.url + run.url)
    # With this PDF, WebKit never reports that the page has loaded.
    is_usable = "return document.querySelector('#answer') && !document.documentElement.inert"
    browser.until("form", lambda: browser.run(is_usable))
    open_in_frame = """
      const [src, onload] = arguments;
      document.body.append(Object.assign(document.createElement('iframe'), {src, onload: () => onload()}))"""
    # A browser without a PDF viewer downloads the file, and reports no load.
    browser.run(open_in_frame.replace("onload()", "null"), pdf_url)
    browser.until("request for the PDF", lambda: pdf_url in site.requested_paths)
    browser.run_async(open_in_frame, image_url)
    assert [path for path in site.requested_paths if "disguised" in path] == []
