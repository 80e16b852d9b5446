"""From a task's start to the first line of a program's own code: hosted, and started by hand in the same run.

::

    python benchmarks/runtime.py             # 20 pairs on 3.1, 3.2 and 3.3, about 6 minutes
    python benchmarks/runtime.py --pairs 3   # tells that it runs; nothing is kept

Both tasks of a run pay for Airflow's own task start. Beside it the one starts the program as a subprocess
and answers its handshake with a frame made beforehand; the other is an ``ExternalRuntimeOperator``, which
finds the runtime, starts the program under a guard, lets it connect and hands it the task. They take turns
in being first. What is judged begins with the task's ``start_date``: what comes before it is Airflow's own
for both, and holds seconds of the scheduler's now and then; the whole, from the moment when the task was
queued, is printed beside it. Exit code 1 where the median of the hosted ones is over 1.1 times that of the
others.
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

from dev.stack import VERSIONS, Stack  # noqa: E402

RESULT = ROOT / "benchmarks" / "results" / "runtime.json"
DAGS = ("runtime_bench", "runtime_bench_turned")
LIMIT = 1.1
JUDGED = "started"
KINDS = ("bare", "hosted")


def frame(folder: Path) -> Path:
    """Write a captured ``StartupDetails`` frame, made out to the task of this benchmark."""
    vector = json.loads((ROOT / "tests" / "vectors" / "StartupDetails.json").read_text())[0]
    content = msgspec.msgpack.decode(bytes.fromhex(vector["hex"])[4:])
    content[1]["ti"].update(dag_id=DAGS[0], task_id="hosted")
    payload = msgspec.msgpack.encode(content)
    made = folder / "startup.frame"
    made.write_bytes(len(payload).to_bytes(4, "big") + payload)
    return made


#: The times of a task instance from which is counted, and how the result calls them.
MOMENTS = {"queued": "queued_when", "started": "start_date"}


def measure(version: str, pairs: int) -> dict[str, dict[str, list[float]]]:
    """Return the seconds to the program's code, from each of both moments, for each kind."""
    samples: dict[str, dict[str, list[float]]] = {name: {kind: [] for kind in KINDS} for name in MOMENTS}
    folder = Path(tempfile.mkdtemp(prefix="handoff-bench-"))
    env = {
        "HANDOFF_BENCH_FRAME": str(frame(folder)),
        "HANDOFF_BENCH_SDK": str(ROOT / "sdks" / "python" / "src"),
        "AIRFLOW__CORE__PARALLELISM": "1",
        # As where a package was installed: nothing is compiled anew for each task.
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
            for kind in KINDS if number else ():  # the first run warms what is read once
                instance = stack.task_instance(dag_id, run_id, kind)
                began = float(stack.xcom(dag_id, run_id, kind))
                for name, field in MOMENTS.items():
                    moment = datetime.fromisoformat(instance[field].replace("Z", "+00:00"))
                    samples[name][kind].append(began - moment.timestamp())
            print(f"{version}: pair {number} of {pairs}", file=sys.stderr, flush=True)
    return samples


def main() -> int:
    """Measure on each version, write the result, and hold it to the limit."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--pairs", type=int, default=20, help="runs on each version")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    options = parser.parse_args()
    versions = [v for v in os.environ.get("HANDOFF_VERSIONS", "").split(",") if v] or list(VERSIONS)
    result: dict[str, object] = {"pairs": options.pairs, "limit": LIMIT}
    good = True
    for version in versions:
        result[version] = found = {}
        for name, samples in measure(version, options.pairs).items():
            bare, hosted = (statistics.median(samples[kind]) for kind in KINDS)
            good = good and (name != JUDGED or hosted / bare <= LIMIT)
            found[name] = {
                "bare_s": round(bare, 3),
                "hosted_s": round(hosted, 3),
                "ratio": round(hosted / bare, 3),
                "samples": {kind: [round(value, 3) for value in samples[kind]] for kind in KINDS},
            }
            if not options.json:
                bar = f" (limit {LIMIT})" if name == JUDGED else ""
                told = f"bare {bare:.3f} s, hosted {hosted:.3f} s, ratio {hosted / bare:.3f}{bar}"
                print(f"{version}, from {name}: {told}", flush=True)
    if options.json:
        print(json.dumps(result, indent=2))
    if options.pairs >= 20 and versions == list(VERSIONS):
        RESULT.write_text(json.dumps(result, indent=2) + "\n")
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
