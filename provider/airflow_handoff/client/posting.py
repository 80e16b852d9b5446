"""Send external callbacks, authenticated by a signature or the client's token."""

from __future__ import annotations

import json
import time
from typing import Any
from urllib.parse import quote

from airflow_handoff.client.calls import Call, Operation, build_run_path, send_call


def send_callback(
    run_id: str,
    callback_key: str,
    *,
    payload: Any = None,
    status: str = "success",
    message: str | None = None,
    dag_id: str | None = None,
    map_index: int | None = None,
    iteration: int | None = None,
    idempotency_key: str | None = None,
    secret: str | None = None,
) -> Operation[dict[str, Any]]:
    """Send a callback to a waiting task and return the server's response.

    :param payload: Any JSON value. On success, it becomes the task's return value.
    :param status: ``success``, ``fatal`` or ``progress``.
    :param dag_id: Required if several Dags have this run ID.
    :param iteration: The loop iteration, which must match *secret*. Defaults to the latest.
    :param idempotency_key: Repeating a key with the same body returns the original response.
    :param secret: The task's signing secret. If omitted, the client's token is used.
    """
    body = {"status": status, "payload": payload}
    if message:
        body["message"] = message
    encoded_body = json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    if idempotency_key:
        headers["Idempotency-Key"] = idempotency_key
    if secret:
        from airflow_handoff.hitl.delivery.callback import sign_body

        headers["Handoff-Signature"] = sign_body(
            secret, encoded_body, int(time.time()), idempotency_key or ""
        )
    params = {}
    if map_index is not None and map_index >= 0:
        params["map_index"] = map_index
    if iteration is not None:
        params["iteration"] = iteration
    path = f"{build_run_path(run_id, dag_id or None)}/callbacks/{quote(callback_key, safe='')}"
    return (yield from send_call(Call("POST", path, params=params, content=encoded_body, headers=headers)))
