"""Explain a request of a Dag to its author, as text or as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from airflow_handoff._checks.approvers import UNKNOWN, describe_approvers
from airflow_handoff._checks.checks import find_errors
from airflow_handoff._checks.code import summarize_code
from airflow_handoff._checks.prediction import Prediction
from airflow_handoff._checks.tasks import (
    RequestTask,
    has_deadline,
    is_cut_short_by_run,
    is_request,
    read_duration,
)
from airflow_handoff._request import conditions
from airflow_handoff._request.parsing import arguments
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.guards.consequences import Consequences
from airflow_handoff.hitl.question import APPROVE, REJECT

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

_MAX_NAMES = 8
_SECONDS_BY_UNIT = {"d": 86_400, "h": 3_600, "min": 60}


def format_explanation(prediction: Prediction) -> str:
    """Return a heading, a line for each way in which the request can end, and notes."""
    request = prediction.request
    rows = [
        (
            option,
            _describe_outcome(
                prediction, outcome, is_refusal=request.kind == "approval" and option == REJECT
            ),
        )
        for option, outcome in prediction.options.items()
    ]
    rows.append((_label_timeout(request), _describe_timeout(prediction)))
    width = max(len(label) for label, _ in rows)
    lines = [f"{request.dag.dag_id}.{request.task_id}: {describe_approvers(request)}"]
    lines += [f"  {label:<{width}}  {text}" for label, text in rows]
    lines += [f"  {note}" for note in _list_notes(prediction)]
    return "\n".join(lines)


def serialize_explanation(prediction: Prediction) -> dict[str, Any]:
    """Return the same facts as JSON values, with complete lists of tasks."""
    request = prediction.request
    timeout = None
    if prediction.timeout:
        duration = read_duration(request)
        timeout = {
            "seconds": duration.total_seconds() if duration else None,
            "defaults": prediction.timeout_options,
            **prediction.timeout._asdict(),
        }
    return {
        "dag_id": request.dag.dag_id,
        "task_id": request.task_id,
        "kind": request.kind,
        "approvers": describe_approvers(request),
        "options": {option: outcome._asdict() for option, outcome in prediction.options.items()},
        "timeout": timeout,
        "retries": request.retries_after_failure,
        "notes": list(_list_notes(prediction)),
    }


def explain_unguarded_input(task: Operator) -> str:
    """Return a note if a plain task calls the standard provider's ``request_input()``."""
    function = getattr(task, "python_callable", None) or getattr(task, "partial_kwargs", {}).get(
        "python_callable"
    )
    if is_request(task) or "request_input" not in summarize_code([function]).names:
        return ""
    return (
        f"{task.dag_id}.{task.task_id}: calls request_input()\n"
        "  No guard applies, so a user can mark it as successful, and all tasks after it then run.\n"
        "  To prevent that, use @task.approval, @task.hitl_branch, or ask() in @task.asking."
    )


def _describe_outcome(prediction: Prediction, outcome: Consequences, *, is_refusal: bool) -> str:
    if outcome.state is None:
        return UNKNOWN
    _, running, skipped, stopped, uncertain = outcome
    still_running: Sequence[str] = ()
    if is_refusal:
        after_answer = next(iter(prediction.options.values()))
        usual_ids = {*after_answer.running, *after_answer.uncertain}
        still_running = [name for name in running if name in usual_ids]
        running = tuple(name for name in running if name not in usual_ids)
    parts = {"failed": [_describe_failure(prediction.request)], "skipped": ["is skipped"]}.get(
        outcome.state, []
    )
    if running:
        parts.append(f"runs {_list_names(running)}")
    if skipped:
        parts.append(f"skips {_list_names(skipped)}")
    if stopped and outcome.state != "failed":
        parts.append(f"stops {_list_names(stopped)}")
    if still_running:
        parts.append(f"{_list_names(still_running)} still {'runs' if len(still_running) == 1 else 'run'}")
    if uncertain:
        parts.append(f"{UNKNOWN}: {_list_names(uncertain)}")
    return "; ".join(parts) or "succeeds"


def _describe_failure(request: RequestTask) -> str:
    if retries := request.retries_after_failure:
        return (
            "asks again once, and then fails"
            if retries == 1
            else f"asks again up to {retries} times, and then fails"
        )
    return "fails"


def _describe_timeout(prediction: Prediction) -> str:
    outcome = prediction.timeout
    if is_cut_short_by_run(prediction.request):
        return "the Dag run fails, because dagrun_timeout ends before response_timeout"
    if outcome is None:
        return (
            "waits until the Dag run times out" if prediction.request.dag.dagrun_timeout else "keeps waiting"
        )
    defaults = prediction.timeout_options
    is_rejection = prediction.request.kind == "approval" and defaults != (APPROVE,)
    text = _describe_outcome(prediction, outcome, is_refusal=is_rejection or not defaults)
    return f"chooses {join_with_and(defaults)}; {text}" if defaults else text


def _label_timeout(request: RequestTask) -> str:
    if not has_deadline(request) or is_cut_short_by_run(request):
        return "No answer"
    if (duration := read_duration(request)) is None:
        return "No answer in time"
    seconds = duration.total_seconds()
    if request.arguments.get("business_hours"):
        return f"No answer in {seconds / _SECONDS_BY_UNIT['h']:g} business hours"
    for unit, length in _SECONDS_BY_UNIT.items():
        if seconds % length == 0:
            return f"No answer in {seconds / length:g} {unit}"
    return f"No answer in {seconds:g} s"


def _list_notes(prediction: Prediction) -> Iterator[str]:
    request = prediction.request
    if error := next(find_errors(request), None):
        yield f"It fails before it asks. The lines above apply once the finding {error.name} is fixed."
    condition = request.arguments.get("approve_if")
    if not arguments.is_literal(condition):
        yield "It does not ask if approve_if is true."
    elif conditions.parse_condition(condition):
        yield "It never asks, because approve_if is always true."
    if not prediction.node.children:
        yield "It holds back no task."
        if request.decorator_name and request.decorator_name != "@task.asking":
            yield "Its function runs before the question, whatever the answer."
    if prediction.early_tasks:
        yield f"It does not hold back {_list_names(prediction.early_tasks)}."
    yield from _list_assumptions(prediction)


def _list_assumptions(prediction: Prediction) -> Iterator[str]:
    request = prediction.request
    if prediction.node.is_mapped:
        yield "The lines above are about one item. A task that all items share also depends on the others."
    nodes = prediction.graph.nodes
    parent_ids = {name for child in prediction.node.children for name in nodes[child].parents}
    parallel_ids = sorted(
        name
        for name in parent_ids - {request.task_id} - prediction.graph.upstream_deciders[request.task_id]
        if nodes[name].kind == "decision"
    )
    if parallel_ids:
        yield f"What runs also depends on the answer to {_list_names(parallel_ids)}."
    if request.kind == "branch" and request.arguments.get("multiple") is True:
        yield "Several options can be chosen together. Each line is about choosing only that one."
    rejections = request.arguments.get("required_rejections")
    if not arguments.is_literal(rejections):
        yield f"How many rejections it takes {UNKNOWN}."
    elif rejections not in (None, 1):
        yield f"A rejection takes {rejections} votes, unless every assignee has voted."
    if modules := sorted(request.function_code.unread_modules):
        yield f"Its function imports {_list_names(modules)}, which may change the question and who answers."
    if callable(request.arguments.get("revise")):
        yield "Until the last round, a rejection asks again with a revised question."
    if request.has_custom_routing:
        yield f"{request.operator_class.__name__} has its own code that acts on the answer."
    for name in prediction.assumed_branches:
        yield f"This assumes that {name} picks only the path to {request.task_id}."


def _list_names(names: Sequence[str]) -> str:
    return abbreviate_names(names, _MAX_NAMES)
