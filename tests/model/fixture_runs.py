"""Generate Dags with their answers, and print what the ``human`` fixture's engine makes of them.

It runs as a program, because that engine and ``dev/deployment.py`` each reconfigure their process.
"""

from __future__ import annotations

import json
import random
import sys
import tempfile
from pathlib import Path

from airflow.providers.standard.operators.python import PythonOperator
from airflow.sdk import DAG, task, task_group

from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator, HITLBranchOperator

TRIGGER_RULES = ("all_success", "none_failed", "none_failed_min_one_success", "all_done")
ITEMS = ["A", "B"]


class GeneratedDag:
    """Two chains of blocks that end in a join. The seeds take turns with the kinds of block."""

    def __init__(self, seed):
        self._random = random.Random(seed)
        #: The option for each task ID and map index.
        self.answers = {}
        blocks = [self._add_approval, self._add_branch, self._add_group, self._add_summary, self._add_batch]
        with DAG(f"fixture_{seed}") as self.dag:
            first = blocks[2 * seed % len(blocks)]("a", self._add_work("start"))
            second = blocks[(2 * seed + 1) % len(blocks)]("b", self._random.choice([first, []]))
            [first, second] >> self._add_work("join", TRIGGER_RULES)

    def _add_work(self, name, rules=("all_success",)):
        return PythonOperator(task_id=name, python_callable=int, trigger_rule=self._random.choice(rules))

    def _plan_answers(self, task_id, indexes=(-1,), options=("Approve", "Reject")):
        self.answers |= {(task_id, index): self._random.choice(options) for index in indexes}

    def _add_approval(self, name, upstream):
        self._plan_answers(name)
        ask = ApprovalOperator(task_id=name, subject="Go?", fail_on_reject=self._random.random() < 0.2)
        return (
            upstream >> ask >> self._add_work(f"{name}_work") >> self._add_work(f"{name}_end", TRIGGER_RULES)
        )

    def _add_branch(self, name, upstream):
        options = [f"{name}_left", f"{name}_right"]
        self._plan_answers(name, options=options)
        branch = HITLBranchOperator(task_id=name, subject="Which?", options=options)
        return (
            upstream
            >> branch
            >> list(map(self._add_work, options))
            >> self._add_work(f"{name}_end", TRIGGER_RULES)
        )

    def _add_group(self, name, upstream):
        self._plan_answers(f"{name}.ask", range(len(ITEMS)))

        @task_group(group_id=name)
        def settle(item):
            ApprovalOperator(task_id="ask", subject=item) >> self._add_work("pay")

        group = settle.expand(item=ITEMS)
        return upstream >> group >> self._add_work(f"{name}_end", TRIGGER_RULES)

    def _add_summary(self, name, upstream):
        self._plan_answers(name, range(len(ITEMS)))
        ask = ApprovalOperator.partial(task_id=name).expand(subject=ITEMS)
        summary = ApprovalSummaryOperator(
            task_id=f"{name}_count", require=self._random.choice(["any", "all"])
        )
        return upstream >> ask >> summary >> self._add_work(f"{name}_work")

    def _add_batch(self, name, upstream):
        self._plan_answers(name, range(len(ITEMS)))
        items = task(task_id=f"{name}_items")(lambda: ITEMS)()
        ask = ApprovalOperator.partial(task_id=name).expand(subject=items)
        pay = task(task_id=f"{name}_pay")(lambda item: item).expand(item=items)
        upstream >> ask >> pay
        return pay.operator


def run_in_fixture(seed):
    """Return the final state of each task instance, as a list of task ID, map index and state."""
    from airflow_handoff.testing.human import Human

    generated = GeneratedDag(seed)
    human = Human()
    for (task_id, map_index), option in sorted(generated.answers.items()):
        human.will(task_id, option, by="ada", map_index=map_index)
    return [[task.task_id, task.map_index, task.state] for task in human.run(generated.dag).end.tasks]


if __name__ == "__main__":
    from airflow_handoff._airflow.inprocess import start_airflow

    output, *seeds = sys.argv[1:]
    with tempfile.TemporaryDirectory() as folder:
        start_airflow(Path(folder))
        Path(output).write_text(json.dumps({seed: run_in_fixture(int(seed)) for seed in seeds}))
