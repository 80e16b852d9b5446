"""Choose a user's next request from a list. These functions block on the database."""

from __future__ import annotations

import base64
import hashlib
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, tee
from typing import TYPE_CHECKING

from airflow_handoff._store.inbox import RequestKey, load_records
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import ListViewer
from airflow_handoff.server.services.users.reservations import Candidate, Place, Reviewer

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


class RequestQueue:
    """The requests that a user gets one after the other. Those in which their place is open come first.

    :param own_keys: The requests that await the user.
    :param other_keys: The rest of a list that also has the requests of other users.
    :param includes_filled: Whether to also offer the requests in which colleagues have filled that place.
    """

    def __init__(
        self,
        user: BaseUser,
        own_keys: Iterable[RequestKey],
        other_keys: Iterable[RequestKey] = (),
        *,
        includes_filled: bool = False,
    ) -> None:
        self._reviewer = Reviewer(user)
        self._viewer = ListViewer(user)
        self._own_keys = own_keys
        self._other_keys = other_keys
        self._includes_filled = includes_filled
        #: Once no request was found, how many were left out or were not free.
        self.filled_count = 0
        self.taken_count = 0

    def find_first_free(self) -> StoredRequest | None:
        """Return the first request that colleagues have not taken, without reserving it."""
        return self._choose_request(self._reviewer.find_free_request)

    def reserve_first_free(self) -> StoredRequest | None:
        """Reserve and return the first request that colleagues have not taken, or end the reservation."""
        chosen = self._choose_request(self._reviewer.reserve_free_request)
        if chosen is None:
            self._reviewer.end_reservation()
        return chosen

    def _choose_request(
        self, choose: Callable[[Sequence[Candidate]], StoredRequest | None]
    ) -> StoredRequest | None:
        for candidates in filter(None, self._iter_candidates()):
            if chosen := choose(candidates):
                return chosen
            self.taken_count += len(candidates)
        return None

    def _iter_candidates(self) -> Iterator[list[Candidate]]:
        """Yield batches, and load only as many as are read."""
        own_keys, repeated_keys = tee(self._own_keys)
        by_place = defaultdict[Place, list[Candidate]](list)
        for requests in _load_batches(own_keys):
            for request in requests:
                by_place[self._reviewer.classify_place(request)].append(Candidate(request, awaits_user=True))
            yield by_place.pop("open", [])
        yield by_place["none"]
        own_ids = {key.ti_id for key in repeated_keys}
        for requests in _load_batches(key for key in self._other_keys if key.ti_id not in own_ids):
            yield [self._build_candidate(request) for request in requests]
        if self._includes_filled:
            yield by_place["filled"]
        else:
            self.filled_count = len(by_place["filled"])

    def _build_candidate(self, request: StoredRequest) -> Candidate:
        return Candidate(request, self._viewer.check_access(request.copy_with_vote_counted()).is_awaited)


def _load_batches(keys: Iterable[RequestKey]) -> Iterator[list[StoredRequest]]:
    """Load requests in batches, without those that have closed since they were listed."""
    ti_ids = (key.ti_id for key in keys)
    while batch := list(islice(ti_ids, _BATCH_SIZE)):
        records = load_records(batch)
        requests = map(StoredRequest.from_record_ignoring_errors, records.values())
        yield [request for request in requests if request.is_pending]
