"""Compare the API server's CPU time for requests with 2,000 rows and for plain ones, on PostgreSQL.

::

    python benchmarks/tables.py [--version 3.1]
"""

from __future__ import annotations

import argparse
import functools
import statistics
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import measure_cpu_seconds, save_results  # noqa: E402
from dev.stack import NEWEST, VERSIONS, Stack  # noqa: E402

KINDS, PENDING, ROUNDS = ("plain", "table"), 100, 5
#: Runs in Airflow's environment, and copies each real request into a Dag of its own.
COPY = f"""
import sys
sys.path.insert(0, {str(ROOT)!r})
from dev import rows
from airflow_handoff._store.records import TaskKey
from airflow_handoff.server.services.request import StoredRequest
for kind in {KINDS!r}:
    state = StoredRequest.load(TaskKey("review_sizes", "run", kind, -1)).state
    rows.add_dag(f"copies_{{kind}}")
    rows.add_run(f"copies_{{kind}}", "run")
    for number in range({PENDING}):
        rows.add_task(f"copies_{{kind}}", "run", f"ask_{{number}}", asked=state.question, result=state.result)
"""
PAGES = {
    "page": "/handoff/answer?dag_id=review_sizes&run_id=run&task_id={}",
    "inbox": f"/handoff/inbox?view=all&per_page={PENDING}&dag=copies_{{}}",
}


def main() -> None:
    """Open the requests, measure both kinds in turns, and save the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--version", default=NEWEST, choices=VERSIONS)
    version = parser.parse_args().version
    with Stack(version, ROOT / "benchmarks" / "review_dags", database="postgresql", verbose=print) as stack:
        stack.wait_settled("review_sizes", stack.trigger("review_sizes", run_id="run"))
        for name in ("scheduler", "dag-processor"):
            stack.stop(name)  # They would clean up the copies, which have no Dag file.
        subprocess.run([str(stack.venv / "bin" / "python"), "-c", COPY], env=stack.env, check=True)
        client, pids, found = stack.client("alice"), [stack.pids["api-server"]], {}

        def load(path: str) -> str:
            return client.get(path).raise_for_status().text

        assert "of 2,000" in load(PAGES["page"].format("table"))
        assert load(PAGES["inbox"].format("table")).count("2,000 rows") >= PENDING
        for name, path in PAGES.items():
            actions = [functools.partial(load, path.format(kind)) for kind in KINDS]
            rounds = [[measure_cpu_seconds(pids, action) for action in actions] for _ in range(ROUNDS)]
            medians = (round(1000 * statistics.median(times), 1) for times in zip(*rounds, strict=True))
            found[name] = dict(zip(KINDS, medians, strict=True))
            print(f"{name}, CPU milliseconds: {found[name]}", flush=True)
    save_results("tables", {"airflow": version, **found})


if __name__ == "__main__":
    main()
