"""What users and timeouts did to a task's earlier requests.

Airflow clears a task's resume kwargs when it fails, or when it is rescheduled because its Dag was missing or
slow to load. The API server plugin then reads these events from the audit log.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal

from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.hitl.digest import V2_PREFIX
from airflow_handoff.hitl.question import COMMENT, FINAL_KEY, REJECT, Answer, Respondent
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.hitl.validation import Accepted
from airflow_handoff.hitl.verdict import Counted, evaluate_event

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence


#: A delegation's end time is exclusive, so it must be later than the answer.
_DELEGATION_MARGIN = timedelta(seconds=1)
#: The earlier votes may be appended to the row's body as one bold line. Before 0.8, it starts with a number.
_PROGRESS_LINE = re.compile(r"((\n\n)?\*\*(Approvals required: )?\d.*\*\*)?")

#: ``turned_away`` is an answer or a withdrawal that was sent in time and has not been saved.
EventKind = Literal["answer", "turned_away", "withdrawal", "timeout", "unreadable"]
#: The fields that 0.7.0 lacks. They are stored only if they are set.
_OPTIONAL_FIELDS = (
    "kind",
    "try_number",
    "is_cleared",
    "question_number",
    "call_name",
    "once_names",
    "is_repeated",
    "is_correction",
    "rejects",
    "result_digest",
    "lacks_values",
    "timeout_outcome",
    "error_name",
)


@dataclass(frozen=True)
class PastEvent:
    """A response of a user, or a recorded timeout.

    :param answer: The user, the time and the question's digest, and what was chosen.
    :param level: The escalation level at the time.
    :param is_in_row: Whether the HITL row still has this answer. False if the task reopened the request.
    :param on_behalf_of: The delegator, even if the delegation has since ended.
    :param delegators: Those for whom an assignee's own approval could stand in at the time.
    :param row_question: The subject, body and options that were answered, if there is no digest.
    :param is_cleared: Whether the task has been cleared since.
    :param question_number: The round or the position of the ``ask()`` call, if it is known.
    :param call_name: The digest of that call's name.
    :param once_names: The digests of the names of the ``once()`` calls around it, if any are recorded.
    :param is_repeated: Whether an earlier call showed the same question at the time.
    :param is_correction: Whether the answer has changed a form value.
    :param rejects: Whether the answer has rejected the request or its round, by the rules at the time.
    :param result_digest: The digest of the result that it was about, if there was one.
    :param lacks_values: Whether its form values are unknown, so that only a rejection can count.
    :param timeout_outcome: How a timeout has ended the request, and *error_name* how it failed the task.
    """

    answer: Answer
    level: int = 0
    is_in_row: bool = False
    on_behalf_of: Respondent | None = None
    row_question: Mapping[str, Any] | None = None
    kind: EventKind = "answer"
    try_number: int = 0
    is_cleared: bool = False
    question_number: int | None = None
    call_name: str | None = None
    once_names: Sequence[str] | None = None
    is_repeated: bool = False
    is_correction: bool = False
    rejects: bool = False
    result_digest: str | None = None
    lacks_values: bool = False
    timeout_outcome: str | None = None
    error_name: str | None = None
    delegators: tuple[Respondent, ...] = ()

    @property
    def user_name(self) -> str:
        """The name of the user."""
        return self.answer.respondent.name if self.answer.respondent else "an unknown user"

    @property
    def is_countable(self) -> bool:
        """Whether it is an answer that is known completely."""
        return self.kind == "answer" and not self.lacks_values

    @property
    def resume_event(self) -> dict[str, Any]:
        """The event with which Airflow would have resumed the task."""
        answer = self.answer
        params_input = dict(answer.params_input)
        if answer.comment is not None:
            params_input[COMMENT] = answer.comment
        if answer.final:
            params_input[FINAL_KEY] = True
        if answer.kept_totals:
            params_input[KEEP_TOTALS_KEY] = list(answer.kept_totals)
        return {
            "chosen_options": list(answer.chosen_options),
            "params_input": params_input,
            "responded_at": answer.responded_at,
            "responded_by_user": answer.respondent.model_dump() if answer.respondent else None,
            "timedout": False,
        }

    @property
    def identifies_question(self) -> bool:
        """Whether it is known what was answered. Otherwise the answer matches every question."""
        return self.answer.digest is not None or self.row_question is not None

    def restore_digest(self, logged_answers: Iterable[Answer]) -> PastEvent:
        """Return this answer with its digest from the audit log, if exactly one entry there is the same."""
        matches = [logged for logged in logged_answers if is_same_answer(logged, self.answer)]
        if self.identifies_question or len(matches) != 1:
            return self
        return replace(self, answer=self.answer.model_copy(update={"digest": matches[0].digest}))

    def serialize(self) -> dict[str, Any]:
        """Serialize the event for a worker or for the resume kwargs."""
        delegator = self.on_behalf_of.model_dump() if self.on_behalf_of else None
        recovery_fields = {
            "digest": self.answer.digest,
            "level": self.level,
            "stands": self.is_in_row,
            "on_behalf_of": delegator,
            "asked": self.row_question,
        }
        optional_fields = {
            name: getattr(self, name)
            for name in _OPTIONAL_FIELDS
            if getattr(self, name) != getattr(PastEvent, name)
        }
        if self.delegators:
            optional_fields["delegators"] = [user.model_dump() for user in self.delegators]
        return {**self.answer.model_dump(mode="json"), **recovery_fields, **optional_fields}

    def restore_state(self, state: RequestState) -> RequestState:
        """Return the state as it was on resume. Respondents in the audit log are already authorized."""
        user = self.answer.respondent
        delegators = (self.on_behalf_of,) if self.on_behalf_of else self.delegators
        responded_at = self.answer.responded_at
        delegations: tuple[Delegation, ...] = ()
        if user and responded_at:
            delegations = tuple(
                Delegation(delegator=delegator.id, receiver=user.id, until=responded_at + _DELEGATION_MARGIN)
                for delegator in delegators
            )
        # A delegate was authorized only through the delegator, who may no longer be an assignee.
        admitted = (user.id,) if user and not self.on_behalf_of else ()
        level = max(state.level, self.level)
        updates = {
            "admitted": admitted,
            "delegations": delegations,
            "level": level,
            "channel": self.answer.channel,
        }
        return self.adopt_legacy_digest(state).model_copy(update=updates)

    def adopt_legacy_digest(self, state: RequestState) -> RequestState:
        """Return *state* with this answer's digest, if the request began under the previous formula."""
        digest = self.answer.digest or ""
        if digest.startswith(V2_PREFIX) and state.has_digest(digest):
            return state.model_copy(update={"digest": digest})
        return state

    def matches_question(self, state: RequestState) -> bool:
        """Return whether this answer belongs to the current question."""
        user = self.answer.respondent
        assignees = state.question.assigned_users
        may_be_delegate = assignees and not (user and user.is_one_of(assignees))
        if self.row_question and state.policy and may_be_delegate:
            return False  # The row does not record whose quorum slot a delegate filled.
        if self.row_question is None:
            return self.answer.digest is None or state.has_digest(self.answer.digest)
        if state.held is not None:
            return False  # The HITL row does not identify a result pending approval.
        question = state.question
        if (
            self.row_question["subject"] != question.subject
            or tuple(self.row_question["options"]) != question.options
        ):
            return False
        row_body: str = self.row_question["body"] or ""
        body = question.body or ""
        if state.policy is None:
            return row_body == body
        return row_body.startswith(body) and _PROGRESS_LINE.fullmatch(row_body.removeprefix(body)) is not None

    def evaluate(self, state: RequestState) -> Accepted | Counted | None:
        """Evaluate the answer against *state*. Return ``None`` if it does not count."""
        answer = self.answer
        # A rejection releases no values. One without a channel is known only from an outcome.
        is_rejection = state.kind == "approval" and answer.chosen_options == (REJECT,)
        needs_no_values = self.kind == "answer" and is_rejection and bool(answer.channel)
        if not (self.is_countable or needs_no_values) or not self.matches_question(state):
            return None
        responded_at = answer.responded_at or datetime.now(UTC)
        decision = evaluate_event(self.restore_state(state), answer, responded_at)
        return decision if isinstance(decision, (Accepted, Counted)) else None


def is_same_answer(first: Answer, second: Answer) -> bool:
    """Return whether two records are of one answer. Some records of an answer have only the user's name."""
    names = {answer.respondent.name if answer.respondent else None for answer in (first, second)}
    is_same_choice = first.chosen_options == second.chosen_options
    return len(names) == 1 and is_same_choice and first.responded_at == second.responded_at


def parse_past_event(record: Mapping[str, Any]) -> PastEvent:
    """Parse what :meth:`PastEvent.serialize` returned, or an answer as an earlier release describes it."""
    delegator = record.get("on_behalf_of")
    return PastEvent(
        Answer.model_validate(record),
        level=int(record.get("level") or 0),
        is_in_row=bool(record.get("stands")),
        on_behalf_of=Respondent.from_value(delegator) if delegator else None,
        delegators=tuple(map(Respondent.from_value, record.get("delegators") or ())),
        row_question=record.get("asked"),
        **{name: record[name] for name in _OPTIONAL_FIELDS if name in record},
    )
