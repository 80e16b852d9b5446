"""Local SMTP and HTTP servers that capture notifications."""

from __future__ import annotations

import email
import email.policy
import json
import socketserver
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from email.message import EmailMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class _Smtp(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        """Implement enough SMTP to receive one message."""
        self._send_line("220 here")
        lines: list[bytes] | None = None
        for line in self.rfile:
            if lines is not None:
                if line == b".\r\n":
                    text = b"".join(part[1:] if part.startswith(b"..") else part for part in lines)
                    self.server.caught.append(  # type: ignore[attr-defined]
                        email.message_from_bytes(text, policy=email.policy.default)
                    )
                    lines = None
                    self._send_line("250 taken")
                else:
                    lines.append(line)
                continue
            word = line[:4].upper()
            if word == b"DATA":
                lines = []
                self._send_line("354 go on")
            elif word == b"RCPT":
                address = line.decode().partition("<")[2].partition(">")[0]
                self._send_line(f"{self.server.statuses.get(address, 250)} status")  # type: ignore[attr-defined]
                self.server.inboxes.append(address)  # type: ignore[attr-defined]
            elif word == b"QUIT":
                self._send_line("221 bye")
                return
            else:
                self._send_line("250 fine")

    def _send_line(self, text: str) -> None:
        self.wfile.write(f"{text}\r\n".encode())


class _Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exc_info()[1], ConnectionError):  # A killed worker drops its connection.
            super().handle_error(request, client_address)


@contextmanager
def run_mail_server(
    statuses: Mapping[str, int] | None = None, inboxes: list[str] | None = None
) -> Iterator[tuple[int, list[EmailMessage]]]:
    """Yield a port and the mails that arrive there.

    :param statuses: The status of each address that is refused.
    :param inboxes: Gets each address that a client tries.
    """
    with _Server(("127.0.0.1", 0), _Smtp) as server:
        server.caught = []  # type: ignore[attr-defined]
        server.statuses = statuses or {}  # type: ignore[attr-defined]
        server.inboxes = [] if inboxes is None else inboxes  # type: ignore[attr-defined]
        thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        yield server.server_address[1], server.caught  # type: ignore[attr-defined]
        server.shutdown()


@contextmanager
def run_web_server(
    *statuses: int, retry_after: str | None = None
) -> Iterator[tuple[str, list[dict[str, Any]]]]:
    """Yield an address and the requests that arrive there.

    :param statuses: of the first responses; 200 from then on.
    :param retry_after: the header of all responses but 200.
    """
    caught: list[dict[str, Any]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            """Record the request."""
            body = self.rfile.read(int(self.headers["content-length"]))
            caught.append({"path": self.path, "headers": dict(self.headers), "body": body})
            status = statuses[len(caught) - 1] if len(caught) <= len(statuses) else 200
            channel = json.loads(body).get("channel") if self.path.endswith("chat.postMessage") else None
            # Slack's message ID, which replies refer to.
            answer = json.dumps({"ok": True, "channel": f"D{channel}", "ts": f"{len(caught)}.5"}).encode()
            self.send_response(status)
            self.send_header("content-type", "application/json")
            self.send_header("content-length", str(len(answer)))
            if retry_after is not None and status != 200:
                self.send_header("retry-after", retry_after)
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, *arguments: Any) -> None:
            """Suppress logging."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        yield f"http://127.0.0.1:{server.server_address[1]}", caught
        server.shutdown()


def build_smtp_environment(port: int) -> dict[str, str]:
    """Return the variable that makes a :func:`run_mail_server` Airflow's default SMTP connection."""
    extra = {"disable_ssl": True, "disable_tls": True, "from_email": "airflow@example.org"}
    connection = {"conn_type": "smtp", "host": "127.0.0.1", "port": port, "extra": extra}
    return {"AIRFLOW_CONN_SMTP_DEFAULT": json.dumps(connection)}
