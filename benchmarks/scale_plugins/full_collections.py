"""Record the CPU seconds of each full garbage collection of the API server, for ``benchmarks/backlog.py``."""

import gc
import os
import sys
import time
from pathlib import Path

_OLDEST_GENERATION = 2
_started_at = 0.0


def record_collection(phase: str, info: dict[str, int]) -> None:
    """Append a line to the file after each full collection."""
    global _started_at
    if info["generation"] != _OLDEST_GENERATION:
        return
    if phase == "start":
        _started_at = time.thread_time()
        return
    with Path(os.environ["AIRFLOW_HOME"], "full_collections.txt").open("a") as file:
        print(time.thread_time() - _started_at, file=file)


# Airflow can import a plugin more than once.
if "api-server" in sys.argv and record_collection.__name__ not in [other.__name__ for other in gc.callbacks]:
    gc.callbacks.append(record_collection)
