"""Send requests as signed JSON webhooks (``webhook`` extra)."""

from __future__ import annotations

import json
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Unpack
from uuid import UUID, uuid4, uuid5

from airflow.sdk import BaseHook

from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.signature import SIGNATURE, TIMESTAMP, sign
from airflow_handoff.hitl.state import THREADS
from airflow_handoff.notifications import http
from airflow_handoff.notifications._report import get_report
from airflow_handoff.notifications.base import NotifierArguments, RequestNotifier
from airflow_handoff.notifications.builder import (
    CLOSING_EVENTS,
    Notification,
    build_notifications,
    get_request_state,
)

if TYPE_CHECKING:
    from airflow.sdk import Context

#: The entry in the request's threads from which its message IDs are derived.
_NAMESPACE = "webhook:namespace"


class RequestWebhook(RequestNotifier):
    """Post one webhook per recipient, or a single one if there are no recipients.

    The JSON body contains ``Notification.facts``, plus ``id``, ``title`` and ``message``. It is signed
    with the ``Handoff-Timestamp`` and ``Handoff-Signature`` headers; see
    :mod:`airflow_handoff.hitl.signature`. The ``id``, also sent as ``Idempotency-Key``, stays the same across
    retries.

    :param webhook_conn_id: The connection ID. Its host is the full URL (``https://...``), its password is the
        signing secret, and its extras are additional headers.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. Each message contains its
        recipient's personal link, so the receiver must be trusted to deliver it.
    """

    template_fields = (*RequestNotifier.template_fields, "webhook_conn_id")

    def __init__(
        self, *, webhook_conn_id: str = "handoff_webhook", **rest: Unpack[NotifierArguments]
    ) -> None:
        super().__init__(**rest)
        self.webhook_conn_id = webhook_conn_id

    def address_of(self, person: Respondent) -> str | None:
        """Return the user's ID, because all users are reached through the same URL."""
        return str(person.id)

    def _build_notifications(self, context: Context) -> list[Notification]:
        """Fall back to one shared notification if there are no recipients."""
        notifications = super()._build_notifications(context)
        if notifications and (self.people or get_request_state(context).question.assigned_users):
            return notifications
        (shared,) = build_notifications(
            context, shared=[self.webhook_conn_id], people=(), base_url=self.base_url
        )
        # The outcome names the requester, but goes to the receiver that got the question as a shared channel.
        addressed = [
            replace(
                shared,
                person=item.person,
                address=item.address,
                facts={**shared.facts, "person": item.facts["person"]},
            )
            for item in notifications
        ]
        return addressed or [shared]

    def send(self, letter: Notification, subject: str, context: Context) -> None:
        """Post one message."""
        conn = BaseHook.get_connection(self.webhook_conn_id)
        if not (secret := conn.password):
            raise ValueError(
                f"Connection {self.webhook_conn_id} needs a password, which is used as the signing secret."
            )
        message_id = self._derive_message_id(letter, context)
        text = self._render_for_recipient(self.text, letter, context)
        body = json.dumps({"id": message_id, **letter.facts, "title": subject, "message": text}).encode()

        def build_headers() -> dict[str, str]:
            now = int(time.time())
            return {"Idempotency-Key": message_id, TIMESTAMP: str(now), SIGNATURE: sign(secret, now, body)}

        http.post_json(conn, body, build_headers)

    def _derive_message_id(self, notification: Notification, context: Context) -> str:
        """Return an ID that stays the same when a later process retries the message."""
        threads: dict[str, str] = context.get(THREADS, {})  # type: ignore[assignment]
        state = get_request_state(context)
        retried = get_report(context).retried.values()
        stage = next((failure.stage for failure in retried), state.stage)
        # The stage already tells the messages of an open request apart.
        event = notification.event if notification.event in CLOSING_EVENTS else ""
        name = (state.ti_id, state.digest, stage, event, self.webhook_conn_id, notification.address)
        return str(uuid5(UUID(threads.setdefault(_NAMESPACE, str(uuid4()))), repr(name)))
