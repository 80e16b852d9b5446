"""FastAPI dependencies: the current user, the Airflow API client and common parameters."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import Depends, HTTPException, Path, Query, Request

from airflow_handoff._airflow import apiserver
from airflow_handoff.server.client import AirflowClient
from airflow_handoff.server.scope import AIRFLOW_CLIENT_KEY

#: Airflow's user; without a login the response is 401 or 403.
User = Annotated[Any, Depends(apiserver.get_user_dependency())]


async def _get_airflow_client(request: Request) -> AirflowClient:
    client = request.scope.get(AIRFLOW_CLIENT_KEY)
    if not isinstance(client, AirflowClient):
        raise HTTPException(503, "Airflow has not loaded the middleware of this plugin.")
    return client


async def _require_json_body(request: Request, _user: User) -> None:
    # CSRF protection: a cross-site form cannot send this content type.
    content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if content_type != "application/json":
        raise HTTPException(415, "Send the body as application/json.")


#: An Airflow API client with the caller's credentials.
Client = Annotated[AirflowClient, Depends(_get_airflow_client)]
JSON_ONLY = Depends(_require_json_body)

Name = Annotated[str, Path(min_length=1, max_length=1000)]
MapIndex = Annotated[int, Query(ge=-1, le=2**31 - 1)]
#: Which iteration of a loop.
LoopIteration = Annotated[
    int | None,
    Query(ge=1, le=2**31 - 1, description="The loop iteration (Airflow 3.4+). Defaults to the latest."),
]
