"""Send requests to Slack, with buttons that link to the request or answer it (``slack`` extra)."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any, Unpack

from airflow_handoff.compat.providers import require_provider
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.delivery import slack
from airflow_handoff.hitl.delivery.slack import (
    MAX_LABEL_CHARS,
    MAX_TEXT_CHARS,
    build_plain_text,
    build_section,
)
from airflow_handoff.hitl.presentation.result import is_hidden_from_messages
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import THREADS, RequestState
from airflow_handoff.notifications.base import (
    SLACK_MEMBERS,
    TEXT,
    NotifierArguments,
    NotSent,
    RequestNotifier,
)
from airflow_handoff.notifications.builder import Notification, build_notifications, get_request_state
from airflow_handoff.notifications.content import INCOMPLETE_NOTICE, build_forwarding_warning, build_masker

if TYPE_CHECKING:
    from airflow.sdk import Context

#: Slack's limits on a header, the number of buttons and a button's URL.
MAX_HEADER = 150
MAX_BUTTONS = 24
MAX_LINK = 3_000
#: The limit without blocks. Slack truncates at 40,000, and escaping can turn one character into five.
MAX_MESSAGE = 8_000
#: ``chat.update`` allows 4,000 characters of text, after escaping.
MAX_PREVIEW = 800
#: Slack is reported to reject blocks of about 13,000 characters, although it documents no limit.
MAX_BLOCKS = 12_000
#: Matches a member ID, direct message ID or @name. Any other address is a channel.
_MEMBER = re.compile(r"[UWD][A-Z0-9]+|@\S+")
#: Unlike most channel names, an ID has a digit in second place.
_TYPED_MEMBER = re.compile(r"(?:<@)?([UW]\d[A-Z0-9]{7,})(?:\|[^>]*)?>?", re.IGNORECASE)
#: Errors that sending the same message again cannot fix.
_PERMANENT_ERRORS = {
    "channel_not_found",
    "user_not_found",
    "user_disabled",
    "cannot_dm_bot",
    "is_archived",
    "invalid_blocks",
    "msg_blocks_too_long",
    "msg_too_long",
    "restricted_action",
}
_STYLES = {APPROVE: {"style": "primary"}, REJECT: {"style": "danger"}}


class RequestSlackMessage(RequestNotifier):
    """Post a request to Slack, with signed links for users and the page's URL for channels.

    :param slack_conn_id: The ID of a ``slack`` connection.
    :param interactive: Whether the users in ``addresses`` can answer inside Slack. The messages are then
        updated with the progress and the outcome. They link to the login page instead of using signed
        links. Requires ``[handoff] slack_signing_secret``.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. ``addresses`` contains
        member IDs (``U...``), and ``shared`` contains channels.
    """

    template_fields = (*RequestNotifier.template_fields, "slack_conn_id")

    def __init__(
        self,
        *,
        slack_conn_id: str = "slack_api_default",
        interactive: bool = False,
        **rest: Unpack[NotifierArguments],
    ) -> None:
        super().__init__(**rest)
        self.slack_conn_id = slack_conn_id
        self.interactive = self.updates_messages = interactive
        self.signed = self.signed and not interactive

    def reached(self, addresses: Collection[str]) -> Mapping[str, Collection[str]]:
        """Return the member for each address. Channels count as shared addresses."""
        return {address: (address,) if _MEMBER.fullmatch(address) else () for address in addresses}

    def notify(self, context: Context) -> None:
        """Send the messages, and store with the request which member may answer as which user."""
        self.addresses = _normalize_addresses(self.addresses)
        members: set[tuple[str, str]] = context.get(SLACK_MEMBERS, set())  # type: ignore[assignment]
        if self.interactive:
            members.update((member, str(user)) for user, member in self.addresses.items())
        super().notify(context)

    def send(self, letter: Notification, subject: str, context: Context) -> str | None:
        """Post one message, in the thread of the first one to this address."""
        first_message = self._parse_thread_id(letter.thread)
        # Only the first message is kept up to date, so replies get no answer buttons.
        message = self._build_message(letter, subject, context, answerable=not first_message)
        # Prevent Slack from fetching the links for a preview.
        message |= {"channel": letter.address, "unfurl_links": False, "unfurl_media": False}
        if first_message:
            # Slack notifies users of a reply only if they have posted in the thread.
            message |= {
                "channel": first_message["channel"],
                "thread_ts": first_message["ts"],
                "reply_broadcast": letter.is_open,
            }
        response = self._call_api("chat.postMessage", message)
        if letter.thread:
            return letter.thread
        if not response.get("ts"):
            return None
        return f"{self.slack_conn_id}|{response.get('channel')} {response['ts']}"

    def update(self, context: Context) -> None:
        """Rewrite the first message to each address with the current state of the request."""
        self.addresses = _normalize_addresses(self.addresses)
        threads: dict[str, str] = context.get(THREADS, {})  # type: ignore[assignment]
        users = self.people or list_assignees_and_delegates(get_request_state(context))
        notifications = build_notifications(
            context,
            self.addresses,
            shared=self.shared,
            people=users,
            signed=self.signed,
            base_url=self.base_url,
        )
        signed = [notification for notification in notifications if notification.signed]
        reached = self.reached(list(self.addresses.values()))
        for notification in notifications:
            first_message = self._parse_thread_id(threads.get(notification.address, ""))
            if not first_message:
                continue
            try:
                if notification.signed:
                    self._check_address_is_personal(notification, signed, reached)
                subject = self._render_subject(notification, context)
                message = self._build_message(notification, subject, context, answerable=True)
                self._call_api("chat.update", {"blocks": [], **message, **first_message})
            except NotSent as error:
                self.log.warning("Could not update the message to %s: %s", notification.address, error)

    def _parse_thread_id(self, thread: str) -> dict[str, str]:
        conn_id, _, message = thread.rpartition("|")
        if conn_id != self.slack_conn_id:
            return {}
        channel, timestamp = message.split()
        return {"channel": channel, "ts": timestamp}

    def _build_message(
        self, notification: Notification, subject: str, context: Context, *, answerable: bool
    ) -> dict[str, Any]:
        is_custom = self.text != TEXT
        if len(notification.link) > MAX_LINK or (is_custom and not self.interactive):
            text = self._render_within_limit(notification, context, MAX_MESSAGE)
            warning = build_forwarding_warning(is_custom and notification.signed)
            return {"text": slack.escaped("\n".join([text, *warning]))}
        full_body = notification.body
        if is_custom:
            body = self._render_for_recipient(self.text, notification, context)
            preview = truncate_at_word(body, MAX_HEADER)
        else:
            notification = notification.for_chat(MAX_TEXT_CHARS)
            body = notification.body_text
            preview = truncate_at_word(subject, MAX_PREVIEW)
        *content, actions = blocks(notification, subject)
        if is_custom:
            content = [build_section(body)]
            if notification.mark:
                content.append(build_section(notification.mark))
        state = get_request_state(context)
        # A truncated request must be read on its page, so that nothing is approved unseen.
        is_complete = len(body) <= MAX_TEXT_CHARS and (is_custom or len(subject) <= MAX_HEADER)
        is_complete = is_complete and notification.body == full_body
        page_button = actions["elements"][-1]
        if self.interactive and is_complete and _can_answer(state, notification, body):
            answer_buttons = _build_answer_buttons(state) if answerable else []
            actions["elements"] = [*answer_buttons, page_button]
        if len(json.dumps([*content, actions], ensure_ascii=False)) > MAX_BLOCKS:
            actions["elements"] = [page_button]
        return {"text": slack.escaped(preview), "blocks": [*content, actions]}

    def _call_api(self, method: str, message: dict[str, Any]) -> Any:
        with require_provider("Slack"):
            from airflow.providers.slack.hooks.slack import SlackHook
            from slack_sdk.errors import SlackApiError
            from slack_sdk.http_retry import all_builtin_retry_handlers
        # Slack allows about one message per second, and sends Retry-After.
        hook = SlackHook(slack_conn_id=self.slack_conn_id, retry_handlers=all_builtin_retry_handlers())
        try:
            return hook.call(method, json=message)
        except SlackApiError as error:
            code = str(error.response.get("error") or "an error")[:100]
            raise NotSent(f"Slack returned {code}", permanent=code in _PERMANENT_ERRORS) from None


def _can_answer(state: RequestState, notification: Notification, body: str) -> bool:
    """Return whether a request can be answered in Slack, from a message with this text."""
    if state.result is not None:  # The modal shows the form's part of it.
        shows_result = notification.body_text in body or notification.body in body
        if not shows_result or is_hidden_from_messages(state):
            return False
        # A shared channel has the correctable values only in inputs, which hide invisible characters.
        inputs_show_all = state.result.markdown or state.result.in_form == state.result.edited
        if notification.person is None and not inputs_show_all:
            return False
    fits = slack.can_answer(state) and not slack.shows_secret(state.question, build_masker(state))
    return notification.is_open and fits


def blocks(letter: Notification, subject: str) -> list[dict[str, Any]]:
    """Build a message with link buttons. Its text is plain, so that user input is never parsed as markup."""
    texts = ("\n".join(letter.news), letter.body_text, letter.form_text)
    omission = letter.omission
    if not omission and max(map(len, texts)) > MAX_TEXT_CHARS:
        omission = INCOMPLETE_NOTICE
    facts = [letter.byline]
    if letter.deadline and letter.is_open:
        facts.append(f"Due {letter.due}. {letter.at_deadline}".strip())
    facts += build_forwarding_warning(letter.signed)
    links = [
        (option, url) for option, url in letter.option_links.items() if len(url) <= MAX_LINK and not omission
    ]
    del links[MAX_BUTTONS:]
    page_label = "Review request" if letter.is_open else "View request"
    links.append((page_label, letter.link))
    return [
        {"type": "header", "text": build_plain_text(subject, MAX_HEADER)},
        *(build_section(text) for text in (*texts, omission) if text),
        {"type": "context", "elements": [build_plain_text(fact) for fact in facts]},
        {
            "type": "actions",
            "elements": [
                _build_button(label, f"handoff-{index}", url=url) for index, (label, url) in enumerate(links)
            ],
        },
    ]


def _normalize_addresses(addresses: Mapping[str, str]) -> dict[str, str]:
    """Accept member IDs with surrounding spaces, in lower case, or copied from a mention."""
    member_by_user = {}
    for user, address in addresses.items():
        match = _TYPED_MEMBER.fullmatch(address.strip())
        member_by_user[user] = match[1].upper() if match else address.strip()
    return member_by_user


def _build_button(label: str, action_id: str, **fields: str) -> dict[str, Any]:
    return {
        "type": "button",
        "text": build_plain_text(label, MAX_LABEL_CHARS),
        "action_id": action_id,
        **fields,
    }


def _build_answer_buttons(state: RequestState) -> list[dict[str, Any]]:
    def encode_value(option: int | None) -> str:
        return slack.Button(
            ti_id=state.ti_id, digest=state.digest, round=state.round, option=option
        ).model_dump_json()

    buttons = []
    for index, option in enumerate(state.question.options):
        action = slack.OPEN_MODAL_ACTION if slack.needs_modal(state, option) else slack.ANSWER_ACTION
        buttons.append(
            _build_button(option, f"{action}-{index}", value=encode_value(index), **_STYLES.get(option, {}))
        )
    return [
        *buttons,
        _build_button("Answer with comment", slack.OPEN_MODAL_ACTION, value=encode_value(option=None)),
    ]
