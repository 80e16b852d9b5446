"""Send requests to Microsoft Teams as Adaptive Cards, through a Workflows webhook (``teams`` extra)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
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
MAX_BYTES = 27_500
MAX_CHARS = MAX_BYTES // 2
#: Teams shows six buttons, and one of them opens the request.
MAX_OPTIONS = 5
_TRUNCATED = "This text is truncated. Open the request to read all of it."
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
        for card in self._iter_shorter_cards(letter, subject, context):
            if max(len(card.encode()), len(card.encode("utf-16-le"))) <= MAX_BYTES:
                break
        http.post_json(BaseHook.get_connection(letter.address), card.encode(), query=_URL_PARAMETERS)

    def _iter_shorter_cards(self, letter: Notification, subject: str, context: Context) -> Iterator[str]:
        """Yield the whole card, then one without long tables, and then ever shorter starts of its text.

        All have the same buttons, which open a page with the whole request.
        """
        links = _list_links(letter)
        versions = [letter]
        if self.text == TEXT:
            unaligned = letter.for_chat(MAX_CHARS)
            versions = [unaligned, unaligned.summarized()]
        for version in versions:
            text, facts = self._write_text(version, context)
            yield _build_card(subject, [text, *facts], links)
        max_chars = min(len(text), MAX_CHARS)
        while max_chars := max_chars * 3 // 4:
            yield _build_card(subject, [truncate_at_word(text, max_chars), _TRUNCATED, *facts], links)

    def _write_text(self, letter: Notification, context: Context) -> tuple[str, list[str]]:
        """Return the text, and the lines after it, which are never cut."""
        warning = build_forwarding_warning(letter.signed)
        if self.text != TEXT:
            return self._render_for_recipient(self.text, letter, context), [*warning]
        facts = [letter.byline]
        if letter.deadline and letter.is_open:
            facts.append(f"Due {letter.due}. {letter.at_deadline}".strip())
        texts = [*letter.news, letter.body_text, letter.form_text, letter.omission]
        return "\n\n".join(filter(None, texts)), [*facts, *warning]


def _list_links(letter: Notification) -> list[tuple[str, str]]:
    """Return the label and the URL of each button. The last one opens the request."""
    has_options = len(letter.option_links) <= MAX_OPTIONS and not letter.omission
    option_links = letter.option_links.items() if has_options else ()
    return [*option_links, ("Review request" if letter.is_open else "View request", letter.link)]


def _build_card(subject: str, texts: list[str], links: list[tuple[str, str]]) -> str:
    lines = "\n".join(texts).splitlines()
    title = _build_text_block(truncate_at_word(subject, max_chars=250), size="Large", weight="Bolder")
    card = {
        "type": "AdaptiveCard",
        "version": "1.4",
        "body": [title, *(_build_text_block(_preserve_spaces(line)) for line in lines)],
        "actions": [
            {"type": "Action.OpenUrl", "title": truncate_at_word(label, max_chars=75), "url": url}
            for label, url in links
        ],
    }
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    message = {"type": "message", "attachments": [attachment]}
    # Only a lone surrogate stays escaped, because it cannot be encoded.
    return (
        json.dumps(message, ensure_ascii=False, separators=(",", ":"))
        .encode(errors="backslashreplace")
        .decode()
    )


def _preserve_spaces(line: str) -> str:
    """Keep indentation and empty lines, which Teams would collapse."""
    return re.sub(r"\A +| {2,}|\A\Z", lambda run: "\N{NO-BREAK SPACE}" * max(1, len(run[0])), line)


def _build_text_block(text: str, **style: str) -> dict[str, Any]:
    """Return a line of text. Unlike a TextBlock, a TextRun is not parsed as Markdown."""
    return {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text, **style}]}
