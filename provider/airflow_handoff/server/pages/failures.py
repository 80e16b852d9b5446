"""The error page, and the input that it gives back."""

from __future__ import annotations

from fastapi import Request, Response

from airflow_handoff.exceptions import describe_import_error
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import render_page
from airflow_handoff.server.pages.unsent.form_input import collect_unsent_input
from airflow_handoff.server.pages.unsent.unsent_input import UnsentInput
from airflow_handoff.server.scope import is_link_route
from airflow_handoff.server.services.request import StoredRequest

_ERROR_TITLES = {
    401: "Session expired",
    403: "Access denied",
    404: "Not found",
    410: "This link no longer works",
}


def render_message(
    request: Request,
    status: int,
    text: str,
    *,
    by_link: bool = False,
    current: str | None = None,
    unsent: UnsentInput | None = None,
) -> Response:
    """Render the error page.

    :param current: The page of the request that can be answered now.
    """
    title = _ERROR_TITLES.get(status, "Something went wrong")
    return render_page(
        request,
        "message.html",
        status,
        title=title,
        text=text,
        by_link=by_link,
        current=current,
        unsent=unsent,
    )


def recover_input(request: Request, stored_request: StoredRequest | None = None) -> UnsentInput:
    """Return what the user has entered into the form that failed, unless the form is not their own."""
    form_data = forms.get_genuine_form(request)
    if form_data is None:
        return UnsentInput()
    return collect_unsent_input(stored_request, form_data)


def render_unexpected_error(request: Request, error: Exception) -> Response:
    """Show where to look for the cause. Starlette raises the error again, so the server logs it."""
    # The error's own message may contain data that the user must not see.
    cause = "an unexpected error occurred"
    if isinstance(error, ImportError):
        cause = describe_import_error(error)
    text = (
        f"This page cannot be shown because {cause}. Ask your Airflow administrator to run “handoff doctor” "
        "and to check the API server's log."
    )
    by_link = is_link_route(request.url.path)
    return render_message(request, 500, text, by_link=by_link, unsent=recover_input(request))
