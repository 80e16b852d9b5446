"""Call a request's notifiers and track their deliveries."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import metrics, plugin_calls
from airflow_handoff._request import outcomes, telemetry
from airflow_handoff._request.definition import RequestArguments
from airflow_handoff.compat import standard
from airflow_handoff.compat.suspension import (
    TimeLimitExceeded,
    get_notifier_timeout,
    limit_duration,
    pause_execution_timeout,
)
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import transitions
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.approvers import map_voters_to_delegators
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import (
    THREADS,
    RequestState,
    TurnedAway,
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
    """

    def __init__(
        self,
        request_args: RequestArguments,
        context: Context,
        log: Any,
        expose_question: Callable[[RequestState], object],
    ) -> None:
        self.notifiers = request_args.notifiers
        self.policy = request_args.effective_policy
        self.context = context
        self.log = log
        self._expose_question = expose_question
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
        if not (was_open and level_notifiers):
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
        from airflow_handoff.notifications.base import HEARD, SLACK_MEMBERS, NotSent, RequestNotifier, reason

        self._expose_question(state)
        eligible_users = map_voters_to_delegators(state, utcnow())
        # The error for each recipient, or None after a delivery. The key "" stands for no particular user.
        delivery_errors: dict[str, str | None] = {}
        should_retry = False
        threads = dict(state.threads)
        members = set(state.slack_members)
        context: Any = {
            **self.context,
            HEARD: delivery_errors,
            THREADS: threads,
            SLACK_MEMBERS: members,
            "handoff_note": self.note,
        }
        if event != "asked":
            context[EVENT] = {"event": event, **facts}
        for notifier, error in self._call_notifiers(context, notifiers):
            if isinstance(notifier, RequestNotifier) and isinstance(error, NotSent | None):
                pass  # It has recorded its own deliveries.
            elif error is None:
                delivery_errors.update(dict.fromkeys(("", *(user.id for user in eligible_users)), None))
            else:
                cause = reason(error)
                if not eligible_users:
                    delivery_errors.setdefault("", cause)
                delivery_errors.update(
                    {
                        user.id: f"{user.name} ({cause})"
                        for user in eligible_users
                        if user.id not in delivery_errors
                    }
                )
            is_permanent = isinstance(error, NotSent) and error.permanent
            should_retry |= error is not None and not is_permanent
        if event in _NOTIFIER_FIELD_BY_EVENT:
            return state
        if event == "reminded" and None in delivery_errors.values():
            state = transitions.record_reminder(state, utcnow())
        state = transitions.record_messages(state, threads, members)
        return self._record_deliveries(state, delivery_errors, should_retry=should_retry)

    def _record_deliveries(
        self, state: RequestState, delivery_errors: Mapping[str, str | None], *, should_retry: bool
    ) -> RequestState:
        """Record deliveries and schedule a retry for the failed ones.

        :param should_retry: Whether a notifier raised. A failure such as a missing address is not retried.
        """
        state = transitions.record_deliveries(state, delivery_errors, utcnow(), retry=should_retry)
        if state.undelivered is not None:
            self.log.error("%s", state.undelivered)
        if state.digest not in state.notified.values():
            metrics.increment_counter(telemetry.UNDELIVERED_METRIC, {"kind": state.kind})
        return state

    def _call_notifiers(
        self, context: Context, notifiers: Iterable[Any], *, update: bool = False
    ) -> Iterator[tuple[Any, BaseException | None]]:
        """Call each notifier and yield it with its exception, if any."""
        standard.register_virtual_subclasses(load=True)
        timeout_seconds = get_notifier_timeout()
        with pause_execution_timeout():
            for notifier in notifiers:
                failure: BaseException | None = None
                # Airflow's notifiers render templates in place. Restore them for the next question.
                templates = {
                    name: getattr(notifier, name) for name in getattr(notifier, "template_fields", ())
                }
                try:
                    with limit_duration(timeout_seconds):
                        if update:
                            notifier.render_template_fields(context)
                            notifier.update(context)
                        else:
                            notifier(context)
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


def _format_notifier_name(notifier: Any) -> str:
    definition = notifier if hasattr(notifier, "__qualname__") else type(notifier)
    return f"{definition.__module__}.{definition.__qualname__}"
