"""Skip downstream tasks after a decision, for one map index or for the entire Dag run.

Since Airflow 3.2, ``SkipMixin`` skips nothing inside a mapped task group, so instances are listed explicitly.
"""

from __future__ import annotations

import functools
import logging
import time
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Literal

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request.downstream.expansion import build_index_matcher, build_task_mapping
from airflow_handoff._request.errors import SkipImpossible
from airflow_handoff._request.parsing.dagchecks import list_skippable_tasks
from airflow_handoff._request.parsing.dagwarnings import build_warning
from airflow_handoff._schema import keys
from airflow_handoff.compat import comms
from airflow_handoff.compat.comms import count_instances, pull_from_all_indexes
from airflow_handoff.compat.errors import DownstreamTasksSkipped
from airflow_handoff.compat.versions import HAS_GROUP_SKIP_BY_INDEX, HAS_SAFE_SKIP
from airflow_handoff.hitl.guards import indexes
from airflow_handoff.hitl.guards.routing import Routing, count_votes_needed
from airflow_handoff.hitl.presentation import text

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context

    from airflow_handoff.compat.structure import Operator, RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)

RejectPolicy = Literal["any", "majority", "all"]
EXPANSION_WAIT_SECONDS = 120.0
EXPANSION_POLL_SECONDS = 0.25
#: With these trigger rules, a task can start after a skipped parent.
_STARTED_BY_SKIP = frozenset(
    {"all_done", "all_done_setup_success", "none_failed", "none_failed_min_one_success"}
)
#: These tell a skipped parent from a successful one, and the start check does not.
_DEPEND_ON_SKIP = frozenset({"all_skipped", "none_skipped", "one_done", "all_done_min_one_success"})
_STARTED_STATES = ("running", "success", "failed")


@dataclass(frozen=True)
class SkipPlan:
    """The tasks to skip, grouped by their relation to the deciding task instance.

    :param own_index: Tasks in the same mapped group. Only this map index is skipped.
    :param index_wise: Other mapped tasks whose indexes match. The same map index is skipped.
    :param shared: Tasks shared by all map indexes. All instances are skipped if the reject policy is met.
    :param unmatched: Mapped tasks whose indexes cannot be matched. All instances are skipped.
    :param expanded: The tasks that are mapped.
    :param start_checked: The tasks in *index_wise* whose index 0 can be left to the start check.
    :param postponed: The tasks whose skip would start a later task while other items are pending. Airflow
        holds them until all items have ended, and the start check skips them then.
    """

    own_index: tuple[str, ...] = ()
    index_wise: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()
    unmatched: tuple[str, ...] = ()
    expanded: frozenset[str] = frozenset()
    start_checked: frozenset[str] = frozenset()
    postponed: frozenset[str] = frozenset()


def plan_skips(task: Operator, targets: Sequence[Operator], ti: RuntimeTaskInstanceProtocol) -> SkipPlan:
    """Group *targets* by their relation to *task*."""
    has_same_indexes = _build_index_test(task, ti)
    decider = build_task_mapping(task)
    own_index, index_wise, shared, unmatched = [], [], [], []
    expanded, start_checked, postponed = set(), set(), set()
    for name, target in {target.task_id: target for target in targets}.items():
        mapping = build_task_mapping(target)
        if mapping.axes:
            expanded.add(name)
        if not (decider.axes and mapping.axes):
            shared.append(name)
        elif mapping.has_same_groups(decider):
            own_index.append(name)
        elif has_same_indexes(target, mapping):
            index_wise.append(name)
            # A task over literal lists is expanded with the run, so the scheduler can skip its index 0.
            if mapping.producers and _reaches_start_check(target):
                start_checked.add(name)
        else:
            unmatched.append(name)
        is_outside = decider.axes and not mapping.shares_group_with(decider)
        if is_outside and _would_start_others(target, skips_one_index=name in index_wise):
            postponed.add(name)
    return SkipPlan(
        own_index=tuple(own_index),
        index_wise=tuple(index_wise),
        shared=tuple(shared),
        unmatched=tuple(unmatched),
        expanded=frozenset(expanded),
        start_checked=frozenset(start_checked),
        postponed=frozenset(postponed),
    )


def _would_start_others(task: Operator, *, skips_one_index: bool) -> bool:
    """Return whether skipping a task can start a later one, and the start check can take over the skip."""
    finished = [task]
    if skips_one_index:  # Its other instances hold back a child, unless one skip decides about that.
        children = task.get_direct_relatives(upstream=False)
        finished = [child for child in children if child.trigger_rule in ("all_success", "none_skipped")]
    rules = {later.trigger_rule for task in finished for later in task.get_flat_relatives(upstream=False)}
    if task.inherits_from_empty_operator:  # It then succeeds, and the start check stops the work after it.
        return bool(rules & _STARTED_BY_SKIP) and rules.isdisjoint(_DEPEND_ON_SKIP)
    return bool(rules & (_STARTED_BY_SKIP | _DEPEND_ON_SKIP)) and _reaches_start_check(task)


def _build_index_test(
    task: Operator, ti: RuntimeTaskInstanceProtocol
) -> Callable[[Operator, indexes.TaskMapping], bool]:
    """Return a function that tells whether a task outside the group of *task* has the same indexes."""
    matcher = build_index_matcher(task)
    upstream = task.get_flat_relative_ids(upstream=True)
    count_task_instances = functools.cache(lambda name: count_instances(ti, [name]))

    def has_same_indexes(target: Operator, mapping: indexes.TaskMapping) -> bool:
        names = matcher.find_tasks_to_count(mapping)
        if names is None or (matcher.decider.groups and not HAS_GROUP_SKIP_BY_INDEX):
            return False
        # Only the start check can count the tasks that may not have finished yet.
        needs_start_check = bool((names - upstream) & mapping.producers)
        if needs_start_check and not (
            _reaches_start_check(target) and plugin_calls.is_start_check_enabled(ti)
        ):
            return False
        return all(
            count_task_instances(name) == count_task_instances(task.task_id) for name in names & upstream
        )

    return has_same_indexes


def _reaches_start_check(task: Operator) -> bool:
    # The scheduler finishes an EmptyOperator itself, and a trigger starts before the check.
    return not (task.inherits_from_empty_operator or getattr(task, "start_from_trigger", False))


def record_tasks_with_same_indexes(context: Context, *, has_failed_with_result: bool = False) -> None:
    """Record for the start check which downstream tasks have the indexes of a mapped task.

    :param has_failed_with_result: Whether this item is in the task's output although the task fails.
    """
    if not comms.is_task_running(context):
        return
    matcher = build_index_matcher(context["task"])
    if matcher.decider.axes:
        items = matcher.match_items()
        if has_failed_with_result:
            items = replace(items, results=frozenset())
        comms.push_to_database(context["ti"], keys.XCom.ITEMS, items.serialize())


def build_routing(
    task: BaseOperator,
    targets: Sequence[Operator],
    policy: str = "all",
    *,
    has_result: bool,
    later_tasks: bool = True,
    all_levels: bool = False,
) -> Routing:
    """Return the record that *targets* must not run.

    Without *targets* and *later_tasks*, it says that even a rejection excludes nothing.

    :param policy: How many map indexes must agree to skip a shared task.
    :param later_tasks: Whether to also skip direct downstream tasks that are added to the Dag later.
    :param all_levels: Whether *targets* stands for all downstream tasks.
    """
    names = frozenset(target.task_id for target in targets)
    followed = frozenset(task.downstream_task_ids - names) if later_tasks else None
    absent_ids = build_index_matcher(task).find_absent_tasks(names, has_result=has_result)
    return Routing(names, followed, all_levels, policy, absent_ids)


def record_routing(context: Context, routing: Routing) -> None:
    """Store a decision for the start check."""
    comms.push_to_database(context["ti"], keys.XCom.ROUTING, routing.serialize())


def exclude_tasks(
    task: BaseOperator,
    context: Context,
    value: object,
    targets: Sequence[Operator],
    policy: str = "all",
    *,
    later_tasks: bool = True,
    all_levels: bool = False,
) -> None:
    """Record the result of :func:`build_routing`, and :func:`skip_tasks`."""
    routing = build_routing(
        task, targets, policy, has_result=value is not None, later_tasks=later_tasks, all_levels=all_levels
    )
    if comms.is_task_running(context):
        record_routing(context, routing)
        skips_only_direct_tasks = targets and later_tasks and not all_levels
        kind = getattr(task, "kind", "")
        arguments = {"on_reject": getattr(task, "on_reject", None)}
        if skips_only_direct_tasks and (
            warning := build_warning("runs-for-rejected-items", task, kind, arguments)
        ):
            log.warning("%s", warning)
            note = text.escape_markdown(f"Item {context['ti'].map_index}: {warning}")
            plugin_calls.add_run_note(context["ti"], note)
    skip_tasks(task, context, value, targets, routing)


def skip_tasks(
    task: BaseOperator, context: Context, value: object, targets: Sequence[Operator], routing: Routing
) -> None:
    """Skip *targets* and finish the task with *value*. Returns only if there is nothing to skip.

    :raises DownstreamTasksSkipped: Makes the task runner skip the targets and mark this task successful.
    """
    children = None if routing.followed is None else task.downstream_task_ids
    if not targets:
        task.log.info("There is nothing downstream to skip.")
        if children is not None and comms.is_task_running(context):
            _record_skip(context["ti"], skipped=[], children=children)
    elif comms.is_task_running(context):
        comms.push_result(context["ti"], value, task.log)
        plan = plan_skips(
            task, [target for target in targets if target.task_id not in routing.absent], context["ti"]
        )
        skip_instances(context["ti"], plan, policy=routing.reject_policy, children=children)
    else:  # Called outside a running task.
        index = getattr(context.get("ti"), "map_index", -1)
        if not isinstance(index, int):
            index = -1
        raise DownstreamTasksSkipped(tasks=[(target.task_id, index) for target in targets])  # type: ignore[no-untyped-call]
    if value is None and comms.is_task_running(context) and comms.is_expanded_over(context["ti"]):
        # If this returned, Airflow would fail the task for having no result.
        raise DownstreamTasksSkipped(tasks=[])  # type: ignore[no-untyped-call]


def skip_before_failing(task: BaseOperator, context: Context, routing: Routing) -> None:
    """Record a failure's routing, and skip its tasks, whose trigger rules would start them."""
    record_routing(context, routing)
    targets = [task.dag.task_dict[name] for name in sorted(routing.skipped)]
    plan = plan_skips(task, targets, context["ti"])
    try:
        skip_instances(context["ti"], plan, policy=routing.reject_policy)
    except DownstreamTasksSkipped as signal:  # Airflow would mark the task as successful.
        comms.skip_task_instances(signal.tasks)


def list_other_branches(task: BaseOperator, chosen: Sequence[str]) -> list[Operator]:
    """Return the direct downstream tasks that are alternatives to the chosen ones."""
    followed = set(chosen)
    dag = task.get_dag()
    if dag:
        for name in chosen:
            # A task downstream of a chosen branch is a join, and must not be skipped.
            followed |= dag.get_task(name).get_flat_relative_ids(upstream=False)
    return [
        target for target in list_skippable_tasks(task, all_levels=False) if target.task_id not in followed
    ]


def _record_skip(
    ti: RuntimeTaskInstanceProtocol, skipped: list[str], children: Collection[str] | None
) -> None:
    """Store the decision. The scheduler skips every direct downstream task that is not ``followed``."""
    decision = {"skipped": skipped}
    if children is not None:
        decision["followed"] = sorted(set(children) - set(skipped))
    # The scheduler cannot read a value that a custom XCom backend stores.
    comms.push_to_database(ti, keys.XCom.SKIPPED, decision)


def skip_instances(
    ti: RuntimeTaskInstanceProtocol,
    plan: SkipPlan,
    *,
    policy: str,
    children: Collection[str] | None = None,
) -> None:
    """Skip the tasks in *plan*. Returns only if there is nothing to skip.

    :param policy: How many map indexes must agree to skip a shared task.
    :raises DownstreamTasksSkipped: Makes the task runner skip the targets and mark this task successful.
    """
    index = comms.get_map_index(ti)
    shared = list(plan.shared)
    if index >= 0 and policy != "any":
        shared = _vote_to_skip(ti, plan.shared, policy)
    names = sorted({*plan.own_index, *plan.index_wise, *plan.unmatched, *shared})
    if not names:
        return
    # If the scheduler skips index 0 in the pass that expands a task, it can end the run before the other
    # indexes have started. The start check skips it later.
    unrecorded_ids = plan.postponed | plan.start_checked if index == 0 else plan.postponed
    if unrecorded_ids and not plugin_calls.is_start_check_enabled(ti):
        unrecorded_ids = frozenset()
    _record_skip(ti, [name for name in names if name not in unrecorded_ids], children)
    instances = [(name, index) for name in (*plan.own_index, *plan.index_wise)]
    if plan.unmatched:
        _report_unmatched(ti, plan.unmatched)
    for name in (*shared, *plan.unmatched):
        instances += _list_instances(ti, name, expanded=name in plan.expanded, shared=index >= 0)
    instances = [instance for instance in instances if instance[0] not in plan.postponed & unrecorded_ids]
    if plan.own_index:
        _wait_for_expansion(ti, plan.own_index, index)
    if not HAS_SAFE_SKIP and count_instances(ti, names, states=_STARTED_STATES):
        # A task with one_success may have run before this decision.
        instances = [
            (name, map_index)
            for name, map_index in instances
            if not count_instances(ti, [name], map_index=map_index, states=_STARTED_STATES)
        ]
    log.info("Skipping %s", instances)
    raise DownstreamTasksSkipped(tasks=instances)  # type: ignore[no-untyped-call]


def _report_unmatched(ti: RuntimeTaskInstanceProtocol, names: Sequence[str]) -> None:
    message = (
        f"{ti.task_id} {ti.map_index}: skipped all items of {', '.join(names)}, because their map indexes "
        "cannot be matched with this decision. Expand both tasks over the same input."
    )
    log.warning("%s", message)
    plugin_calls.add_run_note(ti, text.escape_markdown(message))


def _list_instances(
    ti: RuntimeTaskInstanceProtocol, name: str, *, expanded: bool, shared: bool
) -> list[tuple[str, int]]:
    """List every instance of a task, which may already have been expanded."""
    # Another map index may have let this task start.
    if shared and count_instances(ti, [name], states=_STARTED_STATES):
        log.warning("Not skipping %s because it has already started", name)
        return []
    count = count_instances(ti, [name]) if expanded else 0
    return [(name, index) for index in range(-1, count)]


def _vote_to_skip(ti: RuntimeTaskInstanceProtocol, names: Sequence[str], policy: str) -> list[str]:
    """Add the vote of this map index and return the tasks that enough indexes want to be skipped.

    Each index writes before it counts, so the last one sees all votes.
    """
    if not names:
        return []
    ti.xcom_push(key=keys.XCom.SKIP_VOTES, value={"tasks": list(names)})
    total = count_instances(ti, [ti.task_id])
    votes: Counter[str] = Counter()
    for vote in pull_from_all_indexes(ti, keys.XCom.SKIP_VOTES):
        votes.update(set(vote.get("tasks", ())))
    needed = count_votes_needed(policy, total)
    return [name for name in names if votes[name] >= needed]


def _wait_for_expansion(ti: RuntimeTaskInstanceProtocol, names: Sequence[str], index: int) -> None:
    """Wait until the tasks exist at this map index, because Airflow silently ignores an earlier skip.

    :raises SkipImpossible: If they do not appear in time, so that rejected tasks cannot run.
    """
    deadline = time.monotonic() + EXPANSION_WAIT_SECONDS
    while (created_count := count_instances(ti, names, map_index=index)) < len(names):
        if time.monotonic() >= deadline:
            raise SkipImpossible(names, created_count, index)
        time.sleep(EXPANSION_POLL_SECONDS)
