"""Keep a request's failed deliveries up to date, by notifier, recipient and event."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime

from airflow_handoff._request.notifying.notifier_keys import match_keys
from airflow_handoff.hitl.approvers import map_voters_to_delegators
from airflow_handoff.hitl.delivery.failures import (
    SUBSCRIBERS,
    UNNAMED,
    is_about_current_question,
    schedule_retry,
)
from airflow_handoff.hitl.state import FailedDelivery, RequestState, Undelivered
from airflow_handoff.notifications._recipients import list_concerned_users, select_recipients
from airflow_handoff.notifications._report import UNFINISHED, DeliveryReport, Recipient
from airflow_handoff.notifications.base import NotSent, RequestNotifier, reason

#: Version 1 does not say which shared address has failed. Retrying this one reaches those without a message.
_UNKNOWN_ADDRESS = "?"


def describe_message(
    state: RequestState, notifier_key: str, event: str, now: datetime, note: str = ""
) -> FailedDelivery:
    """Return what all failed deliveries of a new message have in common."""
    return FailedDelivery(
        notifier=notifier_key,
        recipient=SUBSCRIBERS,
        event=event,
        digest=state.digest,
        stage=state.stage,
        sent_at=now,
        note=note,
    )


def complete_report(
    report: DeliveryReport,
    state: RequestState,
    event: str,
    notifier: object,
    error: BaseException | None,
    now: datetime,
) -> None:
    """Add the results that a notifier has not reported, because it is a custom one or has failed early."""
    if error is None:
        if not (report.is_itemized and isinstance(notifier, RequestNotifier)):
            user_ids = [user.id for user in map_voters_to_delegators(state, now)]
            report.errors.update(dict.fromkeys((SUBSCRIBERS, *user_ids, *report.errors)))
        return
    if report.is_itemized:
        return
    for key, failure in report.retried.items():
        report.expect_delivery(key, Recipient(failure.name, failure.is_approver))
    if not report.retried:
        report.expect_delivery(SUBSCRIBERS, Recipient(UNNAMED, is_approver=False))
        for user in select_recipients(state, event, report, now):
            report.expect_delivery(user.id, Recipient(user.name, is_approver=True))
    if isinstance(error, NotSent) and error.permanent:
        report.permanent.update(report.recipients)


def list_remaining_failures(
    report: DeliveryReport,
    message: FailedDelivery,
    error: BaseException | None,
    now: datetime,
    deadline: datetime | None,
) -> list[FailedDelivery]:
    """Return the failed deliveries of one notifier after it was called for *message*."""
    reached = report.list_reached()
    attempted = {*report.errors, *report.retried}
    if not report.retried:
        attempted.add(SUBSCRIBERS)
    failures = []
    for failure in report.earlier_failures:
        is_replaced = failure.event == message.event and failure.recipient in attempted
        is_reachable = failure.recipient in reached or (failure.recipient == SUBSCRIBERS and error is None)
        if not is_replaced and (failure.again_at or not is_reachable):
            failures.append(failure)
    for key, recipient in report.recipients.items():
        cause = report.errors[key]
        if cause is None:
            continue
        tries = report.retried.get(key, message).tries + 1
        if cause == UNFINISHED and reached:  # A long list of recipients can take many calls.
            tries = 1
        if cause == UNFINISHED and error is not None:
            cause = reason(error)
        again_at = None if key in report.permanent else schedule_retry(tries, now, deadline)
        inboxes = report.postponed.get(key, report.retried[key].inboxes if key in report.retried else ())
        result = {"recipient": key, "cause": cause, "tries": tries, "again_at": again_at, "inboxes": inboxes}
        failures.append(message.model_copy(update=result | recipient._asdict()))
    return failures


def list_current_failures(
    state: RequestState, undelivered: Undelivered, notifier_keys: Collection[str], now: datetime
) -> list[FailedDelivery]:
    """Return the failed deliveries without those that are outdated, or whose notifier was removed."""
    current_keys = match_keys(undelivered.notifiers, notifier_keys)
    events = {failure.event for failure in undelivered.failures}
    concerned = {(event, user.id) for event in events for user in list_concerned_users(state, event, now)}
    return [
        failure.model_copy(update={"notifier": current_keys[failure.notifier]})
        for failure in undelivered.failures
        if failure.notifier in current_keys
        and is_about_current_question(failure, state)
        and (not failure.is_approver or (failure.event, failure.recipient) in concerned)
    ]


def group_due_failures(state: RequestState, now: datetime) -> list[list[FailedDelivery]]:
    """Return the deliveries to retry now, with one group for each call of a notifier, oldest first."""
    groups: dict[object, list[FailedDelivery]] = {}
    for failure in sorted(state.failed_deliveries, key=lambda failure: failure.sent_at):
        if failure.again_at and failure.again_at <= now:
            groups.setdefault((failure.notifier, failure.event, failure.sent_at), []).append(failure)
    return list(groups.values())


def migrate_failures(
    state: RequestState, undelivered: Undelivered, keys_by_event: Mapping[str, Sequence[str]], now: datetime
) -> Iterator[FailedDelivery]:
    """Yield the deliveries that a record of version 1 stands for. It names no notifier and no event."""
    recipients_by_event: dict[str, list[str]] = {"asked": [], "reminded": []}
    for user in list_concerned_users(state, "asked", now):
        if state.notified.get(user.id) != state.digest:
            recipients_by_event["asked"].append(user.id)
        elif state.reminders and any(text.startswith(f"{user.name} (") for text in undelivered.reasons):
            recipients_by_event["reminded"].append(user.id)
    if recipients_by_event["asked"] or not recipients_by_event["reminded"]:
        recipients_by_event["asked"].append(_UNKNOWN_ADDRESS)
    summary = {
        "cause": "; ".join(undelivered.reasons),
        "tries": undelivered.tries,
        "again_at": undelivered.again_at,
    }
    for event, recipients in recipients_by_event.items():
        for key in keys_by_event[event]:
            message = describe_message(state, key, event, now).model_copy(update=summary)
            for recipient in recipients:
                yield message.model_copy(
                    update={"recipient": recipient, "is_approver": recipient != _UNKNOWN_ADDRESS}
                )
