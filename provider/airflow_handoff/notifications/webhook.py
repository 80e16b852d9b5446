"""Send requests as signed JSON webhooks (``webhook`` extra)."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlsplit
from uuid import uuid4

from airflow.sdk import BaseHook

from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.hitl.patience import retry_after
from airflow_handoff.hitl.signature import SIGNATURE, TIMESTAMP, sign
from airflow_handoff.notifications.base import RequestNotifier
from airflow_handoff.notifications.letters import Letter, letters

if TYPE_CHECKING:
    from airflow.sdk import Context

#: The timeout in seconds and the number of attempts for one message. Retries use exponential backoff.
TIMEOUT, TRIES = 10.0, 3
#: The maximum retry delay in seconds, even with Retry-After, so that other recipients are not blocked.
MAX_PAUSE = 15.0
#: Connection extras that configure Airflow's HTTP hook. All other extras are sent as headers.
_NO_HEADERS = {
    *("stream", "cert", "proxies", "proxy", "timeout", "verify", "verify_ssl"),
    *("allow_redirects", "max_redirects", "trust_env", "check_response"),
}
#: Characters left unquoted in the path, which may include an already encoded query.
_IN_ADDRESSES = "/?&=%+:@,;~"


class RequestWebhook(RequestNotifier):
    """Post one webhook per recipient, or a single one if there are no recipients.

    The JSON body has the fields of ``Letter.facts``, plus ``id``, ``title`` and ``message``. It is signed
    with the ``Handoff-Timestamp`` and ``Handoff-Signature`` headers; see
    :mod:`airflow_handoff.hitl.signature`. The ``id``, also sent as ``Idempotency-Key``, stays the same across
    retries.

    :param webhook_conn_id: The connection ID. Its host is the full URL (``https://...``), its password is the
        signing secret, and its extras are additional headers.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. Each message contains its
        recipient's personal link, so the receiver must be trusted to deliver it.
    """

    template_fields = (*RequestNotifier.template_fields, "webhook_conn_id")

    def __init__(self, *, webhook_conn_id: str = "handoff_webhook", **rest: Any) -> None:
        super().__init__(**rest)
        self.webhook_conn_id = webhook_conn_id

    def address_of(self, person: Any) -> str | None:
        """Return the user's ID, because all users are reached through the same URL."""
        return str(person.id)

    def _letters(self, context: Context) -> list[Letter]:
        """Fall back to one shared notification if there are no recipients."""
        found = super()._letters(context)
        return found or letters(context, shared=[self.webhook_conn_id], base_url=self.base_url)

    def send(self, letter: Letter, subject: str, context: Context) -> None:
        """Post one message."""
        try:
            import httpx
        except ImportError:
            raise EnvironmentUnfit("Webhooks need httpx: run `pip install httpx`.") from None
        conn = BaseHook.get_connection(self.webhook_conn_id)
        url, secret = _address(conn), conn.password
        if not secret:
            raise ValueError(
                f"Connection {self.webhook_conn_id} needs a password, which is used as the signing secret."
            )
        # Constant across retries, so that the receiver can detect duplicates.
        number = str(uuid4())
        text = self._rendered(self.text, letter, context)
        body = json.dumps({"id": number, **letter.facts, "title": subject, "message": text}).encode()
        extra = {name: str(value) for name, value in conn.extra_dejson.items() if name not in _NO_HEADERS}
        with httpx.Client(headers=extra, timeout=TIMEOUT, follow_redirects=False) as client:
            for attempt in range(TRIES):
                now, pause = int(time.time()), 2.0**attempt
                headers = {
                    "Content-Type": "application/json",
                    "Idempotency-Key": number,
                    TIMESTAMP: str(now),
                    SIGNATURE: sign(secret, now, body),
                }
                try:
                    answer = client.post(url, content=body, headers=headers)
                except httpx.TransportError:
                    if attempt == TRIES - 1:
                        raise
                else:
                    if answer.status_code < 500 and answer.status_code != 429:
                        answer.raise_for_status()
                        if not answer.is_success:  # Following a redirect could leak the links.
                            raise ValueError(f"The webhook returned {answer.status_code}.")
                        return
                    pause = min(retry_after(answer.headers.get("retry-after")) or pause, MAX_PAUSE)
                if attempt < TRIES - 1:
                    time.sleep(pause)
        raise ValueError(f"The webhook returned {answer.status_code} after {TRIES} attempts.")


def _address(conn: Any) -> str:
    """Build a connection's URL, interpreting its fields like Airflow's HTTP hook.

    In a connection URI, the part after the host becomes the schema field. ``http`` and ``https`` are used as
    the URL scheme, and any other value as the path.
    """
    scheme, path = conn.schema or "https", ""
    if scheme not in ("http", "https"):
        scheme, path = conn.conn_type, f"/{quote(scheme.lstrip('/'), safe=_IN_ADDRESSES)}"
    host = conn.host or ""
    parts = urlsplit(host if "://" in host else f"{scheme}://{host}")
    if parts.scheme not in ("http", "https") or not parts.netloc:
        raise ValueError(f"The host of connection {conn.conn_id} must be a URL such as https://example.org.")
    if conn.port and parts.port is None:
        parts = parts._replace(netloc=f"{parts.netloc}:{conn.port}")
    return parts._replace(path=parts.path.rstrip("/") + path if path else parts.path).geturl()
