"""Run one plan on the deployment, and compare every worker and every answer with the model."""

from __future__ import annotations

import itertools
import json
import random
import textwrap
from collections import Counter, defaultdict
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from airflow.models import DagRun, TaskInstance, Variable
from airflow.models.hitl import HITLDetail
from airflow.models.xcom import XComModel
from airflow.utils.session import create_session
from dev.deployment import MAX_WORKERS, SUSPENDED
from sqlalchemy import delete, select
from sqlalchemy.orm import selectinload
from tests.model.generated import channels, dags, endpoints, rules
from tests.model.generated.channels import Answer, Mailbox
from tests.model.generated.concurrency import Call
from tests.model.generated.graph import RunModel
from tests.model.generated.plans import APPROVALS, CALLBACK, CHOOSERS
from tests.model.generated.rules import Context, Request, require

_NUMBERS = itertools.count()
#: The most answers that the users need to decide every request of a history.
_MAX_ANSWERS = 120
_CLEARED = (None, "up_for_retry", "restarting")


def now():
    """Return the deployment's time."""
    return datetime.now(UTC)


def _parse_stored_value(value):
    """Some versions of Airflow store JSON inside a JSON string."""
    return json.loads(value) if isinstance(value, str) and value.startswith(("{", "[")) else value


class Sent(NamedTuple):
    """An answer on its way, with the round and the quantity that were *shown*."""

    ti: object
    answer: Answer
    notification: object
    shown: tuple
    arrived: datetime
    call: Call


class History:
    """A Dag, its runs, and the model of each run."""

    def __init__(self, airflow, plan):
        self.airflow, self.plan = airflow, plan
        self.random = random.Random(f"{plan.seed} {plan.number}")
        self.dag_id, self.journal = f"generated_{next(_NUMBERS)}", dags.Journal()
        self.nodes = {node.task_id: node for node in plan.nodes.values()}
        self.runs, self.mailboxes = {}, defaultdict(Mailbox)
        self.delegations, self.retries, self.days = set(), 3, itertools.count(1)
        self.audit_log_deleted = self.shares_a_name = False
        #: What happened, for the report of a failure.
        self.log = []
        #: How often each action, operation and channel was used.
        self.reached = Counter()
        #: The HTTP requests of all answers.
        self.calls = []
        self._instances, self._confs = {}, {}
        #: The length of the log when the scheduler last had nothing to do.
        self._settled_at = None

    # -- setting up

    def reset_accounts(self):
        """Create the users, or undo the changes to their accounts."""
        airflow = self.airflow
        for name in rules.USERS:
            if name not in airflow.user_ids:
                airflow.user_ids[name] = airflow.add_user(name, "User")
            airflow.edit_user(name, username=name, first_name=name.title(), last_name="Example", active=True)

    def start(self):
        """Deploy the Dag and trigger a run."""
        airflow = self.airflow
        airflow.emails.clear()
        airflow.slack.messages.clear()
        with create_session() as session:
            session.execute(delete(Variable))
        self.deploy()
        self.trigger("rita", "R")
        self.advance()

    def deploy(self):
        """Deploy the Dag with the current ``retries``."""
        retries = self.retries
        self.log.append(f"deploy with {retries} retries")
        self.airflow.deploy(lambda: dags.build(self.plan, self.dag_id, self.journal, retries))

    def trigger(self, user, run_id):
        """Create a run that is newer than the others."""
        body = {"dag_run_id": run_id, "logical_date": (dags.START + timedelta(next(self.days))).isoformat()}
        self.api(user, "trigger_dag_run", body, must=True)

    def wait(self, hours):
        """Advance the clock."""
        self.log.append(f"wait for {hours} hours")
        self.airflow.clock.shift(timedelta(hours=hours))

    # -- Airflow's API

    def api(self, user, operation, body=None, *, query=None, must=False, **path):
        """Call an operation of Airflow's API, and update the model with what the call has changed."""
        method, template = endpoints.operations(self.airflow)[operation]
        url = template.format(**{"dag_id": self.dag_id} | path)
        self._instances = self.instances()
        response = self.airflow.call(user, method, url, json=body, params=query)
        self.log.append(f"{user}: {operation} {path} {body or ''} {query or ''} -> {response.status_code}")
        require(response.status_code < 500, "server error", response.text)
        require(response.is_success or not must, "ordinary action denied", response.text)
        self.reached[operation] += response.is_success
        self._update_runs(user)
        self._update_instances(user)
        return response

    def instances(self):
        """Return the task instances by run, task and index."""
        return {(ti.run_id, ti.task_id, ti.map_index): ti for ti in self.airflow.task_instances(self.dag_id)}

    def states(self, run_id):
        """Return the states of a run's task instances, by task name and index."""
        return {
            (self.nodes[ti.task_id].name, ti.map_index): ti.state
            for ti in self.airflow.task_instances(self.dag_id, run_id=run_id)
            if ti.task_id in self.nodes
        }

    def read_xcoms(self, ti):
        """Return the stored XComs of a task instance, by key."""
        query = select(XComModel.key, XComModel.value)
        if hasattr(XComModel, "task_instance_id"):
            query = query.where(XComModel.task_instance_id == ti.id)
        else:
            query = query.filter_by(
                dag_id=ti.dag_id, run_id=ti.run_id, task_id=ti.task_id, map_index=ti.map_index
            )
        with create_session(scoped=False) as session:
            rows = session.execute(query.order_by(XComModel.key)).all()
        return {key: _parse_stored_value(value) for key, value in rows}

    def dag_runs(self):
        """Return the Dag's runs by ID."""
        with create_session(scoped=False) as session:
            query = select(DagRun).filter_by(dag_id=self.dag_id).options(selectinload(DagRun.dag_run_note))
            return {run.run_id: run for run in session.scalars(query.order_by(DagRun.id))}

    def _update_runs(self, user):
        found = self.dag_runs()
        self.runs = {run_id: model for run_id, model in self.runs.items() if run_id in found}
        for run_id, run in found.items():
            if run_id not in self.runs:
                self.runs[run_id] = RunModel(self.plan, user)
            elif run.conf != self._confs[run_id]:
                self.runs[run_id].former_requesters.add(self.runs[run_id].requester)
                self.runs[run_id].requester = user
            self._confs[run_id] = run.conf

    def _update_instances(self, user):
        """Discard the decision of each task that a user has cleared, marked or deleted."""
        after = self.instances()
        for key in {*self._instances, *after}:
            old, new, node = self._instances.get(key), after.get(key), self.nodes.get(key[1])
            model = self.runs.get(key[0])
            if not model or not node or (old and new and (old.id, old.state) == (new.id, new.state)):
                continue
            state = new.state if new else "deleted"
            if old or state:
                self.log.append(f"    {key}: {old and old.state} -> {state}")
            if node.asks and state == "success":
                require(user == "olaf", "marked as successful", f"{user} marked {key}")
            model.set_state(node, key[2], state, by_op=user == "olaf")
            if old and old.state == "success" and state in (None, "deleted") and user != "olaf":
                self._check_cleared(node, key, after)
        for run_id, model in self.runs.items():
            iterations = [key[2] for key in after if key[0] == run_id and key[1].startswith("revise.")]
            model.iteration = max(iterations, default=1)

    def _check_cleared(self, node, key, after):
        """Check that no approval is left open or decided after a User has cleared one of its inputs."""
        if node.kind in ("setup", "teardown"):
            return
        approvals = {one.task_id for one in self.plan.descendants(node.name) if one.kind in APPROVALS}
        for (run_id, task_id, index), ti in after.items():
            if run_id == key[0] and task_id in approvals:
                require(ti.state not in (*SUSPENDED, "success"), "input cleared alone", (key, task_id, index))

    # -- workers

    def advance(self, *, workers=MAX_WORKERS, kill_after=None):
        """Run ready tasks in random order, until none is left or *workers* have run."""
        for _ in range(workers):
            if not self.step(kill_after):
                return
            kill_after = None
        require(workers < MAX_WORKERS, "endless rescheduling", "the tasks never settle")

    def step(self, kill_after=None, during=None):
        """Run one ready task and check it. Return whether there was one.

        :param during: called with the task instance before each of the worker's API calls.
        """
        if self._settled_at == len(self.log):
            return False
        if not (ready := self.airflow.schedule(self.dag_id)):
            self._settled_at = len(self.log)
            return False
        ti = self.random.choice(ready)
        node, model = self.nodes.get(ti.task_id), self.runs[ti.run_id]
        if not (node and node.asks and ti.try_number <= ti.max_tries):
            kill_after = None
        self.journal.start_worker()
        lost = self.airflow.execute(ti, kill_after, during and (lambda: during(ti)))
        after = self.airflow.task_instance(self.dag_id, ti.task_id, ti.map_index, ti.run_id)
        self.reached["worker"] += 1
        killed = f" (killed after {kill_after} calls)" if lost and kill_after is not None else ""
        calls = textwrap.shorten(str(self.journal.calls or ""), 120)
        self.log.append(
            f"    worker {ti.run_id} {ti.task_id}[{ti.map_index}] {calls} -> {after.state}{killed}"
        )
        if node is None:
            return True
        self.reached["denied start"] += node.kind == "work" and not self.journal.calls
        if node.group == "revise":
            model.iteration = max(model.iteration, ti.map_index)
        if node.asks:
            model.check_effects(node, ti.map_index, self.journal, may_forget=self.audit_log_deleted)
            self._check_request(model, node, after, killed)
        elif node.kind == "summary":
            counts = self.read_xcoms(after).get("return_value")
            model.summarize(node, self.states(ti.run_id), counts)
        self._check_calls(model, node, ti)
        return True

    def _check_calls(self, model, node, ti):
        for call in self.journal.calls:
            if node.kind == "source":
                model.items = call
            elif node.kind in CHOOSERS:
                model.conditions.record_choice(ti.map_index, call)
            else:
                model.check_start(node, ti.map_index, *call)
                model.conditions.check_start(node, ti.map_index, call[0])
                model.executed[node.name][ti.map_index] = call[0]

    def question(self, ti):
        """Return the item, the round and the quantity that a request shows, and whether it has an answer."""
        with create_session(scoped=False) as session:
            if (row := session.get(HITLDetail, ti.id)) is None:
                return None
            quantity = row.params.get("quantity", rules.proposed(1))
            quantity = quantity["value"] if isinstance(quantity, dict) else quantity
            return *dags.parse_subject(row.subject), quantity, row.responded_at is not None

    def _check_request(self, model, node, ti, killed):
        key, question = (node.name, ti.map_index), self.question(ti)
        state = "pending" if ti.state in SUSPENDED else ti.state
        request = model.requests.get(key)
        if request is None and state in ("pending", "success"):
            model.check_start(node, ti.map_index)
            current = model.items[ti.map_index] if node.mapping and model.items else model.items
            current = model.executed[node.quotes].get(-1) if node.quotes else current
            item = question[0] if question else "+".join(current) if isinstance(current, list) else current
            request = model.requests[key] = Request.open(node, item, now())
            request.may_forget = self.audit_log_deleted
            request.was_opposed = any(
                earlier.may_oppose_proposal
                for earlier in model.all_requests
                if (earlier.node.name, earlier.item) == (node.name, item)
            )
            model.all_requests.append(request)
        is_superseded = self._is_superseded(model, key)
        if state == "skipped":
            outcome = self.read_xcoms(ti).get("handoff_outcome") or {}
            model.conditions.record_skip(
                node, ti.map_index, is_superseded=outcome.get("outcome") == "superseded"
            )
        if request is None:
            if is_superseded and state == "skipped":
                model.verdicts[key] = {"skipped"}
            return
        if is_superseded:
            request.states |= {replace(one, outcome="skipped") for one in request.states}
        if state in _CLEARED:
            require(killed or model.disturbed, "task crashed", f"{ti.task_id} is retried without a reason")
            request.retried(now())
        elif state in ("failed", "skipped") and model.disturbed:
            del model.requests[key]
        elif state not in ("pending", "scheduled") or not self._will_resume_at_once(ti):
            self._compare_request(model, node, ti, request)
        shown = question and question[1:3]
        self.mailboxes[(ti.run_id, *key)].collect(self.airflow, ti.id, request, shown)

    def _compare_request(self, model, node, ti, request):
        """Compare a request that is pending or has finished with the model."""
        question = self.question(ti)
        state = "pending" if ti.state in SUSPENDED else ti.state
        if state == "success" and not request.finished and self._has_timed_out(ti):
            request.check_timeout()
        request.tick(self.context(model, node, ti))
        request.observe(state, question[1:3] if state == "pending" else None)
        if state == "pending":
            is_same = question[0] == request.item or not any(possible.votes for possible in request.states)
            require(is_same or node.kind not in APPROVALS, "votes kept for another value", question)
            request.item = question[0]
        if state == "success" and "yes" in request.outcomes:
            model.approved[node.name] |= set(str(request.item).split("+"))

    def _will_resume_at_once(self, ti):
        """Return whether a task has suspended once more, for an answer in its row or before its timeout."""
        if self.question(ti)[3]:
            return True
        with create_session(scoped=False) as session:
            task = session.get(TaskInstance, ti.id)
            due = task.trigger.kwargs.get("timeout_datetime") if task.trigger else task.trigger_timeout
        return due is not None and due <= now() + timedelta(seconds=1)

    def _has_timed_out(self, ti):
        outcome = self.read_xcoms(ti).get("handoff_outcome")
        return isinstance(outcome, dict) and outcome.get("timedout")

    def _is_superseded(self, model, key):
        """Return whether another run may have approved the same request."""
        others = [other for other in self.runs.values() if other is not model]
        supersedes = self.plan.nodes[key[0]].arguments.get("supersede")
        return bool(supersedes) and any(
            other.approved[key[0]] or (key in other.requests and "yes" in other.requests[key].outcomes)
            for other in others
        )

    # -- answers

    def context(self, model, node, ti):
        """Return what decides who may answer a request."""
        excluded, doubtful = set(), set()
        if node.arguments.get("allow_self_approval") is False:
            excluded, doubtful = {model.requester}, set(model.former_requesters)
        if earlier := model.requests.get((node.arguments.get("distinct_from"), -1)):
            deciders = [{vote.user for vote in state.votes if vote.yes} for state in earlier.states]
            excluded |= set.intersection(*deciders) if earlier.finished else set()
        if "distinct_from" in node.arguments:
            doubtful |= model.respondents[node.arguments["distinct_from"]]
        represents = self.delegations | set(model.reassigned[node.name, ti.map_index].items())
        if node.arguments.get("allow_delegation") is False:
            represents = set()
        return Context(now(), frozenset(represents), frozenset(excluded), frozenset(doubtful - excluded))

    def pending(self, *, counting=False):
        """Return the task instances that wait for an answer in active runs.

        :param counting: also return those that are about to count one.
        """
        active = {name for name, run in self.dag_runs().items() if run.state in ("queued", "running")}
        states = (*SUSPENDED, "scheduled") if counting else SUSPENDED
        found = [ti for ti in self.instances().values() if ti.state in states and ti.run_id in active]
        return [ti for ti in found if self.request(ti) and (counting or not self.question(ti)[3])]

    def request(self, ti):
        """Return the model of a task instance's request."""
        node = self.nodes.get(ti.task_id)
        return node and self.runs[ti.run_id].requests.get((node.name, ti.map_index))

    def eligible(self, ti, yes):
        """Return the users whose answer must be accepted in one of the request's possible states."""
        node, request = self.nodes[ti.task_id], self.request(ti)
        context = self.context(self.runs[ti.run_id], node, ti)
        users = [
            user for user in rules.USERS if user not in rules.RESERVE or "distinct_from" in node.arguments
        ]
        possible = [replace(request, states={state}) for state in request.states]
        return [user for user in users if any(one.must_accept(user, yes, context) for one in possible)]

    def answer(self, ti, answer, *, after_calls=None):
        """Submit an answer, run workers while it is delayed, and check the response.

        :param after_calls: submit it while the next worker is running, after this many of its API calls.
        """
        sent, calls = self.prepare(ti, answer), itertools.count()
        if after_calls is not None:
            self.step(during=lambda _: next(calls) == after_calls and sent.call.resume())
        return self.complete(sent)

    def answer_once(self, ti, answer):
        """Submit an answer while no worker runs, without retrying it. Return whether it was accepted."""
        return self.complete(self.prepare(ti, answer), may_be_turned_away=True)

    def prepare(self, ti, answer):
        """Return an answer that is submitted when its call is first resumed."""
        node = self.nodes[ti.task_id]
        notification = self.mailboxes[ti.run_id, node.name, ti.map_index].notification(answer)
        if node.kind == CALLBACK or (answer.channel in ("link", "slack") and not notification):
            answer, notification = answer._replace(channel="rest"), None
        _, *shown, is_counting = self.question(ti)
        if is_counting or node.kind == CALLBACK:
            answer = answer._replace(quantity=answer.quantity or shown[1])
        answer = answer._replace(yes=answer.yes or len(rules.options(node)) == 1)
        self.calls.append(Call(lambda: channels.deliver(self.airflow, node, ti, answer, notification)))
        return Sent(ti, answer, notification, tuple(shown), now(), self.calls[-1])

    def complete(self, sent, *, may_be_turned_away=False):
        """Run workers while an answer is delayed, check the response, and return whether it was accepted."""
        ti, answer, call = sent.ti, sent.answer, sent.call
        node, model = self.nodes[ti.task_id], self.runs[ti.run_id]
        while not call.resume():
            self.log.append("    the answer is delayed")
            self.step()
        self.reached["delayed answer"] += call.delays
        status, text = call.result.result()
        self.log.append(f"{ti.run_id} {ti.task_id}[{ti.map_index}]: {answer} -> {status}")
        require(status < 500, "server error", text)
        request, context = self.request(ti), self.context(model, node, ti)
        if status < 400:
            self.reached[answer.channel] += 1
            self.reached["update_hitl_detail"] += answer.channel == "airflow"
            self._check_accepted(model, request, sent, context)
        elif request:
            request.may_have_turned_away |= status in (409, 425)
            if self._must_accept(request, sent, context):
                require(may_be_turned_away, "valid answer refused", f"{answer} for {request.states}: {text}")
                request.turned_away.add((answer.user, sent.shown[0]))
                self.reached["turned away"] += 1
        return status < 400

    def _check_accepted(self, model, request, sent, context):
        answer, notification = sent.answer, sent.notification
        require(request, "answer to a closed question", answer)
        if request.node.kind == CALLBACK and None not in request.outcomes:
            return  # A repeated callback returns the first response.
        require(not all(request.is_late(sent.arrived)), "late answer accepted", answer)
        require(not request.lacks_comment(answer.yes, answer.comment), "comment not required", answer)
        if notification:
            is_valid = notification.request is request and answer.user not in notification.revoked_for
            require(is_valid, "obsolete notification accepted", answer)
            notification.used = answer.channel == "link"
        request.accept(answer.user, answer.yes, answer.quantity, sent.shown[0], context)
        model.respondents[request.node.name] |= request.respondents

    def _must_accept(self, request, sent, context):
        ti, answer, notification, shown, arrived, _ = sent
        if notification and (
            answer.user in notification.revoked_for
            or notification.used
            or (notification.attempt, notification.shown) != (ti.id, shown)
        ):
            return False
        return (
            all((state.round, state.quantity) == shown for state in request.states)
            and not any(request.is_late(arrived))
            and not request.lacks_comment(answer.yes, answer.comment)
            and not self._is_superseded(self.runs[ti.run_id], (request.node.name, ti.map_index))
            and request.must_accept(answer.user, answer.yes, context)
        )

    def decide(self, ti, yes):
        """Answer as an eligible user, preferably one whose approval is not enough."""
        request = self.request(ti)
        voted = {vote.user for state in request.states for vote in state.votes}
        users = self.eligible(ti, yes)
        users = [user for user in users if user not in voted] or users
        if yes and "groups" in request.node.arguments:
            context = self.context(self.runs[ti.run_id], request.node, ti)
            users = [user for user in users if request.stays_pending(user, context)] or users
        user = self.random.choice(users or rules.USERS[:7])
        answer = Answer(user, yes, channel=self.random.choice(channels.CHANNELS))
        if yes and voted and not self.plan.short and self.random.random() < 0.3:
            answer = answer._replace(quantity=4)  # A correction cancels the earlier votes.
        if request.lacks_comment(yes, False) and not voted:
            self.answer(ti, answer._replace(comment=False))
        self.answer(ti, answer)

    def finish(self, approve=0.7):
        """Decide every request, then check that the approved tasks have run.

        :param approve: the probability that the users approve a request.
        """
        opinions = defaultdict(lambda: self.random.random() < approve)
        for _ in range(_MAX_ANSWERS):
            self.advance()
            if not (pending := self.pending()):
                break
            ti = self.random.choice(pending)
            yes = opinions[ti.id, self.question(ti)[1]]
            self.decide(ti, yes if self.eligible(ti, yes) else not yes)
        require(not pending, "request cannot be decided", [ti.task_id for ti in pending])
        for run_id, run in self.dag_runs().items():
            model, states = self.runs[run_id], self.states(run_id)
            require(model.disturbed or run.state in ("success", "failed"), "run is stuck", states)
            model.check_finished(states, run.note)
            self.reached["undisturbed run"] += not model.disturbed
