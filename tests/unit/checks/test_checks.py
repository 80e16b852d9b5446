"""Each mistake is reported, its remedy removes the finding, and similar honest Dags have none."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset, BaseOperator, Param, TaskGroup, get_current_context, task
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, parsed, review_each, step

from airflow_handoff._airflow.dagfiles import record_key_chains
from airflow_handoff._checks.checks import CHECKS, check_dag
from airflow_handoff._checks.prediction import CheckedDag
from airflow_handoff.findings import ignore_findings
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalPolicy,
    ApprovalSummaryOperator,
    EscalationStep,
    Group,
    HITLBranchOperator,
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


def add_way_around(*, skips_all):
    is_large = task.short_circuit(task_id="is_large", ignore_downstream_trigger_rules=skips_all)(lambda: True)
    is_large() >> ask() >> step("prepare") >> step("pay", "none_failed")


def add_batch_join(rule):
    invoices = step("invoices")
    each("book", x=review_each(invoices)) >> pay.override(trigger_rule=rule)(invoices)


def add_unmapped_step(rule):
    tables = step("tables")
    each("backup", x=review_each(tables)) >> step("verify", rule) >> each("drop", x=tables)


class Deferring(BaseOperator):
    def __init__(self, *, start_from_trigger, **kwargs):
        super().__init__(**kwargs)
        self.start_from_trigger = start_from_trigger


class Notifying(ApprovalOperator):
    def __init__(self, **kwargs):
        super().__init__(notifiers=[print], **kwargs)


class FourEyes(ApprovalOperator):
    required_approvals = 2


def add_markers(*, is_connected=False, add_end=lambda: EmptyOperator(task_id="end")):
    approval, payment = ask(), pay()
    EmptyOperator(task_id="start") >> [approval, payment] >> add_end()
    if is_connected:
        approval >> payment


def add_pull(build_request, *, is_connected):
    total = step("total")
    request = build_request(f"{{{{ ti.xcom_pull(task_ids='total') | int < 100 }}}} {total}")
    (total >> request if is_connected else request) >> pay()


def add_grouped_pull(name):
    with TaskGroup("sums") as sums:
        step("total")
    sums >> ask(body=f"{{{{ ti.xcom_pull('{name}') }}}}")


def add_answer_pull(*, is_connected):
    approval = ask()
    payment = pay(f"{approval.output}")
    if is_connected:
        approval >> payment


def add_later_branch(rule, add_branch=lambda: task.branch(task_id="choose")(lambda: "full")()):
    ask() >> add_branch() >> [step("full"), step("incremental")] >> step("pay", rule)


def add_with_defaults(default_args, add_request, **arguments):
    with TaskGroup("group", default_args=default_args):
        add_request(**arguments)


def ask_mapped(provider=ApprovalOperator, **arguments):
    return provider.partial(task_id="ask", **arguments).expand(subject=["Pay?"])


def read_answer():
    return get_current_context()["ti"].xcom_pull(task_ids="ask")


def send_money():
    return 1


class Answers:
    @staticmethod
    def read():
        return read_answer()


class Paying(BaseOperator):
    def execute(self, context):
        return self.load(context)

    def load(self, context):
        return context["ti"].xcom_pull(task_ids="ask")


def pay_after_import():
    from include.answers import check

    check()


def add_reader(function, *arguments):
    add_question() >> task(task_id="pay")(function)(*arguments)


def add_short_circuit():
    approval, other = ask(), step("other")
    task.short_circuit(task_id="is_due")(lambda: True)() >> [approval, other]
    [approval >> pay(), other] >> step("report", ONE)


def add_summary_join(on_reject):
    total = step("total")
    summary = ApprovalSummaryOperator(task_id="summary", on_reject=on_reject)
    total >> ask() >> summary >> step("prepare") >> pay.override(trigger_rule=ONE)(total)


def add_superseding(max_active_runs):
    ask(supersede=True).dag.max_active_runs = max_active_runs


def add_item_chain(rule):
    items = step("items")
    ask_each(items) >> each("load", x=items) >> each("pay", rule, x=items)


#: The name of a finding, and a function that builds the Dag with the mistake or with its remedy.
MISTAKES = [
    ("missing-output", lambda fixed: pay(ask().output if fixed else ask())),
    ("missing-output", lambda fixed: pay({"answer": ask_standard().output if fixed else ask_standard()})),
    ("nested-key", lambda fixed: pay(ask_mapped().output["a"] if fixed else ask_mapped().output["a"]["b"])),
    ("protects-nothing", lambda fixed: ask() >> pay() if fixed else [ask(), pay()]),
    ("uncorrected-input", lambda fixed: add_correction(passes_result=fixed)),
    ("uncorrected-input", lambda fixed: add_correction(passes_result=fixed, is_direct=False)),
    (
        "uncorrected-input",
        lambda fixed: (result := build_review(edit=True)(420)) >> pay(result if fixed else 420),
    ),
    ("uncorrected-input", lambda fixed: build_review(edit=not fixed)("{{ ds }}") >> pay("{{ ds }}")),
    (
        "invalid-revise",
        lambda fixed: ask(revise=(lambda context, comment: None) if fixed else lambda comment: None),
    ),
    ("runs-after-rejection", lambda fixed: add_way_around(skips_all=fixed)),
    ("runs-after-rejection", lambda fixed: add_batch_join("all_success" if fixed else ONE)),
    ("runs-for-rejected-items", lambda fixed: add_unmapped_step("all_done" if fixed else "all_success")),
    ("ignored-answer", lambda fixed: pay(add_question().output) if fixed else add_question() >> pay()),
    ("never-asks", lambda fixed: ask(approve_if=step("risk") if fixed else step("risk") != "high") >> pay()),
    ("misspelled-default", lambda fixed: ask(default_args={"required_approval" + "s" * fixed: 2})),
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
    ("runs-after-rejection", lambda fixed: add_summary_join("fail" if fixed else "skip")),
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
    (
        "escalation-outside-groups",
        lambda fixed: ask(
            groups=[Group(name="finance", users=["ada", "dan"] if fixed else "ada")],
            escalation=EscalationStep(after=HOUR, users="dan"),
        ),
    ),
    ("silent-reminder", lambda fixed: ask(remind_after=HOUR, notifiers=[print] * fixed)),
    ("notifier-class", lambda fixed: ask(notifiers=RequestMail() if fixed else RequestMail)),
    (
        "invalid-address",
        lambda fixed: ask(
            notifiers=RequestMail(shared="a@x.org; root@localhost" if fixed else "a@x.org b@x.org")
        ),
    ),
    (
        "invalid-address",
        lambda fixed: ask(
            event_notifiers=[RequestMail(addresses={"ada": "{{ params.to }}" if fixed else "ada"})]
        ),
    ),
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
        lambda fixed: build_review(approve_if=(lambda result: 0) if fixed else lambda invoice: 0)(),
    ),
    (
        "invalid-argument",
        lambda fixed: set_argument(ask(assigned_users="ada"), "required_approvals", 1 if fixed else 2),
    ),
    (
        "invalid-argument",
        lambda fixed: set_argument(ask_each(["A"]), "on_reject", "fail" if fixed else "stop"),
    ),
    ("protects-nothing", lambda fixed: add_markers(is_connected=fixed)),
    (
        "protects-nothing",
        lambda fixed: add_markers(is_connected=fixed, add_end=lambda: step("clean", "all_done")),
    ),
    *(
        ("missing-edge", lambda fixed, build=build: add_pull(build, is_connected=fixed))
        for build in (
            lambda text: ask(body=text),
            lambda text: ask(approve_if=text),
            lambda text: ask(params={"amount": Param(text)}),
            lambda text: ask(groups=[Group(name="legal", users=text)]),
            lambda text: ask_standard(body=text),
            lambda text: ask_mapped(approve_if=text),
            lambda text: build_review()(text),
        )
    ),
    ("missing-edge", lambda fixed: add_grouped_pull("sums.total" if fixed else "total")),
    ("missing-edge", lambda fixed: add_answer_pull(is_connected=fixed)),
    ("runs-after-rejection", lambda fixed: add_later_branch(ONE if fixed else "none_failed")),
    (
        "runs-after-rejection",
        lambda fixed: add_later_branch(
            ONE if fixed else "none_failed",
            lambda: HITLBranchOperator(task_id="choose", subject="How?", options=["full", "incremental"]),
        ),
    ),
    *(
        (
            "standard-operator",
            lambda fixed, rules=rules: add_with_defaults(rules, ask if fixed else ask_standard),
        )
        for rules in ({"required_approvals": 2}, {"policy": ApprovalPolicy(allow_self_approval=False)})
    ),
    (
        "standard-operator",
        lambda fixed: add_with_defaults(
            {"required_approvals": 2},
            ask_mapped,
            provider=ApprovalOperator if fixed else standard.ApprovalOperator,
        ),
    ),
    *(
        (
            "inherited-timeout",
            lambda fixed, add=add, remedy=remedy: add_with_defaults(
                {"execution_timeout": HOUR}, add, defaults="Approve", **remedy if fixed else {}
            ),
        )
        for add, remedy in (
            (ask, {"response_timeout": HOUR}),
            (ask_mapped, {"response_timeout": HOUR}),
            (ask_mapped, {"execution_timeout": None}),
            (ask_standard, {"execution_timeout": None}),
            (lambda **arguments: build_review(**arguments).expand(value=[1]), {"response_timeout": HOUR}),
        )
    ),
    ("ignored-answer", lambda fixed: ask(on_reject=None if fixed else "continue") >> pay()),
    (
        "ignored-answer",
        lambda fixed: (request := ask(on_reject="continue")) >> pay(request.output if fixed else 1),
    ),
    ("ignored-answer", lambda fixed: add_reader((lambda: read_answer()) if fixed else lambda: send_money())),
    (
        "ignored-answer",
        lambda fixed: add_question() >> pay("{{ ti.xcom_pull('%s') }}" % ("ask" if fixed else "pay")),
    ),
    ("never-superseded", lambda fixed: add_superseding(2 if fixed else 1)),
    (
        "unmatched-items",
        lambda fixed: ask_each(["A", "B"]) >> each("pay", x=["A", "B"] if fixed else ["B", "A"]),
    ),
    ("runs-for-rejected-items", lambda fixed: add_item_chain("all_success" if fixed else "none_failed")),
    ("outlets-on-approval", lambda fixed: (ask if fixed else ask_standard)(outlets=[Asset("paid")])),
]
HONEST = {
    "final sign-off": lambda: pay() >> [ask(), ask("cfo")],
    "summary": lambda: [ask(), ask("cfo")] >> ApprovalSummaryOperator(task_id="summary") >> pay(),
    "report": lambda: add_paths("ask prepare, auto", "all_done", takes_total=True),
    "teardown": lambda: (setup := step("create")) >> ask() >> pay() >> step("drop").as_teardown(setups=setup),
    "two paths": lambda: add_paths("ask prepare, auto"),
    "direct join": lambda: add_paths("ask,", takes_total=True),
    "join without a branch": lambda: [ask() >> pay(), step("other")] >> step("report", ONE),
    "short circuit before two paths": add_short_circuit,
    "task before the operator that it takes": lambda: pay(request := ask()) >> request,
    "two keys": lambda: pay(build_review()()["a"]["b"]),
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
    "input after a reader": lambda: pay(build_review(edit=True)(rows := step("rows"))) >> pay(rows),
    "correction for the record": lambda: build_review(edit=True)(420) >> step("report", "all_done"),
    "answer in a method": lambda: add_reader(lambda: Answers().read()),
    "answer in an argument": lambda: add_reader(lambda read: read(), read_answer),
    "answer in a later import": lambda: add_reader(pay_after_import),
    "answer in an operator": lambda: add_question() >> Paying(task_id="pay"),
    "answer in a macro": lambda: add_question() >> pay("{{ read_answer(ti) }}"),
    "summary of answers that continue": lambda: (
        ask(on_reject="continue") >> ApprovalSummaryOperator(task_id="summary") >> pay()
    ),
    "sign-off before the end": lambda: pay() >> ask() >> EmptyOperator(task_id="end"),
    "placeholder": lambda: [ask() >> EmptyOperator(task_id="deploy"), pay()] >> EmptyOperator(task_id="end"),
    "end that emits an asset": lambda: add_markers(
        add_end=lambda: EmptyOperator(task_id="end", outlets=[Asset("paid")])
    ),
    "pull from further upstream": lambda: step("total") >> pay() >> ask(body="{{ ti.xcom_pull('total') }}"),
    "pull from other runs": lambda: [
        step("total"),
        ask(body="{{ ti.xcom_pull('total', include_prior_dates=True) }} {{ ti.xcom_pull('total', 'sales') }}")
        >> pay(),
    ],
    "rules that change nothing": lambda: add_with_defaults({"required_approvals": 1}, ask_standard),
    "inherited timeout that fails": lambda: add_with_defaults({"execution_timeout": HOUR}, ask_mapped),
    "inherited assignees": lambda: add_with_defaults(
        {"assigned_users": ["ada", "bob"]}, ask_mapped, required_approvals="all"
    ),
    "inherited deadline": lambda: add_with_defaults(
        {"execution_timeout": HOUR}, ask_mapped, on_timeout="skip"
    ),
    "reminder of a subclass": lambda: Notifying.partial(task_id="ask", remind_after=HOUR).expand(
        subject=["Pay?"]
    ),
    "silenced operator": lambda: [ignore_findings(ask(), "protects-nothing"), pay()],
    "silenced function": lambda: ignore_findings(pay(ask()), "missing-output"),
}


def list_names(build):
    with record_key_chains() as key_chains:
        dag = parsed(build)[0]
    return [finding.name for finding in check_dag(CheckedDag(dag, key_chains))]


@pytest.mark.compat
@pytest.mark.parametrize(("name", "build"), MISTAKES, ids=[name for name, _ in MISTAKES])
@pytest.mark.filterwarnings("ignore:Using execution_timeout as the response timeout")
def test_a_mistake_is_found_and_its_remedy_removes_it(name, build):
    assert list_names(lambda: build(False)) == [name]
    assert list_names(lambda: build(True)) == []


def test_every_finding_has_a_case():
    assert {name for name, _ in MISTAKES} == {check.name for check in CHECKS}


@pytest.mark.parametrize("name", HONEST)
def test_an_honest_dag_has_no_finding(name):
    assert list_names(HONEST[name]) == []


@pytest.mark.filterwarnings("ignore:Using execution_timeout as the response timeout")
def test_parsing_warns_only_about_the_three_earlier_findings():
    names = {name for name, build in MISTAKES if parsed(lambda build=build: build(False))[1]}
    assert names == {"never-superseded", "unmatched-items", "runs-for-rejected-items"}
    assert (
        parsed(lambda: ignore_findings(ask_each(["A", "B"]), "unmatched-items") >> each("pay", x=["B", "A"]))[
            1
        ]
        == []
    )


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
