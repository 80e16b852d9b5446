"""Open a page, and read its text."""

from __future__ import annotations

import html
import re

from tests.unit.server.conftest import ROOT_PATH


async def open_url(api, url, user="alice"):
    """Load a page, and follow its redirects."""
    path = html.unescape(url).removeprefix(ROOT_PATH)
    response = await api.call("GET", path, user=user, cookie=True)
    return await open_url(api, response.headers["location"], user) if response.is_redirect else response


def extract_text(response):
    """Return the text of a page."""
    return " ".join(html.unescape(re.sub("<[^>]+>", "", response.text)).split())
