"""Choose a user's next request from a list. These functions block on the database."""

from __future__ import annotations

import base64
import hashlib
import uuid
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from airflow_handoff._store.inbox import RequestKey, load_records
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import ListViewer
from airflow_handoff.server.services.users.reservations import Candidate, Reviewer

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: The length of a result of :func:`abbreviate_id`.
SHORT_ID_CHARS = 6
#: Only a team of more users than this needs a second batch.
_BATCH_SIZE = 20


def abbreviate_id(ti_id: str) -> str:
    """Return a short form of an attempt ID, so that a URL can hold many."""
    digest = hashlib.sha256(uuid.UUID(ti_id).bytes).digest()
    return base64.urlsafe_b64encode(digest).decode()[:SHORT_ID_CHARS]


def find_first_free(user: BaseUser, keys: Iterable[RequestKey]) -> StoredRequest | None:
    """Return the first request that colleagues have not taken. All of *keys* must await the user."""
    reviewer = Reviewer(user)
    for requests in _load_batches(keys):
        candidates = [Candidate(request, awaits_user=True) for request in requests]
        if chosen := reviewer.find_free_request(candidates):
            return chosen
    return None


def reserve_first_free(
    user: BaseUser, keys: Iterable[RequestKey], *, is_personal: bool
) -> StoredRequest | None:
    """Reserve and return the first request that colleagues have not taken, or end the user's reservation.

    :param is_personal: Whether all of *keys* are known to await the user.
    """
    reviewer = Reviewer(user)
    viewer = ListViewer(user)

    def build_candidate(request: StoredRequest) -> Candidate:
        if is_personal:
            return Candidate(request, awaits_user=True)
        return Candidate(request, viewer.check_access(request.copy_with_vote_counted()).is_awaited)

    for requests in _load_batches(keys):
        candidates = [build_candidate(request) for request in requests]
        if chosen := reviewer.reserve_free_request(candidates):
            return chosen
    reviewer.end_reservation()
    return None


def _load_batches(keys: Iterable[RequestKey]) -> Iterator[list[StoredRequest]]:
    """Load requests in batches, without those that have closed since they were listed."""
    ti_ids = (key.ti_id for key in keys)
    while batch := list(islice(ti_ids, _BATCH_SIZE)):
        records = load_records(batch)
        requests = map(StoredRequest.from_record_ignoring_errors, records.values())
        yield [request for request in requests if request.is_pending]
