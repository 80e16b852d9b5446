"""What ``handoff check`` says that each answer and timeout does, and what generated Dags then really do.

``HANDOFF_PLANS`` and ``HANDOFF_SEED`` select more or other Dags.
"""

from __future__ import annotations

import itertools
import os
from datetime import timedelta
from random import Random

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import task
from dev.deployment import SUSPENDED
from dev.payments import Payments, add_step
from tests.model.generated import rules, search
from tests.model.generated.history import History
from tests.model.generated.plans import CALLBACK, TRIGGER_RULES
from tests.standard_provider import needs_current_standard_provider

from airflow_handoff._checks.prediction import ANY_ANSWER, CheckedDag
from airflow_handoff._checks.tasks import is_request
from airflow_handoff.operators import hitl
from airflow_handoff.operators.summary import ApprovalSummaryOperator

SEED, COUNT = int(os.environ.get("HANDOFF_SEED", "1")), int(os.environ.get("HANDOFF_PLANS", "30"))
TIMEOUT = {"response_timeout": timedelta(hours=9)}
SHARED_ARGUMENTS = [{}, {}, {"fail_on_reject": True}, {"ignore_downstream_trigger_rules": True}, TIMEOUT]
SHARED_ARGUMENTS += [TIMEOUT | {"defaults": option} for option in ("Approve", "Reject")]
OWN_ARGUMENTS = [
    {"on_reject": "continue"},
    *(TIMEOUT | {"on_timeout": name} for name in ("skip", "skip", "reject")),
]


def add_random_tasks(seed, provider):
    """Add requests, branches and plain tasks with random edges and trigger rules."""
    random = Random(seed)
    kinds = [random.choice(("step", "branch", "gate", "choice")), "ask"]
    kinds += random.choices(("step", "ask", "form", "branch", "gate", "choice"), (9, 3, 1, 1, 1, 1), k=4)
    names = [f"{kind}_{number}" for number, kind in enumerate([*kinds, "step", "step"])]
    parents = {
        name: random.sample(names[:n], min(n, random.choice((1, 1, 2, 2, 3)))) for n, name in enumerate(names)
    }
    tasks = {}
    for name in names:
        children = [other for other in names if name in parents[other]]
        rule = random.choice(("all_success", random.choice(TRIGGER_RULES[1:5]), random.choice(TRIGGER_RULES)))
        common = {"task_id": name, "trigger_rule": rule if name not in names[:2] else "all_success"}
        if name.startswith("ask"):
            arguments = random.choice(SHARED_ARGUMENTS + OWN_ARGUMENTS * (provider is hitl))
            tasks[name] = provider.ApprovalOperator(subject="Pay?", **common, **arguments)
        elif name.startswith("form"):
            tasks[name] = provider.HITLEntryOperator(
                subject="Amount?", **common, **random.choice(({}, TIMEOUT))
            )
        elif name.startswith("choice") and children:
            tasks[name] = provider.HITLBranchOperator(subject="Which?", options=children, **common)
        elif name.startswith("branch") and children:
            chosen = children[0] if name == names[0] else random.choice(children)
            tasks[name] = task.branch(**common)(lambda result: result)(chosen)
        elif name.startswith("gate"):
            tasks[name] = task.short_circuit(**common)(lambda result: result)(
                name == names[0] or random.random() < 0.5
            )
        else:
            tasks[name] = add_step(**common)
        tasks[name].set_upstream([tasks[parent] for parent in parents[name]])


def list_waiting(airflow, dag_id):
    return {(ti.task_id, ti.map_index) for ti in airflow.task_instances(dag_id) if ti.state in SUSPENDED}


def decide_request(airflow, dag_id, key, option):
    """Vote until the request has ended. Return whether it has."""
    url = f"/handoff/v1/dags/{dag_id}/runs/R/answer/{key[0]}?map_index={key[1]}"
    if option == ANY_ANSWER:
        option = airflow.call("admin", "GET", url.replace("/answer/", "/requests/")).json()["options"][0]
    for user in [name for name in rules.USERS if name in airflow.user_ids] * 2:
        for comment in ({}, {"comment": "Checked"}):
            if airflow.call(user, "POST", url, json={"options": [option], **comment}).status_code == 200:
                airflow.advance(dag_id)
                break
        if key not in list_waiting(airflow, dag_id):
            return True
    return False


def end_requests(airflow, dag_id, random):
    """Answer the requests in random order or let them time out, and yield what was predicted for each."""

    def list_upstream_ids(task_id):
        return airflow.dags[dag_id].get_task(task_id).get_flat_relative_ids(upstream=True)

    predictions = {found.request.task_id: found for found in CheckedDag(airflow.dags[dag_id]).predictions}
    while waiting := list_waiting(airflow, dag_id):
        key = random.choice(sorted(waiting))
        prediction = predictions[key[0]]
        if prediction.timeout and random.random() < 0.35:
            airflow.clock.shift(timedelta(days=5))
            airflow.advance(dag_id)
            ended = waiting - list_waiting(airflow, dag_id)
            # Another timeout may have skipped a request that had opened early.
            ended = {other for other in ended if not list_upstream_ids(other[0]) & dict(ended).keys()}
            yield from ((other, "timeout", predictions[other[0]].timeout) for other in ended)
        else:
            option = random.choice(list(prediction.options))
            assert decide_request(airflow, dag_id, key, option)
            yield key, option, prediction.options[option]


def can_reject(node):
    """Return whether a task that has run can end in another state than success."""
    return is_request(node) or isinstance(node, ApprovalSummaryOperator)


def check_run(airflow, dag_id, seed, moved_ids=()):
    """Finish a run, and compare it with the predictions.

    :param moved_ids: the tasks that expand over results, so that their indexes can move.
    """
    claims = list(end_requests(airflow, dag_id, Random(seed)))
    instances = airflow.task_instances(dag_id)
    dag = airflow.dags[dag_id]
    report = "\n".join(
        f"{ti.task_id}[{ti.map_index}] {ti.state}: {node.trigger_rule} after {node.upstream_task_ids}"
        for ti in instances
        if (node := dag.get_task(ti.task_id))
    )
    report += "".join(f"\n{claim}" for claim in claims)
    for (task_id, index), event, claim in claims:
        assert claim.state in (None, airflow.task_instance(dag_id, task_id, index).state), report
        for name in (*claim.running, *claim.skipped, *claim.stopped):
            own = [ti for ti in instances if ti.task_id == name]
            context = f"{name} after {event} of {task_id}[{index}]\n{report}"
            if name in moved_ids:
                count = sum(ti.state == "success" for ti in own)
                assert count > 0 if name in claim.running else count < 3, context
                continue
            for ti in (ti for ti in own if min(index, ti.map_index) < 0 or ti.map_index == index):
                has_run = ti.state == "success" or (ti.pid is not None and can_reject(dag.get_task(name)))
                assert has_run == (name in claim.running), context
                assert name not in claim.skipped or ti.state == "skipped", context


@pytest.mark.parametrize(
    "number", [pytest.param(number, marks=[pytest.mark.full] * (number >= 2)) for number in range(COUNT)]
)
def test_random_dags(airflow, number):
    seed = f"{SEED} {number}"
    check_run(airflow, Payments(airflow, lambda: add_random_tasks(seed, hitl)).dag_id, seed)


@pytest.mark.full
@needs_current_standard_provider
@pytest.mark.parametrize("number", range(COUNT // 3))
def test_random_dags_of_the_standard_provider(airflow, number):
    seed = f"{SEED} standard {number}"
    check_run(airflow, Payments(airflow, lambda: add_random_tasks(seed, standard)).dag_id, seed)


@pytest.mark.full
@pytest.mark.parametrize(
    "plan",
    [
        pytest.param(plan, id=f"{plan.number}-{plan.shape}")
        for plan in itertools.islice(search.plans_for(SEED, short=True), COUNT + 10)
        if plan.shape != "loop"
        and not any(node.is_left_out or node.kind == CALLBACK for node in plan.nodes.values())
    ],
)
def test_dags_of_the_generated_histories(airflow, plan):
    history = History(airflow, plan)
    history.reset_accounts()
    history.start()
    moved_ids = [node.task_id for node in plan.nodes.values() if node.mapping == "result"]
    check_run(airflow, history.dag_id, f"{SEED} {plan.number}", moved_ids)
