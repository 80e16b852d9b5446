"""The clocks of test runs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from airflow_handoff.exceptions import EnvironmentUnfit


class VirtualClock:
    """A process-wide clock that runs normally but can jump forward."""

    def __init__(self) -> None:
        self._traveller: Any = None
        #: How far it is ahead. It never goes back, because a later step may continue the same run.
        self._offset = timedelta(0)

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Activate the clock, and restore real time on exit."""
        try:
            import time_machine
        except ImportError:
            raise EnvironmentUnfit(
                "airflow_handoff.testing requires time-machine. Run `pip install time-machine`."
            ) from None
        with contextlib.ExitStack() as stack:
            self._traveller = stack.enter_context(time_machine.travel(self.now() + self._offset, tick=True))
            try:
                yield self
            finally:
                self._traveller = None

    @staticmethod
    def now() -> datetime:
        """Return the current time in UTC."""
        return datetime.now(UTC)

    def move_to(self, when: datetime) -> None:
        """Jump to just after *when*, unless it has passed."""
        if when >= self.now():
            self._offset += when - self.now() + timedelta(milliseconds=1)
            self._traveller.move_to(when + timedelta(milliseconds=1), tick=True)


class RealClock(VirtualClock):
    """A real-time clock, for runs that involve other processes."""

    @contextlib.contextmanager
    def running(self) -> Iterator[VirtualClock]:
        """Yield the clock without patching time."""
        yield self

    def move_to(self, when: datetime) -> None:
        """Wait until just after *when*."""
        time.sleep(max(0.0, (when - self.now()).total_seconds()) + 0.001)
