"""State what happens after a request: in one line for approvers, and option by option for engineers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from airflow_handoff._utils.text import abbreviate_names, format_count_with_noun
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.guards.forecast import Forecast
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import RequestState

_MAX_NAMED_STEPS = 2
_MAX_LISTED_TASKS = 50


class Survivors(NamedTuple):
    """The later tasks that run, or may, although an answer has stopped the tasks before them."""

    certain: tuple[str, ...] = ()
    possible: tuple[str, ...] = ()


def describe_consequence(
    state: RequestState,
    forecasts: Mapping[str, Forecast],
    unaffected: Sequence[str],
    survivors: Mapping[str, Survivors],
    step_names: Mapping[str, str] | None,
) -> str:
    """Return the line above the buttons, or an empty string unless the effect is simple and certain.

    :param unaffected: The downstream tasks that run after every answer.
    :param step_names: The name of each task, or ``None`` if the user may only know their number.
    """

    def name_steps(task_ids: Sequence[str]) -> str:
        if step_names is None:
            return format_count_with_noun(len(task_ids), "step")
        names = [f"“{step_names[task_id]}”" for task_id in task_ids[:_MAX_NAMED_STEPS]]
        if omitted := task_ids[_MAX_NAMED_STEPS:]:
            names.append(f"{len(omitted):,} more")
        return join_with_and(names)

    if state.kind == "branch" and unaffected:
        return f"Whatever you choose, this continues with {name_steps(unaffected)}."
    if state.kind != "approval" or not {APPROVE, REJECT} <= forecasts.keys():
        return ""
    approval, rejection = forecasts[APPROVE], forecasts[REJECT]
    certain, possible = survivors.get(REJECT, Survivors())
    if rejection.is_summarized:  # Several answers decide together.
        return ""
    shared_steps = [task_id for task_id in rejection.continued if task_id in approval.continued]
    if rejection.is_conditional:
        possible = (*shared_steps, *possible)
        shared_steps = []
    certain = tuple(dict.fromkeys([*shared_steps, *certain, *unaffected]))
    possible = tuple(task_id for task_id in possible if task_id not in certain)
    clauses = [
        f"{verb} with {name_steps(task_ids)}"
        for verb, task_ids in (("continues", certain), ("may continue", possible))
        if task_ids
    ]
    decided = [task_id for task_id in approval.continued if task_id not in (*certain, *possible)]
    has_many_steps = step_names is not None and len(decided) > _MAX_NAMED_STEPS
    verb = "can continue" if approval.is_conditional else "continues"
    if_approved = ""
    if decided and not approval.is_summarized:
        steps = "the next steps" if has_many_steps else name_steps(decided)
        if_approved = f"If approved, this {verb} with {steps}. "
    if clauses:
        return f"{if_approved}Even if rejected, {'it' if if_approved else 'this'} {', and '.join(clauses)}."
    stops = not rejection.continued and (rejection.fails or set(approval.continued) <= set(rejection.skipped))
    return f"{if_approved}If rejected, it stops." if if_approved and stops and not state.rounds_left else ""


def describe_forecast(forecast: Forecast, survivors: Survivors) -> str:
    """List the effect of one option on the tasks."""
    verb = "May run" if forecast.is_conditional else "Runs"
    groups = {
        "Counted by" if forecast.is_summarized else verb: forecast.continued,
        "Skips": forecast.skipped,
        "Still runs": survivors.certain,
        "May still run": survivors.possible,
    }
    sentences = ["Fails this task."] if forecast.fails else []
    sentences += [
        f"{label}: {abbreviate_names(ids, _MAX_LISTED_TASKS)}." for label, ids in groups.items() if ids
    ]
    return " ".join(sentences)
