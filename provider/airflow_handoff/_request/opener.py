"""Put a request before its users: notify them, write its HITL row, and suspend its task."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NoReturn

from airflow.sdk.timezone import utcnow

from airflow_handoff._airflow import plugin_calls, traces
from airflow_handoff._request import opening, suspend, telemetry
from airflow_handoff._request.content import Content
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.session import RequestSession
from airflow_handoff.hitl import timeouts, transitions
from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import (
    Delegation,
    RequestState,
)


class AnsweredEarly(Exception):
    """Raised if an answer has arrived by another way while the HITL row was being written."""

    def __init__(self, decided: DecidedRequest) -> None:
        super().__init__()
        self.decided = decided


class RequestOpener:
    """Opens the request of a session, for the first time or again."""

    def __init__(self, session: RequestSession, content: Content) -> None:
        self.session = session
        self.content = content
        self.context = session.context
        self.notifications = session.notifications

    def open_and_suspend(
        self, state: RequestState, *, notifiers: Iterable[Notifier] | None = None, write: bool = True
    ) -> NoReturn:
        """Notify, write the HITL row and suspend. Time spent in notifiers extends the deadline.

        :param notifiers: The notifiers to call. Defaults to the request's notifiers.
        :param write: Whether to write the row. This clears any response, so it must be false after a timer.
        """
        state = self.session.mask_texts(state)
        if state.result is not None and state.result.is_outdated:
            state = self.content.apply_corrections(state, get_default_values(state.question.form))
        opening.check_files(self.context, state, self.session.resumed_state)
        if state.question.assigned_users and state.allows_delegation:
            from airflow_handoff.hitl import delegation

            all_delegations = delegation.parse_delegations(self._fetch_delegations(delegation.VARIABLE))
            delegations = delegation.select_for_request(all_delegations, state, utcnow())
            # The inbox finds delegates through the row.
            if not write and set(delegations) != set(state.delegations):
                write = self._can_rewrite_row()
            reassignments = state.reassignments or self._fetch_reassignments()
            state = transitions.replace_delegates(state, delegations, reassignments)
        if self.session.arguments.kind in ("approval", "branch"):
            dag_version_id = str(self.context["ti"].dag_version_id)
            state = transitions.record_routing(state, self.session.arguments.routing, dag_version_id)
        self.session.task._expose_question(state)  # Notifiers read the question from the task.
        notifying_started_at = utcnow()
        has_defaults_in_row = not write and suspend.choose_row_defaults(state) is not None
        state = self._announce_question(state, notifiers)
        if has_defaults_in_row and state.undelivered:  # Airflow would apply them when the retry is due.
            write = self._can_rewrite_row()
        if arguments.parse_due_date(self.session.question_arguments.response_timeout) is None:
            state = transitions.extend_deadline(state, utcnow() - notifying_started_at)
        if transitions.is_opening_overdue(state, utcnow()):
            self.session.log.warning(
                "The due date %s has passed, so nobody can answer this request.", state.deadline
            )
        resumed_by_server = False
        params = self.session.task._expose_question(state)  # The deadline may have changed.
        if write:
            row = self.write_row(state, params)
            state = row.state
            resumed_by_server = row.resumed_by_server
            if traces.is_recording():
                state = telemetry.record_opening(self.context, state)
        suspend.suspend_until_event(
            self.context,
            state,
            params,
            self.session.extra_kwargs,
            reopened=write,
            resumed_by_server=resumed_by_server,
        )

    def _announce_question(self, state: RequestState, notifiers: Iterable[Notifier] | None) -> RequestState:
        if notifiers is None:
            notifiers = self.notifications.get_question_notifiers(state)
        if self._may_have_announced(state):
            state = transitions.assume_announced(state)
        state, selected_notifiers = self.notifications.include_turned_away(state, list(notifiers))
        state = self.notifications.drop_outdated_failures(state)
        if selected_notifiers:
            state = self.notifications.send(state, "asked", selected_notifiers)
            state = telemetry.record_event(state, "notified", len(selected_notifiers))
        self.notifications.update_messages(state)
        return state

    def _may_have_announced(self, state: RequestState) -> bool:
        """Return whether an earlier attempt has opened this request, if that matters for its timeout."""
        if not (self.session.may_have_past_events and timeouts.find_timeout_action(state).continues):
            return False
        if (last := self.session.last_opening) is None:
            cleared_try = plugin_calls.find_last_cleared_try(
                self.context["ti"], self.session.arguments.retries
            )
            return state.try_number > cleared_try + 1 or bool(self.context.get("task_reschedule_count"))
        return last["try_number"] is not None and not last["is_cleared"]

    def _fetch_delegations(self, variable_name: str) -> str | None:
        """Prefer the API server's source, because a secrets backend may have an outdated copy."""
        if reply := plugin_calls.fetch_delegations(self.context["ti"]):
            return reply["value"]
        from airflow_handoff._store import variables

        return variables.read_in_task(variable_name)

    def _fetch_reassignments(self) -> tuple[Delegation, ...]:
        """Return the reassignments made on this task's earlier requests."""
        if self.session.resumed_state is not None:
            return self.session.resumed_state.reassignments
        if not self.session.began_before:
            return ()
        from airflow_handoff.hitl import delegation

        return delegation.parse_reassignments(plugin_calls.fetch_reassignments(self.context["ti"]))

    def _can_rewrite_row(self) -> bool:
        """Return whether writing the row loses no answer. With the plugin, none arrives while this runs."""
        unprocessed = plugin_calls.fetch_unprocessed_answers(self.context["ti"])
        return bool(unprocessed) and not unprocessed.get("is_in_row")

    def write_row(self, state: RequestState, params: Mapping[str, Any]) -> suspend.WrittenRow:
        """Write the HITL row, which removes any response."""
        row = suspend.write_row(self.context, state, params, self.session.log)
        if self.session.resumed_state is None:
            opening.warn_without_start_check(self.context, row.checks_starts)
        if early_answer := self.content.take_early_answer(state):  # It may have arrived before the row.
            raise AnsweredEarly(DecidedRequest(state, early_answer))
        return row
