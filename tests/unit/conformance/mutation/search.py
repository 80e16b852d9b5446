"""Find the mutations that no conformance case notices."""

from __future__ import annotations

import sys
from collections import defaultdict
from enum import Enum
from functools import partial
from pathlib import Path
from unittest.mock import patch

from tests.unit.conformance.mutation.in_process import InProcessHost
from tests.unit.conformance.mutation.mutations import Mutation, derive_mutations
from tests.unit.conformance.mutation.proxy import run_through_proxy

from airflow_handoff.conformance.case import Case, load_cases
from airflow_handoff.conformance.runner import Target, make_target
from airflow_handoff.wire.messages import SCHEMA_VERSION

PYTHON_SDK = Path(__file__).parents[4] / "sdks" / "python"
#: The fields that only native Dags use. The reference target has none, so the Python SDK runs their cases.
NATIVE_FIELDS = (
    "DagFileParsingResult.",
    "DagRun.conf:",
    "GetXComSequenceSlice.",
    "SetRenderedMapIndex.",
    "SkipDownstreamTasks.",
    "SucceedTask.rendered_map_index:",
    "XComSequenceSliceResult.",
)


class Outcome(Enum):
    """What the suite makes of a mutation."""

    CAUGHT = "a case fails"
    UNNOTICED = "it changes what the SDK reads or writes, but every case passes"
    UNREACHED = "no case makes the SDK read or write a value that it changes"


class RecordedCase:
    """A case with the traffic that it has with a correct SDK."""

    def __init__(self, case: Case) -> None:
        self.case = case.scale_timeouts(6)
        self.models = {}
        self._traffic = defaultdict(list)
        self._keys_read = set()
        result = self._run_case(self._record_body, self._keys_read)
        assert result.outcome == "passed", (case.name, result.problems)

    def is_affected_by(self, mutation: Mutation) -> bool:
        """Return whether the mutation changes a value that the SDK reads or writes in this case."""
        for body, inbound in self._traffic[mutation.model]:
            if self.case.area == "dags":
                is_used = mutation.name.startswith(NATIVE_FIELDS)
            else:
                is_used = not inbound or (frozenset(body), mutation.field.name) in self._keys_read
            if is_used and mutation.find_changes(body):
                return True
        return False

    def fails_with(self, mutation: Mutation) -> bool:
        """Run the case with a mutation."""

        def mutate_body(model, body, inbound):
            if model.cls.__name__ == mutation.model:
                body.update(mutation.find_changes(body))

        return self._run_case(mutate_body, set()).outcome == "failed"

    def _record_body(self, model, body, inbound):
        self.models[model.cls.__name__] = model
        self._traffic[model.cls.__name__].append((body, inbound))

    def _run_case(self, visit, keys_read):
        if self.case.area == "dags":
            program = str(PYTHON_SDK / "conformance" / "target.py")
            command = [sys.executable, "-S", "-m", "airflow_handoff_sdk.run", program]
            target = make_target(command, env={"PYTHONPATH": str(PYTHON_SDK / "src")}, schema=SCHEMA_VERSION)
            return run_through_proxy(self.case, target, visit)
        with patch("airflow_handoff.coordinators.run.Host", partial(InProcessHost, keys_read)):
            return run_through_proxy(self.case, Target(("reference",), schema=SCHEMA_VERSION), visit)


def is_about_messages(case: Case) -> bool:
    """Exclude the cases for timing, signals, output and bundles, and those that the reference cannot run."""
    return (
        case.kind in ("run", "dags")
        and case.task not in ("typed_values", "log_output")
        and all(fault.do in ("error", "error_body", "extend") for fault in case.misbehave)
    )


def run_mutations() -> dict[str, Outcome]:
    """Return the outcome of each mutation, for every model that occurs in a case."""
    cases = [RecordedCase(case) for case in load_cases() if is_about_messages(case)]
    cases.sort(key=lambda recorded: recorded.case.area in ("large", "dags"))  # The expensive ones run last.
    models = {name: model for recorded in cases for name, model in recorded.models.items()}
    results = {}
    for _, model in sorted(models.items()):
        for field in model.fields:
            for mutation in derive_mutations(model, field):
                results[mutation.name] = run_mutation(mutation, cases)
    return results


def run_mutation(mutation: Mutation, cases: list[RecordedCase]) -> Outcome:
    """Run the affected cases until one fails."""
    outcome = Outcome.UNREACHED
    for recorded in cases:
        if not recorded.is_affected_by(mutation):
            continue
        if recorded.fails_with(mutation):
            return Outcome.CAUGHT
        outcome = Outcome.UNNOTICED
    return outcome
