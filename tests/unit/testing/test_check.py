"""``handoff check``: its explanations, its output and its exit codes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest
from airflow.providers import standard
from airflow.providers.standard.operators import hitl as standard_hitl
from airflow.sdk import Param, TaskGroup, task
from airflow.sdk.definitions.xcom_arg import PlainXComArg
from click.testing import CliRunner
from tests.unit.code_blocks import ROOT
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, parsed, review_each, step

from airflow_handoff.cli import handoff
from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    EscalationStep,
    Group,
    HITLEntryOperator,
    request_input,
)
from airflow_handoff.testing.report import Report, check_paths

GUIDE = (ROOT / "docs/getting-started/checking.md").read_text()
POLICY = """
from airflow_handoff.operators.hitl import set_argument

def task_policy(task):
    if task.task_id == "review":
        set_argument(task, "fail_on_reject", True)
"""


def read_block(language):
    return re.search(rf"```{language}\n(.*?)```", GUIDE, re.DOTALL)[1]


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("dags").mkdir()
    Path("dags/payments.py").write_text(read_block("python"))
    return lambda *arguments: CliRunner().invoke(handoff, ["check", *arguments])


@pytest.mark.compat
def test_the_output_is_that_of_the_guide(check):
    result = check("dags")
    assert re.sub(" Give it the trigger .*", " ...", result.stdout) == read_block("text")
    assert result.exit_code == 1


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        ("report.py --ignore silent-reminder,runs-after-rejection", 0, "no findings"),
        ("report.py --ignore runs-after-rejection:payments.pay", 0, "no findings"),
        ("report.py report.py --ignore runs-after-rejection:payments.other", 1, "1 finding"),
        ("dags --ignore runs-after-rejection", 1, 'call `ignore_findings(pay, "runs-after-rejection")`'),
        ("dags --ignore run-after-rejection", 2, "did you mean 'runs-after-rejection'"),
        ("dags missing.py", 2, "missing.py"),
        ("empty", 2, "No Dag was found"),
    ],
)
def test_exit_codes(check, arguments, code, expected):
    Path("empty").mkdir()
    Path("report.py").write_text(read_block("python").replace(ONE, "none_failed"))  # It fails no task.
    result = check(*arguments.split())
    assert (result.exit_code, expected in result.output) == (code, True)


def test_an_import_error_does_not_hide_the_other_files(check):
    for name in ("broken", "ignored"):
        Path(f"dags/{name}.py").write_text("print('An Airflow Dag')\n1 / 0\n")
    Path("dags/.airflowignore").write_text("ignored.py\n")
    result = check("dags", "--json")
    report = json.loads(result.stdout)
    assert result.exit_code == 2
    assert report["errors"] == [
        {"file": "dags/broken.py", "line": 2, "message": "ZeroDivisionError: division by zero"}
    ]
    assert report["requests"][0]["options"]["Reject"]["stopped"] == ["prepare", "pay"]
    assert [finding["task_id"] for finding in report["findings"]] == ["pay"]


@pytest.mark.compat
def test_each_invalid_dag_of_a_file_is_named(check):
    source = read_block("python").replace("required_approvals=2", "distinct_from='typo'")
    Path("dags/payments.py").write_text(source + source.replace("payments", "refunds"))
    assert re.search(r"error: Dag payments: .*'typo'.* 1 other Dag: refunds", check("dags").output)


@pytest.mark.full
def test_cluster_policies_apply_and_no_database_is_created(check, tmp_path):
    Path("config").mkdir()
    Path("config/airflow_local_settings.py").write_text(POLICY)
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": "config", "AIRFLOW_HOME": str(tmp_path / "home")}
    command = [sys.executable, "-m", "airflow_handoff.cli", "check", "dags"]
    output = subprocess.check_output(command, env=environment, text=True)
    assert "no findings" in output
    assert not list(tmp_path.rglob("*.db"))


@pytest.mark.slow
def test_the_examples_have_no_findings(check):
    standard_example = Path(standard.__file__).parent / "example_dags/example_hitl_operator.py"
    report = check_paths([ROOT / "example_dags", standard_example])
    assert {"example_hitl_operator", "expense_approval"} <= set(report.dag_ids)
    assert report.findings == []
    assert not [error for error in report.errors if "Cannot check" in error.message]


class Recording(ApprovalOperator):
    def execute_complete(self, context, event):
        return event


def add_threshold():
    join = step("pay", ONE)
    task.branch(task_id="choose")(lambda: "ask")() >> [approval := ask(), auto := step("auto")]
    [approval >> step("prepare"), auto] >> join


class Assigning(ApprovalOperator):
    def __init__(self, **kwargs):
        super().__init__(**SITE_RULES, **kwargs)


def build_question():
    return Question(assigned_users="ada")


def add_inherited_timeout():
    with TaskGroup("group", default_args={"execution_timeout": HOUR}):
        ApprovalOperator.partial(task_id="ask", defaults="Approve").expand(subject=["Pay?"])


def ask_standard(**arguments):
    return standard_hitl.ApprovalOperator(task_id="ask", subject="Pay?", **arguments)


HOUR = timedelta(hours=1)
SITE_RULES = {"assigned_users": ["ada"], "response_timeout": HOUR}
FINANCE = Group(name="finance", users=["cleo", "dan"])
EXPLANATIONS = [
    (
        lambda: ask(assigned_users=["ada", "bob"], required_approvals=2, groups=FINANCE),
        (
            "ask: Finance (0 of 1 approval): cleo or dan. "
            "Others (0 of 1 approval): ada, bob, cleo or dan Approve"
        ),
    ),
    (lambda: ask(assigned_users="ada", groups=FINANCE), "cleo or dan; ada can also reject"),
    (lambda: ask(required_approvals="all", groups=FINANCE), "Others (0 of 1 approval): cleo or dan"),
    (lambda: ask(assigned_users="role:Op", required_approvals=2), "ask: 2 of role:Op Approve"),
    (lambda: ask(assigned_users=["ada", "role:Op"], required_approvals="all"), "all of ada and role:Op"),
    (lambda: ask(assigned_users=["ada", "bob"], required_approvals="{{ 2 }}"), "how many depends on the run"),
    (lambda: ask(escalation=EscalationStep(after=HOUR, users="eve")), "ask: any user Approve"),
    (
        lambda: ask(assigned_users="ada", escalation=EscalationStep(after="{{ 60 }}", users=step("boss"))),
        "ada; later also the users that the run computes",
    ),
    (
        lambda: ask(
            assigned_users=["ada", "bob"],
            required_approvals=2,
            escalation=EscalationStep(after=HOUR, users="eve"),
        ),
        "ada and bob; later also eve; 2 approvals in all",
    ),
    (lambda: ask(required_rejections=2), "A rejection takes 2 votes"),
    (lambda: task.approval(task_id="ask")(lambda: build_question())(), "users that the run computes"),
    (lambda: Assigning.partial(task_id="ask").expand(subject=["Pay?"]), "users that the run computes"),
    (lambda: Assigning.partial(task_id="ask").expand(subject=["Pay?"]), "No answer in time"),
    (
        lambda: standard_hitl.ApprovalOperator.partial(task_id="ask").expand_kwargs(step("cards")),
        "ask: who answers depends on the run",
    ),
    (
        lambda: ApprovalOperator.partial(task_id="ask", subject="Pay?").expand_kwargs(
            [{"assigned_users": "ada"}, {}]
        ),
        "ask: who answers depends on the run",
    ),
    (
        lambda: ask(
            groups=[Group(name="finance", users="ada")], escalation=EscalationStep(after=HOUR, users="dan")
        ),
        "Finance (0 of 1 approval): ada; later dan can also reject",
    ),
    (
        lambda: task.branch(task_id="ask")(lambda: request_input(subject="Pay?"))(),
        "ask: calls request_input() No guard applies",
    ),
    (
        lambda: setattr(
            ask(response_timeout=2 * HOUR, on_timeout="auto_approve").dag, "dagrun_timeout", HOUR
        ),
        "No answer the Dag run fails",
    ),
    (add_inherited_timeout, "No answer in 1 h chooses Approve"),
    (lambda: ask(response_timeout=timedelta(0)), "No answer keeps waiting"),
    (lambda: ask(response_timeout=HOUR, retries=1), "No answer in 1 h fails"),
    (lambda: ask_standard(execution_timeout=HOUR, retries=1), "1 h asks again once, and then fails"),
    (lambda: ask_standard(fail_on_reject=True, retries=2), "Reject asks again up to 2 times, and then fails"),
    (lambda: ask(assigned_users="ada"), "guards.ask: ada Approve"),
    (lambda: [ask(), ask("cfo")] >> step("pay"), "also depends on the answer to cfo"),
    (lambda: each("pay", x=ask_each(["A"], response_timeout=[60]).output), "Reject stops pay"),
    (add_threshold, "Reject skips prepare, pay"),
    (add_threshold, "assumes that choose picks only the path to ask"),
    (lambda: ask() >> ask("cfo") >> step("pay"), "Approve runs cfo; depends on the run: pay"),
    (lambda: ask(on_reject="branch:log") >> [step("pay"), step("log")], "Reject runs log; skips pay"),
    (lambda: ask(fail_on_reject=True) >> step("alert", "one_failed"), "Reject fails; runs alert"),
    (lambda: ask(on_reject="{{ params.mode }}") >> step("pay"), "Reject depends on the run"),
    (lambda: Recording(task_id="ask", subject="Pay?") >> step("pay"), "Reject depends on the run"),
    (lambda: ask(approve_if=True) >> step("pay"), "It never asks"),
    (lambda: ask(approve_if=step("risk") != "high") >> step("pay"), "It fails before it asks"),
    (lambda: review_each([1]), "It holds back no task. Its function runs before the question"),
    (lambda: each("pay", x=review_each([1, 2])), "Approve runs pay Reject skips pay"),
    (lambda: ask_each(["A", "B"]) >> step("pay"), "Approve depends on the run: pay Reject skips pay"),
    (
        lambda: ApprovalOperator.partial(task_id="ask").expand_kwargs(step("items")),
        "Reject depends on the run",
    ),
    (
        lambda: task.approval(task_id="ask")(lambda: Question(assigned_users="ada"))(),
        "users that the run computes",
    ),
    (
        lambda: HITLEntryOperator(
            task_id="ask", subject="Amount?", params={"amount": Param(type="number")}, response_timeout=5400
        ),
        "No answer in 90 min fails",
    ),
]


@pytest.mark.compat
@pytest.mark.parametrize(("build", "expected"), EXPLANATIONS)
def test_explanation(build, expected):
    report = Report()
    report.add_dag(parsed(build)[0])
    assert expected in " ".join(report.explanations[0].split())


@pytest.mark.parametrize(
    ("decorator", "exit_code"), [("acme_llm", 0), ("acme_branch", 0), ("aproval", 2), ("brnch", 2)]
)
def test_a_missing_decorator_is_a_warning_unless_it_is_a_typo(check, decorator, exit_code):
    Path("dags/payments.py").write_text("from airflow.sdk import DAG\ndag = DAG('empty')")
    Path("dags/other.py").write_text(f"from airflow.sdk import DAG, task\ntask.{decorator}")
    result = check("dags", "--quiet", "--allow-missing-modules")
    assert (result.exit_code, "warning: not checked" in result.output) == (exit_code, exit_code == 0)


KEYS_DAG = """
from airflow.sdk import DAG, XComArg, task
from airflow_handoff.operators.hitl import HITLEntryOperator

with DAG("keys"):
    review = task.approval(task_id="review")(lambda: {{"total": 900, "deposit": {{"total": 40}}}})
    entry = HITLEntryOperator(task_id="entry", subject="Amount?", params={{"amount": 1}})
    load = task(task_id="load")(lambda: None)
    task(task_id="pay")(lambda *values: None)({arguments})
"""


@pytest.mark.compat
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ('XComArg(entry)["params_input"]["amount"]', ["entry"]),
        ('review()["deposit"]["total"], entry.output["params_input"]["amount"], load()["a"]["b"]', []),
    ],
)
def test_two_keys_in_a_row_are_reported_for_airflows_own_reference(check, arguments, expected):
    get_item = PlainXComArg.__getitem__
    Path("keys.py").write_text(KEYS_DAG.format(arguments=arguments))
    report = json.loads(check("keys.py", "--json").stdout)
    assert not report["errors"]
    assert [found["task_id"] for found in report["findings"] if found["name"] == "nested-key"] == expected
    assert PlainXComArg.__getitem__ is get_item
