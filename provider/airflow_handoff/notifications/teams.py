"""Send requests to Microsoft Teams as Adaptive Cards, through a Workflows webhook (``teams`` extra)."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Unpack

from airflow.sdk import BaseHook

from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.notifications import http
from airflow_handoff.notifications.base import TEXT, NotifierArguments, RequestNotifier
from airflow_handoff.notifications.builder import Notification
from airflow_handoff.notifications.content import build_forwarding_warning

if TYPE_CHECKING:
    from airflow.sdk import Context

#: Teams accepts 28 KB per message. It counts UTF-16, which takes two bytes for most characters.
MAX_CHARS = 13_000
#: Teams shows six buttons, and one of them opens the request.
MAX_OPTIONS = 5
#: The query of a Workflows webhook.
_URL_PARAMETERS = ("api-version", "sp", "sv", "sig")


class RequestTeamsMessage(RequestNotifier):
    """Post a request to Teams, as a card with buttons that open the request page.

    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. ``addresses`` and ``shared``
        contain the IDs of HTTP connections, each with the URL of a Workflows webhook as its host. If neither
        is given, ``shared`` defaults to ``teams_default``.
    """

    def __init__(self, **rest: Unpack[NotifierArguments]) -> None:
        super().__init__(**rest)
        if not self.addresses and not self.shared:
            self.shared = ["teams_default"]

    def send(self, letter: Notification, subject: str, context: Context) -> None:
        """Post one card."""
        if self.text == TEXT:
            letter = letter.for_chat(MAX_CHARS)
            if (
                len(_build_card(subject, f"{letter.body_text}\n{letter.form_text}", links=[]))
                > MAX_CHARS * 3 // 4
            ):
                letter = letter.summarized()
        texts = [*letter.news, letter.body_text, letter.form_text, letter.omission]
        facts = [letter.byline]
        if letter.deadline and letter.is_open:
            facts.append(f"Due {letter.due}. {letter.at_deadline}".strip())
        if self.text != TEXT:
            texts = [self._render_for_recipient(self.text, letter, context)]
            facts = []
        facts += build_forwarding_warning(letter.signed)
        text = "\n\n".join(filter(None, texts))
        max_text_chars = MAX_CHARS
        has_options = len(letter.option_links) <= MAX_OPTIONS and not letter.omission
        links = list(letter.option_links.items()) if has_options else []
        page_label = "Review request" if letter.is_open else "View request"
        links.append((page_label, letter.link))

        while True:
            lines = [truncate_at_word(text, max_text_chars)]
            if len(text) > max_text_chars:
                lines.append("This text is truncated. Open the request to read all of it.")
            body = _build_card(subject, "\n".join([*lines, *facts]), links)
            if len(body) <= MAX_CHARS or max_text_chars <= 1:
                break
            max_text_chars = max_text_chars * 3 // 4
            links = links[-1:]
        http.post_json(BaseHook.get_connection(letter.address), body.encode(), query=_URL_PARAMETERS)


def _build_card(subject: str, text: str, links: list[tuple[str, str]]) -> str:
    title = _build_text_block(truncate_at_word(subject, max_chars=250), size="Large", weight="Bolder")
    card = {
        "type": "AdaptiveCard",
        "version": "1.4",
        "body": [title, *(_build_text_block(_preserve_spaces(line)) for line in text.splitlines())],
        "actions": [
            {"type": "Action.OpenUrl", "title": truncate_at_word(label, max_chars=75), "url": url}
            for label, url in links
        ],
    }
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return json.dumps({"type": "message", "attachments": [attachment]})


def _preserve_spaces(line: str) -> str:
    """Keep indentation and empty lines, which Teams would collapse."""
    return re.sub(r"\A +| {2,}|\A\Z", lambda run: "\N{NO-BREAK SPACE}" * max(1, len(run[0])), line)


def _build_text_block(text: str, **style: str) -> dict[str, Any]:
    """Return a line of text. Unlike a TextBlock, a TextRun is not parsed as Markdown."""
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text, **style}]}
