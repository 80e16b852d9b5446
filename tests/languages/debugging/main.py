"""A task that is terminated while it waits, and a mapped one."""

import os
import signal
import time

from airflow_handoff_sdk import dag, task


def fetch_rates():
    """Wait for the signal that a timeout sends."""
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(60)


@dag()
def debugging():
    """Define the tasks."""

    @task
    def hang():
        fetch_rates()

    @task
    def load(region: str, year: int):
        return f"{region} {year}"

    hang()
    load.expand(region=["eu", "us", "asia"], year=[2025, 2026])


debugging()
