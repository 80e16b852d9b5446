"""Summarize the effect of each option of a request on its Dag run."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from airflow_handoff._utils.text import format_count_with_noun, shorten_text
from airflow_handoff.hitl.guards.forecast import Forecast
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.question import APPROVE
from airflow_handoff.hitl.state import RequestState

MAX_NAMED_TASKS = 3
_MAX_DESCRIBED_OPTIONS = 3
_CONDITION = " if the other upstream tasks allow it"


class Part(NamedTuple):
    """A piece of a sentence, which pages format as code if it is a task ID."""

    text: str
    is_task: bool = False
    #: The tasks that the text only counts.
    omitted: Sequence[str] = ()


class Survivors(NamedTuple):
    """The later tasks that run, or may, although an answer has stopped the tasks before them."""

    certain: tuple[str, ...] = ()
    possible: tuple[str, ...] = ()


def describe_forecasts(
    state: RequestState,
    forecasts: Mapping[str, Forecast],
    unaffected: Sequence[str] = (),
    survivors: Mapping[str, Survivors] | None = None,
    *,
    shows_names: bool,
) -> list[Part]:
    """Return a sentence for each option that has an effect, or one for all if that says as much.

    :param unaffected: The downstream tasks that run after every answer.
    :param survivors: The later tasks that each option does not stop.
    :param shows_names: Whether the user may know the task IDs. Otherwise the tasks are only counted.
    """
    options = state.question.options
    is_complete = len(forecasts) == len(options)
    if is_complete and len(set(forecasts.values())) == 1:
        subject = "Either answer" if state.kind == "approval" else "Afterwards, the run"
        if _needs_several_votes(state):
            subject = "Once this is decided, the run"
        return _build_sentence(
            subject, forecasts[options[0]], shows_names, says_task=state.kind != "approval"
        )[:-1]
    parts = _describe_options(state, forecasts, survivors or {}, shows_names)
    if unaffected:
        verb = "runs" if len(unaffected) == 1 else "run"
        ending = "either way" if len(options) == 2 else "whatever you choose"
        parts += [*_list_tasks(unaffected, shows_names), Part(f" {verb} {ending}."), Part(" ")]
    return parts[:-1]


def _describe_options(
    state: RequestState,
    forecasts: Mapping[str, Forecast],
    survivors: Mapping[str, Survivors],
    shows_names: bool,
) -> list[Part]:
    """Return the sentences for options with different effects, each followed by a space."""
    options = state.question.options
    is_complete = len(forecasts) == len(options)
    is_self_evident = all(forecast.continued == (option,) for option, forecast in forecasts.items())
    has_many_choices = state.question.multiple or len(options) > _MAX_DESCRIBED_OPTIONS
    if state.kind == "branch" and (is_self_evident or has_many_choices):
        noun = "task" if is_self_evident else "branch"
        return _describe_any_branch(forecasts.values(), noun) if is_complete else []
    parts: list[Part] = []
    last_named: Sequence[str] = ()
    for option, forecast in forecasts.items():
        sentence = _build_sentence(_name_option(state, option), forecast, shows_names, last_named)
        if sentence:  # The clause comes before the period and the space.
            sentence[-2:-2] = _describe_survivors(survivors.get(option, Survivors()), shows_names)
        parts += sentence
        last_named = () if forecast.skipped else forecast.continued
    return parts


def _describe_survivors(survivors: Survivors, shows_names: bool) -> list[Part]:
    parts: list[Part] = []
    if survivors.certain:
        verb = "runs" if len(survivors.certain) == 1 else "run"
        parts += [Part(", but "), *_list_tasks(survivors.certain, shows_names), Part(f" still {verb}")]
    if survivors.possible:
        conjunction = ", and " if parts else ", but "
        parts += [Part(conjunction), *_list_tasks(survivors.possible, shows_names), Part(" may still run")]
    return parts


def _describe_any_branch(forecasts: Collection[Forecast], noun: str) -> list[Part]:
    if not all(forecast.continued and forecast.skipped for forecast in forecasts):
        return []
    condition = _CONDITION if any(forecast.is_conditional for forecast in forecasts) else ""
    return [
        Part(f"The run continues with the {noun} that you choose{condition}, and skips the others."),
        Part(" "),
    ]


def _needs_several_votes(state: RequestState) -> bool:
    rules = state.policy
    if state.kind != "approval" or rules is None:
        return False
    return needed_approvals(rules) > 1 or rules.required_rejections > 1


def _name_option(state: RequestState, option: str) -> str:
    if state.kind != "approval":
        return f"“{shorten_text(option, 40)}”"
    if _needs_several_votes(state):
        return f"If this is {'approved' if option == APPROVE else 'rejected'}, the run"
    return option


def _build_sentence(
    subject: str,
    forecast: Forecast,
    shows_names: bool,
    last_named: Sequence[str] = (),
    *,
    says_task: bool = False,
) -> list[Part]:
    """Return a sentence followed by a space, or nothing if the option has no known effect.

    :param last_named: The tasks that a pronoun would refer to.
    :param says_task: Whether to add the word "task", so that an ID such as ``approve`` is not read as a verb.
    """
    parts: list[Part] = []
    if forecast.fails:
        parts = [Part(" fails this task")]
    if forecast.continued:
        verb = "goes to" if forecast.is_summarized else "continues with"
        if says_task and shows_names:
            verb += " the task" if len(forecast.continued) == 1 else " the tasks"
        parts += [
            Part(f", and {verb} " if parts else f" {verb} "),
            *_list_tasks(forecast.continued, shows_names),
        ]
        if forecast.is_summarized:
            parts.append(Part(", where the answers are counted to decide what runs"))
        elif forecast.is_conditional:
            parts.append(Part(_CONDITION))
    if forecast.skipped and not parts and forecast.skipped == last_named:
        parts = [Part(" skips it" if len(last_named) == 1 else " skips them")]
    elif forecast.skipped:
        parts += [Part(", and skips " if parts else " skips "), *_list_tasks(forecast.skipped, shows_names)]
    return [Part(subject), *parts, Part("."), Part(" ")] if parts else []


def _list_tasks(task_ids: Sequence[str], shows_names: bool) -> list[Part]:
    if not shows_names:
        return [Part(format_count_with_noun(len(task_ids), "task"))]
    items = [Part(task_id, is_task=True) for task_id in task_ids[:MAX_NAMED_TASKS]]
    if len(task_ids) > MAX_NAMED_TASKS:
        items.append(Part(f"{len(task_ids) - MAX_NAMED_TASKS:,} more", omitted=task_ids[MAX_NAMED_TASKS:]))
    parts = [items[0]]
    for number, item in enumerate(items[1:], 2):
        parts += [Part(" and " if number == len(items) else ", "), item]
    return parts
