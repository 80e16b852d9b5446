"""What all pages share: templates, Markdown, addresses and security headers."""

from __future__ import annotations

import functools
import json
from datetime import datetime, timezone
from typing import Any

import jinja2
from markupsafe import Markup
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import HTMLResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff import __version__
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.links import request_query
from airflow_handoff.hitl.markdown import as_html

#: Nothing from other hosts, no inline scripts, and no frames outside of Airflow.
POLICY = (
    "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; form-action 'self'; "
    "base-uri 'none'; frame-ancestors {ancestors}"
)


@functools.cache
def _templates() -> jinja2.Environment:
    loader = jinja2.PackageLoader("airflow_handoff.server.pages")
    found = jinja2.Environment(loader=loader, autoescape=True, trim_blocks=True, lstrip_blocks=True)
    found.filters.update(away=away, as_text=as_text)
    return found


def away(at: datetime, now: datetime | None = None) -> str:
    """Return ``in 3 hours`` or ``3 hours ago``, which is right in every time zone.

    Whole units, at least two of them, rounded down.
    """
    seconds = (at - (now or datetime.now(timezone.utc))).total_seconds()
    for size, unit in ((86_400, "days"), (3_600, "hours"), (60, "minutes")):
        if (number := int(abs(seconds) // size)) >= 2:
            return f"in {number} {unit}" if seconds > 0 else f"{number} {unit} ago"
    return "in a moment" if seconds > 0 else "just now"


def as_text(value: Any) -> str:
    """Show a value of the form as text."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def home(request: Request) -> str:
    """Return the path of our pages, behind that of ``[api] base_url``."""
    return str(request.scope.get("root_path", ""))


def page_of(request: Request, record: RequestRecord) -> str:
    """Return the path of the page on which a request is answered."""
    return f"{home(request)}/answer?{request_query(*record.coordinates[:4], record.iteration)}"


def drawn(template: str, **values: Any) -> str:
    """Render a template."""
    return _templates().get_template(template).render(values)


def render(request: Request, template: str, status: int = 200, **values: Any) -> HTMLResponse:
    """Render a page."""
    root = home(request)
    shown = {"home": root, "airflow": root.removesuffix("/handoff"), "version": __version__, **values}
    return HTMLResponse(drawn(template, **shown), status)


class Sealed:
    """Adds the security headers to every response."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Take one connection."""
        ancestors = "'none'" if scope["path"].endswith("/link") else "'self'"
        still = "/static/" in scope["path"]
        added = {
            "content-security-policy": POLICY.format(ancestors=ancestors),
            "referrer-policy": "no-referrer",
            "x-content-type-options": "nosniff",
            "x-frame-options": "DENY" if ancestors == "'none'" else "SAMEORIGIN",
            "cross-origin-opener-policy": "same-origin",
            "x-robots-tag": "noindex",
            "cache-control": "public, max-age=86400" if still else "no-store",
        }

        async def seal(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(added)
            await send(message)

        await self.app(scope, receive, seal)


def markdown(text: str | None) -> Markup:
    """Render Markdown as HTML that is safe to show."""
    return Markup(as_html(text))  # noqa: S704 - the parser escapes all that is no Markdown
