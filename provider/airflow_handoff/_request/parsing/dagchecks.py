"""Checks that need the complete Dag: unique approval keys and valid branch targets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from airflow.sdk import XComArg

from airflow_handoff._request.parsing import arguments
from airflow_handoff._request.parsing.arguments import is_literal
from airflow_handoff.compat.structure import MappedOperator, list_expand_inputs
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.policy_fields import BRANCH

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator


def check_keys_are_unique(task: Operator, keys: Iterable[object], keys_by_task: Mapping[str, object]) -> None:
    """Check that no other HITL task in the Dag uses one of a task's approval keys, except templates.

    :raises InvalidQuestion: If a key is already in use.
    """
    for key in filter(is_literal, keys):
        for other_id, other_key in keys_by_task.items():
            if other_id != task.task_id and other_key == key:
                raise InvalidQuestion(
                    f"approval_key {key!r} of task {task.task_id!r} is already used by task "
                    f"{other_id!r} of Dag {task.dag_id!r}. Approval keys must be unique."
                )


def list_result_readers(task: Operator) -> list[str]:
    """Return the tasks that take the return value of *task* as an argument."""
    return sorted(
        child.task_id for child in task.downstream_list if "return_value" in _find_keys(task, child)
    )


def runs_beside(task: Operator, request: Operator) -> bool:
    """Return whether a task is neither before nor after a request."""
    related_ids = task.get_flat_relative_ids(upstream=True) | task.get_flat_relative_ids(upstream=False)
    return request.task_id not in {task.task_id, *related_ids}


def _find_keys(task: Operator, reader: Operator) -> set[str]:
    if isinstance(reader, MappedOperator):
        values = [reader.partial_kwargs, *list_expand_inputs(reader)]
    else:
        values = [getattr(reader, name, None) for name in reader.template_fields]
    return {key for source, key in XComArg.iter_xcom_references(values) if source.task_id == task.task_id}


def resolve_branch_targets(task: Operator, names: Iterable[str]) -> dict[str, list[str]]:
    """Resolve branch names to tasks. As in Airflow, they need not be direct downstream tasks.

    A name is a task ID, or a task group ID that stands for the group's root tasks. It may be relative to a
    task group that contains *task*.

    :raises InvalidQuestion: If a name does not match a task.
    """
    task_ids_by_name = {name: find_branch_tasks(task, name) for name in names}
    unknown = [name for name, task_ids in task_ids_by_name.items() if not task_ids]
    if unknown:
        raise InvalidQuestion(
            f"task {task.task_id!r} offers {unknown!r}, but its direct downstream tasks are "
            f"{sorted(task.downstream_task_ids)!r}. Rename the option or map it with options_mapping."
        )
    return task_ids_by_name


def find_branch_tasks(task: Operator, name: str) -> list[str]:
    """Return the tasks that an option names, if any; see :func:`resolve_branch_targets`."""
    return find_downstream_by_name(task, name) or _find_tasks_by_name(task, name)


def list_direct_branch_names(task: Operator) -> set[str]:
    """Return the full and relative IDs of the direct downstream tasks, and of the groups around them."""
    full_ids = set(task.downstream_task_ids)
    if not full_ids:
        return set()
    for child in task.downstream_list:
        group = child.task_group
        while group is not None and not group.is_root:
            full_ids.add(str(group.group_id))
            group = group.parent_group
    prefixes = _list_candidate_ids(task, "")
    return {full_id.removeprefix(prefix) for full_id in full_ids for prefix in prefixes}


def _find_tasks_by_name(task: Operator, name: str) -> list[str]:
    dag = task.get_dag()
    if dag is None:
        return []
    if name in dag.task_group_dict:
        return [str(root.node_id) for root in dag.task_group_dict[name].roots]
    return [name] if name in dag.task_dict else []


def resolve_reject_branch(task: Operator, on_reject: object) -> list[str]:
    """Return the tasks that run only on rejection. Empty unless *on_reject* is a literal branch.

    :raises InvalidQuestion: If the branch is not a direct downstream task.
    """
    if not isinstance(on_reject, str) or not on_reject.startswith(BRANCH) or not is_literal(on_reject):
        return []
    task_ids = find_downstream_by_name(task, on_reject.removeprefix(BRANCH))
    if not task_ids:
        raise InvalidQuestion(
            f"on_reject={on_reject!r} must name a direct downstream task of {task.task_id!r}: "
            f"{sorted(task.downstream_task_ids)!r}."
        )
    return task_ids


def find_downstream_by_name(task: Operator, name: str) -> list[str]:
    """Return the direct downstream tasks that match *name*, if any; see :func:`resolve_branch_targets`."""
    dag = task.get_dag()
    if dag is None:
        return []
    for candidate in _list_candidate_ids(task, name):
        if candidate in task.downstream_task_ids:
            return [candidate]
        group = dag.task_group_dict.get(candidate)
        if group is None:
            continue
        roots = [str(root.node_id) for root in group.roots]
        if roots and task.downstream_task_ids.issuperset(roots):
            return roots
    return []


def resolve_upstream_id(task: Operator, name: str) -> str:
    """Resolve the name of an upstream task, which may be relative to an enclosing task group.

    :raises InvalidQuestion: If there is no such upstream task.
    """
    if task_id := find_upstream_id(task, name):
        return task_id
    upstream = task.get_flat_relative_ids(upstream=True) if task.get_dag() else set()
    raise InvalidQuestion(
        f"distinct_from: {name!r} is not upstream of {task.task_id!r}. Upstream tasks: {sorted(upstream)!r}."
    )


def find_upstream_id(task: Operator, name: str) -> str | None:
    """Like :func:`resolve_upstream_id`, but return ``None`` if there is no such task."""
    upstream = task.get_flat_relative_ids(upstream=True) if task.get_dag() else set()
    return next((candidate for candidate in _list_candidate_ids(task, name) if candidate in upstream), None)


def _list_candidate_ids(task: Operator, name: str) -> list[str]:
    """Return *name* as a full ID, and qualified by each task group that contains *task*."""
    candidates = [name]
    group = task.task_group
    while group is not None and not group.is_root:
        candidates.append(group.child_id(name))  # type: ignore[no-untyped-call]
        group = group.parent_group
    return candidates


def list_skippable_tasks(task: Operator, *, all_levels: bool) -> list[Operator]:
    """Return the downstream tasks that a decision may skip, which excludes teardown tasks.

    :param all_levels: Whether to include indirect downstream tasks.
    """
    if not task.downstream_task_ids:  # The task may not belong to a Dag.
        return []
    get_relatives = task.get_flat_relatives if all_levels else task.get_direct_relatives
    return [node for node in get_relatives(upstream=False) if not getattr(node, "is_teardown", False)]


def check_options_mapping(options: Any, options_mapping: Any) -> None:
    """Validate ``options_mapping``. Its keys are checked only if *options* is a literal.

    :raises InvalidQuestion: If a key is not an option or a value is not a string.
    """
    if not isinstance(options_mapping, Mapping):
        return
    are_options_known = options is not None and arguments.is_literal(options)
    if are_options_known and (unknown := sorted(set(options_mapping) - set(options))):
        raise InvalidQuestion(f"`options_mapping` contains keys that are not in `options`: {unknown}")
    invalid_entries = {key: value for key, value in options_mapping.items() if not isinstance(value, str)}
    if invalid_entries:
        raise InvalidQuestion(
            f"`options_mapping` values must be strings (task_ids).\nInvalid entries: {invalid_entries}"
        )


def resolve_targets(
    task: Operator, options: Iterable[str], options_mapping: Mapping[str, str]
) -> dict[str, list[str]]:
    """Return the IDs of the downstream tasks that *options* select, by the name of each task or group."""
    return resolve_branch_targets(task, [options_mapping.get(name, name) for name in options])


def check_instance_targets(task: Operator, operator_args: Mapping[str, Any]) -> None:
    """Check that each literal option of a mapped instance matches a downstream task."""
    options = operator_args.get("options")
    options_mapping = operator_args.get("options_mapping") or {}
    if options is not None and arguments.is_literal(options) and isinstance(options_mapping, Mapping):
        resolve_targets(task, options, options_mapping)
