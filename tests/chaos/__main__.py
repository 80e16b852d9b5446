"""Run requests and non-Python tasks while components are killed and the database restarts."""

from __future__ import annotations

import argparse
import itertools
import json
import random
import secrets
import sys
import threading
import time
from collections import Counter
from pathlib import Path

import psutil
import tests.conftest  # noqa: F401 - keeps Airflow's imports away from the caller's AIRFLOW_HOME
from benchmarks.common import add_version
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, ROOT
from tests.chaos import outages
from tests.chaos.faults import FaultyCluster
from tests.chaos.users import Users
from tests.model.scenarios import SCENARIOS, USERS

PROGRAM = str(Path(__file__).with_name("program.py"))
CONCURRENT_RUNS = 8


def environment(smtp_port):
    """Return the settings. Short timeouts let Airflow notice lost workers quickly."""
    coordinator = {
        "classpath": "airflow_handoff.coordinators.PythonCoordinator",
        "kwargs": {"module": PROGRAM},
    }
    return {
        "PYTHONPATH": str(ROOT),
        **build_smtp_environment(smtp_port),
        "AIRFLOW__HANDOFF__SECRET_KEY": secrets.token_hex(32),
        "AIRFLOW__SDK__COORDINATORS": json.dumps({"program": coordinator}),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({"program": "program"}),
        "AIRFLOW__CORE__PARALLELISM": "32",
        "AIRFLOW__SCHEDULER__TASK_INSTANCE_HEARTBEAT_TIMEOUT": "45",
        "AIRFLOW__SCHEDULER__TASK_QUEUED_TIMEOUT": "60",
        "AIRFLOW__SCHEDULER__TASK_QUEUED_TIMEOUT_CHECK_INTERVAL": "10",
        "AIRFLOW__SCHEDULER__NUM_STUCK_IN_QUEUED_RETRIES": "100",
        **outages.SETTINGS,
    }


def orphans(since):
    """Return the IDs of the processes that programs have left behind."""
    return [
        process.pid
        for process in psutil.process_iter(["cmdline", "create_time"])
        if PROGRAM in (process.info["cmdline"] or ()) and process.info["create_time"] > since
    ]


def survive_outage(cluster, run_id, choices):
    """Stop both API servers, restart both schedulers meanwhile, and return the violations."""
    try:
        cluster.wait_healthy()
        cluster.faults["all api-servers"] += 1
        outages.survive(cluster, run_id, choices.uniform(180, 200))
    except Exception as error:
        return [f"outage/{run_id}: {error!r}"]
    return []


def exercise(cluster, options):
    """Inject the faults while runs are in progress, let the runs finish, and return the report."""
    started, done, finished, violations = time.time(), threading.Event(), [], []
    work = enumerate(itertools.cycle([None, *SCENARIOS[:10], None, *SCENARIOS[10:]]))

    def use():
        while not done.is_set():
            number, scenario = next(work)
            name = repr(scenario) if scenario else "programs", f"seed-{options.seed}-{number}"
            users = None
            try:
                users = Users(cluster, *name)
                finished.append(
                    (name[0], users.check_request(scenario) if scenario else users.check_programs())
                )
            except Exception as error:
                tasks = users.describe_tasks() if users else "the run has not started"
                violation = f"{'/'.join(name)}: {error!r} ({tasks})"
                violations.append(violation)
                print(violation, file=sys.stderr)

    threads = [threading.Thread(target=use, daemon=True) for _ in range(CONCURRENT_RUNS)]
    for thread in threads:
        thread.start()
    choices = random.Random(options.seed)
    while cluster.faults.total() < options.faults and time.time() < started + options.minutes * 60:
        time.sleep(choices.uniform(0, 2 * options.interval))
        cluster.inject(choices)
        print(f"{cluster.faults.total()} faults, {len(finished)} runs finished", file=sys.stderr)
    done.set()
    while any(thread.is_alive() for thread in threads):
        cluster.restart_dead_components()
        time.sleep(1)
    for number in range(options.outages):
        violations += survive_outage(cluster, f"seed-{options.seed}-outage-{number}", choices)
    return {
        "seed": options.seed,
        "seconds": round(time.time() - started),
        "faults": dict(cluster.faults),
        "runs": dict(Counter(name for name, _ in finished)),
        "answers": sum(answers for _, answers in finished),
        "violations": violations,
        "orphans": orphans(started),
    }


def main():
    """Print the report as JSON. Exit with 1 after a violation, an orphan or too few faults."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("--faults", type=int, default=300, help="number of faults")
    parser.add_argument("--outages", type=int, default=2, help="number of outages of all API servers")
    parser.add_argument("--seed", type=int, default=0, help="seed for the faults and answers")
    parser.add_argument("--interval", type=float, default=2.5, help="mean seconds between faults")
    parser.add_argument("--minutes", type=float, default=60, help="stop injecting faults after this time")
    parser.add_argument("--output", type=Path, help="also write the report to this file")
    options = parser.parse_args()
    users, dags = {"admin": "admin"} | dict.fromkeys(USERS, "user"), Path(__file__).with_name("dags")
    with (
        run_mail_server() as (port, _),
        FaultyCluster(
            NEWEST, dags, users=users, queues=("default", "program"), env=environment(port)
        ) as cluster,
    ):
        cluster.wait_dag("programs")
        for user in users:
            cluster.client(user)
        report = add_version(exercise(cluster, options))
        print(text := json.dumps(report, indent=2))
        if options.output:
            options.output.write_text(text + "\n")
        if report["violations"] or report["orphans"] or cluster.faults.total() < options.faults:
            sys.exit(1)  # Leaving with an error preserves the logs.


if __name__ == "__main__":
    main()
