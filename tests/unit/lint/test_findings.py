"""Each mistake is reported, its remedy removes the finding, and similar honest Dags have none."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, Asset, BaseOperator, task
from tests.unit.guards.dags import ONE, ask, ask_each, each, parsed, step

from airflow_handoff._lint.checks import CHECKS, check_dag
from airflow_handoff._lint.dag import CheckedDag
from airflow_handoff.findings import ignore_findings
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    Group,
    HITLOperator,
    set_argument,
)

HOUR = timedelta(hours=1)


@task
def pay(value=None, other=None):
    """Pay."""


def build_review(**arguments):
    return task.approval(task_id="review", **arguments)(lambda value=None: value)


def ask_standard(**arguments):
    return standard.ApprovalOperator(task_id="ask", subject="Pay?", **arguments)


def add_question(options=("Approve", "Reject")):
    return HITLOperator(task_id="ask", subject="Pay?", options=list(options))


def add_paths(paths, rule=ONE, *, takes_total=False, add_request=ask, **arguments):
    """Add these paths from a branch to ``pay``, as in ``ask prepare, auto``."""
    total = step("total")
    branch = task.branch(task_id="choose")(lambda total: "ask")(total)
    join = pay.override(trigger_rule=rule)(total if takes_total else None)
    builders = {"ask": lambda name: add_request(**arguments), "cfo": ask}
    for path in paths.split(","):
        last = branch
        for name in path.split():
            last >>= builders.get(name, step)(name)
        last >> join


def add_correction(*, passes_result, is_direct=True, edit=True):
    total = step("total")
    result = build_review(edit=edit)(total)
    (result if is_direct else result >> step("prepare")) >> pay(total, result if passes_result else None)


class Deferring(BaseOperator):
    def __init__(self, *, start_from_trigger, **kwargs):
        super().__init__(**kwargs)
        self.start_from_trigger = start_from_trigger


class FourEyes(ApprovalOperator):
    required_approvals = 2


def add_superseding(max_active_runs):
    ask(supersede=True).dag.max_active_runs = max_active_runs


def add_item_chain(rule):
    items = step("items")
    ask_each(items) >> each("load", x=items) >> each("pay", rule, x=items)


#: The name of a finding, and a function that builds the Dag with the mistake or with its remedy.
MISTAKES = [
    ("missing-output", lambda fixed: pay(ask().output if fixed else ask())),
    ("missing-output", lambda fixed: pay({"answer": ask_standard().output if fixed else ask_standard()})),
    ("uncalled-approval", lambda fixed: pay(build_review()() if fixed else build_review())),
    ("protects-nothing", lambda fixed: ask() >> pay() if fixed else [ask(), pay()]),
    ("uncorrected-input", lambda fixed: add_correction(passes_result=fixed)),
    ("uncorrected-input", lambda fixed: add_correction(passes_result=fixed, is_direct=False)),
    (
        "uncorrected-input",
        lambda fixed: (result := build_review(edit=True)(420)) >> pay(result if fixed else 420),
    ),
    ("ignored-answer", lambda fixed: pay(add_question().output) if fixed else add_question() >> pay()),
    ("never-asks", lambda fixed: ask(approve_if=step("risk") if fixed else step("risk") != "high") >> pay()),
    ("misspelled-default", lambda fixed: ask(default_args={"required_approval" + "s" * fixed: 2})),
    ("asking-not-strict", lambda fixed: task.asking(task_id="ask", strict=fixed or None)(lambda: None)()),
    ("runs-after-rejection", lambda fixed: add_paths("ask cfo,", ignore_downstream_trigger_rules=fixed)),
    (
        "runs-after-rejection",
        lambda fixed: add_paths("ask prepare, auto", takes_total=True, ignore_downstream_trigger_rules=fixed),
    ),
    (
        "runs-after-rejection",
        lambda fixed: add_paths(
            "ask prepare, auto", "all_done" if fixed else "none_failed", add_request=ask_standard
        ),
    ),
    ("runs-before-answer", lambda fixed: add_paths("ask,", ONE if fixed else "one_success")),
    (
        "runs-after-timeout",
        lambda fixed: add_paths("ask,", response_timeout=HOUR, on_timeout="reject" if fixed else "skip"),
    ),
    ("unchecked-trigger", lambda fixed: ask() >> Deferring(task_id="pay", start_from_trigger=not fixed)),
    (
        "unchecked-trigger",
        lambda fixed: ask() >> pay() >> Deferring(task_id="book", start_from_trigger=not fixed),
    ),
    (
        "ignored-attribute",
        lambda fixed: FourEyes(task_id="ask", subject="Pay?", required_approvals=2 if fixed else None),
    ),
    ("comma-in-assignee", lambda fixed: ask(assigned_users=["ada", "bob"] if fixed else "ada, bob")),
    (
        "comma-in-assignee",
        lambda fixed: ask(groups=[Group(name="legal", users="ada" if fixed else "ada,bob")]),
    ),
    ("silent-reminder", lambda fixed: ask(remind_after=HOUR, notifiers=[print] * fixed)),
    ("notifier-class", lambda fixed: ask(notifiers=RequestMail() if fixed else RequestMail)),
    ("uncalled-task", lambda fixed: ask(body=pay() if fixed else pay)),
    ("invalid-condition", lambda fixed: ask(approve_if=(lambda context: True) if fixed else lambda: True)),
    (
        "invalid-condition",
        lambda fixed: (
            build_review(approve_if=lambda context, result: True)()
            if fixed
            else ask(approve_if=lambda context, result: True)
        ),
    ),
    (
        "invalid-argument",
        lambda fixed: build_review(**{"required_approval" + "s" * fixed: 2}).expand(value=[1]),
    ),
    (
        "invalid-argument",
        lambda fixed: build_review(response_timeout=HOUR if fixed else "soon").expand(value=[1]),
    ),
    (
        "invalid-argument",
        lambda fixed: build_review(allow_exclude=True, row_key="id" if fixed else None).expand(value=[1]),
    ),
    (
        "invalid-condition",
        lambda fixed: build_review(approve_if=(lambda context, result: 0) if fixed else lambda result: 0)(),
    ),
    (
        "invalid-argument",
        lambda fixed: set_argument(ask(assigned_users="ada"), "required_approvals", 1 if fixed else 2),
    ),
    (
        "invalid-argument",
        lambda fixed: set_argument(ask_each(["A"]), "on_reject", "fail" if fixed else "stop"),
    ),
    ("never-superseded", lambda fixed: add_superseding(2 if fixed else 1)),
    (
        "unmatched-items",
        lambda fixed: ask_each(["A", "B"]) >> each("pay", x=["A", "B"] if fixed else ["B", "A"]),
    ),
    ("runs-for-rejected-items", lambda fixed: add_item_chain("all_success" if fixed else "none_failed")),
    ("outlets-on-approval", lambda fixed: ask(outlets=[] if fixed else [Asset("paid")])),
]
HONEST = {
    "final sign-off": lambda: pay() >> [ask(), ask("cfo")],
    "summary": lambda: [ask(), ask("cfo")] >> ApprovalSummaryOperator(task_id="summary") >> pay(),
    "report": lambda: add_paths("ask prepare, auto", "all_done", takes_total=True),
    "teardown": lambda: (setup := step("create")) >> ask() >> pay() >> step("drop").as_teardown(setups=setup),
    "two paths": lambda: add_paths("ask prepare, auto"),
    "direct join": lambda: add_paths("ask,", takes_total=True),
    "join without a branch": lambda: [ask() >> pay(), step("other")] >> step("report", ONE),
    "either approver": lambda: [ask(), ask("cfo")] >> step("pay", "one_success"),
    "nothing to correct": lambda: add_correction(passes_result=False, edit=False),
    "choice without a refusal": lambda: add_question(["EU", "US"]) >> pay(),
    "answer in a template": lambda: add_question() >> pay("{{ ti.xcom_pull(task_ids='ask') }}"),
    "branch on the answer": lambda: add_question() >> task.branch(task_id="route")(lambda: "pay")() >> pay(),
    "deliberately automatic": lambda: ask(approve_if=True) >> pay(),
    "unrelated default": lambda: ask(default_args={"conn_id": "erp", "retries": 2}),
    "options of another operator": lambda: task.hitl(task_id="ask", default_args={"options": {"ssl": True}})(
        lambda value: None
    ).expand(value=[1]),
    "LDAP name": lambda: ask(assigned_users="cn=ada,ou=finance"),
    "computed arguments": lambda: (
        ApprovalOperator.partial(task_id="ask").expand_kwargs(step("items")) >> pay()
    ),
    "silenced operator": lambda: [ignore_findings(ask(), "protects-nothing"), pay()],
    "silenced function": lambda: ignore_findings(pay(ask()), "missing-output"),
}


def list_names(build):
    return [finding.name for finding in check_dag(CheckedDag(parsed(build)[0]))]


@pytest.mark.compat
@pytest.mark.parametrize(("name", "build"), MISTAKES, ids=[name for name, _ in MISTAKES])
def test_a_mistake_is_found_and_its_remedy_removes_it(name, build):
    assert list_names(lambda: build(False)) == [name]
    assert list_names(lambda: build(True)) == []


def test_every_finding_has_a_case():
    assert {name for name, _ in MISTAKES} == {check.name for check in CHECKS}


@pytest.mark.parametrize("name", HONEST)
def test_an_honest_dag_has_no_finding(name):
    assert list_names(HONEST[name]) == []


def test_parsing_warns_only_about_the_four_earlier_findings():
    names = {name for name, build in MISTAKES if parsed(lambda build=build: build(False))[1]}
    assert names == {"never-superseded", "unmatched-items", "runs-for-rejected-items", "outlets-on-approval"}
    assert parsed(lambda: ignore_findings(ask(outlets=[Asset("paid")]), "outlets-on-approval"))[1] == []


def test_a_misspelled_default_of_the_dag_is_found_for_a_mapped_task():
    with DAG("payments", default_args={"required_approval": 2}) as dag:
        ask_each(["A"])
    (finding,) = check_dag(CheckedDag(dag))
    assert "'required_approvals'" in finding.message


@pytest.mark.parametrize(
    "create",
    [ApprovalOperator, ApprovalOperator.partial, lambda **kwargs: task.approval(**kwargs)(lambda: 1)()],
)
def test_a_misspelled_argument_gets_a_suggestion(create):
    with DAG("payments"), pytest.raises(TypeError, match="did you mean 'required_approvals'"):
        create(task_id="ask", subject="Pay?", required_approval=2)
