"""What users are told about the attempts before a retry or a clear.

None of it is part of a request's body or digest, or ``approve_if`` would take it for a new question.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._utils.text import capitalize_first, format_actor, shorten_text
from airflow_handoff.hitl.presentation.checklist import NameFormatter, capitalize_you
from airflow_handoff.hitl.presentation.status import Ending, classify_answer, describe_choice, name_deciders
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.question import REJECT
from airflow_handoff.hitl.replay import hash_name
from airflow_handoff.hitl.timeouts import TimeoutObstacle, find_timeout_action, uses_handoff_features

if TYPE_CHECKING:
    from datetime import tzinfo

    from airflow_handoff.hitl.past_events import PastEvent
    from airflow_handoff.hitl.state import RequestState

#: The context key under which notifiers receive :class:`EarlierAttempts`.
EARLIER_ATTEMPTS = "handoff_earlier_attempts"
_MAX_SUBJECT_CHARS = 200
#: It does not claim that nothing has happened, because a subclass may have acted on the answer.
_OUTDATED_ANSWER = "Processing failed after the last answer, so that answer does not apply."


class EarlierDecision(NamedTuple):
    """How a task's request was decided before the task was cleared.

    :param subject: Its subject, if the audit log has it.
    :param change_count: The number of its corrections, if the audit log has them.
    :param ti_id: The attempt by which its record is found, with *map_index*.
    :param question_number: Its round, or the position of its ``ask()`` call.
    :param is_call: Whether it belongs to an ``ask()`` call.
    :param digests: Each version of its question that was answered or decided.
    :param opposed_digests: Those versions that it has rejected or corrected.
    :param has_other_content: Whether the pending request is known to ask something else.
    """

    ending: Ending
    decided_at: datetime
    subject: str | None = None
    is_corrected: bool = False
    change_count: int = 0
    ti_id: str = ""
    map_index: int = -1
    question_number: int = 1
    is_call: bool = False
    digests: frozenset[str] = frozenset()
    opposed_digests: frozenset[str] = frozenset()
    has_other_content: bool = False

    def serialize(self) -> dict[str, Any]:
        """Return the part that a task needs for its messages and its timeout."""
        return {
            "outcome": self.ending.outcome,
            "options": list(self.ending.options),
            "timedout": self.ending.timedout,
            "decided_at": self.decided_at.isoformat(),
            "is_call": self.is_call,
            "opposed_digests": sorted(self.opposed_digests),
            "has_other_content": self.has_other_content,
        }

    @classmethod
    def parse(cls, record: Mapping[str, Any]) -> EarlierDecision:
        """Reverse :meth:`serialize`."""
        ending = Ending(record["outcome"], (), tuple(record["options"]), record["timedout"])
        return cls(
            ending,
            datetime.fromisoformat(record["decided_at"]),
            is_call=record["is_call"],
            opposed_digests=frozenset(record["opposed_digests"]),
            has_other_content=record["has_other_content"],
        )

    def find_timeout_obstacle(self, state: RequestState) -> TimeoutObstacle | None:
        """Return why the timeout of the pending request must not approve, if this decision is against it."""
        if not (self.is_call or uses_handoff_features(state)) or not find_timeout_action(state).approves:
            return None
        if not any(map(state.has_digest, self.opposed_digests)):
            return None
        return "rejected_before" if REJECT in self.ending.options else "corrected_before"

    def has_other_subject(self, subject: str) -> bool:
        """Return whether its subject is known to differ. The audit log has the start of a long one."""
        return self.subject is not None and _shorten_subject(self.subject) != _shorten_subject(subject)


class EarlierAttempts(NamedTuple):
    """What earlier attempts leave standing for a pending request.

    :param objections: The objections since the last clear that a retry has not counted.
    :param has_outdated_answer: Whether a retry asks something other than what users had last answered.
    """

    decision: EarlierDecision | None = None
    objections: tuple[PastEvent, ...] = ()
    has_outdated_answer: bool = False

    def build_notice(self, about_decision: str, state: RequestState | None = None) -> str:
        """Return the "Asked again" notice. *about_decision* describes the decision before a clear, if any."""
        about_retry = _OUTDATED_ANSWER if self.has_outdated_answer else ""
        about_change = state.asked_again if state else None
        reasons = " ".join(filter(None, (about_change, about_decision, about_retry)))
        return f"Asked again. {reasons}" if reasons else ""

    def list_user_names(self) -> set[str]:
        """Return the names that the texts can mention."""
        names: set[str | None] = {event.user_name for event in self.objections}
        if self.decision:
            ending = self.decision.ending
            names.add(ending.by)
            names.update(name for reply in ending.replies for name in (reply.name, reply.on_behalf_of))
        return set(filter(None, names))

    def find_review_reason(self) -> str:
        """Return why the request needs individual review, or an empty string."""
        if any(REJECT in event.answer.chosen_options for event in self.objections):
            return "has a rejection that no longer applies"
        if self.decision and REJECT in self.decision.ending.options:
            return "was rejected before"
        if self.decision and self.decision.is_corrected:
            return "was corrected before"
        return ""


class QuestionIdentity(NamedTuple):
    """What finds the earlier decision about a pending question. A task sends it as part of a URL.

    :param call_position: The position of its ``ask()`` call, if it belongs to one.
    """

    digest: str
    subject_hash: str
    call_position: int | None


def hash_subject(subject: str) -> str:
    """Return a hash of that part of a subject that the audit log is sure to have."""
    return hash_name(_shorten_subject(subject))


def summarize_earlier_decision(decision: EarlierDecision, zone: tzinfo) -> str:
    """Return only the outcome and the date, for readers who may not be allowed to see the record."""
    outcome = _describe_outcome(decision.ending)
    difference = ", but its content was different" if decision.has_other_content else ""
    return f"The earlier request was {outcome} on {_format_day(decision, zone)}{difference}."


def describe_earlier_decision(
    decision: EarlierDecision, subject: str, zone: tzinfo, format_name: NameFormatter
) -> str:
    """Also say who decided, what they corrected, and whether the subject or the content has changed."""
    ending = decision.ending
    other_subject = ""
    if decision.has_other_subject(subject):
        other_subject = f"“{_shorten_subject(decision.subject or '')}”"
    elif decision.has_other_content:
        other_subject = "a request with different content"
    outcome = _describe_outcome(ending)
    if deciders := name_deciders(ending, format_name):
        clause = capitalize_you(f"{deciders} {outcome} {other_subject or 'it'}")
    else:
        clause = capitalize_first(f"{other_subject or 'it'} was {outcome}")
    if ending.by:
        clause += f" by {format_name(ending.by)}"
    if ending.options and classify_answer(ending.options) == "answered":
        clause += f" with “{shorten_text(', '.join(ending.options))}”"
    return f"{clause} on {_format_day(decision, zone)}{_describe_changes(decision)}."


def describe_uncounted_answers(objections: Sequence[PastEvent], format_name: NameFormatter) -> list[str]:
    """Return a sentence for each answer among the objections."""
    sentences = []
    for event in objections:
        if event.kind != "answer":
            continue
        delegator = format_name(event.on_behalf_of.name) if event.on_behalf_of else None
        user = format_actor(format_name(event.user_name), delegator)
        choice = describe_choice(event.answer.chosen_options)
        if event.is_correction and REJECT not in event.answer.chosen_options:
            choice += " with changes"
        sentences.append(
            capitalize_you(f"{user} {choice} before this was restarted, but that no longer applies.")
        )
    return list(dict.fromkeys(sentences))


def _shorten_subject(subject: str) -> str:
    return reveal_invisible(shorten_text(" ".join(subject.split()), _MAX_SUBJECT_CHARS))


def _describe_outcome(ending: Ending) -> str:
    if ending.outcome == "marked":
        return "marked as successful"
    verb = classify_answer(ending.options)
    if ending.outcome.endswith("_by_rule"):
        return f"{verb} by rule"
    return f"{verb} by default" if ending.timedout else verb


def _format_day(decision: EarlierDecision, zone: tzinfo) -> str:
    day = decision.decided_at.astimezone(zone)
    return f"{day:%b} {day.day}, {day.year}"


def _describe_changes(decision: EarlierDecision) -> str:
    if decision.change_count == 1:
        return ", with 1 change that no longer applies"
    if decision.change_count:
        return f", with {decision.change_count:,} changes that no longer apply"
    return ", with changes that no longer apply" if decision.is_corrected else ""
