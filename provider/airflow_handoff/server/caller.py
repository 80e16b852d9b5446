"""FastAPI dependencies: the current user, the Airflow API client and common parameters."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import Depends, HTTPException, Path, Query, Request

from airflow_handoff._airflow import apiserver
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.scope import AIRFLOW_CLIENT_KEY

#: What another site can make a browser send, together with the user's cookie.
_CROSS_SITE_CONTENT_TYPES = ("", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data")
#: Airflow's user; without a login the response is 401 or 403.
User = Annotated[Any, Depends(apiserver.get_user_dependency())]


async def _get_airflow_client(request: Request) -> AirflowClient:
    client = request.scope.get(AIRFLOW_CLIENT_KEY)
    if not isinstance(client, AirflowClient):
        raise HTTPException(503, "Airflow has not loaded the middleware of this plugin.")
    return client


async def _require_json_body(request: Request, _user: User) -> None:
    # CSRF protection: a cross-site form cannot send this content type.
    if _get_content_type(request) != "application/json":
        raise HTTPException(415, "Send the body as application/json.")


async def _require_binary_body(request: Request, _user: User) -> None:
    if _get_content_type(request) in _CROSS_SITE_CONTENT_TYPES:
        raise HTTPException(415, "Send the file's bytes as application/octet-stream.")


def _get_content_type(request: Request) -> str:
    return request.headers.get("content-type", "").partition(";")[0].strip().lower()


#: An Airflow API client with the caller's credentials.
Client = Annotated[AirflowClient, Depends(_get_airflow_client)]
JSON_ONLY = Depends(_require_json_body)
BYTES_ONLY = Depends(_require_binary_body)

Name = Annotated[str, Path(min_length=1, max_length=1000)]
MapIndex = Annotated[int, Query(ge=-1, le=2**31 - 1)]
#: Which iteration of a loop.
LoopIteration = Annotated[
    int | None,
    Query(ge=1, le=2**31 - 1, description="The loop iteration (Airflow 3.4+). Defaults to the latest."),
]
