"""Answer a request through its email."""

from __future__ import annotations

import html
import re
from typing import Any

import httpx

from tests.system.pages import form_of


def approve_by_email(stack: Any, mail: Any) -> None:
    """Open the Approve link of an email, without a login, and confirm."""
    link = re.search(r'href="([^"]+)"[^>]*>Approve</a>', mail.get_body(("html",)).get_content())[1]
    form = form_of(httpx.get(html.unescape(link), trust_env=False))
    reply = httpx.post(
        f"{stack.url}/handoff/link", data={**form, "option": "Approve"}, trust_env=False, timeout=90
    )
    assert reply.is_success, reply.text
