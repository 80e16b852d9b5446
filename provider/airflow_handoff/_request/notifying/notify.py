"""Call a request's notifiers and track their deliveries."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import metrics, plugin_calls
from airflow_handoff._request import outcomes, telemetry
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff._request.functions import await_result
from airflow_handoff.compat import settings, standard
from airflow_handoff.compat.suspension import (
    TimeLimitExceeded,
    limit_duration,
    pause_execution_timeout,
)
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import transitions
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import (
    THREADS,
    FailedDelivery,
    RequestState,
    TurnedAway,
    Undelivered,
)

if TYPE_CHECKING:
    from airflow.sdk import Context

#: The context key under which notifiers receive the event.
EVENT = "handoff"


#: The policy's notifier field for each final event.
_NOTIFIER_FIELD_BY_EVENT = {
    "answered": "answered_notifiers",
    "timed_out": "timeout_notifiers",
    "cancelled": "cancelled_notifiers",
}


class Notifications:
    """Sends the notifications of one request.

    :param expose_question: Makes a question visible to notifiers, as attributes of the task.
    :param describe_earlier_attempts: Returns the context keys about the attempts before a retry or a clear.
    """

    def __init__(
        self,
        request_args: RequestArguments,
        context: Context,
        log: Any,
        expose_question: Callable[[RequestState], object],
        describe_earlier_attempts: Callable[[RequestState], Mapping[str, object]],
    ) -> None:
        self.notifiers = request_args.notifiers
        self.policy = request_args.effective_policy
        self.context = context
        self.log = log
        self._expose_question = expose_question
        self._describe_earlier_attempts = describe_earlier_attempts
        #: The note of the reassignment that resumed the task, if any.
        self.note = ""
        self._earlier_threads: dict[str, str] = {}

    def remember_threads(self, state: RequestState) -> None:
        """Note the messages that earlier processes sent, which are the ones that may need an update."""
        self._earlier_threads = state.threads

    def include_turned_away(
        self, state: RequestState, notifiers: Sequence[Notifier]
    ) -> tuple[RequestState, Sequence[Notifier]]:
        """Return the state and the notifiers that also ask the users whose answer could not be saved."""
        level_notifiers = self.get_escalation_notifiers(range(state.level))
        # A policy's timers start again with each round.
        was_open = state.asked_at if state.policy else state.first_asked_at
        may_continue = state.policy is not None and state.try_number > 1 and state.round == 1
        if not ((was_open or may_continue) and level_notifiers):
            return state, notifiers
        turned_away = tuple(
            map(TurnedAway.model_validate, plugin_calls.fetch_turned_away(self.context["ti"]))
        )
        if not set(turned_away) <= set(state.turned_away):
            notifiers = [*notifiers, *(notifier for notifier in level_notifiers if notifier not in notifiers)]
        return transitions.record_turned_away(state, turned_away), notifiers

    def update_messages(self, state: RequestState, **event: Any) -> None:
        """Call the notifiers that edit their earlier messages to show the progress or the outcome."""
        threads = dict(state.threads.items() & self._earlier_threads.items())
        notifiers = (
            *self.notifiers,
            *self.get_reminder_notifiers(),
            *self.get_escalation_notifiers(range(state.level)),
        )
        editors = {
            id(notifier): notifier for notifier in notifiers if getattr(notifier, "updates_messages", False)
        }
        if threads and editors:
            self._expose_question(state)
            context: Any = {**self.context, THREADS: threads, EVENT: {"event": "asked", **event}}
            if not event:
                context.update(self._describe_earlier_attempts(state))
            list(self._call_notifiers(context, editors.values(), update=True))

    def announce_outcome(
        self,
        state: RequestState,
        outcome: str,
        answer: Answer | None,
        *,
        timedout: bool,
        explanation: str = "",
    ) -> None:
        """Announce the outcome.

        :param explanation: Why a timeout did not apply the default.
        """
        if not (self.notifiers or self.policy.callables or state.threads):
            return
        facts: dict[str, Any] = {
            "outcome": outcome,
            "by": None,
            "values": {},
            "comment": None,
            "said": outcomes.describe_outcome(state, outcome, answer, timedout=timedout),
            "chosen": [],
        }
        if explanation:
            facts["explanation"] = explanation
        if answer is not None:
            facts.update(
                values=answer.params_input, comment=answer.comment, chosen=list(answer.chosen_options)
            )
            if answer.respondent is not None:
                facts["by"] = answer.respondent.name
        if outcome in ("withdrawn", "superseded"):
            event = "cancelled"
        elif timedout:
            event = "timed_out"
        else:
            event = "answered"
        self.update_messages(state, event=event, **facts)
        if outcome == "superseded" and not self.policy.callables.get(_NOTIFIER_FIELD_BY_EVENT[event]):
            from airflow_handoff.notifications.base import RequestNotifier

            # Other notifiers do not know about events, and would repeat the question.
            notifiers = [
                notifier
                for notifier in self.notifiers
                if state.notified and isinstance(notifier, RequestNotifier)
            ]
            self.send(state, event, notifiers, **facts)
        elif outcome != "refused":
            self.send(state, event, **facts)

    def get_question_notifiers(self, state: RequestState) -> Sequence[Notifier]:
        """Return the request's notifiers, and those that send links to the users of an escalation step."""
        if not state.level:
            return self.notifiers
        from airflow_handoff.notifications.base import RequestNotifier

        step_notifiers = [
            notifier
            for notifier in self.get_escalation_notifiers(range(state.level))
            if isinstance(notifier, RequestNotifier) and notifier not in self.notifiers
        ]
        return [*self.notifiers, *step_notifiers]

    def get_reminder_notifiers(self) -> Sequence[Notifier]:
        """Return the notifiers for reminders."""
        return self.policy.callables.get("reminder_notifiers") or self.notifiers

    def get_escalation_notifiers(self, steps: Sequence[int]) -> Sequence[Notifier]:
        """Return the notifiers for these escalation steps, or the request's if *steps* is empty."""
        if not steps:
            return self.notifiers
        notifiers_by_step = dict(enumerate(self.policy.step_notifiers))
        notifiers = list(self.policy.callables.get("escalated_notifiers", ()))
        for step in steps:
            step_notifiers = notifiers_by_step.get(step)
            notifiers += self.notifiers if step_notifiers is None else step_notifiers
        # Compare by equality, because each access to a bound method creates a new object.
        return [notifier for number, notifier in enumerate(notifiers) if notifier not in notifiers[:number]]

    def send(
        self, state: RequestState, event: str, notifiers: Sequence[Notifier] | None = None, **facts: Any
    ) -> RequestState:
        """Call notifiers with the event and *facts* under the ``handoff`` context key.

        :param event: The event name. For ``asked``, the context key is not set.
        :param notifiers: Defaults to the policy's notifiers for the event.
        :returns: The state, updated with delivered and undelivered notifications.
        """
        if notifiers is None:
            notifiers = self.policy.callables.get(_NOTIFIER_FIELD_BY_EVENT[event], ())
        if not notifiers:
            return state
        if event in _NOTIFIER_FIELD_BY_EVENT:  # The task ends or asks anew, so these are not retried.
            list(self._call_notifiers(self._build_context(state, event, facts, self.note), notifiers))
            return state
        from airflow_handoff._request.notifying import deliveries

        state = self.drop_outdated_failures(state)
        now = utcnow()
        messages = [
            deliveries.describe_message(state, key, event, now, self.note)
            for key in self._list_keys(notifiers)
        ]
        state_before = state
        for message in messages:
            # What one notifier delivers must not change the recipients of the next.
            shown_state = transitions.record_messages(state_before, state.threads, state.slack_members)
            state = self._deliver_message(state, shown_state, message, facts)
        self._report_failures(state)
        return state

    def retry_deliveries(
        self, state: RequestState, now: datetime, facts: Mapping[str, Any], *, is_reminder_due: bool
    ) -> RequestState:
        """Repeat the failed deliveries that are due.

        :param facts: The details of a reminder or an escalation.
        :param is_reminder_due: Whether a new reminder is about to replace those that have failed.
        """
        from airflow_handoff._request.notifying import deliveries

        state = self.drop_outdated_failures(state)
        groups = deliveries.group_due_failures(state, now)
        for group in groups:
            # One call of a custom notifier settles all its deliveries of an event.
            retried = [failure for failure in group if failure in state.failed_deliveries]
            if retried and not (is_reminder_due and retried[0].event == "reminded"):
                state = self._deliver_message(state, state, retried[0], facts, retried)
        if groups:
            state = telemetry.record_event(state, "notified", len(groups))
            self._report_failures(state)
        return state

    def drop_outdated_failures(self, state: RequestState) -> RequestState:
        """Forget the failed deliveries that are of no use any more, or whose notifier was removed."""
        undelivered = state.undelivered
        if undelivered is None:
            return state
        if undelivered.version == 1:
            return self._migrate_failures(state, undelivered)
        from airflow_handoff._request.notifying import deliveries
        from airflow_handoff.hitl.delivery.failures import record_failures

        failures = deliveries.list_current_failures(state, undelivered, self._notifier_by_key, utcnow())
        return record_failures(state, failures, self._notifier_by_key)

    def _migrate_failures(self, state: RequestState, undelivered: Undelivered) -> RequestState:
        from airflow_handoff._request.notifying import deliveries
        from airflow_handoff.hitl.delivery.failures import record_failures

        if state.try_number > 1:
            state = transitions.assume_announced(state)
        if undelivered.again_at is None:
            return state
        keys_by_event = {
            "asked": self._list_keys(self.get_escalation_notifiers(range(state.level))),
            "reminded": self._list_keys(self.get_reminder_notifiers()),
        }
        failures = list(deliveries.migrate_failures(state, undelivered, keys_by_event, utcnow()))
        return record_failures(state, failures, self._notifier_by_key)

    @cached_property
    def _notifier_by_key(self) -> dict[str, Notifier]:
        from airflow_handoff._request.notifying.notifier_keys import assign_keys

        # A pending request keeps the steps that a deployment has removed.
        steps = range(len(self.policy.step_notifiers) + 1)
        return assign_keys(
            (*self.notifiers, *self.get_reminder_notifiers(), *self.get_escalation_notifiers(steps))
        )

    def _list_keys(self, notifiers: Sequence[Notifier]) -> list[str]:
        return [
            key for notifier in notifiers for key, known in self._notifier_by_key.items() if known == notifier
        ]

    def _build_context(self, state: RequestState, event: str, facts: Mapping[str, Any], note: str) -> Any:
        from airflow_handoff.notifications.base import HEARD, SLACK_MEMBERS

        self._expose_question(state)
        context = {
            **self.context,
            HEARD: {},
            THREADS: dict(state.threads),
            SLACK_MEMBERS: set(state.slack_members),
            "handoff_note": note,
        }
        if event not in _NOTIFIER_FIELD_BY_EVENT:
            context.update(self._describe_earlier_attempts(state))
        if event != "asked":
            context[EVENT] = {"event": event, **facts}
        return context

    def _deliver_message(
        self,
        state: RequestState,
        shown_state: RequestState,
        message: FailedDelivery,
        facts: Mapping[str, Any],
        retried: Sequence[FailedDelivery] = (),
    ) -> RequestState:
        """Call one notifier with *shown_state*, and record its deliveries in *state*."""
        from airflow_handoff._request.notifying import deliveries
        from airflow_handoff.hitl.delivery.failures import record_failures
        from airflow_handoff.notifications._report import REPORT, DeliveryReport
        from airflow_handoff.notifications.base import HEARD, SLACK_MEMBERS
        from airflow_handoff.notifications.content import compute_deadline

        own_failures = [item for item in state.failed_deliveries if item.notifier == message.notifier]
        failures = [item for item in state.failed_deliveries if item.notifier != message.notifier]
        context = self._build_context(shown_state, message.event, facts, message.note)
        report = DeliveryReport(
            own_failures, {item.recipient: item for item in retried}, errors=context[HEARD]
        )
        context[REPORT] = report
        ((notifier, error),) = self._call_notifiers(context, [self._notifier_by_key[message.notifier]])
        now = utcnow()
        deliveries.complete_report(report, shown_state, message.event, notifier, error, now)
        reached = report.list_reached()
        state = transitions.record_messages(state, context[THREADS], context[SLACK_MEMBERS])
        state = transitions.record_notified(state, reached, report.bystanders)
        is_in_timeline = any(sent_at >= message.sent_at for sent_at in state.reminded_at)
        if message.event == "reminded" and reached and not is_in_timeline:
            state = transitions.record_reminder(state, now)
        deadline = compute_deadline(state, self.context)
        failures += deliveries.list_remaining_failures(report, message, error, now, deadline)
        return record_failures(state, failures, self._notifier_by_key, lacks_addresses=report.lacks_addresses)

    def _report_failures(self, state: RequestState) -> None:
        if state.undelivered is not None:
            self.log.error("%s", state.undelivered)
        if state.digest not in state.informed.values():
            metrics.increment_counter(telemetry.UNDELIVERED_METRIC, {"kind": state.kind})

    def _call_notifiers(
        self, context: Context, notifiers: Iterable[Any], *, update: bool = False
    ) -> Iterator[tuple[Any, BaseException | None]]:
        """Call each notifier and yield it with its exception, if any."""
        standard.register_virtual_subclasses(load=True)
        timeout_seconds = settings.get_number("notifier_timeout")
        with pause_execution_timeout():
            for notifier in notifiers:
                failure: BaseException | None = None
                # Airflow's notifiers render templates in place. Restore them for the next question.
                templates = {
                    name: getattr(notifier, name) for name in getattr(notifier, "template_fields", ())
                }
                try:
                    with limit_duration(timeout_seconds):
                        call_notifier(notifier, context, update=update)
                except TimeLimitExceeded as error:
                    failure = error
                    self.log.error(
                        "Notifier %s timed out after %g s ([handoff] notifier_timeout). Continuing "
                        "without it.",
                        _format_notifier_name(notifier),
                        timeout_seconds,
                    )
                except (Exception, SystemExit) as error:
                    failure = error
                    detail = f": {error}" if isinstance(error, HandoffError) else ""
                    self.log.error(
                        "Notifier %s failed; continuing without it%s",
                        _format_notifier_name(notifier),
                        detail or ".",
                        exc_info=not detail,
                    )
                finally:
                    for name, value in templates.items():
                        setattr(notifier, name, value)
                yield notifier, failure


def call_notifier(notifier: Any, context: Context, *, update: bool) -> None:
    """Call a notifier to send its messages, or to update those that it has sent."""
    if update:
        notifier.render_template_fields(context)
        notifier.update(context)
    else:
        await_result(notifier(context))


def _format_notifier_name(notifier: Any) -> str:
    definition = notifier if hasattr(notifier, "__qualname__") else type(notifier)
    return f"{definition.__module__}.{definition.__qualname__}"
