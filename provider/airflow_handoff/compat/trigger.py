"""Read answers and record timeout defaults through the triggerer's supervisor.

The channel is awaited directly, because calling it through a thread would double the cost of a poll.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from uuid import UUID

from airflow_handoff.exceptions import HandoffError


@dataclass(frozen=True)
class StoredAnswer:
    """An answer from the ``hitl_detail`` table.

    :param responded_by_user: The user's ``id`` and ``name``, or ``None`` for a timeout default.
    """

    chosen_options: list[str]
    params_input: dict[str, Any]
    responded_at: datetime | None
    responded_by_user: dict[str, str] | None


class RequestGone(HandoffError, LookupError):
    """The request has no row, most likely because its task instance was cleared or deleted."""


class AlreadyAnswered(HandoffError):
    """The request got an answer before the default could be recorded."""


async def read_answer(ti_id: UUID) -> StoredAnswer | None:
    """Return the answer of a request, or ``None`` while there is none.

    :raises RequestGone: when the request does not exist.
    """
    from airflow.sdk.execution_time.comms import GetHITLDetailResponse

    return _parse_answer(await _send_request(GetHITLDetailResponse(ti_id=ti_id)))


async def record_default(
    ti_id: UUID, options: Sequence[str], params_input: dict[str, Any]
) -> StoredAnswer | None:
    """Store a request's default answer, without a respondent.

    :raises AlreadyAnswered: If a user answered first.
    :raises RequestGone: If the request does not exist.
    """
    from airflow.sdk.execution_time.comms import UpdateHITLDetail

    message = UpdateHITLDetail(ti_id=ti_id, chosen_options=list(options), params_input=params_input)
    return _parse_answer(await _send_request(message))


async def _send_request(message: Any) -> Any:
    from airflow.sdk.exceptions import AirflowRuntimeError
    from airflow.sdk.execution_time import task_runner

    channel: Any = task_runner.SUPERVISOR_COMMS
    try:
        if hasattr(channel, "asend"):
            return await channel.asend(message)
        # On Airflow 3.1 and 3.2, dag.test provides only a blocking channel.
        return await asyncio.to_thread(channel.send, message)
    except AirflowRuntimeError as error:
        detail: Any = error.error.detail
        status = detail.get("status_code") if isinstance(detail, Mapping) else None
        if status == 404:
            raise RequestGone(f"there is no request for task instance {message.ti_id}") from error
        if status == 409:
            raise AlreadyAnswered(
                f"the request of task instance {message.ti_id} is already answered"
            ) from error
        raise


def _parse_answer(response: Any) -> StoredAnswer | None:
    if not getattr(response, "response_received", False):
        return None
    user = None
    if response.responded_by_user is not None:
        user = {"id": str(response.responded_by_user.id), "name": str(response.responded_by_user.name)}
    return StoredAnswer(
        chosen_options=list(response.chosen_options or []),
        params_input=dict(response.params_input or {}),
        responded_at=response.responded_at,
        responded_by_user=user,
    )
