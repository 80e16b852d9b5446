"""What honest users do. An action returns a false value if it does not apply to the current state."""

from __future__ import annotations

from datetime import timedelta

from tests.model.reference import edits
from tests.model.reference.comparison import FAILED
from tests.model.reference.dags import POKE_INTERVAL, TIMEOUT
from tests.model.reference.plans import Node

_MARGIN = timedelta(hours=1)
#: More than a Dag has requests in sequence.
_MAX_ROUNDS = 12


def play(comparison):
    """Apply the plan's actions, then repair all faults and finish the runs."""
    comparison.start()
    for name in comparison.plan.actions:
        # If an action does not apply yet, get closer to a state in which it does.
        if not _apply(comparison, ACTIONS[name]) and _apply(comparison, answer):
            _apply(comparison, ACTIONS[name])
    for _ in range(_MAX_ROUNDS):
        if not any(_apply(comparison, action) for action in (_answer_all, let_data_arrive)):
            break
    for _ in range(2):  # An answer that follows the first clear can still fail a request.
        if _apply(comparison, clear_failed):
            while _apply(comparison, _approve_all) or _apply(comparison, let_data_arrive):
                pass
    comparison.check_finished()


def _apply(comparison, action):
    if not action(comparison):
        return False
    comparison.reached[action.__name__] += 1
    comparison.advance()
    return True


def _instances(comparison, *states):
    found = comparison.handoff.states()
    return [
        (name, index, state)
        for name in comparison.nodes
        for index, state in found.get(name, {}).items()
        if not states or state in states
    ]


def _answer(comparison, pending, approve=0.6):
    for name, index, _ in pending:
        request = comparison.handoff.requests(name)[index]
        option = request.options[0 if comparison.random.random() < approve else -1]
        values = {"item": request.item} if "params" in comparison.nodes[name].arguments else {}
        path = f"dagRuns/R/taskInstances/{name}/{index}/hitlDetails"
        comparison.call("ada", "PATCH", path, {"chosen_options": [option], "params_input": values}, name)
    return pending


def _answer_all(comparison):
    return _answer(comparison, _instances(comparison, "pending"))


def _approve_all(comparison):
    return _answer(comparison, _instances(comparison, "pending"), approve=1)


def answer(comparison):
    """Answer one request, or two items of a mapped one."""
    pending = _instances(comparison, "pending")
    return _answer(comparison, comparison.random.sample(pending, min(len(pending), 1 + (len(pending) > 2))))


def time_out(comparison):
    """Advance the clock past the deadline of the pending requests."""
    pending = [comparison.nodes[name] for name, *_ in _instances(comparison, "pending")]
    if is_due := any("response_timeout" in node.arguments for node in pending):
        comparison.log.append("a day passes")
        comparison.airflow.clock.shift(TIMEOUT + _MARGIN)
    return is_due


def let_data_arrive(comparison):
    """Satisfy the waiting sensors."""
    if waiting := _instances(comparison, "up_for_reschedule"):
        comparison.log.append("the data arrives")
        comparison.world.has_arrived = True
        comparison.airflow.clock.shift(POKE_INTERVAL + _MARGIN)
    return waiting


def clear_failed(comparison):
    """Repair all faults, and clear the failed tasks of the run."""
    comparison.world.broken.clear()
    if not (failed := _instances(comparison, *FAILED)):
        return False
    comparison.cleared |= {name for name, *_ in failed}
    body = {"dry_run": False, "only_failed": True}
    if comparison.random.random() < 0.6:
        comparison.call("bob", "POST", "dagRuns/R/clear", body)
    else:
        comparison.call("bob", "POST", "clearTaskInstances", body | {"dag_run_id": "R"})
    return True


def clear_with_downstream(comparison):
    """Clear a task or one of its instances with the tasks after it. Sometimes it then fails."""
    choose = comparison.random
    started = [one for one in _instances(comparison) if one[2]]
    if not started:  # An edit has renamed every task.
        return False
    name, index, _ = choose.choice(started)
    comparison.world.has_arrived = False
    if comparison.nodes[name].kind == "work" and choose.random() < 0.3:
        comparison.log.append(f"{name} breaks")
        comparison.world.broken.add(name)
    is_single = index >= 0 and name not in comparison.diverged and choose.random() < 0.5
    body = {"dry_run": False, "only_failed": False, "include_downstream": True, "dag_run_id": "R"}
    comparison.cleared |= {name, *comparison.relatives(name, upstream=False)}
    body["task_ids"] = [[name, index] if is_single else name]
    comparison.call("bob", "POST", "clearTaskInstances", body, name)
    return True


def mark_failed_task(comparison):
    """Mark a failed task as successful or skipped, as a User or an Op."""
    choose = comparison.random
    failed = _instances(comparison, *(FAILED if choose.random() < 0.3 else FAILED[:1]))
    if not (failed := [one for one in failed if one[0] not in comparison.diverged]):
        return False
    name, index, before = choose.choice(failed)
    user, state = choose.choice(("bob", "bob", "olaf")), choose.choice(("success", "success", "skipped"))
    path = f"dagRuns/R/taskInstances/{name}" + (f"/{index}" if index >= 0 else "")
    if comparison.call(user, "PATCH", path, {"new_state": state}, name):
        comparison.marks[name, index] = before, state
        comparison.cleared |= comparison.relatives(name, upstream=False)
    return True


def edit_dag(comparison):
    """Deploy an edit, while the runs are active or after they have finished."""
    choose, nodes = comparison.random, list(comparison.nodes.values())
    fixed = {name for node in nodes if node.is_mapped for name in node.parents}
    free = [
        node
        for node in nodes
        if not node.is_mapped and node.name not in fixed and node.kind not in ("list", "setup", "teardown")
    ]
    if not free or comparison.diverged:
        return False
    node, name = choose.choice(free), f"new_{len(comparison.log)}"
    edit = choose.choice(edits.list_edits(nodes, node))
    edited = edit(nodes, node, Node(name, choose.choice(("sensor", "sensor", "work", "approval"))))
    changed = [one for one in edited if one not in nodes]
    comparison.log.append(f"edit {edit.__name__} {node.name}: {'; '.join(map(str, changed))}")
    comparison.edited |= {one.name for one in changed}
    comparison.deploy(edited)
    return True


#: The actions, with their relative frequency.
WEIGHTS = {
    answer: 5,
    time_out: 2,
    let_data_arrive: 1,
    clear_failed: 2,
    clear_with_downstream: 2,
    mark_failed_task: 3,
    edit_dag: 2,
}
ACTIONS = {action.__name__: action for action in WEIGHTS}
