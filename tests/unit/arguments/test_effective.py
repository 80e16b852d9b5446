"""An argument has the same effect however a site sets it."""

from __future__ import annotations

import dataclasses
import json
import os
import subprocess
import sys
from datetime import timedelta
from unittest import mock

import jinja2
import pytest
from airflow.exceptions import AirflowClusterPolicyViolation
from airflow.sdk import DAG, BaseOperator, Param, task
from dev.harness import SUSPENDED, mock_supervisor
from tests.unit.operators.callbacks import posted
from tests.unit.operators.site_settings import (
    EXAMPLES,
    HOUR,
    NOTIFIER,
    SUBJECTS,
    USERS,
    build_task,
    get_example,
    list_ways,
)
from tests.unit.operators.site_tasks import ROOT, TASK_POLICY, start

from airflow_handoff._request.session import RequestSession
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalPolicy,
    EscalationStep,
    Group,
    get_argument,
)

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")
APPROVAL = SUBJECTS["ApprovalOperator"]
NAMES = [
    pytest.param(name, marks=pytest.mark.slow if name == "ApprovalOperator" else pytest.mark.full)
    for name in SUBJECTS
]
#: The arguments that an operator reads from its attributes, instead of passing them to the request.
READ_BY_OPERATOR = [
    "allow_exclude",
    "edit",
    "escalate_to",
    "fail_on_reject",
    "ignore_downstream_trigger_rules",
    "markdown",
    "not_secret",
    "on_fatal",
    "options_mapping",
    "reject_policy",
    "require",
    "row_key",
    "strict",
    "sum_by",
    "sum_columns",
]
#: The arguments that may need more than an assignment, and what the error must then name.
ADVICE_FOR_ATTRIBUTES = {"form": '"params"', "params": '"params" instead', "options": "defaults ['OK']"}
TIMES = ("asked_at", "first_asked_at", "wakes_at", "people_at", "deadline", "ti_id", "routing_dag_version")


def observe_effect(subject, way, setting, others, **dag_arguments):
    """Return what the task stores, what its runner receives and what it will act on, or else its error."""
    with mock.patch.object(
        RequestSession, "__init__", autospec=True, side_effect=RequestSession.__init__
    ) as create:
        try:
            outcome, supervisor = start(build_task(subject, way, setting, others, **dag_arguments))
        except (TypeError, ValueError) as error:
            return error
    if outcome.state == "failed" and not hasattr(outcome.task, "of"):
        assert not supervisor.list_messages("CreateHITLDetailPayload")
        return outcome.error
    effect = {name: getattr(outcome.task, name, None) for name in READ_BY_OPERATOR}
    if outcome.state != SUSPENDED:  # A summary
        return effect | {
            "state": outcome.state,
            "counted": {"earlier", "other"} & set(_list_counted_tasks(supervisor)),
        }
    request_arguments = create.call_args.args[1]
    effect |= {
        field.name: getattr(request_arguments, field.name) for field in dataclasses.fields(request_arguments)
    }
    effect["stored"] = {name: value for name, value in outcome.handoff.items() if name not in TIMES}
    effect["row"] = supervisor.row.model_dump(exclude={"ti_id"})
    effect["summary"] = outcome.task.hitl_summary | {"timeout_datetime": None}
    del effect["enforced_names"]  # Only errors mention them.
    del effect["defaults"], effect["options"]  # The stored state has them in one form.
    return effect


def _list_counted_tasks(supervisor):
    for message in supervisor.messages:
        yield from getattr(message, "task_ids", None) or ()


def is_known_difference(subject, name, way):
    if name == "params":
        # Airflow 3.1 cannot tell these from the Dag's params, which are not form fields.
        is_dag_param = way.endswith("Dag default_args") and not hasattr(Param(), "source")
        # Airflow keeps the params of every mapped task in an attribute.
        return is_dag_param or way == "mapped partial_kwargs"
    # Unlike the constructor, set_argument replaces the subject that ask() passes.
    return name == "subject" and subject is SUBJECTS["asking"] and way.endswith("set_argument")


def find_differences(subject):
    """Count the pairs of an argument and a way, and find those whose effect is not the constructor's."""
    count = 0
    differences = {}
    for name in subject.list_arguments():
        value, others = get_example(subject, name)
        expected = observe_effect(subject, "argument", {name: value}, others)
        if isinstance(expected, Exception):
            continue  # This operator does not support the argument of its base class.
        without = observe_effect(subject, "argument", {}, others)
        assert expected != without, f"the example of {name} has no visible effect"
        for way in list_ways(subject):
            if is_known_difference(subject, name, way):
                continue
            count += 1
            actual = observe_effect(subject, way, {name: value}, others)
            if isinstance(actual, Exception):
                advice = (
                    ADVICE_FOR_ATTRIBUTES.get(name) if way.endswith(("attribute", "set_argument")) else None
                )
                if advice is None or advice not in str(actual):
                    differences[name, way] = repr(actual)
            elif actual == without:
                differences[name, way] = "ignored"
            elif actual != expected:
                differences[name, way] = [key for key in expected if actual.get(key) != expected[key]]
    return count, differences


def test_every_argument_has_an_example():
    assert set(EXAMPLES) == {name for subject in SUBJECTS.values() for name in subject.list_arguments()}


@pytest.mark.parametrize("name", NAMES)
def test_every_way_has_the_effect_of_the_constructor(name):
    count, differences = find_differences(SUBJECTS[name])
    assert count >= 3 * len(list_ways(SUBJECTS[name]))
    assert differences == {}


@pytest.mark.full
@pytest.mark.parametrize("name", SUBJECTS)
def test_two_processes_serialize_the_same_dags(name):
    def hash_dags(seed):
        command = [sys.executable, "-m", "tests.unit.operators.site_settings", name]
        environment = os.environ | {"PYTHONHASHSEED": seed}
        output = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
        return json.loads(output.splitlines()[-1])

    first = hash_dags("1")
    second = hash_dags("2")
    assert len(first) > 30
    assert [pair for pair in first if first[pair] != second[pair]] == []


# -- Templates

MISSING = "{{ dag_run.conf.missing }}"
#: Each templated argument that is not a plain value, with a template in each place that takes one.
NESTED_TEMPLATES = {
    "assigned_users": [[MISSING], ["ada", MISSING]],
    "attachments": [{"note.txt": MISSING}],
    "distinct_from": [[MISSING]],
    "escalation": [EscalationStep(after=MISSING), EscalationStep(after=HOUR, users=MISSING, exclusive=True)],
    "groups": [Group(name="finance", users=MISSING), Group(name="finance", users=USERS, required=MISSING)],
}
#: An undefined value is like omitting one of these, which restricts nobody and approves nothing.
HARMLESS_IF_UNDEFINED = [
    "approval_key",
    "approve_if",
    "attachments",
    "body",
    "defaults",
    "on_reject",
    "on_timeout",
    "resolver",
    "subject",
    "callback_key",
]


def list_templated_arguments(subject):
    """Return the arguments that are template fields, or are rendered as part of ``policy``."""
    rendered_in_policy = build_rendered_policy_names()
    fields = subject.operator_class.template_fields
    return [name for name in subject.list_arguments() if name in fields or name in rendered_in_policy]


def build_rendered_policy_names():
    names = {field.name for field in dataclasses.fields(ApprovalPolicy)}
    return {name for name in names if not name.endswith("_notifiers")} - {
        "revise",
        "comment",
        "business_hours",
    }


@pytest.mark.parametrize("is_native", [True, False])
@pytest.mark.parametrize("way", ["argument", "attribute"])
def test_undefined_item_of_escalate_to_does_not_let_anyone_answer(way, is_native):
    """The list is parsed only when a callback escalates."""
    dag_arguments = {"template_undefined": jinja2.Undefined, "render_template_as_native_obj": is_native}
    setting, others = {"escalate_to": [MISSING]}, {"on_fatal": "hitl_escalate"}
    callback = build_task(SUBJECTS["ExternalCallbackOperator"], way, setting, others, **dag_arguments)
    with mock_supervisor() as driver:
        outcome = driver.resume(callback, driver.start(callback), posted("fatal", {"reason": "lost"}))
    assert outcome.state == "failed"
    assert isinstance(outcome.error, InvalidQuestion)


@pytest.mark.parametrize("name", NAMES)
def test_undefined_value_does_not_weaken_a_rule(name):
    subject = SUBJECTS[name]
    opened = []
    for argument in list_templated_arguments(subject):
        if (name, argument) == ("asking", "options"):
            continue  # Each call of ask() has its own options.
        others = get_example(subject, argument)[1]
        for value in (MISSING, *NESTED_TEMPLATES.get(argument, ())):
            for way in ("argument", "attribute", "mapped argument", "mapped attribute", "set_argument"):
                for is_native in (True, False):
                    dag_arguments = {
                        "template_undefined": jinja2.Undefined,
                        "render_template_as_native_obj": is_native,
                    }
                    effect = observe_effect(subject, way, {argument: value}, others, **dag_arguments)
                    if not isinstance(effect, Exception) and argument not in HARMLESS_IF_UNDEFINED:
                        opened.append((argument, value, way, is_native))
    assert opened == []


@pytest.mark.parametrize("name", NAMES)
def test_native_rendering_changes_no_literal(name):
    subject = SUBJECTS[name]
    numeric_texts = {
        "approval_key": "2026",
        "assigned_users": ["007", "1.50"],
        "body": "1.50",
        "escalate_to": ["1.50"],
        "groups": Group(name="1.50", users=["1.50"]),
        "payload_schema": {"enum": ["1", "None"]},
        "subject": "None",
    }
    for argument in list_templated_arguments(subject):
        value, others = get_example(subject, argument)
        setting = {argument: numeric_texts.get(argument, value)}
        expected = observe_effect(subject, "argument", setting, others)
        for way in ("argument", "mapped argument") if isinstance(expected, dict) else ():
            assert (
                observe_effect(subject, way, setting, others, render_template_as_native_obj=True) == expected
            )


@pytest.mark.parametrize("argument", ["assigned_users", "distinct_from"])
@pytest.mark.parametrize("way", ["argument", "attribute", "mapped attribute", "mapped set_argument"])
def test_restriction_that_renders_as_none_fails(argument, way):
    ask = build_task(APPROVAL, way, {argument: "{{ none }}"}, {}, render_template_as_native_obj=True)
    error = start(ask)[0].error
    assert isinstance(error, InvalidQuestion)
    assert argument in str(error)


# -- Attributes


def test_cluster_policy_can_read_arguments():
    policy = ApprovalPolicy(required_approvals=3, answered_notifiers=NOTIFIER, comment="required")
    ask = build_task(APPROVAL, "argument", {"policy": policy, "supersede": True}, {})
    assert (ask.required_approvals, ask.answered_notifiers, ask.supersede, ask.revise) == (
        3,
        NOTIFIER,
        True,
        None,
    )
    assert (ask.policy, ask.comment) == ({"required_approvals": 3, "supersede": True}, True)


@pytest.mark.parametrize("way", ["attribute", "mapped attribute"])
def test_attribute_overrides_the_dag_and_keeps_its_other_rules(way):
    rules = {"policy": ApprovalPolicy(required_approvals=1, required_rejections=2, approve_if=True)}
    setting = {"policy": ApprovalPolicy(required_approvals=2), "approve_if": None}
    stored = start(build_task(APPROVAL, way, setting, rules))[0].handoff["policy"]
    assert (stored["required_approvals"], stored["required_rejections"]) == (2, 2)


def test_lists_and_the_policy_can_be_changed_in_place():
    ask = build_task(APPROVAL, "argument", {"groups": [Group(name="finance", users="ada")]}, {})
    ask.policy["required_approvals"] = 3
    ask.groups.append(Group(name="legal", users=["bob", "cleo"]))
    stored = start(ask)[0].handoff["policy"]
    assert (ask.required_approvals, stored["required_approvals"], len(stored["groups"])) == (3, 3, 2)


@pytest.mark.parametrize(
    ("name", "setting"),
    [
        ("ApprovalOperator", {"required_approvals": 2, "assigned_users": "ada"}),
        ("ApprovalOperator", {"reject_policy": "most"}),
        ("ApprovalOperator", {"on_reject": "branch:missing"}),
        ("ApprovalOperator", {"allow_self_approval": "no"}),
        ("HITLOperator", {"required_approvals": 2}),
        ("HITLBranchOperator", {"options_mapping": {"pay": "missing"}}),
        ("ExternalCallbackOperator", {"on_fatal": "ignore"}),
        ("ApprovalSummaryOperator", {"on_reject": "continue"}),
        ("approval", {"on_reject": "continue"}),
    ],
)
def test_invalid_attribute_fails_before_the_request_opens(name, setting):
    outcome, supervisor = start(build_task(SUBJECTS[name], "attribute", setting, {}))
    assert isinstance(outcome.error, InvalidQuestion)
    assert not supervisor.list_messages("CreateHITLDetailPayload")


@pytest.mark.parametrize("way", ["attribute", "partial"])
def test_result_of_another_task_makes_it_an_upstream_task(way):
    with DAG("site") as dag:
        count = task(task_id="count")(lambda: 2)()
        if way == "attribute":
            ApprovalOperator(task_id="ask", subject="Pay?").required_approvals = count
        else:
            ApprovalOperator.partial(task_id="ask", required_approvals=count).expand(subject=["Pay?"])
    dag.resolve_template_files()
    assert dag.get_task("ask").upstream_task_ids == {"count"}


class DirectoryMixin:
    """Has a method with the name of an argument."""

    def resolver(self):
        """Return a marker."""
        return "own"


class OwnAttributes(ApprovalOperator, DirectoryMixin):
    """Uses the names of arguments for other things, and passes one argument on."""

    supersede = "own"

    def __init__(self, *, required_approvals=1, **kwargs):
        self.groups = ["own"]
        super().__init__(required_approvals=required_approvals, **kwargs)
        self.required_approvals = required_approvals
        self.escalation = "own"
        self.attachments = ["own"]

    def execute(self, context):
        """Set another attribute."""
        self.revise = "own"
        return super().execute(context)


@pytest.mark.parametrize("way", ["attribute", "mapped attribute"])
def test_subclass_keeps_its_own_attributes(way):
    subject = dataclasses.replace(APPROVAL, operator_class=OwnAttributes)
    outcome, _ = start(build_task(subject, way, {"required_approvals": 2}, {}))
    ask = outcome.task
    assert [*ask.groups, *ask.attachments, ask.escalation, ask.revise, ask.supersede, ask.resolver()] == [
        "own"
    ] * 6
    assert ask.policy == {"required_approvals": 2}
    assert outcome.handoff["policy"]["required_approvals"] == 2


@pytest.mark.parametrize("name", ["ApprovalOperator", "approval"])
@pytest.mark.parametrize(
    "way",
    [
        "argument",
        "group default_args",
        "mapped argument",
        "mapped Dag default_args",
        "mapped task default_args",
    ],
)
@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ({}, 2),
        ({"required_approvals": 1, "allow_self_approval": True}, 2),
        ({"policy": ApprovalPolicy(required_approvals=3)}, 3),
    ],
)
def test_documented_cluster_policy_only_tightens_rules(name, way, setting, expected):
    ask = build_task(SUBJECTS[name], way, setting, {}, tags=["payments"])
    for dag_task in ask.dag.tasks:
        TASK_POLICY(dag_task)
    with mock_supervisor() as driver:
        driver.triggered_by = "rita"
        stored = driver.start(ask, map_index=0 if ask.is_mapped else -1).handoff["policy"]
    assert (stored["required_approvals"], stored["excluded"][0]["person"]["id"]) == (expected, "rita")


@pytest.mark.parametrize("way", ["mapped expand", "mapped expand_kwargs"])
def test_documented_cluster_policy_refuses_a_quorum_that_it_cannot_know(way):
    with pytest.raises(AirflowClusterPolicyViolation):
        TASK_POLICY(build_task(APPROVAL, way, {"required_approvals": 3}, {}, tags=["payments"]))


@pytest.mark.parametrize("strict", [True, False])
def test_documented_cluster_policy_accepts_a_quorum_in_partial_that_no_instance_can_override(strict):
    with DAG("payments", tags=["payments"]):
        instances = BaseOperator(task_id="source").output
        ask = ApprovalOperator.partial(task_id="ask", required_approvals=3).expand_kwargs(
            instances, strict=strict
        )
    if strict:
        TASK_POLICY(ask)
        assert (get_argument(ask, "required_approvals"), get_argument(ask, "allow_self_approval")) == (
            3,
            False,
        )
    else:
        with pytest.raises(AirflowClusterPolicyViolation, match="in partial"):
            TASK_POLICY(ask)


@pytest.mark.parametrize(
    ("way", "is_pushed"), [("Dag default_args", True), ("argument", False), ("attribute", False)]
)
def test_approved_result_is_never_replaced_by_none(way, is_pushed):
    ask = build_task(SUBJECTS["approval"], way, {"do_xcom_push": False}, {})
    assert start(ask)[0].state == SUSPENDED
    ask.dag.get_task("pay").op_args = [ask.output]
    with mock_supervisor() as driver:
        if is_pushed:
            driver.answer(ask, "Approve")
            assert driver.supervisor.xcom("ask")[0]["amount"] == 1.5
        else:
            assert "do_xcom_push=True" in str(driver.start(ask).error)


@pytest.mark.parametrize("way", ["argument", "mapped Dag default_args"])
def test_superseding_with_one_active_run_gets_a_warning(way):
    with pytest.warns(UserWarning, match="max_active_runs=1"):
        build_task(APPROVAL, way, {"supersede": True}, {}, max_active_runs=1)


# -- execution_timeout

_TIMEOUT_PROGRAM = """
from datetime import timedelta
from tests.unit.operators.site_settings import SUBJECTS, build_task
from tests.unit.operators.site_tasks import start

for name in ("ApprovalOperator", "ExternalCallbackOperator", "approval"):
    for way in ("argument", "Dag default_args", "mapped argument", "mapped Dag default_args"):
        outcome, _ = start(build_task(SUBJECTS[name], way, {}, {}))
        assert (outcome.timeout, outcome.task.execution_timeout) == (None, timedelta(hours=1)), (name, way)
        outcome, _ = start(build_task(SUBJECTS[name], way, {"execution_timeout": timedelta(hours=1)}, {}))
        assert 3500 < outcome.timeout <= 3601, (name, way)
"""


@pytest.mark.slow
def test_default_execution_timeout_does_not_end_a_wait():
    environment = os.environ | {"AIRFLOW__CORE__DEFAULT_TASK_EXECUTION_TIMEOUT": "3600"}
    result = subprocess.run(
        [sys.executable, "-c", _TIMEOUT_PROGRAM], cwd=ROOT, env=environment, capture_output=True
    )
    assert result.returncode == 0, result.stderr.decode()


@pytest.mark.filterwarnings("ignore:Using execution_timeout")
@pytest.mark.parametrize("way", ["attribute", "mapped attribute"])
@pytest.mark.parametrize("name", ["ApprovalOperator", "approval"])
@pytest.mark.parametrize(("passed", "hours"), [({}, None), ({"execution_timeout": 2 * HOUR}, 2)])
def test_execution_timeout_of_a_cluster_policy_does_not_end_a_wait(name, way, passed, hours):
    outcome, _ = start(build_task(SUBJECTS[name], way, {"execution_timeout": timedelta(minutes=5)}, passed))
    assert outcome.task.execution_timeout == timedelta(minutes=5)
    assert (outcome.timeout and round(outcome.timeout / 3600)) == hours
