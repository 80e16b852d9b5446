"""Some findings fail the task, and no rejection or correction is overruled. Honest Dags are unaffected."""

from __future__ import annotations

from datetime import timedelta

import pytest
import time_machine
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Asset, TaskGroup, task, task_group
from dev.harness import SUSPENDED, TIMEOUT, build_event, mock_supervisor
from tests.unit.hitl.guards.dags import ONE, ask, ask_each, each, parsed, review_each, step

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.findings import ignore_findings
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    HITLEntryOperator,
    set_argument,
)

HOUR = timedelta(hours=1)


@pytest.fixture
def driver():
    with mock_supervisor() as driver:
        yield driver


@task
def pay(value=None):
    return None


def get_task(build, task_id="ask"):
    return parsed(build)[0].get_task(task_id)


# -- Rejections


class Logging(ApprovalOperator):
    def execute_complete(self, context, event):
        self.log.info("Answered.")
        return super().execute_complete(context, event)


def add_join(add_approval=ask, add_end=lambda: step("pay", ONE), **arguments):
    total, end = step("total"), add_end()
    total >> add_approval(**arguments) >> step("prepare") >> end
    total >> end
    return end


def add_end_with(**arguments):
    return lambda: EmptyOperator(task_id="pay", trigger_rule=ONE, **arguments)


def add_teardown():
    setup = step("create")
    setup >> ask() >> step("work") >> step("drop").as_teardown(setups=setup)


def add_item_chain(rule):
    ask_each(["A", "B"]) >> each("load", x=["A", "B"]) >> each("pay", rule, x=["x", "y", "z"])


def add_side_join(prepare):
    [ask() >> prepare, step("total")] >> step("pay", ONE)


def add_inherited_join():
    with TaskGroup("group", default_args={"trigger_rule": ONE}, prefix_group_id=False):
        ask() >> step("prepare") >> pay(step("total"))


def add_unmapped_steps(rule):
    tables = ["A", "B"]
    backups = each("backup", x=review_each(tables))
    backups >> step("verify", rule) >> step("log") >> each("pay", x=tables)


STOPPED = {
    "standard arguments": add_join,
    "subclass": lambda: add_join(lambda: Logging(task_id="ask", subject="Pay?")),
    "function": lambda: add_join(task.approval(task_id="ask")(lambda: 1)),
    "template": lambda: add_join(on_reject="{{ 'skip' }}"),
    "end that emits an asset": lambda: add_join(add_end=add_end_with(outlets=[Asset("paid")])),
    "beside a request that may fail": lambda: ask("cfo", response_timeout=HOUR) >> add_join(),
    "other items": lambda: add_item_chain(ONE),
    "rule from default_args": add_inherited_join,
    "skip_if": lambda: add_side_join(
        task.skip_if(lambda context: False)(task(task_id="prepare")(lambda: 1))()
    ),
    "run_if": lambda: add_side_join(task.run_if(lambda context: True)(task(task_id="prepare")(lambda: 1))()),
    "short circuit": lambda: add_side_join(
        task.short_circuit(task_id="prepare", ignore_downstream_trigger_rules=False)(lambda: True)()
    ),
    "unmapped steps": lambda: add_unmapped_steps("all_success"),
}
HONEST = {
    **{
        rule: lambda rule=rule: add_join(add_end=lambda: step("report", rule))
        for rule in ("none_failed", "all_done", "all_skipped", "one_success", "all_success")
    },
    **{f"unlock with {rule}": lambda rule=rule: add_item_chain(rule) for rule in ("none_failed", "all_done")},
    "silenced items": lambda: ignore_findings(
        (add_item_chain(ONE), step("other"))[1].operator.dag.get_task("ask"), "runs-for-rejected-items"
    ),
    "teardown": add_teardown,
    "unmapped step that runs anyway": lambda: add_unmapped_steps("all_done"),
    "short circuit that skips everything": lambda: add_side_join(
        task.short_circuit(task_id="prepare")(lambda: True)()
    ),
    "end marker": lambda: add_join(add_end=add_end_with()),
    "all levels": lambda: add_join(ignore_downstream_trigger_rules=True),
    "continues": lambda: add_join(on_reject="continue"),
    "join without a branch": lambda: [ask() >> pay(), step("other")] >> step("report", ONE),
}


def reject(driver, build):
    approval = get_task(build)
    return driver.answer(approval, "Reject", map_index=0 if approval.is_mapped else -1)


@pytest.mark.parametrize("name", STOPPED)
def test_rejection_fails_if_work_would_still_run(driver, name):
    outcome = reject(driver, STOPPED[name])
    assert outcome.state == "failed"
    assert "because pay would otherwise still run" in str(outcome.error)
    assert "call ignore_findings(" in str(outcome.error)


def test_failure_skips_what_the_rejection_would_have_skipped(driver):
    def build():
        join = add_join().operator
        [join.dag.get_task("ask"), join.dag.get_task("prepare")] >> step("publish", "all_done")
        join.dag.get_task("ask") >> step("alert", "one_failed")

    assert reject(driver, build).state == "failed"
    (message,) = driver.supervisor.list_messages("SkipDownstreamTasks")
    assert {name for name, _ in message.tasks} == {"publish"}


@pytest.mark.parametrize("name", HONEST)
def test_rejection_of_an_honest_dag_succeeds(driver, name):
    assert reject(driver, HONEST[name]).state == "success"


def test_rejection_by_a_timeout_fails_too(driver):
    approval = get_task(lambda: add_join(response_timeout=HOUR, defaults="Reject"))
    suspended = driver.start(approval)
    with time_machine.travel(2 * HOUR):
        assert "would otherwise still run" in str(driver.resume(approval, suspended, TIMEOUT).error)


@pytest.mark.parametrize(
    ("build", "emits"),
    [
        (lambda **outlets: ask(**outlets), False),
        (lambda **outlets: ask(**outlets) >> pay(), False),
        (lambda **outlets: ask(on_reject="branch:pay", **outlets) >> pay(), False),
        (lambda **outlets: ask(on_reject="continue", **outlets), True),
        (lambda **outlets: ignore_findings(ask(**outlets), "outlets-on-approval"), True),
    ],
    ids=["last task", "skips", "branches", "continues", "silenced"],
)
def test_rejection_emits_no_asset_event(driver, build, emits):
    outcome = reject(driver, lambda: build(outlets=[Asset("prices")]))
    assert bool(outcome.message.task_outlets) == emits


def test_summary_that_rejects_emits_no_asset_event(driver):
    def build():
        ask() >> ApprovalSummaryOperator(task_id="summary", outlets=[Asset("prices")])

    assert driver.start(get_task(build, "summary")).message.task_outlets == []


# -- Corrections


def add_review(*inputs, **arguments):
    return task.approval(task_id="ask", **({"edit": True} | arguments))(lambda *inputs: 420)(*inputs)


def add_correction(add_more=lambda result: None, **arguments):
    result = add_review(**arguments)
    payment = result >> pay()
    add_more(result)
    return payment


def add_puller(function):
    result = add_review(step("total"))
    result >> task(task_id="pay")(function)()


LOST = {
    "the input is pulled": lambda: add_puller(lambda ti: ti.xcom_pull(task_ids="total")["amount"]),
    "nothing reads it": add_correction,
    "work behind a request": lambda: add_review() >> ask("second") >> pay(),
    "only the comment is read": lambda: pay(add_review()["comment"]),
    "a task beside it pulls it": lambda: add_correction(
        lambda result: task(task_id="beside")(lambda ti: ti.xcom_pull("ask"))()
    ),
    "mapped": lambda: task.approval(task_id="ask", edit=True)(lambda x: x).expand(x=[420]) >> pay(),
    "exclusion": lambda: add_review(edit=False, row_key="id", allow_exclude=True) >> pay(),
}


@pytest.mark.compat
@pytest.mark.parametrize("name", LOST)
def test_nobody_is_asked_for_a_correction_that_would_be_lost(driver, name):
    outcome = start(driver, LOST[name])
    assert (outcome.state, driver.supervisor.list_messages("CreateHITLDetailPayload")) == ("failed", [])
    assert all(
        remedy in str(outcome.error) for remedy in ("Pass the approval's", "`form`", "ignore_findings")
    )


@pytest.mark.parametrize(("value", "state"), [(399, SUSPENDED), (420, "success")])
def test_pending_request_accepts_only_what_arrives(driver, value, state):
    pending = start(driver, lambda: ignore_findings(add_correction(), "uncorrected-input"))
    outcome = driver.resume(get_task(add_correction), pending, build_event("Approve", value=value))
    assert (outcome.state, driver.supervisor.xcom("ask")) == (state, None if value == 399 else 420)


@pytest.mark.parametrize(
    "build",
    [
        lambda: add_correction(outlets=[Asset("labels")]),
        lambda: add_correction(pay.override(task_id="book")),
        lambda: add_correction(lambda result: result >> pay.override(task_id="book")(f"{result}")),
        lambda: ignore_findings(add_correction(), "uncorrected-input"),
        lambda: ignore_findings(add_review(), "uncorrected-input") >> pay(),
        lambda: add_correction(post_execute=lambda context, result: None),
        lambda: pay(add_review(rows := step("rows"))) >> pay.override(task_id="archive")(rows),
        add_review,
        lambda: add_review() >> ask("second"),
        lambda: add_puller(lambda ti: (ti.xcom_pull("total"), ti.xcom_pull(task_ids="ask"))),
        lambda: add_puller(lambda ti: (ti.xcom_pull("total"), ti.xcom_pull(ti.task.upstream_task_ids))),
    ],
    ids=[
        "asset",
        "argument",
        "f-string",
        "silenced",
        "on the approval",
        "hook",
        "after a reader",
        "last task",
        "only a request follows",
        "pulled",
        "pulled by a computed ID",
    ],
)
def test_correction_that_can_be_read_is_released(driver, build):
    assert driver.answer(get_task(build), "Approve", value=399).state == "success"
    assert driver.supervisor.xcom("ask") == 399


# -- An operator or a function as an argument


@pytest.mark.compat
@pytest.mark.parametrize(
    "build",
    [lambda: pay(ask()), lambda: pay({"answers": [ask()]})],
    ids=["plain", "nested"],
)
def test_task_that_takes_the_operator_beside_it_fails(driver, build):
    outcome = driver.start(get_task(build, "pay"))
    assert outcome.state == "failed"
    assert "Pass its output, or its task_id." in str(outcome.error)


@pytest.mark.compat
@pytest.mark.parametrize(
    "build",
    [
        lambda: pay(approval := ask()) >> approval,
        lambda: (approval := ask()) >> pay(approval),
        lambda: pay(ExternalCallbackOperator(task_id="ask")),
        lambda: ignore_findings(pay(ask()), "missing-output"),
    ],
    ids=["before", "after", "sender", "silenced"],
)
def test_task_can_take_the_operator_on_purpose(driver, build):
    outcome = driver.start(get_task(build, "pay"))
    assert (outcome.state, outcome.task.op_args[0].task_id) == ("success", "ask")


def test_templates_of_that_operator_are_still_rendered(driver):
    reader = get_task(lambda: pay(approval := ask(body="{{ ds }}")) >> approval, "pay")
    assert driver.start(reader).task.op_args[0].body == "2026-03-01"


@task.approval
def review():
    return 1


@pytest.mark.compat
@pytest.mark.parametrize(
    "build",
    [
        lambda: pay(review),
        lambda: pay(value={"a": [review.override(task_id="other")]}),
        lambda: task(lambda value, item: None).partial(value=review).expand(item=[1]),
        lambda: pay.expand(value=[review]),
    ],
    ids=["plain", "nested", "partial", "expand"],
)
def test_uncalled_approval_is_an_import_error(build):
    with pytest.raises(InvalidQuestion, match=r"Pass its result, review\(\)"):
        parsed(build)


def test_task_group_can_take_the_function_and_call_it():
    with DAG("d") as dag:
        task_group(group_id="group")(lambda gate: pay(gate()))(review)
    assert dag.get_task("group.pay").upstream_task_ids == {"group.review"}


# -- Ignored restrictions


def create_subclass(**attributes):
    return type("Strict", (ApprovalOperator,), attributes)


def ask_with_attribute(attributes, **arguments):
    return create_subclass(**attributes)(task_id="ask", subject="Pay?", **arguments)


def ask_in_group(default_args):
    with TaskGroup("group", default_args=default_args, prefix_group_id=False):
        ask_each(["A"])


ERRORS = {
    "attribute": lambda: ask_with_attribute({"required_approvals": 2}),
    "assignees": lambda: ask_with_attribute({"assigned_users": ["ada"]}),
    "weaker argument": lambda: ask_with_attribute({"required_approvals": 2}, required_approvals=1),
    "mapped attribute": lambda: (
        create_subclass(allow_self_approval=False).partial(task_id="ask").expand(subject=["A"])
    ),
    "default": lambda: ask(default_args={"required_approval": 2}),
    "groups": lambda: ask(default_args={"group": {"finance": 1}}),
    "default of a group": lambda: ask_in_group({"assigned_user": "ada"}),
    "default of a mapped task": lambda: ApprovalOperator.partial(
        task_id="ask", default_args={"required_approval": 2}
    ).expand(subject=["A"]),
    "comparison": lambda: ask(approve_if=step("risk") != "high") >> pay(),
    "notifier class": lambda: ask(notifiers=RequestMail, response_timeout=HOUR, on_timeout="auto_approve"),
    "own notifier class": lambda: ask(notifiers=type("Mail", (), {"__call__": lambda self, context: None})),
    "parameters of revise": lambda: ask(revise=lambda comment: None),
}


def start(driver, build):
    request = get_task(build)
    return driver.start(request, map_index=0 if request.is_mapped else -1)


@pytest.mark.parametrize("name", ERRORS)
def test_ignored_restriction_fails_before_asking(driver, name):
    outcome = start(driver, ERRORS[name])
    assert (outcome.state, driver.supervisor.xcoms.keys() & {("ask", -1, "return_value")}) == (
        "failed",
        set(),
    )
    assert "ignore_findings" in str(outcome.error)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


@pytest.mark.parametrize(
    "build",
    [
        lambda: ask_with_attribute({"required_approvals": 2}, required_approvals=3),
        lambda: ask_with_attribute({"assigned_users": ["ada"]}, assigned_users=["bob"]),
        lambda: ask(default_args={"group": "finance", "remind_afer": HOUR, "required_approval": 1}),
        lambda: HITLEntryOperator(task_id="ask", subject="Why?", default_args={"required_approval": 2}),
        lambda: ignore_findings(ERRORS["default"](), "misspelled-default"),
    ],
    ids=["stricter argument", "other assignees", "no restriction", "form", "silenced"],
)
def test_request_that_loses_no_restriction_asks(driver, build):
    assert start(driver, build).state == SUSPENDED


def test_constant_rule_gets_its_own_remedy(driver):
    outcome = start(driver, lambda: [ask(approve_if=True), pay()])
    assert 'approve_if=lambda _: ENV != "prod"' in str(outcome.error)
    assert start(driver, lambda: [ask(approve_if=lambda _: True), pay()]).state == "success"


def test_cluster_policy_can_approve_beside_an_unconnected_task(driver):
    assert start(driver, lambda: [set_argument(ask(), "approve_if", True), pay()]).state == "success"


def test_request_that_is_already_pending_finishes(driver):
    """The standard provider's operator has opened it, so it has no state."""
    assert (
        driver.resume_with(get_task(ERRORS["default"]), {"event": build_event("Approve")}).state == "success"
    )


@pytest.mark.compat
@pytest.mark.parametrize("method", ["iterate", "iterate_kwargs"])
@pytest.mark.parametrize(
    "create",
    [
        lambda: review,
        lambda: review.override(task_id="other"),
        lambda: ApprovalOperator.partial(task_id="ask"),
    ],
    ids=["decorator", "copy", "operator"],
)
@pytest.mark.filterwarnings("ignore:.*was never mapped")
def test_request_refuses_to_be_iterated(create, method):
    with DAG("d"), pytest.raises(InvalidQuestion, match=r"Use expand\(\)"):
        getattr(create(), method)(subject=["A"])
