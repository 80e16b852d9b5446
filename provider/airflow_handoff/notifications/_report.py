"""What a task and one call of a notifier tell each other about deliveries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from airflow_handoff.hitl.state import FailedDelivery

#: The context key of the report.
REPORT = "handoff_delivery_report"
#: The error of a recipient for whom the notifier has no result, because it was stopped.
UNFINISHED = ""


class Recipient(NamedTuple):
    """The fields of a ``FailedDelivery`` that describe its recipient."""

    name: str
    is_approver: bool


@dataclass
class DeliveryReport:
    """The deliveries of one call. Its keys are user IDs and shared addresses.

    :param earlier_failures: The notifier's failed deliveries before this call.
    :param retried: Those that this call repeats. It is empty for a new message.
    :param errors: The cause of each failure, or ``None`` after a delivery.
    :param permanent: The recipients for whom a retry would fail in the same way.
    :param postponed: The only inboxes that a retry must go to, if a mail server has named them.
    :param bystanders: The keys and addresses of the users who get a copy, but cannot answer.
    :param is_itemized: Whether the notifier reports each recipient. A custom one only returns or raises.
    :param lacks_addresses: Whether it had no address for any user who must be notified.
    """

    earlier_failures: Sequence[FailedDelivery] = ()
    retried: Mapping[str, FailedDelivery] = field(default_factory=dict)
    recipients: dict[str, Recipient] = field(default_factory=dict)
    errors: dict[str, str | None] = field(default_factory=dict)
    permanent: set[str] = field(default_factory=set)
    postponed: dict[str, tuple[str, ...]] = field(default_factory=dict)
    bystanders: set[str] = field(default_factory=set)
    is_itemized: bool = False
    lacks_addresses: bool = False

    def expect_delivery(self, key: str, recipient: Recipient) -> None:
        """Add a recipient, whose delivery counts as failed until it has a result."""
        self.recipients[key] = recipient
        self.errors[key] = UNFINISHED

    def list_reached(self) -> list[str]:
        """Return the keys of the successful deliveries."""
        return [key for key, error in self.errors.items() if error is None]


def get_report(context: Mapping[str, Any]) -> DeliveryReport:
    """Return the report of this call. Another provider's operator passes none."""
    return context.get(REPORT) or DeliveryReport()
