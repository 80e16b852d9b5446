"""Read and submit the forms of a page."""

from __future__ import annotations

import html
import re
from typing import Any
from urllib.parse import urlencode

import httpx
from tests.unit.server.conftest import Api


def form_of(page: httpx.Response) -> dict[str, str]:
    """The hidden controls of a page's form."""
    found = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.text)
    return {name: html.unescape(value) for name, value in found}


async def send(
    api: Api, path: str, values: dict[str, Any], user: str | None = "admin", **rest: Any
) -> httpx.Response:
    """Send a form as a browser does."""
    headers = {"content-type": "application/x-www-form-urlencoded", **rest.pop("headers", {})}
    return await api.call(
        "POST", path, user=user, cookie=True, content=urlencode(values, doseq=True), headers=headers, **rest
    )
