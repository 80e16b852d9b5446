"""A program's diagnostics reach the task log, or the log says that they do not."""

from __future__ import annotations

import pytest

from airflow_handoff._process import host
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")


def test_log_says_if_it_is_cut(stage, monkeypatch):
    """A busy worker is still reading when the timeout expires."""
    source = "succeed()\nprint('end of output')"
    complete = stage.script(source).text
    assert ("end of output" in complete, "The log is cut" in complete) == (True, False)
    monkeypatch.setattr(host, "MAX_DRAIN_SECONDS", 0)
    monkeypatch.setattr(host, "READ_CHUNK_BYTES", 1)
    read_channel = host.Host._read_channel

    def read_output_only_after_exit(self, name, *arguments):
        if name != "stdout" or self._stops_completed:
            read_channel(self, name, *arguments)

    monkeypatch.setattr(host, "DRAIN_IDLE_SECONDS", 60)
    monkeypatch.setattr(host.Host, "_read_channel", read_output_only_after_exit)
    result = stage.script(source)
    assert (result.state, "The log is cut" in result.text) == ("success", True)


def test_program_gets_rust_backtrace(stage, monkeypatch):
    """It needs no ``pass_env``."""
    monkeypatch.setenv("RUST_BACKTRACE", "full")
    assert (
        "trace: full"
        in stage.script("import os\nprint('trace:', os.getenv('RUST_BACKTRACE'))\nsucceed()").text
    )
