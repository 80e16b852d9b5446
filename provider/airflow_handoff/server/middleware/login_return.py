"""Return to a Handoff page after a login that ignores ``next``, as the Keycloak and AWS auth managers do."""

from __future__ import annotations

from urllib.parse import quote

from starlette.requests import Request
from starlette.responses import RedirectResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff.server.return_cookie import delete_return_cookie, read_return_cookie


async def redirect_after_login(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Redirect a user who has just logged in from Airflow's home page to the page that they asked for."""
    encoded_path = read_return_cookie(Request(scope))
    if not encoded_path or not await apiserver.authenticate_request(scope):
        await app(scope, receive, send)
        return
    return_url = f"{scope.get('root_path', '')}/handoff/to/{quote(encoded_path, safe='')}"
    response = RedirectResponse(return_url, status_code=302)
    delete_return_cookie(response)
    await response(scope, receive, send)
