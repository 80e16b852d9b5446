"""Send email through the SMTP provider's client, because its hook cannot send both text and HTML."""

from __future__ import annotations

from collections.abc import Sequence
from email.message import EmailMessage
from smtplib import SMTPRecipientsRefused
from typing import Any

from airflow_handoff.compat.errors import AirflowException
from airflow_handoff.compat.providers import require_provider
from airflow_handoff.exceptions import HandoffError

_CLOSING = 421


class MailNotSent(HandoffError, ValueError):
    """An email could not be sent. The message names the connection and omits the email's content."""


def send_email(
    conn_id: str, message: EmailMessage, sender: str | None, inboxes: Sequence[str]
) -> dict[str, int]:
    """Send one message over the connection *conn_id*.

    :param sender: Defaults to the connection's sender.
    :param inboxes: The recipients, which may be fewer than the headers have.
    :returns: The status code for each address that the server has refused.
    :raises EnvironmentUnfit: If the SMTP provider is not installed.
    :raises MailNotSent: If the sender or connection is missing, or the server returns an error.
    """
    with require_provider("SMTP"):
        from airflow.providers.smtp.hooks.smtp import SmtpHook
    try:
        with SmtpHook(smtp_conn_id=conn_id) as hook:
            sender = sender or hook.from_email
            if not sender:
                raise MailNotSent(
                    f"The email has no sender. Pass from_email, or set it in the connection {conn_id}."
                )
            message["From"] = sender
            client: Any = hook._smtp_client
            try:
                refused = client.send_message(message, to_addrs=list(inboxes)) or {}
            except SMTPRecipientsRefused as refusal:
                refused = refusal.recipients
                if any(code == _CLOSING for code, _ in refused.values()):  # Nobody has got the message.
                    refused = dict.fromkeys(inboxes, (_CLOSING, b"")) | refused
            return {address: code for address, (code, _) in refused.items()}
    except (OSError, AirflowException) as error:
        # The server's response could quote the email, including its signed links.
        code = getattr(error, "smtp_code", None) or getattr(error, "errno", None)
        cause = str(error) if isinstance(error, AirflowException) else type(error).__name__
        reason = f"{cause} {code}" if code else cause
        raise MailNotSent(f"Cannot send email with connection {conn_id}: {reason.rstrip('.')}") from error
