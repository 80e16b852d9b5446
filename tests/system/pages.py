"""Helpers for page tests: logins, URLs, screenshots and accessibility checks."""

from __future__ import annotations

import base64
import html
import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import httpx
from dev.stack import ROOT, Stack

from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.question import Respondent
from tests.system.browser import TAB, Browser
from tests.system.keys import LINK_KEY

DESK, PHONE = 1440, 360
SHOTS = Path(os.environ.get("HANDOFF_SHOTS", ROOT / ".shots"))
EVIL = "</textarea><script>window.evil=1</script>\"'><img src=x onerror='window.evil=2'>"
MONA = Respondent(id="mona@example.org", name="Mona")


def log_in(browser: Browser, stack: Stack, user: str = "admin") -> None:
    """Give the browser the cookie of a login."""
    browser.open(f"{stack.url}/api/v2/version")
    browser.cookie("_token", stack.client(user).headers["authorization"].split()[-1])


def page_of(run: Any, task_id: str) -> str:
    """The answer page of a request."""
    named = {"dag_id": run.dag_id, "run_id": run.run_id, "task_id": task_id}
    return f"{run.stack.url}/handoff/answer?{urlencode(named)}"


def link_of(run: Any, task_id: str, **changed: Any) -> str:
    """A signed link, as a notifier makes it."""
    seen = (
        run.stack.client().get(f"/handoff/v1/dags/{run.dag_id}/runs/{run.run_id}/requests/{task_id}").json()
    )
    facts = {
        "ti_id": seen["task_instance"]["id"],
        "digest": seen["handoff"]["digest"],
        "user": MONA,
        "expires_at": datetime.now(UTC) + timedelta(hours=1),
        **changed,
    }
    return f"{run.stack.url}/handoff/link?token={LinkKeys.parse(LINK_KEY).sign_claim(LinkClaim(**facts))}"


def keep(browser: Browser, name: str, height: int | None = None) -> None:
    """Save phone and desktop screenshots in light and dark mode, and check for overflow.

    :param height: The height of the screen. By default, it is that of the page.
    """
    SHOTS.mkdir(parents=True, exist_ok=True)
    for width, kind in ((PHONE, "phone"), (DESK, "desk")):
        browser.resize(width, 900)
        wide = browser.run(
            "return document.documentElement.scrollWidth - document.documentElement.clientWidth"
        )
        assert wide <= 0, f"{name} is {wide} px too wide at {width}"
        full = browser.run("window.scrollTo(0, 0); return document.documentElement.scrollHeight")
        browser.resize(width, height or min(max(full, 600), 5000))
        for scheme, shade in (("dark", "-dark"), ("light", "")):
            browser.prefer(scheme)
            (SHOTS / f"{name}-{kind}{shade}.png").write_bytes(base64.b64decode(browser.picture()))


def faults(browser: Browser, axe: str, *, minor: bool = False) -> list[str]:
    """Return serious and critical accessibility violations, or all of them, in light and dark mode."""
    browser.run(axe)
    script = """
      const done = arguments[arguments.length - 1];
      axe.run(document, {resultTypes: ['violations']}).then(
        found => done(JSON.stringify(found.violations)), error => done(JSON.stringify([{impact: 'critical',
        id: String(error), nodes: []}])))"""
    found = []
    for scheme in ("dark", "light"):
        browser.prefer(scheme)
        found += json.loads(browser.run_async(script))
    return [
        f"{item['id']}: {[node['html'][:120] for node in item['nodes']]}"
        for item in found
        if minor or item["impact"] in ("serious", "critical")
    ]


def form_of(page: httpx.Response) -> dict[str, str]:
    """The hidden controls of a page's form."""
    found = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.text)
    return {name: html.unescape(value) for name, value in found}


def race(run: Any) -> None:
    """Send 50 concurrent answers on all channels. One succeeds, and the rest name the respondent."""
    stack = run.stack
    client = stack.client()
    page = client.get(page_of(run, "approve").removeprefix(stack.url))
    link = httpx.get(link_of(run, "approve"), trust_env=False)
    api = f"/handoff/v1/dags/{run.dag_id}/runs/{run.run_id}/approve/approve"
    environment = {**os.environ, "HANDOFF_URL": stack.url, "no_proxy": "127.0.0.1"}
    environment["HANDOFF_TOKEN"] = client.headers["authorization"].split()[-1]

    def by_page() -> tuple[bool, str]:
        found = client.post(
            page_of(run, "approve").removeprefix(stack.url), data={**form_of(page), "option": "Approve"}
        )
        return found.status_code == 303, found.text

    def by_link() -> tuple[bool, str]:
        with httpx.Client(trust_env=False, timeout=120) as alone:
            found = alone.post(f"{stack.url}/handoff/link", data={**form_of(link), "option": "Approve"})
        return found.status_code == 200, found.text

    def by_api() -> tuple[bool, str]:
        found = client.post(api, json={"approved": True})
        return found.status_code == 200, found.text

    def by_cli() -> tuple[bool, str]:
        command = [str(stack.venv / "bin" / "handoff"), "approve", run.run_id, "approve"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
        return done.returncode == 0, done.stdout + done.stderr

    channels = [by_page] * 16 + [by_link] * 16 + [by_api] * 14 + [by_cli] * 4
    with ThreadPoolExecutor(50) as pool:
        results = [future.result() for future in [pool.submit(channel) for channel in channels]]
    assert sum(good for good, _ in results) == 1, [text[:200] for _, text in results if _]
    for good, text in results:
        assert good or re.search(r"answered by (admin|Mona|you)\b", html.unescape(text)), text[-800:]
    assert run.wait_run() == "success"


def walk(browser: Browser, selector: str) -> None:
    """Press Tab until a control has the focus, and check that the focus is always visible.

    :raises AssertionError: if the focus wraps around without reaching it.
    """
    look = """
      const here = document.activeElement, style = getComputedStyle(here);
      const seen = style.outlineStyle !== 'none' && parseFloat(style.outlineWidth) > 0;
      // The calendar's button within a date has the browser's own ring.
      const within = ['date', 'datetime-local'].includes(here.type) && !here.matches(':focus-visible');
      const shown = seen || within || here === document.body;
      return [here.matches(arguments[0]), shown, here.outerHTML.slice(0, 200)]"""
    stops = []
    for _ in range(80):
        browser.press(TAB)
        found, seen, what = browser.run(look, selector)
        assert seen, f"nobody sees that {what} has the focus"
        stops.append(what)
        if found:
            return
    raise AssertionError(f"Tab does not come to {selector}: {stops}")
