"""Recovery of answers that were accepted before Airflow rescheduled their task."""

from __future__ import annotations

import uuid
from datetime import timedelta
from typing import Any

import pytest
from airflow.sdk import DAG
from dev.harness import ADA, SUSPENDED, TIMEOUT, WHEN, Driver, Outcome, build_event

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.conversation import AskingFunctionOperator, ask
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator, HumanTimeout
from airflow_handoff.operators.taskflow import ApprovalFunctionOperator, create_decorator


def choose(cls: type[HITLOperator] = HITLOperator, **arguments: Any) -> Any:
    """A request with options a and b."""
    with DAG("d"):
        return cls(**{"task_id": "ask", "subject": "Go?", "options": ["a", "b"], **arguments})


def put_off(driver: Driver, suspended: Outcome, *given: dict[str, Any], name: str = "ask") -> None:
    """Reschedule the task as it resumes, with these answers in the audit log."""
    assert suspended.state == SUSPENDED, suspended.error
    common = {"respondent": ADA, "responded_at": WHEN.isoformat(), "digest": suspended.handoff["digest"]}
    driver.rescheduled = 1
    driver.supervisor.xcoms[name, -1, "handoff_past_events_after_try_0"] = {
        "events": [{**common, **one} for one in given]
    }


def test_answer_without_a_policy_is_recovered(driver: Driver) -> None:
    """Its form values and respondent are kept, also in later attempts."""
    driver.try_number, gate = 2, choose(params={"n": 3}, retries=2)
    answer = {"chosen_options": ["b"], "params_input": {"n": 4}, "comment": "fine", "stands": True}
    put_off(driver, driver.start(gate), answer)
    done = driver.start(gate)
    assert done.state == "success", done.error
    found = driver.supervisor.xcom("ask")
    assert (found["chosen_options"], found["params_input"]) == (["b"], {"n": 4})
    assert (found["responded_by_user"], found["comment"]) == (ADA, "fine")
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == 1


@pytest.mark.parametrize(
    "answer",
    [
        {"chosen_options": ["a"]},
        {"chosen_options": ["a"], "stands": True, "digest": "of another question"},
        {"chosen_options": ["c"], "stands": True},
    ],
    ids=["refused in the task", "another question", "not offered"],
)
def test_invalid_answer_is_not_recovered(driver: Driver, answer: dict[str, Any]) -> None:
    """The request had reopened before the reschedule."""
    gate = choose()
    put_off(driver, driver.start(gate), answer)
    assert driver.start(gate).state == SUSPENDED


def test_answer_rejected_by_a_subclass_is_not_recovered(driver: Driver) -> None:
    """This applies to votes too."""

    class StrictOperator(ApprovalOperator):
        """Treats every approval as invalid."""

        def validate_chosen_options(self, chosen_options: list[str]) -> None:
            """Raise a validation error."""
            raise ValueError("not today")

    for more in ({}, {"required_approvals": 2}):
        with DAG("d"):
            gate = StrictOperator(task_id="ask", subject="Go?", **more)
        driver.rescheduled = 0
        put_off(driver, driver.start(gate), {"chosen_options": ["Approve"], "stands": True})
        again = driver.start(gate)
        assert again.state == SUSPENDED, again.error
        assert again.handoff["votes"] == []


@pytest.mark.parametrize(("max_tries", "state"), [(2, SUSPENDED), (1, "success")], ids=["a clear", "a retry"])
def test_answers_are_recovered_until_a_clear(driver: Driver, max_tries: int, state: str) -> None:
    """A clear asks again and resets Airflow's reschedule count."""
    gate = choose(retries=1)
    put_off(driver, driver.start(gate), {"chosen_options": ["a"], "stands": True})
    driver.try_number, driver.max_tries, driver.rescheduled = 2, max_tries, 0
    assert driver.start(gate).state == state


@pytest.mark.parametrize("same", [True, False])
def test_recovered_approval_applies_only_to_the_same_result(driver: Driver, same: bool) -> None:
    """The function runs again and may return a different value."""
    returned = [{"to": "Mira", "amount": 42}]

    def draft() -> dict[str, Any]:
        return returned[-1]

    with DAG("d"):
        gate = create_decorator(
            ApprovalFunctionOperator, draft, {"task_id": "ask", "retries": 1, "body": "Pay?"}
        )()
    put_off(driver, driver.start(gate.operator), {"chosen_options": ["Approve"], "stands": True})
    driver.try_number, driver.rescheduled = 2, 0
    if not same:
        returned.append({"to": "Olaf", "amount": 4200})
    again = driver.start(gate.operator)
    assert again.state == ("success" if same else SUSPENDED), again.error
    assert driver.supervisor.xcom("ask") == (returned[0] if same else None)


@pytest.mark.parametrize(
    ("changed", "fits"),
    [
        ({}, True),
        ({"body": "**1 of 2: ada approved. Needs one more.**"}, False),
        ({"body": "Pay Olaf."}, False),
        ({"subject": "Sell?"}, False),
        ({"options": ["a", "c"]}, False),
    ],
)
def test_answer_given_without_handoff_is_matched_by_its_row(
    driver: Driver, changed: dict[str, Any], fits: bool
) -> None:
    """It was not validated and has no digest."""
    gate = choose()
    asked = {"subject": "Go?", "body": None, "options": ["a", "b"], **changed}
    given = {"chosen_options": ["b"], "stands": True, "digest": None, "asked": asked}
    put_off(driver, driver.start(gate), given)
    again = driver.start(gate)
    assert again.state == ("success" if fits else SUSPENDED), again.error


@pytest.mark.parametrize(
    "body",
    ["**1 of 2: ada approved. Needs one more.**", "**Approvals required: 2. Earlier votes: ada approved.**"],
)
def test_a_vote_count_in_the_row_is_ignored_with_a_policy(driver: Driver, body: str) -> None:
    """Only tasks with a policy append one."""
    gate = choose(comment="required")
    asked = {"subject": "Go?", "body": body, "options": ["a", "b"]}
    given = {"chosen_options": ["b"], "comment": "fine", "stands": True, "digest": None, "asked": asked}
    put_off(driver, driver.start(gate), given)
    assert driver.start(gate).state == "success"


def test_answer_under_a_policy_without_votes_is_recovered(driver: Driver) -> None:
    """A policy that counts no votes loses no answer either."""
    gate = choose(comment="required", retries=1)
    put_off(driver, driver.start(gate), {"chosen_options": ["a"], "comment": "fine", "stands": True})
    assert driver.start(gate).state == "success"


def test_vote_authorized_by_the_auth_manager_is_recovered(driver: Driver) -> None:
    """Audit log entries were already authorized."""
    people = [ADA, {"id": "2", "name": "bob"}]
    with DAG("d"):
        gate = ApprovalOperator(task_id="ask", subject="Go?", required_approvals=2, assigned_users=people)
    deputy = {"id": "9", "name": "deputy"}
    put_off(driver, driver.start(gate), {"chosen_options": ["Approve"], "respondent": deputy})
    again = driver.start(gate)
    assert [vote["respondent"]["name"] for vote in again.handoff["votes"]] == ["deputy"]


def test_recovered_delegate_vote_keeps_its_slot(driver: Driver) -> None:
    """Otherwise the delegator could vote too. The delegation may have expired."""
    bob, cleo = {"id": "2", "name": "bob"}, {"id": "3", "name": "cleo"}
    with DAG("d"):
        gate = ApprovalOperator(task_id="ask", subject="Go?", required_approvals=2, assigned_users=[ADA, bob])
    vote = {"chosen_options": ["Approve"], "respondent": cleo, "on_behalf_of": ADA}
    put_off(driver, driver.start(gate), vote)
    again = driver.start(gate)
    assert [vote["on_behalf_of"] for vote in again.handoff["votes"]] == [ADA]
    refused = driver.resume(gate, again, build_event("Approve", user=ADA))
    assert refused.state == SUSPENDED
    assert "cleo approved for ada" in str(refused.handoff["refused"])


def test_recovered_answer_reaches_execute_complete(driver: Driver) -> None:
    """Subclasses may override this method."""

    class FirstOperator(HITLOperator):
        """Returns only the choice."""

        def execute_complete(self, context: Any, event: dict[str, Any]) -> Any:
            """Shorten the result."""
            return super().execute_complete(context, event)["chosen_options"][0]

    gate = choose(FirstOperator)
    put_off(driver, driver.start(gate), {"chosen_options": ["b"], "stands": True})
    done = driver.start(gate)
    assert (done.state, driver.supervisor.xcom("ask")) == ("success", "b"), done.error


def test_callback_is_recovered(driver: Driver) -> None:
    """The sender received a 200 and will not retry."""
    with DAG("d"):
        paid = ExternalCallbackOperator(task_id="ask")
    values = {callback.STATUS: "success", callback.PAYLOAD: {"id": 7}}
    system = {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    answer = {
        "chosen_options": [callback.RECEIVED],
        "params_input": values,
        "respondent": system,
        "stands": True,
    }
    put_off(driver, driver.start(paid), answer)
    assert driver.start(paid).state == "success"
    assert driver.supervisor.xcom("ask") == {"id": 7}


@pytest.mark.parametrize("answered", [True, False])
def test_fatal_callback_awaiting_a_decision_is_recovered(driver: Driver, answered: bool) -> None:
    """The sender will not retry, and Airflow clears the stored payload."""
    with DAG("d"):
        paid = ExternalCallbackOperator(task_id="ask", on_fatal="hitl_escalate")
    by = {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    fatal = {
        **build_event(callback.RECEIVED, status="fatal", payload={"reason": "lost"}),
        "responded_by_user": by,
    }
    asked = driver.resume(paid, driver.start(paid), fatal)
    put_off(driver, asked, *([{"chosen_options": ["Approve"], "stands": True}] if answered else []))
    driver.supervisor.xcoms.pop(("ask", -1, "fatal"))
    again = driver.start(paid)
    if not answered:
        assert again.handoff["kind"] == "approval", "it is a person who is asked again"
        again = driver.resume(paid, again, build_event("Approve"))
    assert again.state == "success", again.error
    assert driver.supervisor.xcom("ask") == {"reason": "lost"}
    assert driver.supervisor.variables == {}


def test_fatal_callback_is_discarded_by_a_clear(driver: Driver) -> None:
    """The task waits for a new callback."""
    with DAG("d"):
        paid = ExternalCallbackOperator(task_id="ask", on_fatal="hitl_escalate")
    by = {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    fatal = {**build_event(callback.RECEIVED, status="fatal", payload=None), "responded_by_user": by}
    assert driver.resume(paid, driver.start(paid), fatal).handoff["kind"] == "approval"
    driver.ti_id = uuid.uuid4()
    assert driver.start(paid).handoff["kind"] == "callback"
    assert driver.supervisor.variables == {}


def test_a_function_that_asks_keeps_all_its_answers(driver: Driver) -> None:
    """The function runs again and replays the answers from before the reschedule."""

    def plan() -> str:
        where = ask("Where to?", options=["sea", "hills"]).choice
        return f"{where}, {ask('When?', options=['now', 'later']).choice}"

    with DAG("d"):
        trip = create_decorator(AskingFunctionOperator, plan, {"task_id": "ask"})().operator
    first = driver.start(trip)
    put_off(driver, first, {"chosen_options": ["sea"], "stands": True})
    second = driver.start(trip)
    assert second.handoff["question"]["subject"] == "When?"
    put_off(
        driver,
        second,
        {"chosen_options": ["sea"], "digest": first.handoff["digest"]},
        {"chosen_options": ["later"], "stands": True},
    )
    assert driver.start(trip).state == "success"
    assert driver.supervisor.xcom("ask") == "sea, later"


def test_timed_out_question_does_not_discard_later_answers(driver: Driver) -> None:
    """Timeouts are not in the audit log, so only that question is asked again."""

    def plan() -> str:
        try:
            where = ask("Where to?", options=["sea", "hills"], response_timeout=timedelta(hours=1)).choice
        except HumanTimeout:
            where = "anywhere"
        return f"{where}, {ask('When?', options=['now', 'later']).choice}"

    with DAG("d"):
        trip = create_decorator(AskingFunctionOperator, plan, {"task_id": "ask"})().operator
    second = driver.resume(trip, driver.start(trip), TIMEOUT)
    assert second.handoff["question"]["subject"] == "When?"
    put_off(driver, second, {"chosen_options": ["later"], "stands": True})
    again = driver.start(trip)
    assert again.handoff["question"]["subject"] == "Where to?"
    assert driver.resume(trip, again, TIMEOUT).state == "success"
    assert driver.supervisor.xcom("ask") == "anywhere, later"


def test_repeated_question_does_not_reuse_its_answer(driver: Driver) -> None:
    """When a subclass asks again on resume, the row still has the previous answer."""

    class UntilDoneOperator(HITLOperator):
        """Asks until it is told to stop."""

        def execute_complete(self, context: Any, event: dict[str, Any]) -> Any:
            """Ask the same again, or be done."""
            answer = super().execute_complete(context, event)
            return self.execute(context) if answer["chosen_options"] == ["a"] else answer

    driver.try_number = 2
    suspended = driver.start(choose(UntilDoneOperator, retries=1))
    put_off(driver, suspended, {"chosen_options": ["a"], "stands": True})
    for again in (
        driver.resume(choose(UntilDoneOperator, retries=1), suspended, build_event("a")),
        driver.start(choose(UntilDoneOperator, retries=1)),  # The worker died with this answer.
    ):
        assert again.state == SUSPENDED, again.error
    assert driver.resume(choose(UntilDoneOperator, retries=1), again, build_event("b")).state == "success"
