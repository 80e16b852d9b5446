"""The bounded cache of the API server."""

from airflow_handoff._store.cache import LruCache


def test_the_least_recently_used_value_is_dropped():
    """Reading a value counts as using it."""
    cache = LruCache(max_entries=2)
    cache.put("a", 1)
    cache.put("b", 2)
    cache.get("a")
    cache.put("c", 3)
    assert [cache.get(key) for key in "abc"] == [1, None, 3]


def test_the_total_size_is_limited():
    """A replaced value no longer counts, and the newest one is kept at any size."""
    cache = LruCache(max_entries=10, max_total_size=10)
    for key in "abb":
        cache.put(key, key, size=5)
    assert len(cache) == 2
    cache.put("c", "c", size=11)
    assert [cache.get(key) for key in "abc"] == [None, None, "c"]
