"""Keep a woken task from starting while users answer or withdraw, and its deadline passes."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from unittest import mock

from airflow.models import TaskInstance
from airflow.models.trigger import handle_event_submit
from airflow.triggers.base import TriggerEvent
from airflow.utils.session import create_session
from tests.model.generated import channels, rules
from tests.model.generated.channels import CHANNELS, Answer
from tests.model.generated.history import now
from tests.model.generated.rules import require
from tests.model.run import Forms

_SERVICES = "airflow_handoff.server.services.answers"


def stall_task(history, ti):
    """Wake the task of a pending request, and keep it waiting for a worker until after its deadline."""
    choose, request = history.random, history.request(ti)
    wake = choose.choice(_list_causes(request.node))
    obstacle = choose.choice(("paused", "scheduled", "queued"))
    history.log.append(f"{wake.__name__}, then {obstacle}")
    wake(history, ti)
    history.airflow.schedule(history.dag_id)
    is_woken = _read_state(history, ti) == "scheduled"
    with _keep_from_starting(history, ti, obstacle), give_up_at_once():
        for _ in range(choose.choice((1, 1, 2))):
            yes = choose.random() < 0.3
            users = history.eligible(ti, yes) if choose.random() < 0.85 else ()
            answer = Answer(choose.choice(users or rules.USERS[:7]), yes, channel=choose.choice(CHANNELS))
            is_saved = history.answer_once(ti, answer)
            history.reached["answer to a woken task"] += is_woken and is_saved
        is_withdrawn = choose.random() < 0.5 and _withdraw(history, ti)
        history.reached["withdrawal from a woken task"] += is_woken and is_withdrawn
        history.wait(choose.choice((0, 10, 10, 10)))
    # An answer that was saved long ago may begin a round only now.
    request.states |= {
        replace(state, opened=now()) for state in request.states if state.round > 1 and not state.votes
    }
    history.advance()
    if is_withdrawn:
        require(_read_state(history, ti) in ("failed", "skipped"), "withdrawal overruled", ti.task_id)


def _withdraw(history, ti):
    """Let the requester withdraw, which must succeed while the request is undecided and not overdue."""
    request = history.request(ti)
    requester = history.runs[ti.run_id].requester
    shown_round = history.question(ti)[1]
    is_open = all(state.outcome is None and state.round == shown_round for state in request.states)
    if not is_open or any(request.is_late(now())):
        return False
    query = {"dag_id": ti.dag_id, "run_id": ti.run_id, "task_id": ti.task_id, **channels.position(ti)}
    page = history.airflow.call(requester, "GET", "/handoff/answer", params=query)
    forms = [form for form in Forms(page.text).forms if "/withdraw" in form[0]]
    require(forms, "withdrawal not offered", request.states)
    action, values = forms[0]
    response = history.airflow.call(requester, "POST", action, data=values)
    history.log.append(f"{requester} withdraws {ti.task_id}[{ti.map_index}] -> {response.status_code}")
    require(response.status_code == 303, "withdrawal refused", request.states)
    request.states = {replace(state, outcome="failed") for state in request.states}
    if _read_state(history, ti) == "failed":
        history.runs[ti.run_id].set_state(request.node, ti.map_index, "failed", by_op=False)
    return True


def _list_causes(node):
    causes = [_vote, _lose_event_of_vote]
    if node.arguments.keys() & {"remind_after", "remind_every", "escalation"}:
        causes += [_wait_for_timer] * 3
    if node.arguments["assigned"] and node.arguments["notifies"]:
        causes.append(_reassign)
    return causes


def _wait_for_timer(history, ti):
    history.wait(history.random.choice((2, 4, 7)))


def _vote(history, ti):
    history.decide(ti, True)


def _lose_event_of_vote(history, ti):
    """A triggerer has read the row before the answer was saved, and writes its timeout afterwards."""
    history.request(ti).may_time_out_later = True  # The task postpones its timeout for the vote.
    history.decide(ti, history.random.random() < 0.5)
    replace_event_with_timeout(ti)


def replace_event_with_timeout(ti):
    """Overwrite the event of a woken task, as a late trigger does."""
    with create_session(scoped=False) as session:
        task = session.get(TaskInstance, ti.id)
        if task.state == "scheduled":
            event = TriggerEvent({"error": "The response timeout has passed.", "error_type": "timeout"})
            handle_event_submit(event, task_instance=task, session=session)


def _reassign(history, ti):
    path = f"{channels.run_path(ti)}/requests/{ti.task_id}/hand-over"
    body = {"from": "ada", "to": "dan"}
    if history.airflow.call("admin", "POST", path, json=body, params=channels.position(ti)).is_success:
        history.runs[ti.run_id].reassigned[history.nodes[ti.task_id].name, ti.map_index]["ada"] = "dan"


def _read_state(history, ti):
    return history.airflow.task_instance(history.dag_id, ti.task_id, ti.map_index, ti.run_id).state


def _change_state(ti, old_state, new_state):
    with create_session(scoped=False) as session:
        task = session.get(TaskInstance, ti.id)
        if task.state == old_state:
            task.state = new_state


@contextlib.contextmanager
def _keep_from_starting(history, ti, obstacle):
    """No worker runs in this context, as in a full pool or with a busy executor."""
    if obstacle == "paused":
        history.api("ada", "patch_dag", {"is_paused": True}, must=True)
    if obstacle == "queued":
        _change_state(ti, "scheduled", "queued")
    yield
    _change_state(ti, "queued", "scheduled")
    if obstacle == "paused":
        history.api("ada", "patch_dag", {"is_paused": False}, must=True)


@contextlib.contextmanager
def give_up_at_once():
    """A delayed answer gets 425 without waiting, and its ticket expires. That uses the database's clock."""
    with (
        mock.patch(f"{_SERVICES}.answer.AnswerService.max_wait", 0),
        mock.patch(f"{_SERVICES}.tickets.RETRY_WINDOW_SECONDS", 0),
        mock.patch("airflow_handoff.server.slack.interactions.MAX_RETRY_SECONDS", 0),
    ):
        yield
