"""The endpoint for Slack interactions. Socket Mode reaches it through ``handoff slack-relay``."""

from __future__ import annotations

import asyncio
import contextlib
import json
from urllib.parse import parse_qs

from fastapi import Request, Response
from fastapi.responses import JSONResponse
from fastapi.routing import APIRouter
from starlette.background import BackgroundTask

from airflow_handoff._airflow import slack
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.slack import interactions

router = APIRouter()
#: Slack requires an acknowledgement within three seconds, and only that can carry field errors.
VALIDATION_SECONDS = 2.0


@router.post("/v1/slack", include_in_schema=False)
async def receive(request: Request) -> Response:
    """Acknowledge an interaction, and process it afterwards."""
    body = await request.body()
    await asyncio.to_thread(_verify_signature, body, dict(request.headers))
    try:
        payload = parse_qs(body.decode()).get("payload", ["{}"])[0]
        interaction = interactions.parse_interaction(json.loads(payload))
    except (ValueError, LookupError, TypeError, AttributeError):
        raise ApiError(400, "The Slack payload is malformed.") from None
    if interaction is None:  # Link buttons must be acknowledged too.
        return Response()
    if interaction.inputs is not None:
        with contextlib.suppress(asyncio.TimeoutError):
            check = asyncio.to_thread(interactions.validate_modal, interaction)
            if errors := await asyncio.wait_for(check, VALIDATION_SECONDS):
                return JSONResponse({"response_action": "errors", "errors": errors})
    return Response(background=BackgroundTask(interactions.process_interaction, interaction))


def _verify_signature(body: bytes, headers: dict[str, str]) -> None:
    if not (secret := slack.get_signing_secret()):
        raise ApiError(404, "Answering in Slack is disabled. Set [handoff] slack_signing_secret.")
    try:
        from slack_sdk.signature import SignatureVerifier
    except ImportError:
        raise ApiError(503, "Install Handoff's slack extra on the API server.") from None
    with contextlib.suppress(ValueError, TypeError, OverflowError):
        if SignatureVerifier(secret).is_valid_request(body, headers):
            return
    raise ApiError(401, "The Slack signature is invalid or has expired.", code="signature")
