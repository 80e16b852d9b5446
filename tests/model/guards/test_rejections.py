"""No work runs against a rejection or a correction, however the Dag is wired, and honest Dags still work."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import Asset, AssetAlias, TaskGroup, task, task_group
from dev.payments import Payments, add_step, invoices, pay, review
from tests.model.next_steps import read_effects

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.findings import ignore_findings
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator

pytestmark = pytest.mark.filterwarnings("ignore:Dag .*:UserWarning")
MIN_ONE = "none_failed_min_one_success"


@task
def total():
    return 4200


def ask(**arguments):
    return ApprovalOperator(task_id="ask", subject="Pay?", **arguments)


def add_join(add_approval=ask, rule=MIN_ONE, prepare_rule="all_success", **arguments):
    amount = total()
    payment = pay.override(trigger_rule=rule)(amount)
    amount >> add_approval(**arguments) >> add_step("prepare", trigger_rule=prepare_rule) >> payment
    return payment


def add_paths(add_chooser):
    approval, other = ask(), add_step("other")
    add_chooser() >> [approval, other]
    return approval >> add_step("prepare"), other


@pytest.mark.compat
def test_rejection_before_a_join_is_recorded_and_fails_without_retries(airflow):
    run = Payments(airflow, lambda: add_join(retries=2))
    assert read_effects(run) == {"Approve": "Runs: prepare.", "Reject": "Fails this task."}
    run.answer("ask", "Reject")
    assert (run.state("ask"), run.state("pay"), run.paid) == ("failed", "upstream_failed", [])
    assert all(
        word in str(airflow.last_error) for word in (" pay ", "ignore_findings(pay,", "fail_on_reject=True")
    )
    assert '"outcome": "rejected"' in airflow.read_audit_log(run.dag_id)
    run.clear("ask", include_downstream=True)
    run.answer("ask", "Approve")
    assert run.paid == [4200]


@pytest.mark.compat
def test_marking_the_approval_as_skipped_stops_the_join_that_a_rejection_stops(airflow):
    run = Payments(airflow, add_join)
    assert run.mark("ask", "skipped").is_success
    assert (run.state("pay"), run.paid) == ("skipped", [])
    run.clear("ask", include_downstream=True)
    run.answer("ask", "Approve")
    assert run.paid == [4200]


def test_marking_the_approval_as_skipped_lets_an_intended_join_run(airflow):
    run = Payments(airflow, lambda: ignore_findings(add_join(), "runs-after-rejection"))
    assert run.mark("ask", "skipped").is_success
    assert run.paid == [4200]


def add_branch_around():
    join = pay.override(trigger_rule=MIN_ONE)(4200)
    branch = task.branch(task_id="choose")(lambda: "ask")()
    branch >> ask() >> add_step("prepare") >> join
    branch >> join


def add_summary_join():
    amount = total()
    summary = ApprovalSummaryOperator(task_id="summary")
    amount >> ask() >> summary >> add_step("prepare") >> pay.override(trigger_rule=MIN_ONE)(amount)


@pytest.mark.parametrize(
    "build",
    [
        add_branch_around,
        add_summary_join,
        pytest.param(lambda: add_join(prepare_rule="all_done"), id="the failure does not stop prepare"),
    ],
)
def test_join_does_not_run_after_a_rejection(airflow, build):
    run = Payments(airflow, build)
    run.answer("ask", "Reject")
    assert run.paid == []
    assert run.state("prepare") in ("skipped", "upstream_failed")


@pytest.mark.skipif(not HAS_REGIONS, reason="Loops require Airflow 3.4.")
def test_join_in_a_loop_does_not_run_after_a_rejection(airflow):
    run = Payments(airflow, lambda: task_group(group_id="round")(add_join).loop(max_iterations=1))
    ti = airflow.task_instance(run.dag_id, "round.ask")
    region = f"?region_id={ti.region_id}&region_index={ti.region_index}"
    path = f"{run.path}/taskInstances/round.ask/-1/hitlDetails{region}"
    assert run.call("ada", "PATCH", path, chosen_options=["Reject"], params_input={}).is_success
    assert (airflow.task_instance(run.dag_id, "round.ask").state, run.paid) == ("failed", [])


def test_request_that_the_standard_provider_has_opened_is_protected_too(airflow):
    run = Payments(
        airflow, lambda: add_join(lambda: standard.ApprovalOperator(task_id="ask", subject="Pay?"))
    )
    run.deploy(add_join)
    run.answer("ask", "Reject")
    assert (run.state("ask"), run.paid) == ("failed", [])


def add_quarantine():
    amount = total()
    paths = [add_step("load"), add_step("quarantine")]
    amount >> ask(on_reject="branch:quarantine") >> paths >> pay.override(trigger_rule=MIN_ONE)(amount)


def add_short_circuit():
    ends = add_paths(task.short_circuit(task_id="is_due")(lambda: True))
    list(ends) >> pay.override(trigger_rule=MIN_ONE)(4200)


@pytest.mark.parametrize(
    "build",
    [
        pytest.param(lambda: add_join(rule="none_failed"), id="report"),
        pytest.param(
            lambda: ignore_findings(add_join(), "runs-after-rejection"), id="silenced", marks=pytest.mark.full
        ),
        pytest.param(add_quarantine, marks=pytest.mark.full),
        pytest.param(add_short_circuit, marks=pytest.mark.full),
    ],
)
def test_intended_join_still_runs_after_a_rejection(airflow, build):
    run = Payments(airflow, build)
    assert "Fails" not in read_effects(run).get("Reject", "")
    run.answer("ask", "Reject")
    assert (run.state("ask"), run.paid) == ("success", [4200])


def add_drop(rule):
    tables = invoices()
    backups = task(task_id="backup")(lambda table: None).expand(table=review.expand(invoice=tables))
    backups >> pay.override(trigger_rule=rule).expand(value=tables)


@pytest.mark.parametrize(
    ("rule", "option", "dropped"),
    [
        ("all_success", "Reject", ""),
        pytest.param("all_success", "Approve", "ABC", marks=pytest.mark.full),
        pytest.param("none_failed", "Reject", "ABC", marks=pytest.mark.full),
    ],
)
def test_rejected_table_is_dropped_only_if_the_trigger_rule_asks_for_it(airflow, rule, option, dropped):
    run = Payments(airflow, lambda: add_drop(rule))
    assert ("Fails" in read_effects(run, "review", 1).get("Reject", "")) == (rule == "all_success")
    for index, answer in enumerate(("Approve", option, "Approve")):
        run.answer("review", answer, index=index)
    assert sorted(run.paid) == list(dropped)


@pytest.mark.parametrize(("first", "paid"), [("Reject", []), ("Approve", [["A", "B", "C"]])])
def test_join_over_the_input_runs_only_if_an_item_is_approved(airflow, first, paid):
    def build():
        items = invoices()
        bookings = task(task_id="book")(lambda item: None).expand(item=review.expand(invoice=items))
        bookings >> pay.override(trigger_rule=MIN_ONE)(items)

    run = Payments(airflow, build)
    for index, option in enumerate((first, "Reject", "Reject")):
        run.answer("review", option, index=index)
    assert (run.paid, run.state("pay")) == (paid, "success" if paid else "skipped")


@pytest.mark.parametrize(("option", "dropped"), [("Reject", ""), ("Approve", "ABC")])
def test_rejected_table_is_not_dropped_behind_an_unmapped_step(airflow, option, dropped):
    def build():
        tables = invoices()
        backups = task(task_id="backup")(lambda table: None).expand(table=review.expand(invoice=tables))
        backups >> add_step("verify") >> pay.expand(value=tables)

    run = Payments(airflow, build)
    assert "Fails" in read_effects(run, "review", 1)["Reject"]
    for index, answer in enumerate(("Approve", option, "Approve")):
        run.answer("review", answer, index=index)
    assert sorted(run.paid) == list(dropped)


@pytest.mark.compat
@pytest.mark.parametrize(("option", "paid"), [("Reject", []), ("Approve", [4200])])
def test_join_with_a_rule_from_default_args_needs_the_approval(airflow, option, paid):
    def build():
        with TaskGroup("group", default_args={"trigger_rule": MIN_ONE}, prefix_group_id=False):
            approval = ask()
            approval >> add_step("prepare") >> pay(total())
            approval >> add_step("publish", trigger_rule="all_done")

    run = Payments(airflow, build)
    assert "Fails" in read_effects(run)["Reject"]
    run.answer("ask", option)
    assert (run.paid, run.state("publish")) == (paid, "success" if paid else "skipped")


# -- Assets


def count_events(run):
    response = run.airflow.call("admin", "GET", f"/api/v2/assets/events?source_dag_id={run.dag_id}")
    return response.json()["total_entries"]


def add_to_alias(context):
    context["outlet_events"][AssetAlias("any_prices")].add(Asset("prices"))


@pytest.mark.compat
def test_mapped_approval_emits_an_event_for_each_approved_item(airflow):
    run = Payments(airflow, lambda: review.override(outlets=[Asset("prices")]).expand(invoice=[*"ABC"]))
    for index, option in enumerate(("Approve", "Reject", "Approve")):
        run.answer("review", option, index=index)
    assert (run.state("review", 1), count_events(run)) == ("success", 2)


def test_rejection_by_timeout_emits_no_event_through_an_alias(airflow):
    arguments = {"outlets": [Asset("prices"), AssetAlias("any_prices")], "pre_execute": add_to_alias}
    run = Payments(
        airflow, lambda: ask(response_timeout=timedelta(hours=1), defaults="Reject", **arguments) >> pay(1)
    )
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.state("ask"), run.state("pay"), count_events(run)) == ("success", "skipped", 0)


# -- Corrections


@pytest.mark.parametrize("is_formatted", [False, True])
def test_nobody_is_asked_for_a_correction_that_only_a_reader_of_the_votes_follows(airflow, is_formatted):
    def build():
        amount = total()
        result = review.override(edit=True, retries=1)(amount)
        result >> pay(f"pay {amount}" if is_formatted else amount)
        task(task_id="notify")(lambda votes: None)(result["votes"])

    run = Payments(airflow, build)
    assert (run.state("review"), run.paid) == ("failed", [])
    assert "Nothing reads what is corrected in review" in str(airflow.last_error)


# -- Replaced items


def test_replaced_item_inherits_no_approval(airflow):
    def deploy_to(*regions):
        return lambda: review.expand(invoice=list(regions)) >> pay.expand(value=list(regions))

    run = Payments(airflow, deploy_to("eu", "us"))
    run.answer("review", "Approve", index=0)
    run.deploy(deploy_to("asia", "us"))
    run.answer("review", "Approve", index=1)
    assert (run.paid, run.state("pay", 0)) == (["us"], "failed")
    assert "return it from a task" in run.note("pay/0")


# -- Mapped joins behind an unmapped step


def expand_operator(items, **arguments):
    return ApprovalOperator.partial(task_id="ask", **arguments).expand(subject=items)


def expand_function(items, **arguments):
    return review.override(task_id="ask", **arguments).expand(invoice=items)


def expand_group(items, **arguments):
    @task_group(prefix_group_id=False)
    def each(item):
        review.override(task_id="ask", **arguments)(item)

    return each.expand(item=items)


EXPANSIONS = [
    pytest.param(expand_operator, marks=pytest.mark.compat),
    pytest.param(expand_function, marks=pytest.mark.full),
    pytest.param(expand_group, marks=pytest.mark.full),
]


def add_mapped_join(prepare_rule, expand=expand_operator, **arguments):
    items = invoices()
    payment = pay.override(trigger_rule=MIN_ONE).expand(value=items)
    expand(items, **arguments) >> add_step("prepare", trigger_rule=prepare_rule) >> payment


@pytest.mark.parametrize("expand", EXPANSIONS)
@pytest.mark.parametrize("order", [(0, 1, 2), (1, 2, 0)])
def test_rejection_that_fails_an_item_stops_the_mapped_join(airflow, order, expand):
    def build():
        with TaskGroup("group", default_args={"trigger_rule": MIN_ONE}, prefix_group_id=False):
            add_mapped_join(MIN_ONE, expand)

    run = Payments(airflow, build)
    for index in order:
        run.answer("ask", "Approve" if index else "Reject", index=index)
    assert (run.state("ask", 0), run.state("prepare"), run.paid) == ("failed", "upstream_failed", [])


@pytest.mark.parametrize("expand", EXPANSIONS)
def test_rejection_of_one_item_does_not_start_the_join_of_a_pending_one(airflow, expand):
    arguments = {"ignore_downstream_trigger_rules": True}
    run = Payments(airflow, lambda: add_mapped_join("all_success", expand, **arguments))
    run.answer("ask", "Approve", index=2)
    run.answer("ask", "Reject", index=0)
    assert run.state("pay") is None
    run.answer("ask", "Approve", index=1)
    # Outside a group, the rejection excludes only its own instance of pay.
    assert (run.state("prepare"), sorted(run.paid)) == (
        "skipped",
        [] if expand is expand_group else ["B", "C"],
    )


def test_rejection_of_one_item_stops_a_join_over_other_items(airflow):
    def build():
        payment = pay.override(trigger_rule=MIN_ONE).expand(value=invoices.override(task_id="others")())
        expand_operator(invoices(), ignore_downstream_trigger_rules=True) >> add_step("prepare") >> payment

    run = Payments(airflow, build)
    for index, option in enumerate(("Reject", "Approve", "Approve")):
        run.answer("ask", option, index=index)
    assert run.paid == []


def test_superseded_item_is_not_paid_by_a_mapped_join(airflow):
    run = Payments(airflow, lambda: add_mapped_join("all_success", supersede=True))
    runs = run.path.removesuffix("/R")
    run.call("rita", "POST", runs, dag_run_id="S", logical_date=None)
    for index in range(3):
        run.call(
            "ada", "PATCH", f"{runs}/S/taskInstances/ask/{index}/hitlDetails", chosen_options=["Approve"]
        )
    assert [run.state("ask", index) for index in range(3)] == ["skipped"] * 3
    assert sorted(run.paid) == ["A", "B", "C"]  # By the newer run.


def test_mapped_join_does_not_start_before_the_rejecting_task_has_ended(airflow):
    """A rejection skips the shared step first. Until its task ends, no item has a decision."""
    run = Payments(airflow, lambda: add_mapped_join("all_success", ignore_downstream_trigger_rules=True))
    assert run.mark("prepare", "skipped").is_success
    assert (run.paid, [run.state("pay", index) for index in range(3)]) == ([], ["failed"] * 3)


# -- Joins that the skip of one item starts


def mark_item(run, index):
    path = f"{run.path}/taskInstances/ask/{index}"
    assert run.call("bob", "PATCH", path, new_state="skipped").is_success


def add_group_join(add_payment):
    @task_group(prefix_group_id=False)
    def each(item):
        review.override(task_id="ask")(item) >> add_step("book")

    items = invoices()
    each.expand(item=items) >> add_step("prepare") >> add_payment(pay.override(trigger_rule=MIN_ONE), items)


def add_batch_join(**arguments):
    items = invoices()
    bookings = task(task_id="book")(lambda item: None).expand(item=items)
    expand_operator(items, **arguments) >> bookings >> pay.override(trigger_rule=MIN_ONE)(items)


@pytest.mark.compat
def test_join_after_a_group_does_not_run_before_all_answers(airflow):
    run = Payments(airflow, lambda: add_group_join(lambda join, items: join(items)))
    run.answer("ask", "Reject", index=0)
    assert (run.state("pay"), run.paid) == ("skipped", [])


def test_mapped_join_after_a_group_needs_the_shared_step(airflow):
    run = Payments(airflow, lambda: add_group_join(lambda join, items: join.expand(value=items)))
    run.answer("ask", "Approve", index=2)
    run.answer("ask", "Reject", index=0)
    assert [run.state("pay", index) for index in range(3)] == ["skipped"] * 3


@pytest.mark.parametrize(
    "build",
    [
        add_batch_join,
        lambda: add_batch_join(fail_on_reject=True),
        lambda: add_mapped_join("all_success", fail_on_reject=True),
    ],
)
def test_marking_items_as_skipped_starts_no_join(airflow, build):
    run = Payments(airflow, build)
    for index in range(3):
        mark_item(run, index)
    run.clear("pay")
    assert run.paid == []


def test_superseded_items_start_no_join(airflow):
    run = Payments(airflow, lambda: add_batch_join(supersede=True))
    runs = run.path.removesuffix("/R")
    run.call("rita", "POST", runs, dag_run_id="S", logical_date=None)
    for index in range(3):
        path = f"{runs}/S/taskInstances/ask/{index}/hitlDetails"
        run.call("ada", "PATCH", path, chosen_options=["Approve"])
    run.clear("pay")
    assert (run.state("pay"), len(run.paid)) == ("skipped", 1)  # The newer run has paid.
    assert run.note("pay").endswith("To decide again, trigger a new run.")


def test_join_runs_if_a_parallel_approval_is_approved(airflow):
    def build():
        items = invoices()
        payment = pay.override(trigger_rule=MIN_ONE)(4200)
        approvals = [review.override(task_id=name).expand(invoice=items) for name in ("ask", "other")]
        items >> task.branch(task_id="choose")(lambda: ["ask", "other"])() >> approvals
        approvals[0] >> add_step("prepare") >> payment
        approvals[1] >> add_step("prepare_other") >> payment

    run = Payments(airflow, build)
    for task_id, option in (("ask", "Reject"), ("other", "Approve")):
        for index in range(3):
            run.answer(task_id, option, index=index)
    assert run.paid == [4200]
