"""The limit and the deadline of reads from object storage."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from airflow_handoff._store.objects import StoreUnavailable
from airflow_handoff._store.read_pool import ReadPool


@pytest.fixture
def thaw():
    """The event for which a frozen read waits."""
    event = threading.Event()
    yield event
    event.set()


def test_a_silent_store_gets_ten_reads_and_further_callers_are_refused(thaw):
    pool = ReadPool(max_silence=0.01)
    for _ in range(10):
        with pytest.raises(StoreUnavailable, match="has not answered within"):
            pool.run_read(thaw.wait, timeout=0.001)
    with pytest.raises(StoreUnavailable, match="earlier reads"):
        pool.run_read(lambda: "read", timeout=3600)


def test_the_places_of_abandoned_reads_return_when_they_end(thaw):
    pool = ReadPool(max_reads=1, max_silence=3600)
    with pytest.raises(StoreUnavailable):
        pool.run_read(thaw.wait, timeout=0.001)
    with pytest.raises(StoreUnavailable):  # The deadline also covers the wait for a place.
        pool.run_read(lambda: "read", timeout=0.001)
    thaw.set()
    assert pool.run_read(lambda: "read", timeout=60) == "read"


def test_a_busy_store_refuses_nobody():
    pool = ReadPool(max_silence=60)
    ten_at_once = threading.Barrier(10, timeout=60)
    with ThreadPoolExecutor(30) as callers:
        arrivals = list(callers.map(lambda _: pool.run_read(ten_at_once.wait, timeout=60), range(30)))
    assert sorted(arrivals) == sorted([*range(10)] * 3)


def test_a_failed_read_raises_for_its_caller_and_frees_its_place():
    pool = ReadPool(max_reads=1, max_silence=60)
    with pytest.raises(ZeroDivisionError):
        pool.run_read(lambda: 1 / 0, timeout=60)
    assert pool.run_read(lambda: "read", timeout=60) == "read"
