"""The client of Airflow's SMTP provider, which itself sends no mail that has a text beside its HTML."""

from __future__ import annotations

from email.message import EmailMessage
from typing import Any

from airflow_handoff.compat.errors import AirflowException
from airflow_handoff.exceptions import EnvironmentUnfit, HandoffError


class MailNotSent(HandoffError, ValueError):
    """A mail did not leave; the message names the connection and repeats nothing of the mail."""


def send(conn_id: str, message: EmailMessage, sender: str | None) -> None:
    """Send one message over the connection *conn_id*.

    :param sender: the connection's own sender where ``None``.
    :raises EnvironmentUnfit: if the SMTP provider is not installed.
    :raises MailNotSent: if there is no sender, no such connection, or its server does not take the mail.
    """
    try:
        from airflow.providers.smtp.hooks.smtp import SmtpHook
    except ImportError:
        raise EnvironmentUnfit(
            "Mails need Airflow's SMTP provider: run `pip install apache-airflow-providers-smtp`."
        ) from None
    try:
        with SmtpHook(smtp_conn_id=conn_id) as hook:
            sender = sender or hook.from_email
            if not sender:
                raise MailNotSent(
                    f"pass from_email, or set it in the connection {conn_id}: mails need a sender"
                )
            message["From"] = sender
            client: Any = hook._smtp_client
            client.send_message(message)
    except (OSError, AirflowException) as error:
        # The words of a server may repeat those of the mail, with its links.
        code = getattr(error, "smtp_code", None) or getattr(error, "errno", None)
        text = str(error) if isinstance(error, AirflowException) else type(error).__name__
        said = f"{text} {code}" if code else text
        raise MailNotSent(f"the connection {conn_id} takes no mail: {said.rstrip('.')}") from error
