"""A list of users that the run computes never lets everyone answer by being empty."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG, task
from dev.harness import SUSPENDED

from airflow_handoff.decorators import Question, ask
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group, set_argument

pytestmark = pytest.mark.compat

FAILS = "fails"


class LookupOperator(ApprovalOperator):
    """Finds its assignees when it runs."""

    def execute(self, context):
        """Find nobody."""
        self.assigned_users = []
        return super().execute(context)


def approval(**arguments):
    """Return a plain approval."""
    return ApprovalOperator(**{"task_id": "ask", "subject": "Pay?"} | arguments)


def each(**arguments):
    """Return an approval to expand."""
    return ApprovalOperator.partial(task_id="ask", **arguments)


def enforce(operator, users):
    """Set the assignees as a cluster policy does."""
    set_argument(operator, "assigned_users", users)
    return operator


def question(users, **arguments):
    """Return a task whose function computes the assignees."""
    return task.approval(task_id="ask", **arguments)(
        lambda: Question(result=1, assigned_users=users)
    )().operator


def asking(users, **arguments):
    """Return a task that passes them to ``ask()``."""
    return task.asking(task_id="ask", **arguments)(lambda: ask("Pay?", assigned_users=users))().operator


def escalating(users):
    """Return a callback that escalates to them."""
    return ExternalCallbackOperator(task_id="ask", on_fatal="hitl_escalate", escalate_to=users)


#: The function that builds the task from ``source``, the result of that, and the assignees.
CASES = {
    "literal list": (lambda _: approval(assigned_users=[]), None, []),
    "literal None": (lambda _: approval(assigned_users=None), None, []),
    "literal star": (lambda _: approval(assigned_users="*"), None, []),
    "result": (lambda source: approval(assigned_users=source), [], FAILS),
    "result with a policy": (lambda source: approval(assigned_users=source, comment="required"), [], FAILS),
    "item of a list": (lambda source: approval(assigned_users=[source]), "", FAILS),
    "result is a star": (lambda source: approval(assigned_users=source), "*", []),
    "result has users": (lambda source: approval(assigned_users=source), ["ada"], ["ada"]),
    "template": (lambda _: approval(assigned_users="{{ params.get('owners', []) }}"), None, FAILS),
    "template of None": (lambda _: approval(assigned_users="{{ none }}"), None, FAILS),
    "template of a star": (lambda _: approval(assigned_users="{{ ['*'] }}"), None, []),
    "subclass": (lambda _: LookupOperator(task_id="ask", subject="Pay?"), None, FAILS),
    "enforced list": (lambda _: enforce(approval(assigned_users=["ada"]), []), None, []),
    "enforced template": (lambda _: enforce(approval(), "{{ [] }}"), None, FAILS),
    "partial list": (lambda _: each(assigned_users=[]).expand(subject=["Pay?"]), None, []),
    "partial result": (lambda source: each(assigned_users=source).expand(subject=["Pay?"]), [], FAILS),
    "expand literal": (lambda _: each(subject="Pay?").expand(assigned_users=[[]]), None, []),
    "expand result": (lambda source: each(subject="Pay?").expand(assigned_users=source), [[]], FAILS),
    "expand None": (lambda source: each(subject="Pay?").expand(assigned_users=source), [None], FAILS),
    "kwargs list": (lambda source: each(subject="P").expand_kwargs(source), [{"assigned_users": []}], FAILS),
    "kwargs None": (lambda source: each(subject="P").expand_kwargs(source), [{"assigned_users": None}], []),
    "kwargs None with a default": (
        lambda source: each(subject="Pay?", default_args={"assigned_users": ["ada"]}).expand_kwargs(source),
        [{"assigned_users": None}],
        ["ada"],
    ),
    "Question list": (lambda _: question([], assigned_users=["ada"]), None, FAILS),
    "Question iterator": (lambda _: question(iter(())), None, FAILS),
    "Question None": (lambda _: question(None), None, FAILS),
    "Question None with assignees": (lambda _: question(None, assigned_users=["ada"]), None, ["ada"]),
    "Question None with groups": (
        lambda _: question(None, groups=Group(name="g", users="ada")),
        None,
        ["ada"],
    ),
    "Question star": (lambda _: question("*", assigned_users=["ada"]), None, []),
    "ask list": (lambda _: asking([]), None, FAILS),
    "ask None": (lambda _: asking(None), None, []),
    "ask None with assignees": (lambda _: asking(None, assigned_users=["ada"]), None, ["ada"]),
    "escalate_to": (escalating, [], FAILS),
}


@pytest.mark.parametrize("name", CASES)
def test_only_a_literal_or_a_star_means_anyone(driver, name):
    """The task fails before it writes a request."""
    build, result, expected = CASES[name]
    with DAG("d"):
        operator = build(task(task_id="source")(lambda: None)())
    driver.supervisor.xcoms["source", -1, "return_value"] = result
    outcome = driver.start(operator, map_index=0 if operator.is_mapped else -1)
    if expected is FAILS:
        assert isinstance(outcome.error, InvalidQuestion), outcome.state
        assert "names no user" in str(outcome.error)
        assert not driver.supervisor.list_messages("CreateHITLDetailPayload")
    else:
        assert outcome.state == SUSPENDED, outcome.error
        assert [user["id"] for user in outcome.handoff["question"]["assigned_users"]] == expected


def test_approve_if_needs_no_users(driver):
    """Nobody is asked."""
    with DAG("d"):
        operator = approval(assigned_users="{{ [] }}", approve_if=True)
    assert driver.start(operator).state == "success"


@pytest.mark.parametrize(
    "arguments",
    [
        {"assigned_users": ["ada", "*"]},
        {"groups": Group(name="finance", users="*")},
        {"assigned_users": "ada", "escalation": EscalationStep(after=60, users="*")},
    ],
)
def test_a_star_must_stand_alone(arguments):
    """Elsewhere it would be a username that nobody has."""
    with DAG("d"), pytest.raises(InvalidQuestion, match="lets any user answer"):
        approval(**arguments)


@pytest.mark.parametrize("value", ["False", 0, "{{ params.strict }}"])
def test_allow_delegation_takes_only_a_boolean(value):
    """A text would count as true."""
    with DAG("d"), pytest.raises(InvalidQuestion, match="must be True or False"):
        approval(allow_delegation=value)
