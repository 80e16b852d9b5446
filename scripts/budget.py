"""Run a command and report its CPU time: ``budget.py "make test" 500 COMMAND ...``.

The total includes all descendants. Exceeding the budget only prints a warning, because the same work takes
different amounts of CPU time on different machines. With the budget ``inf``, the time is only reported.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import subprocess
import sys
import time


def main(name: str, budget: str, *command: str) -> int:
    """Run the command and return its exit code."""
    began = time.monotonic()
    if sys.platform == "linux":
        # Adopt orphaned descendants (PR_SET_CHILD_SUBREAPER) so that their CPU time is counted.
        ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)
    code = subprocess.call(command)
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    spent = used.ru_utime + used.ru_stime
    limit = "" if budget == "inf" else f" of {budget}"
    print(f"{name}: {spent:.0f}{limit} CPU seconds, in {time.monotonic() - began:.0f} s", flush=True)
    if spent > float(budget):
        print(f"WARNING: {name} exceeded its CPU budget.", flush=True)
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
