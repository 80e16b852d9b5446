"""An answer stays with its item when a literal list is edited, and a clear undoes it."""

from __future__ import annotations

import pytest
from airflow.models import DagRun, TaskInstance
from airflow.models.dag_version import DagVersion
from airflow.sdk import task_group
from airflow.utils.session import create_session
from dev.payments import Payments, invoices, pay, review
from sqlalchemy import delete, update
from tests.model.generated.edits.items import FORMS, ItemHistory, ItemPlan, build_regions
from tests.tiers import mark_full

from airflow_handoff._store import dags
from airflow_handoff.operators.hitl import ApprovalOperator

BEFORE, SORTED = ("us", "eu"), ("eu", "us")


def answer_all(run, *options):
    for index, option in enumerate(options):
        run.answer("ask", option, index=index)


@pytest.mark.parametrize(
    "form", ["dictionary", *mark_full(*(form for form in FORMS if form != "dictionary"))]
)
def test_rejected_item_does_not_run_after_its_list_is_sorted_and_reworded(airflow, form):
    run = Payments(airflow, build_regions(form, BEFORE))
    run.deploy(build_regions(form, SORTED, "Release"))
    answer_all(run, "Approve", "Reject")
    assert (run.paid, run.state("pay", 0)) == ([], "failed")
    assert "Restore the list" in run.note("pay/0")


@pytest.mark.full
def test_sorting_after_the_work_stops_no_later_task(airflow):
    history = ItemHistory(airflow, ItemPlan(0, 0, "list", BEFORE, BEFORE, ("answer_all", "sort")))
    history.play()
    assert history.run.state("announce") == "success"


@pytest.mark.full
@pytest.mark.parametrize("form", ["group", "prepared"])
def test_note_says_to_prepare_the_question_again(airflow, form):
    run = Payments(airflow, build_regions(form, BEFORE))
    run.deploy(build_regions(form, SORTED))
    answer_all(run, "Approve", "Reject")
    assert "of prepare with Downstream" in run.note("pay/0")
    run.clear("prepare", include_downstream=True)
    answer_all(run, "Reject", "Approve")
    assert run.paid == ["us"]


def delete_version(run, version_id):
    """Do what ``airflow db clean`` can do once the run has moved on to the latest version."""
    latest_id = dags.read_latest_version(run.dag_id)
    with create_session() as session:
        session.execute(update(TaskInstance).filter_by(dag_id=run.dag_id).values(dag_version_id=latest_id))
        session.execute(update(DagRun).filter_by(dag_id=run.dag_id).values(created_dag_version_id=None))
        session.execute(delete(DagVersion).filter_by(id=version_id))


@pytest.mark.full
@pytest.mark.parametrize("keeps_older_version", [False, True])
def test_work_fails_if_the_version_that_asked_was_deleted(airflow, keeps_older_version):
    run = Payments(airflow, build_regions("list", SORTED if keeps_older_version else BEFORE))
    if keeps_older_version:
        run.deploy(build_regions("list", BEFORE))
        run.clear("ask", run_on_latest_version=True)
    asked_in = dags.read_latest_version(run.dag_id)
    run.deploy(build_regions("list", SORTED))
    delete_version(run, asked_in)
    answer_all(run, "Approve", "Reject")
    assert (run.paid, "no longer stored" in run.note("pay/0")) == ([], True)
    run.clear("ask", include_downstream=True)
    answer_all(run, "Reject", "Approve")
    assert run.paid == ["us"]


@pytest.mark.full
def test_appended_item_runs_after_its_note_is_followed(airflow):
    run = Payments(airflow, build_regions("list", BEFORE))
    run.deploy(build_regions("list", (*BEFORE, "ap")))
    answer_all(run, "Approve", "Reject")
    assert "Clear one instance of ask, if possible an approved one" in run.note("pay/2")
    assert run.clear(["ask", 0]).is_success
    run.answer("ask", "Approve", index=0)
    run.answer("ask", "Approve", index=2)
    run.clear(["pay", 2])
    assert run.paid == ["us", "ap"]


@pytest.mark.compat
@pytest.mark.sql
@pytest.mark.parametrize(
    ("form", "user"), [("list", "bob"), pytest.param("group", "olaf", marks=pytest.mark.full)]
)
def test_rejected_item_runs_after_it_is_cleared_and_approved(airflow, form, user):
    run = Payments(airflow, build_regions(form, BEFORE))
    answer_all(run, "Reject", "Reject")
    run.clear(["ask", 1], "pay", user=user).raise_for_status()
    run.answer("ask", "Approve", index=1)
    assert (run.paid, run.state("pay", 0)) == (["eu"], "skipped")


def test_rejected_item_that_is_cleared_with_its_work_is_paid_once(airflow):
    def build():
        items = invoices()
        ApprovalOperator.partial(task_id="ask").expand(subject=items) >> pay.expand(value=items)

    run = Payments(airflow, build)
    answer_all(run, "Reject", "Approve", "Approve")
    assert run.clear(["ask", 0], ["pay", 0]).is_success
    run.answer("ask", "Approve", index=0)
    assert sorted(run.paid) == ["A", "B", "C"]


@pytest.mark.full
@pytest.mark.compat
def test_a_rejection_in_a_mapped_group_can_be_undone(airflow):
    @task_group
    def settle(invoice):
        pay(review(invoice))

    run = Payments(airflow, lambda: settle.expand(invoice=invoices()))
    for index, option in enumerate(["Reject", "Approve", "Approve"]):
        run.answer("settle.review", option, index=index)
    assert run.clear(["settle.review", 0], ["settle.pay", 0]).is_success
    run.answer("settle.review", "Approve", index=0)
    assert sorted(run.paid) == ["A", "B", "C"]
