"""A program that returns its start time, for ``benchmarks/runtime.py``."""

import time

from airflow_handoff_sdk import task


@task("runtime_bench", "hosted")
@task("runtime_bench_turned", "hosted")
def began():
    """Return the time, in seconds since 1970."""
    return time.time()
