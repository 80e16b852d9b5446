"""Direct calls of ``execute_complete``, as in users' unit tests of the standard operators."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest
from airflow.providers.standard.exceptions import HITLRejectException, HITLTimeoutError, HITLTriggerEventError
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, BaseOperator, Param
from airflow.sdk.definitions.param import ParamsDict
from tests.standard_provider import needs_current_standard_provider

from airflow_handoff.compat.errors import AirflowFailException, DownstreamTasksSkipped
from airflow_handoff.compat.params import ParamValidationError
from airflow_handoff.operators import hitl as ours

WHEN = datetime(2026, 5, 1, 9, tzinfo=UTC)
ADA = {"id": "7", "name": "ada"}
MODULES = pytest.mark.parametrize("module", [standard, ours], ids=["standard", "ours"])


def event(*options: str, **params: Any) -> dict[str, Any]:
    """An answer as the standard provider's own tests write it."""
    return {
        "chosen_options": list(options),
        "params_input": params,
        "responded_at": WHEN,
        "responded_by_user": ADA,
    }


def operator(module: Any, name: str = "HITLOperator", **arguments: Any) -> Any:
    """One operator outside any Dag."""
    if name == "HITLOperator":
        arguments = {"options": ["1", "2", "3"], **arguments}
    return getattr(module, name)(task_id="ask", subject="s", **arguments)


ANSWERED = [
    ("HITLOperator", {}, event("1")),
    ("HITLOperator", {"params": {"n": 1}}, event("1")),
    ("HITLOperator", {"params": {"n": 1}}, event("1", n=2)),
    ("HITLOperator", {"params": ParamsDict({"n": Param(3, type="integer", minimum=3)})}, event("2", n=4)),
    ("HITLOperator", {"multiple": True, "params": {"n": 1}}, event("1", "3", n=None)),
    ("HITLOperator", {"assigned_users": {"id": "8", "name": "ben"}}, event("1")),
    ("HITLOperator", {}, {**event("1"), "params_input": None}),
    ("HITLOperator", {}, {**event("1"), "responded_by_user": None, "timedout": True}),
    ("ApprovalOperator", {}, event("Approve")),
    ("ApprovalOperator", {"fail_on_reject": True}, event("Approve")),
    ("ApprovalOperator", {}, event("Reject")),
    ("HITLEntryOperator", {"params": {"n": 1}}, event("OK", n=2)),
]


@pytest.mark.parametrize(("name", "arguments", "answer"), ANSWERED)
@needs_current_standard_provider
def test_execute_complete_matches_the_standard_operator(
    name: str, arguments: dict[str, Any], answer: dict[str, Any]
) -> None:
    """Both the return value and the summary match."""
    theirs, mine = (operator(module, name, **arguments) for module in (standard, ours))
    expected = theirs.execute_complete(context={}, event=dict(answer))
    got = mine.execute_complete(context={}, event=dict(answer))
    # The standard operator does not report the timeout.
    assert {key: value for key, value in got.items() if key != "timedout"} == expected
    assert got.get("timedout") == answer.get("timedout")
    same = theirs.hitl_summary.keys() - {"serialized_params"}
    assert {key: mine.hitl_summary[key] for key in same} == {key: theirs.hitl_summary[key] for key in same}


REFUSED = [
    ("HITLOperator", {}, event("not offered"), ValueError, "not offered"),
    ("ApprovalOperator", {}, event("Maybe"), ValueError, "Maybe"),
    (
        *("HITLOperator", {"params": {"n": 1}}, event("1", other=2, n=3), ValueError),
        r"params_input \{'other': 2, 'n': 3\} does not match params \{'n': 1\}",
    ),
    (
        *("HITLOperator", {"params": {"n": Param(3, type="number", minimum=3)}}, event("1", n=0)),
        *(
            ParamValidationError,
            "Invalid input for param n: 0 is less than the minimum of 3\n\nFailed valida",
        ),
    ),
    ("ApprovalOperator", {"fail_on_reject": True}, event("Reject"), HITLRejectException, "(?i)reject"),
    ("HITLOperator", {}, {"error": "late", "error_type": "timeout"}, HITLTimeoutError, "late"),
    ("HITLOperator", {}, {"error": "odd", "error_type": "unknown"}, HITLTriggerEventError, "odd"),
]


@MODULES
@pytest.mark.parametrize(("name", "arguments", "answer", "error", "text"), REFUSED)
@needs_current_standard_provider
def test_execute_complete_raises_the_standard_errors(
    module: Any, name: str, arguments: dict[str, Any], answer: Any, error: type[Exception], text: str
) -> None:
    """The exception types and messages match."""
    with pytest.raises(error, match=text):
        operator(module, name, **arguments).execute_complete(context={}, event=answer)


@MODULES
def test_hooks_can_be_called_directly(module: Any) -> None:
    """They enforce the request's rules, as in the standard operators."""
    task = operator(module, params={"n": 1})
    task.validate_options()
    task.validate_params()
    task.validate_defaults()
    task.validate_chosen_options(["1"])
    task.validate_params_input({"n": 2})
    with pytest.raises(ValueError, match=r"Responses {'9'} not in"):
        task.validate_chosen_options(["9"])
    with pytest.raises(HITLTimeoutError):
        task.process_trigger_event_error({"error": "late", "error_type": "timeout"})


def test_direct_timeout_is_not_retryable() -> None:
    """A Dag's unit test can check this."""
    with pytest.raises(AirflowFailException, match="'ask' timed out"):
        operator(ours).execute_complete(context={}, event={"error": "late", "error_type": "timeout"})


@pytest.mark.parametrize(
    ("arguments", "answer", "text"),
    [
        ({"params": {"n": Param(type="integer")}}, event("1", n="x"), "'x' is not of type 'integer'"),
        ({"params": {"a": 1, "b": Param(type="integer")}}, event("1", a=2), "does not match"),
        ({"params": {"a": 1}}, event("1", a=1, zzz=1), "does not match"),
    ],
)
def test_direct_invalid_answer_raises(arguments: dict[str, Any], answer: dict[str, Any], text: str) -> None:
    """There is no request to reopen."""
    with pytest.raises((ValueError, ParamValidationError), match=text):
        operator(ours, **arguments).execute_complete(context={}, event=answer)


@MODULES
@pytest.mark.parametrize("bare", [True, False], ids=["without a task instance", "with a double of one"])
def test_direct_rejection_and_branch_raise_a_skip(module: Any, bare: bool) -> None:
    """No other setup is required."""
    if module is standard and bare:
        return  # It needs a task instance for this.
    with DAG("d"):
        gate = operator(module, "ApprovalOperator")
        gate >> [BaseOperator(task_id="a"), BaseOperator(task_id="b").as_teardown()]
        branch = module.HITLBranchOperator(
            task_id="choose", subject="s", options=["c", "no"], options_mapping={"no": "d"}
        )
        branch >> [BaseOperator(task_id="c"), BaseOperator(task_id="d")]
    for task, option, skipped in ((gate, "Reject", "a"), (branch, "no", "c")):
        ti = SimpleNamespace(map_index=-1, task=task, xcom_push=lambda **_: None)
        context: Any = {} if bare else {"ti": ti, "task": task, "dag": task.dag}
        with pytest.raises(DownstreamTasksSkipped) as raised:
            task.execute_complete(context=context, event=event(option))
        found = [name if isinstance(name, str) else name[0] for name in raised.value.tasks]
        assert found == [skipped]


def test_subclass_can_wrap_execute_complete() -> None:
    """An override that was written for the standard operator works in its own unit test."""

    class Mine(ours.HITLOperator):
        """Returns the option only."""

        def execute_complete(self, context: Any, event: dict[str, Any]) -> Any:
            """Unwrap the result."""
            return super().execute_complete(context, event)["chosen_options"][0]

    task = Mine(task_id="ask", subject="s", options=["a"])
    assert task.execute_complete({}, event("a")) == "a"  # type: ignore[typeddict-item]
