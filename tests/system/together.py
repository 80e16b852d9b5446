"""Run system tests concurrently, because they mostly wait for their own Dag runs.

A test is eligible if its only per-test fixture is ``run`` or ``runs`` and it is not marked ``alone``. The
first one starts them all on a thread pool, and pytest then collects each outcome. The other tests run
afterwards, one at a time.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from queue import Empty, SimpleQueue
from typing import Any

import pytest

#: Fixtures that a campaign gives each test for itself.
_GIVEN = frozenset({"run", "runs"})
#: What all tests of a campaign share, and what pytest and its plugins bring to every test.
_SHARED = frozenset({"campaign", "stack", "collector", "tmp_path_factory", "request", "event_loop_policy"})


def takes_part(item: pytest.Item) -> bool:
    """Return whether a test can run concurrently."""
    parameters = item.callspec.params if hasattr(item, "callspec") else ()
    names = {name for name in getattr(item, "fixturenames", ()) if name not in parameters}
    return bool(names & _GIVEN) and names <= _GIVEN | _SHARED and item.get_closest_marker("alone") is None


class Together:
    """Tests that run on threads of their own.

    :param items: those that :func:`takes_part` names, in the order in which they begin.
    :param call: runs the body of one test.
    :param at_once: how many at a time.
    """

    def __init__(
        self, items: Iterable[pytest.Item], call: Callable[[pytest.Item], Any], at_once: int
    ) -> None:
        self._outcomes: dict[str, Future[Any]] = {}
        self._waiting: SimpleQueue[pytest.Item] = SimpleQueue()
        self._call = call
        for item in items:
            self._outcomes[item.nodeid] = Future()
            self._waiting.put(item)
        for _ in range(at_once):
            # Daemons: an interrupted session does not wait for them.
            threading.Thread(target=self._work, daemon=True).start()

    def _work(self) -> None:
        while True:
            try:
                item = self._waiting.get_nowait()
            except Empty:
                return
            outcome = self._outcomes[item.nodeid]
            try:
                outcome.set_result(self._call(item))
            except BaseException as error:  # pytest outcomes, such as skips, are not Exceptions.
                outcome.set_exception(error)

    def result_of(self, item: pytest.Item) -> Any:
        """Wait for a test and return or raise what it did."""
        return self._outcomes[item.nodeid].result()
