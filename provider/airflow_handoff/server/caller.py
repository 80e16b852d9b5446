"""FastAPI dependencies: the current user, the Airflow API client and common parameters."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import Depends, HTTPException, Path, Query, Request

from airflow_handoff._airflow import apiserver
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.scope import AIRFLOW

#: Airflow's user; without a login the response is 401 or 403.
User = Annotated[Any, Depends(apiserver.user_dependency())]


async def _airflow_client(request: Request) -> AirflowClient:
    client = request.scope.get(AIRFLOW)
    if not isinstance(client, AirflowClient):
        raise HTTPException(503, "Airflow has not loaded the middleware of this plugin.")
    return client


async def _json_only(request: Request, _user: User) -> None:
    # CSRF protection: a cross-site form cannot send this content type.
    content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if content_type != "application/json":
        raise HTTPException(415, "Send the body as application/json.")


#: An Airflow API client with the caller's credentials.
Client = Annotated[AirflowClient, Depends(_airflow_client)]
JSON_ONLY = Depends(_json_only)

Name = Annotated[str, Path(min_length=1, max_length=1000)]
Index = Annotated[int, Query(ge=-1, le=2**31 - 1)]
#: Which iteration of a loop.
InLoop = Annotated[
    int | None,
    Query(ge=1, le=2**31 - 1, description="The loop iteration (Airflow 3.4+). Defaults to the latest."),
]
