"""Run the parts of ``make test-full`` one by one, and keep the latest result of each.

    python scripts/record_parts.py run PART          # run `make PART` and record its result
    python scripts/record_parts.py summary PART ...  # list the recorded results

The exit code is 1 unless every named part has passed.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from scripts.version import ROOT, git

RESULTS = ROOT / "build" / "tests" / "parts"
PASSED = "passed"


def describe_commit() -> str:
    """Return the current commit, with a mark if files have changed since."""
    commit = git(ROOT, "rev-parse", "--short", "HEAD").strip() or "unknown"
    return f"{commit} (modified)" if git(ROOT, "status", "--porcelain").strip() else commit


def run_part(part: str) -> bool:
    """Run a Make target, record its result, and return whether it has passed."""
    path = RESULTS / f"{part}.json"
    path.unlink(missing_ok=True)  # An interrupted run must not leave an earlier pass.
    commit = describe_commit()
    started_at = time.monotonic()
    # The calling Make's job server is not available here.
    environment = {name: value for name, value in os.environ.items() if name != "MAKEFLAGS"}
    environment["CI"] = "true"  # Otherwise a part would pass by skipping the tests whose tools are missing.
    has_passed = subprocess.call(["make", "--no-print-directory", part], env=environment) == 0
    minutes = round((time.monotonic() - started_at) / 60)
    RESULTS.mkdir(parents=True, exist_ok=True)
    path.write_text(
        json.dumps({"result": PASSED if has_passed else "failed", "commit": commit, "minutes": minutes})
    )
    return has_passed


def print_summary(parts: Sequence[str]) -> bool:
    """Print the result and the commit of each part, and return whether all have passed."""
    have_all_passed = True
    for part in parts:
        path = RESULTS / f"{part}.json"
        if not path.exists():
            print(f"{part:22}not run")
            have_all_passed = False
            continue
        record = json.loads(path.read_text())
        print(f"{part:22}{record['result']:9}{record['minutes']:4} min  {record['commit']}")
        have_all_passed &= record["result"] == PASSED
    return have_all_passed


def main() -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("command", choices=["run", "summary"])
    parser.add_argument("parts", nargs="+", metavar="PART")
    options = parser.parse_args()
    if options.command == "summary":
        return 0 if print_summary(options.parts) else 1
    results = [run_part(part) for part in options.parts]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
