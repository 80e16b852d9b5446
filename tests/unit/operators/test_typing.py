"""What an editor or a type checker makes of the operators and decorators."""

from __future__ import annotations

import inspect
import re
import subprocess
import sys

import pytest
from airflow.sdk import BaseOperator
from tests.unit.code_blocks import ROOT, blocks

from airflow_handoff.compat.versions import HAS_COORDINATORS, HAS_NATIVE_DAGS
from airflow_handoff.notifications.base import NotifierArguments, RequestNotifier
from airflow_handoff.operators import hitl, keywords, taskflow

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="the types describe the newest Airflow")

#: Examples have no annotations, and some continue an earlier one.
LENIENT = (
    "# mypy: allow-untyped-defs, allow-untyped-calls, allow-incomplete-defs, allow-any-generics, "
    'allow-untyped-decorators, disable-error-code="name-defined,import-not-found,empty-body,no-any-return"\n'
)
#: The imports that an example may leave to an earlier one.
IMPORTS = """
from datetime import timedelta
from airflow.sdk import Param
from airflow_handoff import decorators as typed
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalPolicy, BusinessHours, EscalationStep
from airflow_handoff.operators.hitl import Group, HITLBranchOperator, HITLEntryOperator, HITLOperator
from airflow_handoff.decorators import ask, once
"""
#: Airflow's own types reject ordinary TaskFlow code, such as passing a result, omitting a context value, or
#: unpacking what a mapped task group returns.
TASKFLOW = re.compile(
    r'error: (Argument \d has incompatible type "XComArg"|Too few arguments  |Missing named argument "loop"'
    r'|Value of type "XComArg" is not indexable|.*type "dict\[str, Any]"; expected "Context"'
    r'|"DAGNode" object is not iterable|Cannot determine type of "(reviewed|paid)")'
)
#: With ``--strict``, each comment is an error unless the line has that mistake.
MISTAKES = """
from airflow_handoff.decorators import task
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalPolicy, HITLEntryOperator, HITLOperator

ApprovalOperator(task_id="a", subject="?", required_aprovals=2)  # type: ignore[call-arg]
ApprovalOperator(task_id="a", subject="?", on_timeout="approve")  # type: ignore[arg-type]
ApprovalOperator(task_id="a", subject="?", options=["yes"])  # type: ignore[call-arg]
HITLOperator(task_id="a", subject="?", options=["yes"], retries="3")  # type: ignore[arg-type]
HITLEntryOperator(task_id="a", subject="?", required_approvals=2)  # type: ignore[call-arg]
ExternalCallbackOperator(task_id="a", notifiers="mail")  # type: ignore[arg-type]
ApprovalPolicy(escalation=[{"after": 1}])  # type: ignore[list-item]
RequestMail(adresses={})  # type: ignore[call-arg]
task.approval(edit=1)  # type: ignore[call-overload]
task.asking(options=["yes"])  # type: ignore[call-overload]
task.hitl_branch(option_mapping={})  # type: ignore[call-overload]
task.runtime("go", retry=1)  # type: ignore[call-arg]


@task.approval
def review(amount: int) -> int:
    return amount


review("many")  # type: ignore[arg-type]
"""


@pytest.mark.full
@pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="only the latest environment has mypy")
def test_examples_pass_and_mistakes_do_not(tmp_path):
    """The examples are those of the docs and of ``example_dags``, with Handoff's typed ``task``."""
    examples = {block.id: block.values[0] for block in blocks("python")}
    examples |= {path.name: path.read_text() for path in (ROOT / "example_dags").glob("*.py")}
    for name, source in examples.items():
        if re.search(
            r"airflow_handoff\.(operators|decorators|notifications)|@task\.|Operator\(|Policy\(", source
        ):
            typed = re.sub(r"@task\.(?=approval|asking|hitl|runtime)", "@typed.task.", source)
            file = tmp_path / f"example_{re.sub(r'[^a-z0-9]', '_', name.lower())}.py"
            file.write_text(f"{typed}\n{LENIENT}{IMPORTS}")
    (tmp_path / "mypy.ini").write_text("[mypy]\n[mypy-pandas]\nignore_missing_imports = True\n")
    (tmp_path / "mistakes.py").write_text(MISTAKES)
    # Without this project's configuration, whose Pydantic plugin accepts any value for a field.
    command = [sys.executable, "-m", "mypy", "--strict", "--disable-error-code=used-before-def", "."]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert re.search(r"(checked|in) \d\d+ source files", done.stdout), done.stdout + done.stderr
    errors = [line for line in done.stdout.splitlines() if ": error: " in line]
    errors = [line for line in errors if not TASKFLOW.search(line)]
    assert not errors, "\n".join(errors)


def parameters(*classes):
    """Return the names of the keyword arguments that these classes declare."""
    found = (inspect.signature(cls.__init__).parameters for cls in classes)
    return {name for names in found for name in names} - {"self", "kwargs", "python_callable"}


def test_keywords_match_the_signatures():
    """An argument that Airflow or Handoff adds must be added to its ``TypedDict``."""
    assert set(keywords.OperatorArguments.__annotations__) == parameters(BaseOperator)
    assert set(NotifierArguments.__annotations__) == parameters(RequestNotifier)
    classes = [BaseOperator, hitl.HITLOperator, hitl.ApprovalOperator, hitl.HITLBranchOperator]
    classes += [taskflow.FunctionOperator, taskflow.ApprovalFunctionOperator]
    typed = {*keywords.ApprovalTaskArguments.__annotations__, *keywords.BranchTaskArguments.__annotations__}
    assert typed == parameters(*classes)
