"""The operators, run by Airflow's own task runner."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any

import pytest
from airflow.providers.standard.exceptions import HITLRejectException, HITLTimeoutError
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, BaseNotifier, BaseOperator, BaseOperatorLink, Param, TaskGroup
from airflow.sdk.bases.xcom import BaseXCom
from airflow.sdk.execution_time import task_runner, xcom
from dev.harness import ADA, SUSPENDED, TIMEOUT, WHEN, Driver, build_event

from airflow_handoff.compat.errors import AirflowFailException, AirflowProviderDeprecationWarning
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
    HumanRejected,
    HumanTimeout,
    RequestLost,
    TooManyRefused,
)


class WorkOperator(BaseOperator):
    """A downstream task."""

    def execute(self, context: Any) -> None:
        """Do nothing."""


def ask(cls: type[HITLOperator] = HITLOperator, **arguments: Any) -> Any:
    """A request in a Dag of its own."""
    with DAG("d"):
        return cls(**{"task_id": "ask", "subject": "Go?", **arguments})


def choose(**arguments: Any) -> Any:
    """A request with options a and b."""
    return ask(HITLOperator, **{"options": ["a", "b"], **arguments})


# Creating requests


def test_resume_kwargs_contain_the_question(driver: Driver) -> None:
    """The row is written before the task suspends."""
    task = choose(subject="Go {{ ti.try_number }}?", body="Because {{ run_id }}", assigned_users=ADA)
    suspended = driver.start(task)
    assert suspended.state == SUSPENDED
    row = driver.supervisor.row
    assert (row.subject, row.body, row.options) == ("Go 1?", "Because manual__1", ["a", "b"])
    assert [(user.id, user.name) for user in row.assigned_users] == [("1", "ada")]
    state = suspended.handoff
    assert state["question"]["subject"] == "Go 1?"
    assert state["question"]["assigned_users"] == [ADA]
    assert (state["approval_key"], state["kind"], state["version"]) == ("ask", "hitl", 6)
    assert (state["ti_id"], state["try_number"]) == (str(driver.ti_id), 1)
    assert state["digest"].startswith("v2:")


def test_without_a_response_timeout_there_is_no_limit(driver: Driver) -> None:
    """There is no default timeout."""
    suspended = driver.start(choose())
    assert suspended.timeout is None
    assert suspended.handoff["deadline"] is None


@pytest.mark.parametrize("value", [timedelta(seconds=90), 90, "90", "PT90S", "{{ 60 + 30 }}"])
def test_the_response_timeout_may_be_written_in_several_ways(driver: Driver, value: Any) -> None:
    """A timedelta, seconds, a text or a template all mean the same."""
    suspended = driver.start(choose(response_timeout=value))
    assert suspended.timeout == pytest.approx(90, abs=20)


@pytest.mark.parametrize(("early", "seconds"), [(False, 8), (True, 1)])
def test_timeout_waits_for_the_resume_delay(
    driver: Driver, monkeypatch: pytest.MonkeyPatch, early: bool, seconds: int
) -> None:
    """Resuming earlier would fail the task."""
    monkeypatch.setattr("airflow_handoff.compat.suspension.HAS_EARLY_RESUME", early)
    suspended = driver.start(choose(response_timeout=timedelta(seconds=1)))
    assert suspended.timeout == pytest.approx(seconds, abs=0.5)


def test_question_arguments_are_templated(driver: Driver) -> None:
    """The question is read from the rendered arguments."""
    task = choose(
        options=["{{ 'x' }}", "y"],
        defaults="{{ 'x' }}",
        assigned_users={"id": "{{ 1 + 1 }}", "name": "ben"},
        approval_key="{{ dag.dag_id }}-gate",
    )
    state = driver.start(task).handoff
    assert state["question"]["options"] == ["x", "y"]
    assert state["defaults"] == ["x"]
    assert state["question"]["assigned_users"] == [{"id": "2", "name": "ben"}]
    assert state["approval_key"] == "d-gate"


def test_xcom_arguments_set_dependencies() -> None:
    """An XComArg sets the dependency for each of the arguments that take one."""
    with DAG("d"):
        upstream = WorkOperator(task_id="upstream")
        names = (
            "subject",
            "body",
            "options",
            "defaults",
            "assigned_users",
            "response_timeout",
            "approval_key",
        )
        for name in names:
            task = HITLOperator(
                **{"task_id": f"ask_{name}", "subject": "s", "options": ["a"], name: upstream.output}
            )
            assert task.upstream_task_ids == {"upstream"}, name


def test_dynamic_options_are_validated_before_the_row_is_written(driver: Driver) -> None:
    """An invalid question is never stored."""
    with DAG("d"):
        upstream = WorkOperator(task_id="upstream")
        task = HITLOperator(
            task_id="ask", subject="s", options=upstream.output, defaults="b", response_timeout=timedelta(1)
        )
    driver.supervisor.xcoms["upstream", -1, "return_value"] = ["a", "b"]
    assert driver.start(task).handoff["question"]["options"] == ["a", "b"]
    written = len(driver.supervisor.list_messages("CreateHITLDetailPayload"))
    driver.supervisor.xcoms["upstream", -1, "return_value"] = ["a", "c"]
    failed = driver.start(task)
    assert failed.state == "failed"
    assert isinstance(failed.error, InvalidQuestion)
    assert "subset" in str(failed.error)
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == written


@pytest.mark.parametrize(
    ("arguments", "word"),
    [
        ({"options": []}, "empty"),
        ({"options": ["a", ""]}, "non-empty"),
        ({"options": "a"}, "list of strings"),
        ({"defaults": ["z"]}, "subset"),
        ({"defaults": ["a", "b"]}, "More than one"),
        ({"params": {"_options": 1}}, "_options"),
        ({"params": {"handoff:seen": 1}}, "reserved"),
        ({"params": {"__classname__": 1}}, "__classname__"),
        ({"params": {"n": Param(1, type="integr")}}, "JSON Schema"),
        ({"assigned_users": [5.5, {"x": 1}]}, "assigned_users"),
        ({"response_timeout": timedelta(-1)}, "positive"),
        ({"response_timeout": "soon"}, "timedelta"),
        ({"params": {1: "x"}}, "param names"),
        ({"notifiers": "mail"}, "notifiers"),
        ({"approval_key": "a/b"}, "approval_key"),
    ],
)
def test_literals_are_checked_when_the_dag_is_parsed(arguments: dict[str, Any], word: str) -> None:
    """An invalid question is a Dag import error."""
    with pytest.raises(ValueError, match=word) as caught:
        choose(**arguments)
    assert isinstance(caught.value, InvalidQuestion)


@pytest.mark.parametrize(
    "arguments",
    [
        {"options": []},
        {"options": ["a"], "defaults": ["z"]},
        {"approval_key": "a/b"},
        {"params": {"_options": "x"}},
    ],
)
def test_literals_of_a_mapped_request_are_checked_when_the_dag_is_parsed(arguments: dict[str, Any]) -> None:
    """Mapping does not delay the check."""
    with DAG("d"), pytest.raises(InvalidQuestion):
        HITLOperator.partial(task_id="ask", subject="s", **arguments)


# Forms


def test_param_without_a_default_is_required(driver: Driver) -> None:
    """The validation error names the missing field."""
    task = ask(HITLEntryOperator, params={"p": Param(type="integer")})
    suspended = driver.start(task)
    assert suspended.state == SUSPENDED
    assert driver.supervisor.row.params["p"]["value"] is None
    assert driver.supervisor.row.params["p"]["schema"] == {"type": "integer"}
    again = driver.answer(task, "OK", suspended=suspended)
    assert again.state == SUSPENDED
    assert "'p' is required" in again.handoff["refused"][0]["reasons"][0]
    assert driver.answer(task, "OK", suspended=again, p=3).state == "success"
    assert driver.supervisor.xcom("ask")["params_input"] == {"p": 3}


def test_defaults_of_the_form_are_visible_to_templates(driver: Driver) -> None:
    """This includes an invalid default, because it is only the form's initial value."""
    task = choose(
        subject="{{ params.amount }} {{ params.note }}",
        params={"amount": Param(5, type="integer"), "note": Param("", type="string", minLength=3)},
    )
    assert driver.start(task).state == SUSPENDED
    assert driver.supervisor.row.subject == "5 "


def test_only_param_defaults_are_templated(driver: Driver) -> None:
    """A default can use the run's param. User input and mapped values are never rendered."""
    with DAG("d", params={"amount": 420}):
        begun = HITLEntryOperator.partial(
            task_id="each", params={"amount": "{{ params.amount }}", "for": "me"}
        )
        mapped = begun.expand_kwargs([{"subject": "Pay?", "params": {"for": "{{ ds }}"}}])
        task = HITLEntryOperator(
            task_id="ask",
            subject="Pay {{ params.amount }}?",
            params={
                "amount": Param("{{ params.amount }}", type="number"),
                "for": "{{ dag_run.conf['who'] }}",
            },
        )
    suspended = driver.start(task, conf={"who": "{{ ds }}"})
    row = driver.supervisor.row
    assert (row.subject, {name: field["value"] for name, field in row.params.items()}) == (
        "Pay 420?",
        {"amount": 420, "for": "{{ ds }}"},
    )
    driver.answer(task, "OK", suspended=suspended, **{"amount": 400, "for": "{{ ds }}"})
    assert driver.supervisor.xcom("ask")["params_input"] == {"amount": 400, "for": "{{ ds }}"}
    assert driver.start(mapped, map_index=0).state == SUSPENDED
    values = {name: field["value"] for name, field in driver.supervisor.row.params.items()}
    assert values == {"amount": "420", "for": "{{ ds }}"}


def test_body_must_fit_on_the_page(driver: Driver) -> None:
    """Nobody is asked to approve more than the page shows."""
    failed = driver.start(choose(body="x" * 200_001))
    assert "has 200,001 characters" in str(failed.error)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


def test_dag_params_are_not_form_fields(driver: Driver) -> None:
    """The form shows the task's own fields only, also where one equals the Dag's."""
    with DAG("d", params={"a": 1, "b": Param("x", type="string")}):
        bare = HITLOperator(task_id="bare", subject="{{ params.a }}", options=["x"])
        own = HITLOperator(task_id="own", subject="s", options=["x"], params={"a": 1, "c": 2})
        mapped = HITLOperator.partial(task_id="mapped", options=["x"], params={"c": 2}).expand(subject=["s"])
    assert driver.start(bare).state == SUSPENDED
    assert driver.supervisor.row.params == {}
    assert driver.supervisor.row.subject == "1"
    driver.start(own)
    assert list(driver.supervisor.row.params) == ["a", "c"]
    driver.start(mapped, map_index=0)
    assert list(driver.supervisor.row.params) == ["c"]


def test_comment_field_is_shown_if_enabled(driver: Driver) -> None:
    """It is optional and is not part of the form values."""
    task = choose(comment=True, params={"n": 1})
    suspended = driver.start(task)
    assert list(driver.supervisor.row.params) == ["n", "comment"]
    assert driver.answer(task, "a", suspended=suspended, comment="fine").state == "success"
    returned = driver.supervisor.xcom("ask")
    assert returned["comment"] == "fine"
    assert returned["params_input"] == {"n": 1}


# Validation


def test_reserved_keys_from_the_trigger_are_rejected(driver: Driver) -> None:
    """Input that Airflow cannot serialize arrives as a string."""
    task = choose()
    suspended = driver.start(task)
    answer = {**build_event("a"), "params_input": '{"__classname__": "x"}'}
    again = driver.resume(task, suspended, answer)
    assert again.state == SUSPENDED
    assert "__classname__" in again.handoff["refused"][0]["reasons"][0]


def test_reserved_keys_from_the_api_server_are_rejected(driver: Driver) -> None:
    """Airflow 3.3 resumes the task without kwargs. It asks again and keeps the count."""
    task = choose(response_timeout=timedelta(days=400 * 365))
    driver.start(task)
    fail = {
        "error": "Could not resume the task: the event payload could not be serialized (x)",
        "traceback": [],
    }
    for count in (1, 2):
        again = driver.resume_with(task, fail, method="__fail__")
        assert again.state == SUSPENDED
        assert len(again.handoff["refused"]) == count
    assert again.handoff["deadline"] is not None


def test_invalid_answers_are_counted_per_map_index(driver: Driver) -> None:
    """Other map indexes do not affect the count."""
    task = choose()
    fail = {
        "error": "Could not resume the task: the event payload could not be serialized (x)",
        "traceback": [],
    }
    for index, count in ((0, 1), (1, 1), (0, 2), (1, 2)):
        again = driver.resume_with(task, fail, method="__fail__", map_index=index)
        assert again.state == SUSPENDED, again.error
        assert len(again.handoff["refused"]) == count


def test_unstorable_option_is_rejected(driver: Driver) -> None:
    """The stored validation error omits it."""
    again = driver.answer(choose(), "a\0", "b" * 10_000)
    assert again.state == SUSPENDED
    (refusal,) = again.handoff["refused"]
    assert [len(option) for option in refusal["chosen_options"]] == [200]
    assert "\0" not in str(driver.supervisor.xcoms)


def test_trigger_crash_fails_the_task(driver: Driver) -> None:
    """Only invalid answers reopen the request."""
    task = choose()
    driver.start(task)
    failed = driver.resume_with(task, {"error": "Trigger failure", "traceback": ["x"]}, method="__fail__")
    assert failed.state == "failed"


def test_task_fails_after_twenty_invalid_answers(driver: Driver) -> None:
    """The error lists the users and their answers."""
    task = choose()
    current = driver.start(task)
    for count in range(1, 21):
        assert current.state == SUSPENDED
        current = driver.answer(task, f"z{count}", suspended=current)
    assert current.state == "failed"
    assert isinstance(current.error, TooManyRefused)
    assert isinstance(current.error, AirflowFailException)
    assert "20. ada" in str(current.error)
    assert "z7" in str(current.error)
    assert driver.supervisor.xcom("ask", "handoff")["code"] == "TooManyRefused"


def test_the_reason_reaches_the_log_and_the_notifiers(
    driver: Driver, capfd: pytest.CaptureFixture[str]
) -> None:
    """Notifiers read validation errors from the summary."""
    seen: list[Any] = []
    task = choose(notifiers=lambda context: seen.append(context["task"].hitl_summary.get("refused")))
    driver.answer(task, "z")
    assert seen[0] is None
    assert "'z' is not a valid option" in seen[1][0]
    assert "'z' is not a valid option" in "".join(capfd.readouterr())


# Outcomes


def test_an_answer_is_returned_with_every_key(driver: Driver) -> None:
    """The standard operators' keys, ``timedout``, and a record of the outcome."""
    done = driver.answer(choose(params={"n": 1}), "a")
    assert (done.state, done.error) == ("success", None)
    assert driver.supervisor.xcom("ask") == {
        "chosen_options": ["a"],
        "params_input": {"n": 1},
        "responded_at": WHEN,
        "responded_by_user": ADA,
        "timedout": False,
        "outcome": "answered",
    }
    kept = driver.supervisor.xcom("ask", "handoff")
    assert (kept["outcome"], kept["code"], kept["approval_key"]) == ("answered", None, "ask")
    assert kept["answer"]["respondent"] == ADA


def test_the_summary_is_the_standard_one(driver: Driver) -> None:
    """Listeners get the standard keys."""
    task = choose(params={"n": 1}, defaults="a", multiple=True)
    assert set(task.hitl_summary) == {
        "subject",
        "body",
        "options",
        "defaults",
        "multiple",
        "assigned_users",
        "serialized_params",
    }
    done = driver.answer(task, "a", "b")
    assert done.task.hitl_summary["chosen_options"] == ["a", "b"]
    assert done.task.hitl_summary["responded_at"] == WHEN.isoformat()
    assert done.task.hitl_summary["responded_by_user"] == ADA


def test_timeout_defaults_have_no_respondent(driver: Driver) -> None:
    """The defaults apply regardless of the event's content."""
    task = choose(defaults="b", params={"n": 7}, response_timeout=timedelta(hours=1))
    suspended = driver.start(task)
    assert driver.supervisor.row.defaults == ["b"]
    done = driver.resume(task, suspended, build_event("b", user=None, timedout=True, n=7))
    assert done.state == "success"
    returned = driver.supervisor.xcom("ask")
    assert (returned["chosen_options"], returned["params_input"]) == (["b"], {"n": 7})
    assert (returned["responded_by_user"], returned["timedout"]) == (None, True)


def test_timeout_is_not_retried(driver: Driver) -> None:
    """Without defaults, the outcome is stored and the standard error is raised."""
    task = choose(response_timeout=timedelta(hours=1), retries=2)
    failed = driver.resume(task, driver.start(task), TIMEOUT)
    assert failed.state == "failed"
    assert isinstance(failed.error, HumanTimeout)
    assert isinstance(failed.error, HITLTimeoutError)
    kept = driver.supervisor.xcom("ask", "handoff")
    assert (kept["outcome"], kept["code"], kept["timedout"]) == ("timed_out", "HumanTimeout", True)


def test_implicit_default_does_not_apply_with_a_required_field(driver: Driver) -> None:
    """OK is not written to the row, so the request times out."""
    task = ask(HITLEntryOperator, params={"p": Param(type="integer")}, response_timeout=timedelta(hours=1))
    suspended = driver.start(task)
    assert driver.supervisor.row.defaults is None
    failed = driver.resume(task, suspended, TIMEOUT)
    assert isinstance(failed.error, HumanTimeout)
    assert "'p'" in str(failed.error)


def test_an_entry_whose_fields_have_defaults_is_ok_on_timeout(driver: Driver) -> None:
    """The standard meaning of the implicit default."""
    task = ask(HITLEntryOperator, params={"p": 1}, response_timeout=timedelta(hours=1))
    suspended = driver.start(task)
    assert driver.supervisor.row.defaults == ["OK"]
    assert driver.resume(task, suspended, build_event("OK", user=None, timedout=True)).state == "success"


def test_other_errors_can_be_retried(driver: Driver) -> None:
    """A lost request is an error, not a decision."""
    task = choose(retries=1)
    failed = driver.resume(task, driver.start(task), {"error": "gone", "error_type": "unknown"})
    assert failed.state == "up_for_retry"
    assert isinstance(failed.error, RequestLost)


def test_request_of_the_standard_operator_resumes(driver: Driver) -> None:
    """The question comes from the arguments. Invalid answers do not move the deadline."""
    task = choose(response_timeout=timedelta(days=400 * 365))
    driver.start(task)
    assert driver.resume_with(task, {"event": build_event("a")}).state == "success"
    again = driver.resume_with(task, {"event": {"error": "n: too small", "error_type": "validation"}})
    assert again.state == SUSPENDED
    assert again.handoff["refused"][0]["reasons"] == ["n: too small"]
    ends = datetime.fromisoformat(again.handoff["deadline"].replace("Z", "+00:00"))
    assert timedelta() <= ends - WHEN - timedelta(days=400 * 365) < timedelta(minutes=1)


def test_without_xcom_push_nothing_of_the_answer_is_kept(driver: Driver) -> None:
    """The outcome is metadata, the answer is not."""
    driver.answer(choose(do_xcom_push=False), "a")
    assert driver.supervisor.xcom("ask") is None
    assert driver.supervisor.xcom("ask", "handoff")["answer"] is None


# Approvals


def test_approval_continues(driver: Driver) -> None:
    """Nothing is skipped."""
    done = driver.answer(ask(ApprovalOperator), "Approve")
    assert done.state == "success"
    assert not driver.supervisor.list_messages("SkipDownstreamTasks")
    assert driver.supervisor.xcom("ask", "handoff")["outcome"] == "approved"
    assert done.task.hitl_summary["approved"] is True


@pytest.mark.parametrize(("everything", "skipped"), [(False, ["work"]), (True, ["after", "work"])])
def test_reject_skips_downstream_and_keeps_the_answer(
    driver: Driver, everything: bool, skipped: list[str]
) -> None:
    """Direct or all downstream tasks are skipped, except teardowns. The answer is pushed first."""
    with DAG("d"):
        task = ApprovalOperator(task_id="ask", subject="s", ignore_downstream_trigger_rules=everything)
        work, after = WorkOperator(task_id="work"), WorkOperator(task_id="after")
        task >> work >> after
        task >> WorkOperator(task_id="clean").as_teardown()
    done = driver.answer(task, "Reject")
    assert done.state == "success"
    (message,) = driver.supervisor.list_messages("SkipDownstreamTasks")
    assert sorted(message.tasks) == [(name, -1) for name in skipped]
    assert driver.supervisor.xcom("ask")["chosen_options"] == ["Reject"]
    assert driver.supervisor.xcom("ask", "skipmixin_key") == {"skipped": skipped, "followed": ["clean"]}
    assert driver.supervisor.xcom("ask", "handoff")["outcome"] == "rejected"


def test_rejection_is_not_retried(driver: Driver) -> None:
    """fail_on_reject stores the answer and raises the standard error."""
    failed = driver.answer(ask(ApprovalOperator, fail_on_reject=True, retries=2), "Reject")
    assert failed.state == "failed"
    assert isinstance(failed.error, HumanRejected)
    assert isinstance(failed.error, HITLRejectException)
    assert "ada rejected 'ask'" in str(failed.error)
    assert driver.supervisor.xcom("ask")["chosen_options"] == ["Reject"]
    assert driver.supervisor.xcom("ask", "handoff")["code"] == "HumanRejected"


@pytest.mark.parametrize("name", ["options", "multiple"])
def test_an_approval_has_fixed_options(name: str) -> None:
    """The options cannot be changed, as in the standard operator."""
    with pytest.raises(ValueError, match=name):
        ask(ApprovalOperator, **{name: True})


def test_an_unknown_reject_policy_is_a_parse_error() -> None:
    """The message lists the policies."""
    with pytest.raises(InvalidQuestion, match="majority"):
        ask(ApprovalOperator, reject_policy="some")


# Mapped approvals


def mapped_group(*, expand: bool = True) -> Any:
    """An approval and work in a mapped task group, and a task behind the group."""
    from airflow.sdk import task_group

    with DAG("d") as dag:
        after = WorkOperator(task_id="after")

        @task_group
        def each(item: str) -> None:
            approval = ApprovalOperator(task_id="ask", subject=item)
            approval >> WorkOperator(task_id="work")
            approval >> after

        each.expand(item=["x", "y"])
    return dag


def test_rejection_in_a_mapped_group(driver: Driver) -> None:
    """It skips its own map index and the shared task downstream of the group."""
    task = mapped_group().get_task("each.ask")
    driver.supervisor.counts.update({("each.work", 1): 1})
    assert driver.answer(task, "Reject", map_index=1).state == "success"
    (message,) = driver.supervisor.list_messages("SkipDownstreamTasks")
    assert sorted(message.tasks) == [("after", -1), ("each.work", 1)]


def test_rejection_in_a_mapped_group_waits_for_expansion(driver: Driver) -> None:
    """A skip of an instance that does not exist yet would be ignored."""
    task = mapped_group().get_task("each.ask")
    polls: list[int] = []
    original = driver.supervisor._GetTICount

    def late(message: Any) -> Any:
        if message.map_index == 1:
            polls.append(len(polls))
            driver.supervisor.counts["each.work", 1] = len(polls) > 2
        return original(message)

    driver.supervisor._GetTICount = late  # type: ignore[method-assign]
    driver.answer(task, "Reject", map_index=1)
    assert len(polls) == 3
    assert ("each.work", 1) in driver.supervisor.list_messages("SkipDownstreamTasks")[0].tasks


def test_rejection_fails_if_it_cannot_skip(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the instance is not created in time, failing keeps it from running."""
    monkeypatch.setattr("airflow_handoff._request.downstream.skipping.EXPANSION_WAIT_SECONDS", 0.0)
    driver.supervisor.counts["each.work", 1] = 0
    done = driver.answer(mapped_group().get_task("each.ask"), "Reject", map_index=1)
    assert done.state == "failed"
    assert "Clear it to decide again" in str(done.error)
    assert driver.supervisor.list_messages("SkipDownstreamTasks") == []
    assert driver.supervisor.xcom("each.ask", map_index=1)["chosen_options"] == ["Reject"]


@pytest.mark.parametrize("value", ["soon", "nan", "inf", "-1", "1e30"])
def test_invalid_resume_delay_uses_the_default(
    driver: Driver, monkeypatch: pytest.MonkeyPatch, value: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names the setting."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__SETTLE_SECONDS", value)
    suspended = driver.start(choose(response_timeout=20))
    assert suspended.state == SUSPENDED
    assert suspended.timeout == pytest.approx(20, abs=1)
    assert "settle_seconds" in caplog.text


def mapped_operator(policy: str) -> Any:
    """Three mapped approvals before an unmapped task."""
    with DAG("d"):
        task = ApprovalOperator.partial(task_id="ask", reject_policy=policy).expand(subject=["a", "b", "c"])
        task >> WorkOperator(task_id="publish")
    return task


@pytest.mark.parametrize(
    ("policy", "answers", "stopped_at"),
    [
        ("any", "ARA", 1),
        ("any", "AAA", None),
        ("majority", "RAR", 2),
        ("majority", "RAA", None),
        ("all", "RRR", 2),
        ("all", "RRA", None),
    ],
)
def test_mapped_rejection_policy(driver: Driver, policy: str, answers: str, stopped_at: int | None) -> None:
    """By default, one rejection skips an unmapped downstream task."""
    task = mapped_operator(policy)
    driver.supervisor.counts["ask"] = 3
    stopped = None
    for index, letter in enumerate(answers):
        before = len(driver.supervisor.list_messages("SkipDownstreamTasks"))
        assert (
            driver.answer(task, "Approve" if letter == "A" else "Reject", map_index=index).state == "success"
        )
        if len(driver.supervisor.list_messages("SkipDownstreamTasks")) > before and stopped is None:
            stopped = index
    assert stopped == stopped_at
    assert driver.supervisor.xcom("ask", map_index=1)["chosen_options"]


def test_a_task_that_runs_already_is_not_skipped(driver: Driver) -> None:
    """Its trigger rule may have let another index start it, and Airflow 3.1 would kill it."""
    task = mapped_operator("any")
    original = driver.supervisor._GetTICount

    def started(message: Any) -> Any:
        found = original(message)
        return found.model_copy(update={"count": 1}) if message.states else found

    driver.supervisor._GetTICount = started  # type: ignore[method-assign]
    assert driver.answer(task, "Reject", map_index=0).state == "success"
    assert not driver.supervisor.list_messages("SkipDownstreamTasks")[0].tasks


def test_an_unmapped_reject_skips_every_instance_of_a_mapped_task(driver: Driver) -> None:
    """This includes instances that were expanded at the start of the run."""
    with DAG("d"):
        task = ApprovalOperator(task_id="ask", subject="s")
        task >> WorkOperator.partial(task_id="work").expand(doc_md=["x", "y"])
    driver.supervisor.counts["work"] = 2
    driver.answer(task, "Reject")
    assert driver.supervisor.list_messages("SkipDownstreamTasks")[0].tasks == [
        ("work", -1),
        ("work", 0),
        ("work", 1),
    ]


# Branches


def branch(**arguments: Any) -> tuple[Any, Any]:
    """A branch in a task group, with two tasks there, a join behind them, and a task outside."""
    with DAG("d") as dag:
        with TaskGroup("g"):
            one, two = WorkOperator(task_id="one"), WorkOperator(task_id="two")
            ask = HITLBranchOperator(task_id="ask", subject="s", **{"options": ["one", "two"], **arguments})
            ask >> [one, two]
        other = WorkOperator(task_id="other")
        join = WorkOperator(task_id="join")
        ask >> other
        ask >> join
        one >> join
    return dag, ask


def skipped(driver: Driver) -> list[tuple[str, int]]:
    """Return the most recently skipped tasks."""
    return sorted(driver.supervisor.list_messages("SkipDownstreamTasks")[-1].tasks)


def test_branch_in_a_task_group(driver: Driver) -> None:
    """Options name tasks in the group. The join is not skipped, and the answer is stored."""
    dag, task = branch()
    dag.resolve_template_files()
    done = driver.answer(task, "one")
    assert done.state == "success"
    assert skipped(driver) == [("g.two", -1), ("other", -1)]
    assert driver.supervisor.xcom("g.ask")["chosen_options"] == ["one"]
    assert driver.supervisor.xcom("g.ask", "handoff")["outcome"] == "branched"
    assert done.task.hitl_summary["branches_to_execute"] == ["g.one"]


def test_options_mapping_names_tasks_and_groups(driver: Driver) -> None:
    """Full ids, ids within the group, and task groups."""
    dag, task = branch(
        options=["first", "both", "outside"],
        options_mapping={"first": "g.one", "both": "two", "outside": "other"},
    )
    dag.resolve_template_files()
    driver.answer(task, "outside")
    assert skipped(driver) == [("g.one", -1), ("g.two", -1), ("join", -1)]
    with DAG("d") as dag:
        task = HITLBranchOperator(task_id="ask", subject="s", options=["g", "x"])
        with TaskGroup("g") as group:
            WorkOperator(task_id="one") >> WorkOperator(task_id="late")
            WorkOperator(task_id="two")
        task >> [group, WorkOperator(task_id="x")]
    dag.resolve_template_files()
    driver.answer(task, "g")
    assert skipped(driver) == [("x", -1)]


@pytest.mark.parametrize("arguments", [{"options": ["one", "zzz"]}, {"options_mapping": {"one": "late"}}])
def test_an_invalid_branch_option_fails_at_parse_time(arguments: dict[str, Any]) -> None:
    """An option that is direct downstream is an error when the Dag is parsed."""
    dag, _ = branch(**arguments)
    with pytest.raises(InvalidQuestion, match=r"downstream.*\['g.one'"):
        dag.resolve_template_files()


def test_dynamic_branches_are_checked_before_the_row_is_written(driver: Driver) -> None:
    """Invalid run-time values fail before the request opens."""
    _, task = branch(options=["{{ 'one' }}", "{{ 'zzz' }}"])
    failed = driver.start(task)
    assert isinstance(failed.error, InvalidQuestion)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


@pytest.mark.parametrize(
    ("mapping", "word"), [({"zzz": "one"}, "not in `options`"), ({"one": 5}, "must be strings")]
)
def test_a_wrong_options_mapping_is_a_parse_error(mapping: dict[str, Any], word: str) -> None:
    """The standard operator also raises this error when the Dag is parsed."""
    with pytest.raises(ValueError, match=word):
        branch(options_mapping=mapping)


def test_a_branch_in_a_mapped_group_skips_its_own_index(driver: Driver) -> None:
    """A task that all indexes share is skipped only if none has chosen it."""
    from airflow.sdk import task_group

    with DAG("d") as dag:
        shared = WorkOperator(task_id="shared")

        @task_group
        def each(item: str) -> None:
            task = HITLBranchOperator(task_id="ask", subject=item, options=["one", "shared"])
            task >> [WorkOperator(task_id="one"), shared]

        each.expand(item=["x", "y"])
    task = dag.get_task("each.ask")
    driver.supervisor.counts.update({"each.ask": 2, ("each.one", 0): 1, ("each.one", 1): 1})
    driver.answer(task, "one", map_index=0)
    assert not driver.supervisor.list_messages("SkipDownstreamTasks")
    driver.answer(task, "one", map_index=1)
    assert skipped(driver) == [("shared", -1)]
    driver.answer(task, "shared", map_index=1)
    assert skipped(driver) == [("each.one", 1)]


# Notifiers


class RecordingNotifier(BaseNotifier):
    """A notifier that records, waits or raises."""

    def __init__(self, act: Callable[[Any], Any]) -> None:
        super().__init__()
        self.act = act

    def notify(self, context: Any) -> None:
        """Run the test's action."""
        self.act(context)


def fail(error: BaseException) -> RecordingNotifier:
    """A notifier that raises."""

    def act(context: Any) -> None:
        raise error

    return RecordingNotifier(act)


def test_notifier_error_is_logged(driver: Driver, capfd: pytest.CaptureFixture[str]) -> None:
    """The other notifiers run, and the request opens."""
    seen: list[str] = []
    task = choose(
        notifiers=[
            fail(RuntimeError("no mail")),
            RecordingNotifier(lambda context: seen.append("notified")),
            fail(SystemExit(1)),
            fail(AirflowFailException("no")),
        ]
    )
    assert driver.start(task).state == SUSPENDED
    assert seen == ["notified"]
    log = "".join(capfd.readouterr())
    assert log.count("test_hitl.RecordingNotifier failed") == 3
    assert "no mail" in log


@pytest.mark.filterwarnings("ignore:Using execution_timeout")
def test_hanging_notifier_times_out(
    driver: Driver, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next notifier still runs."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__NOTIFIER_TIMEOUT", "0.2")
    seen: list[str] = []

    def hang(context: Any) -> None:
        while True:
            try:
                time.sleep(60)
            except Exception:
                seen.append("swallowed")

    task = choose(
        notifiers=[RecordingNotifier(hang), RecordingNotifier(lambda context: seen.append("notified"))],
        execution_timeout=timedelta(seconds=30),
    )
    assert driver.start(task).state == SUSPENDED
    assert seen == ["notified"]
    assert "test_hitl.RecordingNotifier timed out after 0.2 s" in "".join(capfd.readouterr())


def test_notifiers_run_before_the_row_is_written(driver: Driver) -> None:
    """No answer can arrive while they run."""
    rows: list[int] = []
    task = choose(
        notifiers=RecordingNotifier(
            lambda context: rows.append(len(driver.supervisor.list_messages("CreateHITLDetailPayload")))
        )
    )
    driver.start(task)
    assert rows == [0]
    kinds = [type(message).__name__ for message in driver.supervisor.messages]
    after = kinds[kinds.index("CreateHITLDetailPayload") + 1 :]
    # Airflow stores the task's extra links after it suspends.
    assert after in (["DeferTask", "SetXCom"], ["AwaitInputTask", "SetXCom"])
    link = driver.supervisor.list_messages("SetXCom")[-1]
    assert link.key == "_link_handoff_answer_page"


class TicketLink(BaseOperatorLink):
    """A link that a subclass adds."""

    name = "Ticket"
    xcom_key = "_link_ticket"

    def get_link(self, operator: Any, *, ti_key: Any) -> str:
        """Return its URL."""
        return "https://tickets.example/1"


class WithTicketLink(ApprovalOperator):
    """Adds a link."""

    operator_extra_links = (*ApprovalOperator.operator_extra_links, TicketLink())


class WithComputedLinks(ApprovalOperator):
    """Has links that cannot be assigned."""

    operator_extra_links = property(lambda _: WithTicketLink.operator_extra_links)


def list_pushed_links(driver: Driver) -> list[str]:
    """Return the key of each link that was pushed."""
    keys = [message.key for message in driver.supervisor.list_messages("SetXCom")]
    return [key.removeprefix("_link_") for key in keys if key.startswith("_link_")]


@pytest.mark.parametrize(
    ("cls", "links"),
    [
        (ApprovalOperator, []),
        (WithTicketLink, ["ticket"]),
        (WithComputedLinks, ["handoff_answer_page", "ticket"]),
    ],
)
def test_resumed_task_does_not_push_its_link_again(driver: Driver, cls: type, links: list[str]) -> None:
    """Other links may depend on the answer. The Dag's own task keeps all of them, for its next start."""
    task = ask(cls)
    suspended = driver.start(task)
    driver.supervisor.messages.clear()
    assert driver.resume(task, suspended, build_event("Approve")).state == "success"
    assert list_pushed_links(driver) == links
    driver.supervisor.messages.clear()
    driver.start(task)
    assert "handoff_answer_page" in list_pushed_links(driver)


def test_request_of_the_standard_operator_gets_its_link_when_it_resumes(driver: Driver) -> None:
    """No earlier process has pushed it."""
    assert driver.resume_with(ask(ApprovalOperator), {"event": build_event("Approve")}).state == "success"
    assert list_pushed_links(driver) == ["handoff_answer_page"]


def test_notifiers_do_not_count_toward_execution_timeout(driver: Driver) -> None:
    """A notifier that outlasts execution_timeout neither kills the task nor uses up its budget."""

    def slow(context: Any) -> None:
        until = time.monotonic() + 0.5
        while time.monotonic() < until:
            time.sleep(0.01)

    task = choose(
        execution_timeout=timedelta(seconds=0.3),
        response_timeout=timedelta(days=1),
        notifiers=RecordingNotifier(slow),
    )
    suspended = driver.start(task)
    assert suspended.state == SUSPENDED, suspended.error
    assert suspended.timeout == pytest.approx(86_400, abs=20)
    assert signal.getitimer(signal.ITIMER_REAL) == (0, 0)


def test_execution_timeout_alone_still_means_the_response_timeout(driver: Driver) -> None:
    """Deprecated, with a warning, as in the standard operator."""
    with pytest.warns(AirflowProviderDeprecationWarning, match="response_timeout"):
        task = choose(execution_timeout=timedelta(hours=1))
    assert task.execution_timeout is None
    assert driver.start(task).timeout == pytest.approx(3600, abs=20)


def test_standard_notifier_accepts_handoff_operators(driver: Driver) -> None:
    """It may check the class and ask the standard class for a link."""
    links: list[str] = []

    def act(context: Any) -> None:
        assert isinstance(context["task"], standard.HITLOperator)
        assert isinstance(context["task"], standard.ApprovalOperator)
        links.append(
            standard.HITLOperator.generate_link_to_ui_from_context(
                context=context, base_url="https://host/airflow", options=["Approve"]
            )
        )

    assert driver.start(ask(ApprovalOperator, notifiers=[RecordingNotifier(act)])).state == SUSPENDED
    assert links[0].startswith("https://host/airflow/dags/d/runs/manual__1/tasks/ask/required_actions?")


STANDARD_IS_ASKED = """
import sys
from airflow.sdk import DAG
{imports}
options = {{"HITLOperator": ["a"], "HITLBranchOperator": ["a"]}}
with DAG("d"):
    for name in ("HITLOperator", "ApprovalOperator", "HITLBranchOperator", "HITLEntryOperator"):
        arguments = {{"options": options[name]}} if name in options else {{}}
        task = getattr(ours, name)(task_id=name, subject="Go?", **arguments)
        assert isinstance(task, getattr(standard, name)), name
        assert not isinstance(task, standard.HITLBranchOperator) or name == "HITLBranchOperator", name
"""


@pytest.mark.parametrize("ours_first", [True, False])
@pytest.mark.slow
def test_operators_are_virtual_subclasses(ours_first: bool) -> None:
    """``isinstance`` with the standard operator works in either import order."""
    ours = "from airflow_handoff.operators import hitl as ours"
    theirs = "from airflow.providers.standard.operators import hitl as standard"
    lines = [ours, "assert standard_name not in sys.modules", theirs] if ours_first else [theirs, ours]
    program = STANDARD_IS_ASKED.format(imports="\n".join(lines))
    program = program.replace("standard_name", "'airflow.providers.standard.operators.hitl'")
    done = subprocess.run(  # A new process makes the import order explicit.
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr


def test_links_are_checked_and_go_through_one_function(driver: Driver) -> None:
    """Unknown options and fields are refused; both spellings of the input are accepted."""
    links: list[str] = []

    def act(context: Any) -> None:
        make = HITLOperator.generate_link_to_ui_from_context
        links.append(make(context=context, base_url="http://h", options="a b", params_inputs={"n": 2}))
        with pytest.raises(ValueError, match="not valid options"):
            make(context=context, base_url="http://h", options="z")
        with pytest.raises(ValueError, match="not valid params"):
            make(context=context, base_url="http://h", params_input={"z": 1})
        links.append("checked")

    driver.start(choose(options=["a b"], params={"n": 1}, notifiers=act))
    assert len(links) == 2
    assert "n=2" in links[0]
    assert "%22a%20b%22" in links[0]


# Callbacks


@pytest.mark.parametrize(
    ("answer", "arguments", "fired"),
    [
        ("Approve", {}, ["success"]),
        ("Reject", {}, ["success"]),
        ("Reject", {"fail_on_reject": True, "retries": 2}, ["failure"]),
    ],
)
def test_callbacks_fire_once_for_each_outcome(
    driver: Driver, answer: str, arguments: dict[str, Any], fired: list[str]
) -> None:
    """Suspending and reopening call no callback, and a decision is not a retry."""
    calls: list[str] = []

    def callback(name: str) -> Callable[[Any], None]:
        return lambda context: calls.append(name)

    names = ("success", "failure", "retry", "skipped")
    with DAG("d"):
        task = ApprovalOperator(
            task_id="ask",
            subject="s",
            **arguments,
            **{f"on_{name}_callback": callback(name) for name in names},
        )
        task >> WorkOperator(task_id="work")
    again = driver.answer(task, "z")
    assert calls == []
    driver.answer(task, answer, suspended=again)
    assert calls == fired


def test_outcome_summary_bypasses_a_custom_xcom_backend(
    driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The API server cannot read such a backend. The default one needs no summary."""

    class Elsewhere(BaseXCom):
        @staticmethod
        def serialize_value(value: Any, **_: Any) -> str:
            return "s3://bucket/xcom"

    driver.answer(choose(), "a")
    assert driver.supervisor.xcom("ask", "handoff_outcome") is None
    for module in (task_runner, xcom):
        monkeypatch.setattr(module, "XCom", Elsewhere)
    driver.answer(choose(), "a")
    assert driver.supervisor.xcom("ask", "handoff") == "s3://bucket/xcom"
    reported = {"approval_key": "ask", "outcome": "answered", "code": None}
    assert driver.supervisor.xcom("ask", "handoff_outcome").items() >= reported.items()


def test_the_outcome_is_sent_for_the_note_of_the_run(driver: Driver) -> None:
    """This is opt-in. Names are escaped and kept on one line."""
    driver.answer(ask(ApprovalOperator), "Approve")
    assert driver.supervisor.xcom("ask", "handoff_note") is None
    task = ask(ApprovalOperator, note_on_run=True)
    ada = build_event("Approve", user={"id": "1", "name": "_ada_l\n\n# <b>"})
    driver.resume(task, driver.start(task), ada)
    assert driver.supervisor.xcom("ask", "handoff_note") == r"ask: approved by \_ada_l # \<b\>"
    driver.answer(task, "Reject", map_index=1)
    assert driver.supervisor.xcom("ask", "handoff_note", map_index=1) == "ask 1: rejected by ada"
