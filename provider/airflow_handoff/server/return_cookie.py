"""The cookie that holds the page to return to after a login. Each deployment on a host has its own."""

from __future__ import annotations

import zlib
from urllib.parse import urlsplit

from starlette.requests import Request
from starlette.responses import Response

from airflow_handoff._airflow import apiserver

_LIFETIME_SECONDS = 600


def set_return_cookie(response: Response, encoded_path: str) -> None:
    """Remember a page."""
    response.set_cookie(_get_name(), encoded_path, max_age=_LIFETIME_SECONDS, path=_get_path(), httponly=True)


def read_return_cookie(request: Request) -> str | None:
    """Return the remembered page."""
    return request.cookies.get(_get_name())


def delete_return_cookie(response: Response) -> None:
    """Forget the page."""
    response.delete_cookie(_get_name(), path=_get_path())


def _get_name() -> str:
    """Differ by deployment, because browsers also send a cookie to other ports and to longer paths."""
    return f"handoff_return_{zlib.crc32(apiserver.get_base_url().encode()):08x}"


def _get_path() -> str:
    return urlsplit(apiserver.get_base_url()).path.rstrip("/") or "/"
