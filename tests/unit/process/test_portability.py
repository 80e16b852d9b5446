"""Run a program with the Linux features that macOS lacks hidden from the watchdog and the host."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
from types import SimpleNamespace

import psutil
import pytest

from airflow_handoff._process import Host, Phase, boot, build_allowed_environment, watchdog

HIDE_LINUX = """
import builtins, os, sys
sys.platform = "darwin"
vars(os).pop("waitid", None)
def hiding_proc(call):
    return lambda path, *args, **kwargs: call("/missing" if "/proc" in str(path) else path, *args, **kwargs)
builtins.open, os.stat, os.listdir = map(hiding_proc, (open, os.stat, os.listdir))
"""
PROGRAM = """
import socket, subprocess, sys
comm, logs = (socket.create_connection(("127.0.0.1", int(arg.split(":")[1]))) for arg in sys.argv[1:])
comm.recv(1)
print(subprocess.Popen(["sleep", "60"]).pid)
sys.exit(3)
"""


@pytest.mark.slow
@pytest.mark.needs("ps")
def test_program_runs_without_linux_features(monkeypatch: pytest.MonkeyPatch) -> None:
    """The exit code arrives, the orphaned child is terminated, and ``ps`` is not seen as a survivor."""
    monkeypatch.setattr(boot, "_BOOT_SCRIPT", HIDE_LINUX + boot._BOOT_SCRIPT)
    monkeypatch.delattr(socket, "AF_NETLINK", raising=False)
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    output, messages = bytearray(), []
    channels = dict.fromkeys(
        ("receive_comm", "receive_logs", "receive_stdout", "receive_stderr"), output.extend
    )
    with contextlib.closing(
        Host(SimpleNamespace(handle_connect=lambda: host.send(b"!"), **channels))
    ) as host:
        handle = host._handle_control
        host._handle_control = lambda message: (messages.append(message), handle(message))
        host.launch([sys.executable, "-c", PROGRAM], {"PATH": os.environ["PATH"]}, startup_timeout=60)
        while host.phase is not Phase.ENDED:
            host.handle_events(1)
    assert messages[1:] == [(watchdog.EXITED, 3), (watchdog.GONE, 0)]
    with contextlib.suppress(psutil.NoSuchProcess):
        assert psutil.Process(int(output)).status() == psutil.STATUS_ZOMBIE


def test_ca_certificates_are_passed_but_credentials_are_not() -> None:
    """Programs can verify servers that use a company CA."""
    host = dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "AWS_CA_BUNDLE", "AWS_ROLE_ARN"), "x")
    assert build_allowed_environment(host).withheld_names == ("AWS_ROLE_ARN",)
