"""Send requests to Teams, Telegram, ntfy and other services through Apprise (``apprise`` extra)."""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any, Unpack

from airflow_handoff.compat.providers import configure_apprise, require_provider
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.notifications.base import NotifierArguments, NotSent, RequestNotifier
from airflow_handoff.notifications.builder import Notification

if TYPE_CHECKING:
    from airflow.sdk import Context
    from apprise import Apprise


#: Matches a single tag. Apprise splits on these separators, and "all" and "always" match every service.
_ONE_TAG = re.compile(r"(?!(all|always)$)[^\s,;|/]+")


class RequestAppriseMessage(RequestNotifier):
    """Send a request to the services of an Apprise connection.

    :param apprise_conn_id: The ID of an ``apprise`` connection.
    :param rest: See :class:`airflow_handoff.notifications.base.RequestNotifier`. ``addresses`` and ``shared``
        contain tags of the connection's services.
    """

    template_fields = (*RequestNotifier.template_fields, "apprise_conn_id")

    def __init__(
        self, *, apprise_conn_id: str = "apprise_default", **rest: Unpack[NotifierArguments]
    ) -> None:
        super().__init__(**rest)
        self.apprise_conn_id = apprise_conn_id

    def reached(self, addresses: Collection[str]) -> Mapping[str, Collection[str]]:
        """Return the services for each tag. Tag lists and catch-all tags count as shared addresses."""
        services = self._load_services()
        numbers = {id(service): str(number) for number, service in enumerate(services)}
        destinations: dict[str, Collection[str]] = dict.fromkeys(addresses, ())
        for tag in filter(_ONE_TAG.fullmatch, addresses):
            tagged_services = services.find(tag, match_always=False)
            destinations[tag] = [numbers[id(service)] for service in tagged_services] or [tag]
        return destinations

    def send(self, letter: Notification, subject: str, context: Context) -> None:
        """Send one message."""
        services = self._load_services()
        from apprise import NotifyFormat, NotifyType, OverflowMode

        # Services tagged "always" must not receive a signed link.
        service_filter: dict[str, Any] = {"tag": letter.address, "match_always": not letter.signed}
        # Discord, Telegram and others reject long messages, unless `overflow` is set to split them.
        limited_services = [
            service
            for service in services.find(**service_filter)
            if service.overflow_mode == OverflowMode.UPSTREAM
        ]
        title_limits = [service.title_maxlen for service in limited_services if service.title_maxlen > 0]
        title = truncate_at_word(subject, min(title_limits, default=250))
        max_chars = min((service.body_maxlen for service in limited_services), default=sys.maxsize)
        # The hook's notify() does not report whether delivery succeeded.
        is_sent = services.notify(
            # Services without a title field prepend the title to the body.
            body=self._render_within_limit(letter, context, max_chars - len(title) - 2),
            title=title,
            notify_type=NotifyType.INFO,
            body_format=NotifyFormat.TEXT,
            **service_filter,
        )
        if not is_sent:
            raise NotSent(self._explain_failure(services, **service_filter))

    def _load_services(self) -> Apprise:
        with require_provider("Apprise"):
            from airflow.providers.apprise.hooks.apprise import AppriseHook
            from apprise import Apprise
        hook = AppriseHook(apprise_conn_id=self.apprise_conn_id)
        services = Apprise()
        configure_apprise(hook, services)
        return services

    def _explain_failure(self, services: Apprise, tag: str, match_always: bool) -> str:
        if any(True for _ in services.find(tag, match_always=match_always)):
            return (
                f"Delivery failed for a service of connection {self.apprise_conn_id!r} with the tag {tag!r}."
            )
        tags = sorted({str(name) for service in services for name in service.tags}) or ["none"]
        return (
            f"No service of the connection {self.apprise_conn_id!r} has the tag {tag!r}; it has "
            f"{', '.join(tags)}."
        )
