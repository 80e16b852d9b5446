"""Requests under a policy, run by Airflow's own task runner."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from airflow.sdk import DAG, BaseOperator, TaskGroup
from dev.harness import ADA, SUSPENDED, TIMEOUT, Driver, Outcome, build_event

from airflow_handoff._airflow import traces
from airflow_handoff.decorators import Question
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy import ApprovalPolicy, EscalationStep, Group
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import NOTIFY_KEY, REFRESH_ASSIGNEES_KEY
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    HITLBranchOperator,
    HITLEntryOperator,
    HITLOperator,
    HumanRejected,
)

pytestmark = pytest.mark.slow

BOB, CLEO = ({"id": "2", "name": "bob"}, {"id": "3", "name": "cleo"})
THREE = [ADA, BOB, CLEO]
HOUR = timedelta(hours=1)


class WorkOperator(BaseOperator):
    """A downstream task."""

    def execute(self, context: Any) -> None:
        """Do nothing."""


def ask(cls: type[HITLOperator] = ApprovalOperator, **arguments: Any) -> Any:
    """A request in a Dag of its own."""
    with DAG("d"):
        return cls(**{"task_id": "ask", "subject": "Go?", **arguments})


def vote(
    driver: Driver, task: Any, suspended: Outcome, user: Any, option: str = "Approve", **params: Any
) -> Outcome:
    """Let *user* answer."""
    return driver.resume(task, suspended, build_event(option, user=user, **params))


def late(driver: Driver, task: Any, suspended: Outcome, after: timedelta) -> Outcome:
    """Fire the timer of a request of the given age."""
    state = suspended.handoff
    for name in ("asked_at", "deadline", "wakes_at"):
        if state[name]:
            moved = datetime.fromisoformat(state[name].replace("Z", "+00:00")) - after
            state[name] = moved.isoformat()
    return driver.resume_with(task, {"handoff": state, "event": TIMEOUT})


def asked(suspended: Outcome) -> dict[str, Any]:
    """The state of a task, which must be suspended."""
    assert suspended.state == SUSPENDED, (suspended.state, suspended.error)
    return suspended.handoff


# Quorum


def test_two_of_three(driver: Driver) -> None:
    """The first vote updates the progress and the second decides. The result lists the voters."""
    task = ask(required_approvals=2, assigned_users=THREE, body="Release 7")
    first = driver.start(task)
    assert driver.supervisor.row.body == "Release 7"
    second = vote(driver, task, first, ADA)
    assert [item["respondent"]["name"] for item in asked(second)["votes"]] == ["ada"]
    assert (
        driver.supervisor.row.body == "Release 7\n\n**Approvals required: 2. Earlier votes: ada approved.**"
    )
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
    """A resolver finds the finance and security members, and the row lists all of them."""
    people = {"group:finance": ["ada", "bob"], "group:security": [{"id": "3", "name": "cleo"}]}
    task = ask(groups={"finance": 2, "security": 1}, resolver=people)
    suspended = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["ada", "bob", "3"]
    suspended = vote(driver, task, suspended, {"id": "ada", "name": "ada"})
    assert "Approvals required: 3." in driver.supervisor.row.body
    suspended = vote(driver, task, suspended, {"id": "bob", "name": "bob"})
    assert vote(driver, task, suspended, CLEO).state == "success"


# Separation of duties


def test_distinct_from_excludes_earlier_approvers(driver: Driver) -> None:
    """It accepts Handoff and standard operators."""
    with DAG("d"), TaskGroup("g"):
        first = ApprovalOperator(task_id="first", subject="?")
        other = WorkOperator(task_id="other")
        second = ApprovalOperator(task_id="second", subject="?", distinct_from=["first", "g.other"])
        first >> second
        other >> second
    assert vote(driver, first, driver.start(first), ADA).state == "success"
    driver.supervisor.xcoms["g.other", -1, "return_value"] = {"responded_by_user": BOB}
    suspended = driver.start(second)
    suspended = vote(driver, second, suspended, ADA)
    assert "ada has decided g.first" in str(asked(suspended)["refused"])
    suspended = vote(driver, second, suspended, BOB)
    assert "bob has decided g.other" in str(asked(suspended)["refused"])
    assert vote(driver, second, suspended, CLEO).state == "success"


def test_distinct_from_has_to_be_upstream() -> None:
    """This is checked at parse time."""
    task = ask(distinct_from="nobody")
    with pytest.raises(InvalidQuestion, match=r"'nobody' .*upstream of 'ask'"):
        task.resolve_template_files()


def test_quorum_made_unreachable_by_exclusions_fails(driver: Driver) -> None:
    """The message has the counts, and no request opens."""
    driver.triggered_by = "ada"
    task = ask(required_approvals=2, assigned_users=[ADA, BOB], allow_self_approval=False)
    failed = driver.start(task)
    assert "2 approvals required, but only 1 user may answer (1 excluded)." in str(failed.error)
    assert "Add an assignee" in driver.supervisor.xcoms["ask", -1, "handoff_not_opened"]


# Assignees


def finds(kind: str, name: str) -> Any:
    """A resolver."""
    if name == "broken":
        raise RuntimeError("no directory")
    return {"id": "9", "name": name} if name != "empty" else []


@pytest.mark.parametrize(
    "resolver", [finds, f"{__name__}.finds", {"role:ops": ["9"], "email:a@b.example": "9"}]
)
def test_resolver_returns_assignees(driver: Driver, resolver: Any) -> None:
    """It can be a callable, an import path or a mapping, for any operator."""
    who = ["role:ops", {"email": "a@b.example"}]
    task = ask(HITLOperator, options=["a"], assigned_users=who, resolver=resolver)
    asked(driver.start(task))
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["9"]


@pytest.mark.parametrize(
    ("who", "words"),
    [("group:broken", "RuntimeError: no directory"), ("group:empty", "no users")],
)
def test_resolver_error_fails_before_the_request_opens(driver: Driver, who: str, words: str) -> None:
    """The message names the cause."""
    failed = driver.start(
        ask(assigned_users=who, resolver=finds, notifiers=[lambda context: pytest.fail("asked")])
    )
    assert words in str(failed.error)
    assert "not created" in str(failed.error)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


@pytest.mark.parametrize("timer", [False, True])
def test_resolver_runs_again_on_resume(driver: Driver, timer: bool) -> None:
    """It runs after each vote or timer, and errors are then ignored."""
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(required_approvals=2, assigned_users="group:ops", resolver=people, remind_every=HOUR)
    suspended = driver.start(task)
    people["group:ops"] = [BOB, CLEO]
    suspended = late(driver, task, suspended, HOUR) if timer else vote(driver, task, suspended, ADA)
    assert [person["name"] for person in asked(suspended)["policy"]["first"]] == ["ada", "bob", "cleo"]
    people.clear()
    voters = (CLEO, BOB) if timer else (CLEO,)
    for person in voters:
        suspended = vote(driver, task, suspended, person)
    assert suspended.state == "success", suspended.error


@pytest.mark.parametrize("grown", [False, True])
def test_plugin_can_refresh_assignees(driver: Driver, grown: bool) -> None:
    """New members are added without firing timers or notifiers."""
    notified: list[str] = []
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(
        assigned_users="group:ops",
        resolver=people,
        remind_every=HOUR,
        notifiers=[lambda context: notified.append("asked")],
        response_timeout=9 * HOUR,
        on_timeout="fail",
    )
    suspended = driver.start(task)
    if grown:
        people["group:ops"] = [BOB, CLEO]
    known = {**suspended.handoff, "people_at": "2026-01-01T00:00:00Z"}
    suspended = driver.resume_with(
        task, {"handoff": known, "event": {**TIMEOUT, REFRESH_ASSIGNEES_KEY: True}}
    )
    state = asked(suspended)
    assert state["people_at"] > "2026-01-02"
    assert (state["reminders"], notified) == (0, ["asked"])
    assert suspended.timeout == pytest.approx(3600, abs=60)
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == 1 + grown
    names = [user.id for user in driver.supervisor.row.assigned_users]
    assert names == (["1", "2", "3"] if grown else ["1", "2"])


@pytest.mark.parametrize("options", [{}, {"required_approvals": 2}])
def test_new_assignee_is_notified(driver: Driver, options: dict[str, Any]) -> None:
    """The API server resumes the task without firing a timer, with or without a policy."""
    notified: list[str] = []
    notifiers = [lambda context: notified.append("asked")]
    task = ask(assigned_users=["1", "2"], notifiers=notifiers, response_timeout=9 * HOUR, **options)
    suspended = driver.start(task)
    suspended = driver.resume_with(
        task, {"handoff": suspended.handoff, "event": {**TIMEOUT, NOTIFY_KEY: True}}
    )
    assert (asked(suspended)["reminders"], notified) == (0, ["asked", "asked"])


# Automatic approval


@pytest.mark.parametrize("rule", ["{{ 50 < 100 }}", True, lambda context: True, "yes"])
def test_approved_by_rule(driver: Driver, rule: Any) -> None:
    """No request opens, and the outcome records the rule."""
    done = driver.start(ask(approve_if=rule))
    assert done.state == "success", done.error
    read = Answer.model_validate(driver.supervisor.xcom("ask"))
    assert (read.approved, read.outcome, read.respondent) == (True, "approved_by_rule", None)
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")


def test_auto_approval_does_not_need_the_resolver(driver: Driver) -> None:
    """It works while the directory is down."""

    def down(kind: str, name: str) -> Any:
        raise OSError("the directory is down")

    who: dict[str, Any] = {"assigned_users": "group:ops", "resolver": down}
    done = driver.start(ask(approve_if="{{ 50 < 100 }}", **who))
    assert done.state == "success", done.error
    assert driver.supervisor.xcom("ask")["outcome"] == "approved_by_rule"
    failed = driver.start(ask(approve_if="{{ 500 < 100 }}", **who))
    assert "the directory is down" in str(failed.error)


@pytest.mark.parametrize("rule", ["{{ 500 < 100 }}", False, "", lambda context: None])
def test_false_rule_opens_a_request(driver: Driver, rule: Any) -> None:
    """If the rule is false, the task asks a user instead of approving automatically."""
    asked(driver.start(ask(approve_if=rule)))


def test_non_boolean_rule_fails(driver: Driver) -> None:
    """A template must render to true or false."""
    failed = driver.start(ask(approve_if="{{ 'maybe' }}"))
    assert '"approve_if" must be true or false' in str(failed.error)


# Timers


def test_the_times_and_numbers_of_a_policy_may_be_templates(driver: Driver) -> None:
    """They are read when the task runs."""
    state = asked(
        driver.start(ask(remind_after="{{ 60 }}", remind_every="{{ 90 }}", required_approvals="{{ 2 }}"))
    )
    assert (state["policy"]["remind_after"], state["policy"]["remind_every"]) == ("PT1M", "PT1M30S")
    assert state["policy"]["required_approvals"] == 2


def test_no_reminder_is_sent_after_an_answer(driver: Driver) -> None:
    """This holds however late the task resumes."""
    notified: list[str] = []
    task = ask(
        assigned_users=[ADA], remind_after=HOUR, reminder_notifiers=lambda context: notified.append("nag")
    )
    suspended = driver.start(task)
    long_ago = (datetime.now(UTC) - 5 * HOUR).isoformat()
    overdue = {**suspended.handoff, "asked_at": long_ago, "wakes_at": long_ago}
    assert driver.resume_with(task, {"handoff": overdue, "event": build_event("Approve")}).state == "success"
    assert notified == []


def test_timers_do_not_rewrite_the_row(driver: Driver) -> None:
    """They never erase an answer, and each sends its own event."""
    notified: list[tuple[str, str]] = []

    def teller(name: str) -> Any:
        def tell(context: Any) -> None:
            notified.append((name, context.get("handoff", {}).get("event", "asked")))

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
    suspended = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["1", "2", "3"]
    assert suspended.timeout == pytest.approx(3600, abs=60)
    suspended = late(driver, task, suspended, HOUR)
    assert (asked(suspended)["reminders"], suspended.handoff["level"]) == (1, 0)
    suspended = late(driver, task, suspended, HOUR)
    assert asked(suspended)["reminders"] == 2
    suspended = late(driver, task, suspended, HOUR)
    assert asked(suspended)["level"] == 1
    suspended = late(driver, task, suspended, HOUR)
    assert asked(suspended)["level"] == 2
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == 1
    done = vote(driver, task, suspended, CLEO)
    assert done.state == "success"
    assert driver.supervisor.xcom("ask")["votes"][0]["level"] == 2
    assert notified == [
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
    """Each eligible user is notified exactly once."""
    monkeypatch.setattr(traces, "is_recording", lambda: True)
    notified: list[tuple[str, str]] = []

    def people(context: Any) -> None:
        notified.append(("people", context.get("handoff", {}).get("event", "asked")))

    def boss(context: Any) -> None:
        notified.append(("boss", context["handoff"]["event"]))

    step = EscalationStep(after=HOUR, users=[BOB], notifiers=boss, exclusive=exclusive)
    last = EscalationStep(after=2 * HOUR, users=[CLEO])
    task = ask(assigned_users=[ADA], notifiers=people, remind_every=HOUR, escalation=[step, last])
    suspended = late(driver, task, driver.start(task), HOUR)
    assert (asked(suspended)["level"], suspended.handoff["reminders"]) == (1, 1)
    assert notified == [("people", "asked"), ("boss", "escalated"), *((who, "reminded") for who in reminded)]
    assert len([one for one in suspended.handoff["events"] if "reminded" in one]) == len(reminded)
    notified.clear()
    late(driver, task, suspended, HOUR)
    assert notified == [("people", "escalated")]


def test_bound_method_notifiers_are_deduplicated(driver: Driver) -> None:
    """Python creates a new object on each access."""

    class Pager:
        def __init__(self) -> None:
            self.notified: list[str] = []

        def send(self, context: Any) -> None:
            self.notified.append(context.get("handoff", {}).get("event", "asked"))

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
    assert pager.notified == ["asked", "escalated"]


def test_timeout_sends_a_notification(driver: Driver) -> None:
    """It goes to the configured notifiers."""
    notified: list[Any] = []
    task = ask(
        response_timeout=HOUR, on_timeout="skip", timeout_notifiers=[lambda c: notified.append(c["handoff"])]
    )
    late(driver, task, driver.start(task), HOUR)
    assert [item["event"] for item in notified] == ["timed_out"]


def test_on_timeout_default(driver: Driver) -> None:
    """The row has no defaults, so that a reminder cannot apply them."""
    task = ask(HITLOperator, options=["a", "b"], defaults="b", response_timeout=HOUR, on_timeout="default")
    suspended = driver.start(task)
    assert driver.supervisor.row.defaults is None
    done = late(driver, task, suspended, HOUR)
    assert driver.supervisor.xcom("ask")["chosen_options"] == ["b"], done.error


# Rejections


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


# Comments


def test_a_required_comment_is_a_field_of_the_page(driver: Driver) -> None:
    """Airflow's own page asks for it."""
    task = ask(comment="required")
    driver.start(task)
    assert driver.supervisor.row.params["comment"]["schema"]["minLength"] == 1


# Recovery


def test_votes_of_an_earlier_attempt_are_recovered(driver: Driver) -> None:
    """They come from the audit log, and the escalation level is kept."""
    task = ask(required_approvals=2, retries=1)
    first = vote(driver, task, driver.start(task), ADA)
    kept = {**asked(first)["votes"][0], "level": 0}
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_past_events_after_try_0"] = {"events": [kept]}
    suspended = driver.start(task)
    assert [item["respondent"]["name"] for item in asked(suspended)["votes"]] == ["ada"]
    assert vote(driver, task, suspended, BOB).state == "success"


def test_votes_are_recovered_after_a_reschedule(driver: Driver) -> None:
    """If the Dag loads too slowly, the same attempt restarts without kwargs."""
    task = ask(required_approvals=2)
    kept = asked(vote(driver, task, driver.start(task), ADA))["votes"]
    driver.rescheduled = 1
    driver.supervisor.xcoms["ask", -1, "handoff_past_events_after_try_0"] = {"events": kept}
    suspended = driver.start(task)
    assert [item["respondent"]["name"] for item in asked(suspended)["votes"]] == ["ada"]
    assert vote(driver, task, suspended, BOB).state == "success"


def test_votes_are_recovered_after_the_group_grows(driver: Driver) -> None:
    """New assignees do not change the question."""
    people: dict[str, Any] = {"group:ops": [ADA, BOB]}
    task = ask(required_approvals=2, assigned_users="group:ops", resolver=people, retries=1)
    suspended = vote(driver, task, driver.start(task), ADA)
    kept = {**asked(suspended)["votes"][0], "digest": suspended.handoff["digest"]}
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_past_events_after_try_0"] = {"events": [kept]}
    people["group:ops"] = THREE
    assert vote(driver, task, driver.start(task), CLEO).state == "success"


def test_recovered_decision_reaches_a_subclass(driver: Driver) -> None:
    """Otherwise a retry would get past a check in ``execute_complete``."""

    class Checked(ApprovalOperator):
        def execute_complete(self, context: Any, event: dict[str, Any]) -> Any:
            raise ValueError(f"{event['responded_by_user']['name']} is above the limit")

    with DAG("checked"):
        task = Checked(
            task_id="ask", subject="Pay?", on_timeout="fail", response_timeout=timedelta(days=1), retries=1
        )
    driver.try_number = 2
    answer = {"chosen_options": ["Approve"], "respondent": ADA}
    driver.supervisor.xcoms["ask", -1, "handoff_past_events_after_try_0"] = {"events": [answer]}
    assert str(driver.start(task).error) == "ada is above the limit"


def test_decision_of_an_earlier_attempt_is_recovered(driver: Driver) -> None:
    """The worker died after the last vote: nobody is asked again."""
    task = ask(required_approvals=2, retries=1)
    votes = asked(vote(driver, task, driver.start(task), ADA))["votes"]
    votes.append({**votes[0], "respondent": BOB})
    driver.try_number = 2
    driver.supervisor.xcoms["ask", -1, "handoff_past_events_after_try_0"] = {"events": votes}
    rows = len(driver.supervisor.list_messages("CreateHITLDetailPayload"))
    assert driver.start(task).state == "success"
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == rows


def test_clear_discards_votes(driver: Driver) -> None:
    """A clear raises max_tries, which excludes the earlier attempts."""
    notified: list[str] = []
    task = ask(
        required_approvals=2, retries=1, cancelled_notifiers=lambda c: notified.append(c["handoff"]["event"])
    )
    driver.try_number, driver.max_tries = 2, 2
    assert asked(driver.start(task))["votes"] == []
    assert not [m for m in driver.supervisor.list_messages("GetXCom") if m.key.startswith("handoff_votes")]
    assert notified == ["cancelled"]


# Policy arguments


def test_without_a_policy_nothing_changes(driver: Driver) -> None:
    """The result and the record have no key of a policy."""
    task = ask(comment=True)
    done = driver.answer(task, "Approve")
    assert done.state == "success"
    assert list(driver.supervisor.xcom("ask")) == [
        "chosen_options",
        "params_input",
        "responded_at",
        "responded_by_user",
        "timedout",
        "outcome",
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
        "ti_id",
        "timedout",
        "try_number",
        "voters",
        "votes",
    ]
    assert driver.supervisor.xcom("ask", "votes") is None


def test_a_policy_object_and_templates(driver: Driver) -> None:
    """Policy fields are rendered like arguments."""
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
    ],
)
def test_contradictory_policies_fail_at_parse_time(arguments: dict[str, Any], words: str) -> None:
    """The message has the expected and actual values."""
    with pytest.raises(InvalidQuestion) as error:
        ask(**arguments)
    assert words in str(error.value)
    mapped = {name: value for name, value in arguments.items() if name != "policy"}
    if "policy" in arguments:
        return
    with pytest.raises(InvalidQuestion) as error, DAG("d"):
        ApprovalOperator.partial(task_id="ask", **mapped).expand(subject=["a", "b"])
    assert words in str(error.value)


def test_resolver_is_not_imported_at_parse_time() -> None:
    """Its module may exist only on the workers."""
    assert ask(resolver="no.such.thing", assigned_users="group:x").resolver == "no.such.thing"


def test_a_reject_needs_a_task_to_run() -> None:
    """The message lists the available tasks."""
    with DAG("d"):
        task = ApprovalOperator(task_id="ask", subject="?", on_reject="branch:repare")
        task >> WorkOperator(task_id="repair")
    with pytest.raises(InvalidQuestion, match=r"'branch:repare'.*'repair'"):
        task.resolve_template_files()


@pytest.mark.parametrize("cls", [HITLOperator, HITLBranchOperator, HITLEntryOperator])
def test_only_approvals_count_votes(cls: type[HITLOperator]) -> None:
    """Other operators have arbitrary options."""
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


# Approval summaries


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
    """It counts the outcomes of all instances, then skips or continues."""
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


@pytest.mark.parametrize(
    ("outcome", "state", "counts"),
    [
        ("approved", "success", (1, 0)),
        ("approved", "failed", (0, 0)),
        ("approved", "skipped", (0, 0)),
        ("approved", None, (0, 0)),
        ("rejected", "failed", (0, 1)),
        ("rejected", "skipped", (0, 0)),
    ],
)
def test_a_summary_counts_an_outcome_only_if_its_state_agrees(driver, outcome, state, counts):
    """The XCom outlives a mark."""
    _, summary = summed()
    driver.supervisor.states["ask", 0] = state
    driver.supervisor.xcoms["ask", 0, "handoff"] = {"outcome": outcome}
    driver.start(summary)
    result = driver.supervisor.xcom("sum")
    assert (result["approved"], result["rejected"]) == counts


def test_summary_can_fail_and_needs_at_least_one_approval(driver: Driver) -> None:
    """A summary without any approval does not pass."""
    _, summary = summed(require="all", on_reject="fail")
    driver.supervisor.counts["ask"] = 0
    assert isinstance(driver.start(summary).error, HumanRejected)
    for wrong in ({"require": "most"}, {"require": 0}, {"require": True}, {"on_reject": "stop"}):
        with pytest.raises(InvalidQuestion):
            summed(**wrong)


@pytest.mark.parametrize("everything", [False, True])
def test_rejection_does_not_skip_the_summary(driver: Driver, everything: bool) -> None:
    """Tasks downstream of the summary are not skipped either."""
    with DAG("d"):
        ask_ = ApprovalOperator(task_id="ask", subject="?", ignore_downstream_trigger_rules=everything)
        summary = ApprovalSummaryOperator(task_id="sum")
        ask_ >> summary >> WorkOperator(task_id="publish")
        ask_ >> WorkOperator(task_id="other")
    assert driver.answer(ask_, "Reject").state == "success"
    assert driver.supervisor.xcom("ask", "skipmixin_key")["skipped"] == ["other"]


# Delegation


def test_delegations_are_read_on_suspend(driver: Driver) -> None:
    """Without the plugin, the row then lists both users. The vote counts for the delegator."""
    until = (datetime.now(UTC) + HOUR).isoformat()
    driver.supervisor.variables["handoff_delegations"] = json.dumps(
        [
            {"from": "ada", "to": "dan", "until": until},
            {"from": "ada", "to": "eve", "until": "2020-01-01T00:00:00+00:00"},
            {"from": "somebody", "to": "fay", "until": until},
            {"broken": True},
        ]
    )
    task = ask(assigned_users=[ADA, BOB], required_approvals=2)
    suspended = driver.start(task)
    assert [user.id for user in driver.supervisor.row.assigned_users] == ["1", "2", "dan"]
    state = {**suspended.handoff, "delegations": [["ada", "dan", "2100-01-01T00:00:00+00:00"]]}
    answer = build_event("Approve", user={"id": "dan", "name": "dan"})
    suspended = driver.resume_with(task, {"handoff": state, "event": answer})
    assert "dan for ada approved" in driver.supervisor.row.body
    assert asked(suspended)["votes"][0]["on_behalf_of"]["name"] == "ada"


def test_revise_accepts_the_decorator_question(driver: Driver) -> None:
    """Omitted fields are unchanged."""
    task = ask(body="Chairs", revise=lambda context, comment: Question(subject=comment, form={"amount": 300}))
    suspended = driver.answer(task, "Reject", comment="300 are enough?")
    assert suspended.state == SUSPENDED, suspended.error
    row = driver.supervisor.row
    assert (row.subject, row.body, row.params["amount"]["value"]) == ("300 are enough?", "Chairs", 300)
    task = ask(revise=lambda context, comment: Question(subject="Less?", assigned_users=["ada"]))
    failed = driver.answer(task, "Reject", comment="No")
    assert "not assigned_users" in str(failed.error)


@pytest.mark.parametrize(("subject", "kept"), [("Go?", ["ada"]), ("Go now?", [])])
def test_votes_survive_an_answer_that_airflow_cannot_deliver(driver: Driver, subject: str, kept: Any) -> None:
    """Airflow then resumes the task without its state. The votes do not count for another question."""
    task = ask(required_approvals=2, assigned_users=THREE)
    vote(driver, task, driver.start(task), ADA)
    fail = {"error": "Could not resume the task: the event payload could not be serialized", "traceback": []}
    task = ask(subject=subject, required_approvals=2, assigned_users=THREE)
    again = driver.resume_with(task, fail, method="__fail__")
    assert [one["respondent"]["name"] for one in again.handoff.get("votes", ())] == kept
    assert vote(driver, task, again, BOB).state == ("success" if kept else SUSPENDED)
