"""Send requests by email, as text and HTML, through the SMTP provider (``smtp`` extra)."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from email.header import Header
from email.headerregistry import HeaderRegistry, UniqueUnstructuredHeader
from email.message import EmailMessage
from email.policy import SMTP, Policy
from email.utils import localtime, make_msgid
from typing import TYPE_CHECKING, Unpack
from urllib.parse import urlsplit

from airflow_handoff._airflow import mail, plugin_calls
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.notifications._email_addresses import parse_addresses
from airflow_handoff.notifications._report import get_report
from airflow_handoff.notifications.base import (
    TEXT,
    NotifierArguments,
    NotSent,
    RequestNotifier,
    _get_recipient_key,
    _PartlySent,
)
from airflow_handoff.notifications.builder import MAX_BODY_CHARS, Notification
from airflow_handoff.notifications.content import INCOMPLETE_NOTICE

if TYPE_CHECKING:
    from airflow.sdk import Context

#: Gmail clips messages of about 102 KB. This leaves room for the headers that servers add.
MAX_BYTES = 78_000
#: Styled like the request page, and still readable in clients that ignore styles.
HTML = """\
<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{{ handoff.subject }}</title>
<style>
:root { color-scheme: light dark; }
body { margin: 0; padding: 20px 16px; background: #f5f6f8; color: #1a2230; overflow-wrap: break-word;
  font: 16px/1.5 system-ui, -apple-system, "Segoe UI", Roboto, sans-serif; }
.page { max-width: 640px; margin: 0 auto; }
h1 { font-size: 25px; line-height: 1.25; margin: 0 0 6px; white-space: pre-wrap; }
a { color: #3c5c89; }
.soft { color: #556173; font-size: 14px; overflow-wrap: anywhere; } .soft a { color: inherit; }
.card { background: #fff; border: 1px solid #dde1e7; border-radius: 12px; padding: 20px; margin: 0 0 20px; }
.news { border-left: 4px solid #3c5c89; padding: 12px 16px; } .news p { margin: 0; white-space: pre-wrap; }
.rows { width: fit-content; min-width: min(640px, 100%); max-width: 100%; box-sizing: border-box;
  margin: 0 auto; }
.body > :first-child { margin-top: 0; } .body > :last-child { margin-bottom: 0; }
.body table { border-collapse: collapse; width: 100%; overflow-wrap: anywhere; font-size: 14px; }
.body th, .body td { border-bottom: 1px solid #dde1e7; padding: 6px 10px 6px 0; text-align: start; }
.body [align=right] { text-align: right; } .body [nowrap] { white-space: nowrap; }
.column { display: none; } .body { overflow-x: auto; }
.body thead, .body thead + tbody, .body td strong { overflow-wrap: normal; }
.body tr:last-child td { border-bottom: 0; }
.body pre { background: #f5f6f8; border-radius: 8px; padding: 12px 16px; white-space: pre-wrap;
  overflow-wrap: anywhere; }
.option { display: inline-block; margin: 0 8px 12px 0; }
.option a { display: block; padding: 10px 20px; border: 1px solid #3c5c89; border-radius: 7px;
  background: #fff; color: #3c5c89; font-weight: 600; text-align: center; text-decoration: none; }
.option:first-child a { background: #3c5c89; color: #fff; }
@media (max-width: 480px) { .option { display: block; margin-right: 0; } }
@media (max-width: 760px) {
  .body .wide, .wide tbody, .wide tr { display: block; } .wide thead { display: none; }
  .wide tr { padding: 6px 0; border-bottom: 1px solid #dde1e7; }
  .body .wide td { display: block; padding: 2px 0; border: 0; text-align: right; overflow-wrap: anywhere; }
  .wide .column { display: block; float: left; margin-right: 16px; opacity: .7; }
}
@media (prefers-color-scheme: dark) {
  body { background: #11151b; color: #e6eaf1; } a { color: #8db8ff; } .soft { color: #a5b1c2; }
  .card { background: #1a2029; border-color: #2c3644; } .news { border-left-color: #8db8ff; }
  .body th, .body td { border-color: #2c3644; } .body pre { background: #11151b; }
  .option a { background: #1a2029; border-color: #8db8ff; color: #8db8ff; }
  .option:first-child a { background: #8db8ff; color: #0b1730; }
}
</style>
</head>
<body>
<div class="page" role="main">
{% if handoff.news %}
<div class="card news">{% for line in handoff.news %}<p>{{ line }}</p>{% endfor %}</div>
{% endif %}
<h1 dir="auto">{{ handoff.subject }}</h1>
<p class="soft" dir="auto">{{ handoff.byline }}</p>
{% set decided = handoff.form and not handoff.is_open %}
{% if decided %}
<div class="card body">{{ handoff.form_html|safe }}</div>
{% endif %}
{% if handoff.body %}
<div class="card body" dir="auto">
{%- if decided %}<h3>Original request</h3>{% endif %}{{ handoff.body_html|safe }}</div>
{% endif %}
{% if handoff.form and not decided %}
<div class="card body">{{ handoff.form_html|safe }}</div>
{% endif %}
{% if handoff.earlier %}
<div class="card news"><p><strong>Earlier answers</strong></p>
{% for line in handoff.earlier %}<p dir="auto">{{ line }}</p>{% endfor %}</div>
{% endif %}
{% if handoff.omission %}
<p><strong>{{ handoff.omission }}</strong></p>
{% endif %}
{% if handoff.conf %}
<div class="card body"><h3>Also submitted</h3>{{ handoff.conf_html|safe }}</div>
{% endif %}
{% if handoff.on_behalf_of %}
<p>You are answering for <strong>{{ handoff.format_name(handoff.on_behalf_of.name) }}</strong>.</p>
{% endif %}
{% if handoff.deadline and handoff.is_open %}
<p>Due <strong>{{ handoff.due }}</strong>. {{ handoff.at_deadline }}</p>
{% endif %}
{% if handoff.option_links and handoff.fits_html and not handoff.omission %}
<div>
{% for option, link in handoff.option_links.items() %}
<div class="option"><a href="{{ link }}">{{ option }}</a></div>
{% endfor %}
</div>
<p><a href="{{ handoff.link }}">Open the request with all options</a></p>
{% elif handoff.is_open %}
<div><div class="option"><a href="{{ handoff.link }}">Review request</a></div></div>
{% else %}
<p><a href="{{ handoff.link }}">View request</a></p>
{% endif %}
{% if handoff.signed %}
<p class="soft">Do not forward this email. Anyone with these links can answer as you.
Nothing happens until you confirm on the page that they open.</p>
{% endif %}
</div>
{% if handoff.tables %}
<div class="card body rows" role="region" aria-label="Tables">{{ handoff.tables_html|safe }}</div>
{% endif %}
</body>
</html>
"""


def _iter_shorter_versions(letter: Notification) -> Iterator[Notification]:
    """Yield ever shorter versions of an email. Each has the summary and the buttons before any long table."""
    if len(letter.body) + len(letter.form) < MAX_BYTES:
        yield letter.summarized(keep_tables=True) if letter.is_open else letter
    short = letter.summarized()
    yield short
    for max_chars in (MAX_BODY_CHARS // 2, MAX_BODY_CHARS // 20):
        body = _truncate_at_line(short.body, max_chars)
        form = _truncate_at_line(short.form, max_chars)
        yield replace(
            short,
            body=body,
            body_text=short._render_text(body),
            form=form,
            conf="",
            omission=INCOMPLETE_NOTICE,
        )


def _truncate_at_line(text: str, max_chars: int) -> str:
    """End with a whole line, because part of a number would look like a smaller one."""
    if len(text) <= max_chars:
        return text
    whole_lines, _, _ = text[:max_chars].rpartition("\n")
    return f"{whole_lines or truncate_at_word(text, max_chars)}\n\n…"


def _is_bare_address(text: str) -> bool:
    """Users can edit their name, so one that only contains an address does not count."""
    return [address.addr_spec for address in parse_addresses(text)] == [text]


class _Subject(UniqueUnstructuredHeader):
    """A Subject header that preserves its text exactly.

    Python's folding drops spaces at line breaks between non-ASCII words. The result would vary with the
    subject's prefix, which breaks threading.
    """

    def fold(self, *, policy: Policy) -> str:
        """Encode the whole text at once."""
        encoded = Header(str(self), header_name="Subject").encode(linesep=policy.linesep)
        return f"Subject: {encoded}{policy.linesep}"


class _MessageIds(UniqueUnstructuredHeader):
    """A list of message IDs. Python would encode a long one as in RFC 2047, which breaks threading."""

    name: str

    def fold(self, *, policy: Policy) -> str:
        """Put each ID on its own line."""
        folded_ids = f"{policy.linesep} ".join(str(self).split())
        return f"{self.name}: {folded_ids}{policy.linesep}"


_HEADERS = HeaderRegistry()
for _name in ("message-id", "in-reply-to", "references"):
    _HEADERS.map_to_type(_name, _MessageIds)  # type: ignore[arg-type]
_HEADERS.map_to_type("subject", _Subject)  # type: ignore[arg-type] # the registry makes a header of it
_POLICY = SMTP.clone(header_factory=_HEADERS)


class RequestMail(RequestNotifier):
    """Email a request to each assignee.

    :param from_email: The sender. Defaults to the connection's.
    :param smtp_conn_id: The ID of an ``smtp`` connection.
    :param html: The template for the HTML part. Inserted values are escaped.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. A user needs no entry in
        ``addresses`` if their ID or name is an email address, or if they have a FAB account.
    """

    template_fields = (*RequestNotifier.template_fields, "from_email", "smtp_conn_id")
    uses_account_emails = True

    def __init__(
        self,
        *,
        from_email: str | None = None,
        smtp_conn_id: str = "smtp_default",
        html: str = HTML,
        **rest: Unpack[NotifierArguments],
    ) -> None:
        super().__init__(**rest)
        self.from_email = from_email
        self.smtp_conn_id = smtp_conn_id
        self.html = html

    def address_of(self, person: Respondent) -> str | None:
        """Return the user's ID or name if it is an email address."""
        return next((text for text in (person.id, person.name) if _is_bare_address(text)), None)

    def reached(self, addresses: Collection[str]) -> Mapping[str, Collection[str]]:
        """Return the inbox of each address. A list of addresses counts as shared."""
        destinations: dict[str, Collection[str]] = dict.fromkeys(addresses, ())
        for address in addresses:
            inboxes = [parsed.addr_spec.casefold() for parsed in parse_addresses(address)]
            if len(inboxes) == 1:
                destinations[address] = inboxes
        return destinations

    def _build_notifications(self, context: Context) -> list[Notification]:
        """Add the earlier requests of the run for the recipients who can answer."""
        notifications = super()._build_notifications(context)
        for index, notification in enumerate(notifications):
            if notification.person and notification.is_open:
                notifications[index] = replace(
                    notification,
                    earlier=tuple(plugin_calls.fetch_earlier_requests(context["ti"], notification.person)),
                )
        return notifications

    def send(self, letter: Notification, subject: str, context: Context) -> str:
        """Send one multipart email."""
        recipients = parse_addresses(letter.address)
        if not recipients:
            raise NotSent(f"{letter.address!r} is not an email address, or a list of them")
        message = EmailMessage(policy=_POLICY)
        message["Subject"] = " ".join(subject.split())
        message["To"] = recipients
        message["Date"] = localtime()
        domain = (urlsplit(letter.page).hostname or "airflow").encode("idna").decode()
        ti = context["ti"]
        message["Message-ID"] = make_msgid(domain=domain)
        # A common reference keeps all emails about a task instance in one thread, across attempts.
        task_key = (ti.dag_id, ti.run_id, ti.task_id, ti.map_index, letter.facts.get("iteration"))
        root = f"<{hashlib.sha256(repr(task_key).encode()).hexdigest()[:32]}@{domain}>"
        message["References"] = f"{root} {letter.thread}".strip()
        if letter.thread:
            message["In-Reply-To"] = letter.thread
        # Suppress out-of-office replies (RFC 3834).
        message["Auto-Submitted"] = "auto-generated"
        for version in _iter_shorter_versions(letter):
            message.clear_content()
            # A custom template has no place for moved tables.
            text_version = version if self.text in (TEXT, HTML) else letter
            html_version = version if self.html in (TEXT, HTML) else letter
            message.set_content(self._render_for_recipient(self.text, text_version, context))
            html = self._render_for_recipient(self.html, html_version, context, html=True)
            message.add_alternative(html, subtype="html")
            if len(message.as_bytes()) <= MAX_BYTES:
                break
        inboxes = [recipient.addr_spec for recipient in recipients]
        if failure := get_report(context).retried.get(_get_recipient_key(letter)):
            inboxes = [inbox for inbox in inboxes if inbox in failure.inboxes] or inboxes
        if refused := mail.send_email(self.smtp_conn_id, message, self.from_email, inboxes):
            refusals = ", ".join(f"{inbox} with status {code}" for inbox, code in refused.items())
            accepted = [inbox for inbox in inboxes if inbox not in refused]
            postponed = [inbox for inbox, code in refused.items() if code < 500]
            raise _PartlySent(f"The mail server refused {refusals}", accepted, postponed)
        return letter.thread or str(message["Message-ID"])
