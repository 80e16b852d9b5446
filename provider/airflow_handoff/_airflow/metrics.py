"""Emit counters, gauges and timers through Airflow's metrics backend.

If the backend does not support tags, each metric is sent twice: as a total, and with the tag values appended
to its name, as in ``handoff.answers.page.approved``.
"""

from __future__ import annotations

import functools
import logging
import re
import sys
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any

from airflow_handoff.compat.versions import HAS_TASK_METRICS

log = logging.getLogger(__name__)

Tags = Mapping[str, str]
_UNSAFE_CHARACTERS = re.compile(r"[^a-zA-Z0-9_-]")


def is_enabled() -> bool:
    """Return whether a metrics backend is enabled."""
    return any(_read_flag(name) for name in ("statsd_on", "statsd_datadog_enabled", "otel_on"))


def increment_counter(name: str, tags: Tags) -> None:
    """Increment a counter. Never raises."""
    _send_metric(lambda stats, stat, labels: stats.incr(stat, tags=labels), name, tags)


def record_duration(name: str, duration: timedelta, tags: Tags) -> None:
    """Record a duration, in milliseconds. Never raises."""
    _send_metric(lambda stats, stat, labels: stats.timing(stat, duration, tags=labels), name, tags)


def set_gauge(name: str, value: float, tags: Tags) -> None:
    """Set a gauge. Without tags, this sets the total. Never raises."""
    if tags or not _supports_tags():
        _send_metric(
            lambda stats, stat, labels: stats.gauge(stat, value, tags=labels), name, tags, total=False
        )


def _send_metric(
    send: Callable[[Any, str, dict[str, str]], Any], name: str, tags: Tags, *, total: bool = True
) -> None:
    if not is_enabled():
        return
    labels = {key: str(value) for key, value in tags.items()}
    try:
        stats = _get_stats_client()
        if _supports_tags():
            send(stats, name, labels)
            return
        if total or not labels:
            send(stats, name, {})
        if labels:
            send(stats, ".".join([name, *map(_escape_name_part, labels.values())]), {})
    except Exception:
        log.warning("The metric %s could not be sent", name, exc_info=True)


def _escape_name_part(value: str) -> str:
    """Return a value as one part of a dotted name."""
    return _UNSAFE_CHARACTERS.sub("_", value.replace(".", "__")) or "_"


@functools.cache
def _supports_tags() -> bool:
    if _read_flag("statsd_datadog_enabled"):
        return _read_flag("statsd_datadog_metrics_tags", default=True)
    if _read_flag("statsd_on"):
        return _read_flag("statsd_influxdb_enabled")
    return _read_flag("otel_on")


@functools.cache
def _read_flag(name: str, default: bool = False) -> bool:
    from airflow.configuration import conf

    return bool(conf.getboolean("metrics", name, fallback=default))


def _get_stats_client() -> Any:
    """Return this process's metrics client, initializing it if Airflow has not."""
    if not HAS_TASK_METRICS:
        from airflow.stats import Stats

        return Stats
    if "airflow.sdk.execution_time.task_runner" in sys.modules:
        task_client = _get_task_client()
        if task_client is not None:
            return task_client
    return _get_server_client()


def _get_task_client() -> Any:
    """Return the task SDK's metrics client if the task runner has initialized it."""
    from airflow.sdk.observability import stats

    if not _is_initialized(stats):
        return None
    return getattr(stats, "Stats", stats)


def _get_server_client() -> Any:
    from airflow.observability import stats

    if not _is_initialized(stats):
        _initialize_stats(stats)
    return getattr(stats, "Stats", stats)


def _is_initialized(stats: Any) -> bool:
    backend = sys.modules[stats.normalize_name_for_stats.__module__]
    if hasattr(backend, "_factory"):
        return backend._factory is not None
    return type.__getattribute__(stats.Stats, "factory") is not None


def _initialize_stats(stats: Any) -> None:
    """Initialize metrics as the scheduler does, because the API server of Airflow 3.2 does not."""
    from airflow.configuration import conf
    from airflow.observability.metrics import stats_utils

    backend = sys.modules[stats.normalize_name_for_stats.__module__]
    if hasattr(backend, "_factory"):
        backend.initialize(
            factory=stats_utils.get_stats_factory(),
            export_legacy_names=conf.getboolean("metrics", "legacy_names_on"),
        )
    else:
        get_factory: Any = stats_utils.get_stats_factory
        stats.Stats.initialize(factory=get_factory(stats.Stats))
