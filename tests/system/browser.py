"""A minimal WebDriver client for headless Chromium."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

import httpx
from dev.processes import Component, end, free_port

T = TypeVar("T")
TAB, ENTER, SPACE, DOWN = "\ue004", "\ue007", " ", "\ue015"
ARGUMENTS = (
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-back-forward-cache",  # Load a page again, as browsers do after a few minutes.
    "--no-proxy-server",
    "--window-size=1400,1600",
)


class Browser:
    """A browser session with a temporary profile."""

    def __enter__(self) -> Browser:
        self.home = Path(tempfile.mkdtemp(prefix="handoff-browser-"))
        port = free_port()
        command = ["chromedriver", f"--port={port}"]  # --allowed-ips would bind all interfaces.
        env = {"PATH": os.environ["PATH"], "HOME": str(self.home), "LANG": "C.UTF-8"}
        log = self.home / "driver.log"
        self._driver = Component("chromedriver", command, env=env, log=log, cwd=self.home)
        self._http = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, trust_env=False)
        try:
            self.until("chromedriver", self._ready)
            options: dict[str, Any] = {"args": [*ARGUMENTS, f"--user-data-dir={self.home / 'profile'}"]}
            self.downloads = self.home / "downloads"
            options["prefs"] = {
                "download.default_directory": str(self.downloads),
                "profile.default_content_setting_values.automatic_downloads": 1,
            }
            wanted = {"alwaysMatch": {"browserName": "chrome", "goog:chromeOptions": options}}
            self._session = "/session/" + self._call("POST", "/session", capabilities=wanted)["sessionId"]
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if hasattr(self, "_session"):
                self._call("DELETE", self._session)
        finally:
            self._http.close()
            end([self._driver])
            shutil.rmtree(self.home, ignore_errors=True)

    def _ready(self) -> bool:
        try:
            return bool(self._call("GET", "/status")["ready"])
        except httpx.HTTPError:
            return False

    def _call(self, method: str, path: str, **body: Any) -> Any:
        answer = self._http.request(method, path, json=body if method == "POST" else None)
        value = answer.json()["value"]
        if answer.status_code >= 400:
            raise RuntimeError(f"{path}: {value['error']}: {value['message'][:500]}")
        return value

    def open(self, url: str) -> None:
        """Open a URL and wait for the load event."""
        self._call("POST", f"{self._session}/url", url=url)

    def tab(self) -> str:
        """Return the handle of the active tab."""
        return str(self._call("GET", f"{self._session}/window"))

    def new_tab(self) -> str:
        """Open and activate a tab, and return its handle."""
        handle = str(self._call("POST", f"{self._session}/window/new", type="tab")["handle"])
        self.switch(handle)
        return handle

    def switch(self, handle: str) -> None:
        """Activate another tab."""
        self._call("POST", f"{self._session}/window", handle=handle)

    def close_tab(self) -> None:
        """Close the active tab, and activate a new one."""
        old, new = self.tab(), self.new_tab()
        self.switch(old)
        self._call("DELETE", f"{self._session}/window")
        self.switch(new)

    def enter_frame(self) -> None:
        """Direct all further commands to the page's first frame."""
        self._call("POST", f"{self._session}/frame", id=0)

    def click(self, selector: str) -> None:
        """Click an element with the mouse, which requires that a user could."""
        found = self._call("POST", f"{self._session}/element", using="css selector", value=selector)
        self._call("POST", f"{self._session}/element/{next(iter(found.values()))}/click")

    def downloaded(self, pattern: str) -> bytes:
        """Wait for a download whose name matches a glob pattern, and return its content."""
        return self.until(pattern, lambda: next(self.downloads.glob(pattern), None)).read_bytes()

    def cookie(self, name: str, value: str) -> None:
        """Set a cookie for the host of the page that is open."""
        self._call("POST", f"{self._session}/cookie", cookie={"name": name, "value": value, "path": "/"})

    def run(self, script: str, *arguments: Any) -> Any:
        """Run JavaScript in the page and return what it returns."""
        return self._call("POST", f"{self._session}/execute/sync", script=script, args=list(arguments))

    def run_async(self, script: str, *arguments: Any) -> Any:
        """Run JavaScript and return the value that it passes to its callback, the last argument."""
        return self._call("POST", f"{self._session}/execute/async", script=script, args=list(arguments))

    def resize(self, width: int, height: int) -> None:
        """Emulate a screen size."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self._devtools("Emulation.setDeviceMetricsOverride", metrics)

    def prefer(self, scheme: str) -> None:
        """Ask pages for a color scheme: ``light`` or ``dark``."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self._devtools("Emulation.setEmulatedMedia", {"features": [feature]})

    def live_in(self, zone: str) -> None:
        """Emulate an IANA time zone."""
        self._devtools("Emulation.setTimezoneOverride", {"timezoneId": zone})

    def use_language(self, tag: str) -> None:
        """Send a language tag such as ``de-DE`` in Accept-Language."""
        agent = self.run("return navigator.userAgent")
        self._devtools("Emulation.setUserAgentOverride", {"userAgent": agent, "acceptLanguage": tag})

    def reload(self) -> None:
        """Reload the page."""
        self._call("POST", f"{self._session}/refresh")

    def picture(self) -> str:
        """Return a base64 screenshot."""
        return str(self._devtools("Page.captureScreenshot", {"format": "png"})["data"])

    def press(self, *keys: str) -> None:
        """Send key presses to the focused element."""
        strokes = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._call(
            "POST", f"{self._session}/actions", actions=[{"type": "key", "id": "keys", "actions": strokes}]
        )

    def answer_dialog(self, *, accept: bool) -> str:
        """Wait for a confirmation dialog, close it, and return its text."""

        def text() -> str | None:
            with contextlib.suppress(RuntimeError):
                return self._call("GET", f"{self._session}/alert/text")

        found = self.until("dialog", text)
        self._call("POST", f"{self._session}/alert/{'accept' if accept else 'dismiss'}")
        return found

    def scripts(self, *, run: bool) -> None:
        """Enable or disable page scripts. The test's own scripts still run."""
        self._devtools("Emulation.setScriptExecutionDisabled", {"value": not run})

    def block_storage(self, path: str) -> None:
        """Deny localStorage to subsequent pages whose path ends with *path*, as a privacy setting does."""
        source = f"""if (location.pathname.endsWith({json.dumps(path)}))
          Object.defineProperty(window, 'localStorage', {{get() {{ throw new Error('Denied'); }}}})"""
        self._devtools("Page.addScriptToEvaluateOnNewDocument", {"source": source})

    def forget(self) -> None:
        """Remove all cookies of the page's host."""
        self._call("DELETE", f"{self._session}/cookie")

    def ignore_policies(self) -> None:
        """Bypass the Content-Security-Policy of subsequent pages."""
        self._devtools("Page.setBypassCSP", {"enabled": True})

    def _devtools(self, command: str, parameters: dict[str, Any]) -> Any:
        path = f"{self._session}/goog/cdp/execute"
        return self._call("POST", path, cmd=command, params=parameters)

    @property
    def url(self) -> str:
        """The current URL."""
        return str(self._call("GET", f"{self._session}/url"))

    def text(self) -> str:
        """Return the visible text."""
        return str(self.run("return document.body?.innerText ?? ''"))

    def until(self, what: str, probe: Callable[[], T | None], timeout: float = 60.0) -> T:
        """Wait until a probe finds something, and return that.

        :raises AssertionError: with what the page shows instead.
        """
        deadline = time.monotonic() + timeout
        while not (found := probe()):
            if time.monotonic() > deadline:
                shown = self.text() if hasattr(self, "_session") else ""
                raise AssertionError(f"no {what} after {timeout:.0f} s; the page shows:\n{shown}")
            time.sleep(0.2)
        return found


def fields(browser: Browser) -> dict[str, Any]:
    """Return the values of the form's controls by the names of their fields."""
    script = """
      const found = {};
      for (const e of document.querySelectorAll('[name^=element_]'))
        found[e.name.slice(8)] = e.type === 'checkbox' ? e.checked : e.value;
      return JSON.stringify(found)"""
    return dict(json.loads(browser.run(script)))


def chosen(browser: Browser) -> str | None:
    """Return the selected option."""
    script = """
      const named = document.querySelector('[name="element_chosen_options"]');
      if (named && named.value) return named.value;
      const shown = document.querySelector('[id*="element_chosen_options"]');
      return shown ? shown.innerText.split('\\n')[0].trim() : null"""
    found = browser.run(script)
    return None if found is None else str(found)


def press(browser: Browser, label: str) -> None:
    """Press the enabled button with a label.

    :raises AssertionError: when there is none within a minute.
    """
    script = """
      const found = [...document.querySelectorAll('button')].find(
        e => e.innerText.trim() === arguments[0] && !e.disabled);
      if (found) found.click();
      return Boolean(found)"""
    browser.until(f"button {label!r}", lambda: browser.run(script, label))
