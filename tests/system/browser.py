"""Start a browser with Selenium, and the steps that page tests share. Emulation requires Chromium."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

from selenium import webdriver
from selenium.common.exceptions import TimeoutException
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.common.by import By
from selenium.webdriver.support.expected_conditions import alert_is_present
from selenium.webdriver.support.wait import WebDriverWait

# Selenium would otherwise try to download a missing driver.
os.environ["SE_OFFLINE"] = "true"

T = TypeVar("T")
TAB, ENTER, SPACE, DOWN = Keys.TAB, Keys.ENTER, " ", Keys.DOWN
#: The programs that each browser needs.
PROGRAMS = {
    "chromium": ("chromium", "chromedriver"),
    "firefox": ("firefox-esr", "geckodriver"),
    "webkit": ("WebKitWebDriver", "Xvfb"),
}
#: Debian's launcher on the PATH would leave this program running after the session.
HEADLESS_SHELL = Path("/usr/lib/chromium/chromium-headless-shell")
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


def _start_chromium(env: dict[str, str], downloads: Path, *, prefers_shell: bool) -> webdriver.Remote:
    options = webdriver.ChromeOptions()
    if prefers_shell and HEADLESS_SHELL.exists():
        options.binary_location = str(HEADLESS_SHELL)
    for argument in ARGUMENTS:
        options.add_argument(argument)
    preferences = {
        "download.default_directory": str(downloads),
        "profile.default_content_setting_values.automatic_downloads": 1,
    }
    options.add_experimental_option("prefs", preferences)
    return webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver"), env=env))


def _start_firefox(env: dict[str, str]) -> webdriver.Remote:
    options = webdriver.FirefoxOptions()
    options.binary_location = shutil.which("firefox-esr")
    for argument in ("--headless", "--width=1400", "--height=1000"):
        options.add_argument(argument)
    return webdriver.Firefox(options, webdriver.FirefoxService(shutil.which("geckodriver"), env=env))


def _start_webkit(env: dict[str, str]) -> webdriver.Remote:
    options = webdriver.WebKitGTKOptions()
    options.page_load_strategy = "none"  # The driver never stops waiting for a page that replaces itself.
    options.binary_location = str(next(Path("/usr/lib").glob("*/webkit2gtk-*/MiniBrowser")))
    for argument in ("--automation", "--geometry=1400x1000"):
        options.add_argument(argument)
    env = env | {"WEBKIT_DISABLE_COMPOSITING_MODE": "1"}
    service = webdriver.WebKitGTKService(shutil.which("WebKitWebDriver"), env=env)
    driver = webdriver.WebKitGTK(options, service)
    # The driver may never answer a script that it receives during a navigation, and has no timeout.
    driver.command_executor.client_config.timeout = 30
    return driver


@contextlib.contextmanager
def _start_display() -> Iterator[str]:
    """Yield the name of a virtual screen, because WebKitGTK has no headless mode."""
    command = ["Xvfb", "-displayfd", "1", "-nolisten", "tcp", "-screen", "0", "1400x1000x24"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield f":{server.stdout.readline().strip()}"
        finally:
            server.terminate()


class Browser:
    """A Selenium session with a temporary profile.

    :param name: A key of :data:`PROGRAMS`.
    :param prefers_shell: Whether to use Chromium's headless shell if it is installed. It needs less CPU time,
        but saves no downloads.
    """

    def __init__(self, name: str = "chromium", *, prefers_shell: bool = False) -> None:
        self.prefers_shell = prefers_shell
        self.name = name

    def __enter__(self) -> Browser:
        with contextlib.ExitStack() as stack:
            folder = tempfile.TemporaryDirectory(prefix="handoff-browser-", ignore_cleanup_errors=True)
            home = stack.enter_context(folder)
            self.downloads = Path(home, "downloads")
            env = {"PATH": os.environ["PATH"], "HOME": home, "LANG": "C.UTF-8"}
            if self.name == "chromium":
                self.driver = _start_chromium(env, self.downloads, prefers_shell=self.prefers_shell)
            elif self.name == "firefox":
                self.driver = _start_firefox(env)
            else:
                self.driver = _start_webkit(env | {"DISPLAY": stack.enter_context(_start_display())})
            stack.callback(self.driver.quit)
            self.driver.set_script_timeout(110)
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_exception: object) -> None:
        self._cleanup.close()

    def open(self, url: str) -> None:
        """Open a URL and, except in WebKit, wait for the load event."""
        self.driver.get(url)

    def tab(self) -> str:
        """Return the handle of the active tab."""
        return self.driver.current_window_handle

    def new_tab(self) -> str:
        """Open and activate a tab, and return its handle."""
        self.driver.switch_to.new_window("tab")
        return self.tab()

    def switch(self, handle: str) -> None:
        """Activate another tab."""
        self.driver.switch_to.window(handle)

    def close_tab(self) -> None:
        """Close the active tab, and activate a new one."""
        old = self.tab()
        new = self.new_tab()
        self.switch(old)
        self.driver.close()
        self.switch(new)

    def enter_frame(self) -> None:
        """Direct all further commands to the page's first frame."""
        self.driver.switch_to.frame(0)

    def find(self, selector: str) -> Any:
        """Return the first element that matches a CSS selector."""
        return self.driver.find_element(By.CSS_SELECTOR, selector)

    def click(self, selector: str) -> None:
        """Click an element with the mouse, which requires that a user could."""
        self.find(selector).click()

    def downloaded(self, pattern: str) -> bytes:
        """Wait for a download whose name matches a glob pattern, and return its content."""

        def read_download() -> bytes:
            return next((path.read_bytes() for path in self.downloads.glob(pattern)), b"")

        return self.until(pattern, read_download)

    def cookie(self, name: str, value: str) -> None:
        """Set a cookie for the host of the page that is open."""
        self.driver.add_cookie({"name": name, "value": value, "path": "/"})

    def run(self, script: str, *arguments: Any) -> Any:
        """Run JavaScript in the page and return what it returns."""
        return self.driver.execute_script(script, *arguments)

    def run_async(self, script: str, *arguments: Any) -> Any:
        """Run JavaScript and return the value that it passes to its callback, the last argument."""
        return self.driver.execute_async_script(script, *arguments)

    def resize(self, width: int, height: int) -> None:
        """Emulate a screen size."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def prefer(self, scheme: str) -> None:
        """Ask pages for a color scheme: ``light`` or ``dark``."""
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [feature]})

    def live_in(self, zone: str) -> None:
        """Emulate an IANA time zone."""
        self.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": zone})

    def use_language(self, tag: str) -> None:
        """Send a language tag such as ``de-DE`` in Accept-Language."""
        agent = self.run("return navigator.userAgent")
        self.driver.execute_cdp_cmd(
            "Emulation.setUserAgentOverride", {"userAgent": agent, "acceptLanguage": tag}
        )

    def reload(self) -> None:
        """Reload the page."""
        self.driver.refresh()

    def picture(self) -> str:
        """Return a base64 screenshot."""
        return str(self.driver.execute_cdp_cmd("Page.captureScreenshot", {"format": "png"})["data"])

    def press(self, *keys: str) -> None:
        """Send key presses to the focused element."""
        ActionChains(self.driver).send_keys(*keys).perform()

    def answer_dialog(self, *, accept: bool) -> str:
        """Wait for a confirmation dialog, close it, and return its text."""
        dialog = WebDriverWait(self.driver, 60).until(alert_is_present())
        text = dialog.text
        if accept:
            dialog.accept()
        else:
            dialog.dismiss()
        return text

    def scripts(self, *, run: bool) -> None:
        """Enable or disable page scripts. The test's own scripts still run."""
        self.driver.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", {"value": not run})

    def block_storage(self, path: str) -> None:
        """Deny localStorage to subsequent pages whose path ends with *path*, as a privacy setting does."""
        source = f"""if (location.pathname.endsWith({json.dumps(path)}))
          Object.defineProperty(window, 'localStorage', {{get() {{ throw new Error('Denied'); }}}})"""
        self.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": source})

    def forget(self) -> None:
        """Remove all cookies of the page's host."""
        self.driver.delete_all_cookies()

    def ignore_policies(self) -> None:
        """Bypass the Content-Security-Policy of subsequent pages."""
        self.driver.execute_cdp_cmd("Page.setBypassCSP", {"enabled": True})

    @property
    def url(self) -> str:
        """The current URL."""
        return self.driver.current_url

    def text(self) -> str:
        """Return the visible text."""
        return str(self.run("return document.body?.innerText ?? ''"))

    def until(self, what: str, probe: Callable[[], T | None], timeout: float = 60.0) -> T:
        """Wait until a probe finds something, and return that.

        :raises AssertionError: with what the page shows instead.
        """
        try:
            return WebDriverWait(self.driver, timeout, poll_frequency=0.1).until(lambda _: probe())
        except TimeoutException:
            raise AssertionError(f"no {what} after {timeout:.0f} s; the page shows:\n{self.text()}") from None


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
