"""Work out what must be cleared so that one closed approval asks again, and its work then runs once."""

from __future__ import annotations

from collections.abc import Collection

from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.guards.graph import Node
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.reopening.run import Run, has_started


class Reopening:
    """The effect of asking one request again.

    :param rerun: The IDs of the later tasks that have run, and that the user wants to run again.
    """

    def __init__(self, run: Run, request: Instance, rerun: Collection[str] = ()) -> None:
        self.run = run
        self.request = request
        self._graph = run.graph
        self._approval = run.graph.nodes[request.task_id]
        self._rerun = rerun
        #: The instances to clear.
        self.cleared = {request}
        #: The later instances of this item, or of no item, that have run and are not repeated.
        self.kept: set[Instance] = set()
        #: The tasks that have run for other items, and among which this item has no place.
        self.full_ids: list[str] = []
        #: For each setup that must be repeated, the finished tasks that have used it and are not repeated.
        self.lost_work: dict[str, list[str]] = {}
        #: For each task that would start before the answer, its parents, which have all finished.
        self.early_tasks: dict[str, list[str]] = {}
        #: The tasks that run, or may, once the request is approved.
        self._waiting_ids = {request.task_id}
        #: The tasks in which the ending has skipped this item, and those in which it has skipped all items.
        self._skipped_ids = {request.task_id} if request.state == "skipped" else set()
        self._wholly_skipped_ids: set[str] = set()
        self._downstream_ids = self._graph.find_relatives(request.task_id, upstream=False)
        for task in self._graph.nodes.values():
            if task.task_id in self._downstream_ids:
                self._add_task(task)
        for task_id in {instance.task_id for instance in self.kept}:
            self._repeat_setups(self._graph.nodes[task_id])

    @property
    def starts_nothing(self) -> bool:
        """Whether the work has run without the approval, so that a new answer would change nothing."""
        later_tasks = map(self._graph.nodes.__getitem__, self._waiting_ids - {self.request.task_id})
        return bool(self.kept) and all(map(_only_passes_on, later_tasks))

    @property
    def missed_ids(self) -> set[str]:
        """The finished work that has taken the results of the other items, and would not get this one.

        A task with ``all_done`` is left to the user, because it may only tell what has happened.
        """
        tasks = (self._graph.nodes[instance.task_id] for instance in self.kept)
        return {
            task.task_id
            for task in tasks
            if task.trigger_rule != "all_done" and self.run.takes_all_results(task, self._approval)
        }

    def _add_task(self, task: Node) -> None:
        instances = self.run.by_task[task.task_id]
        own_instances = self._list_own_instances(task)
        started = set(filter(has_started, own_instances))
        is_reached = self._is_reached(task)
        if is_reached and started and self._has_no_place(task):
            self.full_ids.append(task.task_id)
            return
        is_repeated = task.task_id in self._rerun or (is_reached and _only_passes_on(task))
        (self.cleared if is_repeated else self.kept).update(started)
        if not (is_reached or is_repeated) or (started.issuperset(own_instances) and not is_repeated):
            return
        if self._waiting_ids.isdisjoint(task.parents):
            self.early_tasks[task.task_id] = sorted(task.parents & self._downstream_ids)
        self._waiting_ids.add(task.task_id)
        self.cleared.update(instance for instance in own_instances if instance.state == "skipped")
        # Outside a group, the failure of one item stops the work of all.
        stoppable = own_instances if task.has_same_groups(self._approval) else instances
        self.cleared.update(instance for instance in stoppable if instance.state == "upstream_failed")
        if any(instance.state == "skipped" for instance in own_instances):
            self._add_other_items(task)

    def _list_own_instances(self, task: Node) -> list[Instance]:
        """Return the instances for this item, or all if the indexes differ. An unexpanded task has -1."""
        instances = self.run.by_task[task.task_id]
        if not self.run.is_aligned(task, self._approval):
            return instances
        return [instance for instance in instances if instance.map_index in (-1, self.request.map_index)]

    def _is_reached(self, task: Node) -> bool:
        """Return whether the ending of the request decides about a task, or about one of its parents."""
        plan = plan_rejection(self._graph, self.request.task_id)
        is_item_work = task.task_id in plan.item_work_ids and self.run.is_aligned(task, self._approval)
        is_counting = self.request.task_id in task.rules.counted_tasks if task.kind == "summary" else False
        is_stopped = task.task_id in plan.stopped_ids
        return is_item_work or is_counting or is_stopped or not self._waiting_ids.isdisjoint(task.parents)

    def _has_no_place(self, task: Node) -> bool:
        """In ``pay[review[items]]``, a late approval would move the items under the finished payments."""
        if not (self._approval.is_mapped and task.is_mapped) or self.run.is_aligned(task, self._approval):
            return False
        is_partly_skipped = any(instance.state == "skipped" for instance in self.run.by_task[task.task_id])
        return is_partly_skipped or self.run.takes_results(task, self._approval)

    def _add_other_items(self, task: Node) -> None:
        """In ``ask[x] >> book[x] >> pay[x]``, Airflow skips all of ``pay`` after one rejection."""
        self._skipped_ids.add(task.task_id)
        if task.has_same_groups(self._approval):
            return
        needs_all = task.trigger_rule == "all_success" and not self._skipped_ids.isdisjoint(task.parents)
        is_aligned = self.run.is_aligned(task, self._approval)
        if is_aligned and not needs_all and self._wholly_skipped_ids.isdisjoint(task.parents):
            return
        self._wholly_skipped_ids.add(task.task_id)
        instances = self.run.by_task[task.task_id]
        # Once a task has run for some item, an earlier skip has a reason of its own, such as a user's mark.
        has_run = any(map(has_started, instances))
        for instance in instances:
            is_unapproved = (self.request.task_id, instance.map_index) in self.run.endings.unapproved
            if (
                instance.state == "skipped"
                and not is_unapproved
                and (not has_run or self._has_skipped(instance))
            ):
                self.cleared.add(instance)

    def _has_skipped(self, instance: Instance) -> bool:
        """Return whether an instance was skipped after the request was."""
        since = self.request.updated_at if self.request.state == "skipped" else None
        return bool(since and instance.updated_at and instance.updated_at >= since)

    def _repeat_setups(self, teardown: Node) -> None:
        """In ``create >> ask >> publish >> drop``, ``publish`` needs what ``drop`` has removed."""
        if not teardown.arguments.get("is_teardown"):
            return
        graph = self._graph
        before_teardown = graph.find_relatives(teardown.task_id, upstream=True)
        for setup in map(graph.nodes.__getitem__, sorted(teardown.parents)):
            user_ids = before_teardown & graph.find_relatives(setup.task_id, upstream=False)
            if not setup.arguments.get("is_setup") or self._waiting_ids.isdisjoint(user_ids):
                continue
            repeated = {*self._list_own_instances(setup), *self._list_own_instances(teardown)}
            self.cleared |= repeated
            self.kept -= repeated
            is_per_item = self.run.is_aligned(setup, self._approval)
            for user in map(graph.nodes.__getitem__, sorted(user_ids)):
                instances = self._list_own_instances(user) if is_per_item else self.run.by_task[user.task_id]
                has_used_it = any(has_started(instance) for instance in set(instances) - self.cleared)
                if has_used_it and not _only_passes_on(user):
                    self.lost_work.setdefault(setup.task_id, []).append(user.task_id)


def _only_passes_on(task: Node) -> bool:
    """Return whether a task is safe to repeat, and must be repeated for the run to end in the right state."""
    has_effect = task.arguments.get("outlets") or task.arguments.get("has_on_success_callback")
    return task.kind == "summary" or bool(task.arguments.get("_is_empty") and not (task.kind or has_effect))
