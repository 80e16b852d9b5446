"""One browser of each kind for all tests of a module."""

from __future__ import annotations

import pytest
from tests.model.browser.proxy import ELSEWHERE, serve_site

pytest.importorskip("selenium")

from tests.system.browser import PROGRAMS, Browser

BROWSERS = [
    pytest.param("chromium", marks=[pytest.mark.slow, pytest.mark.needs(*PROGRAMS["chromium"])]),
    pytest.param("webkit", marks=[pytest.mark.full, pytest.mark.needs(*PROGRAMS["webkit"])]),
    pytest.param("firefox", marks=[pytest.mark.full, pytest.mark.needs(*PROGRAMS["firefox"])]),
]


@pytest.fixture(scope="module", params=BROWSERS)
def browser(request):
    """A running browser."""
    with Browser(request.param, prefers_shell=True) as running:
        if request.param == "chromium":
            running.resize(1000, 700)
        running.driver.set_script_timeout(20)
        yield running


@pytest.fixture(scope="module")
def running_site(airflow):
    """The deployment on one port, so that the browser caches its static files."""
    with serve_site(airflow) as site:
        yield site


@pytest.fixture
def site(running_site, browser, monkeypatch):
    """The site, with pages of five rows, which load quickly."""
    monkeypatch.setattr("airflow_handoff.server.pages.table.grid.PAGE_ROWS", 5)
    yield running_site

    def leave_page():
        """A page that reloads itself while an answer is validated can cancel the navigation."""
        if browser.url.endswith(ELSEWHERE):
            return True
        browser.open(running_site.url + ELSEWHERE)
        return False

    running_site.latency = 0
    running_site.delivers_forms.set()
    browser.until("other page", leave_page)
    with running_site.lock:
        running_site.reset()
