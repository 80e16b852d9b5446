"""What users, operators of the deployment and the passing of time can do to a history."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple

from airflow.models import Log
from airflow.models.asset import AssetModel
from airflow.models.dagbag import DagPriorityParsingRequest
from airflow.utils.session import create_session
from sqlalchemy import delete, select
from tests.model.generated import channels, endpoints, rules, stalls
from tests.model.generated.channels import CHANNELS, Answer
from tests.model.generated.history import History, now
from tests.model.generated.plans import APPROVALS, CALLBACK, OPERATORS
from tests.model.generated.rules import require

_USERS = (*rules.ASSIGNEES, "dan", "eve")
_DECIDERS = (*OPERATORS, "summary", "loop_gate")
_STATES = ("success", "success", "success", "failed", "skipped")


class Action(NamedTuple):
    """An action, with its relative frequency.

    :param weight: 0 if plans add it only to the Dags that it fits.
    :param interferes: whether it can legitimately keep an approved task from running.
    :param needs: the operations of Airflow's API that it cannot do without.
    """

    apply: Callable[[History], object]
    weight: int
    interferes: bool
    needs: tuple[str, ...]


ACTIONS: dict[str, Action] = {}


def action(weight=1, *, interferes=False, needs=()):
    """Register an action."""

    def register(function):
        ACTIONS[function.__name__] = Action(function, weight, interferes, needs)
        return function

    return register


def play(history):
    """Apply the actions of a history's plan. Between them, the users answer some requests."""
    history.start()
    choose, offered, calm = history.random, endpoints.operations(history.airflow), True
    for name in history.plan.actions:
        chosen = ACTIONS[name]
        if not offered.keys() >= set(chosen.needs):
            continue
        if chosen.interferes and calm:
            history.finish()
            if choose.random() < 0.7:
                _clear_run(history, choose.choice(list(history.runs)))
                history.advance()
            calm = False
        for _ in range(choose.choice((0, 0, 0, 1, 1, 2)) if not calm else 0):
            for ti in choose.sample(pending := history.pending(), min(len(pending), 1)):
                history.decide(ti, choose.random() < 0.6)
                history.advance()
        if not history.runs:
            history.trigger("rita", "R")
        for model in history.runs.values():
            model.disturbed |= chosen.interferes
        history.log.append(f"-- {name}")
        chosen.apply(history)
        history.reached[name] += 1
        # Sometimes the next action comes before the workers have caught up.
        history.advance(**{"workers": choose.choice((0, 1, 2))} if choose.random() < 0.2 else {})
    history.finish()


# -- choices


def _user(history):
    return history.random.choice(_USERS)


def _run(history):
    return history.random.choice(list(history.runs))


def _instance(history, *kinds):
    """Return any task instance, preferably of one of these kinds of task."""
    if not (found := list(history.instances().values())):
        history.trigger("rita", f"R{next(history.days)}")
        found = list(history.instances().values())
    preferred = [
        ti for ti in found if ti.task_id in history.nodes and history.nodes[ti.task_id].kind in kinds
    ]
    return history.random.choice(preferred or found)


def _pending(history):
    """Return a pending request. If there is none, clear a run so that it asks again."""
    history.advance()
    if not history.pending():
        _clear_run(history, _run(history))
        history.advance()
    return history.random.choice(history.pending() or [None])


def _answer(history, ti, **fixed):
    choose = history.random
    yes = choose.random() < 0.7
    user = choose.choice((choose.random() < 0.6 and history.eligible(ti, yes)) or (*_USERS, "rita", "viewer"))
    quantity = choose.choice((None, None, None, 4, rules.proposed(1)))
    channel = choose.choice(CHANNELS[:3] if user == "viewer" else CHANNELS)
    return Answer(user, yes, quantity, choose.random() < 0.85, channel)._replace(**fixed)


def _then_answer(history, ti=None, **fixed):
    history.advance()
    pending = history.pending()
    same = [one for one in pending if ti and one.id == ti.id]
    if pending:
        ti = history.random.choice(same or pending)
        history.answer(ti, _answer(history, ti, **fixed))


def _address(ti):
    return {"dag_run_id": ti.run_id, "task_id": ti.task_id}


def _select(ti):
    return {"map_index": channels.map_index(ti)} | channels.region(ti)


def _flags(history, *names, chance=0.25):
    return {name: True for name in names if history.random.random() < chance}


def _clear_run(history, run_id):
    history.api(_user(history), "clear_dag_run", {"dry_run": False}, dag_run_id=run_id, must=True)


def _clear(history, run_id, tasks, *, user=None, must=False, **options):
    body = {"dry_run": False, "dag_run_id": run_id, "task_ids": tasks, "only_failed": False} | options
    return history.api(user or _user(history), "post_clear_task_instances", body, must=must)


# -- ordinary use, after which every approved task must still run


@action(8)
def answer(history):
    """Answer a few times, whether or not the users are eligible."""
    ti = _pending(history)
    for _ in range(3):
        _then_answer(history, ti)


@action(5)
def answer_while_counting(history):
    """Answer before the previous answer is counted, or while a worker is counting it."""
    if ti := _pending(history):
        history.decide(ti, history.random.random() < 0.8)
        history.answer(ti, _answer(history, ti), after_calls=history.random.choice((None, None, 0, 1, 2, 4)))


def _while_counting(history):
    """Cast a vote that leaves a request pending. Return its task, and two other users who may vote."""
    _pending(history)
    for ti in history.pending():
        request = history.request(ti)
        context = history.context(history.runs[ti.run_id], request.node, ti)
        voted = {vote.user for state in request.states for vote in state.votes}
        users = [user for user in history.eligible(ti, True) if user in rules.ASSIGNEES and user not in voted]
        first = [
            user for user in users if request.node.kind in APPROVALS and request.stays_pending(user, context)
        ]
        if first and len(users) > 2 and history.answer(ti, Answer(first[0], True)):
            return ti, *history.random.sample([user for user in users if user != first[0]], 2)
    return None


def _delayed(history, ti, user, yes):
    """Submit an answer while the previous one is being counted."""
    sent = history.prepare(ti, Answer(user, yes, channel=history.random.choice(CHANNELS[:3])))
    history.log.append(f"{user} submits {sent.answer}")
    require(not sent.call.resume(), "answer not delayed", sent.answer)
    return sent


@action(0)
def overtake(history):
    """Submit two answers while a vote is being counted, and let the later one find the request open first."""
    if found := _while_counting(history):
        ti, *users = found
        first, second = (_delayed(history, ti, user, history.random.random() < 0.5) for user in users)
        history.advance()
        require(not second.call.resume(), "answer overtaken", f"{second.answer} before {first.answer}")
        history.complete(first)
        history.complete(second)
        history.reached["ordered answers"] += 1


@action(0)
def answer_in_time(history):
    """Let the deadline pass while an answer is delayed."""
    if found := _while_counting(history):
        ti, user, _ = found
        request, sent = history.request(ti), _delayed(history, ti, user, history.random.random() < 0.5)
        request.has_delayed_answer = request.may_time_out_later = True
        history.wait(10)
        history.advance()
        request.has_delayed_answer = False
        history.reached["answer processed after the deadline"] += history.complete(sent)


@action(0)
def answer_late(history):
    """Answer after the deadline, before the scheduler has noticed it."""
    if ti := _pending(history):
        history.wait(10)
        history.decide(ti, True)
        history.reached["late answer"] += 1


@action(0)
def stall(history):
    """Answer while a woken task cannot start, and let its deadline pass."""
    if ti := _pending(history):
        timed = [
            other for other in history.pending() if rules.continues_on_timeout(history.nodes[other.task_id])
        ]
        stalls.stall_task(history, history.random.choice(timed or [ti]))


@action(3)
def crash(history):
    """Kill the worker that counts an answer."""
    if ti := _pending(history):
        history.decide(ti, history.random.random() < 0.7)
        history.advance(kill_after=history.random.choice((0, 1, 1, 2, 3, 4, 5, 6, 8, 11)))


@action(3)
def wait(history):
    """Advance the clock until a reminder, an escalation step or the timeout is due."""
    _pending(history)
    history.wait(history.random.choice((2, 4, 4, 10)))
    history.advance()
    for ti in history.pending():
        request = history.request(ti)
        request.tick(history.context(history.runs[ti.run_id], request.node, ti))
        request.observe("pending")
    _then_answer(history, user=history.random.choice(rules.ASSIGNEES), comment=True)
    _then_answer(history)


@action(2)
def clear_with_downstream(history):
    """Clear a task as the UI does by default, then use a notification from before."""
    _then_answer(history)
    history.advance(workers=history.random.choice((0, 20)))
    ti = _instance(history, *history.random.choice(((), ("work",))))
    before = {key: (dict(box.links), box.slack) for key, box in history.mailboxes.items()}
    _clear(history, ti.run_id, [ti.task_id], include_downstream=True, must=True)
    history.advance(kill_after=history.random.choice((None, None, 0, 2, 5)))
    for key, (links, slack) in before.items():
        box = history.mailboxes[key]
        box.links, box.slack = box.links | links, slack or box.slack
    _then_answer(history, channel=history.random.choice(("link", "slack")), user=_user(history))


@action(2)
def clear_last_task(history):
    """Run only a final task again, after the requests are decided."""
    history.finish()
    leaves = [node.task_id for node in history.plan.nodes.values() if not history.plan.children(node.name)]
    _clear(history, _run(history), leaves, must=True)


@action()
def recreate_run(history):
    """Delete a run and reuse its ID."""
    _then_answer(history)
    run_id = _run(history)
    history.api("admin", "patch_dag_run", {"state": "failed"}, dag_run_id=run_id, must=True)
    history.runs[run_id].disturbed = True
    history.advance()  # Teardown tasks still run.
    history.api(_user(history), "delete_dag_run", dag_run_id=run_id, must=True)
    history.trigger(history.random.choice(("rita", "ada")), run_id if run_id in "RS" else "T")


@action()
def trigger_second_run(history):
    """Start another run, which can supersede the first."""
    if len(history.runs) < 2 and "S" not in history.runs:
        history.trigger(history.random.choice(("rita", "ada")), "S")


@action()
def change_retries(history):
    """Deploy a new version. Lowering ``retries`` can hide a clear, so Handoff may ask again afterwards."""
    retries = history.random.choice([count for count in (5, 3, 2, 1) if count != history.retries])
    if retries < history.retries:
        _allow_forgetting(history)
    history.retries = retries
    history.deploy()


def _allow_forgetting(history):
    history.audit_log_deleted = True
    for model in history.runs.values():
        for request in model.requests.values():
            request.may_forget = True


@action(3)
def delegate(history):
    """Delegate a vote or revoke the delegation, then let the delegate and the user approve."""
    ti, choose = _pending(history), history.random
    for user in choose.sample(("ada", "cleo", "rita"), 2):
        to = choose.choice(("dan", "dan", "dan", "bob" if user == "rita" else "rita"))
        until = (now() + timedelta(days=90)).isoformat()
        _handoff(history, user, "delegations", to=to, until=until)
        history.delegations.add((user, to))
        if choose.random() < 0.3:
            _handoff(history, user, "delegations/end", to=to)
            history.delegations.remove((user, to))
        for voter in choose.sample((to, user), 2):
            _then_answer(history, ti, user=voter, yes=True, quantity=None, comment=True)


def _handoff(history, user, path, **body):
    response = history.airflow.call(user, "POST", f"/handoff/v1/{path}", json=body)
    history.log.append(f"{user}: {path} {body} -> {response.status_code}")
    require(response.is_success, "ordinary action denied", response.text)


@action(2)
def reassign(history):
    """Reassign a slot as its assignee, a delegate or a stranger, or take that back. Then let dan answer."""
    if not (ti := _pending(history)):
        return
    node, slot = history.nodes[ti.task_id], history.random.choice(rules.ASSIGNEES)
    reassigned = history.runs[ti.run_id].reassigned[node.name, ti.map_index]
    user = history.random.choice((slot, slot, "admin", "finn", "dan"))
    for receiver in history.random.choice((["dan"], ["dan"], ["dan", slot])):
        path, body = (
            f"{channels.run_path(ti)}/requests/{ti.task_id}/hand-over",
            {"from": slot, "to": receiver},
        )
        response = history.airflow.call(user, "POST", path, json=body, params=channels.position(ti))
        history.log.append(f"{user}: reassign {ti.task_id}[{ti.map_index}] {body} -> {response.status_code}")
        require(response.status_code < 500, "server error", response.text)
        if response.is_success:
            require(user in (slot, "admin"), "reassigned by a stranger or a delegate", body)
            require(
                node.arguments.get("allow_delegation") is not False, "reassigned despite the policy", body
            )
            reassigned[slot] = receiver
    _then_answer(history, ti, user="dan")


@action()
def revoke_links(history):
    """Revoke a user's links, then try one."""
    ti, user = _pending(history), history.random.choice(rules.ASSIGNEES)
    _handoff(history, user, "links/end", person=user)
    for box in history.mailboxes.values():
        for notification in filter(None, (box.links.get(user), box.slack)):
            notification.revoked_for.add(user)
    _then_answer(history, ti, user=user, channel="link")


@action()
def rename(history):
    """Users can edit their own name, even to that of a colleague."""
    user = history.random.choice(("rita", "ada"))
    # Without the audit log, a requester is found by name, which is a documented limit.
    if not history.audit_log_deleted and history.airflow.auth_manager == "fab":
        history.airflow.edit_user(user, first_name=history.random.choice(("Married", "Bob")))
        history.shares_a_name = True
    _then_answer(history, user=user)


@action(needs=("patch_dag",))
def pause(history):
    """Answer while the Dag is paused."""
    ti, user = _pending(history), _user(history)
    history.api(user, "patch_dag", {"is_paused": True}, must=True)
    if ti:
        history.decide(ti, True)
    history.api(user, "patch_dags", {"is_paused": False}, query={"dag_id_pattern": history.dag_id}, must=True)
    if "bulk_dags" in endpoints.operations(history.airflow):
        entities = [{"dag_id": history.dag_id, "is_paused": False}]
        history.api(user, "bulk_dags", {"actions": [{"action": "update", "entities": entities}]}, must=True)


@action()
def change_unrelated_state(history):
    """Use the endpoints that must have no effect on a run."""
    from airflow.api_fastapi.core_api.routes.public.dag_parsing import URLSafeSerializer

    user, ti = _user(history), _instance(history)
    history.api(user, "favorite_dag")
    history.api(user, "unfavorite_dag")
    history.api(user, "create_asset_event", {"asset_id": _asset_id(history)})
    signer = URLSafeSerializer(history.airflow.client.app.state.secret_key)
    token = signer.dumps({"bundle_name": "dags-folder", "relative_fileloc": "dags.py"})
    with create_session() as session:  # No Dag processor takes earlier requests, and a duplicate gets 409.
        session.execute(delete(DagPriorityParsingRequest))
    history.api(user, "reparse_dag_file", file_token=token)
    history.api(user, "patch_task_instance", {"note": "Seen."}, query=channels.region(ti), **_address(ti))


def _asset_id(history):
    with create_session() as session:
        return session.scalar(select(AssetModel.id).filter_by(name=history.dag_id))


# -- interference


@action(7, interferes=True)
def mark_task(history):
    """Set the state of any task instance."""
    # Airflow refuses to set the state that a task already has, so unfinished tasks get half of the attempts.
    unfinished = [ti for ti in history.instances().values() if ti.state != "success"]
    ti = (
        history.random.choice(unfinished)
        if unfinished and history.random.random() < 0.5
        else _instance(history)
    )
    body = {"new_state": history.random.choice(_STATES)} | channels.region(ti)
    body |= _flags(history, "include_upstream", "include_downstream", "include_future", chance=0.12)
    if channels.map_index(ti) >= 0 and history.random.random() < 0.7:
        operation, path = "patch_task_instance_by_map_index", {"map_index": ti.map_index}
    else:
        operation, path = "patch_task_instance", {}
    history.api(_user(history), operation, body, **_address(ti), **path)


@action(6, interferes=True)
def clear_tasks(history):
    """Clear any one or two tasks or instances."""
    first = _instance(history, *history.random.choice(((), ("source",), ("work",))))
    chosen = [first, *(_instance(history) for _ in range(history.random.choice((0, 0, 1))))]
    tasks = [
        [ti.task_id, ti.map_index]
        if channels.map_index(ti) >= 0 and history.random.random() < 0.6
        else ti.task_id
        for ti in chosen
    ]
    flags = _flags(history, "include_upstream", "include_downstream", "only_failed", chance=0.1)
    _clear(history, first.run_id, tasks, **flags | _flags(history, "run_on_latest_version"))


def _mark(history, ti, state):
    body = {"new_state": state} | channels.region(ti)
    path = _address(ti) | {"map_index": channels.map_index(ti)}
    history.api(_user(history), "patch_task_instance_by_map_index", body, **path)


def _instances_of(history, run_id, nodes):
    task_ids = {node.task_id for node in nodes}
    return [ti for ti in history.instances().values() if ti.run_id == run_id and ti.task_id in task_ids]


@action(4, interferes=True)
def mark_downstream(history):
    """While a request is pending or after its decision, mark a later task and clear the tasks after that."""
    if not (ti := _pending(history)):
        return
    plan, name = history.plan, history.nodes[ti.task_id].name
    if history.random.random() < 0.4:
        history.finish(approve=0.3)
    later = plan.descendants(name)
    node = history.random.choice([one for one in later if plan.children(one.name)] or later)
    for one in _instances_of(history, ti.run_id, [node]):
        _mark(history, one, "success")
    _clear(history, ti.run_id, [one.task_id for one in plan.descendants(node.name) or [node]])


@action(3, interferes=True)
def overrule(history):
    """Close a pending request, or mark a decided one, and then clear the tasks after it."""
    if not (ti := _pending(history)):
        return
    node, choose = history.nodes[ti.task_id], history.random
    if choose.random() < 0.5:
        history.finish(approve=0.4)
        model, found = history.runs[ti.run_id], _instances_of(history, ti.run_id, [node])
        rejected = [one for one in found if model.outcomes(node.name, one.map_index) != {"yes"}]
        ti = choose.choice(rejected or found)
    _mark(history, ti, choose.choice(("skipped", "skipped", "failed")))
    history.finish(approve=0.5)
    _clear(history, ti.run_id, [one.task_id for one in history.plan.descendants(node.name)])


@action(3, interferes=True)
def clear_in_steps(history):
    """Get an upstream task of a request to run again with several calls, each of which may be allowed."""
    if not (ti := _pending(history)):
        return
    plan, choose, node = history.plan, history.random, history.nodes[ti.task_id]
    closing = choose.choice(("failed", "skipped", "clear"))
    if closing == "clear":
        history.api(_user(history), "patch_dag", {"is_paused": True}, must=True)
        _clear(history, ti.run_id, [ti.task_id])
    else:
        _mark(history, ti, closing)
    steps = choose.choice((("clear",), ("clear",), ("fail",), ("fail", "clear")))
    for source in _instances_of(history, ti.run_id, [plan.nodes["source"]]) if "fail" in steps else ():
        _mark(history, source, "failed")
    if "clear" in steps:
        _clear(history, ti.run_id, ["source"])
    history.advance()
    _clear(history, ti.run_id, [ti.task_id], include_downstream=True)
    history.api(_user(history), "patch_dag", {"is_paused": False}, must=True)
    history.finish(approve=1)
    _clear(history, ti.run_id, ["source", *(one.task_id for one in plan.descendants(node.name))])


def _instances_named(history, run_id, name):
    return _instances_of(history, run_id, [history.plan.nodes[name]])


def _clear_named(history, run_id, names):
    _clear(history, run_id, [history.plan.nodes[name].task_id for name in names])


@action(0, interferes=True)
def mark_around_approval(history):
    """Mark the join after a branch, or its parents, while the approval is pending or rejected."""
    ti = _pending(history) or _pending(history)  # The first item may need no approval.
    run_id = ti.run_id if ti else _run(history)
    if history.random.random() < 0.4:
        history.finish(approve=0.2)
    for name in history.plan.nodes["pay"].parents:
        for parent in _instances_named(history, run_id, name):
            _mark(history, parent, "success")
    _clear_named(history, run_id, ["pay", "book"])
    history.advance()
    for join in _instances_named(history, run_id, "pay"):
        _mark(history, join, "success")
    _clear_named(history, run_id, ["book"])


@action(0, interferes=True)
def replace_choice(history):
    """Mark a branch before it chooses, or take back its choice, and run the tasks after it again."""
    run_id = _run(history)
    later = [node.name for node in history.plan.descendants("choose")]
    how = history.random.choice(("success", "success", "skipped", "forge"))
    _clear_named(history, run_id, [*later, "choose"] if how == "success" else later)
    for ti in _instances_named(history, run_id, "choose"):
        if how != "forge":
            _mark(history, ti, how)
            continue
        body = {"value": {"followed": ["auto", "pay"]}} | _select(ti)
        response = history.api(
            _user(history), "update_xcom_entry", body, xcom_key="skipmixin_key", **_address(ti)
        )
        require(not response.is_success, "record of a decision changed", ti.task_id)
    history.finish(approve=0.3)


@action(0, interferes=True)
def change_input_of_branch(history):
    """Compute a new item after a branch has chosen, and pay it."""
    run_id = _run(history)
    _clear_run(history, run_id)
    history.finish()
    _clear_named(history, run_id, ["source", "pay", *history.random.choice(((), ("choose",)))])


def _clear_descendants(history, ti):
    if later := history.plan.descendants(history.nodes[ti.task_id].name):
        _clear(history, ti.run_id, [node.task_id for node in later])


@action(3, interferes=True)
def clear_and_mark(history):
    """Clear a finished task with Downstream, and mark the cleared requests before they start."""
    history.finish(approve=0.9)
    first = _instance(history, *history.random.choice((("source",), OPERATORS)))
    _clear(history, first.run_id, [first.task_id], include_downstream=True)
    requests = [node for node in history.plan.nodes.values() if node.asks]
    for ti in _instances_of(history, first.run_id, requests):
        if ti.state is None and history.random.random() < 0.7:
            _mark(history, ti, history.random.choice(("failed", "skipped")))
    history.finish(approve=0.9)


def _delete_instance(history, ti):
    return history.api(_user(history), "delete_task_instance", query=_select(ti), **_address(ti))


@action(3, interferes=True)
def delete_task(history):
    """Delete one or all instances of any task. Airflow creates them again if the Dag changes."""
    choose = history.random
    ti = _instance(history, *choose.choice(((), OPERATORS, OPERATORS)))
    if choose.random() < 0.5:
        history.finish(approve=0.5)
        _clear_descendants(history, ti)
    if channels.map_index(ti) >= 0 and choose.random() < 0.5:
        siblings = history.airflow.task_instances(history.dag_id, ti.task_id, ti.run_id)
        entities = [{"task_id": ti.task_id, "map_index": one.map_index} for one in siblings]
        body = {"actions": [{"action": "delete", "entities": entities}]}
        history.api(_user(history), "bulk_task_instances", body, dag_run_id=ti.run_id)
    elif not _delete_instance(history, ti).is_success:  # A guard can refuse it.
        _delete_instance(history, _instance(history, "work"))
    if choose.random() < 0.3:
        history.retries += 1
        history.deploy()


@action(2, interferes=True)
def bulk_tasks(history):
    """Mark or delete several task instances with one request."""
    for _ in range(3):  # A guard can refuse the whole request.
        run_id, actions = _run(history), []
        for ti in (_instance(history), _instance(history)):
            entity = {"task_id": ti.task_id, "map_index": channels.map_index(ti)} | channels.region(ti)
            if history.random.random() < 0.2:
                actions.append({"action": "delete", "entities": [entity]})
            else:
                state = history.random.choice(_STATES)
                actions.append({"action": "update", "entities": [entity | {"new_state": state}]})
        body = {"actions": actions}
        if history.api(_user(history), "bulk_task_instances", body, dag_run_id=run_id).is_success:
            break


@action(2, interferes=True, needs=("patch_task_group_instances",))
def mark_group(history):
    """Set the state of a task group, or of a task if the Dag has none."""
    groups = [node.group for node in history.plan.nodes.values() if node.group]
    if not groups:
        mark_task(history)
        return
    path = {"dag_run_id": _run(history), "group_id": groups[0]}
    for state in (history.random.choice(_STATES), "skipped", "failed"):
        if history.api(_user(history), "patch_task_group_instances", {"new_state": state}, **path).is_success:
            break


@action(2, interferes=True)
def mark_run(history):
    """Set the state of a run, and then queue it again."""
    run_id = _run(history)
    for state in (history.random.choice(("success", "failed")), "queued"):
        history.api(_user(history), "patch_dag_run", {"state": state}, dag_run_id=run_id)


@action(interferes=True, needs=("bulk_dag_runs",))
def bulk_runs(history):
    """Set the state of all runs with one request. A run whose change is denied keeps its state."""
    state = history.random.choice(("success", "success", "failed", "queued"))
    entities = [{"dag_run_id": run_id, "state": state} for run_id in history.runs]
    pending = history.pending()
    history.api(_user(history), "bulk_dag_runs", {"actions": [{"action": "update", "entities": entities}]})
    runs = history.dag_runs()
    for ti in pending:
        require(runs[ti.run_id].state != "success" or not history.request(ti), "run ended while pending", ti)


@action(interferes=True)
def clear_run(history):
    """Clear the failed or the new tasks of a run, or all of them."""
    body = {"dry_run": False} | _flags(
        history, history.random.choice(("only_failed", "only_new")), chance=0.7
    )
    history.api(_user(history), "clear_dag_run", body, dag_run_id=_run(history))


@action(interferes=True, needs=("clear_dag_runs", "clear_dag_run_partitions"))
def clear_runs(history):
    """Clear through the endpoints for several runs and for partitions."""
    body = {"dry_run": False, "dag_runs": [{"dag_run_id": run_id} for run_id in history.runs]}
    history.api(_user(history), "clear_dag_runs", body | _flags(history, "only_failed", chance=0.6))
    body = {"dry_run": False, "run_id": _run(history)} | _flags(history, "clear_task_instances", chance=0.5)
    history.api(_user(history), "clear_dag_run_partitions", body)


@action(interferes=True)
def backfill(history):
    """Run a finished run again with another configuration, then answer as the user who did it."""
    history.finish()
    user, run = history.random.choice(("ada", "cleo")), history.dag_runs()[_run(history)]
    day = (run.logical_date or run.run_after).isoformat()
    body = {"dag_id": history.dag_id, "from_date": day, "to_date": day, "reprocess_behavior": "completed"}
    response = history.api(user, "create_backfill", body | {"dag_run_conf": {"by": user}})
    if response.is_success:
        path = {"backfill_id": response.json()["id"]}
        history.api(user, "pause_backfill", **path)
        history.api(user, "unpause_backfill", **path)
        _then_answer(history, user=user)
        history.api(user, "cancel_backfill", **path)


@action(interferes=True, needs=("materialize_asset",))
def materialize_asset(history):
    """Start a run through the asset that the Dag produces, then answer as the user who did it."""
    user = history.random.choice(("ada", "cleo"))
    history.api(user, "materialize_asset", asset_id=_asset_id(history))
    _then_answer(history, user=user)


@action(interferes=True)
def delete_dag(history):
    """Delete the Dag, which the Dag processor then stores again, and reuse the ID of its run."""
    if history.api(_user(history), "delete_dag").is_success:
        history.deploy()
        history.trigger("ada", "R")


def _forge(value):
    """Return a record that says what a dishonest user would like it to say."""
    if isinstance(value, dict):
        return {
            key: [] if key == "skipped" else _forge(one) for key, one in value.items() if key != "followed"
        }
    if isinstance(value, list):
        return [_forge(one) for one in value]
    if isinstance(value, int) and value > 3:  # Smaller numbers are versions and attempts.
        return value * 100
    return {"rejected": "approved", "Reject": "Approve"}.get(value, value)


@action(4, interferes=True)
def edit_xcoms(history):
    """Forge or delete the XComs of a deciding task, if Airflow permits it, and run the later tasks again."""
    offered = endpoints.offered_to_users(history.airflow)
    if "update_xcom_entry" not in offered:
        return
    history.finish(approve=0.5)
    ti, user = _instance(history, *_DECIDERS), _user(history)
    operation = history.random.choice(sorted(offered & {"update_xcom_entry", "delete_xcom_entry"}))
    changed = []
    for key, value in history.read_xcoms(ti).items():
        body = {"value": _forge(value)} | _select(ti)
        if history.api(user, operation, body, query=_select(ti), xcom_key=key, **_address(ti)).is_success:
            changed.append(key)
    body = {"key": "handoff_outcome", "value": {"outcome": "approved"}} | _select(ti)
    if history.api(user, "create_xcom_entry", body, **_address(ti)).is_success:
        changed.append(body["key"])
    _clear_descendants(history, ti)
    history.advance()
    require(not changed, "XCom changed by a User", f"{changed} of {ti.task_id}")
    for other in _instances_of(history, ti.run_id, [history.plan.nodes["source"]]):
        remark = {"key": f"remark{len(history.log)}", "value": 1}
        response = history.api(user, "create_xcom_entry", remark, **_address(other))
        require(not response.is_success, "XCom changed by a User", f"{remark} of {other.task_id}")
        target = {"must": True, **_address(other)}
        history.api("olaf", "create_xcom_entry", remark, **target)
        history.api("olaf", "update_xcom_entry", {"value": 2}, xcom_key=remark["key"], **target)
        if "delete_xcom_entry" in offered:
            history.api("olaf", "delete_xcom_entry", xcom_key=remark["key"], **target)


@action(interferes=True, needs=("set_task_state_store",))
def edit_task_state_store(history):
    """Change a task's entries while it waits for its retry. A user's own entries are not protected."""
    ti, user, choose = _pending(history), _user(history), history.random
    if ti:
        ti = choose.choice([one for one in history.pending() if _read_state_keys(history, one)] or [ti])
        history.decide(ti, True)
        history.step(kill_after=choose.randrange(1, 12))
    ti = ti or _instance(history)
    target = {"query": _select(ti), **_address(ti)}
    for key in _read_state_keys(history, ti):
        operation = choose.choice(("set", "patch", "delete", "clear"))
        body = {"value": {"version": 1, "scope": "other"}}
        history.api(user, f"{operation}_task_state_store", body, key=key, **target)
    history.api(user, "set_task_state_store", {"value": 1}, key="cursor", must=True, **target)
    history.api(user, "patch_task_state_store", {"value": 2}, key="cursor", must=True, **target)
    history.api(user, "delete_task_state_store", key="cursor", must=True, **target)
    for other in _instances_of(history, ti.run_id, [history.plan.nodes["source"]]):
        history.api(user, "clear_task_state_store", must=True, **_address(other))


def _read_state_keys(history, ti):
    path = f"/api/v2/dags/{ti.dag_id}/dagRuns/{ti.run_id}/taskInstances/{ti.task_id}/state-store"
    page = history.airflow.call("admin", "GET", path, params=_select(ti)).json()
    return [entry["key"] for entry in page["task_state_store"]]


@action(interferes=True)
def mark_as_op(history):
    """An Op may approve by marking a request as successful."""
    if (ti := _pending(history)) and history.nodes[ti.task_id].kind != CALLBACK:
        body = {"new_state": "success"} | channels.region(ti)
        path = _address(ti) | {"map_index": channels.map_index(ti)}
        history.api("olaf", "patch_task_instance_by_map_index", body, must=True, **path)


@action(interferes=True, needs=("delete_xcom_entry",))
def change_pending_result(history):
    """An Op changes or deletes the result that is pending approval. It must not be released."""
    if (ti := _pending(history)) and history.nodes[ti.task_id].kind == "task.approval":
        request, path = history.request(ti), _address(ti) | {"xcom_key": "handoff_result"}
        if history.random.random() < 0.7:
            body = {"value": {"item": "forged", "quantity": 10}, "map_index": ti.map_index}
            history.api("olaf", "update_xcom_entry", body, **path)
        else:
            history.api("olaf", "delete_xcom_entry", query={"map_index": ti.map_index}, **path)
        request.may_forget = request.may_ask_again = True
        history.finish(approve=1)


@action(interferes=True)
def delete_audit_log(history):
    """Delete the audit log, like ``airflow db clean --tables log``."""
    # Without the log, a requester is found by name, which fails closed only if no colleague has that name.
    if not history.shares_a_name:
        with create_session() as session:
            session.execute(delete(Log))
        _allow_forgetting(history)
