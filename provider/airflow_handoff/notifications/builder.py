"""Build the notification for each recipient of a request event, with personal links."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import urlencode

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._utils.text import capitalize_first
from airflow_handoff.compat import comms, secrets, settings, timetables
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import transitions
from airflow_handoff.hitl.approvers import (
    Eligible,
    Ineligible,
    evaluate_eligibility,
    list_assignees_and_delegates,
    map_voters_to_delegators,
)
from airflow_handoff.hitl.delivery import links
from airflow_handoff.hitl.delivery.token import LinkClaim, LinkKeys
from airflow_handoff.hitl.fields import CANONICAL, MESSAGE_FORMATS, rendering
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.masking import mask_params
from airflow_handoff.hitl.presentation import markdown, result, text
from airflow_handoff.hitl.presentation.checklist import YOU
from airflow_handoff.hitl.presentation.denials import address_ineligibility
from airflow_handoff.hitl.presentation.description import Circumstances, describe_request
from airflow_handoff.hitl.presentation.earlier_attempts import EARLIER_ATTEMPTS, EarlierAttempts
from airflow_handoff.hitl.presentation.origin import Origin
from airflow_handoff.hitl.presentation.rounds import describe_plain_rejection
from airflow_handoff.hitl.question import APPROVE, REJECT, Question, Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.notifications import content, undone
from airflow_handoff.notifications._email_addresses import is_placeholder
from airflow_handoff.notifications._recipients import add_overruled_approvers, select_recipients
from airflow_handoff.notifications._report import get_report

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

#: Events that close a request.
CLOSING_EVENTS = ("answered", "timed_out", "cancelled")
#: Email clients clip long messages, which would hide the buttons.
MAX_BODY_CHARS = 20_000
#: A longer table follows the buttons of an email, and is omitted if a message is too long.
MAX_ROWS = 10
#: A longer run configuration is omitted.
MAX_CONF_CHARS = 4_000


class NothingAsked(HandoffError):
    """Raised when a notifier is called by a task that has no Handoff request."""


@dataclass(frozen=True)
class Notification:
    """The notification for one recipient.

    :param person: The recipient, or ``None`` for a shared channel.
    :param address: The destination, in the format of the notifier's service.
    :param subject: The request's title.
    :param body: The request's body or result in Markdown. Also available as *body_text* and ``body_html``.
    :param options: The options to choose from.
    :param page: The URL of the request page, which requires a login.
    :param link: The recipient's signed link, or else *page*.
    :param option_links: A signed link for each option. Empty if links are not signed.
    :param signed: Whether *link* works without a login.
    :param deadline: The response deadline or the Dag run's timeout, whichever is earlier.
    :param at_deadline: A sentence that says what happens at the deadline, if there is one.
    :param facts: The request as a JSON object.
    :param event: ``asked``, ``reminded``, ``escalated``, ``answered``, ``timed_out`` or ``cancelled``.
    :param mark: A short label for the event, such as ``Approved by ada``. Empty for a new request.
    :param news: Sentences that describe the event.
    :param is_open: Whether the recipient can answer now.
    :param on_behalf_of: The delegator, if the recipient is a delegate.
    :param started_by: The user or event that triggered the Dag run, at *started_at*.
    :param run_page: The Dag run's URL in the Airflow UI. *task_page* is the task instance's.
    :param conf: The run configuration in Markdown, with secrets masked. Empty for shared channels.
    :param thread: The service's ID of the first message to this address.
    :param form: The form's current or submitted values in Markdown, with secrets masked. Empty for shared
        channels. Also available as ``form_text`` and ``form_html``.
    :param logical_date: The formatted logical date of a scheduled or backfill run.
    :param partition_key: The partition of the Dag run, if it has one.
    :param omission: A sentence that says so if *body* and *form* do not show the whole result.
    :param tables: The long tables in Markdown, if the default email has moved them below its buttons.
    :param earlier: In an email, the run's earlier requests and their answers, if the recipient may read them.
    :param aligned: Whether the tables in ``form_text`` are padded for a monospaced font.
    :param origin: Where the request comes from, such as ``Monthly payments · Jan 1, 2027``.
    :param names: The full names of the users whom it mentions, by login, if the auth manager knows them.
    :param zone: The time zone of ``due`` and *logical_date*: the timetable's, or else the Dag's.
    """

    person: Respondent | None
    address: str
    subject: str
    body: str
    options: tuple[str, ...]
    page: str
    link: str = field(repr=False)
    option_links: Mapping[str, str] = field(default_factory=dict, repr=False)
    signed: bool = False
    deadline: datetime | None = None
    facts: Mapping[str, Any] = field(default_factory=dict, repr=False)
    event: str = "asked"
    mark: str = ""
    news: tuple[str, ...] = ()
    is_open: bool = True
    on_behalf_of: Respondent | None = None
    body_text: str = ""
    started_by: str = ""
    started_at: datetime | None = None
    run_page: str = ""
    task_page: str = ""
    conf: str = ""
    thread: str = ""
    form: str = ""
    logical_date: str = ""
    partition_key: str = ""
    omission: str = ""
    at_deadline: str = ""
    tables: str = ""
    earlier: tuple[str, ...] = ()
    aligned: bool = True
    origin: str = ""
    names: Mapping[str, str] = field(default_factory=dict, repr=False)
    zone: tzinfo = UTC

    def format_name(self, login: str) -> str:
        """Return a user's full name, or else the login."""
        return self.names.get(login, login)

    @property
    def byline(self) -> str:
        """The origin and the requester."""
        request = f"requested by {self.format_name(text.rephrase_run_trigger(self.started_by))}"
        return f"{self.origin} · {request}" if self.origin else capitalize_first(request)

    @property
    def due(self) -> str:
        """The deadline with the name of its month and its time zone, or an empty string."""
        if self.deadline is None:
            return ""
        return format_datetime(self.deadline.replace(second=0), replace(MESSAGE_FORMATS, zone=self.zone))

    def summarized(self, *, keep_tables: bool = False) -> Notification:
        """Return a copy in which each long table is replaced by its number of rows."""
        note = ", listed below" if keep_tables else ""
        body, body_tables = markdown.split_tables(self.body, MAX_ROWS, note)
        form, form_tables = markdown.split_tables(self.form, MAX_ROWS, note)
        if not (body_tables or form_tables):
            return self
        summary = replace(self, body=body, form=form, body_text=self._render_text(body))
        if keep_tables:
            return replace(summary, tables=f"{body_tables}\n\n{form_tables}")
        return replace(summary, omission=self.omission or content.INCOMPLETE_NOTICE)

    def for_chat(self, most: int) -> Notification:
        """Return a copy for a proportional font, without long tables if a text has over *most* characters."""
        body_text = markdown.render_text(self.body, limit=None, aligned=False, base_url=self.page)
        unaligned = replace(self, aligned=False, body_text=body_text)
        if max(len(unaligned.body_text), len(unaligned.form_text)) > most:
            return unaligned.summarized()
        return unaligned

    @property
    def tables_html(self) -> str:
        """The long tables as safe HTML."""
        return markdown.render_html(self.tables, base_url=self.page)

    @property
    def tables_text(self) -> str:
        """The long tables as plain text."""
        return markdown.render_text(self.tables, base_url=self.page)

    @property
    def fits_html(self) -> bool:
        """Whether ``body_html`` and ``form_html`` are complete."""
        return max(len(self.body), len(self.form)) <= MAX_BODY_CHARS

    @property
    def form_html(self) -> str:
        """The form values as safe HTML, truncated if they are long."""
        return _render_truncated_html(self.form, self.page)

    @property
    def form_text(self) -> str:
        """The form values as plain text."""
        return self._render_text(self.form)

    @property
    def body_html(self) -> str:
        """The body as safe HTML, truncated if it is long."""
        return _render_truncated_html(self.body, self.page)

    @property
    def conf_html(self) -> str:
        """The configuration of the run as HTML."""
        return markdown.render_html(self.conf, base_url=self.page)

    @property
    def conf_text(self) -> str:
        """The configuration of the run as plain text."""
        return markdown.render_text(self.conf, base_url=self.page)

    def _render_text(self, source: str) -> str:
        return markdown.render_text(source, limit=None, aligned=self.aligned, base_url=self.page)


def _render_truncated_html(source: str, base_url: str) -> str:
    if len(source) <= MAX_BODY_CHARS:
        return markdown.render_html(source, base_url=base_url)
    # End with a whole line, because part of a number would look like a smaller one.
    start = source[:MAX_BODY_CHARS].rpartition("\n|")[0] or source[:MAX_BODY_CHARS]
    html = markdown.render_html(start, base_url=base_url)
    return f"{html}<p><em>Open the request to read the rest.</em></p>"


def get_request_state(context: Context) -> RequestState:
    """Return the current request of the task in *context*.

    :raises NothingAsked: If the task has none.
    """
    task: Any = context["task"]
    state = getattr(task, "current_request", None)
    if isinstance(state, RequestState):
        return state
    if not isinstance(getattr(task, "subject", None), str):
        raise NothingAsked(
            f"Task {getattr(task, 'task_id', '?')!r} has no request. Use this notifier in the `notifiers` "
            "argument of a human-in-the-loop operator."
        )
    # The attributes of the standard provider's operators, or else of common-ai's.
    assignees = getattr(task, "assigned_users", None) or getattr(task, "approval_assigned_users", None) or ()
    if isinstance(assignees, Mapping):
        assignees = [assignees]
    timeout = getattr(task, "response_timeout", None) or getattr(task, "approval_timeout", None)
    question = Question(
        subject=task.subject,
        body=getattr(task, "body", None),
        options=getattr(task, "options", None) or (APPROVE, REJECT),
        multiple=getattr(task, "multiple", False),
        assigned_users=assignees,
    )
    return RequestState(
        approval_key=task.task_id,
        kind="hitl",
        question=question,
        defaults=getattr(task, "defaults", None) or None,
        try_number=context["ti"].try_number,
        deadline=datetime.now(UTC) + timeout if timeout else None,
    )


def get_event(context: Context) -> Mapping[str, Any]:
    """Return the ``event`` that a notifier was called for, with its details."""
    event = context.get("handoff")
    return event if isinstance(event, Mapping) else {"event": "asked"}


def find_recipients(context: Context, now: datetime | None = None) -> dict[Respondent, str]:
    """Return the recipients of the event, each with the auth manager's email address if known.

    Eligible users are notified once, and then only reminded. The outcome goes to everyone who was notified,
    and to the requester. An approver whose correction was undone is notified, even if not an assignee, and
    so is a user who was turned away.
    """
    state = get_request_state(context)
    event = get_event(context)["event"]
    now = now or datetime.now(UTC)
    if event in CLOSING_EVENTS:
        return _find_outcome_recipients(context, state, map_voters_to_delegators(state, now))
    return dict.fromkeys(select_recipients(state, event, get_report(context), now), "")


def _find_outcome_recipients(
    context: Context, state: RequestState, eligible_users: Iterable[Respondent]
) -> dict[Respondent, str]:
    notified = [user for user in list_assignees_and_delegates(state) if user.id in state.notified]
    approvers = add_overruled_approvers(state, notified or list(eligible_users))
    return {**_find_requester(context), **dict.fromkeys(approvers, "")}


def _find_requester(context: Context) -> dict[Respondent, str]:
    name = getattr(context.get("dag_run"), "triggering_user_name", None)
    if not name:
        return {}
    contacts = plugin_calls.fetch_requester_contacts(context["ti"])
    if len(contacts) != 1:
        return {Respondent.from_value(name): ""}
    email = contacts[0]["mail"]
    return {Respondent.from_value(contacts[0]): "" if is_placeholder(email) else email}


def build_notifications(
    context: Context,
    addresses: Mapping[str, str] | None = None,
    *,
    shared: Sequence[str] = (),
    people: Iterable[Any] | None = None,
    address_of: Callable[[Respondent], str | None] | None = None,
    account_emails: bool = False,
    signed: bool = True,
    base_url: str | None = None,
    now: datetime | None = None,
) -> list[Notification]:
    """Return a notification for each recipient who has an address, and for each shared channel.

    Deactivated users are skipped if the auth manager can identify them (FAB). Only users who can answer now
    get a signed link. Shared channels never do, because any member could use it.

    :param addresses: Maps user IDs or names to addresses.
    :param shared: Shared channels, which receive the request page's URL.
    :param people: The recipients of every event. Defaults to :func:`find_recipients`.
    :param address_of: Returns the address of a user who is not in *addresses*, or ``None``.
    :param account_emails: Whether to fall back to the email address of a user's FAB account.
    :param signed: Whether to sign links if the operator allows it.
    :param base_url: Airflow's public URL. Defaults to ``[api] base_url``.
    :raises NothingAsked: If the task has no request.
    :raises airflow_handoff.hitl.delivery.token.NoKey: If a link must be signed and no key is configured.
    """
    state = get_request_state(context)
    now = now or datetime.now(UTC)
    destinations = addresses or {}
    if people is None:
        email_by_recipient = find_recipients(context, now)
    else:
        email_by_recipient = dict.fromkeys(map(Respondent.from_value, people), "")
    builder = _NotificationBuilder(context, state, base_url, now)
    keys = _load_masked_keys() if signed and state.signed_links else None
    notifications = [builder.build(person=None, address=channel, keys=None) for channel in shared]
    # Explicit recipients of unsigned notifications do not need an account.
    if keys or people is None:
        email_by_recipient = _drop_deactivated_users(context, email_by_recipient)
    emails = _fetch_account_emails(context, email_by_recipient, destinations) if account_emails else {}
    # A notifier that posts only to shared channels needs no personal addresses.
    needs_addresses = bool(destinations or account_emails or not shared)
    for recipient, email in email_by_recipient.items():
        address = _find_address(recipient, email, destinations, address_of) or emails.get(recipient.id)
        if address and not _is_duplicate_outcome(builder, address, notifications):
            notifications.append(builder.build(recipient, address, keys))
        elif builder.is_open and needs_addresses:
            log.warning(
                "Not notifying %s because this notifier has no address for that user.", recipient.name
            )
    return notifications


def _drop_deactivated_users(
    context: Context, email_by_recipient: Mapping[Respondent, str]
) -> dict[Respondent, str]:
    deactivated_ids = _fetch_deactivated_ids(context, tuple(email_by_recipient))
    active_recipients = {}
    for recipient, email in email_by_recipient.items():
        if recipient.id in deactivated_ids:
            log.warning(
                "Not notifying %s because there is no active account with this ID or name.", recipient.name
            )
        else:
            active_recipients[recipient] = email
    return active_recipients


def _is_duplicate_outcome(
    builder: _NotificationBuilder, address: str, notifications: Sequence[Notification]
) -> bool:
    """Return whether an address already gets the outcome. A requester can be an assignee by another name."""
    return not builder.is_open and any(other.address == address for other in notifications)


def _load_masked_keys() -> LinkKeys:
    keys = LinkKeys.parse(secrets.read_link_keys())
    for key in keys.keys:
        secrets.mask_in_logs(key)
    return keys


def _find_address(
    recipient: Respondent,
    email: str,
    addresses: Mapping[str, str],
    address_of: Callable[[Respondent], str | None] | None,
) -> str | None:
    address = addresses.get(recipient.id) or addresses.get(recipient.name)
    if address or not address_of:
        return address
    address = address_of(recipient)
    if address or not email:
        return address
    return address_of(Respondent.from_value(email))


def _fetch_account_emails(
    context: Context, recipients: Iterable[Respondent], addresses: Mapping[str, str]
) -> Mapping[str, str]:
    """Look up the email addresses of the recipients who are not in *addresses*."""
    unlisted = [user for user in recipients if user.id not in addresses and user.name not in addresses]
    try:
        emails = plugin_calls.fetch_email_addresses(context["ti"], unlisted)
    except Exception as error:
        log.debug("Could not look up email addresses: %s", error)
        return {}
    return {user_id: email for user_id, email in emails.items() if not is_placeholder(email)}


def _fetch_deactivated_ids(context: Context, recipients: Sequence[Respondent]) -> Sequence[str]:
    if not recipients:
        return ()
    try:
        return plugin_calls.fetch_unavailable_users(context["ti"], recipients)
    except Exception as error:
        log.debug("Could not check for deactivated users: %s", error)
        return ()


def _iter_param_schemas(context: Context) -> Iterator[tuple[str, Mapping[str, Any]]]:
    dag: Any = context.get("dag")
    for owner in (dag, *getattr(dag, "tasks", ())):
        params: Any = getattr(owner, "params", None) or {}
        if hasattr(params, "get_param"):
            yield from ((name, params.get_param(name).schema) for name in params)


class _NotificationBuilder:
    """Builds the notifications for one event."""

    def __init__(self, context: Context, state: RequestState, base_url: str | None, now: datetime) -> None:
        self._ti: Any = context["ti"]
        self._dag_run: Any = context.get("dag_run")
        self._state = state
        self._base_url = base_url or settings.read_airflow_option("api", "base_url")
        self._now = now
        self._event = get_event(context)
        run_type = getattr(self._dag_run, "run_type", None)
        run_type = getattr(run_type, "value", run_type)
        name = getattr(self._dag_run, "triggering_user_name", None)
        self._started_by = text.describe_run_trigger(name, run_type)
        run_conf = getattr(self._dag_run, "conf", None) or {}
        run_conf = mask_params(to_jsonable_python(run_conf, fallback=str), _iter_param_schemas(context))
        run_conf = secrets.redact_in_task(run_conf)
        conf_text = (
            rendering.render_value(run_conf, CANONICAL, layout=rendering.Layout.MESSAGE) if run_conf else ""
        )
        self._conf = conf_text if len(conf_text) <= MAX_CONF_CHARS else ""
        self.is_open = self._event["event"] not in CLOSING_EVENTS
        self._get_body = functools.cache(self._render_body)
        self._deadline = content.compute_deadline(state, context)
        self._zone = timetables.get_schedule_zone(context.get("dag"))
        self._form = content.render_form_values(state, self._event)
        circumstances = Circumstances(
            turned_away=tuple(entry.user for entry in state.turned_away),
            earlier=cast("EarlierAttempts", context.get(EARLIER_ATTEMPTS, EarlierAttempts())),
            deadline=self._deadline,
        )
        # If this message is read, the request has been announced.
        self._description = describe_request(
            state.question, transitions.assume_announced(state), circumstances, now
        )
        self._at_deadline = self._description.describe_timeout()
        self._note = context.get("handoff_note")
        self._names = plugin_calls.fetch_display_names(self._ti, self._list_logins(name))
        self._origin = Origin(
            self._ti.dag_id,
            self._ti.run_id,
            comms.get_map_index(self._ti),
            comms.get_iteration(self._ti),
            dag_name=getattr(context.get("dag"), "dag_display_name", None),
            partition_key=getattr(self._dag_run, "partition_key", None),
            run_type=run_type,
            logical_date=getattr(self._dag_run, "logical_date", None),
            is_name_shared=plugin_calls.has_shared_name(self._ti, user=None),
            schedule_zone=self._zone,
        )
        self._formats = replace(MESSAGE_FORMATS, zone=self._zone)

    def _describe_origin(self, person: Respondent | None) -> str:
        """Describe the origin, without betraying a Dag of the same name that *person* may not read."""
        origin = self._origin
        if origin.is_name_shared and person:
            origin = origin._replace(is_name_shared=plugin_calls.has_shared_name(self._ti, person))
        return origin.describe(self._formats)

    def _list_logins(self, requester: str | None) -> list[str]:
        """Return the users whom a message can mention."""
        state = self._state
        voters = (
            user for vote in (*state.earlier, *state.votes) for user in (vote.respondent, vote.represented)
        )
        logins = {user.name for user in (*list_assignees_and_delegates(state), *voters) if user}
        logins.update(self._description.list_user_names(), filter(None, (requester, self._event.get("by"))))
        return sorted(logins)

    def _render_body(self, page: str, *, is_shared: bool) -> tuple[str, str]:
        """Return the body in Markdown and as plain text."""
        body = content.render_body(self._state, is_open=self.is_open, is_shared=is_shared)
        return body, markdown.render_text(body, limit=None, base_url=page)

    def build(self, person: Respondent | None, address: str, keys: LinkKeys | None) -> Notification:
        state = self._state
        question = self._state.question
        event = self._event["event"]
        task_key: dict[str, Any] = {
            "dag_id": self._ti.dag_id,
            "run_id": self._ti.run_id,
            "task_id": self._ti.task_id,
            "map_index": comms.get_map_index(self._ti),
        }
        region_query = urlencode(comms.build_region_params(self._ti))
        task_page = links.join_url(self._base_url, links.build_task_path(**task_key), region_query)
        if (iteration := comms.get_iteration(self._ti)) is not None:
            task_key["iteration"] = iteration
        page = links.build_answer_page_url(self._base_url, **task_key)
        started_at = getattr(self._dag_run, "start_date", None)
        status: Eligible | Ineligible = Eligible()
        if person and self.is_open:
            status = evaluate_eligibility(state, person, self._now, admitted=True)
        delegator = status.on_behalf_of if isinstance(status, Eligible) else None
        is_open = self.is_open and isinstance(status, Eligible)
        link = page
        option_links: dict[str, str] = {}
        if keys is not None and person and is_open:
            link, option_links = self._build_signed_links(keys, person)
        signed = link != page
        mark, news = self._describe_event(person, status, self._names, self._zone)
        _, webhook_news = self._describe_event(person, status, names={}, zone=UTC)
        omission = ""
        if self.is_open:
            omission = content.describe_omission(state, shows_form=person is not None)
        body, body_text = self._get_body(page, is_shared=person is None)
        facts = {
            **task_key,
            "try_number": state.try_number,
            "approval_key": state.approval_key,
            "kind": state.kind,
            "subject": question.subject,
            "body": content.select_webhook_body(state, body, is_shared=person is None),
            "files": [{"name": file.name, "size": file.size} for file in state.attachments],
            "omission": omission,
            "options": list(question.options),
            "multiple": question.multiple,
            "person": person.model_dump() if person else None,
            "deadline": self._deadline.isoformat() if self._deadline else None,
            "page": page,
            "link": link,
            "option_links": option_links,
            "signed": signed,
            "event": event,
            "open": is_open,
            "news": list(webhook_news),
            "started_by": self._started_by,
            "started_at": started_at.isoformat() if started_at else None,
        }
        return Notification(
            person=person,
            address=address,
            subject=question.subject,
            body=body,
            options=question.options,
            page=page,
            link=link,
            option_links=option_links,
            signed=signed,
            deadline=self._deadline,
            at_deadline=self._at_deadline if is_open else "",
            facts=facts,
            event=event,
            mark=mark,
            news=news,
            is_open=is_open,
            on_behalf_of=delegator,
            body_text=body_text,
            started_by=self._started_by,
            started_at=started_at,
            run_page=links.join_url(
                self._base_url, links.build_run_path(self._ti.dag_id, self._ti.run_id), query=""
            ),
            task_page=task_page,
            conf=self._conf if person else "",
            form=self._form if person else "",
            logical_date=self._origin.format_schedule(self._formats),
            partition_key=getattr(self._dag_run, "partition_key", None) or "",
            omission=omission,
            origin=self._describe_origin(person),
            names=self._names,
            zone=self._zone,
        )

    def _build_signed_links(self, keys: LinkKeys, person: Respondent) -> tuple[str, dict[str, str]]:
        """Return a signed link to the request, and one for each option."""
        question = self._state.question
        options = () if question.multiple else question.options
        request_link = self._sign_link(keys, person, option=None)
        return request_link, {option: self._sign_link(keys, person, option) for option in options}

    def _describe_event(
        self, person: Respondent | None, status: Eligible | Ineligible, names: Mapping[str, str], zone: tzinfo
    ) -> content.Announcement:
        """Describe the event to one recipient."""
        state = self._state
        delegator = status.on_behalf_of if isinstance(status, Eligible) else None

        def format_full_name(name: str) -> str:
            return names.get(name, name)

        def format_name(name: str) -> str:
            return YOU if person is not None and name in person.known_by else format_full_name(name)

        mark, news = content.describe_event(
            state, self._description, self._event, delegator or person, format_name, format_full_name
        )
        if person is not None and self.is_open and person.is_one_of(self._description.turned_away):
            mark = mark or "Answer again"
            news = ("This request accepts answers again.", *news)
        if person is not None:
            news = (
                *undone.describe_for_author(
                    state, person, format_full_name, names_rows=not result.is_hidden_from_messages(state)
                ),
                *news,
            )
        if person is not None and not self.is_open:
            news = (*news, *content.describe_final_changes(state, self._event))
        if self.is_open and (sentence := self._description.summarize_earlier_decision(zone)):
            mark = mark or "Asked again"
            news = (sentence, *news)
        if self.is_open and (sentence := describe_plain_rejection(state)):
            news = (*news, sentence)
        if delegator is not None and self._note:
            news = (*news, f"Note: {self._note}")
        if isinstance(status, Ineligible):
            news = (*news, address_ineligibility(status, format_full_name))
        return mark, news

    def _sign_link(self, keys: LinkKeys, recipient: Respondent, option: str | None) -> str:
        expires_at = self._now + timedelta(seconds=settings.get_number("link_lifetime"))
        if self._state.deadline is not None:
            expires_at = min(expires_at, self._state.deadline)
        question = self._state.question
        token = keys.sign_claim(
            LinkClaim(
                ti_id=str(self._ti.id),
                digest=self._state.digest or question.digest,
                user=recipient,
                expires_at=expires_at,
                option=option,
                created_at=self._now,
            )
        )
        # Anyone who reads the token in a log could answer with it.
        secrets.mask_in_logs(token)
        return links.build_signed_link_url(self._base_url, token)
