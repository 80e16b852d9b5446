"""What a cluster policy sets with ``set_argument`` applies, whatever the Dag's code does."""

from __future__ import annotations

import dataclasses
from unittest import mock

import pytest
from airflow.exceptions import AirflowClusterPolicyViolation
from airflow.providers.standard.operators import hitl as standard
from tests.unit.operators.site_settings import HOUR, SUBJECTS, build_task
from tests.unit.operators.site_tasks import TASK_POLICY, start

from airflow_handoff import decorators
from airflow_handoff._arguments.overrides import list_ignored_restrictions
from airflow_handoff.decorators import Question
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalPolicy, Group, get_argument, set_argument

pytestmark = [pytest.mark.compat, pytest.mark.filterwarnings("ignore::UserWarning")]
APPROVAL = SUBJECTS["ApprovalOperator"]
PLAIN_AND_MAPPED = pytest.mark.parametrize("way", ["argument", "mapped argument"])


class ClassAttribute(ApprovalOperator):
    """Looks stricter than it is."""

    required_approvals = 2


class InstanceAttributes(ApprovalOperator):
    """Assigns arguments after the constructor."""

    def __init__(self, **kwargs):
        super().__init__(**kwargs)
        self.required_approvals = 2
        self.assigned_users = ["rita"]


class LateAssignments(ApprovalOperator):
    """Assigns arguments when it runs."""

    def execute(self, context):
        """Replace the rules."""
        self.policy = ApprovalPolicy(required_approvals=1)
        self.assigned_users = ["rita"]
        return super().execute(context)


class ComputedAssignees(ApprovalOperator):
    """Ignores assignments."""

    assigned_users = property(lambda self: ["rita", "ralf"], lambda self, value: None)


class ThreeApprovers(ApprovalOperator):
    """Passes a quorum that a cluster policy cannot read from a mapped task."""

    def __init__(self, **kwargs):
        super().__init__(required_approvals=3, **kwargs)


def build_payment(operator_class, way):
    subject = dataclasses.replace(APPROVAL, operator_class=operator_class)
    return build_task(subject, way, {}, {}, tags=["payments"])


def list_assignees(outcome):
    return [user["id"] for user in outcome.handoff["question"]["assigned_users"]]


@PLAIN_AND_MAPPED
@pytest.mark.parametrize("subclass", [ClassAttribute, InstanceAttributes, LateAssignments, ComputedAssignees])
def test_subclass_cannot_override_it(subclass, way):
    ask = build_payment(subclass, way)
    TASK_POLICY(ask)
    set_argument(ask, "assigned_users", ["ada", "{{ 'bob' }}"])
    outcome, _ = start(ask)
    assert (outcome.handoff["policy"]["required_approvals"], list_assignees(outcome)) == (2, ["ada", "bob"])


@PLAIN_AND_MAPPED
def test_recipe_keeps_the_higher_quorum_of_a_subclass(way):
    ask = build_payment(ThreeApprovers, way)
    TASK_POLICY(ask)
    assert start(ask)[0].handoff["policy"]["required_approvals"] == 3


@pytest.mark.parametrize("way", ["argument", "mapped argument", "mapped expand", "mapped attribute"])
def test_it_can_lower_a_quorum_that_the_dag_sets(way):
    ask = build_task(APPROVAL, way, {"required_approvals": 3}, {})
    set_argument(ask, "required_approvals", 2)
    assert start(ask)[0].handoff["policy"]["required_approvals"] == 2


@PLAIN_AND_MAPPED
def test_recipe_refuses_the_standard_operator(way):
    with pytest.raises(AirflowClusterPolicyViolation, match="airflow_handoff"):
        TASK_POLICY(build_payment(standard.ApprovalOperator, way))


@pytest.mark.parametrize(("quorum", "expected"), [("all", 3), ("{{ 3 }}", 3), ("{{ 1 }}", 2), (1, 2)])
def test_recipe_is_a_minimum_for_the_quorum_of_a_mapped_subclass(quorum, expected):
    class BoardApproval(ApprovalOperator):
        def __init__(self, **kwargs):
            super().__init__(required_approvals=quorum, assigned_users=["ada", "bob", "cleo"], **kwargs)

    ask = build_payment(BoardApproval, "mapped argument")
    TASK_POLICY(ask)
    assert start(ask)[0].handoff["policy"]["required_approvals"] == expected


def test_error_names_what_the_cluster_policy_has_set(driver):
    ask = build_task(APPROVAL, "argument", {"assigned_users": ["ada"]}, {}, tags=["payments"])
    TASK_POLICY(ask)
    driver.triggered_by = "rita"
    message = str(driver.start(ask).error)
    assert "cluster policy has set required_approvals, allow_self_approval" in message
    assert "excluded" not in message  # The requester was not an assignee.


def call_ask():
    decorators.ask("Pay?", assigned_users=["rita"], response_timeout=9 * HOUR)


def return_question():
    return Question(body="Pay?", assigned_users=["rita"], response_timeout=9 * HOUR)


@pytest.mark.parametrize("way", ["set_argument", "mapped set_argument"])
@pytest.mark.parametrize(
    ("name", "function"), [("approval", return_question), ("hitl", return_question), ("asking", call_ask)]
)
def test_function_cannot_override_it(name, function, way):
    subject = dataclasses.replace(SUBJECTS[name], function=function)
    outcome, _ = start(build_task(subject, way, {"assigned_users": ["ada"], "response_timeout": None}, {}))
    assert (list_assignees(outcome), outcome.handoff["deadline"]) == (["ada"], None)


@PLAIN_AND_MAPPED
def test_policies_are_merged_and_assignments_do_not_override_them(way):
    ask = build_task(APPROVAL, way, {"required_rejections": 2, "approve_if": True}, {})
    set_argument(ask, "policy", ApprovalPolicy(required_approvals=3))
    set_argument(ask, "policy", {"comment": "required"})
    set_argument(ask, "approve_if", None)
    ask.required_approvals = 1
    expected = {"required_approvals": 3, "required_rejections": 2, "comment": "required"}
    assert {name: get_argument(ask, name) for name in expected} == expected
    assert start(ask)[0].handoff["policy"].items() >= expected.items()


@pytest.mark.parametrize(
    ("task_id", "name", "value", "message"),
    [
        ("ask", "required_approval", 2, "did you mean 'required_approvals'"),
        ("ask", "options", ["Yes"], "no such argument"),
        ("ask", "groups", "finance", "list of Group"),
        ("ask", "policy", None, "must be an ApprovalPolicy"),
        ("pay", "required_approvals", 2, "not one of Handoff's"),
    ],
)
def test_mistake_is_reported_at_once(task_id, name, value, message):
    dag = build_task(APPROVAL, "mapped argument", {}, {}).dag
    with pytest.raises(InvalidQuestion, match=message):
        set_argument(dag.get_task(task_id), name, value)


@pytest.mark.parametrize("subclass", [ClassAttribute, InstanceAttributes])
def test_attribute_of_a_subclass_is_not_the_rule(subclass):
    ask = build_payment(subclass, "argument")
    assert get_argument(ask, "required_approvals") is None
    assert list_ignored_restrictions(ask) == ["required_approvals"]
    TASK_POLICY(ask)
    assert list_ignored_restrictions(ask) == []


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("policy", ApprovalPolicy(required_approvals=1)),
        ("required_approvals", 1),
        ("attachments", {"a": "b"}),
    ],
)
def test_arguments_can_be_patched(name, value):
    ask = build_task(APPROVAL, "argument", {"required_approvals": 2}, {})
    with mock.patch.object(ask, name, value):
        assert (ask.required_approvals, ask.attachments) != (2, None)
    assert (ask.required_approvals, ask.attachments) == (2, None)


def test_missing_assignee_does_not_matter_if_a_rule_approves():
    setting = {"assigned_users": "{{ dag_run.conf.get('approver', '') }}", "approve_if": True}
    assert start(build_task(APPROVAL, "argument", setting, {}), conf={"a": 1})[0].state == "success"


APPROVERS = "{{ dag_run.conf.get('approvers', []) }}"


@pytest.mark.parametrize(
    ("setting", "conf", "expected"),
    [
        ({"assigned_users": APPROVERS}, {"approvers": "*"}, []),
        ({"distinct_from": APPROVERS}, {"a": 1}, []),
        ({"assigned_users": APPROVERS}, {"approvers": ["ada", "o'neil"]}, ["ada", "o'neil"]),
        ({"groups": Group(name="finance", users=APPROVERS)}, {"approvers": ["ada"]}, ["ada"]),
    ],
)
def test_template_gives_a_list_without_native_rendering(setting, conf, expected):
    assert list_assignees(start(build_task(APPROVAL, "argument", setting, {}), conf=conf)[0]) == expected
