"""List the requests that a user can answer or read, using the same rules as the answer service."""

from __future__ import annotations

import dataclasses
import time
from collections import OrderedDict
from typing import Any, Literal, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import inbox
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.identity import respondent
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.respondents import may_answer

View = Literal["mine", "votes", "all", "asked", "history"]
VIEWS: tuple[View, ...] = ("mine", "votes", "all", "asked", "history")
#: The maximum number of requests checked for the user's votes. Later ones stay listed after a vote.
MAX_VOTED = 2_000
#: The lifetime in seconds and the size of the cache for the navigation badge.
REMEMBERED, READERS = 10.0, 4_096


class Listed(NamedTuple):
    """One page of a list."""

    requests: tuple[OpenRequest, ...]
    total: int


def listed(
    user: Any, view: View, filters: inbox.Filters, order: inbox.Order, limit: int, offset: int
) -> Listed:
    """List the requests that *user* may read. Blocks on the database.

    :param view: ``mine`` (waiting for the user), ``votes`` (those that already have votes), ``all``
        (pending), ``asked`` (from runs that the user triggered) or ``history`` (answered).
    :param filters: Additional filters. The Dags and assignees are set by this function.
    """
    found = _seen_by(user, view, filters)
    total = inbox.count(found)
    records = inbox.page(found, order, limit, offset) if total > offset else []
    return Listed(tuple(OpenRequest.leniently(record) for record in records), total)


def _seen_by(user: Any, view: View, filters: inbox.Filters) -> inbox.Filters:
    """Narrow *filters* to the requests that *user* sees in a view."""
    answers, answered = view in ("mine", "votes"), None if view == "asked" else view == "history"
    known = sorted(inbox.waiting_dag_ids(answered=answered) & apiserver.readable_dag_ids(user))
    method: apiserver.Method = "PUT" if answers else "GET"
    dag_ids = [dag_id for dag_id in known if apiserver.may_access(user, method, "HITL_DETAIL", dag_id)]
    found = dataclasses.replace(filters, dag_ids=dag_ids, answered=answered)
    if view == "asked":
        return dataclasses.replace(found, started_by=apiserver.names(user))
    if not answers:
        return found
    lists = inbox.assignee_lists(found)
    mine = [text for text, people in lists.items() if may_answer(user, map(Respondent.of, people))]
    if len(mine) < len(lists):
        found = dataclasses.replace(found, assignees=mine)
    person = respondent(user)
    voted, open_votes = list[str](), list[str]()
    for record in inbox.with_state(found, MAX_VOTED, '"votes": [', '"votes": []'):
        state = OpenRequest.leniently(record).state
        (voted if state is not None and state.vote_of(person) else open_votes).append(record.ti_id)
    if view == "votes":
        return dataclasses.replace(found, only=open_votes)
    return dataclasses.replace(found, without=voted)


#: The cached timestamp and count for each user ID.
_counted: OrderedDict[str, tuple[float, int]] = OrderedDict()


def number_for(user: Any) -> int:
    """Return the number of requests that wait for *user*, cached for some seconds."""
    name, now = str(user.get_id()), time.monotonic()
    then, number = _counted.get(name, (now - 2 * REMEMBERED, 0))
    if now - then > REMEMBERED:
        number = inbox.count(_seen_by(user, "mine", inbox.Filters(dag_ids=())))
        _counted[name] = (now, number)
        _counted.move_to_end(name)
        while len(_counted) > READERS:
            _counted.popitem(last=False)
    return number
