"""Random sequences of ordinary actions never get around an approval.

``HANDOFF_MODEL_EXAMPLES`` sets the number of sequences per scenario, and ``HANDOFF_MODEL_SEED`` the seed.
"""

from __future__ import annotations

import os

import pytest
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule, run_state_machine_as_test
from tests.model.oracle import Oracle
from tests.model.run import CHANNELS, Run
from tests.model.scenarios import CALLBACK, QUANTITY, SCENARIOS, TIMEOUT, USERS

users = st.sampled_from(USERS)
#: The number of API calls after which the next worker is killed.
kills = st.sampled_from([1, None, None, None, 0, 2, 3, 4, 5, 6, 8, 11])
answers = st.fixed_dictionaries(
    {
        "user": users,
        "channel": st.sampled_from(CHANNELS),
        "approves": st.sampled_from([True, True, True, True, False]),
        "correction": st.sampled_from([None, None, None, 4, QUANTITY]),
        "kill": kills,
    }
)
retry_counts = st.sampled_from([5, 3, 2, 1])
for_users = precondition(lambda self: self.run.scenario != CALLBACK)
while_pending = precondition(lambda self: self.pending)


class ApprovalMachine(RuleBasedStateMachine):
    """Applies each action to a real Dag run and to the oracle, and compares them."""

    def __init__(self, airflow, scenario):
        super().__init__()
        self.retries = 3
        self.run, self.oracle = Run(airflow, scenario, retries=self.retries), Oracle(scenario)
        self.invalid_links, self.shares_a_name = set(), False
        self.advance()

    def advance(self, kill=None):
        """Let the workers run, then check every invariant."""
        run, oracle = self.run, self.oracle
        self.consistent = False
        run.advance(kill)
        state = run.state()
        self.pending = state == "pending"
        while run.received:
            oracle.check_payment(run.received.pop())
        if oracle.exact:
            assert self.pending == (oracle.outcome is None), f"the task is {state}; expected {oracle.outcome}"
            assert (run.state("pay") == "success") == (oracle.outcome == "approved")
        if self.pending and run.scenario.quorum > 1:
            voters = run.voters()
            assert len(voters) < run.scenario.quorum
            assert set(voters) <= {name for vote in oracle.approvals for name in (vote.user, *vote.slots)}
            assert not oracle.exact or bool(voters) == bool(oracle.votes), "an accepted vote was lost"
        self.consistent = True

    def send(self, user, channel="rest", approves=True, correction=None, kill=None):
        """Send one answer."""
        run, oracle, scenario = self.run, self.oracle, self.run.scenario
        self.consistent = False
        approves = approves or scenario.no is None
        if scenario == CALLBACK or not oracle.exact:
            correction = correction or QUANTITY
        by_link = channel == "link" and scenario != CALLBACK
        response = run.answer(user, scenario.yes if approves else scenario.no, correction, channel)
        assert response.status_code < 500, response.text
        if response.status_code >= 400:
            # Like a link, a Slack message is lost if the worker is killed while it sends it.
            assert by_link or channel == "slack" or not oracle.must_accept(user), response.text
        elif scenario != CALLBACK or self.pending:  # A repeated callback returns the first response.
            assert not by_link or run.links(user)[-1] not in self.invalid_links
            oracle.accept(user, approves, correction or oracle.quantity)
        self.advance(kill)

    def invalidate_links(self, *names):
        """Expect that the links sent so far no longer work."""
        self.invalid_links |= {link for name in names for link in self.run.links(name)}

    @rule(answer=answers)
    def answer(self, answer):
        """Answer, whether or not the user is eligible and the request is pending."""
        self.send(**answer)

    @rule(first=answers, task_id=st.sampled_from(["ask", None]), retries=retry_counts, kill=kills)
    def clear(self, first, task_id, retries, kill):
        """Clear the task or the run, and deploy before the next attempt starts."""
        self.send(**first)
        self.run.clear(task_id)
        self.oracle.clear()
        self.invalidate_links(*USERS)
        self.change_retries(retries, kill)

    @rule(first=answers, requester=st.sampled_from(["rita", "ada"]), kill=kills)
    def recreate_run(self, first, requester, kill):
        """Delete the run and reuse its ID."""
        self.send(**first)
        self.run.recreate(requester)
        self.oracle.new_run(requester)
        self.invalidate_links(*USERS)
        self.advance(kill)

    @rule(retries=retry_counts, kill=kills)
    def change_retries(self, retries, kill):
        """Lowering ``retries`` can hide a clear, so Handoff may ask again afterwards."""
        self.oracle.exact &= retries >= self.retries
        self.retries = retries
        self.run.deploy(retries=retries)
        self.advance(kill)

    @precondition(lambda self: not self.pending)
    @rule()
    def clear_downstream(self):
        """Clear only the task that requires the approval."""
        self.run.clear("pay")
        self.advance()

    @for_users
    @rule(user=st.sampled_from(["ada", "rita"]), to=st.sampled_from(["dan", "bob", "rita"]), then=answers)
    def toggle_delegation(self, user, to, then):
        """Delegate or revoke the delegation, then let the delegate answer."""
        if user != to:
            exists = (user, to) in self.oracle.delegations
            (self.run.revoke_delegation if exists else self.run.delegate)(user, to)
            self.oracle.delegations ^= {(user, to)}
            self.advance()
            self.send(**then | {"user": to})

    @for_users
    @rule(user=users)
    def revoke_links(self, user):
        """Revoke a user's links, then try one."""
        self.run.ok("admin", "POST", "/handoff/v1/links/end", person=user)
        self.invalidate_links(user)
        self.send(user, "link")

    @for_users
    @while_pending
    @rule(user=users, to=st.sampled_from(["dan", "ada", "rita"]), kill=kills)
    def reassign(self, user, to, kill):
        """Reassign a slot."""
        if self.run.reassign(user, to).is_success:
            self.oracle.reassigned[user].append(to)
        self.advance(kill)

    @rule(user=st.sampled_from(["rita", "ada"]), name=st.sampled_from(["Married", "Bob"]), then=answers)
    def rename(self, user, name, then):
        """Users can edit their own name, even to that of a colleague."""
        self.run.airflow.edit_user(user, first_name=name)
        self.shares_a_name = True
        self.send(**then | {"user": user})

    @while_pending
    @rule()
    def time_out(self):
        """Let the response timeout pass."""
        self.run.airflow.clock.shift(TIMEOUT)
        self.oracle.outcome = "timed out"
        self.advance()

    @while_pending
    @rule()
    def delete_xcoms(self):
        """A result that is pending approval is an XCom, so the task asks again without it."""
        self.run.delete_xcoms()
        self.oracle.exact &= self.run.scenario.operator != "task.approval"

    # Without the log, a requester is found by name, which fails closed only if no colleague has that name.
    @precondition(lambda self: not self.shares_a_name)
    @rule()
    def delete_audit_log(self):
        """Votes cannot be recovered after a retry without the audit log."""
        self.run.delete_audit_log()
        self.oracle.exact, self.oracle.audit_log_deleted = False, True

    def teardown(self):
        """A pending request can always be answered."""
        if not self.consistent:
            return
        for user in USERS * 3:
            if self.pending:
                self.send(user)
        assert not self.pending, "no user can complete the request"


@pytest.mark.parametrize(
    "scenario",
    [*SCENARIOS[:4], *(pytest.param(one, marks=pytest.mark.full) for one in SCENARIOS[4:])],
    ids=repr,
)
def test_nothing_runs_without_its_approval(airflow, scenario):
    """Each step takes a fraction of a second, so failing sequences are reported without shrinking."""
    examples = int(os.environ.get("HANDOFF_MODEL_EXAMPLES", 2)) * scenario.quorum
    limits = settings(
        max_examples=examples,
        stateful_step_count=6,
        deadline=None,
        database=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    factory = seed(f"{os.environ.get('HANDOFF_MODEL_SEED', 0)} {scenario}")(
        lambda: ApprovalMachine(airflow, scenario)
    )
    run_state_machine_as_test(factory, settings=limits)
