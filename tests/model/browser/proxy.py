"""Serve the in-process deployment to a browser, over a connection that a test controls."""

from __future__ import annotations

import contextlib
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

#: A page that is not Handoff's, from which the user comes.
ELSEWHERE = "/elsewhere"


class Site(ThreadingHTTPServer):
    """A reverse proxy on loopback that logs the user in."""

    def __init__(self, airflow):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.airflow = airflow
        self.url = f"http://127.0.0.1:{self.server_port}"
        #: The deployment does one thing at a time. A test holds this lock to use it while a page is open.
        self.lock = threading.Lock()
        #: While a test clears these, all forms or only confirmed answers are on their way to the server.
        self.delivers_forms = threading.Event()
        self.delivers_answers = threading.Event()
        self.reset()

    def reset(self):
        """Return to a fast connection, on which ada is logged in."""
        self.user = "ada"
        self.latency = 0
        self.is_down = False
        self.allows_scripts = True
        self.delivers_forms.set()
        self.delivers_answers.set()
        self.requested_paths = []


@contextlib.contextmanager
def serve_site(airflow):
    """Run a :class:`Site` in a thread."""
    with Site(airflow) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            yield site
        finally:
            site.shutdown()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/handoff/"):
            self._forward()
        else:
            self._respond(200, {"content-type": "text/html"}, b"<p id=elsewhere>Elsewhere")

    def do_POST(self):
        time.sleep(self.server.latency)
        self.server.delivers_forms.wait(60)
        self._forward()

    def _forward(self):
        site = self.server
        site.requested_paths.append(self.path)
        if site.is_down:
            self._respond(502, {}, b"")
            return
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if b"confirmed=" in body:
            site.delivers_answers.wait(60)
        headers = {name.lower(): value for name, value in self.headers.items()}
        headers["accept-encoding"] = "identity"
        with site.lock:
            response = site.airflow.call(site.user, self.command, self.path, headers=headers, content=body)
        headers = dict(response.headers)
        if not site.allows_scripts:
            headers["content-security-policy"] = "script-src 'none'"
        self._respond(response.status_code, headers, response.content)

    def _respond(self, status, headers, body):
        with contextlib.suppress(ConnectionError):  # The browser has moved on.
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)
