"""
The scenarios of ``make bench-language``, for Handoff's coordinators and Airflow's.

This script measures one scenario and prints JSON for ``language.py``. The API server is mocked in-process to
exclude its latency.
"""

from __future__ import annotations

import gc
import hashlib
import json
import os
import resource
import struct
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
ROOT = HERE.parent
KIT = (ROOT / "tests" / "runtimes" / "kit.py").read_text()
#: The schema of Airflow 3.4.1. An older one would slow Airflow's coordinators down by about 50%.
SCHEMA = "2026-12-01"
SIDES = ("ours", "stock")


class Client:
    """A minimal mock of Airflow's API client, without HTTP."""

    def __init__(self) -> None:
        self.task_instances = self.variables = self.xcoms = self
        self.asked = self.latest = 0.0
        self.headers: dict[str, str] = {}

    def start(self, *_: Any) -> Any:
        """Return a task context."""
        from airflow.sdk.api.datamodels._generated import TIRunContext

        now = datetime.now(tz=UTC).isoformat()
        run = {
            "dag_id": "d", "run_id": "r", "logical_date": None, "data_interval_start": None,
            "data_interval_end": None, "run_after": now, "start_date": now, "end_date": None,
            "run_type": "manual", "state": "running", "conf": {}, "consumed_asset_events": [],
            "partition_key": None, "note": None,
        }  # fmt: skip
        return TIRunContext.model_validate({"dag_run": run, "max_tries": 0, "should_retry": False})

    def heartbeat(self, *_: Any, **__: Any) -> None:
        """Ignore a heartbeat."""

    def succeed(self, *_: Any, **__: Any) -> None:
        """Ignore the final state."""

    finish = succeed

    def get(self, *arguments: Any, **_: Any) -> Any:
        """Return a variable or an empty XCom."""
        from airflow.sdk.api.datamodels._generated import VariableResponse, XComResponse

        if len(arguments) == 1:
            self.latest = time.time()
            self.asked = self.asked or self.latest
            return VariableResponse(key="v", value="x" * 50)
        return XComResponse(key="k", value=None)


def build_http_client(folder: Path) -> Any:
    """Return Airflow's API client with a mock server that streams XComs from and to files."""
    import httpx2
    from airflow.sdk.api.client import Client as AirflowClient

    class Body(httpx2.SyncByteStream):
        def __iter__(self) -> Iterator[bytes]:
            yield b'{"key":"return_value","value":'
            with (folder / "pulled.json").open("rb") as file:
                yield from iter(lambda: file.read(65536), b"")
            yield b"}"

    class Server(httpx2.BaseTransport):
        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            if not request.url.path.endswith("/return_value"):
                return httpx2.Response(404, json={"detail": "Not found"})
            if request.method == "POST":
                with (folder / "pushed.json").open("wb") as file:
                    file.writelines(request.stream)
                return httpx2.Response(201, json="ok")
            return httpx2.Response(200, stream=Body())

    class WithTasks(AirflowClient):
        asked = latest = 0.0
        task_instances = Client()

    return WithTasks(base_url="http://127.0.0.1:9", token="", transport=Server())


def build_coordinator(side: str, *command: str) -> Any:
    """Return Handoff's or Airflow's coordinator for a command."""
    if side == "ours":
        from airflow_handoff.coordinators.base import SubprocessCoordinator
        from airflow_handoff.coordinators.launch import Launch

        class Ours(SubprocessCoordinator):
            """Runs the program."""

            def launch(self, what: Any, **kwargs: Any) -> Any:
                """Run it."""
                return Launch(command=list(command), schema_version=SCHEMA)

        return Ours(pass_env=["HANDOFF_ROUNDS"])
    from airflow.sdk.coordinators._subprocess import SubprocessCoordinator as Stock

    class Theirs(Stock):
        """Runs the program."""

        def _build_execute_task_command(self, *, what: Any) -> Any:
            return list(command), SCHEMA

    return Theirs()


def run_task(coordinator: Any, folder: Path, client: Client) -> tuple[float, float, list[dict[str, Any]]]:
    """Run one task, and return its start time, end time and log."""
    from airflow.sdk.api.datamodels._generated import BundleInfo, TaskInstance
    from airflow.sdk.execution_time.supervisor import _configure_logging

    ti = TaskInstance(
        id=uuid.uuid4(), task_id="t", dag_id="d", run_id="r", try_number=1, dag_version_id=uuid.uuid4()
    )
    path = folder / f"{uuid.uuid4().hex}.log"
    logger, file = _configure_logging(str(path), client)  # type: ignore[arg-type]
    client.asked = 0.0
    begun = time.time()
    coordinator.execute_task(
        what=ti, dag_rel_path="x.py", bundle_info=BundleInfo(name="b"), client=client, logger=logger,
        subprocess_logs_to_stdout=False,
    )  # fmt: skip
    over = time.time()
    file.close()
    lines = [json.loads(line) for line in path.read_bytes().splitlines()[-50:]]
    path.unlink()
    return begun, over, [*lines, {"event": "asked", "at": client.asked, "until": client.latest}]


def read_logged_time(lines: list[dict[str, Any]], event: str) -> float:
    """Return the time that the program logged for an event."""
    return float(next(line["at"] for line in lines if line["event"] == event))


def run_script_in_turns(
    folder: Path, body: str, pairs: int, metric: Callable[..., float]
) -> dict[str, list[float]]:
    """Run a script on both sides in turn."""
    script = folder / "program.py"
    script.write_text(KIT + body)
    coordinators = {side: build_coordinator(side, sys.executable, str(script)) for side in SIDES}
    return run_task_in_turns(folder, coordinators, pairs, metric)


def run_task_in_turns(
    folder: Path, coordinators: dict[str, Any], pairs: int, metric: Callable[..., float]
) -> dict[str, list[float]]:
    """Run the same task on both sides in turn."""
    client = Client()
    found: dict[str, list[float]] = {side: [] for side in SIDES}
    for number in range(pairs + 1):
        for side in SIDES if number % 2 else SIDES[::-1]:
            value = metric(*run_task(coordinators[side], folder, client))
            if number:  # the first pair imports
                found[side].append(value)
    return found


def measure_launch(folder: Path, pairs: int) -> dict[str, list[float]]:
    """Measure the seconds from the call to the first request of a C program with negligible startup time."""
    from airflow.sdk.coordinators.executable import ExecutableCoordinator as Stock

    from airflow_handoff.coordinators import ExecutableCoordinator

    root = folder / "bundles"
    root.mkdir()
    write_bundle(root / "wire", build_c_program(folder).read_bytes(), "d")
    name_dag_bundle(root)
    coordinators = {"ours": ExecutableCoordinator(), "stock": Stock()}
    return run_task_in_turns(
        folder, coordinators, pairs, lambda begun, over, lines: read_logged_time(lines, "asked") - begun
    )


def build_c_program(folder: Path) -> Path:
    """Build a program that asks for a variable, HANDOFF_ROUNDS times."""
    binary = folder / "wire"
    subprocess.run(
        ["cc", "-std=c23", "-O2", "-s", "-D_GNU_SOURCE", HERE / "sdks" / "wire.c", "-o", binary], check=True
    )
    return binary


def measure_tail(folder: Path, pairs: int) -> dict[str, list[float]]:
    """Seconds from the end of the process to the end of the task."""
    body = 'succeed(); say("exit", at=time.time()); os._exit(0)'
    return run_script_in_turns(
        folder, body, pairs, lambda begun, over, lines: over - read_logged_time(lines, "exit")
    )


def measure_logs(folder: Path, pairs: int) -> dict[str, list[float]]:
    """Log lines per second."""
    count = 30_000
    body = f"""
line = b'{{"event":"' + b"x" * 60 + b'","level":"info","logger":"a.b"}}\\n'
begun = time.time()
for _ in range({count} // 100): logs.sendall(line * 100)
say("begun", at=begun); succeed(); os._exit(0)
"""
    return run_script_in_turns(
        folder, body, pairs, lambda b, over, lines: count / (over - read_logged_time(lines, "begun"))
    )


def measure_round_trips(folder: Path, pairs: int) -> dict[str, list[float]]:
    """
    Measure the round trips per second of a C program.

    Both processes are pinned to one core to reduce noise. The program gets a separate session on both sides,
    as it always does with Handoff, because outside containers Linux divides CPU time by session first.
    """
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    count = 5_000
    os.environ["HANDOFF_ROUNDS"] = str(count)
    program = ["setsid", "--wait", str(build_c_program(folder))]

    def compute_rate(begun: float, over: float, lines: list[dict[str, Any]]) -> float:
        return (count - 1) / (lines[-1]["until"] - lines[-1]["at"])

    return run_task_in_turns(
        folder, {side: build_coordinator(side, *program) for side in SIDES}, pairs, compute_rate
    )


def write_xcom(folder: Path, shape: str) -> None:
    """Write the upstream XCom, using Airflow's serializer."""
    from airflow.sdk.serde import serialize

    def row(number: int) -> dict[str, Any]:
        day, amount = date(2026, 1, 1) + timedelta(number % 365), Decimal(number * 37) / 100
        return {
            "id": number,
            "customer": f"customer-{number % 5000}",
            "amount": number * 0.37,
            "quantity": number % 20,
            "paid": number % 3 != 0,
            "note": None if number % 4 else "gift wrap",
            **({"amount": amount, "day": day} if shape == "records" else {}),
        }

    value = "x" * 100_000_000 if shape == "string" else serialize([row(number) for number in range(100_000)])
    (folder / "pulled.json").write_text(json.dumps(value))


def measure_xcom(folder: Path, side: str) -> dict[str, float]:
    """Measure the supervisor's CPU seconds and peak megabytes while a program pulls and pushes an XCom."""
    import airflow.sdk.coordinators.executable  # noqa: F401  # ExecutableCoordinator loads it on both sides.

    script, pushed = folder / "program.py", folder / "pushed.json"
    coordinator = build_coordinator(side, sys.executable, str(script))
    script.write_text(KIT + "succeed()")
    run_task(coordinator, folder, build_http_client(folder))  # Exclude imports from the measured time.
    script.write_text(KIT + 'set_xcom(get_xcom("upstream")); succeed(); os._exit(0)')
    client, started = build_http_client(folder), time.process_time()
    run_task(coordinator, folder, client)
    seconds, peak = time.process_time() - started, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    assert json.loads(pushed.read_bytes()) == json.loads((folder / "pulled.json").read_bytes())
    pushed.unlink()
    return {"time": seconds, "memory": peak / 1024}


def measure_bundle_lookup(folder: Path, side: str) -> float:
    """Seconds to find the command of a task among the bundles of a folder, in this fresh process."""
    from airflow.sdk.api.datamodels._generated import TaskInstance
    from airflow.sdk.execution_time.schema import get_schema_version_migrator

    get_schema_version_migrator()  # Exclude half a second of imports that only one side needs.
    gc.collect()  # Collect the garbage from imports before timing.
    ti = TaskInstance(
        id=uuid.uuid4(), task_id="t", dag_id="dag_1000", run_id="r", try_number=1,
        dag_version_id=uuid.uuid4(),
    )  # fmt: skip
    if side == "ours":
        from airflow_handoff.coordinators import ExecutableCoordinator

        ours = ExecutableCoordinator(executables_root=folder)
        begun = time.perf_counter()
        command = list(ours.prepare(ti).launch.command)
    else:
        from airflow.sdk.coordinators.executable import ExecutableCoordinator as Stock

        stock = Stock()
        with stock._set_scan_roots([folder]):
            begun = time.perf_counter()
            command, _ = stock._build_execute_task_command(what=ti)
    taken = time.perf_counter() - begun
    assert command[0].endswith("bundle_1000")
    return taken


def make_bundles(folder: Path, count: int) -> None:
    """Write small bundles."""
    for number in range(count):
        write_bundle(
            folder / f"bundle_{number}", b"#!/bin/sh\nexit 0\n" + os.urandom(20_000), f"dag_{number}"
        )


def write_bundle(path: Path, binary: bytes, dag_id: str) -> None:
    """Write a bundle in the format of Airflow's own tools."""
    metadata = (
        f'airflow_bundle_metadata_version: "1.0"\nsdk:\n  language: go\n  version: "1"\n'
        f'  supervisor_schema_version: "{SCHEMA}"\nsource: main.go\n'
        f"dags:\n  {dag_id}:\n    tasks:\n    - t\n"
    ).encode()
    trailer = struct.pack(
        "<III32s12s8s", 0, len(metadata), 1, hashlib.sha256(binary).digest(), b"", b"AFBNDL01"
    )
    path.write_bytes(binary + metadata + trailer)
    path.chmod(0o755)


def name_dag_bundle(folder: Path) -> None:
    """Configure a directory as the task's Dag bundle, which Airflow's coordinators always open."""
    local = "airflow.dag_processing.bundles.local.LocalDagBundle"
    bundle = {"name": "b", "classpath": local, "kwargs": {"path": str(folder)}}
    os.environ["AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST"] = json.dumps([bundle])
    os.environ["AIRFLOW__CORE__LOAD_EXAMPLES"] = "False"  # Example Dags would add more bundles.


#: The scenarios that alternate both sides in this process.
PAIRED_SCENARIOS = {
    "launch": measure_launch,
    "tail": measure_tail,
    "logs": measure_logs,
    "trips": measure_round_trips,
}
#: The scenarios that need a new process for each run, and share a folder.
SINGLE_SCENARIOS = {"write_xcom": write_xcom, "xcom": measure_xcom, "bundles": measure_bundle_lookup}


def main() -> None:
    """Measure the scenario given on the command line."""
    scenario, argument = sys.argv[1:3]
    name_dag_bundle(HERE)
    if scenario in SINGLE_SCENARIOS:
        folder = Path(sys.argv[3])
        print(json.dumps(SINGLE_SCENARIOS[scenario](folder, argument)))
        return
    with tempfile.TemporaryDirectory() as name:
        print(json.dumps(PAIRED_SCENARIOS[scenario](Path(name), int(argument))))


if __name__ == "__main__":
    main()
