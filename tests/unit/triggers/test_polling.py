"""The shared polling loop for all pending requests."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextvars import ContextVar
from itertools import pairwise

import pytest
from tests.unit.triggers.virtual_time import run

from airflow_handoff.triggers import polling
from airflow_handoff.triggers.polling import Pace, Poller, get_poller

PACE = Pace(shortest=3.0, longest=30.0, per_second=8.0)


def now() -> float:
    """Return the running loop's virtual time."""
    return asyncio.get_running_loop().time()


class Ledger:
    """Every read of every request, in order."""

    def __init__(self) -> None:
        self.reads: list[tuple[float, str]] = []

    def times(self, name: str | None = None) -> list[float]:
        """Return when reads (of one request) began."""
        return [at for at, who in self.reads if name in (None, who)]

    def counts(self) -> Counter[str]:
        """Return how often each request was read."""
        return Counter(who for _, who in self.reads)


class ScriptedRequest:
    """A request that is answered at a set time, takes a while to read, and can fail."""

    def __init__(
        self,
        ledger: Ledger,
        name: str,
        *,
        answered_at: float | None = None,
        deadline: float | None = None,
        takes: float = 0.0,
        broken_until: float = 0.0,
    ) -> None:
        self.ledger, self.name, self.takes = ledger, name, takes
        self.answered_at, self.deadline, self.broken_until = answered_at, deadline, broken_until
        self.interrupted = 0
        self.failures: list[int] = []
        self.heard_in: list[str] = []
        self.hung: list[float] = []

    def get_seconds_left(self) -> float | None:
        """Return what is left of the deadline."""
        return None if self.deadline is None else self.deadline - now()

    async def poll(self) -> str | None:
        """Answer as scripted."""
        self.ledger.reads.append((now(), self.name))
        try:
            await asyncio.sleep(self.takes)
        except asyncio.CancelledError:
            self.interrupted += 1
            raise
        if now() < self.broken_until:
            raise ConnectionError("the server is away")
        if self.answered_at is not None and self.answered_at <= now():
            return "answered"
        return "timed out" if self.deadline is not None and self.deadline <= now() else None

    def report_stuck_poll(self, seconds: float) -> None:
        """Record the reported failure."""
        self.hung.append(seconds)

    def report_poll_error(self, error: Exception, failures: int) -> None:
        """Record the reported failure and its context."""
        self.failures.append(failures)
        self.heard_in.append(WHO.get())


WHO: ContextVar[str] = ContextVar("WHO", default="nobody")


async def waiting_for(seconds: float, *requests: ScriptedRequest, pace: Pace = PACE) -> None:
    """Wait for requests for a while, then give up."""
    shared = Poller(pace, now)
    tasks = [asyncio.create_task(shared.wait(request)) for request in requests]
    await asyncio.sleep(seconds)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def test_interval_is_a_bounded_fifteenth_of_age() -> None:
    """New requests are polled more often than old ones."""
    assert [PACE.interval(age) for age in (0, 45, 90, 180, 86_400)] == [3.0, 3.0, 6.0, 12.0, 30.0]


def test_failures_back_off_to_maximum() -> None:
    """Each failure doubles the interval, up to the maximum."""
    assert [PACE.interval(0, failures) for failures in (0, 1, 2, 3, 4, 5000)] == [3, 6, 12, 24, 30, 30]


def test_minimum_interval_overrides_maximum() -> None:
    """A poke_interval above poke_interval_max is honored."""
    assert Pace(shortest=60.0, longest=30.0).interval(10_000) == 60.0


def test_many_requests_stay_below_the_rate() -> None:
    """200 waiting requests are read no more than eight times in any second."""
    ledger = Ledger()
    run(waiting_for(120, *(ScriptedRequest(ledger, f"r{n}") for n in range(200))))
    times = ledger.times()
    assert all(later - earlier >= 1 - 1e-9 for earlier, later in zip(times, times[8:], strict=False))
    assert len(times) == pytest.approx(8 * 120, rel=0.02)


class BusyAfterwards(ScriptedRequest):
    """A request whose channel replies immediately, but is then busy for a while."""

    free_at = 0.0

    async def poll(self) -> str | None:
        """Wait until the channel is free, so a poll's duration does not reveal its cost."""
        await asyncio.sleep(max(BusyAfterwards.free_at - now(), 0.0))
        BusyAfterwards.free_at = now() + self.takes
        self.ledger.reads.append((now(), self.name))
        return None


@pytest.mark.parametrize(("takes", "per_second"), [(0.001, 8), (0.02, 4), (0.1, 2)])
@pytest.mark.parametrize("kind", [ScriptedRequest, BusyAfterwards])
def test_expensive_reads_are_fewer(kind: type[ScriptedRequest], takes: float, per_second: float) -> None:
    """Polling stays within its share of the triggerer's time, including Airflow's overhead."""
    BusyAfterwards.free_at = 0.0
    ledger = Ledger()
    run(waiting_for(120, *(kind(ledger, f"r{n}", takes=takes) for n in range(200))))
    assert len(ledger.times()) == pytest.approx(per_second * 120, rel=0.03)


@pytest.mark.parametrize(("count", "per_second"), [(30, 8), (100, 8), (101, 2)])
@pytest.mark.parametrize("kind", [ScriptedRequest, BusyAfterwards])
def test_slow_reads_reduce_the_rate_only_above_100_requests(kind, count, per_second):
    """A real poll takes 20 ms or more, which must not delay the answers to an ordinary number of requests."""
    BusyAfterwards.free_at = 0.0
    ledger = Ledger()
    run(waiting_for(30, *(kind(ledger, f"r{n}", takes=0.04) for n in range(count))))
    assert len(ledger.times()) == pytest.approx(per_second * 30, rel=0.05)


@pytest.mark.slow
def test_many_requests_are_read_fairly() -> None:
    """No request is polled twice as often as another of the same age."""
    ledger = Ledger()
    run(waiting_for(600, *(ScriptedRequest(ledger, f"r{n}") for n in range(200))))
    counts = ledger.counts()
    assert len(counts) == 200
    assert max(counts.values()) <= 2 * min(counts.values())


@pytest.mark.slow
def test_old_requests_do_not_delay_new_one() -> None:
    """A fresh request among 400 that have waited for an hour is read within a few of its intervals."""
    ledger = Ledger()

    async def scene() -> float:
        shared = Poller(PACE, now)
        old = [asyncio.create_task(shared.wait(ScriptedRequest(ledger, f"old{n}"))) for n in range(400)]
        await asyncio.sleep(3600)
        asked = now()
        await shared.wait(ScriptedRequest(ledger, "young", answered_at=asked))
        for task in old:
            task.cancel()
        return now() - asked

    assert run(scene()) < 3 * PACE.shortest


def test_jitter_spreads_polls() -> None:
    """Ten requests that start together are spread out after a few minutes."""
    ledger = Ledger()
    run(waiting_for(600, *(ScriptedRequest(ledger, f"r{n}") for n in range(10)), pace=Pace(per_second=1e9)))
    last = sorted(ledger.times(f"r{n}")[-1] for n in range(10))
    assert last[-1] - last[0] > 3


def test_early_answer_is_noticed_quickly() -> None:
    """An answer 30 s after deferral is noticed within one short interval."""
    ledger = Ledger()

    async def scene() -> float:
        answered = now() + 30
        await Poller(PACE, now).wait(ScriptedRequest(ledger, "r", answered_at=answered))
        return now() - answered

    assert run(scene()) <= 3.6


def test_a_deadline_is_met_though_the_next_read_would_be_later() -> None:
    """A timeout is acted on when it comes, not at the end of a long pause."""
    ledger = Ledger()

    async def scene() -> tuple[str, float]:
        deadline = now() + 3601
        outcome = await Poller(PACE, now).wait(ScriptedRequest(ledger, "r", deadline=deadline))
        return outcome, now() - deadline

    outcome, late = run(scene())
    assert outcome == "timed out"
    assert late < 0.2


def test_deadline_has_priority() -> None:
    """If the rate limit is reached, a request that has timed out is polled next."""
    ledger = Ledger()

    async def scene() -> float:
        shared = Poller(PACE, now)
        crowd = [asyncio.create_task(shared.wait(ScriptedRequest(ledger, f"c{n}"))) for n in range(500)]
        deadline = now() + 60
        await shared.wait(ScriptedRequest(ledger, "r", deadline=deadline))
        for task in crowd:
            task.cancel()
        return now() - deadline

    assert run(scene()) < 0.5


def test_a_failing_read_at_the_deadline_does_not_starve_the_others() -> None:
    """A timed-out request whose poll fails loses its priority."""
    ledger = Ledger()
    broken = ScriptedRequest(ledger, "broken", deadline=1001.0, broken_until=1e9)
    run(waiting_for(120, broken, *(ScriptedRequest(ledger, f"r{n}") for n in range(20))))
    assert ledger.counts()["broken"] < 12
    assert min(ledger.counts()[f"r{n}"] for n in range(20)) > 10


def test_failed_polls_back_off_and_are_counted() -> None:
    """No answer is lost during a server outage."""
    ledger = Ledger()

    async def scene() -> str:
        request = ScriptedRequest(ledger, "r", answered_at=now(), broken_until=now() + 100)
        outcome = await Poller(PACE, now).wait(request)
        assert request.failures == list(range(1, len(request.failures) + 1))
        return outcome

    assert run(scene()) == "answered"
    pauses = [later - earlier for earlier, later in pairwise(ledger.times())]
    assert pauses[1] > 1.5 * pauses[0]
    assert max(pauses) <= 36.1


def test_failure_is_logged_in_request_context() -> None:
    """Log records name the request's task, not the task that started the loop."""
    ledger = Ledger()
    first = ScriptedRequest(ledger, "first", broken_until=1e9)
    second = ScriptedRequest(ledger, "second", broken_until=1e9)

    async def scene() -> None:
        shared = Poller(PACE, now)

        async def wait(request: ScriptedRequest) -> None:
            WHO.set(request.name)
            await shared.wait(request)

        tasks = [asyncio.create_task(wait(request)) for request in (first, second)]
        await asyncio.sleep(60)
        for task in tasks:
            task.cancel()

    run(scene())
    assert set(first.heard_in) == {"first"}
    assert set(second.heard_in) == {"second"}


def test_cancelling_a_wait_never_interrupts_its_read() -> None:
    """The reply to an interrupted poll could be mistaken for another request's."""
    ledger = Ledger()

    async def scene() -> ScriptedRequest:
        shared = Poller(PACE, now)
        doomed = ScriptedRequest(ledger, "doomed", takes=5.0, answered_at=0.0)
        task = asyncio.create_task(shared.wait(doomed))
        while not ledger.times("doomed"):
            await asyncio.sleep(0.5)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert await shared.wait(ScriptedRequest(ledger, "next", answered_at=0.0)) == "answered"
        return doomed

    assert run(scene()).interrupted == 0


def test_cancelled_request_is_not_polled() -> None:
    """Two are due; while the first is read, the second is cancelled."""

    async def scenario() -> None:
        ledger = Ledger()
        loop_poller = Poller(PACE, now)
        waits = {
            name: asyncio.create_task(
                loop_poller.wait(ScriptedRequest(ledger, name, takes=1.0), shortest=0.0)
            )
            for name in ("one", "two")
        }
        await asyncio.sleep(0.5)
        ((_, first),) = ledger.reads
        (second,) = waits.keys() - {first}
        waits[second].cancel()
        await asyncio.sleep(10)
        assert ledger.counts().keys() == {first}
        waits[first].cancel()

    run(scenario())


def test_loop_stops_when_idle_and_restarts() -> None:
    """An idle triggerer does nothing at all."""
    ledger = Ledger()

    async def scene() -> None:
        shared = Poller(PACE, now)
        for name in ("one", "two"):
            assert await shared.wait(ScriptedRequest(ledger, name, answered_at=0.0)) == "answered"
            await asyncio.sleep(60)
            assert asyncio.all_tasks() == {asyncio.current_task()}

    run(scene())


def test_polling_survives_loop_cancellation() -> None:
    """Pending requests are polled again after the loop's task is cancelled."""
    ledger = Ledger()

    async def scene() -> str:
        shared = Poller(PACE, now)
        task = asyncio.create_task(shared.wait(ScriptedRequest(ledger, "r", answered_at=now() + 20)))
        await asyncio.sleep(10)
        (loop_task,) = (each for each in asyncio.all_tasks() if each.get_name() == "handoff-poller")
        loop_task.cancel()
        return await task

    assert run(scene()) == "answered"


def test_per_request_interval() -> None:
    """poke_interval of one trigger concerns that trigger only."""
    ledger = Ledger()

    async def scene() -> None:
        shared = Poller(PACE, now)
        tasks = [
            asyncio.create_task(shared.wait(ScriptedRequest(ledger, "hasty"), shortest=1.0)),
            asyncio.create_task(shared.wait(ScriptedRequest(ledger, "usual"))),
        ]
        await asyncio.sleep(15)
        for task in tasks:
            task.cancel()

    run(scene())
    assert ledger.counts()["hasty"] > 1.5 * ledger.counts()["usual"]


def test_all_triggers_of_a_loop_share_one_poller_and_other_loops_have_their_own() -> None:
    """The rate is bounded for the process, which has one loop."""

    async def both() -> tuple[Poller, Poller]:
        return get_poller(lambda: PACE), get_poller(lambda: PACE)

    first, second = run(both())
    assert first is second
    assert run(both())[0] is not first


def test_stuck_poll_is_reported_and_isolated() -> None:
    """The stuck poll is neither repeated nor interrupted, and other requests are unaffected."""

    async def scenario() -> None:
        ledger = Ledger()
        stuck = ScriptedRequest(ledger, "stuck", takes=1e6)
        other = ScriptedRequest(ledger, "other", answered_at=now() + 200.0)
        loop_poller = Poller(PACE, now)
        hanging = asyncio.ensure_future(loop_poller.wait(stuck))
        assert await loop_poller.wait(other) == "answered"
        assert now() < 1_240
        assert ledger.counts()["stuck"] == 1
        assert ledger.counts()["other"] > 10
        assert stuck.hung == [polling.STUCK_AFTER_SECONDS]
        hanging.cancel()
        await asyncio.sleep(1)
        assert stuck.interrupted == 0

    run(scenario())


def test_a_read_that_returns_late_still_counts() -> None:
    """A late answer is delivered, and a late empty result resumes polling."""

    async def scenario() -> None:
        ledger = Ledger()
        late = ScriptedRequest(ledger, "late", takes=100.0, answered_at=now() + 150.0)
        assert await Poller(PACE, now).wait(late) == "answered"
        assert len(ledger.times("late")) == 2
        assert late.hung == [polling.STUCK_AFTER_SECONDS] * 2

    run(scenario())


def test_stuck_polls_are_limited() -> None:
    """Polling continues when one of the stuck polls returns."""

    async def scenario() -> None:
        ledger = Ledger()
        stuck = [ScriptedRequest(ledger, f"{n}", takes=5_000.0, answered_at=0.0) for n in range(20)]
        loop_poller = Poller(PACE, now)
        waits = [asyncio.ensure_future(loop_poller.wait(request)) for request in stuck]
        await asyncio.sleep(3_000)
        assert len(ledger.reads) == polling.MAX_STUCK_POLLS
        for request in stuck:
            request.takes = 0.0
        assert await asyncio.gather(*waits) == ["answered"] * 20

    run(scenario())


def test_fallback_polling_speeds_up_after_missed_answer() -> None:
    """If the API server did not resume a task, all requests return to the normal rate."""

    async def scenario() -> None:
        ledger = Ledger()
        loop_poller = Poller(PACE, now)
        quiet = ScriptedRequest(ledger, "quiet", answered_at=now() + 1_600.0)
        wait = asyncio.ensure_future(loop_poller.wait(quiet, fallback_seconds=300.0))
        await asyncio.sleep(1_500)
        assert len(ledger.reads) <= 7
        loop_poller.disable_fallback()
        assert await wait == "answered"
        assert now() < 2_640
        begun = now()
        usual = ScriptedRequest(ledger, "usual", answered_at=begun)
        assert await loop_poller.wait(usual, fallback_seconds=300.0) == "answered"
        assert now() - begun < 5

    run(scenario())


@pytest.mark.slow
def test_fallback_polling_has_separate_rate_limit() -> None:
    """Its cost does not grow with the number of requests, and it does not delay other polls."""

    async def scenario() -> None:
        ledger = Ledger()
        shared = Poller(PACE, now)
        nets = [ScriptedRequest(ledger, f"net{n}") for n in range(1000)]
        tasks = [asyncio.create_task(shared.wait(request, fallback_seconds=300.0)) for request in nets]
        await asyncio.sleep(2000)
        times = ledger.times()
        assert all(
            later - earlier >= 1 / polling.FALLBACK_POLLS_PER_SECOND - 1e-9
            for earlier, later in pairwise(times)
        )
        assert len(times) == pytest.approx(polling.FALLBACK_POLLS_PER_SECOND * 2000, rel=0.2)
        assert max(ledger.counts().values()) <= 2

        asked = now()
        young = ScriptedRequest(ledger, "young", answered_at=asked)
        assert await shared.wait(young) == "answered"
        assert now() - asked < 2 * PACE.shortest
        for task in tasks:
            task.cancel()

    run(scenario())


def test_deadline_bypasses_fallback_interval() -> None:
    """A timeout is handled on time among a thousand requests, and retried soon if that fails."""

    async def scenario() -> None:
        ledger = Ledger()
        shared = Poller(PACE, now)
        nets = [ScriptedRequest(ledger, f"net{n}") for n in range(1000)]
        tasks = [asyncio.create_task(shared.wait(request, fallback_seconds=300.0)) for request in nets]
        await asyncio.sleep(100)
        deadline = now() + 61.0
        late = ScriptedRequest(ledger, "late", deadline=deadline, broken_until=deadline + 4.0)
        assert await shared.wait(late, fallback_seconds=300.0) == "timed out"
        assert now() - deadline < 20
        for task in tasks:
            task.cancel()

    run(scenario())
