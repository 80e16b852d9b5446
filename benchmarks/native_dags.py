"""Compare the parsing of native Rust Dags and Python Dags: ``make bench-native-dags``.

Airflow's Dag processor parses a file with 100 four-task Dags and a file with one. The additional 99 Dags must
take at most half as much time and memory in Rust as in Python.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import save_results  # noqa: E402

SOURCES = ROOT / "benchmarks" / "native_dags"
LIMIT, COUNT = 0.5, 100
PYTHON = """
from datetime import datetime
from airflow.sdk import dag, task

START = datetime(2026, 1, 1)

def make(number):
    @dag(dag_id=f"python_{{number}}", schedule="@daily", start_date=START, params={{"limit": 3}})
    def made():
        @task(retries=2)
        def extract(): ...
        @task
        def transform(): ...
        @task
        def load(): ...
        @task
        def tell(): ...
        extract() >> transform() >> [load(), tell()]
    return made()

for number in range({count}):
    globals()[f"dag_{{number}}"] = make(number)
"""


def parse(path: Path, *, memory: bool) -> dict[str, Any]:
    """Parse one file as the Dag processor does, in this fresh process; return seconds and MB of memory."""
    import gc

    import psutil
    import structlog
    from airflow.dag_processing.lang_sdk_processor import LangSDKDagFileProcessorProcess

    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(40))
    this, peak, over = psutil.Process(), [0.0], threading.Event()

    def read_memory() -> float:
        found = 0
        for each in (this, *this.children(recursive=True)):
            try:
                found += each.memory_full_info().pss
            except psutil.Error:  # it has just ended
                continue
        return found / 1e6

    def watch() -> None:
        while not over.wait(0.002):
            peak[0] = max(peak[0], read_memory())

    file = {"path": path, "bundle_path": path.parent, "bundle_name": "dags", "dag_file_rel_path": path.name}
    file["logger"] = structlog.get_logger()
    gc.collect()
    before = read_memory()
    if memory:
        threading.Thread(target=watch, daemon=True).start()
    began = time.perf_counter()
    result = parse_python(file) if path.suffix == ".py" else LangSDKDagFileProcessorProcess.run(**file)
    seconds = time.perf_counter() - began
    over.set()
    assert not result.import_errors, result.import_errors
    return {"dags": len(result.serialized_dags), "seconds": seconds, "mb": max(0.0, peak[0] - before)}


def parse_python(file: dict[str, Any]) -> Any:
    """Parse a Python file in a subprocess, as the Dag processor does."""
    import selectors

    from airflow.dag_processing.processor import DagFileProcessorProcess
    from airflow.sdk.api.client import Client
    from uuid6 import uuid7

    with selectors.DefaultSelector() as selector:
        client = Client(base_url=None, dry_run=True, token="")
        process = DagFileProcessorProcess.start(
            id=uuid7(), callbacks=[], client=client, selector=selector, **file
        )
        while not process.is_ready:
            process._service_subprocess(max_wait_time=0.1)
        process.close()
    return process.parsing_result


def parse_in_new_process(path: Path, home: Path, *, memory: bool) -> dict[str, Any]:
    """Parse a file in a fresh process."""
    bundle = {
        "name": "dags",
        "classpath": "airflow.dag_processing.bundles.local.LocalDagBundle",
        "kwargs": {"path": str(path.parent)},
    }
    coordinator = {"classpath": "airflow_handoff.coordinators.ExecutableCoordinator"}
    env = {
        **os.environ,
        "AIRFLOW_HOME": str(home),
        "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
        "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST": json.dumps([bundle]),
        "AIRFLOW__SDK__COORDINATORS": json.dumps({"native": coordinator}),
    }
    command = [sys.executable, __file__, "--parse", str(path), *(["--memory"] if memory else [])]
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(done.stdout + done.stderr)
    found: dict[str, Any] = json.loads(done.stdout.splitlines()[-1])
    return found


def write_files(folder: Path) -> dict[tuple[str, int], Path]:
    """Write the Dag files, and return their paths by language and number of Dags."""
    built = subprocess.run(["cargo", "build", "--release"], cwd=SOURCES, check=False)
    if built.returncode:
        raise SystemExit("cargo could not build benchmarks/native_dags")
    target = Path(os.environ.get("CARGO_TARGET_DIR", SOURCES / "target")) / "release" / "native_dags"
    found = {}
    for count in (1, COUNT):
        python, rust = folder / f"dags_{count}.py", folder / f"dags_{count}"
        python.write_text(PYTHON.format(count=count))
        described = folder.parent / "metadata.yaml"
        named = folder.parent / f"dags_{count}"  # The program reads the number of Dags from its name.
        named.write_bytes(target.read_bytes())
        named.chmod(0o755)
        described.write_bytes(
            subprocess.run([named, "--airflow-metadata"], capture_output=True, check=True).stdout
        )
        pack = [sys.executable, "-c", "from airflow_handoff.cli import main; main()", "bundle", "pack"]
        subprocess.run([*pack, named, "--metadata", described, "-o", rust], check=True, capture_output=True)
        found |= {("python", count): python, ("rust", count): rust}
    return found


def main() -> int:
    """Run the benchmark, save the results and check the target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--parse", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--memory", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.parse:
        print(json.dumps(parse(options.parse, memory=options.memory)))
        return 0
    samples: dict[tuple[str, int], dict[str, list[float]]] = {}
    with tempfile.TemporaryDirectory(prefix="handoff-bench-") as place:
        folder = Path(place) / "dags"
        folder.mkdir()
        files = write_files(folder)
        for number in range(options.rounds):
            for key, path in files.items():
                kept = samples.setdefault(key, {"seconds": [], "mb": []})
                kept["seconds"].append(parse_in_new_process(path, Path(place), memory=False)["seconds"])
                kept["mb"].append(parse_in_new_process(path, Path(place), memory=True)["mb"])
            print(f"round {number + 1} of {options.rounds}", file=sys.stderr)
    figures = {
        f"{language} {what}": statistics.median(samples[language, COUNT][what])
        - statistics.median(samples[language, 1][what])
        for language in ("python", "rust")
        for what in ("seconds", "mb")
    }
    ratios = {what: figures[f"rust {what}"] / figures[f"python {what}"] for what in ("seconds", "mb")}
    machine = f"Python {platform.python_version()}, {os.cpu_count()} cores"
    result = {"beyond one Dag": figures, "ratios": ratios, "rounds": options.rounds, "machine": machine}
    save_results("native_dags", result)
    print(json.dumps(result, indent=2))
    return int(max(ratios.values()) > LIMIT)


if __name__ == "__main__":
    sys.exit(main())
