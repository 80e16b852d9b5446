"""The modules that a Dag with an approval must not load. Every task process would pay for them."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from tests.unit.operators.approval_sources import DECORATED_APPROVAL

ROOT = Path(__file__).parents[3]
PACKAGE = ROOT / "provider" / "airflow_handoff"
#: These belong to features that the Dag does not use.
NEVER_LOADED = (
    "_airflow.accounts",
    "_request.downstream.counting",
    "_request.downstream.expansion",
    "_request.attempts.recovery",
    "_request.resolution",
    "_request.downstream.skipping",
    "_request.notifying.timers",
    "_results",
    "_store",
    "hitl.delegation",
    "hitl.delivery.token",
    "hitl.fields",
    "hitl.guards",
    "hitl.past_events",
    "hitl.presentation",
    "hitl.recovery",
    "hitl.tables",
    "hitl.values",
    "notifications",
    "operators.conversation",
    "_kinds.function_requests",
    "operators.taskflow",
)
#: Only the approval itself needs these, unlike the Dag processor and the other tasks.
LOADED_TO_ASK = (
    "_request.runner",
    "hitl.business_hours",
    "hitl.policy",
    "hitl.question",
    "hitl.respondent",
    "hitl.state",
    "_checks",
)
PROGRAM = """
import json, runpy, sys
from airflow.serialization.serialized_objects import LazyDeserializedDAG
from dev.harness import build_event, mock_supervisor

review = runpy.run_path("benchmarks/approval_dags/handoff_approval.py")["review"]
review.dag.resolve_template_files()
LazyDeserializedDAG.from_dag(review.dag)
after_parsing = list(sys.modules)
with mock_supervisor() as driver:
    assert driver.resume(review, driver.start(review), build_event("Approve")).state == "success"
print(json.dumps([after_parsing, list(sys.modules)]))
"""
PARSER = """
import json, runpy, sys
from airflow.serialization.serialized_objects import LazyDeserializedDAG

dag = runpy.run_path(sys.argv[1])["support_reply"]()
dag.resolve_template_files()
LazyDeserializedDAG.from_dag(dag)
print(json.dumps([name for name, module in sys.modules.items() if "__path__" not in dir(module)]))
"""


def select_loaded(names, modules):
    """Return those of Handoff's modules that are loaded."""
    return tuple(name for name in names if f"airflow_handoff.{name}" in modules)


@pytest.mark.slow
def test_plain_approval_loads_only_what_it_uses():
    """A module that has moved must be listed under its new name."""
    for name in NEVER_LOADED:
        path = PACKAGE.joinpath(*name.split("."))
        assert path.is_dir() or path.with_suffix(".py").exists(), name
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=ROOT, text=True)
    after_parsing, after_approving = json.loads(output.splitlines()[-1])
    assert select_loaded(LOADED_TO_ASK, after_parsing) == ()
    assert select_loaded(LOADED_TO_ASK, after_approving) == LOADED_TO_ASK
    assert select_loaded(NEVER_LOADED, after_approving) == ()


@pytest.mark.slow
def test_parsing_a_decorated_approval_loads_at_most_70_modules(tmp_path):
    """It has ``@task.approval`` with a quorum, corrections and revisions. Packages are not counted."""
    (tmp_path / "example.py").write_text(DECORATED_APPROVAL)
    output = subprocess.check_output([sys.executable, "-c", PARSER, tmp_path / "example.py"], text=True)
    modules = [name for name in json.loads(output.splitlines()[-1]) if name.startswith("airflow_handoff")]
    assert select_loaded(("_request.runner", "_results.held", "_kinds.function_requests"), modules) == ()
    assert len(modules) <= 70, modules
