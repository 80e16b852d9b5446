"""Measure the share of Handoff in the CPU time of a scheduler's loop, with 1,000 tasks of another provider.

Both times come from one process, because two runs differ by more than the target. Exits with 1 above it.
"""

from __future__ import annotations

import json
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from dev.stack import NEWEST, Stack

TARGET = 0.02
DAG = """
from airflow.providers.standard.operators.bash import BashOperator
from airflow.sdk import DAG

with DAG("others"):
    for number in range(1000):
        BashOperator(task_id=f"task_{number}", bash_command="true")
"""
#: Its executor runs nothing, so that only the loop takes time. Every task fails, the worst case.
PLUGIN = """
import json, os, pathlib, time
from airflow.executors.base_executor import BaseExecutor

class FailingExecutor(BaseExecutor):
    def start(self):
        from airflow_handoff._airflow.requeue import Requeuer

        self.times = {"handoff": 0.0, "loop": 0.0, "loops": 0}
        self.began_at = None
        process_events = Requeuer.process_events

        def measure(*arguments):
            start = time.process_time()
            process_events(*arguments)
            if self.began_at is not None:
                self.times["handoff"] += time.process_time() - start

        Requeuer.process_events = measure

    def _process_workloads(self, workloads):
        self.began_at = self.began_at or time.process_time()
        for workload in workloads:
            key = self.get_workload_key(workload)
            del self.executor_queues[workload.type][key]
            self.fail(key)
        self.times.update(loop=time.process_time() - self.began_at, loops=self.times["loops"] + 1)
        pathlib.Path(os.environ["AIRFLOW_HOME"], "times.json").write_text(json.dumps(self.times))

    def end(self):
        pass
"""


def main() -> int:
    """Print the CPU seconds and their ratio."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "dags").mkdir()
        (folder / "dags/others.py").write_text(DAG)
        (folder / "failing.py").write_text(PLUGIN)
        env = {"PYTHONPATH": name, "AIRFLOW__CORE__PARALLELISM": "32"}
        executor = "failing.FailingExecutor"
        with Stack(NEWEST, folder / "dags", database="postgresql", executor=executor, env=env) as stack:
            stack.wait_run("others", stack.trigger("others"), timeout=900)
            times = json.loads((stack.home / "times.json").read_text())
    share = times["handoff"] / (times["loop"] - times["handoff"])
    print(json.dumps({**times, "share": share, "target": TARGET}))
    return int(not 0 < share <= TARGET)


if __name__ == "__main__":
    sys.exit(main())
