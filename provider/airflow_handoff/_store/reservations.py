"""The Variable that says which request each user has reserved.

Reservations are only advice, so a page never waits long for them, and continues without them after an error.
"""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Annotated

import msgspec

from airflow_handoff._schema import keys
from airflow_handoff._schema.formats import RESERVATIONS
from airflow_handoff._store import variables

log = logging.getLogger(__name__)

MAX_WAIT_SECONDS = 1.0


class Reservation(msgspec.Struct, frozen=True):
    """A user's reservation.

    :param request: The pseudonym of the request.
    """

    request: str
    until: Annotated[datetime, msgspec.Meta(tz=True)]


#: The unexpired reservation of each user, by the user's pseudonym.
Reservations = Mapping[str, Reservation]
Change = Callable[[Reservations], Reservations]


class _Record(msgspec.Struct):
    version: int
    users: dict[str, Reservation]


class _Updater:
    """Runs one update at a time in its own thread, because the databases have no common way to limit a wait.

    A locked Variable therefore blocks only one connection of each process.
    """

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="handoff-reservations")
        self._running_deadline: float | None = None

    def run_update(self, change: Change) -> Reservations:
        running_deadline = self._running_deadline
        if running_deadline is not None and running_deadline < time.monotonic():
            raise TimeoutError("An earlier update is still waiting for the database.")
        future = self._executor.submit(self._update_until, change, time.monotonic() + MAX_WAIT_SECONDS)
        return future.result(MAX_WAIT_SECONDS)

    def _update_until(self, change: Change, deadline: float) -> Reservations:
        self._running_deadline = deadline
        try:
            while time.monotonic() < deadline:
                previous = _try_update(change)
                if previous is not None:
                    return previous
            raise TimeoutError("Other users kept changing the Variable.")
        finally:
            self._running_deadline = None


_updater = _Updater()


def update_reservations(change: Change) -> Reservations:
    """Apply *change* atomically, and return the reservations to which it was applied, or none after an error.

    :param change: Maps the reservations to the new ones, and may be called repeatedly. If they are equal,
        nothing is written.
    """
    try:
        return _updater.run_update(change)
    except Exception as error:
        cause = getattr(error, "orig", error)
        log.warning("Continuing without the Variable %s: %r", keys.Variable.RESERVATIONS, cause)
        return {}


def read_reservations() -> Reservations:
    """Return the reservations, or none after an error."""
    return update_reservations(lambda reservations: reservations)


def _try_update(change: Change) -> Reservations | None:
    """Return the previous reservations, or ``None`` if another process has changed them first."""
    with variables.open_snapshot(keys.Variable.RESERVATIONS) as snapshot:
        previous = _parse_reservations(snapshot.value)
        changed = change(previous)
        if changed == previous:
            return previous
        text = msgspec.json.encode(_Record(RESERVATIONS.version, dict(changed))).decode()
        is_written = snapshot.replace_if_unchanged(text)
    return previous if is_written else None


def _parse_reservations(text: str | None) -> Reservations:
    """Return the unexpired reservations. A damaged value has none, so the next reservation replaces it."""
    if text is None:
        return {}
    try:
        content = json.loads(text)
        RESERVATIONS.check_version(content)
        record = msgspec.convert(content, _Record)
    except (ValueError, msgspec.ValidationError):
        log.warning("The Variable %s is damaged, and will be replaced.", keys.Variable.RESERVATIONS)
        return {}
    now = datetime.now(UTC)
    return {user: reservation for user, reservation in record.users.items() if reservation.until > now}
