"""Use a request page with the mouse and the keyboard."""

from __future__ import annotations

import contextlib
import itertools

from selenium.common.exceptions import TimeoutException, WebDriverException
from selenium.webdriver import ActionChains, Keys
from tests.model.browser.proxy import ELSEWHERE
from urllib3.exceptions import ReadTimeoutError

_MARKS = itertools.count()
# A page that restores changes, or that fetches its link's token, is about to be replaced.
_HAS_ARRIVED = """
  const root = document.documentElement;
  if (window.mark === arguments[0] || document.readyState !== 'complete') return false;
  if (!document.querySelector('main, #elsewhere')) return false;
  if ('reloading' in root.dataset || document.querySelector('main')?.inert) return false;
  return !('link' in root.dataset && document.querySelector('.empty'))"""
# A menu follows its anchor only in the frame after a scroll. Until then, its position is out of date.
_IS_REACHABLE = """
  const [selector, done] = arguments;
  const target = document.querySelector(selector);
  target.scrollIntoView({block: 'center'});
  requestAnimationFrame(() => requestAnimationFrame(() => {
    const box = target.getBoundingClientRect();
    const topmost = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
    done(target.contains(topmost) && target);
  }))"""
# Drivers wait for a page that is loading, so this step is a script. It can reach only what a user can.
_TYPE_WHILE_LOADING = """
  const [button, control, text] = arguments;
  button.click();
  control.focus();
  if (document.activeElement !== control) return false;
  control.select();
  return document.execCommand('insertText', false, text)"""
# The same applies to Escape. The browser's own reaction, to stop loading, can be prevented.
_ESCAPE_WHILE_WAITING = """
  const [button, done] = arguments;
  button.click();
  setTimeout(() => {
    const escape = new KeyboardEvent('keydown', {key: 'Escape', bubbles: true, cancelable: true});
    if (document.body.dispatchEvent(escape)) stop();
    document.body.getBoundingClientRect();  // Otherwise Firefox leaves new elements out of innerText.
    done({isLocked: document.querySelector('main').inert, text: document.body.innerText});
  }, 0)"""


def by_label(label):
    """Return the selector for an accessible name."""
    return f'[aria-label="{label}"]'


class Tab:
    """A browser tab for one request."""

    def __init__(self, browser, site, path):
        self.browser = browser
        self.site = site
        self.url = site.url + path
        self.leave()
        self.open()

    @contextlib.contextmanager
    def expect_page(self):
        """Wait for the page to which the block leads."""
        mark = next(_MARKS)
        self.browser.run("window.mark = arguments[0]", mark)
        yield

        def has_arrived():
            # The page can be replaced during the script.
            with contextlib.suppress(WebDriverException, ReadTimeoutError):
                return self.browser.run(_HAS_ARRIVED, mark)

        self.browser.until("next page", has_arrived)

    def leave(self):
        """Go to a page that is not Handoff's."""
        with self.expect_page():
            self.browser.open(self.site.url + ELSEWHERE)

    def open(self):
        """Enter the request's URL."""
        with self.expect_page():
            self.browser.run("location.assign(arguments[0])", self.url)

    def reload(self):
        """Reload the page."""
        with self.expect_page():
            self.browser.run("location.reload()")

    def go_back(self):
        """Use the Back button. If that leaves the request, open it again."""
        with self.expect_page():
            self.browser.run("history.back()")
        if not self.has("#answer"):
            self.open()

    def reopen(self):
        """Close the tab, and open the request in a new one."""
        self.browser.close_tab()
        self.leave()
        self.open()

    def has(self, selector):
        """Return whether the page has such an element."""
        return self.browser.run("return document.querySelector(arguments[0]) !== null", selector)

    def read_texts(self, selector):
        """Return the text of each such element, even if it is collapsed."""
        script = "return [...document.querySelectorAll(arguments[0])].map(element => element.textContent)"
        return [" ".join(text.split()) for text in self.browser.run(script, selector)]

    def read_value(self, selector):
        """Return the content of a control."""
        return self.browser.find(selector).get_property("value")

    def click(self, selector, *, twice=False):
        """Click an element, once it is in place and nothing covers it."""

        def find_reachable():
            # WebKit's driver can lose a script that follows a canceled navigation.
            with contextlib.suppress(TimeoutException):
                return self.browser.run_async(_IS_REACHABLE, selector)

        element = self.browser.until(selector, find_reachable)
        mouse = ActionChains(self.browser.driver, duration=0)
        if twice:
            mouse.double_click(element)
        else:
            mouse.click(element)
        mouse.perform()

    def submit(self, selector, *, twice=False):
        """Click a button that leads to another page."""
        with self.expect_page():
            self.click(selector, twice=twice)

    def type(self, selector, text):
        """Replace the content of a control."""
        script = "const control = document.querySelector(arguments[0]); control.focus(); control.select()"
        self.browser.run(script, selector)
        self.browser.press(text or Keys.BACKSPACE)

    def press_enter(self):
        """Press Enter in a control in which that leads to another page."""
        with self.expect_page():
            self.browser.press(Keys.RETURN)

    def type_while_loading(self, button, control, text):
        """Press a button and type at once. Return whether the page has accepted the text."""
        with self.expect_page():
            return self.browser.run(_TYPE_WHILE_LOADING, *map(self.browser.find, (button, control)), text)

    def escape_while_waiting(self, button):
        """Press a button and then Escape. Return whether the page is still locked, and its text."""
        page = self.browser.run_async(_ESCAPE_WHILE_WAITING, self.browser.find(button))
        return page["isLocked"], page["text"]

    @contextlib.contextmanager
    def open_second_tab(self):
        """Open the request in another tab for the block, and then close that."""
        first = self.browser.tab()
        self.browser.new_tab()
        self.leave()
        self.open()
        yield
        self.browser.driver.close()
        self.browser.switch(first)
