"""Ask again, and the clears that are refused because they would repeat, move or not start work."""

from __future__ import annotations

import html
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from urllib.parse import urlencode

import pytest
from airflow.models.taskinstance import TaskInstance, clear_task_instances
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import add_step, invoices, pay, review
from tests.model.batches import (
    BOUNCING,
    MIN_ONE,
    SHAPES,
    Batch,
    ask_each,
    build_group,
    build_output,
    with_report,
)
from tests.model.run import Forms

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator

pytestmark = pytest.mark.filterwarnings("ignore:Dag .*:UserWarning")


def ask(task_id="ask", **arguments):
    return ApprovalOperator(task_id=task_id, subject="Pay?", **arguments)


def name_instances(instances):
    return [(one["task_id"], one["map_index"]) for one in instances]


def assert_refused(response, *words):
    assert response.status_code == 409, response.text
    assert [word for word in words if word not in response.json()["detail"]] == []


# -- Clears


@pytest.mark.parametrize(
    ("shape", "user", "way"), [("list", "olaf", "Ask again"), ("output", "bob", "new run")]
)
def test_clearing_one_item_with_downstream_is_refused(airflow, shape, user, way):
    run = Batch(airflow, SHAPES[shape])
    run.decide("nyy")
    assert_refused(run.clear(["ask", 0], include_downstream=True, user=user), "repeat pay", way)
    assert run.clear("ask", include_downstream=True).is_success
    run.decide("ynn")
    assert sorted(run.paid) == ["A", "B", "C"]


def test_clearing_one_step_of_a_chain_with_downstream_is_refused(airflow):
    def build():
        book = task(task_id="book")(lambda item: item)
        pay.expand(value=book.expand(item=review.override(task_id="ask").expand(invoice=invoices())))

    run = Batch(airflow, build)
    run.decide("nyy")
    assert_refused(run.clear(["book", 1], include_downstream=True), "repeat pay")
    assert run.clear(["book", 1], ["pay", 1]).is_success
    assert run.paid == ["B", "C", "C"]


@pytest.mark.compat
def test_task_that_has_taken_all_results_is_neither_repeated_nor_left_without_an_item(airflow):
    def build():
        _, paid = build_group()
        task(task_id="bank", trigger_rule=MIN_ONE)(lambda results: None)(paid)
        task(task_id="send", trigger_rule="all_done")(lambda results: None)(paid)
        paid >> add_step("notify", trigger_rule=MIN_ONE)

    run = Batch(airflow, build)
    run.decide("nyy")
    assert_refused(run.clear(["ask", 0], include_downstream=True), "repeat bank", "send for", "Ask again")
    assert_refused(run.ask_again(0), "bank has already run", "new run")
    assert run.ask_again(0, rerun=["bank"], dry_run=True).is_success
    assert run.clear(["ask", 0], ["pay", 0], "notify").is_success


@pytest.mark.compat
@pytest.mark.parametrize("ending", ["rejection", "mark"])
def test_clear_that_would_leave_the_work_skipped_is_refused(airflow, ending):
    run = Batch(airflow, lambda: ask() >> add_step("prepare") >> pay(1))
    run.answer("ask", "Reject") if ending == "rejection" else run.mark("ask", "skipped")
    assert_refused(run.clear("ask", user="olaf"), "pay", "prepare", "Ask again")
    assert_refused(run.clear("ask", "prepare"), "pay would stay skipped")
    assert run.clear("ask", "prepare", "pay").is_success
    run.answer("ask", "Approve")
    assert run.paid == [1]


def test_final_sign_off_can_be_cleared_alone(airflow):
    run = Batch(airflow, lambda: pay(1) >> ask())
    run.answer("ask", "Reject")
    assert run.clear("ask").is_success


def test_rejected_item_cannot_be_reconsidered_after_the_work_over_the_output(airflow):
    run = Batch(airflow, build_output)
    run.decide("nyy")
    assert_refused(run.clear(["ask", 0]), "new run")
    assert_refused(run.clear(["ask", 0], ["pay", 0]), "new run")
    assert_refused(run.ask_again(0), "pay has already started", "new run")
    assert run.paid == ["B", "C"]


@pytest.mark.compat
def test_approved_item_that_is_cleared_and_rejected_moves_no_other(airflow):
    run = Batch(airflow, build_output)
    BOUNCING[run.dag_id].add("A")
    run.decide("yyy")
    assert run.clear(["ask", 0], ["pay", 0]).is_success
    run.decide("n")
    assert (run.state("ask", 0), run.paid) == ("failed", ["B", "C"])
    assert "answer Approve" in str(airflow.last_error)
    assert run.clear(["ask", 0], ["pay", 0]).is_success
    run.decide("y")
    assert run.paid == ["B", "C", "A"]


def test_rejected_item_that_is_cleared_outside_the_api_and_approved_fails(airflow):
    run = Batch(airflow, build_output)
    run.decide("nyy")
    with create_session(scoped=False) as session:
        ids = [airflow.task_instance(run.dag_id, task_id, 0).id for task_id in ("ask", "pay")]
        clear_task_instances([session.get(TaskInstance, ti_id) for ti_id in ids], session=session)
    airflow.advance(run.dag_id)
    run.decide("y")
    assert (run.state("ask", 0), run.paid) == ("failed", ["B", "C"])
    assert '"code": "DecisionChanged"' in airflow.read_audit_log(run.dag_id)


# -- Ask again


@pytest.mark.compat
@pytest.mark.parametrize("shape", ["group", pytest.param("list", marks=pytest.mark.full)])
def test_one_item_is_asked_again_and_paid_once(airflow, shape):
    run = Batch(airflow, with_report(shape))
    run.decide("nyn")
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/requests/ask/ask-again?map_index=0"
    plan = airflow.call("bob", "POST", path, json={}).json()
    assert (plan["dry_run"], run.state("ask", 0)) == (True, "success")
    assert name_instances(plan["cleared"]) == [("ask", 0), ("pay", 0), ("done", -1)]
    assert name_instances(plan["kept"]) == [("report", -1)]
    assert run.ask_again(0, user="viewer").status_code == 403
    assert run.ask_again(0, rerun=["pay"]).status_code == 400
    assert_refused(run.ask_again(1), "approved")
    assert run.ask_again(0).json() == plan | {"dry_run": False}
    assert_refused(run.ask_again(0), "asked again")
    run.decide("y")
    assert run.ask_again(2, rerun=["report"]).is_success
    BOUNCING[run.dag_id].add("C")
    run.decide("--y")
    assert (run.paid, run.read_run_state()) == (["B", "A"], "failed")
    assert run.reports == [["rejected", "approved", "rejected"], ["approved"] * 3]


@pytest.mark.parametrize(
    ("shape", "on_timeout"), [("list", "skip"), pytest.param("output", "fail", marks=pytest.mark.full)]
)
def test_timeout_that_has_stopped_all_items_is_asked_again(airflow, shape, on_timeout):
    run = Batch(airflow, with_report(shape, on_timeout=on_timeout))
    run.decide("ny")
    run.expire()
    assert run.paid == []
    assert run.ask_again(2).is_success
    run.decide("--y")
    assert (run.paid, run.read_run_state()) == (["B", "C"], "success")


def test_item_that_a_user_has_skipped_stays_skipped(airflow):
    run = Batch(airflow, lambda: ask_each() >> pay.expand(value=[*"ABC"]))
    run.decide("ny")
    assert run.call("bob", "PATCH", f"{run.path}/taskInstances/pay/1", new_state="skipped").is_success
    run.decide("--y")
    assert run.ask_again(0).is_success
    run.decide("y")
    assert run.paid == ["C", "A"]


def test_request_that_was_never_asked_names_the_earlier_one(airflow):
    run = Batch(airflow, lambda: ask() >> ask("cfo") >> pay(1))
    run.answer("ask", "Reject")
    assert_refused(run.ask_again(task_id="cfo"), "never asked", "If that is ask,")


def test_summary_and_its_work_are_cleared(airflow):
    run = Batch(
        airflow, lambda: [ask(), ask("legal")] >> ApprovalSummaryOperator(task_id="summary") >> pay(1)
    )
    run.answer("ask", "Reject")
    run.answer("legal", "Approve")
    assert name_instances(run.ask_again().json()["cleared"]) == [("ask", -1), ("summary", -1), ("pay", -1)]
    run.answer("ask", "Approve")
    assert run.paid == [1]


def test_task_that_has_run_is_repeated_only_if_it_is_named(airflow):
    def build():
        decide = task.short_circuit(task_id="decide")(lambda answer: answer["outcome"] == "approved")
        decide(ask(on_reject="continue").output) >> pay(1)

    run = Batch(airflow, build)
    run.answer("ask", "Reject")
    refusal = run.ask_again(dry_run=True)
    assert_refused(refusal, "would start nothing", "new run")
    assert run.ask_again(rerun=refusal.json()["rerun"]).is_success
    run.answer("ask", "Approve")
    assert run.paid == [1]


def test_named_task_over_all_items_passes_the_guards(airflow):
    def build():
        reviewed = review.override(task_id="ask", reject_policy="all").expand(invoice=invoices())
        pay(task(task_id="upsert")(lambda results: list(results))(reviewed))

    run = Batch(airflow, build)
    run.decide("nyy")
    assert_refused(run.clear(["ask", 0], "upsert"), "repeat upsert")
    assert run.ask_again(0, rerun=["upsert", "pay"], dry_run=True).is_success
    assert run.ask_again(0, rerun=["upsert", "pay"]).is_success
    run.decide("y")
    assert run.paid == [["B", "C"], ["A", "B", "C"]]


@pytest.mark.parametrize("is_loaded", [False, pytest.param(True, marks=pytest.mark.full)])
def test_setup_is_repeated_unless_finished_work_has_used_it(airflow, is_loaded):
    def build():
        create = add_step("create")
        before = create >> add_step("load") if is_loaded else create
        before >> ask() >> pay(1) >> add_step("drop").as_teardown(setups=create)

    run = Batch(airflow, build)
    run.answer("ask", "Reject")
    response = run.ask_again()
    if is_loaded:
        assert_refused(response, "create", "load", "new run")
    else:
        assert [one["task_id"] for one in response.json()["cleared"]] == ["create", "ask", "pay", "drop"]
        run.answer("ask", "Approve")
        assert (run.paid, run.state("drop")) == ([1], "success")


@pytest.mark.parametrize(
    "ending",
    [
        "withdrawal",
        pytest.param("mark", marks=pytest.mark.full),
        pytest.param("timeout", marks=pytest.mark.full),
    ],
)
def test_page_shows_what_would_run_and_asks_again_once(airflow, ending):
    def build():
        approval = ask(response_timeout=timedelta(days=1))
        approval >> pay(1) >> add_step("send_report", trigger_rule="all_done")

    run = Batch(airflow, build)
    query = urlencode({"dag_id": run.dag_id, "run_id": "R", "task_id": "ask"})
    page = airflow.call("rita", "GET", f"/handoff/answer?{query}").text
    assert "Ask again" not in page
    if ending == "withdrawal":
        action, values = next(form for form in Forms(page).forms if "withdraw" in form[0])
        airflow.call("rita", "POST", action, data=values)
        airflow.advance(run.dag_id)
    else:
        run.mark("ask", "skipped") if ending == "mark" else run.expire()
    pages = {user: airflow.call(user, "GET", f"/handoff/answer?{query}").text for user in ("viewer", "bob")}
    assert ["/ask-again?" in page for page in pages.values()] == [False, True]
    preview = airflow.call("bob", "GET", f"/handoff/ask-again?{query}").text
    ((action, values),) = Forms(preview).forms
    values |= {"confirm": "1", "rerun": "send_report"}
    assert "Send report" not in preview.partition('id="waiting"')[2].partition("</ul>")[0]
    preview = airflow.call("bob", "POST", action, data=values).text
    assert "Send report" in preview.partition('id="waiting"')[2].partition("</ul>")[0]
    values |= Forms(preview).forms[0][1]
    assert [airflow.call("bob", "POST", action, data=values).status_code for _ in "12"] == [303, 303]
    airflow.advance(run.dag_id)
    run.answer("ask", "Approve")
    assert (run.paid, airflow.task_instance(run.dag_id, "send_report").try_number) == ([1], 2)
    timeline = html.unescape(airflow.call("admin", "GET", f"/handoff/answer?{query}").text)
    assert timeline.count("asked again") == 1
    assert airflow.call("admin", "GET", f"/handoff/record?{query}").text.count("asked again") == 1


def test_two_simultaneous_calls_clear_once(airflow, database_url):
    if database_url.startswith("sqlite") and not HAS_REGIONS:
        pytest.skip("Airflow itself can wait for a lock here until it times out.")
    run = Batch(airflow, lambda: ask() >> pay(1))
    run.answer("ask", "Reject")
    path = f"/handoff/v1/dags/{run.dag_id}/runs/R/requests/ask/ask-again"
    headers = {"authorization": f"Bearer {airflow.token('bob')}"}
    with ThreadPoolExecutor(2) as pool:
        calls = [
            pool.submit(airflow.client.post, path, headers=headers, json={"dry_run": False}) for _ in "12"
        ]
    assert sorted(call.result().status_code for call in calls) == [200, 409]
    assert airflow.read_audit_log(run.dag_id).count('"rerun": []') == 1


@pytest.mark.full
def test_command_shows_the_plan_before_it_asks(airflow, cli):
    run = Batch(airflow, with_report("group"))
    run.decide("nyy")
    name = f"{run.dag_id}/R/ask/0"
    assert "  pay [0]\n" in cli("ask-again", name, "--dry-run").output
    assert (cli("ask-again", name).exit_code, run.state("ask", 0)) == (2, "success")
    assert cli("ask-again", name, "--yes", "--rerun", "report").exit_code == 0
    assert (run.state("ask", 0), run.state("report")) == (None, None)
    assert cli("ask-again", name, "--yes").exit_code == 5
