"""The content of a request whose operator's arguments describe it completely."""

from __future__ import annotations

from airflow_handoff._arguments import forms
from airflow_handoff._request.content import Content, Step
from airflow_handoff._request.outcomes import DecidedRequest
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.verdict import Revised


class PlainContent(Content):
    """The request of the four operators. The other kinds extend it."""

    def start_next_round(self, state: RequestState, verdict: Revised) -> RequestState:
        """Return *state* with the question of the next round."""
        from airflow_handoff._kinds.old_inputs import OldInputs
        from airflow_handoff._results.rounds.revisions import Reviser

        next_round = Reviser(self).start_next_round(state, verdict)
        if old_inputs := OldInputs.from_session(self.session):
            old_inputs.check_revised_question(state, next_round)
        return next_round

    def accept(self, decided: DecidedRequest) -> Step:
        """Store the answer in ``params`` for subclasses and callbacks, as the standard operators do."""
        task = self.session.task
        task.params = forms.merge_values(task.params, decided.answer.params_input)
        return decided
