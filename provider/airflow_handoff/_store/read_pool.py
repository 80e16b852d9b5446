"""Keep a store that does not answer from holding the threads with which Airflow serves heartbeats."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Hashable
from concurrent.futures import Future, wait
from typing import Any, NamedTuple, TypeVar

from airflow_handoff._store.objects import StoreTooSlow

T = TypeVar("T")

#: How long a caller waits, including the wait for its turn.
DEADLINE_SECONDS = 10.0
MAX_READS = 10
#: If no read has begun or ended for this long, the store is silent and not just busy.
MAX_SILENCE_SECONDS = 2.0
#: An older read may hang, or its result may be outdated.
_MAX_LATE_SECONDS = 30.0


class _Read(NamedTuple):
    result: Future[Any]
    started_at: float


class ReadPool:
    """Runs each read in a thread of its own, because a client's call cannot be interrupted.

    A read keeps its place after its caller has given up, so that a silent store gets no further ones.
    """

    def __init__(self, max_reads: int = MAX_READS, max_silence: float = MAX_SILENCE_SECONDS) -> None:
        self._max_reads = max_reads
        self._max_silence = max_silence
        self._running_count = 0
        self._last_progress_at = 0.0
        self._queue: deque[object] = deque()
        self._late_reads: dict[Hashable, _Read] = {}
        self._changed = threading.Condition()

    def run_read(
        self, read: Callable[[], T], timeout: float = DEADLINE_SECONDS, *, key: Hashable | None = None
    ) -> T:
        """Return the result of *read*.

        :param key: If this call times out, the next one with this key gets its result instead of reading.
        :raises StoreTooSlow: If it takes more than *timeout* seconds, or the store is silent.
        """
        deadline = time.monotonic() + timeout
        running = self._take_late_read(key) or self._start_read(read, deadline)
        if not wait([running.result], deadline - time.monotonic()).done:
            if key is not None:
                with self._changed:
                    self._late_reads[key] = running
            raise StoreTooSlow(f"[handoff] files_path has not answered within {timeout:g} seconds.")
        result: T = running.result.result()
        return result

    def _take_late_read(self, key: Hashable | None) -> _Read | None:
        oldest_start = time.monotonic() - _MAX_LATE_SECONDS
        with self._changed:
            self._late_reads = {
                other_key: read
                for other_key, read in self._late_reads.items()
                if read.started_at > oldest_start
            }
            return self._late_reads.pop(key, None)

    def _start_read(self, read: Callable[[], T], deadline: float) -> _Read:
        self._take_place(deadline)
        result: Future[T] = Future()
        # Unlike an executor's thread, a daemon does not delay the end of the process.
        thread = threading.Thread(target=self._run, args=(read, result), name="handoff-read", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            self._release_place()
            raise
        return _Read(result, time.monotonic())

    def _take_place(self, deadline: float) -> None:
        """Wait for a free place, in the order of arrival."""
        turn = object()
        with self._changed:
            self._queue.append(turn)
            try:
                while self._running_count >= self._max_reads or self._queue[0] is not turn:
                    self._wait_for_change(deadline)
                self._running_count += 1
                self._last_progress_at = time.monotonic()
            finally:
                self._queue.remove(turn)
                self._changed.notify_all()

    def _wait_for_change(self, deadline: float) -> None:
        give_up_at = deadline
        if self._running_count >= self._max_reads:
            give_up_at = min(deadline, self._last_progress_at + self._max_silence)
        seconds_left = give_up_at - time.monotonic()
        if seconds_left <= 0:
            raise StoreTooSlow("[handoff] files_path has not answered earlier reads yet.")
        self._changed.wait(seconds_left)

    def _run(self, read: Callable[[], T], result: Future[T]) -> None:
        try:
            result.set_result(read())
        except Exception as error:
            result.set_exception(error)
        finally:
            self._release_place()

    def _release_place(self) -> None:
        with self._changed:
            self._running_count -= 1
            self._last_progress_at = time.monotonic()
            self._changed.notify_all()
