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
from typing import TYPE_CHECKING, Any

from airflow_handoff.compat.versions import HAS_GLOBAL_TRACER

if TYPE_CHECKING:
    from opentelemetry.context import Context
    from opentelemetry.trace import Span, SpanContext

log = logging.getLogger(__name__)

Attributes = Mapping[str, str | bool | int | float]
_TRACER_NAME = "airflow_handoff"


def is_recording() -> bool:
    """Return whether this process exports spans."""
    return _get_tracer_provider() is not None


def start_span(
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
        provider = _get_tracer_provider()
        if provider is None:
            return None
        from opentelemetry import trace

        return provider.get_tracer(_TRACER_NAME).start_span(
            name,
            context=_extract_context(carrier),
            links=[
                trace.Link(link_context)
                for link_context in map(_parse_traceparent, links)
                if link_context is not None
            ],
            start_time=to_nanoseconds(start),
            attributes=dict(attributes or {}),
        )
    except Exception:
        log.warning("The span %s could not be started", name, exc_info=True)
        return None


def add_span_event(
    span: Span | None, name: str, attributes: Attributes | None = None, timestamp: datetime | None = None
) -> None:
    """Add an event to a span of :func:`start_span`."""
    if span is not None:
        span.add_event(name, dict(attributes or {}), to_nanoseconds(timestamp))


def end_span(
    span: Span | None,
    attributes: Attributes | None = None,
    *,
    timestamp: datetime | None = None,
    error: str | None = None,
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
        span.end(to_nanoseconds(timestamp))
        flush = getattr(_get_tracer_provider(), "force_flush", None)
        # On Airflow 3.1, task processes exit without flushing their spans.
        if flush is not None and not HAS_GLOBAL_TRACER:
            flush(5_000)
    except Exception:
        log.warning("A span could not be sent", exc_info=True)


def build_trace_environment(span: Span | None) -> dict[str, str]:
    """Return the ``TRACEPARENT`` and ``TRACESTATE`` environment variables for a child process."""
    if span is None:
        return {}
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    carrier: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(carrier, trace.set_span_in_context(span))
    return {name.upper(): value for name, value in carrier.items()}


def get_current_traceparent() -> str | None:
    """Return the ``traceparent`` of the current span, if there is one."""
    if not is_recording():
        return None
    from opentelemetry import trace

    span = trace.get_current_span()
    if not span.get_span_context().is_valid:
        return None
    if not HAS_GLOBAL_TRACER and not span.is_recording():
        # On Airflow 3.1, a worker that the scheduler forks inherits the context of an unrelated task.
        return None
    return build_trace_environment(span).get("TRACEPARENT")


def to_nanoseconds(timestamp: datetime | None) -> int | None:
    """Convert a datetime to nanoseconds since the epoch. ``None``, which means now, is passed through."""
    if timestamp is None:
        return None
    return int(timestamp.timestamp() * 1_000_000) * 1_000


def _get_tracer_provider() -> Any:
    """Return the tracer provider that records, or ``None``."""
    if "opentelemetry.trace" in sys.modules or "OTEL_PYTHON_TRACER_PROVIDER" in os.environ:
        from opentelemetry import trace

        provider = trace.get_tracer_provider()
        if not isinstance(provider, (trace.ProxyTracerProvider, trace.NoOpTracerProvider)):
            return provider
    if HAS_GLOBAL_TRACER:
        return None
    return _create_legacy_provider(os.getpid())


@functools.lru_cache(maxsize=1)
def _create_legacy_provider(pid: int) -> Any:
    """Create an Airflow 3.1 tracer provider per process, because a fork loses the exporter thread."""
    from airflow.configuration import conf

    if not conf.getboolean("traces", "otel_on", fallback=False):
        return None
    try:
        otel_module: Any = importlib.import_module("airflow.traces.otel_tracer")
        tracer_module: Any = importlib.import_module("airflow.traces.tracer")
        return otel_module.get_otel_tracer_for_task(tracer_module.Trace).get_otel_tracer_provider()
    except Exception:
        log.warning("Tracing is disabled because Airflow's tracer could not be set up", exc_info=True)
        return None


def _extract_context(carrier: Mapping[str, str] | None) -> Context | None:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    if not carrier:
        return None
    return TraceContextTextMapPropagator().extract(dict(carrier))


def _parse_traceparent(traceparent: str) -> SpanContext | None:
    from opentelemetry import trace

    span_context = trace.get_current_span(_extract_context({"traceparent": traceparent})).get_span_context()
    return span_context if span_context.is_valid else None
