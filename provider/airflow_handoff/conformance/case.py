"""Conformance cases: the supervisor's data and behavior, the task to run, and the expected result."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, Literal

import yaml
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from airflow_handoff._utils.textfile import load_yaml
from airflow_handoff.capabilities.dimensions import TIERS, DimensionList, load_known_dimensions
from airflow_handoff.conformance.boundary_cases import build_boundary_cases
from airflow_handoff.conformance.probe import PROBE_TASK
from airflow_handoff.conformance.probe_cases import build_probe_cases
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.exceptions import ConformanceError

#: The directory of the cases, with one file each: ``<area>/<name>.yaml``.
CASES_DIR = Path(__file__).with_name("cases")
#: The default timeout of a case in seconds, including the program's startup.
DEFAULT_TIMEOUT_SECONDS = 20.0


class _StrictModel(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)


class Holdings(_StrictModel):
    """The supervisor's data when the task starts.

    :param xcoms: by task ID and key. ``task_id[2]`` is an instance of a mapped task.
    :param asset_events: the ``extra`` of each past event, oldest first, by asset name.
    """

    variables: dict[str, str | None] = {}
    connections: dict[str, dict[str, Any]] = {}
    xcoms: dict[str, dict[str, Any]] = {}
    task_store: dict[str, Any] = {}
    asset_store: dict[str, dict[str, Any]] = {}
    assets: list[str] = []
    asset_events: dict[str, list[dict[str, Any]]] = {}


class Misbehaviour(_StrictModel):
    """A fault or delay that the supervisor injects when it receives a request.

    :param on: the type of the request, or ``StartupDetails`` for the first frame.
    :param nth: which occurrence is affected, starting at 1. Defaults to all.
    :param do: ``slow`` waits ``seconds``; ``split`` sends one byte at a time; ``error`` returns an error in
        the third element; ``error_body`` returns it in the body; ``twice`` duplicates the reply; ``stray``
        sends an unsolicited reply first; ``silence`` never replies; ``close`` closes the connection;
        ``garbage`` sends invalid MessagePack; ``extend`` adds ``body`` to the reply; ``replace`` sends
        ``body``; ``reverse`` collects ``count`` requests and replies in reverse order; ``signal`` sends
        SIGTERM and replies; ``abort`` sends SIGTERM and never replies.
    """

    on: str
    nth: int | None = None
    do: Literal[
        "slow", "split", "error", "error_body", "twice", "stray", "silence", "close", "garbage", "extend",
        "replace", "reverse", "signal", "abort",
    ]  # fmt: skip
    seconds: float = 0.3
    count: int = 2
    error: str = "API_SERVER_ERROR"
    status_code: int = 500
    body: dict[str, Any] = {}


class Expected(_StrictModel):
    """The expected result. A map matches if the listed keys match; other keys are ignored.

    :param messages: messages that must occur in this order, possibly with others in between.
    :param never: patterns that no message may match.
    :param end: the terminal message, or ``none`` if there must not be one.
    :param end_times: for timestamps of the terminal message, the seconds by which each is in the future.
    :param logs: log records that must occur in this order, possibly with others in between. One with
        ``or_printed`` may be on standard output or standard error instead, which reach the task log too.
    :param never_logs: patterns that no log record may match.
    :param logs_preserve: text that must be complete in each log record that has its first word.
    :param exit: the exit code. It must be zero after any accepted terminal message, because Airflow 3.3
        otherwise overrides a reported ``failed``, ``skipped`` or ``removed`` state. ``failure`` is a non-zero
        code, or zero after an accepted terminal message.
    :param holdings: the supervisor's data after the run.
    :param exits_within: the maximum seconds from the last reply, or the signal, until the process exits.
    :param logs_stay_open: whether the log socket must stay open until the last reply.
    :param count: the number of messages of each type.
    """

    messages: list[dict[str, Any]] = []
    never: list[dict[str, Any]] = []
    end: dict[str, Any] | Literal["none", "any"] = "any"
    end_times: dict[str, float] = {}
    logs: list[dict[str, Any]] = []
    never_logs: list[dict[str, Any]] = []
    logs_preserve: str | None = None
    exit: Literal["zero", "nonzero", "failure", "any"] = "zero"
    holdings: dict[str, Any] = {}
    exits_within: float | None = None
    logs_stay_open: bool = False
    count: dict[str, int] = {}


class Resume(_StrictModel):
    """How a suspended task is resumed in a new process.

    :param event: the trigger's payload.
    :param answer: the ``chosen_options`` and ``params_input`` of a user, which the runner completes.
    :param error: if set, the trigger fails with this message.
    :param method: overrides the task's ``next_method``.
    """

    event: Any = None
    answer: dict[str, Any] | None = None
    error: str | None = None
    method: str | None = None


class Case(_StrictModel):
    """One conformance case.

    :param name: ``area/name``, from the path of its file.
    :param why: the behavior that it checks, and why that matters.
    :param spec: the section of the docs that specifies the behavior.
    :param proves: the dimension.
    :param negative: whether it tests an error condition.
    :param tier: defaults to the tier of the dimension.
    :param optional: whether the case is skipped if the target does not implement the task.
    :param since: the oldest supervisor schema to which it applies.
    :param kind: ``run`` runs a task; ``dags`` parses the program's native Dags; ``desk`` runs the bundle's
        Dag as ``handoff test`` does; ``bundle`` inspects the bundle; ``moved`` runs it in another directory.
    :param task: the ID of the target's task.
    :param start: overrides for the startup message: keys of ``ti`` or ``ti_context``, or ``conf``.
    :param resume: how a second process resumes the task.
    :param then: the expected result of the second process.
    :param env: additional environment variables for the program.
    :param limit: the overall timeout in seconds.
    """

    name: str
    why: str = Field(min_length=10)
    spec: str
    proves: str
    negative: bool = False
    tier: Literal["MUST", "SHOULD", "MAY"]
    optional: bool = False
    since: str | None = None
    kind: Literal["run", "dags", "desk", "bundle", "moved"] = "run"
    task: str = ""
    start: dict[str, Any] = {}
    has: Holdings = Holdings()
    misbehave: list[Misbehaviour] = []
    env: dict[str, str] = {}
    expect: Expected = Expected()
    resume: Resume | None = None
    then: Expected = Expected()
    limit: float = DEFAULT_TIMEOUT_SECONDS

    @property
    def area(self) -> str:
        """The name of the case's directory."""
        return self.name.partition("/")[0]

    @cached_property
    def text(self) -> str:
        """The definition as YAML, for ``explain``."""
        definition = _build_generated_cases().get(self.name)
        if definition is not None:
            return yaml.safe_dump(definition, allow_unicode=True, sort_keys=False, default_flow_style=None)
        return (CASES_DIR / f"{self.name}.yaml").read_text(encoding="utf-8")

    def convert_to_format(self, dimensions: DimensionList) -> Case:
        """Return a copy that names its dimension as a manifest format does."""
        return self.model_copy(update={"proves": dimensions.by_any_name[self.proves].name})

    def scale_timeouts(self, factor: float) -> Case:
        """Return a copy with all timeouts multiplied by ``factor``."""

        def scale_exit_timeout(expected: Expected) -> Expected:
            seconds = expected.exits_within
            if seconds:
                seconds *= factor
            return expected.model_copy(update={"exits_within": seconds})

        changes = {
            "limit": self.limit * factor,
            "expect": scale_exit_timeout(self.expect),
            "then": scale_exit_timeout(self.then),
        }
        return self.model_copy(update=changes)


def _build_generated_cases() -> dict[str, Any]:
    return dict([*build_boundary_cases(), *build_probe_cases()])


def parse_case(name: str, data: object) -> Case:
    """Validate one case.

    :param name: ``area/name``.
    :raises ConformanceError: if the case is invalid or refers to an unknown dimension.
    """
    if not isinstance(data, Mapping):
        raise ConformanceError(f"{name}: expected a map, got {type(data).__name__}")
    dimension = load_known_dimensions().by_name.get(str(data.get("proves")))
    if dimension is None:
        raise ConformanceError(f"{name}: `proves`: unknown dimension {data.get('proves')!r}")
    try:
        return Case.model_validate({"tier": dimension.tier, **_expand_abbreviations(data), "name": name})
    except ValidationError as error:
        problem = error.errors()[0]
        location = ".".join(map(str, problem["loc"]))
        raise ConformanceError(f"{name}: `{location}`: {problem['msg']}") from None


def _expand_abbreviations(value: Any) -> Any:
    """Expand ``$repeat: [text, times]``, ``$range`` and ``$nest``, which abbreviate large values."""
    if isinstance(value, dict):
        if set(value) == {"$repeat"}:
            text, times = value["$repeat"]
            return text * times
        if set(value) == {"$range"}:
            return list(range(value["$range"]))
        if set(value) == {"$nest"}:
            nested: Any = 0
            for _ in range(value["$nest"]):
                nested = [nested]
            return nested
        return {key: _expand_abbreviations(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_expand_abbreviations(item) for item in value]
    return value


@lru_cache(maxsize=1)
def load_cases() -> tuple[Case, ...]:
    """Return all cases, sorted by name.

    :raises ConformanceError: if a file is not a valid case.
    """
    definitions = _build_generated_cases()
    for path in CASES_DIR.glob("*/*.yaml"):
        definitions[f"{path.parent.name}/{path.stem}"] = load_yaml(path.read_text(encoding="utf-8"))
    return tuple(parse_case(name, definitions[name]) for name in sorted(definitions))


def select_cases(cases: Iterable[Case], only: Iterable[str]) -> tuple[Case, ...]:
    """Filter cases by area, dimension, tier or name. An empty filter selects all cases.

    :raises ConformanceError: if a filter matches nothing.
    """
    cases = tuple(cases)
    only = tuple(only)
    if not only:
        return cases
    for selector in only:
        if not any(_matches_selector(case, selector) for case in cases):
            areas = ", ".join(sorted({case.area for case in cases}))
            raise ConformanceError(f"Unknown case, area or dimension {selector!r}. The areas are: {areas}")
    return tuple(case for case in cases if any(_matches_selector(case, selector) for selector in only))


@lru_cache(maxsize=1)
def _map_to_newest_names() -> dict[str, str]:
    return {name: dimension.name for name, dimension in load_known_dimensions().newest.by_any_name.items()}


def _matches_selector(case: Case, selector: str) -> bool:
    names = load_known_dimensions().by_any_name[case.proves].names
    names += (_map_to_newest_names()[case.proves],)
    entries = (name.partition(".")[0] for name in names)  # Without the mode.
    return selector in (case.name, case.area, case.tier, *names, *entries)


def group_tasks_by_tier(cases: Iterable[Case], schema: str) -> dict[str, dict[str, tuple[str, ...]]]:
    """Return the dimensions that each task proves, grouped by the strictest tier that needs the task.

    :param schema: a task that needs a later schema is grouped under that schema instead of a tier.
    """
    cases_by_task: dict[str, list[Case]] = {}
    for case in cases:
        if case.task in TASKS:
            cases_by_task.setdefault(case.task, []).append(case)
    tiers: dict[str, dict[str, tuple[str, ...]]] = {tier: {} for tier in TIERS}
    for task in TASKS:
        applicable_cases = [case for case in cases_by_task[task] if (case.since or "") <= schema]
        if task == PROBE_TASK:  # Its cases have the tiers of their dimensions, but no target needs it.
            group = "MAY"
        elif applicable_cases:
            group = min((case.tier for case in applicable_cases), key=TIERS.index)
        else:
            applicable_cases = cases_by_task[task]
            group = applicable_cases[0].since or ""
        dimension_names = dict.fromkeys(case.proves for case in applicable_cases if not case.optional)
        tiers.setdefault(group, {})[task] = tuple(dimension_names)
    return tiers
