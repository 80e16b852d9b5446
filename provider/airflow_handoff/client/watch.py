"""Detect new requests between polls."""

from __future__ import annotations

from collections.abc import Iterable

from airflow_handoff.client.request import Request


class RequestTracker:
    """Tracks pending requests so that each is reported once.

    A request that reopens, for example after an invalid answer, is reported again.
    """

    def __init__(self) -> None:
        self._pending_keys: frozenset[tuple[object, ...]] = frozenset()

    def detect_new(self, requests: Iterable[Request]) -> list[Request]:
        """Return the requests that were not pending at the previous poll, preserving their order."""
        requests_by_key = {(*request.identity, request.ref): request for request in requests}
        new_requests = [request for key, request in requests_by_key.items() if key not in self._pending_keys]
        self._pending_keys = frozenset(requests_by_key)
        return new_requests
