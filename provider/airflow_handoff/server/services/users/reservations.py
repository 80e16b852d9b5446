"""Reserve a request for the user who opens it, so that colleagues get other requests.

Nothing that saves an answer or lists requests reads a reservation. These functions block on the database.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Literal, NamedTuple

from airflow_handoff._store.reservations import (
    Reservation,
    Reservations,
    read_reservations,
    update_reservations,
)
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.approvers import list_group_delegators
from airflow_handoff.hitl.votes import count_open_slots
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import ListViewer

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

LIFETIME = timedelta(minutes=10)
#: A user's place in a quorum. Colleagues may have ``filled`` it, and a user who can only reject has ``none``.
Place = Literal["open", "filled", "none"]


class Candidate(NamedTuple):
    """A request that can be chosen for a user.

    :param awaits_user: Whether it needs the user's answer. Otherwise it is neither reserved nor passed over.
    """

    request: StoredRequest
    awaits_user: bool


class _Places(NamedTuple):
    """The places of a request that a user shares with the colleagues who have the same groups.

    :param request: The request, with its latest vote counted.
    :param size: How many of these users can review it at once without wasting a review.
    """

    request: StoredRequest
    pseudonym: str
    size: int


class Reviewer:
    """A logged-in user, who has at most one reservation."""

    def __init__(self, user: BaseUser) -> None:
        self._secret = secrets.read_api_secret().encode()
        self._pseudonym = self._hash_user(str(user.get_id()))
        self._viewer = ListViewer(user)

    def reserve_request(self, request: StoredRequest) -> bool:
        """Reserve a request that needs the user's answer. Return whether colleagues hold all its places."""
        places = self._find_places(request)
        previous = update_reservations(lambda reservations: self._add_reservation(reservations, places))
        colleagues = self._select_holders(previous, places).keys() - {self._pseudonym}
        return len(colleagues) >= places.size

    def find_free_request(self, candidates: Sequence[Candidate]) -> StoredRequest | None:
        """Return the first request that colleagues have not taken, without reserving it."""
        index = self._find_free_index(read_reservations(), self._list_places(candidates))
        return None if index is None else candidates[index].request

    def reserve_free_request(self, candidates: Sequence[Candidate]) -> StoredRequest | None:
        """Reserve and return the first request that colleagues have not taken, if there is one."""
        all_places = self._list_places(candidates)

        def move_reservation(reservations: Reservations) -> Reservations:
            index = self._find_free_index(reservations, all_places)
            if index is None:
                return reservations
            places = all_places[index]
            if places is None:
                return self._remove_reservation(reservations)
            return self._add_reservation(reservations, places)

        previous = update_reservations(move_reservation)
        index = self._find_free_index(previous, all_places)
        return None if index is None else candidates[index].request

    def end_reservation(self) -> None:
        """End the user's reservation, whichever request it is for."""
        update_reservations(self._remove_reservation)

    def release_request(self, request: StoredRequest) -> None:
        """End the user's reservation, unless it is for another request."""
        pseudonym = self._find_places(request).pseudonym

        def remove_if_held(reservations: Reservations) -> Reservations:
            own = reservations.get(self._pseudonym)
            if own is not None and own.request == pseudonym:
                return self._remove_reservation(reservations)
            return reservations

        update_reservations(remove_if_held)

    def classify_place(self, request: StoredRequest) -> Place:
        """Return whether the user's approval would bring a request that awaits them closer to its quorum."""
        request = request.copy_with_vote_counted()
        state = request.state
        if state is None or state.policy is None or not state.policy.groups:
            return "open"
        group_names = self._list_group_names(request)
        if count_open_slots(state.policy, state.votes, group_names) > 0:
            return "open"
        return "filled" if count_open_slots(state.policy, (), group_names) > 0 else "none"

    def _list_places(self, candidates: Sequence[Candidate]) -> list[_Places | None]:
        """Return the user's places in each candidate, or ``None`` if it does not await the user."""
        return [self._find_places(request) if awaits_user else None for request, awaits_user in candidates]

    def _find_places(self, request: StoredRequest) -> _Places:
        """Return the user's places. Each round and each question of a task has its own."""
        name = f"request {request.record.ti_id} {request.question_number}"
        request = request.copy_with_vote_counted()
        state = request.state
        if state is None or state.policy is None:
            return _Places(request, self._hash_text(name), size=1)
        group_names = self._list_group_names(request) if state.policy.groups else []
        if group_names:
            name += f" {json.dumps(group_names)}"
        # A user whose approval is not needed can still reject.
        size = max(count_open_slots(state.policy, state.votes, group_names), 1)
        return _Places(request, self._hash_text(name), size)

    def _list_group_names(self, request: StoredRequest) -> list[str]:
        """Return the request's groups that have the user or one of the user's current delegators."""
        access = self._viewer.check_access(request)
        state = access.request.state
        if state is None or state.policy is None:
            return []
        delegators = list_group_delegators(state, access.respondent, datetime.now(UTC))
        users = (access.respondent, *delegators)
        groups = state.policy.groups
        return [group.name for group in groups if any(user.is_one_of(group.people) for user in users)]

    def _add_reservation(self, reservations: Reservations, places: _Places) -> Reservations:
        if self._pseudonym in self._select_holders(reservations, places):
            return reservations
        reservation = Reservation(places.pseudonym, datetime.now(UTC) + LIFETIME)
        return {**reservations, self._pseudonym: reservation}

    def _remove_reservation(self, reservations: Reservations) -> Reservations:
        return {user: reservation for user, reservation in reservations.items() if user != self._pseudonym}

    def _find_free_index(
        self, reservations: Reservations, all_places: Sequence[_Places | None]
    ) -> int | None:
        for index, places in enumerate(all_places):
            if places is None or not self._is_taken(reservations, places):
                return index
        return None

    def _is_taken(self, reservations: Reservations, places: _Places) -> bool:
        """Return whether the user should leave a request to colleagues."""
        holders = self._select_holders(reservations, places)
        own = holders.pop(self._pseudonym, None)
        ends = [reservation.until for reservation in holders.values()]
        if own is not None:  # A colleague who came later does not take the request away.
            ends = [end for end in ends if end < own.until]
        return len(ends) >= places.size

    def _select_holders(self, reservations: Reservations, places: _Places) -> dict[str, Reservation]:
        """Return the reservations that count, without those of users who have since voted in any channel."""
        holders = {
            user: held
            for user, held in reservations.items()
            if held.request == places.pseudonym and not _is_cut_short(held, places.request.deadline)
        }
        state = places.request.state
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

    def _hash_text(self, text: str) -> str:
        return hmac.new(self._secret, f"reservation {text}".encode(), "sha256").hexdigest()[:16]


def _get_start(reservation: Reservation) -> datetime:
    return reservation.until - LIFETIME


def _is_cut_short(reservation: Reservation, deadline: datetime | None) -> bool:
    """Return whether half of the time that was left has passed. Its user may have walked away."""
    if deadline is None:
        return False
    start = _get_start(reservation)
    return datetime.now(UTC) >= start + (deadline - start) / 2
