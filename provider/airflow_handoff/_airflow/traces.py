"""Emit OpenTelemetry spans if a tracer provider is configured.

With ``[traces] otel_on``, Airflow 3.2 and later set the global provider, and 3.1 uses a private one. Without
a provider, OpenTelemetry is not imported.
"""

from __future__ import annotations

import functools
import importlib
import logging
import os
import sys
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any

from airflow_handoff.compat.versions import HAS_GLOBAL_TRACER

log = logging.getLogger(__name__)

Attributes = Mapping[str, str | bool | int | float]
_NAME = "airflow_handoff"


def recording() -> bool:
    """Return whether this process exports spans."""
    return _provider() is not None


def begin(
    name: str,
    *,
    carrier: Mapping[str, str] | None = None,
    links: Iterable[str] = (),
    start: datetime | None = None,
    attributes: Attributes | None = None,
) -> Any:
    """Start a span.

    :param carrier: The task instance's trace context. Defaults to the current span.
    :param links: The ``traceparent`` values of related spans.
    :param start: The start time. Defaults to now.
    :returns: An OpenTelemetry ``Span``, or ``None`` if tracing is disabled or failed.
    """
    try:
        provider = _provider()
        if provider is None:
            return None
        from opentelemetry import trace

        return provider.get_tracer(_NAME).start_span(
            name,
            context=_context(carrier),
            links=[trace.Link(found) for found in map(_span_context, links) if found is not None],
            start_time=None if start is None else nanoseconds(start),
            attributes=dict(attributes or {}),
        )
    except Exception:
        log.warning("The span %s could not be started", name, exc_info=True)
        return None


def event(span: Any, name: str, attributes: Attributes | None = None, at: datetime | None = None) -> None:
    """Add an event to a span of :func:`begin`."""
    if span is not None:
        span.add_event(name, dict(attributes or {}), None if at is None else nanoseconds(at))


def end(
    span: Any, attributes: Attributes | None = None, *, at: datetime | None = None, error: str | None = None
) -> None:
    """End and export a span. Never raises.

    :param error: An error code, if the task failed.
    """
    if span is None:
        return
    try:
        span.set_attributes(dict(attributes or {}))
        if error is not None:
            from opentelemetry.trace import Status, StatusCode

            span.set_status(Status(StatusCode.ERROR, error))
        span.end(None if at is None else nanoseconds(at))
        flush = getattr(_provider(), "force_flush", None)
        # On Airflow 3.1, task processes exit without flushing their spans.
        if flush is not None and not HAS_GLOBAL_TRACER:
            flush(5_000)
    except Exception:
        log.warning("A span could not be sent", exc_info=True)


def environment(span: Any) -> dict[str, str]:
    """Return the ``TRACEPARENT`` and ``TRACESTATE`` environment variables for a child process."""
    if span is None:
        return {}
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    carrier: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(carrier, trace.set_span_in_context(span))
    return {name.upper(): value for name, value in carrier.items()}


def current() -> str | None:
    """Return the ``traceparent`` of the current span, if there is one."""
    if not recording():
        return None
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    if not trace.get_current_span().get_span_context().is_valid:
        return None
    carrier: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(carrier)
    return carrier.get("traceparent")


def nanoseconds(at: datetime) -> int:
    """Convert a datetime to nanoseconds since the epoch."""
    return int(at.timestamp() * 1_000_000) * 1_000


def _provider() -> Any:
    """Return the tracer provider that records, or ``None``."""
    if "opentelemetry.trace" in sys.modules or "OTEL_PYTHON_TRACER_PROVIDER" in os.environ:
        from opentelemetry import trace

        found = trace.get_tracer_provider()
        if not isinstance(found, (trace.ProxyTracerProvider, trace.NoOpTracerProvider)):
            return found
    return None if HAS_GLOBAL_TRACER else _airflows_own(os.getpid())


@functools.lru_cache(maxsize=1)
def _airflows_own(pid: int) -> Any:
    """Create an Airflow 3.1 tracer provider per process, because a fork loses the exporter thread."""
    from airflow.configuration import conf

    if not conf.getboolean("traces", "otel_on", fallback=False):
        return None
    try:
        made: Any = importlib.import_module("airflow.traces.otel_tracer")
        trace: Any = importlib.import_module("airflow.traces.tracer")
        return made.get_otel_tracer_for_task(trace.Trace).get_otel_tracer_provider()
    except Exception:
        log.warning("Tracing is disabled because Airflow's tracer could not be set up", exc_info=True)
        return None


def _context(carrier: Mapping[str, str] | None) -> Any:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator().extract(dict(carrier)) if carrier else None


def _span_context(traceparent: str) -> Any:
    from opentelemetry import trace

    found = trace.get_current_span(_context({"traceparent": traceparent})).get_span_context()
    return found if found.is_valid else None
