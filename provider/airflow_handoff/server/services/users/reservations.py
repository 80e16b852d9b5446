"""Reserve a request for the user who opens it, so that colleagues get other requests.

Nothing that saves an answer or lists requests reads a reservation. These functions block on the database.
"""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._store.reservations import (
    Reservation,
    Reservations,
    read_reservations,
    update_reservations,
)
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.votes import count_filled_slots
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

LIFETIME = timedelta(minutes=10)


class Candidate(NamedTuple):
    """A request that can be chosen for a user.

    :param awaits_user: Whether it needs the user's answer. Otherwise it is neither reserved nor passed over.
    """

    request: StoredRequest
    awaits_user: bool


class Reviewer:
    """A logged-in user, who has at most one reservation."""

    def __init__(self, user: BaseUser) -> None:
        self._secret = secrets.read_api_secret().encode()
        self._pseudonym = self._hash_user(str(user.get_id()))

    def reserve_request(self, request: StoredRequest) -> bool:
        """Reserve a request that needs the user's answer. Return whether colleagues hold all its places."""
        previous = update_reservations(lambda reservations: self._add_reservation(reservations, request))
        colleagues = self._select_holders(previous, request).keys() - {self._pseudonym}
        return len(colleagues) >= _count_places(request)

    def find_free_request(self, candidates: Sequence[Candidate]) -> StoredRequest | None:
        """Return the first request that colleagues have not taken, without reserving it."""
        candidate = self._choose_candidate(read_reservations(), candidates)
        return candidate.request if candidate else None

    def reserve_free_request(self, candidates: Sequence[Candidate]) -> StoredRequest | None:
        """Reserve and return the first request that colleagues have not taken.

        If there is none, the user's reservation ends.
        """

        def move_reservation(reservations: Reservations) -> Reservations:
            choice = self._choose_candidate(reservations, candidates)
            if choice is None or not choice.awaits_user:
                return self._remove_reservation(reservations)
            return self._add_reservation(reservations, choice.request)

        previous = update_reservations(move_reservation)
        candidate = self._choose_candidate(previous, candidates)
        return candidate.request if candidate else None

    def end_reservation(self) -> None:
        """End the user's reservation, whichever request it is for."""
        update_reservations(self._remove_reservation)

    def release_request(self, request: StoredRequest) -> None:
        """End the user's reservation, unless it is for another request."""

        def remove_if_held(reservations: Reservations) -> Reservations:
            if self._pseudonym in self._select_holders(reservations, request):
                return self._remove_reservation(reservations)
            return reservations

        update_reservations(remove_if_held)

    def _add_reservation(self, reservations: Reservations, request: StoredRequest) -> Reservations:
        if self._pseudonym in self._select_holders(reservations, request):
            return reservations
        reservation = Reservation(self._hash_request(request), datetime.now(timezone.utc) + LIFETIME)
        return {**reservations, self._pseudonym: reservation}

    def _remove_reservation(self, reservations: Reservations) -> Reservations:
        return {user: reservation for user, reservation in reservations.items() if user != self._pseudonym}

    def _choose_candidate(
        self, reservations: Reservations, candidates: Sequence[Candidate]
    ) -> Candidate | None:
        for candidate in candidates:
            if not candidate.awaits_user or not self._is_taken(reservations, candidate.request):
                return candidate
        return None

    def _is_taken(self, reservations: Reservations, request: StoredRequest) -> bool:
        """Return whether the user should leave a request to colleagues."""
        holders = self._select_holders(reservations, request)
        own = holders.pop(self._pseudonym, None)
        if not holders:
            return False
        if request.state and request.state.policy and request.state.policy.groups:
            return False  # The colleagues may be unable to fill this user's place.
        ends = [reservation.until for reservation in holders.values()]
        if own is not None:  # A colleague who came later does not take the request away.
            ends = [end for end in ends if end < own.until]
        return len(ends) >= _count_places(request)

    def _select_holders(self, reservations: Reservations, request: StoredRequest) -> dict[str, Reservation]:
        """Return the reservations that count, without those of users who have since voted in any channel."""
        pseudonym = self._hash_request(request)
        holders = {
            user: held
            for user, held in reservations.items()
            if held.request == pseudonym and not _is_cut_short(held, request.deadline)
        }
        state = request.copy_with_vote_counted().state
        if state is None:
            return holders
        for vote in (*state.earlier, *state.votes):
            if vote.respondent is None or vote.responded_at is None:
                continue
            voter = self._hash_user(vote.respondent.id)
            if voter in holders and _get_start(holders[voter]) <= vote.responded_at:
                del holders[voter]
        return holders

    def _hash_user(self, user_id: str) -> str:
        return self._hash_text(f"user {user_id}")

    def _hash_request(self, request: StoredRequest) -> str:
        """Return the pseudonym of a request. Each round and each question of a task has its own."""
        return self._hash_text(f"request {request.record.ti_id} {request.question_number}")

    def _hash_text(self, text: str) -> str:
        return hmac.new(self._secret, f"reservation {text}".encode(), "sha256").hexdigest()[:16]


def _get_start(reservation: Reservation) -> datetime:
    return reservation.until - LIFETIME


def _is_cut_short(reservation: Reservation, deadline: datetime | None) -> bool:
    """Return whether half of the time that was left has passed. Its user may have walked away."""
    if deadline is None:
        return False
    start = _get_start(reservation)
    return datetime.now(timezone.utc) >= start + (deadline - start) / 2


def _count_places(request: StoredRequest) -> int:
    """Return how many users can review a request at once without wasting a review."""
    state = request.copy_with_vote_counted().state
    if state is None or state.policy is None:
        return 1
    missing_approvals = needed_approvals(state.policy) - count_filled_slots(state.policy, state.votes)
    return max(missing_approvals, 1)
