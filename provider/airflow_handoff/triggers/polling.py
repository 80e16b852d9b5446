"""A rate-limited polling loop that all pending requests in a triggerer share.

Polling dominates the triggerer's CPU time, so the total rate is limited. The request that is most overdue,
relative to its interval, is polled next. Under load, all requests therefore slow down proportionally.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from contextvars import Context, copy_context
from dataclasses import dataclass, field, replace
from heapq import nlargest
from typing import Any, Generic, Protocol, TypeVar
from weakref import WeakKeyDictionary

T = TypeVar("T")
_Result = TypeVar("_Result", covariant=True)

_AGE_TO_INTERVAL_RATIO = 15.0
_JITTER = 0.2
#: Seconds after which a poll is reported as stuck and left running in the background.
STUCK_AFTER_SECONDS = 30.0
#: Polling stops while this many polls are stuck.
MAX_STUCK_POLLS = 8
#: The total rate limit for fallback polls.
FALLBACK_POLLS_PER_SECOND = 0.5
#: The fraction of a triggerer's time available for polling. This includes Airflow's scan of all triggers
#: after each poll, which takes longer than the poll if there are a thousand.
MAX_TIME_SHARE = 0.08
#: :data:`MAX_TIME_SHARE` applies only above this number of pending requests, because it also delays answers.
MAX_REQUESTS_AT_FULL_RATE = 100
#: The maximum pause after a poll in seconds. Longer pauses would delay timeouts.
MAX_PAUSE_SECONDS = 0.5


@dataclass(frozen=True)
class Pace:
    """Polling settings.

    :param shortest: The interval for a new request, in seconds.
    :param longest: The maximum interval. Up to this value, the interval is 1/15 of the request's age.
    :param per_second: The total rate limit. It is reduced if polling exceeds :data:`MAX_TIME_SHARE`.
    """

    shortest: float = 3.0
    longest: float = 30.0
    per_second: float = 6.0

    def interval(self, age: float, failures: int = 0) -> float:
        """Return the polling interval in seconds.

        :param age: Seconds since this process started waiting.
        :param failures: The number of consecutive errors. Each doubles the minimum interval.
        """
        shortest = max(self.shortest * 2.0 ** min(failures, 16), 0.0)
        return min(max(shortest, age / _AGE_TO_INTERVAL_RATIO), max(self.longest, self.shortest))


class Request(Protocol[_Result]):
    """A request that can be polled."""

    def get_seconds_left(self) -> float | None:
        """Return the seconds until the deadline, which can be negative, or ``None`` without a deadline."""

    async def poll(self) -> _Result | None:
        """Poll once, and return the outcome or ``None`` to keep waiting."""

    def report_poll_error(self, error: Exception, failures: int) -> None:
        """Handle a polling error. The poll is retried."""

    def report_stuck_poll(self, seconds: float) -> None:
        """Handle a stuck poll. The request is not polled again until it returns."""


@dataclass(eq=False)
class _Waiter(Generic[T]):
    request: Request[T]
    outcome: asyncio.Future[T]
    context: Context
    pace: Pace
    started_at: float
    last_polled_at: float
    is_fallback: bool = False
    failures: int = 0
    is_stuck: bool = False
    jitter_factor: float = field(default_factory=lambda: random.uniform(1 - _JITTER, 1 + _JITTER))  # noqa: S311
    interval: float = field(init=False)
    deadline: float | None = field(init=False)

    def __post_init__(self) -> None:
        self.schedule_next_poll(self.started_at)
        seconds_left = self.request.get_seconds_left()
        self.deadline = None if seconds_left is None else self.started_at + seconds_left

    def schedule_next_poll(self, now: float) -> None:
        """Schedule the next poll. An expired deadline gives priority only once."""
        self.interval = max(
            self.pace.interval(now - self.started_at, self.failures) * self.jitter_factor, 1e-3
        )
        # Recompute it each time, because the deadline is in wall-clock time.
        seconds_left = self.request.get_seconds_left()
        self.deadline = None
        if seconds_left is not None and seconds_left > 0:
            self.deadline = now + seconds_left

    def compute_due_time(self, next_fallback_at: float) -> float:
        due_at = self.last_polled_at + self.interval
        if self.is_fallback:
            due_at = max(due_at, next_fallback_at)
        return due_at if self.deadline is None else min(due_at, self.deadline)

    def compute_urgency(self, now: float) -> float:
        if self.deadline is not None and self.deadline <= now:
            return float("inf")
        return (now - self.last_polled_at) / self.interval


class Poller:
    """Polls all pending requests of an event loop, and runs only while there are any.

    :param pace: The polling settings.
    :param clock: A monotonic clock, in seconds.
    """

    def __init__(self, pace: Pace, clock: Callable[[], float]) -> None:
        self._pace = pace
        self._clock = clock
        self._waiters: set[_Waiter[Any]] = set()
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._next_poll_at = self._next_fallback_at = clock()
        self._running_polls: set[asyncio.Task[None]] = set()
        #: Whether the API server has failed to resume an answered task.
        self.is_fallback_disabled = False

    async def wait(
        self, request: Request[T], *, shortest: float | None = None, fallback_seconds: float | None = None
    ) -> T:
        """Poll a request until it has an outcome, and return that.

        Cancellation does not interrupt a running poll; its result is discarded.

        :param shortest: Overrides the initial interval for this request.
        :param fallback_seconds: The fallback interval to use while the API server resumes tasks, subject to
            :data:`FALLBACK_POLLS_PER_SECOND`.
        """
        now = self._clock()
        pace = self._pace if shortest is None else replace(self._pace, shortest=shortest)
        is_fallback = fallback_seconds is not None and not self.is_fallback_disabled
        if fallback_seconds is not None and is_fallback:
            pace = replace(self._pace, shortest=fallback_seconds, longest=fallback_seconds)
        waiter: _Waiter[T] = _Waiter(
            request,
            asyncio.get_running_loop().create_future(),
            copy_context(),
            pace,
            started_at=now,
            # Randomize the first poll to spread the load after a restart.
            last_polled_at=now - random.uniform(0.2, 1.0) * pace.shortest,  # noqa: S311
            is_fallback=is_fallback,
        )
        self._waiters.add(waiter)
        self._changed.set()
        self._ensure_running()
        try:
            return await waiter.outcome
        finally:
            self._waiters.discard(waiter)
            self._changed.set()

    def disable_fallback(self) -> None:
        """Switch all requests from fallback polling to normal polling."""
        self.is_fallback_disabled = True
        now = self._clock()
        for waiter in self._waiters:
            self._switch_to_normal_pace(waiter)
            waiter.schedule_next_poll(now)
        self._changed.set()

    def _switch_to_normal_pace(self, waiter: _Waiter[Any]) -> None:
        """Switch one request to normal polling."""
        waiter.pace = self._pace
        waiter.is_fallback = False

    def _ensure_running(self) -> None:
        if self._waiters and (self._task is None or self._task.done()):
            # Use an empty context, so that the shared loop does not write to the first task's log.
            self._task = asyncio.create_task(self._run_loop(), name="handoff-poller", context=Context())
            self._task.add_done_callback(self._restart_if_needed)

    def _restart_if_needed(self, task: asyncio.Task[None]) -> None:
        # Restart the loop if it stopped while requests are pending.
        loop = asyncio.get_running_loop()
        if self._waiters and not loop.is_closed():
            loop.call_later(1.0, self._ensure_running)

    async def _run_loop(self) -> None:
        while self._waiters:
            now = self._clock()
            self._changed.clear()
            if now < self._next_poll_at:
                await asyncio.sleep(self._next_poll_at - now)
                continue
            pollable = [waiter for waiter in self._waiters if not waiter.is_stuck]
            if not pollable or len(self._running_polls) >= MAX_STUCK_POLLS:
                # New polls would get stuck too. A poll that returns sets the event.
                await self._changed.wait()
                continue
            due = [waiter for waiter in pollable if waiter.compute_due_time(self._next_fallback_at) <= now]
            if due:
                await self._poll_up_to_two(nlargest(2, due, key=lambda waiter: waiter.compute_urgency(now)))
            else:
                next_due_at = min(waiter.compute_due_time(self._next_fallback_at) for waiter in pollable)
                await self._wait_for_change(next_due_at - now)

    async def _wait_for_change(self, seconds: float) -> None:
        try:
            await asyncio.wait_for(self._changed.wait(), seconds)
        except TimeoutError:
            return

    async def _poll_up_to_two(self, waiters: list[_Waiter[Any]]) -> None:
        """Poll up to two requests, then schedule the next pause.

        The second poll starts immediately, so its duration includes Airflow's work after the first and
        measures the full cost of a poll.
        """
        batch_started_at = poll_started_at = self._clock()
        poll_count = 0
        for waiter in waiters:
            if waiter not in self._waiters:
                continue  # cancelled during the first read
            poll_count += 1
            poll_started_at = self._clock()
            if waiter.is_fallback:
                self._next_fallback_at = batch_started_at + 1.0 / FALLBACK_POLLS_PER_SECOND
            await self._poll_with_timeout(waiter)
            if waiter.is_fallback or waiter.is_stuck:
                break
        pause = 1.0 / self._pace.per_second
        if len(self._waiters) > MAX_REQUESTS_AT_FULL_RATE:
            pause = max(pause, min((self._clock() - poll_started_at) / MAX_TIME_SHARE, MAX_PAUSE_SECONDS))
        self._next_poll_at = batch_started_at + poll_count * pause

    async def _poll_with_timeout(self, waiter: _Waiter[Any]) -> None:
        """Poll one request, leaving the poll running in the background if it gets stuck."""
        poll_task = asyncio.create_task(self._poll_once(waiter))
        self._running_polls.add(poll_task)
        poll_task.add_done_callback(self._running_polls.discard)
        await asyncio.wait({poll_task}, timeout=STUCK_AFTER_SECONDS)
        if not poll_task.done():
            waiter.is_stuck = True
            waiter.context.run(waiter.request.report_stuck_poll, STUCK_AFTER_SECONDS)

    async def _poll_once(self, waiter: _Waiter[Any]) -> None:
        try:
            outcome = await waiter.request.poll()
        except Exception as error:
            waiter.failures += 1
            waiter.context.run(waiter.request.report_poll_error, error, waiter.failures)
        else:
            waiter.failures = 0
            if outcome is not None and not waiter.outcome.done():
                waiter.outcome.set_result(outcome)
                self._waiters.discard(waiter)
        waiter.last_polled_at = self._clock()
        seconds_left = waiter.request.get_seconds_left()
        if waiter.is_fallback and seconds_left is not None and seconds_left <= 0:
            # Only the trigger handles timeouts, so a failed poll must be retried soon.
            self._switch_to_normal_pace(waiter)
        waiter.schedule_next_poll(waiter.last_polled_at)
        if waiter.is_stuck:
            waiter.is_stuck = False
            self._changed.set()


_pollers: WeakKeyDictionary[asyncio.AbstractEventLoop, Poller] = WeakKeyDictionary()


def get_poller(pace: Callable[[], Pace]) -> Poller:
    """Return the poller of the running event loop.

    :param pace: Called once, when the poller is created.
    """
    loop = asyncio.get_running_loop()
    if loop not in _pollers:
        _pollers[loop] = Poller(pace(), loop.time)
    return _pollers[loop]
