"""Which tasks may read the result of an approval, and which of them take its inputs instead.

*Work* means the later tasks that an approval lets run, without its reports and the branch of its rejection.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from airflow_handoff._checks import tasks
from airflow_handoff._checks.inputs import Inputs, is_param, read_callback_inputs, read_inputs
from airflow_handoff._checks.tasks import Problems, RequestTask
from airflow_handoff._request.downstream.reports import find_reports
from airflow_handoff._request.parsing import dagchecks
from airflow_handoff._schema.keys import DECISION_KEYS, RESPONDENT, XCom
from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.findings import is_finding_ignored

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

FINDING = "uncorrected-input"
REMEDY = (
    "Pass the approval's result, as in `pay(review(amount))`. Put a field that is only for the record into "
    "`form` instead of `edit`."
)
#: The keys that lead to a part of a result, outermost first. Without any, it is the whole result.
KeyPath = tuple[str, ...]
#: Unless the result has a key of that name, these have only the decision.
ANSWER_KEYS = frozenset({XCom.VOTES, RESPONDENT, *DECISION_KEYS})
#: With these trigger rules, a task cleans up, or does not run after an approval.
_NO_WORK_RULES = ("all_done_setup_success", "all_failed", "all_skipped", "one_failed")


class ResultReaders:
    """The tasks after one approval."""

    def __init__(self, request: RequestTask) -> None:
        self.request = request
        self._later = _list_later_tasks(request)
        self._inputs = {task.task_id: read_inputs(task, request.dag) for task in self._later}

    @functools.cached_property
    def work(self) -> list[Operator]:
        """The tasks that act on the approval. There are none if the approval silences the finding."""
        if is_finding_ignored(self.request.task, FINDING):
            return []
        reports = [self.request.dag.get_task(name) for name in find_reports(self.request.task)]
        report_ids = {
            name for task in reports for name in (task.task_id, *task.get_flat_relative_ids(upstream=False))
        }
        return [
            task
            for task in self._later
            if _is_work(task) and task.task_id not in report_ids and not is_finding_ignored(task, FINDING)
        ]

    def list_read_paths(self) -> set[KeyPath]:
        """Return the parts of the result that any task, callback, hook or outlet may read."""
        paths = self._select_paths(read_callback_inputs(self.request.task, self.request.dag))
        if tasks.passes_result_itself(self.request):
            paths.add(())
        return paths.union(*map(self._list_task_paths, self._later))

    def list_work_paths(self) -> set[KeyPath]:
        """Return the parts of the result that work may read, also in the Dags that an asset starts."""
        is_ignored = is_finding_ignored(self.request.task, FINDING)
        paths: set[KeyPath] = {()} if tasks.passes_result_itself(self.request) and not is_ignored else set()
        return paths.union(*map(self._list_task_paths, self.work))

    def _list_task_paths(self, task: Operator) -> set[KeyPath]:
        if is_finding_ignored(task, FINDING) or (task.inherits_from_empty_operator and task.outlets):
            return {()}
        return self._select_paths(self._inputs[task.task_id])

    def _select_paths(self, inputs: Inputs) -> set[KeyPath]:
        if not inputs.is_complete:
            return {()}
        return {path for task_id, path in inputs.references if task_id == self.request.task_id}

    def list_unserved_work(self, gets_change: Callable[[KeyPath], bool]) -> list[Operator]:
        """Return the work that neither gets a change, nor follows a task that does.

        :param gets_change: Whether a task that reads this part of the result gets the change.
        """
        served_ids: set[str] = set()
        for task in self._later:
            may_read_anything = not self._inputs[task.task_id].is_complete
            paths = self._list_task_paths(task)
            if may_read_anything or is_finding_ignored(task, FINDING) or any(map(gets_change, paths)):
                served_ids.update((task.task_id, *task.get_flat_relative_ids(upstream=False)))
        return [task for task in self.work if task.task_id not in served_ids]

    def iter_shared_inputs(self, task: Operator) -> Iterator[Any]:
        """Yield each :class:`Reference`, constant and param of a task that the request takes too."""
        inputs = self._read_inputs(task)
        yield from (
            reference for reference in sorted(inputs.references) if reference.task_id in self._source_ids
        )
        yield from (
            constant for constant in inputs.constants if _is_among(constant, self._own_inputs.constants)
        )

    def list_side_tasks(self, task: Operator) -> list[Operator]:
        """Return the tasks whose whole result a task takes, and which do not follow the request.

        In ``review(amount) >> pay(cents(amount))``, that is ``cents`` for ``pay``.
        """
        task_ids = {
            reference.task_id for reference in self._read_inputs(task).references if not reference.path
        }
        task_ids &= task.get_flat_relative_ids(upstream=True)
        task_ids -= {self.request.task_id, *(later.task_id for later in self._later)}
        return [self.request.dag.get_task(name) for name in sorted(task_ids)]

    def _read_inputs(self, task: Operator) -> Inputs:
        if task.task_id not in self._inputs:
            self._inputs[task.task_id] = read_inputs(task, self.request.dag)
        return self._inputs[task.task_id]

    @functools.cached_property
    def _source_ids(self) -> set[str]:
        return {reference.task_id for reference in self._own_inputs.references}

    @functools.cached_property
    def _own_inputs(self) -> Inputs:
        return read_inputs(self.request.task, self.request.dag)


def _list_later_tasks(request: RequestTask) -> list[Operator]:
    """Return the tasks that can run after an approval."""
    reject_ids = dagchecks.resolve_reject_branch(request.task, request.arguments.get("on_reject"))
    task_ids = set(request.task.downstream_task_ids).difference(reject_ids)
    task_dict = request.dag.task_dict
    task_ids = task_ids.union(*(task_dict[name].get_flat_relative_ids(upstream=False) for name in task_ids))
    return [task_dict[name] for name in sorted(task_ids)]


def _is_work(task: Operator) -> bool:
    only_asks = tasks.is_request(task) and not task.operator_name.startswith("@")
    return not (only_asks or task.inherits_from_empty_operator or task.trigger_rule in _NO_WORK_RULES)


def _is_among(value: Any, constants: list[Any]) -> bool:
    if is_param(value):
        return any(is_param(other) and other._name == value._name for other in constants)
    if isinstance(value, str):
        return any(isinstance(other, str) and value in other for other in constants)
    return any(type(other) is type(value) and other == value for other in constants)


def find_unread_results(request: RequestTask) -> Problems:
    """Work follows an approval with ``edit`` or ``allow_exclude``, but nothing may read its result.

    The approval fails before it asks, as it does if work takes all of that result from an input. In a run, a
    correction is not accepted if nothing may read its key, or if work takes its old value from an input of
    the approval, also after a conversion. A revision fails the task if work takes the replaced draft.
    Work means the later tasks, without reports. Whatever Handoff cannot inspect, such as a program, may read
    every key. Silencing this finding on the approval turns off these rules, and the question about an
    outdated total.
    """
    if not (request.arguments.get("edit") or request.arguments.get("allow_exclude")):
        return
    readers = ResultReaders(request)
    own_names = request.function_code.names.union(request.list_values("edit"))
    decision_keys = ANSWER_KEYS - own_names
    # A task that runs after any answer may only clean up, so its Dag can still be approved unchanged.
    work_ids = [task.task_id for task in readers.work if task.trigger_rule != "all_done"]
    if work_ids and all(path and path[0] in decision_keys for path in readers.list_read_paths()):
        names = abbreviate_names(work_ids, 3)
        yield (
            request.task,
            f"Nothing reads what is corrected in {request.task_id}, so {names} would run without it.",
        )
