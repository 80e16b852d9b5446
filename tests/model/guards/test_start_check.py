"""A task does not start while an approval that it depends on is pending, missing or rejected."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest
from airflow.models import DagRun, Log, TaskInstance
from airflow.models.db_callback_request import DbCallbackRequest
from airflow.models.hitl import HITLDetail
from airflow.models.xcom import XComModel
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, BaseOperator, task, task_group
from airflow.utils.session import create_session
from dev.payments import Payments, add_step, invoices, pay, review
from sqlalchemy import delete, func, select, table

from airflow_handoff._request.downstream import skipping
from airflow_handoff.compat.versions import HAS_GROUP_SKIP_BY_INDEX, HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator, HITLOperator
from airflow_handoff.server.services.tasks import graphs

pay_any = pay.override(trigger_rule="none_failed_min_one_success")


def ask(**arguments):
    return ApprovalOperator(task_id="ask", subject="Pay?", **arguments)


def chain(**arguments):
    ask(**arguments) >> add_step("prepare") >> pay("A")


def summarized():
    ask() >> ApprovalSummaryOperator(task_id="summary") >> pay("A")


def looped():
    @task_group
    def rounds():
        HITLOperator(task_id="ask", subject="Publish?", options=["Accept", "Revise"])

    def accepted(*, loop):
        return loop.result["chosen_options"] == ["Accept"]

    rounds.loop(max_iterations=2, until=accepted) >> pay("A")


@pytest.fixture(params=[True, False], ids=["skipping", "start check alone"])
def skips(request, monkeypatch):
    if not request.param:
        monkeypatch.setattr(skipping, "skip_tasks", lambda *args, **kwargs: None)
    return request.param


@pytest.mark.parametrize(
    ("build", "marked"),
    [
        (chain, "prepare"),
        (summarized, "summary"),
        pytest.param(looped, "rounds.accepted", marks=pytest.mark.skipif(not HAS_REGIONS, reason="no loops")),
    ],
)
def test_marking_the_next_task_does_not_start_the_payment(airflow, build, marked):
    run = Payments(airflow, build)
    assert run.mark(marked).status_code == 200
    assert (run.paid, run.state("pay")) == ([], "failed")
    assert "ask is still pending" in run.note("pay") or "has not run" in run.note("pay")
    with create_session() as session:
        query = select(Log.extra).filter_by(dag_id=run.dag_id, task_id="pay", event="handoff_start_denied")
        assert json.loads(session.scalar(query))["detail"] == run.note("pay")


@pytest.mark.parametrize(
    ("change", "state"), [("failed", "failed"), ("skipped", "skipped"), ("delete", "failed")]
)
def test_closing_the_request_does_not_start_the_payment(airflow, change, state):
    run = Payments(airflow, chain)
    if change != "delete":
        assert run.mark("ask", change).status_code == 200
    else:
        airflow.call("bob", "DELETE", f"{run.path}/taskInstances/ask").raise_for_status()
    airflow.call("bob", "PATCH", f"{run.path}/taskInstances/prepare", json={"new_state": "success"})
    run.clear("pay")
    assert (run.paid, run.state("pay"), "Handoff did not start" in run.note("pay")) == ([], state, True)


def retrying(value=None):
    """Add a task that waits for its retry, for the item B or if it has no item."""

    @task(retries=1, retry_delay=timedelta(hours=1))
    def fee(item, ti=None):
        if item in (None, "B") and ti.try_number == 1:
            raise ConnectionError

    return fee(value)


@pytest.mark.full
def test_request_opens_if_it_does_not_need_the_unfinished_task(airflow):
    def build():
        @task_group(prefix_group_id=False)
        def each(item):
            retrying(item) >> add_step("check") >> review(item)

        found = invoices()
        [each.expand(item=found), found] >> add_step("either", trigger_rule="one_success") >> ask()

    run = Payments(airflow, build)
    assert [run.state("review", 0), run.state("review", 1), run.state("ask")] == ["pending", None, "pending"]


def test_marked_summary_does_not_count_after_a_rejection(airflow):
    run = Payments(airflow, summarized)
    run.mark("summary")
    run.answer("ask", "Reject")
    run.clear("pay")
    assert run.paid == []


def test_user_cannot_mark_a_summary_that_has_failed(airflow):
    run = Payments(
        airflow, lambda: ask() >> ApprovalSummaryOperator(task_id="all", on_reject="fail") >> pay("A")
    )
    run.answer("ask", "Reject")
    assert (run.mark("all").status_code, run.paid) == (403, [])
    assert (run.mark("all", user="olaf").status_code, run.paid) == (200, ["A"])


@pytest.mark.parametrize("lost", [("routing",), ("xcoms", "audit"), ("xcoms", "row")], ids=str)
def test_rejection_is_a_veto_while_any_record_of_it_exists(airflow, lost):
    run = Payments(airflow, chain)
    run.answer("ask", "Reject")
    ti_id = airflow.task_instance(run.dag_id, "ask").id
    stored = XComModel
    if HAS_REGIONS:
        from airflow.models.xcom import XComModelV2 as stored
    statements = {
        "routing": delete(stored).filter_by(key="handoff_routing"),
        "xcoms": delete(stored),
        "audit": delete(Log),
        "row": delete(HITLDetail).filter_by(ti_id=ti_id),
    }
    with create_session() as session:
        for name in lost:
            session.execute(statements[name])
    run.mark("prepare")
    run.clear("pay")
    assert (run.paid, run.state("pay")) == ([], "skipped")


@pytest.mark.parametrize("rejected", [False, True])
def test_op_can_override_with_mark_success(airflow, rejected):
    run = Payments(airflow, lambda: chain(fail_on_reject=True))
    if rejected:
        run.answer("ask", "Reject")
    assert run.mark("ask", user="olaf").status_code == 200
    assert run.paid == ["A"]
    with create_session() as session:
        query = select(Log.owner).filter_by(dag_id=run.dag_id, event="patch_task_instance")
        assert list(session.scalars(query)) == ["olaf"]


def test_branch_around_the_approval_is_not_denied(airflow):
    def build():
        choose = task.branch(task_id="choose")(lambda: "direct")()
        paths = [ask(), add_step("direct")]
        choose >> paths >> pay.override(trigger_rule="none_failed_min_one_success")("A")

    assert Payments(airflow, build).paid == ["A"]


@pytest.mark.parametrize("uses_branch", [True, False], ids=["branch", "approve_if"])
def test_a_mark_does_not_get_past_a_conditional_approval(airflow, uses_branch):
    def build_with_branch():
        choose = task.branch(task_id="choose")(lambda: "ask")()
        payment = pay_any("A")
        choose >> ask() >> add_step("prepare") >> payment
        choose >> add_step("auto") >> payment

    run = Payments(airflow, build_with_branch if uses_branch else lambda: chain(approve_if=False))
    run.mark("prepare")
    assert (run.state("ask"), run.paid) == ("pending", [])


def test_denial_queues_the_failure_callback_and_email_and_uses_no_retry(airflow):
    def build():
        failing = pay.override(retries=3, on_failure_callback=print, email="ops@example.org")
        ask() >> add_step("prepare") >> failing("A")

    def queued():
        with create_session() as session:
            return session.scalar(select(func.count()).select_from(table(DbCallbackRequest.__tablename__)))

    run, before = Payments(airflow, build), queued()
    run.mark("prepare")
    assert (run.state("pay"), queued()) == ("failed", before + 2)


@pytest.mark.full
def test_second_denial_replaces_only_its_own_paragraph_of_the_note(airflow):
    run = Payments(airflow, chain)
    run.mark("prepare")
    note = {"note": f"{run.note('pay')}\n\nAsked the supplier"}
    airflow.call("bob", "PATCH", f"{run.path}/taskInstances/pay", json=note).raise_for_status()
    run.answer("ask", "Reject")
    run.mark("prepare")
    run.clear("pay")
    starts = sorted(paragraph[:21] for paragraph in run.note("pay").split("\n\n"))
    assert (run.state("pay"), starts) == ("skipped", ["Asked the supplier", "Handoff did not start"])
    assert "the decision in ask" in run.note("pay")


@pytest.mark.parametrize("all_levels", [False, True])
def test_skipping_a_pending_approval_excludes_what_a_rejection_would(airflow, all_levels):
    def build():
        paid = ask(ignore_downstream_trigger_rules=all_levels) >> pay.override(trigger_rule="none_failed")(
            "A"
        )
        paid >> add_step("report", trigger_rule="all_done")

    run = Payments(airflow, build)
    assert run.mark("ask", "skipped").status_code == 200
    assert (run.paid, run.state("report")) == ([], "skipped" if all_levels else "success")


def test_skipping_an_approval_that_continues_excludes_nothing(airflow):
    run = Payments(
        airflow, lambda: ask(on_reject="continue") >> pay.override(trigger_rule="none_failed")("A")
    )
    assert (run.mark("ask", "skipped").status_code, run.paid) == (200, ["A"])


def test_approval_that_the_dag_skips_excludes_nothing(airflow):
    def build():
        choose = task.branch(task_id="choose")(lambda: None)()
        choose >> ask() >> pay.override(trigger_rule="none_failed")("A")

    assert Payments(airflow, build).paid == ["A"]


class SignOff(ApprovalOperator):
    """A subclass that changes nothing."""


class OnlyIfLarge(ApprovalOperator):
    """Asks nobody."""

    def execute(self, context):
        return None


class Survey(ApprovalOperator):
    """Acts on no answer."""

    def execute_complete(self, context, event):
        return None


def clean_database():
    """Delete what ``airflow db clean`` deletes of a run that it keeps."""
    stored = XComModel
    if HAS_REGIONS:
        from airflow.models.xcom import XComModelV2 as stored
    with create_session() as session:
        session.execute(delete(stored))
        session.execute(delete(Log))


@pytest.mark.parametrize(
    ("option", "arguments", "state"),
    [
        ("Approve", {}, "success"),
        ("Reject", {}, "skipped"),
        pytest.param("Reject", {"on_reject": "continue"}, "success", marks=pytest.mark.full),
        (None, {"on_timeout": "reject", "response_timeout": timedelta(hours=1)}, "failed"),
    ],
    ids=["approved", "rejected", "continued", "timed out"],
)
def test_rejection_of_a_subclass_holds_after_db_clean(airflow, option, arguments, state):
    run = Payments(airflow, lambda: SignOff(task_id="ask", subject="Pay?", **arguments) >> pay("A"))
    if option:
        run.answer("ask", option)
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    clean_database()
    run.clear("pay")
    assert run.state("pay") == state


@pytest.mark.parametrize("operator", [OnlyIfLarge, Survey])
def test_subclass_that_decides_by_itself_is_followed(airflow, operator):
    run = Payments(airflow, lambda: operator(task_id="ask", subject="Pay?") >> pay("A"))
    for paid in (["A"], ["A", "A"]):
        if operator is Survey:
            run.answer("ask", "Reject")
        assert run.paid == paid
        run.clear("ask", include_downstream=True)


def test_rejection_holds_if_a_subclass_wraps_skip(airflow):
    class Logged(ApprovalOperator):
        def skip(self, ti, tasks):
            super().skip(ti=ti, tasks=tasks)

    run = Payments(airflow, lambda: Logged(task_id="ask", subject="Pay?") >> add_step("prepare") >> pay("A"))
    run.answer("ask", "Reject")
    run.mark("prepare")
    run.clear("pay")
    assert (run.paid, run.state("pay")) == ([], "skipped")


@pytest.mark.full
def test_late_rejection_does_not_undo_a_task_that_has_run(airflow):
    def build():
        deputy = ApprovalOperator(task_id="deputy", subject="Pay?")
        paid = [ask(), deputy] >> pay.override(trigger_rule="one_success")("A")
        paid >> retrying() >> add_step("book")

    run = Payments(airflow, build)
    run.answer("ask", "Approve")
    run.answer("deputy", "Reject")
    airflow.clock.shift(timedelta(hours=2))
    airflow.advance(run.dag_id)
    assert (run.paid, run.state("pay"), run.state("book")) == (["A"], "success", "success")


def test_rejected_first_item_does_not_get_past_an_empty_operator(airflow):
    def build():
        @task_group(prefix_group_id=False)
        def each(item):
            EmptyOperator(task_id="begin") >> pay.override(trigger_rule="none_skipped")(item)

        found = invoices()
        classic(found) >> each.expand(item=found)

    run = Payments(airflow, build)
    for index, option in enumerate(("Reject", "Approve", "Approve")):
        run.answer("review", option, index=index)
    assert sorted(run.paid) == ["B", "C"]


def test_missing_serialized_dag_does_not_count_as_having_no_approval(airflow, monkeypatch):
    run = Payments(airflow, chain)
    graphs.CACHE.clear()
    monkeypatch.setattr("airflow_handoff._store.dags.read_serialized_dag", lambda *_: {})
    assert run.mark("prepare", user="olaf").status_code == 200
    assert (run.paid, run.state("pay")) == ([], "failed")


def test_other_operator_with_an_approval_key_is_not_guarded(airflow):
    class Ticket(BaseOperator):
        template_fields = ("approval_key",)
        approval_key = "T-1"

    run = Payments(airflow, lambda: Ticket(task_id="ticket") >> pay("A"))
    assert (run.mark("ticket").status_code, run.paid) == (200, ["A"])


def test_marking_a_rejected_instance_as_skipped_keeps_its_vote(airflow):
    run = Payments(
        airflow, lambda: review.override(reject_policy="majority").expand(invoice=invoices()) >> pay_any("X")
    )
    for index, option in enumerate(("Approve", "Reject", "Reject")):
        run.answer("review", option, index=index)
    assert (
        run.call("bob", "PATCH", f"{run.path}/taskInstances/review/1", new_state="skipped").status_code == 200
    )
    run.clear("pay")
    assert run.paid == []


def classic(found, **arguments):
    return ApprovalOperator.partial(task_id="review", **arguments).expand(subject=found)


pay_when_done = pay.override(trigger_rule="all_done_min_one_success")
failing = review.override(fail_on_reject=True)
#: What is paid if the rejection of B fails its instance, and the payment needs only one success.
AFTER_FAILURE = {
    "operator output": (
        lambda found: pay_when_done.expand(value=classic(found, fail_on_reject=True).output),
        "",
    ),
    "other input": (
        lambda found: failing.expand(invoice=found) >> pay_when_done.expand(value=invoices()),
        "",
    ),
    "approved results": (lambda found: pay_when_done.expand(value=failing.expand(invoice=found)), "AC"),
}


@pytest.mark.full
@pytest.mark.parametrize("shape", AFTER_FAILURE)
def test_success_of_another_item_does_not_release_a_failed_one(airflow, shape):
    build, expected = AFTER_FAILURE[shape]
    run = Payments(airflow, lambda: build(invoices()))
    for index, option in enumerate(("Approve", "Reject", "Approve")):
        run.answer("review", option, index=index)
    assert sorted(run.paid, key=str) == [*expected]


def in_group(found):
    @task_group(prefix_group_id=False)
    def each(item):
        return review(item)

    return each.expand(item=found)


def paying_group(found):
    @task_group(prefix_group_id=False)
    def payments(item):
        pay(item)

    return payments.expand(item=found)


def decorated(found):
    return review.expand(invoice=found)


def subjects(found, missing):
    return task(task_id="subjects")(lambda item: None if item == missing else item).expand(item=found)


#: What is paid if only B of the items A, B and C is rejected. Nothing is if the indexes cannot be matched.
MAPPINGS = {
    "same input": (lambda found: decorated(found) >> pay.expand(value=found), "AC"),
    "operator": (lambda found: classic(found) >> pay.expand(value=found), "AC"),
    "map": (lambda found: decorated(found) >> pay.expand(value=found.map(lambda one: one.lower())), "ac"),
    "zip": (lambda found: decorated(found.zip(found)) >> pay.expand(value=found), "AC"),
    "literal": (lambda _: classic(["Pay A", "Pay B", "Pay C"]) >> pay.expand(value=[*"ABC"]), "AC"),
    "group downstream": (lambda found: decorated(found) >> paying_group(found), "AC"),
    "approved results": (lambda found: pay.expand(value=decorated(found)), "AC"),
    "majority": (
        lambda found: review.override(reject_policy="majority").expand(invoice=found) >> pay("X"),
        "X",
    ),
    "second step": (
        lambda found: (
            decorated(found)
            >> pay_any.override(task_id="load").expand(value=found.map(lambda _: ""))
            >> pay_any.expand(value=found)
        ),
        ["", "", "A", "C"],
    ),
    "operator output with gaps": (lambda found: pay_any.expand(value=classic(found).output), ""),
    "reordered arguments": (
        lambda _: (
            review.expand_kwargs([{"invoice": one} for one in "ABC"])
            >> pay.expand_kwargs([{"value": one} for one in "BCA"])
        ),
        "",
    ),
    "other input": (lambda found: decorated(found) >> pay.expand(value=invoices()), ""),
    "reordered literal": (lambda _: decorated([*"ABC"]) >> pay.expand(value=[*"BCA"]), ""),
    "results zipped with the input": (lambda found: pay.expand(value=decorated(found).zip(found)), ""),
    "cross product": (lambda found: decorated(found) >> pay.expand(value=found, copy=[1, 2]), ""),
    "subjects from a mapped task": (
        lambda found: classic(subjects(found, "")) >> pay.expand(value=found),
        "AC",
    ),
    "values from a mapped task": (
        lambda found: classic(found) >> pay.expand(value=subjects(found, "")),
        "AC",
    ),
    "values with a gap": (lambda found: classic(found) >> pay.expand(value=subjects(found, "A")), ""),
    "group upstream": (
        lambda found: in_group(found) >> pay.expand(value=found),
        "AC" if HAS_GROUP_SKIP_BY_INDEX else "",
    ),
}
MAPPINGS_IN_CI = ("group downstream", "values with a gap")


@pytest.mark.parametrize(
    "shape",
    [pytest.param(name, marks=() if name in MAPPINGS_IN_CI else pytest.mark.full) for name in MAPPINGS],
)
@pytest.mark.parametrize(
    "skips",
    [pytest.param(True, id="skipping"), pytest.param(False, id="start check alone", marks=pytest.mark.full)],
    indirect=True,
)
def test_exactly_the_rejected_item_is_skipped(airflow, skips, shape):
    build, expected = MAPPINGS[shape]
    run = Payments(airflow, lambda: build(invoices()))
    for index, option in enumerate(("Approve", "Reject", "Approve")):
        run.answer("review", option, index=index)
    if shape == "group upstream" and not skips:
        expected = "AC"
    assert sorted(run.paid) == [*expected]
    is_known = skips and not expected and shape != "values with a gap"  # Only the start check counts those.
    assert ("cannot be matched" in (run.run_note() or "")) == is_known


@pytest.mark.full
def test_nothing_is_paid_if_a_subject_is_missing(airflow, skips):
    def build():
        found = invoices()
        load = pay.override(task_id="load", trigger_rule="none_failed").expand(value=found)
        classic(subjects(found, "A")) >> load >> pay_any.expand(value=found)

    run = Payments(airflow, build)
    for index, option in enumerate(("Reject", "Approve")):
        run.answer("review", option, index=index)
    assert run.paid == []


def test_a_version_that_airflow_updates_in_place_is_read_again(airflow):
    """Airflow does that if the version has no runs, for example after the author has deleted a trial run."""
    run = Payments(airflow, lambda: add_step("prepare") >> pay("A"))
    assert run.call("admin", "DELETE", run.path).is_success
    with DAG(run.dag_id) as dag:
        chain()
    airflow.deploy(dag)
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="R", logical_date=None)
    run.mark("prepare")
    assert (run.paid, run.state("ask"), run.state("pay")) == (["A"], "pending", "failed")


@pytest.mark.parametrize(("bundle_version", "paid"), [(None, ["A", "A"]), ("commit", ["A"])])
def test_task_with_an_outdated_version_is_checked_against_the_dag_that_runs(airflow, bundle_version, paid):
    """Airflow leaves the old version on a cleared task, and 3.2 and 3.3 on any task without a state."""
    name = "ask"

    def build():
        ApprovalOperator(task_id=name, subject="Pay?") >> pay("A")

    run = Payments(airflow, build)
    run.answer("ask", "Approve")
    old, name = airflow.task_instance(run.dag_id, "pay").dag_version_id, "review"
    run.deploy(build)
    run.clear("pay")
    path = f"{run.path}/taskInstances/review/-1/hitlDetails"
    assert airflow.call("ada", "PATCH", path, json={"chosen_options": ["Approve"]}).is_success
    airflow.execute(*airflow.schedule(run.dag_id))
    (ready,) = airflow.schedule(run.dag_id)
    with create_session() as session:
        session.get(TaskInstance, ready.id).dag_version_id = old
        session.scalar(select(DagRun).filter_by(dag_id=run.dag_id)).bundle_version = bundle_version
    airflow.execute(ready)
    assert run.paid == paid


@pytest.mark.parametrize(
    ("server", "is_checked"),
    [("current", True), ("current", False), ("no plugin", False)],
)
def test_task_warns_if_its_server_does_not_check_starts(airflow, request, monkeypatch, server, is_checked):
    if server == "no plugin":
        request.getfixturevalue("separate_execution_api")
    else:
        monkeypatch.setenv("AIRFLOW__HANDOFF__START_CHECK", str(is_checked))
    messages = []
    monkeypatch.setattr("airflow_handoff._request.opening.log.warning", messages.append)
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?") >> pay(1))
    assert run.state("ask") == "pending"
    assert ["does not run Handoff's start check" in one for one in messages] == ([] if is_checked else [True])
