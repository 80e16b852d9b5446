"""Templates, URLs and security headers shared by all pages."""

from __future__ import annotations

import functools

import jinja2
from markupsafe import Markup
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import HTMLResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from airflow_handoff import __version__
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._utils.text import format_time_distance
from airflow_handoff.hitl.delivery.links import build_request_query
from airflow_handoff.hitl.fields.numbers import format_count
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.presentation.addresses import is_web_address
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS, render_html
from airflow_handoff.hitl.presentation.text import humanize_id
from airflow_handoff.hitl.presentation.text_changes import mark_changes
from airflow_handoff.server.pages.localization import (
    format_deadline,
    format_recent_time,
    read_browser_formats,
)
from airflow_handoff.server.scope import is_link_route

#: Nothing from other hosts, no inline scripts, and no frames outside of Airflow.
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; style-src {styles}; script-src 'self'; img-src 'self' data:; form-action 'self'; "
    "media-src 'self'; object-src 'self'; frame-src 'self'; "  # Chromium shows a PDF in a frame.
    "connect-src 'self'; base-uri 'none'; frame-ancestors {ancestors}"
)


@jinja2.pass_context
def _format_count(context: jinja2.runtime.Context, count: int) -> str:
    """Format a count like the page's amounts. Templates must import macros that use this with context."""
    return format_count(count, getattr(context["page"], "formats", context["formats"]))


@functools.cache
def _get_jinja_environment() -> jinja2.Environment:
    loader = jinja2.PackageLoader("airflow_handoff.server.pages")
    environment = jinja2.Environment(
        loader=loader, autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    environment.filters.update(
        relative=format_time_distance,
        recent=format_recent_time,
        due=format_deadline,
        datetime=format_datetime,
        in_words=humanize_id,
        number=_format_count,
        markdown=render_markdown,
    )
    environment.globals.update(page=None, by_link=False, who="", display_name="", layout="")
    environment.tests.update(web_address=is_web_address)
    return environment


def get_base_path(request: Request) -> str:
    """Return the path prefix of Handoff's pages, including that of ``[api] base_url``."""
    return str(request.scope.get("root_path", ""))


def build_page_url(request: Request, record: RequestRecord) -> str:
    """Return the path of the page on which a request is answered."""
    return f"{get_base_path(request)}/answer?{build_page_query(record)}"


def build_page_query(record: RequestRecord) -> str:
    """Return the query string that identifies a request."""
    return build_request_query(
        record.dag_id, record.run_id, record.task_id, record.map_index, record.iteration
    )


def join_query(*parts: str | None) -> str:
    """Join the parts of a query string, the first of which may be a URL. Empty parts are left out."""
    return "&".join(filter(None, parts))


def render_template(template: str, **values: object) -> str:
    """Render a template."""
    # A page can show one change in several places.
    context = {**values, "mark_changes": functools.cache(mark_changes)}
    return _get_jinja_environment().get_template(template).render(context)


def render_page(request: Request, template: str, status: int = 200, **values: object) -> HTMLResponse:
    """Render a page."""
    root = get_base_path(request)
    context = {"home": root, "airflow": root.removesuffix("/handoff"), "version": __version__, **values}
    context |= {"formats": read_browser_formats(request), "reloadable": request.method == "GET"}
    return HTMLResponse(render_template(template, **context), status)


class SecurityHeaders:
    """Adds the security headers to every response."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle an ASGI connection."""
        is_file = scope["path"].endswith("/file")  # The page of a signed link shows its files in frames.
        is_link_page = is_link_route(scope["path"]) and not is_file
        ancestors = "'none'" if is_link_page else "'self'"
        # The viewers that browsers put around a PDF or an image have inline styles.
        styles = "'self' 'unsafe-inline'" if is_file else "'self'"
        is_static = "/static/" in scope["path"]
        headers = {
            "content-security-policy": CONTENT_SECURITY_POLICY.format(ancestors=ancestors, styles=styles),
            "referrer-policy": "no-referrer",
            "x-content-type-options": "nosniff",
            "x-frame-options": "DENY" if is_link_page else "SAMEORIGIN",
            "cross-origin-opener-policy": "same-origin",
            "x-robots-tag": "noindex",
            "cache-control": "public, max-age=86400" if is_static else "no-store",
        }

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(headers)
            await send(message)

        await self.app(scope, receive, send_with_headers)


def render_markdown(text: str | None, limit: int | None = MAX_CHARS) -> Markup:
    """Render up to *limit* characters of Markdown as HTML that is safe to show."""
    return Markup(render_html(text, limit, on_page=True))  # noqa: S704 - the parser escapes raw HTML
