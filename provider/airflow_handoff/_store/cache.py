"""A bounded in-memory cache, for values that ``functools.lru_cache`` cannot replace or weigh."""

from __future__ import annotations

import math
import threading
from collections import OrderedDict
from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class LruCache(Generic[K, V]):
    """A thread-safe cache that drops the least recently used values first.

    :param max_total_size: Limits the sum of the values' sizes. The newest value is kept even if it is larger.
    """

    def __init__(self, max_entries: int, max_total_size: float = math.inf) -> None:
        self.max_entries = max_entries
        self.max_total_size = max_total_size
        self._values: OrderedDict[K, V] = OrderedDict()
        self._sizes: dict[K, int] = {}
        self._total_size = 0
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._values)

    def get(self, key: K) -> V | None:
        """Return a value and mark it as used, or return ``None`` if it is not cached."""
        with self._lock:
            if key not in self._values:
                return None
            self._values.move_to_end(key)
            return self._values[key]

    def put(self, key: K, value: V, size: int = 0) -> None:
        """Add or replace a value."""
        with self._lock:
            self._total_size += size - self._sizes.get(key, 0)
            self._sizes[key] = size
            self._values[key] = value
            self._values.move_to_end(key)
            while len(self._values) > 1 and self._exceeds_limits():
                oldest_key, _ = self._values.popitem(last=False)
                self._total_size -= self._sizes.pop(oldest_key)

    def _exceeds_limits(self) -> bool:
        return len(self._values) > self.max_entries or self._total_size > self.max_total_size

    def clear(self) -> None:
        """Drop all values."""
        with self._lock:
            self._values.clear()
            self._sizes.clear()
            self._total_size = 0
