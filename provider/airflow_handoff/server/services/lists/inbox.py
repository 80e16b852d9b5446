"""List the requests that a user can answer or read, using the same rules as the answer service."""

from __future__ import annotations

import dataclasses
import json
import time
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import islice, tee
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff._store import inbox
from airflow_handoff._store.cache import LruCache
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import ListViewer, Viewer
from airflow_handoff.server.services.users.identity import require_session, to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

View = Literal["mine", "votes", "all", "asked", "history"]
VIEWS: tuple[View, ...] = ("mine", "votes", "all", "asked", "history")
#: The views that have only requests which need the user's answer.
PERSONAL_VIEWS: tuple[View, ...] = ("mine", "votes")
READ_PERMISSION: Final = ("GET", "HITL_DETAIL")
ANSWER_PERMISSION: Final = ("PUT", "HITL_DETAIL")
#: Views that depend on votes stop counting here, because they must read each request's state.
MAX_COUNT = 100
#: The lifetime in seconds and the size of the cache for the navigation badge.
CACHE_SECONDS = 10.0
MAX_CACHED_USERS = 4_096


class Count(NamedTuple):
    """The length of a list. If it is capped, there are more than *total* requests."""

    total: int
    is_capped: bool

    def __str__(self) -> str:
        return f"{self.total}+" if self.is_capped else str(self.total)


class RequestPage(NamedTuple):
    """One page of a list."""

    requests: tuple[StoredRequest, ...]
    list_length: Count
    #: The key of the page's last request, as it was when the list was sorted.
    last_key: inbox.RequestKey | None


class ListedKeys:
    """The sorted keys of a list. Iterating blocks on the database, and checks each request at most once.

    :param candidates: The keys of all requests that may be in the list.
    :param matches: Yields the candidates that are in the list. Defaults to all of them.
    """

    def __init__(
        self, candidates: Sequence[inbox.RequestKey], matches: Iterator[inbox.RequestKey] | None = None
    ) -> None:
        self.candidates = candidates
        self._matches = matches

    def __iter__(self) -> Iterator[inbox.RequestKey]:
        if self._matches is None:
            return iter(self.candidates)
        self._matches, matches = tee(self._matches)
        return matches

    def count_requests(self, min_count: int = 0) -> Count:
        """Count the requests. If that loads them, stop at :data:`MAX_COUNT` or at a larger *min_count*."""
        if self._matches is None:
            return Count(len(self.candidates), is_capped=False)
        limit = max(MAX_COUNT, min_count)
        found_count = len(list(islice(self, limit + 1)))
        return Count(min(found_count, limit), is_capped=found_count > limit)


def list_requests(
    user: BaseUser, view: View, filters: inbox.RequestFilters, order: inbox.Order, limit: int, offset: int
) -> RequestPage:
    """Load one page of :func:`list_keys`. Blocks on the database."""
    listed = list_keys(user, view, filters, order)
    count = listed.count_requests(min_count=offset + limit)
    page = list(islice(listed, offset, offset + limit))
    records = inbox.load_records([key.ti_id for key in page])
    requests = tuple(StoredRequest.from_record_ignoring_errors(record) for record in records.values())
    last_key = page[-1] if page else None
    return RequestPage(requests, count, last_key)


def list_keys(user: BaseUser, view: View, filters: inbox.RequestFilters, order: inbox.Order) -> ListedKeys:
    """List the requests that *user* may read. Blocks on the database.

    :param view: ``mine`` (waiting for the user), ``votes`` (those that already have votes), ``all``
        (pending) or ``asked`` (from runs that the user triggered).
    """
    is_personal = view in PERSONAL_VIEWS
    if view == "asked":
        filters = dataclasses.replace(filters, started_by=apiserver.list_recorded_names(user))
    is_pending = view != "asked" or filters.is_pending
    voter_id = to_respondent(user).id if is_personal else ""
    keys = inbox.read_keys(filters, order, active=is_pending, with_votes=view == "votes", voter_id=voter_id)
    listed_dags = {key.dag_id for key in keys}
    permissions = (READ_PERMISSION, ANSWER_PERMISSION) if is_personal else (READ_PERMISSION,)
    dag_ids = filter_permitted_dags(user, listed_dags, *permissions)
    if dag_ids != listed_dags:
        require_session(user)
    keys = [key for key in keys if key.dag_id in dag_ids]
    if is_personal:
        viewer = ListViewer(user)
        viewer.assume_permission(dag_ids)
        if filters.awaited_names:
            keys = list(_iter_awaiting_keys(filters.awaited_names, keys))
        return ListedKeys(keys, _iter_answerable_keys(viewer, keys, with_votes=view == "votes"))
    if filters.awaited_names:
        return ListedKeys(keys, _iter_awaiting_keys(filters.awaited_names, keys))
    return ListedKeys(_drop_closed_requests(keys) if is_pending else keys)


def _drop_closed_requests(keys: Sequence[inbox.RequestKey]) -> list[inbox.RequestKey]:
    """Keep the pending requests. This loads only those whose task has been resumed."""
    resumed_keys = (key for key in keys if not key.is_open)
    pending_ids = {key.ti_id for key, _ in _iter_pending_requests(resumed_keys)}
    return [key for key in keys if key.is_open or key.ti_id in pending_ids]


def _iter_answerable_keys(
    viewer: Viewer, keys: Sequence[inbox.RequestKey], with_votes: bool
) -> Iterator[inbox.RequestKey]:
    """Yield the requests that the user may answer and has not voted on."""

    def may_concern_user(assignees_json: str) -> bool:
        # The row lacks a delegation that was made while the task was running, or directly in the Variable.
        assignees = _parse_assignees(assignees_json)
        names = {name.lower() for assignee in assignees for name in assignee.known_by}
        delegates = [
            Respondent.from_value(delegation.receiver)
            for delegation in viewer.delegations
            if names & set(map(str.lower, delegation.delegator_names))
        ]
        _, is_admitted = viewer.check_assignment((*assignees, *delegates))
        return is_admitted

    # Only these requests are loaded.
    candidates = set(filter(may_concern_user, {key.assignees for key in keys}))
    candidate_keys = (key for key in keys if key.assignees in candidates)
    for key, request in _iter_pending_requests(candidate_keys):
        if with_votes and not (request.state and request.state.votes):
            continue
        if viewer.check_access(request).is_awaited:
            yield key


def _iter_awaiting_keys(
    names: frozenset[str], keys: Sequence[inbox.RequestKey]
) -> Iterator[inbox.RequestKey]:
    """Yield the requests that need the answer of an assignee or a delegate with one of these names."""

    def includes_user(users: Iterable[Respondent]) -> bool:
        return any(name.lower() in names for user in users for name in (user.id, user.name))

    now = datetime.now(UTC)
    assignee_lists = {key.assignees for key in keys}
    candidates = {text for text in assignee_lists if includes_user(_parse_assignees(text))}
    candidate_keys = (key for key in keys if key.assignees in candidates)
    for key, request in _iter_pending_requests(candidate_keys):
        if includes_user(request.list_awaited_users(now)):
            yield key


def _parse_assignees(assignees_json: str) -> list[Respondent]:
    return [Respondent.from_value(assignee) for assignee in json.loads(assignees_json) or ()]


def _iter_pending_requests(
    keys: Iterator[inbox.RequestKey],
) -> Iterator[tuple[inbox.RequestKey, StoredRequest]]:
    """Load requests with their latest vote counted, in batches so that the caller can stop early."""
    while batch := {key.ti_id: key for key in islice(keys, MAX_COUNT + 1)}:
        for ti_id, record in inbox.load_records(list(batch)).items():
            request = StoredRequest.from_record_ignoring_errors(record)
            if request.is_pending:
                yield batch[ti_id], request.copy_with_vote_counted()


#: The cached timestamp and count for each user ID.
_count_cache: LruCache[str, tuple[float, Count]] = LruCache(MAX_CACHED_USERS)


def count_answerable_requests(user: BaseUser, *, is_fresh: bool = False) -> Count:
    """Return the number of requests that wait for *user*, cached for some seconds unless *is_fresh*."""
    user_id = str(user.get_id())
    now = time.monotonic()
    cache_entry = _count_cache.get(user_id)
    if cache_entry is not None and not is_fresh:
        counted_at, count = cache_entry
        if now - counted_at <= CACHE_SECONDS:
            return count
    count = _count_sample_first(user)
    _count_cache.put(user_id, (now, count))
    return count


def _count_sample_first(user: BaseUser) -> Count:
    """Count the user's requests. If a part of a large backlog exceeds the cap, the rest is not read."""
    sample_size = 4 * MAX_COUNT
    ti_ids = inbox.sample_suspended_ids(sample_size, to_respondent(user).id)
    if len(ti_ids) == sample_size:
        count = list_keys(user, "mine", inbox.RequestFilters(ti_ids=ti_ids), "oldest").count_requests()
        if count.is_capped:
            return count
    return list_keys(user, "mine", inbox.RequestFilters(), "oldest").count_requests()
