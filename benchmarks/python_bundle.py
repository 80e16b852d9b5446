"""Compare the CPU time in which a Python bundle with 100 modules starts with that of a single module."""

from __future__ import annotations

import argparse
import shutil
import statistics
import tempfile
from pathlib import Path

from common import describe_machine, save_results

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff.bundles.build import build_bundle
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.isolation import prepare_target
from airflow_handoff.conformance.trial import run_single_task

MODULES = 100
CLOCK_TASK = """
@task("shop", "clock")
def clock():
    import time
    return time.process_time()
"""
FUNCTION = """
def convert_{name}(rows, rate=1.5):
    totals = {{}}
    for row in rows:
        if row["amount"] is not None:
            totals[row["region"]] = totals.get(row["region"], 0) + round(row["amount"] * rate, 2)
    return totals
"""


def build_project(folder: Path, scenario: str) -> Path:
    """Return the bundle of the starter, with 300 more functions unless the scenario is ``starter``."""
    write_starter("python", folder)
    additions = [CLOCK_TASK]
    for number in range(0 if scenario == "starter" else MODULES):
        source = "".join(FUNCTION.format(name=f"{number}_{letter}") for letter in "abc")
        if scenario != "single":
            (folder / f"rates_{number}.py").write_text(source)
        additions.append(source if scenario == "single" else f"import rates_{number}\n")
    with (folder / "tasks.py").open("a") as file:
        file.writelines(additions)
    return build_bundle(folder, None, None, print).path


def measure_task(bundle: Path, home: Path) -> float:
    """Return the CPU milliseconds that a task's process has used when its function is called."""
    with prepare_target([str(bundle)], {"HOME": str(home)}, (), None) as target:
        trial = run_single_task(target, "shop.clock", holdings=Holdings())
    return 1000 * float(trial.record.holdings["xcoms"]["return_value"])


def main() -> None:
    """Alternate between the bundles, and save the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=30)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as scratch:
        root = Path(scratch)
        scenarios = ("starter", "single", "modules")
        bundles = {name: build_project(root / name / "shop", name) for name in scenarios}
        samples: dict[str, list[float]] = {name: [] for name in (*scenarios, "modules_first_start")}
        for _ in range(rounds):
            shutil.rmtree(root / "home", ignore_errors=True)
            samples["modules_first_start"].append(measure_task(bundles["modules"], root / "home"))
            for name, bundle in bundles.items():
                samples[name].append(measure_task(bundle, root / "home"))
    results = {name: round(statistics.median(values), 1) for name, values in samples.items()}
    print(results)
    save_results("python_bundle", {"machine": describe_machine(), **results})


if __name__ == "__main__":
    main()
