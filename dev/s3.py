"""An S3 server on loopback that can be slowed down and frozen, and an Airflow that keeps attachments in it.

The server is moto's. It runs this file in the environment ``3.4-s3``.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import httpx
from scripts.environment import NEWEST

from dev.processes import Component, find_free_port, kill_components
from dev.stack import ROOT, Stack

BUCKET = "attachments"
#: moto checks no signature, but denies anonymous requests.
_AUTHORIZATION = {"authorization": "AWS4-HMAC-SHA256 Credential=test/20270101/us-east-1/s3/aws4_request"}


class S3Server:
    """A running server, with one bucket."""

    def __init__(self, folder: Path) -> None:
        port = find_free_port()
        self.url = f"http://127.0.0.1:{port}"
        #: Sends requests to the bucket.
        self.client = httpx.Client(base_url=f"{self.url}/{BUCKET}", headers=_AUTHORIZATION, trust_env=False)
        self._delay_path = folder / "delay"
        self.set_delay(0)
        python = ROOT / f".venv-{NEWEST}-s3/bin/python"
        command = [str(python), "-m", "dev.s3", str(port), str(self._delay_path)]
        self.component = Component("s3", command, env=self.environment, log=folder / "s3.log", cwd=ROOT)

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which a client of AWS contacts nothing but this server."""
        return {
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": self.url,
        }

    def create_bucket(self) -> None:
        """Wait until the server listens, and create the bucket."""
        for _ in range(600):
            with contextlib.suppress(httpx.ConnectError):
                self.client.put("", timeout=120).raise_for_status()
                return
            time.sleep(0.2)
        raise RuntimeError(f"The S3 server did not start:\n{self.component.log.read_text()}")

    def set_delay(self, seconds: float) -> None:
        """Make each request take this much longer."""
        self._delay_path.write_text(str(seconds))

    @contextlib.contextmanager
    def freeze(self) -> Iterator[None]:
        """Accept connections, and never answer."""
        os.kill(self.component.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.component.pid, signal.SIGCONT)


@contextlib.contextmanager
def start_s3_server() -> Iterator[S3Server]:
    """Run a server with an empty bucket."""
    with tempfile.TemporaryDirectory(prefix="handoff-s3-") as folder:
        server = S3Server(Path(folder))
        try:
            server.create_bucket()
            yield server
        finally:
            server.client.close()
            kill_components([server.component])


@contextlib.contextmanager
def start_airflow(
    version: str,
    server: S3Server,
    dags_folder: Path | Sequence[Path],
    dag_files: Sequence[str] = (),
    env: Mapping[str, str] | None = None,
) -> Iterator[Stack]:
    """Run an Airflow with the Amazon provider, PostgreSQL, and the connection ``files`` in its database."""
    env = {
        **server.environment,
        "AIRFLOW__HANDOFF__FILES_PATH": f"s3://files@{BUCKET}/handoff",
        **(env or {}),
    }
    with Stack(f"{version}-s3", dags_folder, database="postgresql", env=env, dag_files=dag_files) as stack:
        connection = {"connection_id": "files", "conn_type": "aws", "login": "test", "password": "made-up"}
        connection["extra"] = f'{{"endpoint_url": "{server.url}"}}'
        stack.client().post("/api/v2/connections", json=connection).raise_for_status()
        yield stack


def _serve(port: str, delay_path: str) -> None:
    from moto.server import DomainDispatcherApplication, create_backend_app
    from werkzeug.serving import run_simple

    app = DomainDispatcherApplication(create_backend_app)

    def delay_request(environ, start_response):
        time.sleep(float(Path(delay_path).read_text() or 0))
        return app(environ, start_response)

    run_simple("127.0.0.1", int(port), delay_request, threaded=True)


if __name__ == "__main__":
    _serve(*sys.argv[1:])
