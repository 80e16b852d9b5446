"""The former place of :mod:`airflow_handoff._store.cache`."""

from airflow_handoff._store.cache import LruCache

__all__ = ["LruCache"]
