"""Small Dags for the table tests of the guards, as the worker and as the API server see them."""

from __future__ import annotations

import warnings

from airflow.sdk import DAG, task, task_group

from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards import graph
from airflow_handoff.operators.hitl import ApprovalOperator

ONE = "none_failed_min_one_success"


def step(task_id, rule="all_success", **arguments):
    """Add a task that does nothing."""
    return task(task_id=task_id, trigger_rule=rule, **arguments)(lambda: None)()


def each(task_id, rule="all_success", **lists):
    """Add a task that expands over these lists."""
    return task(task_id=task_id, trigger_rule=rule)(lambda **_: None).expand(**lists)


def ask(task_id="ask", **arguments):
    """Add an approval."""
    return ApprovalOperator(task_id=task_id, subject="Pay?", **arguments)


def ask_each(subject, **lists):
    """Add the mapped approval ``ask``."""
    return ApprovalOperator.partial(task_id="ask").expand(subject=subject, **lists)


def review_each(items):
    """Add ``ask`` as a mapped ``@task.approval``."""
    return task.approval(task_id="ask")(lambda item: item).expand(item=items)


def group(name, items, build):
    """Add a mapped task group that does not prefix its tasks."""
    return task_group(group_id=name, prefix_group_id=False)(lambda item: build()).expand(item=items)


def parsed(build):
    """Return the Dag after the checks that the Dag processor runs, and their warnings."""
    with DAG("guards") as dag:
        build()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        dag.resolve_template_files()
    return dag, [str(one.message) for one in caught if one.category is UserWarning]


def graph_of(build):
    """Return the graph of the serialized Dag."""
    return graph.read_graph(dump_dag(parsed(build)[0]))
