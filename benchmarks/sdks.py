"""Measure the SDKs' launch time, request rate and encoding speed. Exit with 1 if a target is missed.

The script builds the programs with cc, cargo and go, and runs them in turns. Rust is built as its README
describes and compared with C; both are statically linked. Python is compared with a script that uses only the
standard library. Round trips run on one core. Targets apply to medians; on a busy machine, use ``--judge
best``.

Rust and Go also read and write an XCom of flat rows, and one of nested orders. The peer is a minimal client
that uses rmp-serde or vmihailenco/msgpack and its own socket. These figures are CPU time.

Finally, the conformance test suite is timed with the Rust target. The results are saved in
``results/sdks.json``, unless ``--runs`` or ``--rounds`` is below its default.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import random
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import msgpack

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import describe_machine, load_results, save_results  # noqa: E402
from dev.bundles import pack_program  # noqa: E402

HERE = ROOT / "benchmarks" / "sdks"
RUST = ROOT / "sdks" / "rust"
SDK = ROOT / "sdks" / "python" / "src"

Command = list[str]


def build(folder: Path) -> dict[str, Command]:
    """Build the programs and return the command of each contestant."""
    wire, go = folder / "wire", folder / "go"
    subprocess.run(
        ["cc", "-std=c23", "-O2", "-s", "-static", "-D_GNU_SOURCE", HERE / "wire.c", "-o", wire], check=True
    )
    subprocess.run(
        ["go", "build", "-o", go], cwd=HERE / "go", check=True, env={**os.environ, "CGO_ENABLED": "0"}
    )
    python = getattr(sys, "_base_executable", sys.executable)
    (folder / "installed").mkdir()
    (folder / "installed" / "msgpack").symlink_to(Path(msgpack.__file__).parent)
    os.environ["PYTHONPATH"] = f"{SDK}:{folder / 'installed'}"
    sdk = [python, "-m", "airflow_handoff_sdk.run", str(HERE / "round_trips.py")]
    return {
        "c-static": [str(wire)],
        "rust": [str(build_rust(folder, RUST, "--example", "tasks") / "examples" / "tasks")],
        "go": [str(go)],
        "bare-python": [python, str(HERE / "bare.py")],
        "python": sdk,
        "python-alone": ["env", f"PYTHONPATH={SDK}", *sdk],
    }


def read_cargo_config(host: str) -> str:
    """Return the cargo configuration from the Rust README, adapted to this machine."""
    blocks = re.findall(r"^```toml\n(.*?)^```", (RUST / "README.md").read_text(), re.DOTALL | re.MULTILINE)
    (config,) = (block for block in blocks if "rustflags" in block)
    return str(config).replace("x86_64-unknown-linux-gnu", host)


def build_rust(folder: Path, crate: Path, *targets: str) -> Path:
    """Build a crate with the README's settings and return the output directory."""
    about = subprocess.run(["rustc", "-vV"], check=True, capture_output=True, text=True).stdout
    host = next(line.split()[1] for line in about.splitlines() if line.startswith("host:"))
    config = folder / "config.toml"
    config.write_text(read_cargo_config(host))
    target = Path(os.environ.get("CARGO_TARGET_DIR", RUST / "target"))
    cargo = ["cargo", "build", "-q", "--release", *targets, f"--config={config}", f"--target-dir={target}"]
    # RUSTFLAGS would override the configuration.
    environment = {name: value for name, value in os.environ.items() if name != "RUSTFLAGS"}
    subprocess.run(cargo, cwd=crate, check=True, env=environment)
    return target / host / "release"


def measure_conformance(folder: Path) -> float:
    """Return the duration of the conformance test suite with the Rust target, excluding its build."""
    built = build_rust(folder, RUST, "--example", "conformance")
    source, bundle = RUST / "conformance" / "target.rs", folder / "conformance"
    pack_program(built / "examples" / "conformance", bundle, source)
    suite = [sys.executable, "-m", "airflow_handoff.cli", "conformance", "run", "--quiet"]
    claims = ["--manifest", str(RUST / "capabilities.yaml"), "--bundle", str(bundle), "--", str(bundle)]
    began = time.perf_counter()
    done = subprocess.run([*suite, *claims], check=False, capture_output=True, text=True)
    took = time.perf_counter() - began
    if done.returncode:
        raise SystemExit(f"The conformance suite exited with {done.returncode}.\n{done.stdout}{done.stderr}")
    return took


def build_startup_frame(task_id: str = "round_trips") -> bytes:
    """Return a captured ``StartupDetails`` frame that is addressed to a task of this benchmark."""
    vector = json.loads((ROOT / "tests" / "vectors" / "StartupDetails.json").read_text())[0]
    payload = bytes.fromhex(vector["hex"])[4:]
    for old, new in ((b"\xa8n_timing", msgpack.packb(task_id)), (b"\xa6dag_id\xa1d", b"\xa6dag_id\xa3dag")):
        payload = payload.replace(old, new)
    return len(payload).to_bytes(4, "big") + payload


def build_environment(rounds: int) -> dict[str, str]:
    """Return the environment of a contestant. Python can import ``msgpack``."""
    return {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": os.environ.get("PYTHONPATH", ""),
        "HANDOFF_ROUNDS": str(rounds),
    }


def listen() -> tuple[socket.socket, str]:
    """Return a listening socket and its address."""
    server = socket.create_server(("127.0.0.1", 0))
    server.settimeout(60)
    return server, f"127.0.0.1:{server.getsockname()[1]}"


def read_frame(sock: socket.socket) -> bytes:
    """Return the payload of one frame."""
    size = int.from_bytes(sock.recv(4, socket.MSG_WAITALL), "big")
    return sock.recv(size, socket.MSG_WAITALL)


def measure_launch(command: Command, frame: bytes) -> float:
    """Return the milliseconds from the start of a process to the first request of its user code."""
    (comm_server, comm), (logs_server, logs) = listen(), listen()
    reply = bytes.fromhex(
        "83a36b6579a27631a576616c7565a976616c75655f6f6e65a474797065ae5661726961626c65526573756c74"
    )
    with comm_server, logs_server:
        began = time.perf_counter()
        process = subprocess.Popen([*command, f"--comm={comm}", f"--logs={logs}"], env=build_environment(1))
        peer, _ = comm_server.accept()
        log, _ = logs_server.accept()
        with peer, log:
            peer.sendall(frame)
            read_frame(peer)
            took = (time.perf_counter() - began) * 1000
            for body in (reply, b"\xc0"):
                payload = b"\x93\x01" + body + b"\xc0" if body is reply else b"\x93\x02\xc0\xc0"
                peer.sendall(len(payload).to_bytes(4, "big") + payload)
                if body is reply:
                    read_frame(peer)
        if process.wait(60):
            raise SystemExit(f"{command[0]} ended with {process.returncode}")
    return took


def measure_round_trips(command: Command, frame: bytes, wire: str, rounds: int) -> float:
    """Return the requests per second of one contestant against the C supervisor."""
    supervisor = subprocess.Popen([wire, "serve"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert supervisor.stdin is not None
    assert supervisor.stdout is not None
    with supervisor:
        supervisor.stdin.write(frame)
        supervisor.stdin.close()
        comm, logs = supervisor.stdout.readline().split()
        addresses = [f"--comm=127.0.0.1:{comm.decode()}", f"--logs=127.0.0.1:{logs.decode()}"]
        subprocess.run([*command, *addresses], env=build_environment(rounds), check=True, timeout=120)
        count, nanoseconds = supervisor.stdout.readline().split()
    return (int(count) - 1) / int(nanoseconds) * 1e9


def serve_rows(sock: socket.socket, rows: list[dict[str, Any]]) -> Any:
    """Serve the rows as an XCom, check that they are written back unchanged, and return the task's result."""
    encoded, result = msgpack.packb({"key": "return_value", "value": rows, "type": "XComResult"}), None
    with sock:
        while frame := read_frame(sock):
            number, body, *_ = msgpack.unpackb(frame)
            reading = body == "GetXCom" or body.get("type") == "GetXCom"
            if not reading and body.get("key") == "return_value":
                result = body["value"]
            elif not reading and body.get("value", rows) != rows:
                raise SystemExit("The rows were changed in transit.")
            reply = b"\x92" + msgpack.packb(number) + (encoded if reading else b"\xc0")
            sock.sendall(len(reply).to_bytes(4, "big") + reply)
    return result


def build_payloads() -> dict[str, list[dict[str, Any]]]:
    """Return 100,000 flat rows, and 20,000 orders with nested rows, a map and timestamps."""
    rows = [
        {"id": n, "customer": f"customer-{n % 5000}", "amount": n * 0.37, "quantity": n % 20,
         "paid": n % 3 != 0, "note": None if n % 4 else "gift wrap"}
        for n in range(100_000)
    ]  # fmt: skip
    orders = [
        {"id": n, "placed_at": f"2026-11-{1 + n % 28:02}T09:{n % 60:02}:00Z",
         "paid_at": "2026-12-01T12:00:00Z" if n % 3 else None,
         "labels": {"channel": "web", "region": f"region-{n % 7}"}, "lines": rows[3 * n : 3 * n + 3]}
        for n in range(20_000)
    ]  # fmt: skip
    return {"rows": rows, "orders": orders}


def measure_transfer(
    command: Command, task_id: str, records: list[dict[str, Any]], side: str
) -> dict[str, float]:
    """Return the CPU milliseconds that a new process needs to read and to write the records."""
    (server, comm), (logs_server, logs) = listen(), listen()
    command = [*command, f"--comm={comm}", f"--logs={logs}"]
    env = {**build_environment(1), "HANDOFF_PEER": comm, "HANDOFF_SIDE": side}
    with server, logs_server, subprocess.Popen(command, env=env), ThreadPoolExecutor() as pool:
        task, _ = server.accept()
        task.sendall(build_startup_frame(task_id))
        peer = pool.submit(serve_rows, server.accept()[0], records)
        times = serve_rows(task, records)
        peer.result()
    return times


def compare_codecs(folder: Path, pairs: int = 10) -> dict[str, dict[str, Any]]:
    """Compare the SDKs with the libraries in pairs of processes, alternating which one runs first."""
    go = folder / "go"
    subprocess.run(
        ["go", "build", "-o", go], cwd=HERE / "go", check=True, env={**os.environ, "CGO_ENABLED": "0"}
    )
    programs = {"rust": [str(build_rust(folder, HERE / "rust") / "rows")], "go": [str(go)]}
    figures = {}
    for (language, command), (name, records) in itertools.product(programs.items(), build_payloads().items()):
        orders = itertools.islice(itertools.cycle([("sdk", "library"), ("library", "sdk")]), pairs)
        runs = [{side: measure_transfer(command, name, records, side) for side in order} for order in orders]
        for step in ("read", "write"):
            each = [run["sdk"][step] / run["library"][step] for run in runs]
            figures[f"{language}_{step}_{name}"] = {
                **{side: round(statistics.median(run[side][step] for run in runs), 1) for side in runs[0]},
                "range": [round(min(each), 2), round(max(each), 2)],
            }
    return figures


def check_codec_targets(figures: dict[str, dict[str, Any]]) -> dict[str, bool]:
    """Return whether each ratio of medians meets its target."""
    return {f"{name} <= 1.3": one["sdk"] / one["library"] <= 1.3 for name, one in figures.items()}


def update_codecs() -> int:
    """Measure only the codecs, and replace their figures in the saved results."""
    with tempfile.TemporaryDirectory() as folder:
        figures = compare_codecs(Path(folder))
    saved = load_results("sdks")
    saved["codec_cpu_ms"] = figures
    saved["kept"] |= check_codec_targets(figures)
    save_results("sdks", saved)
    print(json.dumps(figures))
    return 0 if all(check_codec_targets(figures).values()) else 1


def measure_in_turns(contestants: dict[str, Command], runs: int, measure: Callable[[Command], float]) -> Any:
    """Return every contestant's figures, taken in turns; the first turn warms up and does not count."""
    figures: dict[str, list[float]] = {name: [] for name in contestants}
    for turn in range(runs + 1):
        # The previous process affects the next one's launch, so the order varies.
        for name, command in random.sample(list(contestants.items()), len(contestants)):
            figure = measure(command)
            if turn:
                figures[name].append(figure)
    return figures


def reduce_figures(figures: dict[str, list[float]], pick: Callable[[list[float]], float]) -> dict[str, float]:
    """Reduce the measurements of each contestant to one figure."""
    return {name: pick(values) for name, values in figures.items()}


def round_figures(figures: dict[str, float], digits: int | None) -> dict[str, float]:
    """Return figures as they are printed."""
    return {name: round(figure, digits) for name, figure in figures.items()}


def pin_to_one_core() -> None:
    """Pin this process and its children to one core, if the system supports that.

    A round trip across cores takes three times as long, and the scheduler's placement is unpredictable.
    """
    if hasattr(os, "sched_setaffinity"):
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})


def compute_ratios(launch_ms: dict[str, float], per_second: dict[str, float]) -> dict[str, float]:
    """Return the ratios that have targets."""
    return {
        "rust_launch_to_static_c": round(launch_ms["rust"] / launch_ms["c-static"], 3),
        "python_launch_to_bare": round(launch_ms["python"] / launch_ms["bare-python"], 3),
        "rust_round_trips_to_c": round(per_second["rust"] / per_second["c-static"], 3),
        "python_round_trips_to_bare": round(per_second["python"] / per_second["bare-python"], 3),
        "python_alone_round_trips_to_bare": round(per_second["python-alone"] / per_second["bare-python"], 3),
    }


def main() -> int:
    """Run the benchmarks and compare the results with the targets."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=40, help="launches of each contestant (default: 40)")
    parser.add_argument("--rounds", type=int, default=20000, help="requests of one run (default: 20000)")
    parser.add_argument("--judge", choices=("median", "best"), default="median", help="(default: median)")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--codecs", action="store_true", help="measure and save only the codec figures")
    options = parser.parse_args()
    if options.codecs:
        return update_codecs()
    with tempfile.TemporaryDirectory() as folder:
        contestants = build(Path(folder))
        frame = build_startup_frame()
        suite = measure_conformance(Path(folder))
        wire = contestants["c-static"][0]
        figures = compare_codecs(Path(folder))
        launches = measure_in_turns(contestants, options.runs, lambda c: measure_launch(c, frame))
        pin_to_one_core()
        natives = {name: contestants[name] for name in ("c-static", "rust", "go")}
        trips = measure_in_turns(natives, 15, lambda c: measure_round_trips(c, frame, wire, options.rounds))
        both = {name: contestants[name] for name in ("bare-python", "python", "python-alone")}
        trips |= measure_in_turns(
            both, 15, lambda c: measure_round_trips(c, frame, wire, options.rounds // 4)
        )
    middle = reduce_figures(launches, statistics.median), reduce_figures(trips, statistics.median)
    quick = reduce_figures(launches, min), reduce_figures(trips, max)
    result: dict[str, Any] = {
        "machine": describe_machine(),
        "codec_cpu_ms": figures,
        "launch_ms": round_figures(middle[0], 2),
        "launch_ms_best": round_figures(quick[0], 2),
        "round_trips_per_second": round_figures(middle[1], None),
        "round_trips_per_second_best": round_figures(quick[1], None),
        "conformance_seconds": round(suite, 1),
        "median": compute_ratios(*middle),
        "best": compute_ratios(*quick),
    }
    judged = result[options.judge]
    kept = {
        **check_codec_targets(figures),
        "rust_launch_to_static_c <= 1.2": judged["rust_launch_to_static_c"] <= 1.2,
        "python_launch_to_bare <= 1.3": judged["python_launch_to_bare"] <= 1.3,
        "rust_round_trips_to_c >= 0.8": judged["rust_round_trips_to_c"] >= 0.8,
        "python_round_trips_to_bare >= 0.7": judged["python_round_trips_to_bare"] >= 0.7,
        "python_alone_round_trips_to_bare >= 0.5": judged["python_alone_round_trips_to_bare"] >= 0.5,
        "conformance_seconds <= 60": suite <= 60,
    }
    report = {**result, "kept": kept}
    if options.runs >= parser.get_default("runs") and options.rounds >= parser.get_default("rounds"):
        save_results("sdks", report)
    if options.json:
        print(json.dumps(report, indent=2))
    else:
        for name, figure in result.items():
            print(f"{name}: {figure}")
        for target, met in kept.items():
            print(f"{'met' if met else 'MISSED'}: {target}")
    return 0 if all(kept.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
