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

_GROWTH = 15.0
_JITTER = 0.2
#: Seconds after which a poll is reported as stuck and left running in the background.
HANGS_AFTER = 30.0
#: Polling stops while this many polls are stuck.
MOST_HANGING = 8
#: The total rate limit for fallback polls.
NETS_PER_SECOND = 0.5
#: The fraction of a triggerer's time available for polling. This includes Airflow's scan of all triggers
#: after each poll, which takes longer than the poll if there are a thousand.
SHARE = 0.08
#: :data:`SHARE` applies only above this number of pending requests, because it also delays answers.
FULL_RATE_LIMIT = 100
#: The maximum pause after a poll in seconds. Longer pauses would delay timeouts.
LONGEST_PAUSE = 0.5


@dataclass(frozen=True)
class Pace:
    """Polling settings.

    :param shortest: The interval for a new request, in seconds.
    :param longest: The maximum interval. Up to this value, the interval is 1/15 of the request's age.
    :param per_second: The total rate limit, which is reduced if polling many requests exceeds :data:`SHARE`.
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
        return min(max(shortest, age / _GROWTH), max(self.longest, self.shortest))


class Request(Protocol[_Result]):
    """A request that can be polled."""

    def seconds_left(self) -> float | None:
        """Return the seconds until the deadline, which can be negative, or ``None`` without a deadline."""

    async def read(self) -> _Result | None:
        """Poll once, and return the outcome or ``None`` to keep waiting."""

    def read_failed(self, error: Exception, failures: int) -> None:
        """Handle a polling error. The poll is retried."""

    def read_hangs(self, seconds: float) -> None:
        """Handle a stuck poll. The request is not polled again until it returns."""


@dataclass(eq=False)
class _Waiting(Generic[T]):
    request: Request[T]
    outcome: asyncio.Future[T]
    context: Context
    pace: Pace
    since: float
    last: float
    net: bool = False
    failures: int = 0
    hangs: bool = False
    spread: float = field(default_factory=lambda: random.uniform(1 - _JITTER, 1 + _JITTER))  # noqa: S311
    interval: float = field(init=False)
    deadline: float | None = field(init=False)

    def __post_init__(self) -> None:
        self.plan(self.since)
        seconds_left = self.request.seconds_left()
        self.deadline = None if seconds_left is None else self.since + seconds_left

    def plan(self, now: float) -> None:
        """Schedule the next poll. An expired deadline gives priority only once."""
        self.interval = max(self.pace.interval(now - self.since, self.failures) * self.spread, 1e-3)
        # Recompute it each time, because the deadline is in wall-clock time.
        seconds_left = self.request.seconds_left()
        self.deadline = None
        if seconds_left is not None and seconds_left > 0:
            self.deadline = now + seconds_left

    def due(self, next_fallback_at: float) -> float:
        due_at = self.last + self.interval
        if self.net:
            due_at = max(due_at, next_fallback_at)
        return due_at if self.deadline is None else min(due_at, self.deadline)

    def urgency(self, now: float) -> float:
        if self.deadline is not None and self.deadline <= now:
            return float("inf")
        return (now - self.last) / self.interval


class Poller:
    """Polls all pending requests of an event loop, and runs only while there are any.

    :param pace: The polling settings.
    :param clock: A monotonic clock, in seconds.
    """

    def __init__(self, pace: Pace, clock: Callable[[], float]) -> None:
        self._pace = pace
        self._clock = clock
        self._waiting: set[_Waiting[Any]] = set()
        self._task: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._not_before = self._nets_not_before = clock()
        self._hanging: set[asyncio.Task[None]] = set()
        #: Whether the API server has failed to resume an answered task.
        self.distrusts = False

    async def wait(
        self, request: Request[T], *, shortest: float | None = None, safety_net: float | None = None
    ) -> T:
        """Poll a request until it has an outcome, and return that.

        Cancellation does not interrupt a running poll; its result is discarded.

        :param shortest: Overrides the initial interval for this request.
        :param safety_net: The fallback interval to use while the API server resumes tasks, subject to
            :data:`NETS_PER_SECOND`.
        """
        now = self._clock()
        pace = self._pace if shortest is None else replace(self._pace, shortest=shortest)
        is_fallback = safety_net is not None and not self.distrusts
        if safety_net is not None and is_fallback:
            pace = replace(self._pace, shortest=safety_net, longest=safety_net)
        waiter: _Waiting[T] = _Waiting(
            request,
            asyncio.get_running_loop().create_future(),
            copy_context(),
            pace,
            since=now,
            # Randomize the first poll to spread the load after a restart.
            last=now - random.uniform(0.2, 1.0) * pace.shortest,  # noqa: S311
            net=is_fallback,
        )
        self._waiting.add(waiter)
        self._changed.set()
        self._ensure_running()
        try:
            return await waiter.outcome
        finally:
            self._waiting.discard(waiter)
            self._changed.set()

    def distrust(self) -> None:
        """Switch all requests from fallback polling to normal polling."""
        self.distrusts = True
        now = self._clock()
        for waiter in self._waiting:
            self._lift(waiter)
            waiter.plan(now)
        self._changed.set()

    def _lift(self, waiter: _Waiting[Any]) -> None:
        """Switch one request to normal polling."""
        waiter.pace = self._pace
        waiter.net = False

    def _ensure_running(self) -> None:
        if self._waiting and (self._task is None or self._task.done()):
            # Use an empty context, so that the shared loop does not write to the first task's log.
            self._task = Context().run(self._start)
            self._task.add_done_callback(self._ended)

    def _start(self) -> asyncio.Task[None]:
        return asyncio.create_task(self._run(), name="handoff-poller")

    def _ended(self, task: asyncio.Task[None]) -> None:
        # Restart the loop if it stopped while requests are pending.
        loop = asyncio.get_running_loop()
        if self._waiting and not loop.is_closed():
            loop.call_later(1.0, self._ensure_running)

    async def _run(self) -> None:
        while self._waiting:
            now = self._clock()
            self._changed.clear()
            if now < self._not_before:
                await asyncio.sleep(self._not_before - now)
                continue
            pollable = [waiter for waiter in self._waiting if not waiter.hangs]
            if not pollable or len(self._hanging) >= MOST_HANGING:
                # New polls would get stuck too. A poll that returns sets the event.
                await self._changed.wait()
                continue
            due = [waiter for waiter in pollable if waiter.due(self._nets_not_before) <= now]
            if due:
                await self._read_up_to_two(nlargest(2, due, key=lambda waiter: waiter.urgency(now)))
            else:
                await self._sleep(min(waiter.due(self._nets_not_before) for waiter in pollable) - now)

    async def _sleep(self, seconds: float) -> None:
        try:
            await asyncio.wait_for(self._changed.wait(), seconds)
        except asyncio.TimeoutError:  # Differs from the builtin on Python 3.10.
            return

    async def _read_up_to_two(self, waiters: list[_Waiting[Any]]) -> None:
        """Poll up to two requests, then schedule the next pause.

        The second poll starts immediately, so its duration includes Airflow's work after the first and
        measures the full cost of a poll.
        """
        batch_started_at = poll_started_at = self._clock()
        poll_count = 0
        for waiter in waiters:
            if waiter not in self._waiting:
                continue  # cancelled during the first read
            poll_count += 1
            poll_started_at = self._clock()
            if waiter.net:
                self._nets_not_before = batch_started_at + 1.0 / NETS_PER_SECOND
            await self._read(waiter)
            if waiter.net or waiter.hangs:
                break
        pause = 1.0 / self._pace.per_second
        if len(self._waiting) > FULL_RATE_LIMIT:
            pause = max(pause, min((self._clock() - poll_started_at) / SHARE, LONGEST_PAUSE))
        self._not_before = batch_started_at + poll_count * pause

    async def _read(self, waiter: _Waiting[Any]) -> None:
        """Poll one request, leaving the poll running in the background if it gets stuck."""
        poll_task = asyncio.create_task(self._read_once(waiter))
        self._hanging.add(poll_task)
        poll_task.add_done_callback(self._hanging.discard)
        await asyncio.wait({poll_task}, timeout=HANGS_AFTER)
        if not poll_task.done():
            waiter.hangs = True
            waiter.context.run(waiter.request.read_hangs, HANGS_AFTER)

    async def _read_once(self, waiter: _Waiting[Any]) -> None:
        try:
            outcome = await waiter.request.read()
        except Exception as error:
            waiter.failures += 1
            waiter.context.run(waiter.request.read_failed, error, waiter.failures)
        else:
            waiter.failures = 0
            if outcome is not None and not waiter.outcome.done():
                waiter.outcome.set_result(outcome)
                self._waiting.discard(waiter)
        waiter.last = self._clock()
        seconds_left = waiter.request.seconds_left()
        if waiter.net and seconds_left is not None and seconds_left <= 0:
            # Only the trigger handles timeouts, so a failed poll must be retried soon.
            self._lift(waiter)
        waiter.plan(waiter.last)
        if waiter.hangs:
            waiter.hangs = False
            self._changed.set()


_pollers: WeakKeyDictionary[asyncio.AbstractEventLoop, Poller] = WeakKeyDictionary()


def poller(pace: Callable[[], Pace]) -> Poller:
    """Return the poller of the running event loop.

    :param pace: Called once, when the poller is created.
    """
    loop = asyncio.get_running_loop()
    if loop not in _pollers:
        _pollers[loop] = Poller(pace(), loop.time)
    return _pollers[loop]
