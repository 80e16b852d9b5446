"""A run that waits for answers from outside: an api-server on loopback beside it."""

from __future__ import annotations

import contextlib
import json
import shlex
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import yaml

from airflow_handoff._airflow import dagtest, inprocess
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.testing.human import People
from airflow_handoff.testing.script import AskedRequest, Script

#: Seconds between two looks for an answer.
LOOK_EVERY = 0.5
#: Seconds that the api-server may take to start, and to stop.
START_LIMIT, STOP_LIMIT = 120.0, 15.0


class NotServed(HandoffError):
    """The api-server did not start."""


@contextlib.contextmanager
def served(folder: Path, say: Callable[[str], None]) -> Iterator[str]:
    """Start an api-server for the private database; it ends with this context.

    :raises NotServed: if it does not answer in time.
    """
    port = _free_port()
    address = f"http://127.0.0.1:{port}"
    process = inprocess.serve_api(port)
    try:
        _wait(process, address)
        profiles = folder / "profiles.yaml"
        profiles.touch(mode=0o600)
        profiles.write_text(yaml.safe_dump({"default": {"url": address, "token": _token(address)}}))
        say(f"waiting for answers at {address}/required_actions")
        say(f"or: export HANDOFF_PROFILES={shlex.quote(str(profiles))}; handoff pending")
        yield address
    finally:
        process.terminate()
        try:
            process.wait(STOP_LIMIT)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def _wait(process: subprocess.Popen[bytes], address: str) -> None:
    give_up = time.monotonic() + START_LIMIT
    while process.poll() is None and time.monotonic() < give_up:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{address}/api/v2/version", timeout=5):  # noqa: S310
            return
        time.sleep(0.3)
    raise NotServed("The api-server did not start: its log above says why.")


def _token(address: str) -> str:
    # Where everybody is an admin, anybody gets a token.
    with urllib.request.urlopen(f"{address}/auth/token", timeout=30) as response:  # noqa: S310
        token: str = json.load(response)["access_token"]
        return token


class Visitors(People):
    """Waits for what comes in through the api-server."""

    def __init__(self, script: Script, say: Callable[[str], None], address: str) -> None:
        super().__init__(script)
        self.say, self.address = say, address

    def noticed(self, request: AskedRequest) -> None:
        """Print the request."""
        self.say(str(request))

    def decide(self, waiting: list[dagtest.Waiting]) -> tuple[dagtest.Waiting, dagtest.Response] | None:
        """Take scripted answers first; then wait until one of the requests is answered or its time is up."""
        requests = [self.request(one) for one in waiting]
        if any(request.is_for(answer) for answer in self.script.answers for request in requests):
            return super().decide(waiting)
        while True:
            for one in waiting:
                if not dagtest.still_parked(one):
                    return None
                response = dagtest.look_again(one)
                if response is not None:
                    return one, response
                if one.deadline is not None and one.deadline <= self.clock.now():
                    return one, dagtest.Response(None)
            time.sleep(LOOK_EVERY)
