"""What a request page says that each answer does, and what the run then really does."""

from __future__ import annotations

import itertools
import os
import re
from random import Random

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import task
from dev.payments import Payments, add_step, invoices, pay, review
from tests.model.generated import dags, rules, search
from tests.model.generated.history import History
from tests.model.next_steps import read_effects, read_sentences
from tests.model.release import add_release_tasks, build_page_url

from airflow_handoff.hitl.guards import forecast
from airflow_handoff.operators.hitl import ApprovalOperator

PLANS = list(itertools.islice(search.plans_for(7, short=True), int(os.environ.get("HANDOFF_PLANS", "40"))))


def test_the_release_dag(airflow):
    run = Payments(airflow, add_release_tasks)
    assert read_effects(run, "region")["EU"] == "May run: approve."
    run.answer("region", "EU")
    assert (read_sentences(run, "notes"), read_effects(run, "notes")) == ("", {"OK": "Runs: approve."})
    run.answer("notes", "OK")
    assert (
        read_sentences(run, "approve") == "If approved, this continues with “Route”. If rejected, it stops."
    )
    assert read_effects(run, "approve") == {"Approve": "Runs: route.", "Reject": "Skips: route."}


def test_work_that_a_rejection_does_not_stop_is_named(airflow):
    def build():
        charge = task(task_id="charge", task_display_name="Charge customer")(lambda: None)()
        ApprovalOperator(task_id="ask", subject="Pay?", on_reject="continue") >> charge

    assert (
        read_sentences(Payments(airflow, build)) == "Even if rejected, this continues with “Charge customer”."
    )


def build_approval(children="ab", operator=ApprovalOperator, **arguments):
    return lambda: (
        operator(task_id="ask", subject="Pay?", **arguments) >> [add_step(name) for name in children]
    )


@pytest.mark.full
def test_arguments_of_a_mapped_approval(airflow):
    def build():
        pay.expand(value=review.expand(invoice=invoices()))
        ApprovalOperator.partial(task_id="strict", fail_on_reject=True).expand(subject=["A"]) >> add_step("a")
        ApprovalOperator.partial(task_id="mixed", subject="B").expand(fail_on_reject=[True]) >> add_step("b")
        task.approval(task_id="decorated", fail_on_reject=True)(lambda item: item).expand(
            item=[1]
        ) >> add_step("c")

    run = Payments(airflow, build)
    assert read_effects(run, "review", 1)["Reject"] == "Skips: pay."
    assert read_effects(run, "strict", 0)["Reject"] == "Fails this task."
    assert read_effects(run, "decorated", 0)["Reject"] == "Fails this task."
    assert read_effects(run, "mixed", 0)["Reject"] == "Fails this task."


@pytest.mark.full
def test_the_sentences_follow_an_edit_and_a_clear(airflow):
    run = Payments(airflow, build_approval("a"))
    run.deploy(build_approval("a", fail_on_reject=True))
    assert read_effects(run)["Reject"] == "Fails this task."
    run.answer("ask", "Approve")
    run.clear("ask")
    assert read_effects(run) == {"Reject": "Fails this task."}  # The downstream task will not run again.


@pytest.mark.full
def test_nothing_is_said_about_a_standard_operator(airflow):
    assert read_sentences(Payments(airflow, build_approval(operator=standard.ApprovalOperator))) == ""


def test_a_failed_sibling_is_named_and_the_request_can_be_answered(airflow, cli):
    def build():
        tests = task(task_id="tests")(lambda: 1 / 0)()
        [tests, ApprovalOperator(task_id="ask", subject="Deploy?")] >> add_step("deploy")

    run = Payments(airflow, build)
    reason = "the task “deploy” will not run, because the task “tests” failed"
    assert reason in airflow.call("ada", "GET", build_page_url(run, "ask")).text
    assert reason in cli("show", f"{run.dag_id}/R/ask").output
    run.answer("ask", "Approve")


def test_tasks_are_only_counted_without_permission(airflow, monkeypatch):
    from airflow.api_fastapi.app import get_auth_manager

    run = Payments(airflow, build_approval())
    is_authorized = get_auth_manager().is_authorized_dag

    def deny_tasks(**request):
        return getattr(request.get("access_entity"), "name", None) != "TASK" and is_authorized(**request)

    monkeypatch.setattr(get_auth_manager(), "is_authorized_dag", deny_tasks)
    assert read_sentences(run) == "If approved, this continues with 2 steps. If rejected, it stops."
    assert read_effects(run) == {}


def parse_claims(effect):
    """Return the tasks that an option certainly runs and skips, and whether it fails the task."""
    lists = {label: names.split(", ") for label, names in re.findall(r"(\w[\w ]*): (.*?)\.(?: |$)", effect)}
    return (
        lists.get("Runs", []) + lists.get("Still runs", []),
        lists.get("Skips", []),
        "Fails this task" in effect,
    )


def decide_request(history, ti, option):
    """Vote until the request is decided. Return whether the option has decided it."""
    airflow = history.airflow
    url = f"/handoff/v1/dags/{ti.dag_id}/runs/R/answer/{ti.task_id}?map_index={ti.map_index}"
    for user in rules.USERS:
        body = {"options": [option], "comment": "Checked"}
        if airflow.call(user, "POST", url, json=body).status_code == 200:
            airflow.advance(ti.dag_id)
            if airflow.task_instance(ti.dag_id, ti.task_id, ti.map_index).state in ("success", "failed"):
                return True
    return False


@pytest.mark.full
@pytest.mark.parametrize(
    "plan",
    PLANS,
    ids=lambda plan: f"{plan.number}-{plan.shape}",
)
def test_generated_dags_do_what_their_pages_say(airflow, monkeypatch, plan):
    # The generated subclasses change only the subject.
    monkeypatch.setattr(forecast, "_KNOWN_MODULES", (*forecast._KNOWN_MODULES, dags.__name__))
    history = History(airflow, plan)
    history.reset_accounts()
    history.start()
    random = Random(plan.number)
    nodes = {node.task_id: node for node in plan.nodes.values() if node.asks}
    claims = []
    visited = set()
    while waiting := [
        ti
        for ti in airflow.task_instances(history.dag_id)
        if ti.state in ("awaiting_input", "deferred") and ti.id not in visited
    ]:
        ti = random.choice(waiting)
        visited.add(ti.id)
        if plan.shape == "loop" or nodes[ti.task_id].kind == "ExternalCallbackOperator":
            continue
        option = random.choice(rules.options(nodes[ti.task_id]))
        texts = (read_effects(history, ti.task_id, ti.map_index, user).get(option) for user in rules.USERS)
        text = next(filter(None, texts), "")
        if decide_request(history, ti, option):
            claims.append((ti, option, text))

    instances = airflow.task_instances(history.dag_id)
    for ti, option, text in claims:
        continued, skipped, fails = parse_claims(text)
        print(ti.task_id, ti.map_index, option, "|", text, continued, skipped, fails)  # noqa: T201
        report = f"{plan}\n{ti.task_id}[{ti.map_index}] {option}: {text}"
        if text:
            assert fails == (airflow.task_instance(ti.dag_id, ti.task_id, ti.map_index).state == "failed"), (
                report
            )
        for name in (*continued, *skipped):
            states = {
                other.map_index: other.state
                for other in instances
                if other.task_id == name
                and (min(ti.map_index, other.map_index) < 0 or other.map_index == ti.map_index)
            }
            has_run = not set(states.values()) <= {"skipped", "upstream_failed", None}
            if plan.nodes[name.rpartition(".")[2]].mapping == "result" and name in skipped:
                # A rejected item has no instance, so the indexes of the later ones move.
                count = sum(other.task_id == name and other.state == "success" for other in instances)
                assert count < sum(other.task_id == ti.task_id for other in instances), report
            else:
                assert has_run == (name in continued), f"{report}\n{name}: {states}"
