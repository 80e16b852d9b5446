"""Record the messages of a test's requests, and keep them from reaching anyone."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

from airflow_handoff._airflow.dagfiles import set_environment
from airflow_handoff._airflow.testconnections import ConnectionWithheld, guard_connections
from airflow_handoff._airflow.testruns import RunKey
from airflow_handoff._request.notifying import notify
from airflow_handoff.compat import comms
from airflow_handoff.compat.secrets import read_link_keys
from airflow_handoff.compat.settings import read_airflow_option
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.notifications.base import RequestNotifier
from airflow_handoff.notifications.builder import Notification
from airflow_handoff.testing.inherited import is_set_by_test


@dataclass(frozen=True)
class SentNotification:
    """A message of a request's notifier. Only Handoff's notifiers tell its user, address and subject.

    :param event: ``asked``, ``reminded``, ``escalated``, ``answered``, ``timed_out`` or ``cancelled``.
    :param notifier: The name of its class or function.
    :param withheld: Whether it was not really sent, because the test has not set its connection.
    :param user: The recipient's ID, or ``None`` for a shared address.
    :param arguments: The rendered template fields of another provider's notifier, such as ``to``.
    """

    task_id: str
    map_index: int
    event: str
    notifier: str
    withheld: bool
    user: str | None = None
    address: str | None = None
    subject: str | None = None
    arguments: Mapping[str, Any] = field(default_factory=dict)


class Outbox:
    """The messages of one test."""

    def __init__(self) -> None:
        #: The inherited connections that notifiers may use.
        self.allowed_connections: set[str] = set()
        self.notifications: dict[RunKey, list[SentNotification]] = {}
        #: The connection of each message that was withheld from one.
        self.withheld_connections: list[str] = []

    @contextlib.contextmanager
    def intercept(self) -> Iterator[None]:
        """Apply to the notifiers of all requests."""
        call_notifier = notify.call_notifier

        def call_and_record(notifier: Any, context: Any, *, update: bool) -> None:
            guard = guard_connections(is_set_by_test, self.allowed_connections)
            with guard, set_environment(_build_missing_settings()):
                if update:
                    with contextlib.suppress(ConnectionWithheld):
                        call_notifier(notifier, context, update=True)
                elif isinstance(notifier, RequestNotifier):
                    with self._record_each_message(notifier, context):
                        call_notifier(notifier, context, update=False)
                else:
                    with self._record(notifier, context):
                        call_notifier(notifier, context, update=False)

        with mock.patch.object(notify, "call_notifier", call_and_record):
            yield

    @contextlib.contextmanager
    def _record_each_message(self, notifier: RequestNotifier, context: Any) -> Iterator[None]:
        send = notifier.send
        reached = notifier.reached

        def send_and_record(letter: Notification, subject: str, context: Any) -> str | None:
            user = letter.person.id if letter.person else None
            with self._record(notifier, context, user=user, address=letter.address, subject=subject):
                return send(letter, subject, context)
            return None

        def find_destinations(addresses: Collection[str]) -> Mapping[str, Collection[str]]:
            try:
                return reached(addresses)
            except (ConnectionWithheld, EnvironmentUnfit):  # Apprise reads them from its connection.
                return RequestNotifier.reached(notifier, addresses)

        try:
            with mock.patch.multiple(notifier, send=send_and_record, reached=find_destinations):
                yield
        except ConnectionWithheld as withheld:  # It needs the connection before it knows its recipients.
            self._add(notifier, context, withheld)

    @contextlib.contextmanager
    def _record(self, notifier: Any, context: Any, **facts: Any) -> Iterator[None]:
        """Record a message unless it fails. One that the test cannot send counts as delivered."""
        try:
            yield
        except (ConnectionWithheld, EnvironmentUnfit) as obstacle:
            self._add(notifier, context, obstacle, **facts)
        else:
            self._add(notifier, context, None, **facts)

    def _add(self, notifier: Any, context: Any, obstacle: BaseException | None, **facts: Any) -> None:
        if isinstance(obstacle, ConnectionWithheld):
            self.withheld_connections.append(obstacle.conn_id)
        if not isinstance(notifier, RequestNotifier):
            names = getattr(notifier, "template_fields", ())
            facts["arguments"] = {name: getattr(notifier, name) for name in names}
        ti = context["ti"]
        message = SentNotification(
            task_id=ti.task_id,
            map_index=comms.get_map_index(ti),
            event=context.get(notify.EVENT, {}).get("event", "asked"),
            notifier=getattr(notifier, "__name__", type(notifier).__name__),
            withheld=obstacle is not None,
            **facts,
        )
        self.notifications.setdefault(RunKey.from_row(ti), []).append(message)


def _build_missing_settings() -> dict[str, str]:
    """Return the settings that the links of a message need, unless they are configured."""
    settings = {}
    if not read_airflow_option("api", "base_url"):
        settings["AIRFLOW__API__BASE_URL"] = "http://localhost:8080"
    if not read_link_keys():
        settings["AIRFLOW__HANDOFF__SECRET_KEY"] = secrets.token_hex(32)
    return settings
