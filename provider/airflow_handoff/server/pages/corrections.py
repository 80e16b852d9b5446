"""The corrections that approvers have made to a pending request."""

from __future__ import annotations

from collections import defaultdict
from typing import Any, NamedTuple

from airflow_handoff.hitl import authors
from airflow_handoff.hitl.correction import Change, Correction
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.review import Review
from airflow_handoff.hitl.text import visible
from airflow_handoff.server.pages.entered import Entered
from airflow_handoff.server.pages.table import bulk
from airflow_handoff.server.services import masking


class Made(NamedTuple):
    """One correction, or the same correction of several rows.

    :param heading: What was done to the rows, if there are several.
    """

    by: str
    changes: list[Change]
    heading: str = ""


def of(entered: Entered, user: Respondent) -> dict[str, Any]:
    """Return them for the page. An approver who is asked again must see those of the others first."""
    state = entered.request.state
    formats = entered.form.formats
    review = entered.review
    if state is None:
        return {"corrections": [], "marked": set()}
    found = [
        Made(one.by or "", [one.shown(formats)])
        for one in authors.in_form(state, masking.for_result(state.result))
    ]
    marked = {entered.form.row_id(one.changes[0].path) for one in found}
    if review:
        rows = [*authors.reverted_in_table(state, review), *authors.in_table(state, review)]
        found += _grouped(review, rows, formats)
    voters = (vote.respondent for vote in state.earlier if vote.respondent)
    own = {voter.name for voter in voters if voter.is_same_as(user)}
    found.sort(key=lambda one: one.by in own)
    return {"corrections": found, "marked": marked, "is_asked_again": bool(own and not state.vote_of(user))}


def _grouped(review: Review, corrections: list[Correction], formats: Formats) -> list[Made]:
    groups = defaultdict[tuple[str, str | None, str], list[tuple[Correction, Change]]](list)
    for one in corrections:
        change = one.shown(formats)
        groups[one.by or "", one.column, change.after].append((one, change))
    found = []
    for (by, column, after), members in groups.items():
        first = members[0][0]
        rows = bulk.count(len(members))
        if column is not None:
            heading = f"set {review.labels[column]} to {after} in {rows}"
        elif first.action == "excluded":
            heading = f"excluded {rows}: {visible(first.reason or '')}"
        else:
            heading = f"included {rows} again"
        found.append(Made(by, [change for _, change in members], heading if len(members) > 1 else ""))
    return found
