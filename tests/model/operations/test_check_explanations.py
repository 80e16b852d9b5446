"""Who ``handoff check`` says can approve, what it says a timeout does, and what generated requests then do.

The statements are read from the printed text. ``HANDOFF_PLANS`` and ``HANDOFF_SEED`` select other requests.
"""

from __future__ import annotations

import itertools
import os
import re
from datetime import timedelta
from random import Random

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, task
from airflow.sdk.definitions._internal.contextmanager import DagContext
from dev.payments import Payments, pay
from tests.standard_provider import needs_current_standard_provider

from airflow_handoff._checks.explanation import format_explanation
from airflow_handoff._checks.prediction import CheckedDag
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.operators import hitl

pytestmark = pytest.mark.filterwarnings("ignore:.*execution_timeout")

SEED, COUNT = int(os.environ.get("HANDOFF_SEED", "1")), int(os.environ.get("HANDOFF_PLANS", "30"))
REQUESTER = "rita"
USERS = ("ada", "bob", "cleo", "dan", REQUESTER)
ESCALATE_AFTER = timedelta(hours=2)
FORMS = ("plain", "mapped", "decorated", "mapped decorated")


def choose_timeout(random, provider):
    arguments = {
        name: timedelta(hours=random.choice((5, 9)))
        for name in ("response_timeout", "execution_timeout")
        if random.random() < 0.5
    }
    actions = [{}, {"retries": 1}, {"defaults": "Approve"}, {"defaults": "Reject"}]
    actions.append({"defaults": "Reject", "fail_on_reject": True, "retries": 2})
    if provider is hitl and "response_timeout" in arguments:
        actions += [{"on_timeout": name} for name in ("skip", "reject", "auto_approve", "fail")]
    return arguments | random.choice(actions)


def choose_approvers(random, provider, airflow):
    def choose_users():
        return random.sample(USERS, random.randint(1, 3))

    if provider is standard:
        users = [{"id": str(airflow.user_ids[name]), "name": name} for name in choose_users()]
        return random.choice(({}, {"assigned_users": users}))
    candidates = {
        "assigned_users": choose_users(),
        "groups": [
            hitl.Group(name=name, users=choose_users()) for name in ("legal", "tax")[: random.randint(1, 2)]
        ],
        "required_approvals": random.choice((2, 2, 3, "all")),
        "allow_self_approval": False,
        "escalation": hitl.EscalationStep(
            after=ESCALATE_AFTER, users=choose_users(), exclusive=random.random() < 0.4
        ),
    }
    arguments = {name: value for name, value in candidates.items() if random.random() < 0.55}
    if arguments.get("allow_self_approval") is False and REQUESTER in repr(arguments):
        del arguments["allow_self_approval"]  # Too few assignees might be left, depending on who triggers.
    return arguments


def add_request(provider, form, arguments, inherited_names):
    inherited = {name: value for name, value in arguments.items() if name in inherited_names}
    own = {name: value for name, value in arguments.items() if name not in inherited_names}
    if provider is standard:
        inherited |= {"required_approvals": 2, "allow_self_approval": False}
    DagContext.get_current().default_args.update(inherited)
    if form == "plain":
        request = provider.ApprovalOperator(task_id="ask", subject="Pay?", **own)
    elif form == "mapped":
        request = provider.ApprovalOperator.partial(task_id="ask", **own).expand(subject=["Pay?"])
    else:
        review = task.approval(task_id="ask", **own)(lambda item: item)
        request = review("A") if form == "decorated" else review.expand(item=["A"])
    request >> pay.override(execution_timeout=None)("A")


def start_request(airflow, provider, form, random, choose_arguments):
    """Return the run of a valid request, its explanation, and its arguments for the report."""
    while True:
        arguments = choose_arguments()
        inherited_names = [name for name in arguments if random.random() < 0.5]

        def build(arguments=arguments, inherited_names=inherited_names):
            add_request(provider, form, arguments, inherited_names)

        try:
            with DAG("plain"):
                add_request(provider, "plain", arguments, ())
        except InvalidQuestion:
            continue
        run = Payments(airflow, build)
        (prediction,) = CheckedDag(airflow.dags[run.dag_id]).predictions
        return run, format_explanation(prediction), f"{arguments}, of which {inherited_names} are inherited"


def read_state(run):
    return run.state("ask", index=None)


def read_users(text):
    return set(re.findall("|".join(USERS), text))


def parse_approvers(sentence, *, is_escalated):
    """Return the users who may vote, and those who can fill each required place."""
    quorum, *additions = sentence.split("; ")
    lines = [
        (int(count), read_users(names))
        for count, names in re.findall(r"0 of (\d) approvals?\): ([^.]+)", quorum)
    ]
    if not lines:
        users = read_users(quorum) or set(USERS)
        count = re.search(r"\d", quorum)
        lines = [(int(count[0]) if count else len(users) if " and " in quorum else 1, users)]
    has_open_line = "(0 of " not in quorum or "Others" in quorum
    voters = set().union(*(users for _, users in lines))
    for addition in sorted(
        additions, key=lambda text: (text == "not the requester", text.startswith("later"))
    ):
        if addition == "not the requester":
            voters.discard(REQUESTER)
        elif addition.endswith("can also reject"):
            if is_escalated or not addition.startswith("later"):
                voters |= read_users(addition)
        elif is_escalated and addition.startswith("later"):
            voters = read_users(addition) | (voters if addition.startswith("later also") else set())
            if has_open_line:
                lines[-1][1].update(voters)
    return voters, [users for count, users in lines for _ in range(count)]


def can_fill(places, approvers):
    return any(
        all(user in place for user, place in zip(order, places, strict=True))
        for order in itertools.permutations(approvers, len(places))
    )


def list_cases(count):
    cases = []
    for number in range(count):
        provider, form = (standard, FORMS[number // 3 % 2]) if number % 3 == 2 else (hitl, FORMS[number % 4])
        marks = [pytest.mark.full] * (number >= 2) + [needs_current_standard_provider] * (
            provider is standard
        )
        cases.append(pytest.param(number, provider, form, marks=marks, id=f"{number}-{form}"))
    return cases


@pytest.mark.parametrize(("number", "provider", "form"), list_cases(COUNT))
def test_who_can_approve(airflow, number, provider, form):
    random = Random(f"{SEED} approvers {number}")
    run, text, report = start_request(
        airflow, provider, form, random, lambda: choose_approvers(random, provider, airflow)
    )
    sentence = text.splitlines()[0].partition(": ")[2]
    if is_escalated := random.random() < 0.5:
        airflow.clock.shift(ESCALATE_AFTER * 1.5)
        airflow.advance(run.dag_id)
    voters, places = parse_approvers(sentence, is_escalated=is_escalated)
    path = f"{run.path}/taskInstances/ask/{0 if 'mapped' in form else -1}/hitlDetails"
    approvers = []
    for user in random.sample(USERS, len(USERS)):
        context = f"{user} after {approvers}, escalated: {is_escalated}\n{text}\n{report}"
        response = run.call(user, "PATCH", path, chosen_options=["Approve"], params_input={})
        assert response.is_success == (user in voters), f"{response.text}\n{context}"
        approvers += [user] * response.is_success
        assert bool(run.paid) == can_fill(places, approvers), context
        if run.paid:
            return


def wait(run, duration):
    run.airflow.clock.shift(duration)
    run.airflow.advance(run.dag_id)


@pytest.mark.parametrize(("number", "provider", "form"), list_cases(COUNT))
def test_what_a_timeout_does(airflow, number, provider, form):
    random = Random(f"{SEED} timeout {number}")
    run, text, report = start_request(
        airflow, provider, form, random, lambda: choose_timeout(random, provider)
    )
    context = f"{text}\n{report}"
    hours, outcome = re.search(r"No answer(?: in (\d+) h)? +(.*)", text).groups()
    if hours is None:
        wait(run, timedelta(days=30))
        assert (outcome, read_state(run)) == ("keeps waiting", "pending"), context
        return
    wait(run, timedelta(hours=int(hours), minutes=-10))
    assert read_state(run) == "pending", context
    wait(run, timedelta(minutes=20))
    retries = 0
    while read_state(run) == "up_for_retry":
        wait(run, timedelta(minutes=10))
        assert read_state(run) == "pending", context
        wait(run, timedelta(hours=int(hours), minutes=10))
        retries += 1
    state = read_state(run)
    assert state != "pending", context
    if "chooses Approve" in outcome:
        assert run.paid, context
    if outcome.endswith("depends on the run"):
        assert (provider, form) == (standard, "mapped"), context
        return
    stated_retries = re.search(r"asks again (?:once|up to (\d))", outcome)
    assert retries == (int(stated_retries[1] or 1) if stated_retries else 0), context
    assert state == (
        "failed" if "fails" in outcome else "skipped" if "is skipped" in outcome else "success"
    ), context
    assert "depends on the run: pay" in outcome or bool(run.paid) == ("runs pay" in outcome), context
