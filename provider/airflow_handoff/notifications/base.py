"""The base class of Handoff's notifiers: recipients, templates and per-recipient error handling."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, TypedDict, cast

from airflow.sdk import BaseNotifier

from airflow_handoff.compat.errors import AirflowNotFoundException
from airflow_handoff.exceptions import HandoffError, describe_import_error
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.delivery.failures import SUBSCRIBERS
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import THREADS, RequestState
from airflow_handoff.notifications._report import DeliveryReport, Recipient, get_report
from airflow_handoff.notifications.builder import (
    Notification,
    build_notifications,
    find_recipients,
    get_request_state,
)
from airflow_handoff.notifications.content import INCOMPLETE_NOTICE

if TYPE_CHECKING:
    from airflow.sdk import Context

#: The context key for delivery results by user ID or address: an error message, or ``None`` on success.
HEARD = "handoff_heard"
#: The context key for the set that becomes ``RequestState.slack_members``.
SLACK_MEMBERS = "handoff_slack_members"
#: The context key for the compiled templates, which all recipients share.
_TEMPLATES = "handoff_templates"
#: Errors whose message is safe to display and needs no traceback.
EXPLAINED = (HandoffError, AirflowNotFoundException)
_TO_ROUND_BRACKETS = str.maketrans("[]", "()")
SUBJECT = "{{ handoff.subject }}"
TEXT = """\
{% for line in handoff.news %}
{{ line }}
{% endfor %}
{% if handoff.news %}

{% endif %}
{{ handoff.subject }}
{% if handoff.body_text %}

{% if handoff.form and not handoff.is_open %}
Original request

{% endif %}
{{ handoff.body_text }}
{% endif %}
{% if handoff.form %}

{{ handoff.form_text }}
{% endif %}
{% if handoff.earlier %}

Earlier answers

{{ handoff.earlier|join("\\n") }}
{% endif %}
{% if handoff.omission %}

{{ handoff.omission }}
{% endif %}

{% if handoff.signed %}
Answer as {{ handoff.format_name(handoff.person.name) }}, without a login: {{ handoff.link }}
{% for option, link in handoff.option_links.items() if not handoff.omission %}
  {{ option }}: {{ link }}
{% endfor %}
Do not forward this message. Anyone with the link can answer as you.
{% else %}
{{ "Answer" if handoff.is_open else "View request" }}: {{ handoff.link }}
{% endif %}
{% if handoff.on_behalf_of %}
You are answering for {{ handoff.format_name(handoff.on_behalf_of.name) }}.
{% endif %}
{% if handoff.deadline and handoff.is_open %}
Due {{ handoff.due }}. {{ handoff.at_deadline }}
{% endif %}

{{ handoff.byline }}
{% if handoff.conf %}

Also submitted

{{ handoff.conf_text }}
{% endif %}
{% if handoff.tables %}

{{ handoff.tables_text }}
{% endif %}
"""


class NotSent(HandoffError):
    """Raised when some recipients could not be notified. The others were.

    :param permanent: Whether a retry would fail in the same way.
    """

    def __init__(self, message: str, *, permanent: bool = False) -> None:
        super().__init__(message)
        self.permanent = permanent


class _PartlySent(NotSent):
    """Raised when a message has reached only the *accepted* addresses. A retry is for the *postponed*."""

    def __init__(self, message: str, accepted: Collection[str], postponed: Collection[str] = ()) -> None:
        super().__init__(message, permanent=not postponed)
        self.postponed = postponed
        self.accepted = accepted


def reason(error: BaseException) -> str:
    """Describe a delivery error for the request page.

    Unexpected errors are reduced to their type, because their message may contain a signed link.
    """
    if isinstance(error, ImportError) and not isinstance(error, EXPLAINED):
        return describe_import_error(error)
    if isinstance(error, EXPLAINED) and (message := str(error).rstrip(".")):
        return message
    return type(error).__name__


def _get_recipient_key(notification: Notification) -> str:
    return notification.person.id if notification.person else notification.address


def _name_recipient(notification: Notification) -> str:
    return notification.person.name if notification.person else "a shared address"


class NotifierArguments(TypedDict, total=False):
    """The arguments of :class:`RequestNotifier`, for the ``**kwargs`` of a subclass."""

    addresses: Mapping[str, str] | None
    shared: str | Sequence[str]
    people: Sequence[Any] | None
    subject: str
    text: str
    signed: bool
    base_url: str | None


def _report_failure(report: DeliveryReport, key: str, error: Exception) -> None:
    if isinstance(error, _PartlySent) and key not in report.bystanders:
        report.errors.update(dict.fromkeys(error.accepted))
    if isinstance(error, _PartlySent):
        report.postponed[key] = tuple(error.postponed)
    report.errors[key] = reason(error)
    if isinstance(error, NotSent) and error.permanent:
        report.permanent.add(key)


class RequestNotifier(BaseNotifier):
    """Base class for notifiers that send a request to users.

    Templates have the task's context, plus the recipient's
    :class:`~airflow_handoff.notifications.builder.Notification` as ``handoff``.

    :param addresses: Maps user IDs or names to addresses. A signed link is never sent to an address that also
        reaches other users.
    :param shared: Channels or mailing lists. They receive the request page's URL, never a signed link.
    :param people: The recipients, in the format of ``assigned_users``. By default, assignees are notified
        when they become eligible, and the requester is also notified of the outcome.
    :param subject: The subject template. The event is prepended, for example ``[Approved by ada]``.
    :param text: The message template.
    :param signed: Whether to sign links if the operator has ``signed_links=True``.
    :param base_url: Airflow's public URL. Defaults to ``[api] base_url``.
    """

    template_fields: Sequence[str] = ("addresses", "shared", "people", "base_url")
    #: Whether the notifier implements :meth:`update`.
    updates_messages = False
    #: Whether users without an address are notified at the email address of their account.
    uses_account_emails = False

    def __init__(
        self,
        *,
        addresses: Mapping[str, str] | None = None,
        shared: str | Sequence[str] = (),
        people: Sequence[Any] | None = None,
        subject: str = SUBJECT,
        text: str = TEXT,
        signed: bool = True,
        base_url: str | None = None,
    ) -> None:
        super().__init__()
        self.addresses = dict(addresses or {})
        self.shared = [shared] if isinstance(shared, str) else list(shared)
        self.people = people
        self.subject = subject
        self.text = text
        self.signed = signed
        self.base_url = base_url

    def notify(self, context: Context) -> None:
        """Notify every recipient who has an address.

        :raises NotSent: If any delivery failed, after all were attempted.
        """
        notifications = self._build_notifications(context)
        state = get_request_state(context)
        report = get_report(context)
        # The service's ID of the first message sent to each address.
        threads: dict[str, str] = context.get(THREADS, {})  # type: ignore[assignment]
        if not notifications:
            self.log.warning("This notifier sent nothing, because none of its recipients has an address.")
            report.lacks_addresses = bool(find_recipients(context)) or not state.informed
        due = [notification for notification in notifications if self._is_due(notification, state, report)]
        for notification in due:
            recipient = Recipient(_name_recipient(notification), self._is_for_approver(notification))
            report.expect_delivery(_get_recipient_key(notification), recipient)
        report.bystanders = self._list_bystanders(notifications, state)
        report.is_itemized = True
        failures: list[str] = []
        signed = [notification for notification in notifications if notification.signed]
        destinations = {*self.addresses.values(), *(notification.address for notification in signed)}
        reached = self.reached(destinations) if signed else {}
        for notification in due:
            key = _get_recipient_key(notification)
            try:
                if notification.signed:
                    self._check_address_is_personal(notification, signed, reached)
                in_thread = replace(notification, thread=threads.get(notification.address, ""))
                if thread_id := self.send(in_thread, self._render_subject(notification, context), context):
                    threads[notification.address] = thread_id
            except Exception as error:
                failures.append(self._log_failure(notification, error))
                _report_failure(report, key, error)
            else:
                report.errors.setdefault(notification.address, None)
                report.errors[key] = None
        if failures:
            raise NotSent(
                f"{len(failures)} of {len(due)} could not be notified: {', '.join(failures)}.",
                permanent=len(report.permanent) == len(failures),
            )

    def _log_failure(self, notification: Notification, error: Exception) -> str:
        """Log a failed delivery, and return its recipient and the reason."""
        name = _name_recipient(notification)
        cause = reason(error)
        trace = None if isinstance(error, EXPLAINED) else error
        self.log.warning("%s could not be notified: %s", name, cause, exc_info=trace)
        return f"{name} ({cause})"

    def update(self, context: Context) -> None:
        """Update the messages that were already sent. Called only if ``updates_messages`` is set."""

    def _is_for_approver(self, notification: Notification) -> bool:
        return notification.person is not None and self.people is None

    def _list_bystanders(self, notifications: Sequence[Notification], state: RequestState) -> set[str]:
        """Return the keys and the addresses that reach only ``people`` who cannot answer."""
        if self.people is None or not state.question.assigned_users:
            return set()
        approvers = list_assignees_and_delegates(state)
        copies: set[str] = set()
        others: set[str] = set()
        for notification in notifications:
            is_copy = notification.person is not None and not notification.person.is_one_of(approvers)
            (copies if is_copy else others).update((_get_recipient_key(notification), notification.address))
        return copies - others

    def _is_due(self, notification: Notification, state: RequestState, report: DeliveryReport) -> bool:
        """Return whether to send a notification. A retry sends only those that have not arrived."""
        key = _get_recipient_key(notification)
        if not report.retried or key in report.retried:
            return True
        if self._is_for_approver(notification):
            return False
        if SUBSCRIBERS in report.retried:
            return True
        # A deployment may have corrected the address that failed.
        has_failed = any(failure.recipient == key for failure in report.earlier_failures)
        is_for_subscriber = not all(failure.is_approver for failure in report.retried.values())
        return is_for_subscriber and not has_failed and state.notified.get(key) != state.digest

    def _render_subject(self, notification: Notification, context: Context) -> str:
        subject = self._render_for_recipient(self.subject, notification, context).strip()
        if notification.mark:
            # Email clients ignore a bracketed prefix for threading, unless it has nested brackets.
            subject = f"[{notification.mark.translate(_TO_ROUND_BRACKETS)}] {subject}"
        run_label = " ".join((notification.partition_key or notification.logical_date).split())
        if run_label and self.subject == SUBJECT:
            subject += f" ({run_label})"
        return subject

    def _build_notifications(self, context: Context) -> list[Notification]:
        return build_notifications(
            context,
            self.addresses,
            shared=self.shared,
            people=self.people,
            address_of=self.address_of,
            account_emails=self.uses_account_emails,
            signed=self.signed,
            base_url=self.base_url,
        )

    def address_of(self, person: Respondent) -> str | None:
        """Return the address of a user who is not listed in ``addresses``."""
        return None

    def reached(self, addresses: Collection[str]) -> Mapping[str, Collection[str]]:
        """Return the destinations of each address, such as an inbox. Shared addresses have none."""
        return {address: (address,) for address in addresses}

    def _check_address_is_personal(
        self,
        notification: Notification,
        signed: Sequence[Notification],
        reached: Mapping[str, Collection[str]],
    ) -> None:
        """Check that a signed link reaches only its own user.

        :param signed: All of this request's notifications that contain a signed link.
        :raises NotSent: If the address reaches other users, who could then answer as this one.
        """
        user = notification.person or Respondent(id="", name="")
        destinations = set(reached[notification.address])
        other_users = [
            (other.person.name, other.address)
            for other in signed
            if other.person and other.person.id != user.id
        ]
        other_users += [
            (name, address) for name, address in self.addresses.items() if name not in (user.id, user.name)
        ]
        other_name = next(
            (name for name, address in other_users if destinations & set(reached[address])), None
        )
        if not destinations or notification.address in self.shared:
            problem = "is not a personal address"
        elif other_name is not None:
            problem = f"also reaches {other_name}"
        else:
            return
        raise NotSent(
            f"{notification.address!r} {problem}. Signed links are sent only to personal addresses. Use "
            "`shared` for the others"
        )

    @abstractmethod
    def send(self, letter: Notification, subject: str, context: Context) -> str | None:
        """Send one notification.

        :returns: A thread ID, which later notifications to this address receive as ``letter.thread``.
        """

    def _render_for_recipient(
        self, template: str, notification: Notification, context: Context, *, html: bool = False
    ) -> str:
        compiled = cast("dict[str, Any]", context).setdefault(_TEMPLATES, {})
        key = (type(self), template, html)
        if key not in compiled:
            env = self.get_template_env(dag=context.get("dag"))
            env = env.overlay(autoescape=html, trim_blocks=True, lstrip_blocks=True)
            compiled[key] = env.from_string(template)
        return str(compiled[key].render({**context, "handoff": notification}))

    def _render_within_limit(self, notification: Notification, context: Context, max_chars: int) -> str:
        """Render the message in at most *max_chars* characters.

        Content is dropped in this order: the run configuration, long tables, the form values with the links
        to single options, the end of the body, the links to the run, and finally the signed link.
        """
        if self.text == TEXT:
            notification = notification.for_chat(max_chars)
        notification = replace(notification, conf="")
        if len(self._render_for_recipient(self.text, notification, context)) > max_chars:
            notification = notification.summarized()
        if (
            notification.form
            and len(self._render_for_recipient(self.text, notification, context)) > max_chars
        ):
            notification = replace(notification, form="", option_links={}, omission=INCOMPLETE_NOTICE)
        without_extra_links = replace(notification, option_links={}, run_page="")
        unsigned = replace(without_extra_links, link=notification.page, signed=False)
        for candidate in (notification, without_extra_links, unsigned):
            text = self._render_for_recipient(self.text, candidate, context)
            if len(text) > max_chars:
                shorter = replace(candidate, option_links={}, omission=INCOMPLETE_NOTICE)
                excess_chars = max(
                    0, len(self._render_for_recipient(self.text, shorter, context)) - max_chars
                )
                bodies = {"body": notification.body, "body_text": notification.body_text}
                short_bodies: Any = {
                    name: truncate_at_word(body, len(body) - excess_chars)
                    for name, body in bodies.items()
                    if len(body) > excess_chars
                }
                text = self._render_for_recipient(self.text, replace(shorter, **short_bodies), context)
            if len(text) <= max_chars:
                return text
        subject = truncate_at_word(notification.subject, max(1, max_chars - len(notification.page) - 1))
        return f"{subject}\n{notification.page}"
