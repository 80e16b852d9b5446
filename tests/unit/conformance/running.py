"""Run conformance cases against a Python target."""

from __future__ import annotations

import sys

from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.runner import make_target, run_case

#: The reference target has no native Dags, typed values or cancellation.
OMITTED = [case for case in load_cases() if case.area == "dags" or case.task in ("typed_values", "clean_up")]
CASES = {case.name: case for case in load_cases() if case not in OMITTED}
#: Task arguments require this schema.
SCHEMA = "2026-10-30"
#: Allows for a busy machine. A hanging mutant waits 60 s, which is twice the resulting limit.
TIMEOUT_FACTOR = 6.0


def target_of(path):
    """Return a program as a target."""
    return make_target([sys.executable, "-E", "-s", str(path)], bundle=path, schema=SCHEMA)


def run_patiently(case, target, *, hangs=False):
    """Run a case. A mutant that hangs gets a short timeout, provided that it has started."""
    case = case.scale_timeouts(TIMEOUT_FACTOR)
    if hangs:
        result = run_case(case.model_copy(update={"limit": 6.0}), target)
        if not any(record.startup_failure for record in result.records):
            return result
    return run_case(case, target)
