"""``make demo``, with and without a terminal."""

from __future__ import annotations

import os
import pty
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

import httpx
import psutil
import pytest
from dev.stack import ROOT

from tests.system.running_programs import is_gone

DEMO = [sys.executable, str(ROOT / "scripts" / "demo.py")]
TIMEOUT_FACTOR = 400.0
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="reads a pseudo-terminal as Linux has it")


class Terminal:
    """A program on a pseudo-terminal."""

    def __init__(self, command: Sequence[str]) -> None:
        self.shown = ""
        self.deadline = time.monotonic() + TIMEOUT_FACTOR
        self.pid, self.screen = pty.fork()
        if self.pid == 0:
            os.chdir(ROOT)
            # Make's error messages depend on the locale.
            os.execvpe(command[0], command, {**os.environ, "LANGUAGE": "en"})

    def read(self) -> None:
        """Read output for up to half a second."""
        assert time.monotonic() < self.deadline, self.shown
        if not select.select([self.screen], [], [], 0.5)[0]:
            return
        try:
            self.shown += os.read(self.screen, 65536).decode(errors="replace")
        except OSError:  # the other side is closed
            time.sleep(0.1)

    def until(self, text: str) -> None:
        """Read until the text appears, and fail if the program exits first."""
        while text not in self.shown:
            assert psutil.Process(self.pid).status() != psutil.STATUS_ZOMBIE, self.shown
            self.read()

    def type(self, text: str) -> None:
        """Type on the keyboard."""
        os.write(self.screen, text.encode())

    def exit_code(self) -> int:
        """Read to the end and return the exit code."""
        while (ended := os.waitpid(self.pid, os.WNOHANG))[0] == 0:
            self.read()
        return os.waitstatus_to_exitcode(ended[1])

    def processes(self) -> list[psutil.Process]:
        """Return all processes below the program."""
        return psutil.Process(self.pid).children(recursive=True)


@contextmanager
def terminal(*command: str) -> Iterator[Terminal]:
    """Run a program on a terminal, and always clean up its processes."""
    opened = Terminal(command)
    started: list[psutil.Process] = []
    try:
        opened.until("[y/n]")
        started = opened.processes()
        assert len(started) >= 3
        yield opened
        assert not [process for process in started if not is_gone(process.pid)]
    finally:
        for process in started:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        os.close(opened.screen)


@pytest.mark.smoke
def test_without_a_terminal_it_approves_and_ends_well():
    """The demo goes from the question to the end by itself and exits 0."""
    done = subprocess.run(
        DEMO, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_FACTOR, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "waiting for approval" in done.stdout
    assert re.search(r"Train to Hamburg +Jan 11, 2027 +54.90", done.stdout)
    assert not re.search("curl|TOKEN|password", done.stdout)
    assert re.search(r"awaiting_input +✓ +✓ +✓", done.stdout)
    assert "receipt: success (JavaScript" in done.stdout
    # The same program, from a Python task.
    assert "copy: success" in done.stdout
    assert "accounting_post: success" in done.stdout
    assert "chose Approve; Dag run state: success" in done.stdout


@pytest.mark.full
@on_linux
def test_a_link_answers_and_airflow_stays_up_until_ctrl_c():
    """``make demo KEEP=1`` prompts again after invalid input, and its link and login work."""
    with terminal("make", "demo", "KEEP=1") as demo:
        assert "/handoff/answer?dag_id=expense_receipt&run_id=demo&task_id=manager_approval" in demo.shown
        assert "handoff approve demo manager_approval" in demo.shown
        assert "curl -X PATCH" in demo.shown
        demo.type("maybe\n")
        demo.until("y or n?")
        link = re.search(r"link: +(http://127\.0\.0\.1:\d+/handoff/link\?token=[\w.-]+)", demo.shown)[1]
        page = httpx.get(link, trust_env=False).text
        for title in ("Mira Holm claims", "Confirm the approval"):
            assert f"<title>{title}" in page
            inputs = [dict(re.findall(r'(\w+)="([^"]*)"', tag)) for tag in re.findall(r"<input [^>]*>", page)]
            values = {one["name"]: one.get("value", "") for one in inputs if one.get("type") != "checkbox"}
            answer = {**values, "option": "Approve"}
            sent = httpx.post(link.partition("?")[0], data=answer, trust_env=False, timeout=60)
            assert sent.status_code == 200
            page = sent.text
        assert "Nothing is saved yet" not in page
        demo.until("answered elsewhere")
        demo.until("Press Ctrl-C")
        assert "chose Approve; Dag run state: success" in demo.shown
        url = re.search(r"running at (http://127\.0\.0\.1:\d+)", demo.shown)[1]
        users = re.findall(r"^  (\w+) +(\w+) +password (\S+)\s*$", demo.shown, re.MULTILINE)
        assert [role for _, role, _ in users] == ["admin", "user", "user"]
        for name, _, password in users:
            login = {"username": name, "password": password}
            token = httpx.post(f"{url}/auth/token", json=login, trust_env=False).json()["access_token"]
            runs = httpx.get(
                f"{url}/api/v2/dags/expense_receipt/dagRuns",
                headers={"Authorization": f"Bearer {token}"},
                trust_env=False,
            )
            assert [run["state"] for run in runs.json()["dag_runs"]] == ["success"]
        demo.type("\x03")
        assert demo.exit_code() != 0  # The exit code of make, not of the demo.
        assert "Stopped" in demo.shown
        assert "Error 130" in demo.shown
