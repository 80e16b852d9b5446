"""Recover answers that were accepted but never processed, so that users are not asked twice.

Airflow clears a task's resume kwargs when it fails, or when it is rescheduled because its Dag was missing or
slow to load. The API server plugin then returns the answers from the audit log. Recovery requires the plugin.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any

from airflow_handoff.hitl.digest import V2
from airflow_handoff.hitl.question import COMMENT, Answer, Respondent
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.hitl.verdict import Accepted, Counted, decide

if TYPE_CHECKING:
    from collections.abc import Mapping


#: A delegation's end time is exclusive, so it must be later than the answer.
_MARGIN = timedelta(seconds=1)
#: The voting progress, if any, is appended to the row's body as one bold line that starts with a number.
_PROGRESS = re.compile(r"((\n\n)?\*\*\d.*\*\*)?")


@dataclass(frozen=True)
class RecoveredAnswer:
    """An answer that was accepted before this process started.

    :param level: The escalation level at the time.
    :param stands: Whether the HITL row still has this answer. False if the task reopened the request.
    :param on_behalf_of: The delegator, even if the delegation has since ended.
    :param asked: The subject, body and options that were answered, if there is no digest.
    """

    answer: Answer
    level: int = 0
    stands: bool = False
    on_behalf_of: Respondent | None = None
    asked: Mapping[str, Any] | None = None

    @property
    def event(self) -> dict[str, Any]:
        """The event with which Airflow would have resumed the task."""
        given = self.answer
        comment = {COMMENT: given.comment} if given.comment is not None else {}
        return {
            "chosen_options": list(given.chosen_options),
            "params_input": {**given.params_input, **comment},
            "responded_at": given.responded_at,
            "responded_by_user": given.respondent.model_dump() if given.respondent else None,
            "timedout": False,
        }

    def serialize(self) -> dict[str, Any]:
        """Serialize the answer for the resume kwargs."""
        delegator = self.on_behalf_of.model_dump() if self.on_behalf_of else None
        more = {"level": self.level, "stands": self.stands, "on_behalf_of": delegator, "asked": self.asked}
        return {**self.answer.model_dump(mode="json"), **more}

    def restore_state(self, state: RequestState) -> RequestState:
        """Return the state as it was on resume. Respondents in the audit log are already authorized."""
        user = self.answer.respondent
        delegator = self.on_behalf_of
        at = self.answer.responded_at
        reassignments: tuple[Delegation, ...] = ()
        if user and delegator and at:
            reassignments = (Delegation(delegator=delegator.id, receiver=user.id, until=at + _MARGIN),)
        admitted = (user.id,) if user else ()
        level = max(state.level, self.level)
        changed = {
            "admitted": admitted,
            "delegations": reassignments,
            "level": level,
            "channel": self.answer.channel,
        }
        return self.with_its_digest(state).model_copy(update=changed)

    def with_its_digest(self, state: RequestState) -> RequestState:
        """Return *state* with this answer's digest, if the request began under the previous formula."""
        digest = self.answer.digest or ""
        is_earlier = digest.startswith(V2) and state.is_about(digest)
        return state.model_copy(update={"digest": digest}) if is_earlier else state

    def is_about(self, state: RequestState) -> bool:
        """Return whether this answer belongs to the current question."""
        user = self.answer.respondent
        assignees = state.question.assigned_users
        if self.asked and state.policy and assignees and not (user and user.is_one_of(assignees)):
            return False  # The row does not record whose quorum slot a delegate filled.
        if self.asked is None:
            return self.answer.digest is None or state.is_about(self.answer.digest)
        asked = state.question
        body = self.asked["body"] or ""
        added = ""
        if state.policy is not None and body.startswith(asked.body or ""):
            added = body.removeprefix(asked.body or "")
            body = asked.body or ""
        same = (self.asked["subject"], tuple(self.asked["options"]), body) == (
            asked.subject,
            asked.options,
            asked.body or "",
        )
        # The HITL row does not identify a result pending approval.
        return state.held is None and same and _PROGRESS.fullmatch(added) is not None

    def evaluate(self, state: RequestState) -> Accepted | Counted | None:
        """Evaluate the answer against *state*. Return ``None`` if it does not count."""
        given = self.answer
        if not self.is_about(state):
            return None
        at = given.responded_at or datetime.now(timezone.utc)
        decided = decide(self.restore_state(state), given, at)
        return decided if isinstance(decided, (Accepted, Counted)) else None


def read(item: Mapping[str, Any]) -> RecoveredAnswer:
    """Parse an answer returned by the plugin or by :meth:`RecoveredAnswer.serialize`."""
    delegator = item.get("on_behalf_of")
    return RecoveredAnswer(
        Answer.model_validate(item),
        level=int(item.get("level") or 0),
        stands=bool(item.get("stands")),
        on_behalf_of=Respondent.of(delegator) if delegator else None,
        asked=item.get("asked"),
    )
