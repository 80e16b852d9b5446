"""The command line of the long searches, which run histories until a budget of CPU time is spent."""

from __future__ import annotations

import argparse
import contextlib
import importlib
import os
import random
import re
import tempfile
import time
import warnings
from collections import Counter
from pathlib import Path


def parse_arguments(package):
    """Return the command line arguments."""
    parser = argparse.ArgumentParser(prog=f"python -m {package}")
    parser.add_argument("--seed", type=int, default=random.randrange(1, 10**9), help="default: a new one")
    parser.add_argument("--minutes", type=float, default=60, help="the CPU time to use (default: 60)")
    parser.add_argument("--histories", type=int, help="stop after this many histories")
    parser.add_argument("--only", type=int, nargs="+", metavar="NUMBER", help="replay these histories")
    parser.add_argument("--shape", nargs="+", help="run only histories of these shapes")
    parser.add_argument(
        "--having", nargs="+", default=(), metavar="PATTERN", help="run only plans that match all of these"
    )
    parser.add_argument("--short", action="store_true", help="generate short histories, as CI does")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    parser.add_argument("--verbose", action="store_true", help="show Airflow's logs")
    return parser.parse_args()


def search(arguments, airflow, output, histories):
    """Run the histories, print the progress, and return the failures by rule."""
    import airflow_handoff

    start, failures, totals = time.process_time(), Counter(), Counter()
    print(f"Seed {arguments.seed}, testing {Path(airflow_handoff.__file__).parent}", file=output)
    for plan in histories.plans_for(arguments.seed, arguments.short):
        if time.process_time() - start > arguments.minutes * 60 or totals["histories"] == arguments.histories:
            break
        if arguments.only and plan.number > max(arguments.only):
            break
        if plan.number not in (arguments.only or [plan.number]):
            continue
        if plan.shape not in (arguments.shape or [plan.shape]):
            continue
        if not all(re.search(pattern, str(plan)) for pattern in arguments.having):
            continue
        result = histories.run(airflow, plan)
        totals.update(histories=1, steps=result.steps, workers=result.reached["worker"])
        status = f"FAILED: {result.failure}\n{result.report}\n" if result.failure else "ok"
        print(
            f"{time.process_time() - start:5.0f} s, history {plan.number} ({plan.shape}) {status}",
            file=output,
        )
        if result.failure:
            failures[result.failure] += 1
            if not arguments.keep_going:
                break
    counts = f"{totals['histories']} histories, {totals['steps']} steps, {totals['workers']} task executions"
    print(f"Seed {arguments.seed}: {counts}, {failures.total()} failed {dict(failures) or ''}", file=output)
    print(f"CPU time without the database: {(time.process_time() - start) / 60:.1f} minutes", file=output)
    return failures


def main(package):
    """Start a deployment in a temporary directory, and search with the module ``search`` of a package."""
    arguments = parse_arguments(package)
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="handoff-model-"))
        for name in [name for name in os.environ if name.startswith("AIRFLOW_")]:
            del os.environ[name]
        os.environ["AIRFLOW_HOME"] = home
        output = stack.enter_context(open(os.dup(1), "w", buffering=1))
        if not arguments.verbose:
            warnings.simplefilter("ignore")
            os.environ["AIRFLOW__LOGGING__LOGGING_LEVEL"] = "CRITICAL"
            os.dup2(stack.enter_context(Path(os.devnull).open("w")).fileno(), 1)
        from tests.model.databases import database

        url = stack.enter_context(database(os.environ.get("HANDOFF_DATABASE", "postgresql"), Path(home)))
        from dev.deployment import start

        airflow = stack.enter_context(start(url))
        return bool(search(arguments, airflow, output, importlib.import_module(f"{package}.search")))
