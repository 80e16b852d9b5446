"""What a request page says that each answer does, and what the run then really does."""

from __future__ import annotations

import html
import itertools
import os
import re
from random import Random

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import TaskGroup, task
from dev.payments import Payments, add_step, invoices, pay, review
from tests.model.generated import dags, rules, search
from tests.model.generated.history import History
from tests.model.release import add_release_tasks, build_page_url

from airflow_handoff.hitl.guards import forecast
from airflow_handoff.operators.hitl import ApprovalOperator, HITLBranchOperator
from airflow_handoff.operators.summary import ApprovalSummaryOperator

PLANS_IN_CI = 2
PLANS = list(itertools.islice(search.plans_for(7, short=True), int(os.environ.get("HANDOFF_PLANS", "40"))))


def read_sentences(run, task_id="ask", map_index=-1, user="ada"):
    """Return the text beside the buttons, with each task ID in backticks."""
    page = run.airflow.call(user, "GET", build_page_url(run, task_id, map_index))
    assert page.status_code == 200, page.text
    paragraph = re.search('<p class="next-steps">(.*?)</p>', page.text)
    return html.unescape(re.sub("</?code>", "`", paragraph[1])) if paragraph else ""


def test_the_release_dag(airflow):
    run = Payments(airflow, add_release_tasks)
    conditional = "Your answer continues with `approve` if the other upstream tasks allow it."
    assert read_sentences(run, "region") == conditional
    run.answer("region", "EU")
    assert read_sentences(run, "notes") == "Your answer continues with `approve`."
    run.answer("notes", "OK")
    assert read_sentences(run, "approve") == "Approve continues with `route`. Reject skips it."
    run.answer("approve", "Approve")
    assert (
        read_sentences(run, "route")
        == "The run continues with the task that you choose, and skips the others."
    )


class CustomApproval(ApprovalOperator):
    """A subclass, which may route as it likes."""


def build_approval(children="ab", operator=ApprovalOperator, **arguments):
    return lambda: (
        operator(task_id="ask", subject="Pay?", **arguments) >> [add_step(name) for name in children]
    )


def build_branch():
    mapping = {"Ship": "ship", "Hold": "hold"}
    branch = HITLBranchOperator(
        task_id="ask", subject="Ship?", options=list(mapping), options_mapping=mapping
    )
    with TaskGroup("ship") as group:
        add_step("pack") >> add_step("send")
    branch >> [group, add_step("hold")]


def build_summary():
    (
        ApprovalOperator(task_id="ask", subject="Pay?")
        >> ApprovalSummaryOperator(task_id="sum")
        >> add_step("pay")
    )


def build_failure_handler():
    approval = ApprovalOperator(task_id="ask", subject="Pay?", fail_on_reject=True)
    approval >> [add_step("pay"), add_step("alert", trigger_rule="one_failed")]


@pytest.mark.parametrize(
    ("build", "expected"),
    [
        (build_approval("abcde"), "Approve continues with `a`, `b`, `c` and 2 more. Reject skips them."),
        (build_approval("a", fail_on_reject=True), "Approve continues with `a`. Reject fails this task."),
        (build_approval(operator=CustomApproval), ""),
        *(
            pytest.param(*case, marks=pytest.mark.full)
            for case in (
                (build_approval(operator=standard.ApprovalOperator), ""),
                (build_approval(""), ""),
                (
                    build_summary,
                    "Either answer goes to `sum`, where the answers are counted to decide what runs.",
                ),
                (
                    build_failure_handler,
                    "Approve continues with `pay`. Reject fails this task, and continues with `alert`.",
                ),
                (build_approval(on_reject="continue"), "Either answer continues with `a` and `b`."),
                (
                    build_approval(on_reject="branch:b"),
                    "Approve continues with `a`, and skips `b`. Reject continues with `b`, and skips `a`.",
                ),
                (
                    build_approval("a", required_approvals=2),
                    "If this is approved, the run continues with `a`. If this is rejected, the run skips it.",
                ),
                (
                    build_branch,
                    "“Ship” continues with `ship.pack`, and skips `hold`. "
                    "“Hold” continues with `hold`, and skips `ship.pack`.",
                ),
            )
        ),
    ],
)
def test_sentences(airflow, build, expected):
    assert read_sentences(Payments(airflow, build)) == expected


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
    assert read_sentences(run, "review", 1).endswith("Reject skips it.")
    assert read_sentences(run, "strict", 0).endswith("Reject fails this task.")
    assert read_sentences(run, "decorated", 0).endswith("Reject fails this task.")
    assert read_sentences(run, "mixed", 0).endswith("Reject fails this task.")


@pytest.mark.full
def test_the_sentences_follow_an_edit_and_a_clear(airflow):
    run = Payments(airflow, build_approval("a"))
    run.deploy(build_approval("a", fail_on_reject=True))
    assert read_sentences(run).endswith("Reject fails this task.")
    run.answer("ask", "Approve")
    run.clear("ask")
    assert read_sentences(run) == "Reject fails this task."  # The downstream task will not run again.


def test_tasks_are_only_counted_without_permission(airflow, monkeypatch):
    from airflow.api_fastapi.app import get_auth_manager

    run = Payments(airflow, build_approval())
    is_authorized = get_auth_manager().is_authorized_dag

    def deny_tasks(**request):
        return getattr(request.get("access_entity"), "name", None) != "TASK" and is_authorized(**request)

    monkeypatch.setattr(get_auth_manager(), "is_authorized_dag", deny_tasks)
    assert read_sentences(run) == "Approve continues with 2 tasks. Reject skips them."


def parse_claims(text, option):
    """Return the named tasks that an option continues with and skips, and whether it fails the task."""
    subjects = ("Your answer", "Either answer", "Once this is decided", option, f"“{option}”")
    subjects += (f"If this is {'approved' if option == 'Approve' else 'rejected'}",)
    previous = []
    for sentence in re.split(r"(?<=\.) ", text):
        continued, _, skipped = sentence.partition(" skips ")
        names = re.findall("`([^`]+)`", continued)
        if sentence.startswith(subjects):
            skipped_names = previous if skipped in ("it.", "them.") else re.findall("`([^`]+)`", skipped)
            certain_names = [] if re.search("upstream tasks allow|are counted", sentence) else names
            return certain_names, skipped_names, "fails this task" in sentence
        previous = names
    return [], [], False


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


@pytest.mark.parametrize(
    "plan",
    [pytest.param(plan, marks=[pytest.mark.full] * (plan.number >= PLANS_IN_CI)) for plan in PLANS],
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
        texts = (read_sentences(history, ti.task_id, ti.map_index, user) for user in rules.USERS)
        text = next(filter(None, texts), "")
        if decide_request(history, ti, option):
            claims.append((ti, option, text))

    instances = airflow.task_instances(history.dag_id)
    for ti, option, text in claims:
        continued, skipped, fails = parse_claims(text, option)
        print(ti.task_id, ti.map_index, option, "|", text, continued, skipped, fails)  # noqa: T201
        report = f"{plan}\n{ti.task_id}[{ti.map_index}] {option}: {text}"
        if text and option in text:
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
