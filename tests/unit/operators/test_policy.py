"""Requests under a policy, run by Airflow's own task runner."""

from __future__ import annotations

import json
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from airflow.sdk import DAG, BaseOperator, TaskGroup
from dev.harness import ADA, PARKED, TIMEOUT, Driver, Outcome, event

from airflow_handoff._airflow import traces
from airflow_handoff.decorators import Question
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import ApprovalPolicy, EscalationStep, Group
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import LOOK_UP, NOTIFY
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
    HumanRejected,
)

BOB, CLEO = ({"id": "2", "name": "bob"}, {"id": "3", "name": "cleo"})
THREE = [ADA, BOB, CLEO]
HOUR = timedelta(hours=1)


class WorkOperator(BaseOperator):
    """Stands for the work downstream of a decision."""

    def execute(self, context: Any) -> None:
        """Do nothing."""


def ask(cls: type[HITLOperator] = ApprovalOperator, **arguments: Any) -> Any:
    """A request in a Dag of its own."""
    with DAG("d"):
        return cls(**{"task_id": "ask", "subject": "Go?", **arguments})


def vote(
    driver: Driver, task: Any, parked: Outcome, user: Any, option: str = "Approve", **params: Any
) -> Outcome:
    """Let *user* answer."""
    return driver.resume(task, parked, event(option, user=user, **params))


def late(driver: Driver, task: Any, parked: Outcome, after: timedelta) -> Outcome:
    """Let the timer of a park fire, with the question asked so long ago."""
    state = parked.handoff
    for name in ("asked_at", "deadline", "wakes_at"):
        if state[name]:
            moved = datetime.fromisoformat(state[name].replace("Z", "+00:00")) - after
            state[name] = moved.isoformat()
    return driver.resume_with(task, {"handoff": state, "event": TIMEOUT})


def asked(parked: Outcome) -> dict[str, Any]:
    """The state of a park, which must be one."""
    assert parked.state == PARKED, (parked.state, parked.error)
    return parked.handoff


# -- quorum


def test_two_of_three(driver: Driver) -> None:
    """The first vote parks again with its progress, the second decides; the result says who voted."""
    task = ask(required_approvals=2, assigned_users=THREE, body="Release 7")
    first = driver.start(task)
    assert driver.supervisor.row.body == "Release 7\n\n**0 of 2: no votes yet. Needs two more.**"
    second = vote(driver, task, first, ADA)
    assert [item["respondent"]["name"] for item in asked(second)["votes"]] == ["ada"]
    assert driver.supervisor.row.body == "Release 7\n\n**1 of 2: ada approved. Needs one more.**"
    assert [v["respondent"]["name"] for v in driver.supervisor.xcom("ask", "votes")] == ["ada"]
    assert second.handoff["digest"] == first.handoff["digest"]
    done = vote(driver, task, second, BOB)
    assert done.state == "success", done.error
    read = Answer.model_validate(driver.supervisor.xcom("ask"))
    assert read.approved
    assert (read.outcome, read.code, read.digest) == ("approved", None, first.handoff["digest"])
    assert [item.respondent.name for item in read.votes if item.respondent] == ["ada", "bob"]
    assert driver.supervisor.xcom("ask", "handoff")["outcome"] == "approved"


def test_groups(driver: Driver) -> None:
    """Two of finance and one of security; a resolver finds them, the row has their union."""
    people = {"group:finance": ["ada", "bob"], "group:security": [{"id": "3", "name": "cleo"}]}
    task = ask(groups={"finance": 2, "security": 1}, resolver=people)
    parked = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["ada", "bob", "3"]
    parked = vote(driver, task, parked, {"id": "ada", "name": "ada"})
    assert "Needs one more of finance and one more of security." in driver.supervisor.row.body
    parked = vote(driver, task, parked, {"id": "bob", "name": "bob"})
    assert vote(driver, task, parked, CLEO).state == "success"


# -- four eyes


def test_who_decided_before_does_not_decide_here(driver: Driver) -> None:
    """distinct_from names earlier gates, of ours or of the standard provider's."""
    with DAG("d"), TaskGroup("g"):
        first = ApprovalOperator(task_id="first", subject="?")
        other = WorkOperator(task_id="other")
        second = ApprovalOperator(task_id="second", subject="?", distinct_from=["first", "g.other"])
        first >> second
        other >> second
    assert vote(driver, first, driver.start(first), ADA).state == "success"
    driver.supervisor.xcoms["g.other", -1, "return_value"] = {"responded_by_user": BOB}
    parked = driver.start(second)
    parked = vote(driver, second, parked, ADA)
    assert "ada has decided g.first" in str(asked(parked)["refused"])
    parked = vote(driver, second, parked, BOB)
    assert "bob has decided g.other" in str(asked(parked)["refused"])
    assert vote(driver, second, parked, CLEO).state == "success"


def test_distinct_from_has_to_be_upstream() -> None:
    """Said when the Dag is parsed."""
    task = ask(distinct_from="nobody")
    with pytest.raises(InvalidQuestion, match=r"'nobody' .*upstream of 'ask'"):
        task.resolve_template_files()


def test_a_quorum_that_four_eyes_leave_nobody_for_is_not_asked(driver: Driver) -> None:
    """The numbers are in the message, and nobody was asked."""
    driver.triggered_by = "ada"
    task = ask(required_approvals=2, assigned_users=[ADA, BOB], allow_self_approval=False)
    failed = driver.start(task)
    assert "2 approvals required, but only 1 user may answer (1 excluded)." in str(failed.error)
    assert not driver.supervisor.of("CreateHITLDetailPayload")


# -- who


def finds(kind: str, name: str) -> Any:
    """A resolver."""
    if name == "broken":
        raise RuntimeError("no directory")
    return {"id": "9", "name": name} if name != "empty" else []


@pytest.mark.parametrize(
    "resolver", [finds, f"{__name__}.finds", {"role:ops": ["9"], "email:a@b.example": "9"}]
)
def test_a_resolver_names_people(driver: Driver, resolver: Any) -> None:
    """A callable, its path, or a mapping; for the other operators, too."""
    who = ["role:ops", {"email": "a@b.example"}]
    task = ask(HITLOperator, options=["a"], assigned_users=who, resolver=resolver)
    asked(driver.start(task))
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["9"]


@pytest.mark.parametrize(
    ("who", "words"),
    [("group:broken", "RuntimeError: no directory"), ("group:empty", "no users")],
)
def test_a_resolver_that_fails_fails_the_task_before_anybody_is_asked(
    driver: Driver, who: str, words: str
) -> None:
    """And says so."""
    failed = driver.start(
        ask(assigned_users=who, resolver=finds, notifiers=[lambda context: pytest.fail("asked")])
    )
    assert words in str(failed.error)
    assert "not created" in str(failed.error)
    assert not driver.supervisor.of("CreateHITLDetailPayload")


@pytest.mark.parametrize("timer", [False, True])
def test_people_whom_a_resolver_names_later_may_answer_from_the_next_park_on(
    driver: Driver, timer: bool
) -> None:
    """After a vote or a timer it is asked again; one that fails then changes nothing."""
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(required_approvals=2, assigned_users="group:ops", resolver=people, remind_every=HOUR)
    parked = driver.start(task)
    people["group:ops"] = [BOB, CLEO]
    parked = late(driver, task, parked, HOUR) if timer else vote(driver, task, parked, ADA)
    assert [person["name"] for person in asked(parked)["policy"]["first"]] == ["ada", "bob", "cleo"]
    people.clear()
    voters = (CLEO, BOB) if timer else (CLEO,)
    for person in voters:
        parked = vote(driver, task, parked, person)
    assert parked.state == "success", parked.error


@pytest.mark.parametrize("grown", [False, True])
def test_the_plugin_lets_a_waiting_task_look_up_who_may_answer(driver: Driver, grown: bool) -> None:
    """The open request names whoever has come since; no timer goes off, and nobody is told anything."""
    told: list[str] = []
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(
        assigned_users="group:ops",
        resolver=people,
        remind_every=HOUR,
        notifiers=[lambda context: told.append("asked")],
        response_timeout=9 * HOUR,
        on_timeout="fail",
    )
    parked = driver.start(task)
    if grown:
        people["group:ops"] = [BOB, CLEO]
    known = {**parked.handoff, "people_at": "2026-01-01T00:00:00Z"}
    parked = driver.resume_with(task, {"handoff": known, "event": {**TIMEOUT, LOOK_UP: True}})
    state = asked(parked)
    assert state["people_at"] > "2026-01-02"
    assert (state["reminders"], told) == (0, ["asked"])
    assert parked.timeout == pytest.approx(3600, abs=60)
    assert len(driver.supervisor.of("CreateHITLDetailPayload")) == 1 + grown
    names = [user.id for user in driver.supervisor.row.assigned_users]
    assert names == (["1", "2", "3"] if grown else ["1", "2"])


@pytest.mark.parametrize("options", [{}, {"required_approvals": 2}])
def test_who_is_given_a_place_is_told(driver: Driver, options: dict[str, Any]) -> None:
    """The api-server wakes the task for it; no timer goes off, with a policy or without."""
    told: list[str] = []
    notifiers = [lambda context: told.append("asked")]
    task = ask(assigned_users=["1", "2"], notifiers=notifiers, response_timeout=9 * HOUR, **options)
    parked = driver.start(task)
    parked = driver.resume_with(task, {"handoff": parked.handoff, "event": {**TIMEOUT, NOTIFY: True}})
    assert (asked(parked)["reminders"], told) == (0, ["asked", "asked"])


# -- not at all


@pytest.mark.parametrize("rule", ["{{ 50 < 100 }}", True, lambda context: True, "yes"])
def test_approved_by_rule(driver: Driver, rule: Any) -> None:
    """Nobody is asked, and the record says so."""
    done = driver.start(ask(approve_if=rule))
    assert done.state == "success", done.error
    read = Answer.model_validate(driver.supervisor.xcom("ask"))
    assert (read.approved, read.outcome, read.respondent) == (True, "approved_by_rule", None)
    assert not driver.supervisor.of("CreateHITLDetailPayload")


def test_a_rule_approves_though_nobody_can_be_found(driver: Driver) -> None:
    """Whom a directory that is down would have named is not asked anyway."""

    def down(kind: str, name: str) -> Any:
        raise OSError("the directory is down")

    who: dict[str, Any] = {"assigned_users": "group:ops", "resolver": down}
    done = driver.start(ask(approve_if="{{ 50 < 100 }}", **who))
    assert done.state == "success", done.error
    assert driver.supervisor.xcom("ask")["outcome"] == "approved_by_rule"
    failed = driver.start(ask(approve_if="{{ 500 < 100 }}", **who))
    assert "the directory is down" in str(failed.error)


@pytest.mark.parametrize("rule", ["{{ 500 < 100 }}", False, "", lambda context: None])
def test_a_rule_that_does_not_hold_asks(driver: Driver, rule: Any) -> None:
    """Somebody has to decide."""
    asked(driver.start(ask(approve_if=rule)))


def test_a_rule_that_is_neither_approves_nothing(driver: Driver) -> None:
    """A template that renders to anything else is a fault."""
    failed = driver.start(ask(approve_if="{{ 'maybe' }}"))
    assert '"approve_if" must be true or false' in str(failed.error)


# -- by when


def test_the_times_and_numbers_of_a_policy_may_be_templates(driver: Driver) -> None:
    """They are read when the task runs."""
    state = asked(
        driver.start(ask(remind_after="{{ 60 }}", remind_every="{{ 90 }}", required_approvals="{{ 2 }}"))
    )
    assert (state["policy"]["remind_after"], state["policy"]["remind_every"]) == ("PT1M", "PT1M30S")
    assert state["policy"]["required_approvals"] == 2


def test_case_late_timer_reminds_nobody(driver: Driver) -> None:
    """The answer came before the reminder went off, however late its task runs."""
    told: list[str] = []
    task = ask(assigned_users=[ADA], remind_after=HOUR, reminder_notifiers=lambda context: told.append("nag"))
    parked = driver.start(task)
    long_ago = (datetime.now(timezone.utc) - 5 * HOUR).isoformat()
    overdue = {**parked.handoff, "asked_at": long_ago, "wakes_at": long_ago}
    assert driver.resume_with(task, {"handoff": overdue, "event": event("Approve")}).state == "success"
    assert told == []


def test_reminders_and_escalation_park_again_without_writing_the_row(driver: Driver) -> None:
    """Timers never erase answers; each tells its people what it is."""
    told: list[tuple[str, str]] = []

    def teller(name: str) -> Any:
        def tell(context: Any) -> None:
            told.append((name, context.get("handoff", {}).get("event", "asked")))

        return tell

    task = ask(
        assigned_users=[ADA],
        notifiers=teller("people"),
        remind_after=HOUR,
        remind_every=HOUR,
        reminder_notifiers=teller("nag"),
        escalation=[
            EscalationStep(after=3 * HOUR, users=[BOB], notifiers=teller("boss")),
            EscalationStep(after=4 * HOUR, users=[CLEO]),
        ],
        escalated_notifiers=[teller("log")],
        answered_notifiers=[teller("log")],
        response_timeout=10 * HOUR,
        on_timeout="fail",
    )
    parked = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["1", "2", "3"]
    assert parked.timeout == pytest.approx(3600, abs=60)
    parked = late(driver, task, parked, HOUR)
    assert (asked(parked)["reminders"], parked.handoff["level"]) == (1, 0)
    parked = late(driver, task, parked, HOUR)
    assert asked(parked)["reminders"] == 2
    parked = late(driver, task, parked, HOUR)
    assert asked(parked)["level"] == 1
    parked = late(driver, task, parked, HOUR)
    assert asked(parked)["level"] == 2
    assert len(driver.supervisor.of("CreateHITLDetailPayload")) == 1
    done = vote(driver, task, parked, CLEO)
    assert done.state == "success"
    assert driver.supervisor.xcom("ask")["votes"][0]["level"] == 2
    assert told == [
        ("people", "asked"),
        ("nag", "reminded"),
        ("nag", "reminded"),
        ("log", "escalated"),
        ("boss", "escalated"),
        ("nag", "reminded"),
        ("log", "escalated"),
        ("people", "escalated"),
        ("nag", "reminded"),
        ("log", "answered"),
    ]


@pytest.mark.parametrize(("exclusive", "reminded"), [(False, ["people"]), (True, [])])
def test_a_reminder_that_is_due_with_an_escalation(
    driver: Driver, monkeypatch: pytest.MonkeyPatch, exclusive: bool, reminded: list[str]
) -> None:
    """Nobody is told twice, nobody is left out; who may not answer any more is not reminded."""
    monkeypatch.setattr(traces, "recording", lambda: True)
    told: list[tuple[str, str]] = []

    def people(context: Any) -> None:
        told.append(("people", context.get("handoff", {}).get("event", "asked")))

    def boss(context: Any) -> None:
        told.append(("boss", context["handoff"]["event"]))

    step = EscalationStep(after=HOUR, users=[BOB], notifiers=boss, exclusive=exclusive)
    last = EscalationStep(after=2 * HOUR, users=[CLEO])
    task = ask(assigned_users=[ADA], notifiers=people, remind_every=HOUR, escalation=[step, last])
    parked = late(driver, task, driver.start(task), HOUR)
    assert (asked(parked)["level"], parked.handoff["reminders"]) == (1, 1)
    assert told == [("people", "asked"), ("boss", "escalated"), *((who, "reminded") for who in reminded)]
    assert len([one for one in parked.handoff["events"] if "reminded" in one]) == len(reminded)
    told.clear()
    late(driver, task, parked, HOUR)
    assert told == [("people", "escalated")]


def test_a_method_is_one_notifier_however_often_it_is_named(driver: Driver) -> None:
    """Python makes another object of it each time."""

    class Pager:
        def __init__(self) -> None:
            self.told: list[str] = []

        def send(self, context: Any) -> None:
            self.told.append(context.get("handoff", {}).get("event", "asked"))

    pager = Pager()
    step = EscalationStep(after=HOUR, users=[BOB], notifiers=pager.send)
    task = ask(
        assigned_users=[ADA],
        notifiers=pager.send,
        remind_every=HOUR,
        escalation=step,
        escalated_notifiers=pager.send,
    )
    late(driver, task, driver.start(task), HOUR)
    assert pager.told == ["asked", "escalated"]


def test_that_the_time_is_up_is_told(driver: Driver) -> None:
    """To whom wants to know."""
    told: list[Any] = []
    task = ask(
        response_timeout=HOUR, on_timeout="skip", timeout_notifiers=[lambda c: told.append(c["handoff"])]
    )
    late(driver, task, driver.start(task), HOUR)
    assert [item["event"] for item in told] == ["timed_out"]


def test_on_timeout_default(driver: Driver) -> None:
    """The defaults, written as such; Airflow's row has none, so that no reminder takes them."""
    task = ask(HITLOperator, options=["a", "b"], defaults="b", response_timeout=HOUR, on_timeout="default")
    parked = driver.start(task)
    assert driver.supervisor.row.defaults is None
    done = late(driver, task, parked, HOUR)
    assert driver.supervisor.xcom("ask")["chosen_options"] == ["b"], done.error


# -- rejecting


def branching() -> Any:
    """An approval whose Reject runs repair, and whose Approve runs publish."""
    with DAG("d"):
        task = ApprovalOperator(task_id="ask", subject="Go?", on_reject="branch:repair")
        task >> [WorkOperator(task_id="publish"), WorkOperator(task_id="repair")]
    return task


@pytest.mark.parametrize(("option", "skipped"), [("Approve", ["repair"]), ("Reject", ["publish"])])
def test_on_reject_branch(driver: Driver, option: str, skipped: list[str]) -> None:
    """A Reject runs its branch, an Approve everything else."""
    task = branching()
    done = vote(driver, task, driver.start(task), ADA, option)
    assert done.state == "success", done.error
    assert driver.supervisor.xcom("ask", "skipmixin_key")["skipped"] == skipped
    assert driver.supervisor.xcom("ask")["outcome"] == ("approved" if option == "Approve" else "rejected")


# -- comments


def test_a_required_comment_is_a_field_of_the_page(driver: Driver) -> None:
    """Airflow's own page asks for it."""
    task = ask(comment="required")
    driver.start(task)
    assert driver.supervisor.row.params["comment"]["schema"]["minLength"] == 1


# -- after a worker's death


def test_votes_of_an_earlier_attempt_return(driver: Driver) -> None:
    """The plugin answers from the audit log; the level that was reached stays reached."""
    task = ask(required_approvals=2, retries=1)
    first = vote(driver, task, driver.start(task), ADA)
    kept = {**asked(first)["votes"][0], "level": 0}
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_votes_after_try_0"] = [kept]
    parked = driver.start(task)
    assert [item["respondent"]["name"] for item in asked(parked)["votes"]] == ["ada"]
    assert vote(driver, task, parked, BOB).state == "success"


def test_votes_return_after_airflow_has_put_the_task_off(driver: Driver) -> None:
    """Its Dag took too long to load when it was resumed: the same attempt begins anew, without kwargs."""
    task = ask(required_approvals=2)
    kept = asked(vote(driver, task, driver.start(task), ADA))["votes"]
    driver.rescheduled = 1
    driver.supervisor.xcoms["ask", -1, "handoff_votes_after_try_0"] = kept
    parked = driver.start(task)
    assert [item["respondent"]["name"] for item in asked(parked)["votes"]] == ["ada"]
    assert vote(driver, task, parked, BOB).state == "success"


def test_votes_of_an_earlier_attempt_return_though_the_group_has_grown(driver: Driver) -> None:
    """It is the same question, whoever is asked."""
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(required_approvals=2, assigned_users="group:ops", resolver=people, retries=1)
    parked = vote(driver, task, driver.start(task), ADA)
    kept = {**asked(parked)["votes"][0], "digest": parked.handoff["digest"]}
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_votes_after_try_0"] = [kept]
    people["group:ops"] = THREE
    assert vote(driver, task, driver.start(task), CLEO).state == "success"


def test_a_decision_of_an_earlier_attempt_stands(driver: Driver) -> None:
    """The worker died after the last vote: nobody is asked again."""
    task = ask(required_approvals=2, retries=1)
    votes = asked(vote(driver, task, driver.start(task), ADA))["votes"]
    votes.append({**votes[0], "respondent": BOB})
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_votes_after_try_0"] = votes
    rows = len(driver.supervisor.of("CreateHITLDetailPayload"))
    assert driver.start(task).state == "success"
    assert len(driver.supervisor.of("CreateHITLDetailPayload")) == rows


def test_a_clear_starts_from_nothing(driver: Driver) -> None:
    """A clear moves max_tries on: the votes before it are not asked for."""
    told: list[str] = []
    task = ask(
        required_approvals=2, retries=1, cancelled_notifiers=lambda c: told.append(c["handoff"]["event"])
    )
    driver.try_number, driver.max_tries = 2, 2
    assert asked(driver.start(task))["votes"] == []
    assert not [m for m in driver.supervisor.of("GetXCom") if m.key.startswith("handoff_votes")]
    assert told == ["cancelled"]


# -- writing it


def test_without_a_policy_nothing_changes(driver: Driver) -> None:
    """The result and the record have the keys that they had, and no others."""
    task = ask(comment=True)
    done = driver.answer(task, "Approve")
    assert done.state == "success"
    assert list(driver.supervisor.xcom("ask")) == [
        "chosen_options",
        "params_input",
        "responded_at",
        "responded_by_user",
        "timedout",
    ]
    kept = driver.supervisor.xcom("ask", "handoff")
    assert sorted(kept["answer"]) == [
        "channel",
        "chosen_options",
        "comment",
        "params_input",
        "responded_at",
        "respondent",
    ]
    assert sorted(kept) == [
        "answer",
        "approval_key",
        "code",
        "digest",
        "kind",
        "outcome",
        "timedout",
        "try_number",
        "voters",
        "votes",
    ]
    assert driver.supervisor.xcom("ask", "votes") is None


def test_a_policy_object_and_templates(driver: Driver) -> None:
    """What a policy object says is rendered as arguments are."""
    policy = ApprovalPolicy(
        required_approvals="{{ 1 + 1 }}",
        groups=[Group(name="ops", users="{{ 'ada' }}", required="{{ 1 }}")],
        remind_every="{{ 3600 }}",
    )
    rules = asked(driver.start(ask(policy=policy, assigned_users=["bob"])))["policy"]
    assert (rules["required_approvals"], rules["remind_every"]) == (2, "PT1H")
    assert [person["id"] for person in rules["first"]] == ["bob", "ada"]


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (
            {"required_approvals": 3, "assigned_users": [ADA, BOB]},
            "3 approvals required, but only 2 users may answer",
        ),
        ({"required_approvals": "many"}, "\"required_approvals\" must be a whole number, got 'many'"),
        ({"required_rejections": 0}, '"required_rejections" must be at least 1, got 0'),
        (
            {"assigned_users": "group:finance"},
            "group:finance is not a user",
        ),
        ({"on_timeout": "fail"}, 'needs a "response_timeout"'),
        ({"on_timeout": "approve", "response_timeout": HOUR}, "must be one of"),
        (
            {"on_timeout": "reject", "response_timeout": HOUR, "defaults": "Reject"},
            'cannot be combined with "defaults"',
        ),
        ({"on_timeout": "default", "response_timeout": HOUR}, 'needs "defaults"'),
        ({"on_reject": "skip", "fail_on_reject": True}, "cannot be combined with on_reject='skip'"),
        ({"on_reject": "branch:"}, '"on_reject" must be'),
        ({"max_rounds": 2}, '"max_rounds" needs "revise"'),
        ({"comment": "always"}, '"comment" must be True or one of'),
        (
            {"escalation": EscalationStep(after=2 * HOUR), "response_timeout": HOUR},
            "escalation after 2:00:00",
        ),
        (
            {"escalation": [EscalationStep(after=2 * HOUR), EscalationStep(after=HOUR)]},
            "must increase",
        ),
        (
            {"remind_every": 2 * HOUR, "response_timeout": HOUR},
            "remind_every 2:00:00",
        ),
        (
            {
                "required_approvals": 2,
                "assigned_users": [ADA, BOB],
                "escalation": EscalationStep(after=HOUR, users=[CLEO], exclusive=True),
            },
            "exclusive escalation step 1",
        ),
        (
            {"escalation": EscalationStep(after=HOUR, exclusive=True)},
            "step 1 is exclusive",
        ),
        (
            {"required_approvals": 2, "defaults": "Approve", "response_timeout": HOUR},
            'defaults="Approve" would approve with 0 of 2',
        ),
        (
            {"on_timeout": "default", "defaults": "Approve", "response_timeout": HOUR},
            'on_timeout="auto_approve"',
        ),
        ({"approve_if": "maybe"}, "\"approve_if\" must be true or false, got 'maybe'"),
        ({"policy": ApprovalPolicy(required_approvals=2), "required_approvals": 2}, "not both"),
        ({"policy": "two"}, "must be an ApprovalPolicy"),
        ({"allow_self_approval": "no"}, '"allow_self_approval" must be True or False'),
        ({"reminder_notifiers": ["x"]}, '"reminder_notifiers"'),
        ({"resolver": "no.such.thing", "assigned_users": "group:x"}, None),
    ],
)
def test_contradictions_are_refused_when_the_dag_is_parsed(
    arguments: dict[str, Any], words: str | None
) -> None:
    """With what was expected, what came, and the numbers."""
    if words is None:
        ask(**arguments)
        return
    with pytest.raises(InvalidQuestion) as error:
        ask(**arguments)
    assert words in str(error.value)
    mapped = {name: value for name, value in arguments.items() if name != "policy"}
    if "policy" in arguments:
        return
    with pytest.raises(InvalidQuestion) as error, DAG("d"):
        ApprovalOperator.partial(task_id="ask", **mapped).expand(subject=["a", "b"])
    assert words in str(error.value)


def test_a_reject_needs_a_task_to_run() -> None:
    """And the message names those that there are."""
    with DAG("d"):
        task = ApprovalOperator(task_id="ask", subject="?", on_reject="branch:repare")
        task >> WorkOperator(task_id="repair")
    with pytest.raises(InvalidQuestion, match=r"'branch:repare'.*'repair'"):
        task.resolve_template_files()


@pytest.mark.parametrize("cls", [HITLOperator, HITLBranchOperator, HITLEntryOperator])
def test_only_approvals_count_votes(cls: type[HITLOperator]) -> None:
    """Elsewhere anything can be chosen."""
    with pytest.raises(InvalidQuestion, match="ApprovalOperator only"):
        ask(cls, options=["a"], required_approvals=2)


def test_a_mapped_request_has_its_policy(driver: Driver) -> None:
    """partial takes the policy for all, expand for each."""
    with DAG("d"):
        mapped = ApprovalOperator.partial(task_id="ask", subject="?", assigned_users=THREE).expand(
            required_approvals=[1, 2]
        )
    assert mapped.operator_class is ApprovalOperator
    with pytest.raises(InvalidQuestion, match="4 approvals required"), DAG("d"):
        ApprovalOperator.partial(task_id="ask", subject="?", assigned_users=THREE).expand(
            required_approvals=[1, 4]
        )


def test_a_dag_with_a_policy_is_serialized() -> None:
    """Airflow stores it, templates, callables and mapped tasks included."""
    from airflow.serialization.serialized_objects import SerializedDAG

    policy = ApprovalPolicy(required_approvals=2, groups=[Group(name="a", users=["x", "y"])], revise=print)
    with DAG("d", schedule=None) as dag:
        ApprovalOperator(task_id="one", subject="?", policy=policy, escalation=EscalationStep(after=HOUR))
        ApprovalOperator.partial(task_id="two", policy=policy, on_reject="fail").expand(subject=["a"])
    to_dict = getattr(SerializedDAG, "to_dict", None)
    if to_dict is None:
        from airflow.serialization.serialized_objects import DagSerialization

        to_dict = DagSerialization.to_dict
    first, again = to_dict(dag), to_dict(dag)
    assert first == again
    assert " at 0x" not in str(first)


# -- several approvals


def summed(**arguments: Any) -> tuple[Any, Any]:
    """A mapped approval, a summary after it, and work after that."""
    with DAG("d"):
        mapped = ApprovalOperator.partial(task_id="ask").expand(subject=["a", "b", "c"])
        summary = ApprovalSummaryOperator(task_id="sum", **arguments)
        mapped >> summary >> WorkOperator(task_id="publish")
    return mapped, summary


@pytest.mark.parametrize(
    ("require", "outcomes", "outcome"),
    [
        ("all", "AAA", "approved"),
        ("all", "AAR", "rejected"),
        ("all", "AA-", "rejected"),
        ("majority", "AAR", "approved"),
        ("majority", "AR-", "rejected"),
        ("any", "RRA", "approved"),
        ("any", "RRR", "rejected"),
        (2, "AAR", "approved"),
        (2, "ARR", "rejected"),
    ],
)
def test_a_summary_decides_by_count(driver: Driver, require: Any, outcomes: str, outcome: str) -> None:
    """It counts what every instance has kept, and skips or goes on."""
    _, summary = summed(require=require)
    driver.supervisor.counts["ask"] = 3
    for index, what in enumerate(outcomes):
        if what != "-":
            kept = {"outcome": {"A": "approved", "R": "rejected"}[what]}
            driver.supervisor.xcoms["ask", index, "handoff"] = kept
    done = driver.start(summary)
    assert done.state == "success", done.error
    found = driver.supervisor.xcom("sum")
    assert (found["outcome"], found["total"]) == (outcome, 3)
    skipped = driver.supervisor.xcom("sum", "skipmixin_key")
    assert (skipped or {}).get("skipped") == (["publish"] if outcome == "rejected" else None)


def test_a_summary_may_fail_and_approves_nothing_out_of_nothing(driver: Driver) -> None:
    """There was no approval at all."""
    _, summary = summed(require="all", on_reject="fail")
    driver.supervisor.counts["ask"] = 0
    assert isinstance(driver.start(summary).error, HumanRejected)
    for wrong in ({"require": "most"}, {"require": 0}, {"require": True}, {"on_reject": "stop"}):
        with pytest.raises(InvalidQuestion):
            summed(**wrong)


@pytest.mark.parametrize("everything", [False, True])
def test_a_reject_leaves_a_summary_its_decision(driver: Driver, everything: bool) -> None:
    """Neither the summary nor what comes after it is skipped by one of several approvals."""
    with DAG("d"):
        ask_ = ApprovalOperator(task_id="ask", subject="?", ignore_downstream_trigger_rules=everything)
        summary = ApprovalSummaryOperator(task_id="sum")
        ask_ >> summary >> WorkOperator(task_id="publish")
        ask_ >> WorkOperator(task_id="other")
    assert driver.answer(ask_, "Reject").state == "success"
    assert driver.supervisor.xcom("ask", "skipmixin_key")["skipped"] == ["other"]


# -- delegation


def test_a_delegation_is_read_at_the_park(driver: Driver) -> None:
    """Without the plugin it takes effect then: the row names both, and the vote is the giver's."""
    until = (datetime.now(timezone.utc) + HOUR).isoformat()
    driver.supervisor.variables["handoff_delegations"] = json.dumps(
        [
            {"from": "ada", "to": "dan", "until": until},
            {"from": "ada", "to": "eve", "until": "2020-01-01T00:00:00+00:00"},
            {"from": "somebody", "to": "fay", "until": until},
            {"broken": True},
        ]
    )
    task = ask(assigned_users=[ADA, BOB], required_approvals=2)
    parked = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["1", "2", "dan"]
    state = {**parked.handoff, "delegations": [["ada", "dan", "2100-01-01T00:00:00+00:00"]]}
    answer = event("Approve", user={"id": "dan", "name": "dan"})
    parked = driver.resume_with(task, {"handoff": state, "event": answer})
    assert "dan for ada approved" in driver.supervisor.row.body
    assert asked(parked)["votes"][0]["on_behalf_of"]["name"] == "ada"


def test_case_one_question(driver: Driver) -> None:
    """``revise`` may return the Question of the decorators, too; what it leaves out stays."""
    task = ask(body="Chairs", revise=lambda context, comment: Question(subject=comment, form={"amount": 300}))
    parked = driver.answer(task, "Reject", comment="300 are enough?")
    assert parked.state == PARKED, parked.error
    row = driver.supervisor.row
    assert (row.subject, row.body, row.params["amount"]["value"]) == ("300 are enough?", "Chairs", 300)
    task = ask(revise=lambda context, comment: Question(subject="Less?", assigned_users=["ada"]))
    failed = driver.answer(task, "Reject", comment="No")
    assert "not assigned_users" in str(failed.error)
