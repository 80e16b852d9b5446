"""An edit of the Dag skips no work that nobody decided against, and opens no rejected work."""

from __future__ import annotations

from unittest import mock

import pytest
from airflow.models import TaskInstance
from airflow.models.db_callback_request import DbCallbackRequest
from airflow.models.serialized_dag import SerializedDagModel
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments, add_step, invoices, pay, review
from pydantic import create_model
from sqlalchemy import delete, event, func, select, update
from sqlalchemy.engine import Engine

from airflow_handoff._airflow import metrics
from airflow_handoff._store import dags
from airflow_handoff.operators.hitl import ApprovalOperator, HITLBranchOperator
from airflow_handoff.server.services.tasks import starts

full = pytest.mark.full
MIN_ONE = "none_failed_min_one_success"


def add_path(branch, names):
    """Add a chain after *branch*, in which the names that start with ``ask`` are approvals."""
    last = branch
    for name in names.split():
        last >>= ApprovalOperator(task_id=name, subject="Pay?") if name.startswith("ask") else add_step(name)
    return last


def branched(chosen, other="ask", *, branch_id="choose", rule=MIN_ONE):
    """Return a builder of a plain branch with two paths to ``pay``."""

    def build():
        branch = task.branch(task_id=branch_id)(lambda: chosen.split()[0])()
        payment = pay.override(trigger_rule=rule, on_failure_callback=print)("A")
        [add_path(branch, chosen), add_path(branch, other)] >> payment

    return build


def chosen_by_user(chosen, other="archive", *, rule="all_success"):
    def build():
        mapping = {"Work": chosen.split()[0], "Archive": other.split()[0]}
        branch = HITLBranchOperator(
            task_id="choose", subject="?", options=[*mapping], options_mapping=mapping
        )
        add_path(branch, chosen) >> pay.override(trigger_rule=rule)("A")
        add_path(branch, other)

    return build


def count_callbacks():
    with create_session() as session:
        return session.scalar(select(func.count()).select_from(DbCallbackRequest))


@pytest.mark.parametrize(
    ("edited", "options"),
    [
        ("validate fetch load", {}),
        pytest.param("download load", {}, marks=full),
        pytest.param("load", {}, marks=full),
        pytest.param("validate fetch load", {"run_on_latest_version": True}, marks=full),
    ],
)
def test_new_first_task_inherits_the_choice(airflow, edited, options):
    run = Payments(airflow, branched("fetch load"))
    run.deploy(branched(edited))
    run.clear("pay", **options)
    assert (run.paid, run.run_note()) == (["A", "A"], None)


@full
def test_choice_is_read_in_the_version_that_ran_although_airflow_has_recorded_another(airflow):
    run = Payments(airflow, branched("start", "ask"))
    first = airflow.task_instance(run.dag_id, "choose").dag_version_id
    run.deploy(branched("fetch load"))
    run.clear("choose", include_downstream=True)
    run.deploy(branched("validate fetch load", "ask_cfo"))
    with create_session() as session:
        changes = update(TaskInstance).filter_by(dag_id=run.dag_id, task_id="choose")
        session.execute(changes.values(dag_version_id=first))
    run.clear("pay")
    assert run.paid == ["A"] * 3


def test_new_first_task_inherits_the_choice_of_a_user(airflow):
    run = Payments(airflow, chosen_by_user("work"))
    run.answer("choose", "Work")
    run.deploy(chosen_by_user("validate work"))
    run.clear("pay")
    assert run.paid == ["A", "A"]


def diverted(rejection_path):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Pay?", on_reject=f"branch:{rejection_path.split()[0]}")
        ask >> add_step("book")
        add_path(ask, rejection_path) >> pay("refund")

    return build


@full
@pytest.mark.parametrize(("option", "paid"), [("Reject", ["refund"] * 2), ("Approve", [])])
@pytest.mark.parametrize("edited", ["explain notify log", "inform log"])
def test_edited_rejection_path_follows_the_decision(airflow, edited, option, paid):
    run = Payments(airflow, diverted("notify log"))
    run.answer("ask", option)
    run.deploy(diverted(edited))
    run.clear(*(["log"] if option == "Approve" else []), "pay")
    assert run.paid == paid


@pytest.mark.parametrize("remedy", ["ask", pytest.param("mark", marks=full)])
def test_new_approval_on_the_chosen_path_fails_with_a_remedy(airflow, remedy):
    run = Payments(airflow, branched("fetch load"))
    run.deploy(branched("ask_cfo fetch load"))
    callbacks, loaded_at = count_callbacks(), airflow.task_instance(run.dag_id, "load").end_date
    run.clear("pay")
    assert (run.state("pay"), count_callbacks()) == ("failed", callbacks + 1)
    assert "Clear choose, ask_cfo and the skipped tasks between them" in run.note("pay")
    assert "Handoff did not start pay." in run.run_note()
    if remedy == "ask":
        assert run.clear("choose", "ask_cfo").status_code == 200
        run.answer("ask_cfo", "Approve")
    else:
        run.mark("ask_cfo", user="olaf")
    if run.state("pay") == "failed":  # A mark also clears the failed tasks after it.
        run.clear("pay")
    assert (run.paid, run.note("pay"), run.run_note()) == (["A", "A"], None, None)
    assert airflow.task_instance(run.dag_id, "load").end_date == loaded_at


@full
def test_request_page_warns_if_an_edit_stops_the_work_after_it(airflow):
    run = Payments(airflow, branched("fetch ask", "auto"))
    url = f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask"
    run.deploy(branched("validate fetch ask", "auto"))
    airflow.advance(run.dag_id)
    assert "Later tasks cannot run" not in airflow.call("ada", "GET", url).text
    run.deploy(branched("ask_cfo fetch ask", "auto"))
    airflow.advance(run.dag_id)
    assert "Airflow skipped ask_cfo without asking" in airflow.call("ada", "GET", url).text
    run.answer("ask", "Approve")
    assert (run.paid, run.state("pay")) == ([], "failed")


@full
def test_renamed_branch_fails_the_join_until_it_has_chosen(airflow):
    run = Payments(airflow, branched("fetch load"))
    run.deploy(branched("fetch load", branch_id="route"))
    with mock.patch.object(airflow, "advance"):
        run.clear("pay")
    airflow.execute(next(ti for ti in airflow.schedule(run.dag_id) if ti.task_id == "pay"))
    assert (run.state("pay"), "after route has run" in run.note("pay")) == ("failed", True)
    airflow.advance(run.dag_id)
    run.clear("pay")
    assert run.paid == ["A", "A"]


@full
def test_join_fails_if_the_version_of_the_choice_is_gone(airflow):
    run = Payments(airflow, branched("fetch load"))
    old = airflow.task_instance(run.dag_id, "choose").dag_version_id
    run.deploy(branched("validate fetch load"))
    with mock.patch.object(airflow, "advance"):
        run.clear("pay")
    (ti,) = airflow.schedule(run.dag_id)
    with create_session() as session:
        session.execute(delete(SerializedDagModel).filter_by(dag_version_id=old))
    airflow.execute(ti)
    assert (run.state("pay"), "no longer stored. Clear choose" in run.note("pay")) == ("failed", True)


@full
def test_join_runs_after_an_unknown_choice_is_made_again(airflow):
    run = Payments(airflow, branched("fetch"))
    run.deploy(branched("download", "ask_cfo"))
    run.clear("pay")
    run.mark("download")
    run.clear("pay")
    assert (run.state("pay"), "Clear choose without Downstream" in run.note("pay")) == ("failed", True)
    response = run.clear("choose")
    assert (response.status_code, "Also clear ask_cfo" in response.text) == (409, True)
    assert run.clear("choose", "ask_cfo").status_code == 200
    run.clear("pay")
    assert run.paid == ["A", "A"]


@full
@pytest.mark.parametrize("answer", [None, "Reject"])
@pytest.mark.parametrize(
    ("chosen", "other"),
    [("ask prepare", "automatic"), ("validate ask prepare", "check auto"), ("ask2", "auto")],
)
def test_edit_and_marks_open_no_way_around_the_approval(airflow, chosen, other, answer):
    run = Payments(airflow, branched("ask prepare", "auto"))
    if answer:
        run.answer("ask", answer)
    run.deploy(branched(chosen, other))
    run.clear("pay")
    for name in (*chosen.split(), *other.split()):
        run.mark(name)
    run.clear("pay")
    assert (run.paid, run.state("pay") in ("failed", "skipped")) == ([], True)


@full
@pytest.mark.parametrize("build", [branched, chosen_by_user])
def test_renamed_approval_that_has_rejected_is_not_taken_for_bypassed(airflow, build):
    run = Payments(airflow, build("ask", "auto", rule="none_failed"))
    if build is chosen_by_user:
        run.answer("choose", "Work")
    run.answer("ask", "Reject")
    run.deploy(build("ask_cfo", "auto", rule="none_failed"))
    run.clear("pay")
    assert (run.paid, run.state("pay"), run.clear("choose").status_code) == ([], "failed", 409)


@full
def test_new_trigger_rule_of_a_finished_task_fails_the_next_one(airflow):
    def build(rule):
        return lambda: (
            add_path(add_step("total"), "ask prepare") >> add_step("report", trigger_rule=rule) >> pay("A")
        )

    run = Payments(airflow, build("all_done"))
    run.answer("ask", "Reject")
    run.deploy(build("all_success"))
    run.clear("pay")
    assert (run.state("pay"), "report now depends on" in run.note("pay")) == ("failed", True)


def mapped(task_id, source):
    def build():
        payment = pay.override(task_id=task_id)
        if source == "results":
            payment.expand(value=review.override(task_id="ask").expand(invoice=invoices()))
            return
        add_step("report")
        items = invoices() if source == "xcom" else ["A", "B", "C"]
        ApprovalOperator.partial(task_id="ask").expand(subject=items) >> payment.expand(value=items)

    return build


@pytest.mark.parametrize(
    "source", ["xcom", *(pytest.param(one, marks=full) for one in ("literal", "results"))]
)
def test_renamed_mapped_task_runs_for_the_approved_items(airflow, source):
    run = Payments(airflow, mapped("pay", source))
    run.answer("ask", "Reject", index=1)
    run.deploy(mapped("transfer", source))
    run.answer("ask", "Approve", index=0)
    run.answer("ask", "Approve", index=2)
    assert sorted(run.paid) == ["A", "C"]


@pytest.mark.parametrize("source", ["literal", pytest.param("xcom", marks=full)])
def test_rejection_after_a_mapped_task_was_renamed_stops_only_its_item(airflow, source):
    run = Payments(airflow, mapped("pay", source))
    run.answer("ask", "Approve", index=1)
    run.deploy(mapped("transfer", source))
    run.answer("ask", "Approve", index=0)
    run.answer("ask", "Reject", index=2)
    assert sorted(run.paid) == ["A", "B"]


@full
@pytest.mark.parametrize(
    ("items", "paid"), [("BA", []), ("BAC", []), ("ABC", ["A"])], ids=["swapped", "reordered", "appended"]
)
def test_answer_does_not_move_to_another_item_of_a_literal_list(airflow, items, paid):
    def build(items):
        def add_tasks():
            ask = ApprovalOperator.partial(task_id="ask").expand(subject=[*items])
            ask >> pay.expand(value=[*items])

        return add_tasks

    run = Payments(airflow, build("AB"))
    run.answer("ask", "Reject", index=1)
    run.deploy(build(items))
    run.answer("ask", "Approve", index=0)
    if airflow.task_instance(run.dag_id, "ask", 2):  # Not every Airflow adds it to an open run.
        run.answer("ask", "Reject", index=2)
    assert run.paid == paid
    if not paid:
        assert "its answer may be about another item" in run.note("pay/0")
        run.clear("ask", include_downstream=True)
        run.answer("ask", "Reject", index=0)
        run.answer("ask", "Approve", index=1)
        if airflow.task_instance(run.dag_id, "ask", 2):
            run.answer("ask", "Reject", index=2)
        assert run.paid == ["A"]


@full
def test_mapped_task_that_no_record_matches_fails_with_a_remedy(airflow):
    run = Payments(airflow, mapped("pay", "literal"))
    for index, option in enumerate(("Approve", "Reject", "Reject")):
        run.answer("ask", option, index=index)
    run.deploy(mapped("transfer", "literal"))
    run.clear("report")
    assert [run.state("transfer", index) for index in range(3)] == ["failed", "skipped", "skipped"]
    assert "Clear one instance of ask, if possible an approved one" in run.note("transfer/0")
    assert run.clear(["ask", 0]).is_success
    run.answer("ask", "Approve", index=0)
    run.clear("transfer")
    assert run.paid == ["A", "A"]


@pytest.mark.parametrize(
    ("fields", "notice"),
    [
        ({"amount": (int, 7), "memo": (str | None, None)}, "the model of the result has changed"),
        pytest.param({"total": (int, 7)}, "the model of the result has changed", marks=full),
        pytest.param(
            {"amount": (int, 7), "memo": (str, ...)}, "the model of the result has changed", marks=full
        ),
        pytest.param({"amount": (int | None, 0)}, None, marks=full),
    ],
    ids=["added", "renamed", "required", "same result"],
)
def test_votes_are_kept_only_if_a_new_model_passes_on_what_was_shown(airflow, fields, notice):
    def build(fields):
        def propose():
            return model(amount=7, memo="Desk")

        globals()["Invoice"] = model = create_model("Invoice", __module__=__name__, **fields)
        propose.__annotations__["return"] = model
        return lambda: pay(task.approval(task_id="ask", subject="Pay?", required_approvals=2)(propose)())

    run = Payments(airflow, build({"amount": (int, 7)}))
    run.answer("ask", "Approve")
    run.deploy(build(fields))
    run.answer("ask", "Approve", user="cleo")
    if notice:
        body = airflow.call("ada", "GET", f"{run.path}/taskInstances/ask/-1/hitlDetails").json()["body"]
        assert (run.paid, notice in body, "was changed" in body) == ([], True, False)
        run.answer("ask", "Approve")
        run.answer("ask", "Approve", user="cleo")
    assert [type(invoice).model_fields.keys() for invoice in run.paid] == [fields.keys()]


def test_stopped_starts_are_counted_and_noted_until_they_run(airflow, monkeypatch):
    counted = []
    monkeypatch.setattr(metrics, "increment_counter", lambda *metric: counted.append(metric))

    def build():
        add_path(add_step("total"), "ask prepare") >> [pay("A"), add_step("book")]

    run = Payments(airflow, build)
    airflow.call("bob", "PATCH", run.path, json={"note": "Urgent"}).raise_for_status()
    run.mark("prepare")
    assert (
        run.run_note()
        == "Urgent\n\nHandoff did not start book, pay. Each task's note says why, and what to do."
    )
    run.answer("ask", "Reject")
    run.clear("pay")
    assert run.note("pay").endswith("excludes prepare. To decide again, select Ask again on the page of ask.")
    assert ("pending" in run.note("pay"), "start book. Each" in run.run_note()) == (False, True)
    assert [
        (tags["state"], tags["reason"]) for name, tags in counted if name == "handoff.stopped_starts"
    ] == [
        ("failed", "not_approved"),
        ("failed", "not_approved"),
        ("skipped", "excluded"),
    ]
    run.clear("ask", include_downstream=True)
    run.answer("ask", "Approve")
    assert (run.paid, run.note("pay"), run.run_note()) == (["A"], None, "Urgent")


def test_allowed_start_reads_no_other_version_without_an_edit(airflow, monkeypatch):
    run = Payments(airflow, branched("fetch load"))
    statements = []

    def record(_connection, _cursor, statement, *_):
        statements.append(statement)

    ti = airflow.task_instance(run.dag_id, "pay")
    monkeypatch.setattr(dags, "read_versions_since", None)
    event.listen(Engine, "before_cursor_execute", record)
    try:
        assert starts.enforce_approvals(str(ti.id)) is None
    finally:
        event.remove(Engine, "before_cursor_execute", record)
    assert len([statement for statement in statements if statement.startswith("SELECT")]) == 7
