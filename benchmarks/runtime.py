"""Compare the startup time of ``ExternalRuntimeOperator`` with a plain subprocess.

::

    python benchmarks/runtime.py             # 20 pairs on each Airflow version, about 8 minutes
    python benchmarks/runtime.py --pairs 3   # A smoke test; no results are saved

Each Dag run starts the same program twice, in alternating order. The baseline task starts a subprocess and
sends it a prerecorded handshake. The time is measured from the task's ``start_date`` to the first line of
user code. The time since the task was queued is also reported, but includes scheduler noise.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import sys
import tempfile
from datetime import datetime
from pathlib import Path

import msgspec

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import save_results  # noqa: E402
from dev.stack import VERSIONS, Stack  # noqa: E402

DAGS = ("runtime_bench", "runtime_bench_turned")
KINDS = ("bare", "hosted")


def write_startup_frame(folder: Path) -> Path:
    """Write a captured ``StartupDetails`` frame, adapted to the benchmark task."""
    vector = json.loads((ROOT / "tests" / "vectors" / "StartupDetails.json").read_text())[0]
    content = msgspec.msgpack.decode(bytes.fromhex(vector["hex"])[4:])
    content[1]["ti"].update(dag_id=DAGS[0], task_id="hosted")
    payload = msgspec.msgpack.encode(content)
    made = folder / "startup.frame"
    made.write_bytes(len(payload).to_bytes(4, "big") + payload)
    return made


#: The task instance timestamps to measure from, by result key.
TIMESTAMPS = {"queued": "queued_when", "started": "start_date"}


def measure(version: str, pairs: int) -> dict[str, dict[str, list[float]]]:
    """Return the startup times in seconds, by reference timestamp and task."""
    samples: dict[str, dict[str, list[float]]] = {name: {kind: [] for kind in KINDS} for name in TIMESTAMPS}
    folder = Path(tempfile.mkdtemp(prefix="handoff-bench-"))
    env = {
        "HANDOFF_BENCH_FRAME": str(write_startup_frame(folder)),
        "HANDOFF_BENCH_SDK": str(ROOT / "sdks" / "python" / "src"),
        "AIRFLOW__CORE__PARALLELISM": "1",
        # Cache bytecode, as an installed package does.
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": str(ROOT / ".airflow" / "bytecode"),
    }
    with Stack(version, ROOT / "benchmarks" / "dags", env=env) as stack:
        for dag_id in DAGS:
            stack.wait_dag(dag_id)
        for number in range(pairs + 1):
            dag_id = DAGS[number % 2]
            run_id = stack.trigger(dag_id)
            stack.wait_run(dag_id, run_id, {"success"}, timeout=180)
            for kind in KINDS if number else ():  # The first run warms the caches.
                instance = stack.task_instance(dag_id, run_id, kind)
                began = float(stack.xcom(dag_id, run_id, kind))
                for name, field in TIMESTAMPS.items():
                    moment = datetime.fromisoformat(instance[field].replace("Z", "+00:00"))
                    samples[name][kind].append(began - moment.timestamp())
            print(f"{version}: pair {number} of {pairs}", file=sys.stderr, flush=True)
    return samples


def main() -> int:
    """Run the benchmark on each version, and save the results."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--pairs", type=int, default=20, help="runs on each version")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    options = parser.parse_args()
    versions = [v for v in os.environ.get("HANDOFF_VERSIONS", "").split(",") if v] or list(VERSIONS)
    result: dict[str, object] = {"pairs": options.pairs}
    for version in versions:
        result[version] = found = {}
        for name, samples in measure(version, options.pairs).items():
            bare, hosted = (statistics.median(samples[kind]) for kind in KINDS)
            found[name] = {
                "bare_s": round(bare, 3),
                "hosted_s": round(hosted, 3),
                "ratio": round(hosted / bare, 3),
                "samples": {kind: [round(value, 3) for value in samples[kind]] for kind in KINDS},
            }
            if not options.json:
                summary = f"bare {bare:.3f} s, hosted {hosted:.3f} s, ratio {hosted / bare:.3f}"
                print(f"{version}, from {name}: {summary}", flush=True)
    if options.json:
        print(json.dumps(result, indent=2))
    if options.pairs >= 20 and versions == list(VERSIONS):
        save_results("runtime", result)
    return 0


if __name__ == "__main__":
    sys.exit(main())
