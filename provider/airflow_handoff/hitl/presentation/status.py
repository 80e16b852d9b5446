"""How a request has ended, and the words for it."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from airflow_handoff._utils.text import capitalize_first, format_actor
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.presentation.checklist import NameFormatter, capitalize_you
from airflow_handoff.hitl.question import APPROVE, OK, REJECT, Answer, Vote
from airflow_handoff.hitl.state import RequestState

_VERBS: dict[tuple[str, ...], str] = {(APPROVE,): "approved", (REJECT,): "rejected"}
_OPTIONS_BY_OUTCOME = {
    "approved": (APPROVE,),
    "approved_by_rule": (APPROVE,),
    "auto_approved": (APPROVE,),
    "rejected": (REJECT,),
}
#: The outcomes that do not imply which options were chosen.
CHOICE_OUTCOMES = ("answered", "branched", "answered_by_rule")
#: The label and the sentence of each ending that needs no further facts.
_FIXED_TEXTS = {
    "superseded": ("Superseded", "This request was cancelled because a newer one was approved."),
    "refused": ("Refused", "This request is no longer open because too many answers were not accepted."),
    "run_timed_out": ("Process timed out", "This request is no longer open because its process timed out."),
    "cleared": ("Not open", "This request is not open. It was restarted, and will be asked again."),
    "retrying": (
        "Not open",
        "This request is not open. It was interrupted, and will continue.",
    ),
    "revising": ("Changes requested", "Changes were requested. The next draft is being prepared."),
    "revision_failed": ("Failed", "Changes were requested, but the next draft could not be prepared."),
    "not_created": ("Not open", "This request has not been asked yet."),
    "failed_unasked": ("Not asked", "This step failed before asking."),
    "finished_unasked": ("Not asked", "This step finished without asking."),
    "task_failed": ("Failed", "This request is no longer open: its step has failed."),
    "task_success": (
        "Marked as successful",
        "This request is no longer open: its step was marked a success.",
    ),
    "task_skipped": ("Skipped", "This request is no longer open: its step was skipped."),
    "task_upstream_failed": (
        "Earlier step failed",
        "This request is no longer open: an earlier step has failed.",
    ),
    "task_removed": ("Removed", "This request is no longer open: its step was removed."),
    "unreadable": ("Closed, but its record cannot be read", "This request's record cannot be read."),
    "unconfirmed": ("Sent, not confirmed", "An answer was sent, but nothing confirms that it was accepted."),
    "unrecorded": ("Closed without a recorded outcome", "This request has no recorded outcome."),
}


class Status(NamedTuple):
    """The status of a request, in words.

    :param kind: ``pending``, ``approved``, ``rejected``, ``answered`` or ``closed``.
    :param label: A shorter form of *text*, for the history and the subject of a message.
    """

    kind: str
    text: str
    label: str


class CountedAnswer(NamedTuple):
    """An answer that counts.

    :param on_behalf_of: The delegator, if the user has answered as a delegate.
    """

    name: str
    options: tuple[str, ...]
    at: datetime | None = None
    on_behalf_of: str | None = None

    def format_user(self, format_name: NameFormatter, *, in_list: bool = False) -> str:
        """Name the user and their delegator."""
        delegator = format_name(self.on_behalf_of) if self.on_behalf_of else None
        return format_actor(format_name(self.name), delegator, in_list=in_list)


class Ending(NamedTuple):
    """Why a request is not pending.

    :param outcome: The outcome that its task records, ``marked``, ``not_opened``, or a fact about a task
        that has recorded none, such as ``cleared`` or ``task_failed``.
    :param replies: The answers that counted, in order.
    :param chosen_options: The options that decided it, if the outcome does not imply them.
    :param by: The user who withdrew the request or marked its task.
    :param note: The reason for a withdrawal or for not opening, or why a timeout did not apply the default.
    """

    outcome: str
    replies: tuple[CountedAnswer, ...] = ()
    chosen_options: tuple[str, ...] = ()
    timedout: bool = False
    by: str = ""
    note: str = ""

    @property
    def options(self) -> tuple[str, ...]:
        """The options that decided the request, if any did."""
        if self.outcome in _OPTIONS_BY_OUTCOME:
            return _OPTIONS_BY_OUTCOME[self.outcome]
        if self.outcome in ("answered", "branched") and self.replies:
            return self.replies[-1].options
        return self.chosen_options

    @property
    def is_decision(self) -> bool:
        """Whether a user, a rule or a timeout has chosen options, even if those are unknown."""
        return bool(self.options) or self.outcome in CHOICE_OUTCOMES


def list_replies(answers: Sequence[Answer]) -> tuple[CountedAnswer, ...]:
    """Convert the answers or votes that users have given."""
    replies = []
    for answer in answers:
        delegator = answer.represented if isinstance(answer, Vote) else None
        if answer.respondent is not None:
            name = answer.respondent.name
            replies.append(
                CountedAnswer(
                    name, answer.chosen_options, answer.responded_at, delegator.name if delegator else None
                )
            )
    return tuple(replies)


def build_task_ending(state: RequestState, outcome: str, answer: Answer | None, *, timedout: bool) -> Ending:
    """Return the ending that a task is about to record."""
    if outcome == "withdrawn" and answer is not None and answer.respondent is not None:
        return Ending(
            outcome, list_replies(state.votes), by=answer.respondent.name, note=answer.comment or ""
        )
    if answer is None:
        return Ending(outcome, list_replies(state.votes), timedout=timedout)
    return Ending(outcome, list_replies(state.votes or [answer]), answer.chosen_options, timedout)


def classify_answer(options: Sequence[str]) -> str:
    """Return the kind of status that an answer has: ``approved``, ``rejected`` or ``answered``."""
    return _VERBS.get(tuple(options), "answered")


def describe_choice(options: Sequence[str]) -> str:
    """Describe an answer as ``approved``, ``rejected`` or ``chose a, b``."""
    return _VERBS.get(tuple(options)) or f"chose {', '.join(options)}"


def describe_ending(ending: Ending, format_name: NameFormatter = str, *, is_form: bool = False) -> Status:
    """Describe who has decided a request, or why it is closed without a decision.

    :param is_form: Whether the request was a form, whose option ``OK`` its user never saw.
    """
    if ending.outcome in _FIXED_TEXTS:
        label, text = _FIXED_TEXTS[ending.outcome]
        return Status("closed", text, label)
    match ending.outcome:
        case "withdrawn":
            name = format_name(ending.by)
            note = f" Note: {ending.note}" if ending.note else ""
            text = capitalize_you(f"{name} withdrew this request.{note}")
            return Status("closed", text, f"Withdrawn by {name}")
        case "marked":
            text = f"Marked as successful by {format_name(ending.by)}"
            return Status("closed", text, text)
        case "not_opened":
            return Status("closed", f"This request could not be opened: {ending.note}", "Not opened")
        case "timed_out":
            return Status("closed", _describe_timeout(ending), "Timed out")
    if ending.is_decision:
        return _describe_decision(ending, format_name, is_form=is_form)
    label = capitalize_first(ending.outcome.replace("_", " "))
    return Status("closed", f"This request is no longer open. Outcome: {label}.", label)


def _describe_timeout(ending: Ending) -> str:
    if ending.note:
        return f"This request timed out. {ending.note}"
    if ending.replies:
        return "This request timed out without enough votes."
    return "This request timed out without an answer."


def _describe_decision(ending: Ending, format_name: NameFormatter, *, is_form: bool) -> Status:
    kind = classify_answer(ending.options)
    deciders = name_deciders(ending, format_name)
    if ending.outcome.endswith("_by_rule"):
        label = f"{kind.capitalize()} by rule"
        return Status(kind, f"{label}, without asking", label)
    if ending.timedout:
        text = f"{kind.capitalize()} on timeout"
    elif deciders:
        text = f"{kind.capitalize()} by {deciders}"
    elif kind == "rejected" and ending.replies:
        text = "Rejected because too few approved"
    else:
        text = kind.capitalize()
    if kind == "answered" and _shows_options(ending, is_form=is_form):
        text += f": {', '.join(ending.options)}"
    return Status(kind, text, text)


def _shows_options(ending: Ending, *, is_form: bool) -> bool:
    return bool(ending.options) and not (is_form and ending.options == (OK,))


def name_deciders(ending: Ending, format_name: NameFormatter = str) -> str:
    """Name the users whose answers decided. There are none if the last answer did not agree."""
    if ending.timedout or not ending.replies or ending.replies[-1].options != ending.options:
        return ""
    agreeing_replies = [reply for reply in ending.replies if reply.options == ending.options]
    in_list = len(agreeing_replies) > 1
    return join_with_and([reply.format_user(format_name, in_list=in_list) for reply in agreeing_replies])


def summarize_ending(ending: Ending, format_name: NameFormatter = str, *, is_form: bool = False) -> str:
    """Return a phrase for the note of a run, such as ``approved by ada and bob`` or ``publish by ada``."""
    decision = ending.outcome.removeprefix("auto_").removesuffix("_by_rule").replace("_", " ")
    if decision in ("answered", "branched") and _shows_options(ending, is_form=is_form):
        decision = ", ".join(ending.options)
    if ending.outcome.endswith("_by_rule"):
        return f"{decision} by rule"
    if ending.timedout and ending.options:
        return f"{decision} by default"
    if names := format_name(ending.by) if ending.by else name_deciders(ending, format_name):
        return f"{decision} by {names}"
    if decision == "rejected" and ending.replies:
        return "rejected because too few approved"
    return decision
