"""Send requests to Slack, with a button for each link (``slack`` extra)."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.notifications.base import RequestNotifier, cut
from airflow_handoff.notifications.letters import Letter

if TYPE_CHECKING:
    from airflow.sdk import Context

#: Slack's limits on text lengths and on the number of buttons.
MAX_TEXT, MAX_HEADER, MAX_BUTTON, MAX_BUTTONS, MAX_LINK = 2_900, 150, 75, 24, 3_000
#: The limit without blocks. Slack truncates at 40,000, and escaping can turn one character into five.
MAX_MESSAGE = 8_000
#: Matches a member ID, direct message ID or @name. Any other address is a channel.
_MEMBER = re.compile(r"[UWD][A-Z0-9]+|@\S+")


class RequestSlackMessage(RequestNotifier):
    """Post a request to Slack, with signed links for users and the page's URL for channels.

    :param slack_conn_id: The ID of a ``slack`` connection.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. ``addresses`` contains
        member IDs (``U...``), and ``shared`` contains channels.
    """

    template_fields = (*RequestNotifier.template_fields, "slack_conn_id")

    def __init__(self, *, slack_conn_id: str = "slack_api_default", **rest: Any) -> None:
        super().__init__(**rest)
        self.slack_conn_id = slack_conn_id

    def reached(self, addresses: Collection[str]) -> Mapping[str, Collection[str]]:
        """Return the member for each address. Channels count as shared addresses."""
        return {address: (address,) if _MEMBER.fullmatch(address) else () for address in addresses}

    def send(self, letter: Letter, subject: str, context: Context) -> str | None:
        """Post one message, in the thread of the first one to this address."""
        try:
            from airflow.providers.slack.hooks.slack import SlackHook
            from slack_sdk.http_retry import all_builtin_retry_handlers
        except ImportError:
            raise EnvironmentUnfit(
                "The Slack provider is required. Run `pip install apache-airflow-providers-slack`."
            ) from None
        # Buttons do not accept longer URLs.
        plain = len(letter.link) > MAX_LINK
        message = {
            "channel": letter.address,
            "text": escaped(self._fitted(letter, context, MAX_MESSAGE) if plain else subject),
            **({} if plain else {"blocks": blocks(letter, subject)}),
            # Prevent Slack from fetching the links for a preview.
            "unfurl_links": False,
            "unfurl_media": False,
        }
        conn_id, _, thread = letter.thread.rpartition("|")
        if thread and conn_id == self.slack_conn_id:
            channel, ts = thread.split()
            # Slack notifies users of a reply only if they have posted in the thread.
            message |= {"channel": channel, "thread_ts": ts, "reply_broadcast": letter.is_open}
        # Slack allows about one message per second, and sends Retry-After.
        hook = SlackHook(slack_conn_id=self.slack_conn_id, retry_handlers=all_builtin_retry_handlers())
        sent = hook.call("chat.postMessage", json=message)
        begun = f"{self.slack_conn_id}|{sent.get('channel')} {sent['ts']}" if sent.get("ts") else None
        return letter.thread or begun


def blocks(letter: Letter, subject: str) -> list[dict[str, Any]]:
    """Build the message's blocks as plain text, so that user input is never parsed as markup."""
    found: list[dict[str, Any]] = [{"type": "header", "text": _plain(subject, MAX_HEADER)}]
    texts = ("\n".join(letter.news), letter.body_text, letter.form_text)
    found += [{"type": "section", "text": _plain(text, MAX_TEXT)} for text in texts if text]
    facts = [f"Requested by {letter.started_by}"]
    if letter.deadline and letter.is_open:
        facts.append(f"Due {letter.deadline:%Y-%m-%d %H:%M %Z}")
    found.append({"type": "context", "elements": [_plain(fact, MAX_TEXT) for fact in facts]})
    buttons = [one for one in letter.option_links.items() if len(one[1]) <= MAX_LINK][:MAX_BUTTONS]
    buttons.append(("Review request" if letter.is_open else "View request", letter.link))
    elements = [
        {"type": "button", "text": _plain(label, MAX_BUTTON), "url": link, "action_id": f"handoff-{number}"}
        for number, (label, link) in enumerate(buttons)
    ]
    return [*found, {"type": "actions", "elements": elements}]


def _plain(text: str, most: int) -> dict[str, Any]:
    return {"type": "plain_text", "text": cut(text, most) or "-", "emoji": False}


def escaped(text: str) -> str:
    """Escape Slack's control characters."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
