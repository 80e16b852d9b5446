"""Where a deployment sends its traces and metrics: an OTLP collector and a StatsD server in this process."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)


@dataclass(frozen=True)
class Span:
    """A span as it came in; ids are hexadecimal, times aware."""

    name: str
    trace_id: str
    span_id: str
    parent_id: str
    links: tuple[str, ...]
    start: datetime
    end: datetime
    attributes: dict[str, Any]
    events: tuple[tuple[str, dict[str, Any]], ...]

    def names(self) -> list[str]:
        """Return the names of the events in their order."""
        return [name for name, _ in self.events]

    def event(self, name: str) -> dict[str, Any]:
        """Return the attributes of the first event of that name."""
        return next(attributes for found, attributes in self.events if found == name)


@dataclass
class Collector:
    """Keeps what was sent; ``raw`` is everything as bytes, for a look at what must not be there."""

    http_port: int
    udp_port: int
    spans: list[Span] = field(default_factory=list)
    metrics: list[str] = field(default_factory=list)
    raw: list[bytes] = field(default_factory=list)

    def environment(self, *, legacy: bool) -> dict[str, str]:
        """Return what makes an Airflow send its traces and metrics here.

        :param legacy: for Airflow 3.1, which knows a host and a port only.
        """
        metrics = {
            "AIRFLOW__METRICS__STATSD_ON": "True",
            "AIRFLOW__METRICS__STATSD_HOST": "127.0.0.1",
            "AIRFLOW__METRICS__STATSD_PORT": str(self.udp_port),
            "AIRFLOW__HANDOFF__METRICS_INTERVAL": "2",
            "AIRFLOW__TRACES__OTEL_ON": "True",
        }
        if legacy:
            port = {
                "AIRFLOW__TRACES__OTEL_HOST": "127.0.0.1",
                "AIRFLOW__TRACES__OTEL_PORT": str(self.http_port),
            }
            return {**metrics, **port}
        traces = {
            "OTEL_TRACES_EXPORTER": "otlp_proto_http",
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{self.http_port}",
        }
        return {**metrics, **traces}

    def named(self, name: str) -> list[Span]:
        """Return the spans of that name."""
        return [span for span in self.spans if span.name == name]

    def take(self, body: bytes) -> None:
        """Keep one export."""
        self.raw.append(body)
        for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
            for scope in resource.scope_spans:
                self.spans.extend(map(_span, scope.spans))


@contextlib.contextmanager
def collecting() -> Iterator[Collector]:
    """Serve on loopback, on free ports, until the block ends."""
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind(("127.0.0.1", 0))
    udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * 1024 * 1024)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if self.headers.get("Content-Encoding") == "gzip":
                import gzip

                body = gzip.decompress(body)
            if self.path == "/v1/traces":
                collector.take(body)
            self.send_response(200)
            self.send_header("Content-Type", "application/x-protobuf")
            self.end_headers()
            self.wfile.write(ExportTraceServiceResponse().SerializeToString())

        def log_message(self, format: str, *args: Any) -> None:
            """Say nothing."""

    class Server(ThreadingHTTPServer):
        # Five by default: where many processes end at once, others wait for seconds or lose their spans.
        request_queue_size = 128

    server = Server(("127.0.0.1", 0), Handler)
    collector = Collector(server.server_port, udp.getsockname()[1])

    def receive() -> None:
        while True:
            data = udp.recv(65_536)
            if data == b"end":
                return
            collector.raw.append(data)
            collector.metrics.extend(data.decode().splitlines())

    threads = [threading.Thread(target=server.serve_forever), threading.Thread(target=receive)]
    for thread in threads:
        thread.start()
    try:
        yield collector
    finally:
        server.shutdown()
        udp.sendto(b"end", udp.getsockname())
        for thread in threads:
            thread.join()
        server.server_close()
        udp.close()


def _span(span: Any) -> Span:
    return Span(
        name=span.name,
        trace_id=span.trace_id.hex(),
        span_id=span.span_id.hex(),
        parent_id=span.parent_span_id.hex(),
        links=tuple(link.span_id.hex() for link in span.links),
        start=_time(span.start_time_unix_nano),
        end=_time(span.end_time_unix_nano),
        attributes=_values(span.attributes),
        events=tuple((event.name, _values(event.attributes)) for event in span.events),
    )


def _values(attributes: Any) -> dict[str, Any]:
    """Return attributes by name; Airflow 3.1 sends some without a value."""
    kinds = {one.key: one.value.WhichOneof("value") for one in attributes}
    return {one.key: kinds[one.key] and getattr(one.value, kinds[one.key]) for one in attributes}


def _time(nanoseconds: int) -> datetime:
    return datetime.fromtimestamp(nanoseconds / 1e9, UTC)
