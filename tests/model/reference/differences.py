"""Recognize the differences that ``differences.yaml`` allows. Each function has the name of its entry."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import airflow
import yaml
from tests.model.generated.plans import ACCEPTS_SKIPS, NEEDS_ONE
from tests.model.reference.plans import Node

if TYPE_CHECKING:
    from tests.model.reference.comparison import Comparison

ALLOWED = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())
#: With these trigger rules, a task can run before all its parents have finished.
_EARLY = ("always", "one_success", "one_done", "one_failed")


class Status(NamedTuple):
    """A call that Handoff answered with another status."""

    comparison: Comparison
    user: str
    node: Node | None
    body: dict
    status: int


class States(NamedTuple):
    """A task whose states differ, although those of all tasks before it are equal."""

    comparison: Comparison
    node: Node
    expected: dict
    actual: dict

    @property
    def changes(self):
        """The expected and the actual state of each index that differs."""
        indexes = sorted({*self.expected, *self.actual} - {-1}) or [-1]
        pairs = {i: tuple(one.get(i, one.get(-1, "absent")) for one in self[2:]) for i in indexes}
        return {index: pair for index, pair in pairs.items() if pair[0] != pair[1]} or pairs

    def is_only(self, *states):
        """Return whether every instance that differs has one of these states in Handoff."""
        return all(actual in states for _, actual in self.changes.values())

    def upstream(self):
        """Return all tasks before this one."""
        names = self.comparison.relatives(self.node.name, upstream=True)
        return [self.comparison.nodes[name] for name in names]

    def rejected(self, request):
        """Return the indexes at which a request has ended with a rejection that skips tasks."""
        requests = self.comparison.handoff.requests(request.name) if request.kind == "approval" else {}
        skips = request.subclass != "recording" and not request.arguments.get("fail_on_reject")
        return {
            i for i, one in requests.items() if skips and (one.state, one.choice) == ("success", "Reject")
        }

    def is_target_of(self, request):
        """Return whether a rejection of the request is meant to skip this task."""
        everywhere = request.arguments.get("ignore_downstream_trigger_rules")
        return self.node.kind != "teardown" and (everywhere or request.name in self.node.parents)


def explain(difference):
    """Return the name of the entry that allows a difference, or ``None``."""
    checks = _CHECKS[type(difference)]
    return next((one.__name__ for one in checks if one.__name__ in ALLOWED and one(difference)), None)


def mark_success(call):
    """A User marks a request as successful."""
    is_mark = call.node and call.node.asks and call.body.get("new_state") == "success"
    return is_mark and call.user != "olaf" and call.status == 403


def no_retry(task):
    """The standard provider asks again."""
    has_retries = task.node.asks and task.node.arguments.get("retries")
    return (
        has_retries
        and set(task.changes.values()) == {("pending", "failed")}
        and all(
            request.choice == "Reject" or (request.options and "response_timeout" in task.node.arguments)
            for index, request in task.comparison.handoff.requests(task.node.name).items()
            if index in task.changes
        )
    )


def unstopped_work(task):
    """A rejection fails its approval, because of a join with a parent that the rejection does not skip."""
    comparison, name = task.comparison, task.node.name
    if task.node.kind != "approval" or {actual for _, actual in task.changes.values()} != {"failed"}:
        return False
    requests = comparison.handoff.requests(name)
    later_names = comparison.relatives(name, upstream=False)
    has_join = any(
        join.rule == "none_failed_min_one_success"
        and name not in join.parents
        and not later_names.issuperset(comparison.standard.dag.get_task(join.name).upstream_task_ids)
        for join in map(comparison.nodes.get, later_names)
    )
    times_out_with_reject = task.node.arguments.get("defaults") == "Reject"
    return has_join and all(requests[i].choice == "Reject" or times_out_with_reject for i in task.changes)


def rejected_item(task):
    """Only the rejected indexes differ."""
    if not task.node.items or not (rejected := task.rejected(task.comparison.nodes["ask"])):
        return False
    if task.comparison.standard.state() != "running" and "scheduled" in task.expected.values():
        return True  # Airflow has ended the other run before the approved items started.
    # Handoff can also skip the first item later, when it is about to start.
    return (
        task.node.items != "unmatched" and task.is_only("skipped", None) and task.changes.keys() <= rejected
    )


def unasked_item(task):
    """Only the item differs whose request the Dag has skipped."""
    if task.node.items != "matched" or task.node.rule not in NEEDS_ONE or not task.is_only("skipped"):
        return False
    requests = task.comparison.handoff.requests("ask")
    return all(
        # A request that is skipped before it is expanded stands for all items.
        any(one in requests and requests[one].state == "skipped" for one in (index, -1))
        or index in task.rejected(task.comparison.nodes["ask"])
        for index in task.changes
    )


def shared_or_unmatched(task):
    """A rejection of one item skips the whole task."""
    # A task that is cleared before it was ever expanded is skipped again only when the last request ends.
    is_waiting = task.actual == {-1: None} and any(
        one.state == "pending" for one in task.comparison.handoff.requests("ask").values()
    )
    is_skipped = task.is_only("skipped") or (task.node.items == "unmatched" and is_waiting)
    is_whole = (not task.node.is_mapped or task.node.items == "unmatched") and is_skipped
    return is_whole and any(
        one.is_mapped and task.rejected(one) and task.is_target_of(one) for one in task.upstream()
    )


def stays_skipped(task):
    """A decision also applies to a task that was cleared or added after it."""
    comparison, name = task.comparison, task.node.name

    def excludes(request):
        if request.kind == "branch" and request.name in task.node.parents:
            choice = comparison.handoff.requests(request.name)[-1].choice
            return choice is not None and request.targets[choice] != name
        return task.rejected(request) and task.is_target_of(request)

    is_new = name in comparison.edited | comparison.cleared
    return is_new and task.is_only("skipped") and any(map(excludes, task.upstream()))


def finished_task(task):
    """On Airflow 3.1, a rejection by the standard provider overwrites the state of a task that has run."""
    is_overwritten = set(task.changes.values()) <= {("skipped", "success"), ("skipped", "failed")}
    is_early = any(one.rule in _EARLY for one in (task.node, *task.upstream()))
    is_rejected = any(task.rejected(one) and task.is_target_of(one) for one in task.upstream())
    return airflow.__version__.startswith("3.1.") and is_overwritten and is_early and is_rejected


def start_check(task):
    """A user marked a task that never ran as successful, or a request as skipped."""
    comparison = task.comparison
    bypassed = {
        name
        for (name, _), (before, after) in comparison.marks.items()
        if (before, after) == ("upstream_failed", "success")
        or (after == "skipped" and name in comparison.nodes and comparison.nodes[name].asks)
    }
    is_bypassed = any(one.name in bypassed for one in task.upstream())
    return is_bypassed and task.is_only("failed", "skipped") and _lacks_approval(task, task.node, bypassed)


def new_request(task):
    """An edit put a request before tasks that had already run."""
    is_edited = any(one.name in task.comparison.edited for one in task.upstream())
    return is_edited and task.is_only("failed", "skipped") and _lacks_approval(task, task.node, ())


def _lacks_approval(task, node, bypassed):
    """Return whether the trigger rule of *node* needs a request that has not been approved."""
    comparison = task.comparison

    def is_missing(parent):
        if parent.asks:
            states = {one.state for one in comparison.handoff.requests(parent.name).values()}
            if states != {"success"} or task.rejected(parent):
                return True
        return _lacks_approval(task, parent, bypassed)

    parents = [comparison.nodes[name] for name in node.parents]
    if any(one.asks and one.name in bypassed for one in parents):
        return True
    choice = comparison.nodes.get("choose")
    if choice and choice.arguments.get("result") == "ask" and node.rule in ACCEPTS_SKIPS | {"one_success"}:
        parents = [parent for parent in parents if parent.name != "auto"]  # The branch has skipped it.
        if node.rule in ACCEPTS_SKIPS and any(_is_stopped_by(request, node) for request in task.upstream()):
            return any(map(is_missing, parents))
    if node.rule in NEEDS_ONE:
        return all(map(is_missing, parents))
    return node.rule == "all_success" and any(map(is_missing, parents))


def _is_stopped_by(request, node):
    """Return whether a rejection would keep a task from running, although it accepts skipped parents."""
    reaches_all = request.arguments.keys() & {"fail_on_reject", "ignore_downstream_trigger_rules"}
    return request.asks and (request.name in node.parents or reaches_all)


_CHECKS = {
    Status: (mark_success,),
    States: (
        no_retry,
        unstopped_work,
        rejected_item,
        unasked_item,
        shared_or_unmatched,
        stays_skipped,
        finished_task,
        start_check,
        new_request,
    ),
}
