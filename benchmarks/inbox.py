"""Measure inbox response times with 5,000 pending requests on PostgreSQL.

::

    python benchmarks/inbox.py                 # the newest Airflow
    python benchmarks/inbox.py --rows 20000

Exits with 1 if a page takes a second or more.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import save_results  # noqa: E402
from dev.stack import NEWEST, VERSIONS, Stack  # noqa: E402

TARGET, TIMES = 1.0, 10
#: Runs in Airflow's environment and inserts pending requests. Every tenth one is assigned to alice.
SEED = """
import sys
sys.path.insert(0, {root!r})
from dev import rows
from airflow_handoff.hitl.question import Respondent
for number in range(20):
    rows.add_dag(f"dag_{{number:02d}}")
    rows.add_run(f"dag_{{number:02d}}", "run")
for number in range({count}):
    people = (Respondent.from_value("alice"),) if number % 10 == 0 else ()
    asked = rows.build_question(f"Request {{number:05d}}?", assigned_users=people)
    rows.add_task(f"dag_{{number % 20:02d}}", "run", f"ask_{{number:05d}}", asked=asked, age=60 + number)
"""
PAGES = {
    "first page": "/handoff/inbox",
    "all that wait": "/handoff/inbox?view=all",
    "others have answered": "/handoff/inbox?view=votes",
    "filtered by subject": "/handoff/inbox?text=4999",
    "filtered by Dag, sorted": "/handoff/inbox?dag=dag_07&order=subject",
    "sorted by deadline": "/handoff/inbox?view=all&order=deadline",
    "last page of 100": "/handoff/inbox?per_page=100&page=50",
    "badge": "/handoff/badge.svg",
}


def measure(client: Any, path: str) -> dict[str, float]:
    """Return the first, median and maximum response times in seconds."""
    taken = []
    for _ in range(TIMES + 1):
        begun = time.perf_counter()
        answer = client.get(path)
        taken.append(time.perf_counter() - begun)
        assert answer.status_code == 200, answer.text[:300]
    rest = taken[1:]
    return {
        "first": round(taken[0], 3),
        "median": round(statistics.median(rest), 3),
        "worst": round(max(rest), 3),
    }


def main() -> int:
    """Seed the database, run the benchmark and save the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--version", default=NEWEST, choices=VERSIONS)
    parser.add_argument("--rows", type=int, default=5000)
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as dags,
        Stack(options.version, dags, database="postgresql", verbose=print) as stack,
    ):
        for name in ("scheduler", "dag-processor"):
            stack.stop(name)  # They would clean up these tasks, which have no Dag file.
        print(f"writing {options.rows} requests", flush=True)
        script = SEED.format(root=str(ROOT), count=options.rows)
        subprocess.run([str(stack.venv / "bin" / "python"), "-c", script], env=stack.env, check=True)
        # The first request loads Handoff's endpoints.
        stack.client("alice").get("/handoff/v1/service")
        found = {}
        for name, path in PAGES.items():
            found[name] = measure(stack.client("alice"), path)
            print(f"{name:<26} {found[name]}", flush=True)
        text = stack.client("alice").get("/handoff/inbox?view=all").text
        assert f"of {options.rows}<" in text, "alice should see every request"
    record = {"airflow": options.version, "rows": options.rows, "bar_seconds": TARGET, "seconds": found}
    save_results("inbox", record)
    slow = [name for name, taken in found.items() if max(taken["first"], taken["worst"]) >= TARGET]
    print(f"slower than {TARGET} s: {', '.join(slow)}" if slow else f"all within {TARGET} s")
    return 1 if slow else 0


if __name__ == "__main__":
    sys.exit(main())
