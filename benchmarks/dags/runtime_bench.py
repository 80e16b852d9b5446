"""Run the same program as a plain subprocess and through ``ExternalRuntimeOperator``."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

from airflow.sdk import dag, task

from airflow_handoff.operators.runtime import ExternalRuntimeOperator

PROGRAM = str(Path(__file__).parents[1] / "programs" / "launch.py")


@task
def bare() -> float:
    """Start the program, send a prerecorded handshake, and return its result."""
    frame = Path(os.environ["HANDOFF_BENCH_FRAME"]).read_bytes()
    servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    comm, logs = (f"127.0.0.1:{server.getsockname()[1]}" for server in servers)
    addresses = [f"--comm={comm}", f"--logs={logs}"]
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", PROGRAM, *addresses]
    program = subprocess.Popen(command, env={**os.environ, "PYTHONPATH": os.environ["HANDOFF_BENCH_SDK"]})
    (peer, _), _ = [server.accept() for server in servers]
    peer.sendall(frame)
    size = int.from_bytes(peer.recv(4, socket.MSG_WAITALL), "big")
    request = peer.recv(size, socket.MSG_WAITALL)
    program.kill()
    program.wait()
    import msgspec

    return float(msgspec.msgpack.decode(request)[1]["value"])


def hosted() -> ExternalRuntimeOperator:
    """Run the program through the operator."""
    return ExternalRuntimeOperator(
        task_id="hosted",
        runtime="airflow_handoff.coordinators.PythonCoordinator",
        runtime_kwargs={"module": PROGRAM, "python_executable": sys.executable},
    )


@dag(schedule=None)
def runtime_bench() -> None:
    """One task of each kind, one after the other."""
    bare() >> hosted()


@dag(schedule=None)
def runtime_bench_turned() -> None:
    """Reverse the order, because the first task of a run can be slower."""
    hosted() >> bare()


runtime_bench()
runtime_bench_turned()
