"""However an argument is set, the dependencies, the request page and the guards agree with the task."""

from __future__ import annotations

import json

import pytest
from tests.unit.operators.site_settings import HOUR, SUBJECTS, build_task, list_ways
from tests.unit.operators.site_tasks import ROOT, start

from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards import forecast
from airflow_handoff.hitl.guards.graph import UnreadableDag, read_graph
from airflow_handoff.hitl.presentation.next_steps import Survivors, describe_forecast
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.operators.hitl import ApprovalPolicy, EscalationStep, Group

pytestmark = [pytest.mark.compat, pytest.mark.filterwarnings("ignore::UserWarning")]
APPROVAL = SUBJECTS["ApprovalOperator"]
STAFF = Group(name="staff", users=[f"employee.number.{number}@finance.example.com" for number in range(150)])
#: Each function returns arguments with the result of the task ``source``.
RULES = {
    "assignees": lambda source: {"assigned_users": source},
    "quorum": lambda source: {"required_approvals": source},
    "group after a long one": lambda source: {"groups": [STAFF, Group(name="owners", users=source)]},
    "escalation": lambda source: {"escalation": EscalationStep(after=HOUR, users=source)},
    "policy": lambda source: {"policy": ApprovalPolicy(groups=Group(name="owners", users=source))},
}
#: Handoff is not called for these, so it cannot add a dependency.
UNSEEN_WAYS = ("mapped attribute", "mapped partial_kwargs")
CONTINUES = "Runs: pay, wait."
SENTENCES = [
    ("ApprovalOperator", {"remind_after": HOUR}, f"{CONTINUES} Skips: pay, wait."),
    ("ApprovalOperator", {"on_reject": "continue"}, f"{CONTINUES} {CONTINUES}"),
    ("approval", {"fail_on_reject": True}, f"{CONTINUES} Fails this task."),
    (
        "ApprovalOperator",
        {"policy": ApprovalPolicy(on_reject="fail")},
        f"{CONTINUES} Fails this task.",
    ),
    (
        "HITLBranchOperator",
        {"options_mapping": {"pay": "wait"}},
        "Runs: wait.",
    ),
]


def read_dag_graph(ask):
    return read_graph(json.loads(json.dumps(dump_dag(ask.dag))))


def open_request(ask):
    return RequestState.from_kwargs({"handoff": start(ask)[0].handoff})


def read_sentence(graph, state, dag_version_id):
    """Return the text of the page, without the condition that only a mapped task has."""
    question = forecast.classify_request(state, dag_version_id)
    forecasts = forecast.forecast_options(graph, graph.nodes["ask"], question, {})
    effects = (describe_forecast(effect, Survivors()) for effect in forecasts.values())
    return " ".join(effects).replace("May run", "Runs")


@pytest.mark.parametrize("name", ["ApprovalOperator", pytest.param("approval", marks=pytest.mark.full)])
@pytest.mark.parametrize("rule", RULES)
def test_source_of_a_rule_is_upstream(name, rule):
    for way in ("argument", *list_ways(SUBJECTS[name])):
        if way == "group default_args":
            continue  # Airflow copies the source with its Dag, and then refuses the dependency.
        ask = build_task(SUBJECTS[name], way, RULES[rule], {})
        graph = read_dag_graph(ask)
        assert ("source" in graph.nodes["ask"].parents) == (way not in UNSEEN_WAYS), way


@pytest.mark.slow
@pytest.mark.parametrize(("name", "setting", "expected"), SENTENCES)
def test_page_says_what_the_task_does(name, setting, expected):
    for way in ("argument", *list_ways(SUBJECTS[name])):
        ask = build_task(SUBJECTS[name], way, setting, {})
        graph = read_dag_graph(ask)
        state = open_request(ask)
        assert read_sentence(graph, state, state.routing_dag_version).startswith(expected), way
        after_edit = read_sentence(graph, state, "a later version")
        assert after_edit.startswith(expected) or (after_edit == "" and "expand" in way), way


def test_only_the_open_request_knows_a_templated_routing():
    ask = build_task(APPROVAL, "argument", {"on_reject": "{{ 'fail' }}"}, {})
    graph = read_dag_graph(ask)
    state = open_request(ask)
    assert read_sentence(graph, state, state.routing_dag_version) == f"{CONTINUES} Fails this task."
    assert read_sentence(graph, state, "a later version") == ""


def test_record_of_a_later_release_is_not_guessed():
    text = json.dumps(dump_dag(build_task(APPROVAL, "argument", {}, {}).dag))
    with pytest.raises(UnreadableDag, match="format version 2"):
        read_graph(json.loads(text.replace(r"{\"version\": 1", r"{\"version\": 2")))


@pytest.mark.parametrize("version", ["3.1", "3.4"])
def test_dag_without_records_keeps_its_guards(version):
    path = ROOT / "tests" / "upgrade_fixtures" / "commit_9585d11d" / f"rules-{version}.json"
    graph = read_graph(json.loads(path.read_text()))
    nodes = graph.nodes
    assert nodes["summary"].kind == "summary"
    assert nodes["reminded"].rules.may_have_quorum
    assert (nodes["strict"].rules.is_routing_known, nodes["strict"].rules.fail_on_reject) == (True, True)
    assert (nodes["each"].rules.approval_key, nodes["each"].rules.reject_policy) == ("invoice", "all")
