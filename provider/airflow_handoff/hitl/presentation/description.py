"""The one description of a request that the pages, lists, messages, REST API and CLI all render."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from typing import NamedTuple

from airflow_handoff.hitl.approvers import (
    compute_escalation_level,
    join_with_and,
    list_assignees_and_delegates,
    list_group_delegators,
)
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.presentation import deadlines
from airflow_handoff.hitl.presentation.checklist import (
    Checklist,
    Item,
    NameFormatter,
    build_checklist,
    capitalize_you,
    list_checklist_items,
    name_awaited_groups,
    summarize_checklist,
)
from airflow_handoff.hitl.presentation.corrections import CorrectedFields, list_corrected_fields
from airflow_handoff.hitl.presentation.earlier_attempts import (
    EarlierAttempts,
    describe_earlier_decision,
    describe_uncounted_answers,
    summarize_earlier_decision,
)
from airflow_handoff.hitl.presentation.markdown import render_text
from airflow_handoff.hitl.presentation.result import render_full_body
from airflow_handoff.hitl.presentation.status import (
    CountedAnswer,
    Ending,
    Status,
    describe_ending,
    list_replies,
)
from airflow_handoff.hitl.presentation.table_sums import TableSum, parse_sums
from airflow_handoff.hitl.question import OK, Question, Respondent
from airflow_handoff.hitl.request_uploads import list_result_uploads
from airflow_handoff.hitl.state import RequestState, ShownTable
from airflow_handoff.hitl.vote_rounds import list_current_votes
from airflow_handoff.hitl.votes import map_awaited_users

#: The longest body that a list displays, as visible text and as Markdown source.
MAX_BODY_CHARS = 240
MAX_SOURCE_CHARS = 2_000


class Circumstances(NamedTuple):
    """What is known about a request apart from its question and its state.

    :param asked_at: When it was first asked, which may have been in an earlier attempt.
    :param ending: Why it is not pending.
    :param final_table: The table of a request that has ended, with the last corrections.
    :param final_body: What to show instead of the body of its HITL row, if those have outdated it.
    :param turned_away: The users who tried to answer it, and have not answered since.
    :param earlier: What the attempts before a retry or a clear leave standing.
    :param deadline: The response deadline, or the timeout of the Dag run if that is earlier.
    :param has_earlier_values: Whether its page shows form values from earlier in the run.
    :param has_blocked_work: Whether its page warns that later tasks cannot run.
    :param final_corrections: Who has corrected which fields of a request that has ended.
    """

    asked_at: datetime | None = None
    ending: Ending | None = None
    final_table: ShownTable | None = None
    final_body: str | None = None
    turned_away: tuple[Respondent, ...] = ()
    earlier: EarlierAttempts = EarlierAttempts()
    deadline: datetime | None = None
    has_earlier_values: bool = False
    has_blocked_work: bool = False
    final_corrections: tuple[CorrectedFields, ...] = ()


@dataclass(frozen=True)
class Description:
    """The facts about a request. It has either an *ending* or a *checklist*.

    :param asked_at: When it was first asked. Votes and revisions do not change that.
    :param replies: The answers that count.
    :param table: Its table, unless a correction has outdated the row count and the sums.
    """

    question: Question
    state: RequestState | None
    circumstances: Circumstances
    asked_at: datetime | None
    ending: Ending | None
    checklist: Checklist | None
    replies: tuple[CountedAnswer, ...]
    turned_away: tuple[Respondent, ...]
    table: ShownTable | None

    @property
    def sums(self) -> tuple[TableSum, ...]:
        """The sums of the rows that an approval releases, if the task has stored them."""
        return parse_sums(self.table.sums) if self.table else ()

    def list_user_names(self) -> set[str]:
        """Return the names that its texts can mention, so that a channel can look them up together."""
        users = list(self.turned_away)
        if self.checklist is not None:
            users += _list_checklist_users(self.checklist)
        names = {user.name for user in users}
        names.update(name for reply in self.replies for name in (reply.name, reply.on_behalf_of) if name)
        names.update(correction.user_name for correction in self._corrections)
        return names | self.circumstances.earlier.list_user_names()

    def describe_status(self, format_name: NameFormatter = str) -> Status:
        """Return the short form of the checklist, or the outcome."""
        if self.checklist is None:
            is_form = self.question.options == (OK,)
            return describe_ending(self.ending or Ending("unrecorded"), format_name, is_form=is_form)
        if self.state is not None and self.state.callback is not None:
            return Status("pending", "Waiting for a callback", "Pending")
        return Status("pending", summarize_checklist(self.checklist, format_name), "Pending")

    def describe_waiting(self, format_name: NameFormatter) -> Status:
        """Like :meth:`describe_status`, but name only the groups that must still answer."""
        status = self.describe_status(format_name)
        if self.checklist is None or not self.checklist.has_groups:
            return status
        return status._replace(text=name_awaited_groups(self.checklist, format_name) or status.text)

    def list_checklist_items(self, format_name: NameFormatter = str) -> list[Item]:
        """Return the long form of the checklist, or nothing if the status says as much."""
        if self.checklist is None or self.checklist.is_single_answer:
            return []
        return list_checklist_items(self.checklist, format_name)

    def describe_corrections(self, format_name: NameFormatter = str) -> str:
        """Return who has corrected which fields in this round, or an empty string if nobody has."""
        return " ".join(
            f"{format_name(user_name)} corrected {join_with_and(labels)}."
            for user_name, labels in self._corrections
        )

    @property
    def _corrections(self) -> tuple[CorrectedFields, ...]:
        if self.ending or self.state is None:
            return self.circumstances.final_corrections
        votes = [vote for vote in list_current_votes(self.state) if vote.approved]
        changes = [(vote.respondent.name, vote.changed) for vote in votes if vote.respondent]
        return list_corrected_fields(self.question.form, changes)

    def describe_timeout(self) -> str:
        """Return what happens at the deadline, or an empty string if it has none or no state."""
        if self.state is None:
            return ""
        has_objection = bool(self.turned_away or self.circumstances.earlier.objections)
        decision = self.circumstances.earlier.decision
        before_clear = decision.find_timeout_obstacle(self.state) if decision else None
        return deadlines.describe_timeout(
            self.state, self.circumstances.deadline, has_objection=has_objection, before_clear=before_clear
        )

    def describe_earlier_decision(self, format_name: NameFormatter = str, zone: tzinfo = UTC) -> str:
        """Return why it is asked again after a clear or a retry, or an empty string."""
        earlier = self.circumstances.earlier
        about_decision = ""
        if earlier.decision:
            subject = self.question.subject
            about_decision = describe_earlier_decision(earlier.decision, subject, zone, format_name)
        return earlier.build_notice(about_decision, self.state)

    def summarize_earlier_decision(self, zone: tzinfo = UTC) -> str:
        """Like :meth:`describe_earlier_decision`, for messages and signed links."""
        earlier = self.circumstances.earlier
        about_decision = summarize_earlier_decision(earlier.decision, zone) if earlier.decision else ""
        return earlier.build_notice(about_decision, self.state)

    def describe_uncounted_answers(self, format_name: NameFormatter = str) -> str:
        """Return sentences about the answers that were not saved, or that a retry has not counted."""
        sentences = describe_uncounted_answers(self.circumstances.earlier.objections, format_name)
        return " ".join([*sentences, self.describe_turned_away(format_name)]).strip()

    def describe_turned_away(self, format_name: NameFormatter = str) -> str:
        """Return a sentence about the users who tried to answer, or an empty string if there are none."""
        if not self.turned_away:
            return ""
        names = join_with_and([format_name(user.name) for user in self.turned_away])
        if len(self.turned_away) == 1:
            return capitalize_you(f"{names} tried to answer, but that answer was not saved.")
        return capitalize_you(f"{names} tried to answer, but those answers were not saved.")

    def find_review_reason(self, reader: Respondent) -> str:
        """Return why a list cannot show all that *reader* must see before answering, if it cannot."""
        if self._content_review_reason:
            return self._content_review_reason
        if self.checklist and self.checklist.rejections:
            return "has a rejection"
        if reason := self.circumstances.earlier.find_review_reason():
            return reason
        if not all(map(reader.is_same_as, self.turned_away)):
            return "has a user who tried to answer"
        if self.circumstances.has_blocked_work:
            return "has later steps that cannot happen"
        if self.circumstances.has_earlier_values:
            return "depends on values that were entered earlier"
        return ""

    @functools.cached_property  # It may render the body.
    def _content_review_reason(self) -> str:
        state = self.state
        if state and state.files:
            return "has a table" if state.table else "has attachments"
        if self.question.form:
            return "has a form"
        if state and list_result_uploads(state.result):
            return "has an uploaded file"
        if state and state.result and state.result.value is None:
            return "has a result that is too large to show"
        body = render_full_body(state) if state else self.question.body
        return "has a long description" if body and _is_too_long_for_list(body) else ""


def _list_checklist_users(checklist: Checklist) -> list[Respondent]:
    users = []
    for line in checklist.lines:
        awaited = (*line.awaited, *line.substitutes)
        users += [user for entry in awaited for user in (entry.assignee, *entry.delegates)]
        users += [vote.stands_in_for for vote in line.approvals if vote.stands_in_for]
    return users


def _is_too_long_for_list(body: str) -> bool:
    if len(body) > MAX_SOURCE_CHARS:
        return True
    # The dashes that underline a table's headings do not count.
    words = (word for word in render_text(body).split() if word.strip("-"))
    return len(" ".join(words)) > MAX_BODY_CHARS


def describe_request(
    question: Question, state: RequestState | None, circumstances: Circumstances, now: datetime
) -> Description:
    """Describe a request at *now*.

    :param state: Its state with every saved vote counted. Finished tasks and other providers have none.
    """
    asked_at = circumstances.asked_at
    if (ending := circumstances.ending) is not None:
        return Description(
            question,
            state,
            circumstances,
            asked_at,
            ending,
            checklist=None,
            replies=ending.replies,
            turned_away=(),
            table=circumstances.final_table,
        )
    is_outdated = state is None or state.result is None or state.result.is_outdated
    return Description(
        question,
        state,
        circumstances,
        asked_at,
        ending=None,
        checklist=_build_pending_checklist(question.assigned_users, state, now),
        replies=list_replies(state.votes if state else ()),
        turned_away=circumstances.turned_away,
        table=state.table if state and not is_outdated else None,
    )


def _build_pending_checklist(
    assignees: Sequence[Respondent], state: RequestState | None, now: datetime
) -> Checklist:
    if state is None or state.policy is None:
        users = list_assignees_and_delegates(state, now) if state else assignees
        return build_checklist(Rules(first=tuple(users)), (), dict.fromkeys(users), level=0)
    rules = state.policy
    if state.kind != "approval":  # Its first answer decides.
        rules = Rules(first=rules.first, levels=rules.levels)
    level = compute_escalation_level(state, now)
    list_delegators = functools.partial(list_group_delegators, state, now=now)
    return build_checklist(
        rules,
        state.votes,
        map_awaited_users(state, now),
        level,
        list_delegators,
        offers_final_rejection=state.offers_final_rejection,
    )
