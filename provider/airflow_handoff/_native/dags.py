"""
Rebuild native Dags with Airflow's Python SDK, to validate them, run their approvals and test them locally.

Each entry in a program's ``serialized_dags`` has the serialized Dag in ``data``, and optionally its source
``location``, its ``approvals`` by task ID, and the names of ``local_dates`` that have no UTC offset.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from graphlib import TopologicalSorter
from typing import TYPE_CHECKING, Any

from airflow.sdk import DAG, BaseOperator, Param, TaskGroup

from airflow_handoff._supervisor import serialization
from airflow_handoff._supervisor.assets import normalize_dag_assets
from airflow_handoff.compat.errors import AirflowFailException

if TYPE_CHECKING:
    from airflow.sdk import Context

#: A worker applies the cluster policies to the rebuilt Dag, so it needs every option that an SDK can set.
_DAG_OPTIONS = (
    "start_date", "end_date", "catchup", "tags", "max_active_runs", "max_active_tasks", "dagrun_timeout",
    "dag_display_name", "description", "owner_links", "fail_fast", "doc_md", "is_paused_upon_creation",
    "max_consecutive_failed_dag_runs",
)  # fmt: skip
_TASK_OPTIONS = (
    "task_id", "trigger_rule", "retries", "retry_delay", "max_retry_delay", "execution_timeout", "queue",
    "pool", "pool_slots", "priority_weight", "owner", "doc_md", "task_display_name", "depends_on_past",
    "wait_for_downstream", "retry_exponential_backoff", "max_active_tis_per_dag", "max_active_tis_per_dagrun",
)  # fmt: skip
#: The serialized fields that identify an approval to the scheduler, the Airflow UI and Handoff's plugin.
_APPROVAL_FIELDS = (
    "task_type",
    "_task_module",
    "_can_skip_downstream",
    "_operator_extra_links",
    "template_fields",
    "_handoff_rules",
)


class ProgramTask(BaseOperator):
    """Represents a task that the program implements."""

    def __init__(self, *, item: Any = None, **kwargs: Any) -> None:
        super().__init__(**kwargs)

    def execute(self, context: Context) -> None:
        """Fail, because only the approvals of a rebuilt Dag can run."""
        raise AirflowFailException(f"Task {self.task_id!r} must be run by its program.")


def _build_placeholder_task(source_task: Any, dag: DAG, **options: Any) -> Any:
    if not source_task.is_mapped:
        return ProgramTask(dag=dag, **options)
    # An approval records the length of its result only if a task of its Dag expands over it.
    results = [dag.task_dict[task.task_id].output for task in source_task.iter_mapped_dependencies()]
    partial_task = ProgramTask.partial(dag=dag, **options)
    if not results:
        return partial_task.expand(item=[0])
    return partial_task.expand(item=results[0].zip(*results[1:]))


def build_dag(
    entry: Mapping[str, Any],
    build_program_task: Callable[..., Any] = _build_placeholder_task,
    **overrides: Any,
) -> DAG:
    """
    Return a Python Dag with the same structure and approvals.

    :param build_program_task: Returns the operator for a task that the program implements, given the
        deserialized task and the operator's arguments. Its upstream tasks are already in the Dag.
    :param overrides: Arguments of ``DAG`` that replace the program's.
    :raises Exception: If Airflow would not accept the Dag in Python.
    """
    source_dag = serialization.load_dag(entry["data"])
    approvals = entry.get("approvals") or {}
    if unknown_task_ids := sorted(approvals.keys() - source_dag.task_dict.keys()):
        raise ValueError(f"Approvals are defined for unknown tasks: {', '.join(unknown_task_ids)}")
    params = {
        name: Param(**arguments)
        for name, arguments in serialization.extract_param_arguments(source_dag).items()
    }
    options = {name: getattr(source_dag, name) for name in _DAG_OPTIONS}
    options["schedule"] = source_dag.timetable
    options.update(overrides)
    dag: DAG = DAG(source_dag.dag_id, params=params, auto_register=False, **options)
    upstream_ids = {task.task_id: task.upstream_task_ids for task in source_dag.tasks}
    for task_id in TopologicalSorter(upstream_ids).static_order():
        task = _add_task(dag, source_dag.task_dict[task_id], approvals.get(task_id), build_program_task)
        task.set_upstream([dag.task_dict[name] for name in upstream_ids[task_id]])
    dag.validate()  # type: ignore[no-untyped-call]
    for task_id, approval in approvals.items():
        if approval.get("value_of") not in (None, *upstream_ids[task_id]):
            raise ValueError(
                f"The approval {task_id!r} must be directly downstream of the task that it approves"
            )
        dag.task_dict[task_id].resolve_template_files()  # Runs the checks that need the complete Dag.
    return dag


def _add_task(
    dag: DAG, source_task: Any, approval: Mapping[str, Any] | None, build_program_task: Callable[..., Any]
) -> Any:
    options = {}
    for name in _TASK_OPTIONS:
        # A deserialized mapped task has no attribute for some options.
        is_in_partial = source_task.is_mapped and not hasattr(source_task, name)
        value = source_task.partial_kwargs.get(name) if is_in_partial else getattr(source_task, name)
        if value is not None:
            options[name] = value
    if source_task.is_mapped:
        _validate_mapped_task(source_task)
    if approval is None:
        task = build_program_task(source_task, dag=dag, **options)
    elif source_task.get_needs_expansion():
        raise ValueError(f"The approval {source_task.task_id!r} cannot be mapped in a native Dag")
    else:
        from airflow_handoff._native.approvals import build_approval_operator

        task = build_approval_operator(
            approval, dag=dag, **options, **serialization.extract_task_assets(source_task)
        )
    task.is_setup = source_task.is_setup
    task.is_teardown = source_task.is_teardown
    if source_task.on_failure_fail_dagrun and not source_task.is_teardown:
        raise ValueError(
            f"Task {source_task.task_id!r} has on_failure_fail_dagrun, but is not a teardown task"
        )
    task.on_failure_fail_dagrun = source_task.on_failure_fail_dagrun
    return task


def _validate_mapped_task(source_task: Any) -> None:
    """Run the checks that ``BaseOperator.partial`` postpones or leaves to ``@task``."""
    ProgramTask(task_id=source_task.task_id)
    if source_task.trigger_rule == "always" and list(source_task.iter_mapped_dependencies()):
        raise ValueError(
            f"Task {source_task.task_id!r} maps over a result, so its trigger rule cannot be 'always'"
        )


def _validate_groups(group: Mapping[str, Any]) -> None:
    for kind, child in group.get("children", {}).values():
        if kind == "taskgroup":
            # SDK 0.1 serialized a nested group with its parent's prefix.
            name = child["_group_id"].removeprefix(f"{group['_group_id']}.")
            TaskGroup(name, dag=DAG("validation", auto_register=False))
            _validate_groups(child)


def finalize_result(result: Mapping[str, Any], relative_path: str) -> dict[str, Any]:
    """Return a ``DagFileParsingResult`` in which Dags are normalized and invalid ones are import errors."""
    errors = dict(result.get("import_errors") or {})
    dags = []
    for entry in result["serialized_dags"]:
        try:
            dags.append(_finalize_dag_entry(entry))
        except Exception as error:
            dag_id = entry.get("data", {}).get("dag", {}).get("dag_id")
            location = entry.get("location") or relative_path
            message = f"{location}: Dag {dag_id!r}: {type(error).__name__}: {error}"
            if errors.get(relative_path):
                errors[relative_path] += f"\n{message}"
            else:
                errors[relative_path] = message
    return {**result, "serialized_dags": dags, "import_errors": errors or None}


def _finalize_dag_entry(entry: Mapping[str, Any]) -> dict[str, Any]:
    serialization.localize_dates(entry["data"]["dag"], entry.get("local_dates") or ())
    dag = build_dag(entry)
    _validate_groups(entry["data"]["dag"].get("task_group") or {})
    normalize_dag_assets(entry["data"]["dag"])
    for encoded_task in entry["data"]["dag"]["tasks"]:
        task = encoded_task["__var"]
        if task["task_id"] in (entry.get("approvals") or ()):
            operator = serialization.dump_task(dag.task_dict[task["task_id"]])
            names = (*_APPROVAL_FIELDS, *operator["template_fields"])
            task.update({name: operator[name] for name in names if name in operator}, is_stub=False)
            task.pop("_operator_name", None)
    return {key: value for key, value in entry.items() if key not in ("location", "approvals", "local_dates")}
