"""List the requests that a user can answer or read, using the same rules as the answer service."""

from __future__ import annotations

import dataclasses
import json
import time
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final, Literal, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._store import inbox
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import require_session

View = Literal["mine", "votes", "all", "asked", "history"]
VIEWS: tuple[View, ...] = ("mine", "votes", "all", "asked", "history")
READ: Final = ("GET", "HITL_DETAIL")
ANSWER: Final = ("PUT", "HITL_DETAIL")
#: Views that depend on votes stop counting here, because they must read each request's state.
MAX_COUNT = 500
#: The lifetime in seconds and the size of the cache for the navigation badge.
REMEMBERED = 10.0
READERS = 4_096


class Listed(NamedTuple):
    """One page of a list. If *capped*, there are more than *total* requests."""

    requests: tuple[OpenRequest, ...]
    total: int
    capped: bool = False
    #: The key of the page's last request, as it was when the list was sorted.
    last: inbox.Key | None = None


def listed(
    user: Any, view: View, filters: inbox.Filters, order: inbox.Order, limit: int, offset: int
) -> Listed:
    """List the requests that *user* may read. Blocks on the database.

    :param view: ``mine`` (waiting for the user), ``votes`` (those that already have votes), ``all``
        (pending) or ``asked`` (from runs that the user triggered).
    """
    personal = view in ("mine", "votes")
    if view == "asked":
        filters = dataclasses.replace(filters, started_by=apiserver.names(user))
    keys = inbox.keys(filters, order, active=view != "asked", with_votes=view == "votes")
    pending_in = {key.dag_id for key in keys}
    dag_ids = permitted_dags(user, pending_in, *((READ, ANSWER) if personal else (READ,)))
    if dag_ids != pending_in:
        require_session(user)
    keys = [key for key in keys if key.dag_id in dag_ids]
    processing = {} if view == "asked" else _still_pending(keys)
    keys = [key for key in keys if key.is_open or key.ti_id in processing or view == "asked"]
    cap = max(MAX_COUNT, offset + limit) if personal else len(keys)
    if personal:
        viewer = Viewer(user)
        viewer.assume_permission(dag_ids)
        keys = list(islice(_waiting_for(viewer, keys, processing, view == "votes"), cap + 1))
    page = keys[offset : offset + limit]
    requests = tuple(map(OpenRequest.leniently, inbox.load([key.ti_id for key in page]).values()))
    return Listed(requests, min(len(keys), cap), len(keys) > cap, page[-1] if page else None)


def is_pending(request: OpenRequest) -> bool:
    """Return whether a request is open, or will be once its task has processed a vote or a timer."""
    if (status := request.status) is RequestStatus.BUSY:
        return request.state is not None
    return status is RequestStatus.OPEN or request.vote_being_counted is not None


def _still_pending(keys: Sequence[inbox.Key]) -> dict[str, OpenRequest]:
    """Return the pending requests whose task has been resumed. In a paused Dag, they stay in that state."""
    records = inbox.load([key.ti_id for key in keys if not key.is_open])
    requests = {ti_id: OpenRequest.leniently(record) for ti_id, record in records.items()}
    return {ti_id: request.once_counted() for ti_id, request in requests.items() if is_pending(request)}


def _waiting_for(
    viewer: Viewer, keys: Sequence[inbox.Key], processing: dict[str, OpenRequest], with_votes: bool
) -> Iterator[inbox.Key]:
    """Yield the requests that the user may answer and has not voted on."""

    def may_concern_user(text: str) -> bool:
        # The row lacks a delegation that was made while the task was running, or directly in the Variable.
        assignees = [Respondent.of(one) for one in json.loads(text) or ()]
        names = {name.lower() for one in assignees for name in one.known_by}
        delegates = [
            Respondent.of(one.receiver)
            for one in viewer.delegations
            if names & set(map(str.lower, one.delegator_names))
        ]
        return viewer.admission((*assignees, *delegates))[1]

    # Only these requests are loaded.
    candidates = set(filter(may_concern_user, {key.assignees for key in keys}))
    assigned = (key for key in keys if key.assignees in candidates)
    while batch := list(islice(assigned, MAX_COUNT + 1)):
        records = inbox.load([key.ti_id for key in batch])
        for key in (key for key in batch if key.ti_id in records):
            request = processing.get(key.ti_id) or OpenRequest.leniently(records[key.ti_id])
            if with_votes and not (request.state and request.state.votes):
                continue
            if (access := viewer.access(request)).denial is None and not access.has_voted:
                yield key


#: The cached timestamp and count for each user ID.
_counted: OrderedDict[str, tuple[float, int]] = OrderedDict()


def number_for(user: Any, *, is_fresh: bool = False) -> int:
    """Return the number of requests that wait for *user*, cached for some seconds unless *is_fresh*."""
    name = str(user.get_id())
    now = time.monotonic()
    then, number = _counted.get(name, (now - 2 * REMEMBERED, 0))
    if is_fresh or now - then > REMEMBERED:
        number = listed(user, "mine", inbox.Filters(), "oldest", 0, 0).total
        _counted[name] = (now, number)
        _counted.move_to_end(name)
        while len(_counted) > READERS:
            _counted.popitem(last=False)
    return number
