"""Random descriptions of valid and invalid Dags, and the same Dags built with Airflow's Python SDK."""

from __future__ import annotations

import random
from datetime import timedelta
from typing import Any

import pendulum

# Each pair has the usual values, and rarer ones that are invalid or easy to get wrong.
ASSETS = (
    ["books", "s3://books/ledger/", "file:///data/a.csv", "x-db://h/t?b=1&a=2"],
    ["", "airflow://x", "self"],
)
SCHEDULES = (
    [
        None,
        None,
        "@daily",
        "@hourly",
        "@quarterly",
        "@once",
        "30 6 * * MON-FRI",
        "*/5 * * * * 30",
        90,
        "assets",
    ],
    ["6 30 * * *", "every day at six am", "@dayly", "@midnight", "@annually", "@continuous", "", 0, []],
)
TIMEZONES = ["UTC", "Europe/Berlin", "America/Sao_Paulo"], ["Mars/Olympus"]
DATES = (
    ["2027-01-01", "2027-07-01T09:30:00", "2027-03-01T00:00:00+05:45"],
    ["2027-02-31", "2027-03-28T02:30:00"],
)
PARAMS = (
    [(3, {"type": "integer", "minimum": 1}), ("eu", {"enum": ["eu", "us"], "description": "Region"}),
     ({"a": [1, {"b": None}]}, {}), (None, {"type": ["null", "string"]})],
    [("three", {"type": "integer"}), (None, {"type": "string"})],
)  # fmt: skip
GROUPS = (
    [[], [], [], ["load"], ["load", "eu"], ["check", "eu", "vat"]],
    [["a b"], ["a.b"], ["t0"], ["g" * 201]],
)
ID_SUFFIXES = ["", "", "-x", ".v2", "_größe"], [" x", "/x", "..x", "x" * 250]
FLAG, COUNT, SECONDS, TEXT = ([True, False], []), ([1, 4], [0]), ([1.5, 600], [0]), (["Text ü"], [])
DAG_OPTIONS = {
    "description": TEXT,
    "display_name": TEXT,
    "doc_md": TEXT,
    "tags": ([["b", "a"]], [["a", "a"], ["t" * 101]]),
    "start_date": DATES,
    "end_date": DATES,
    "catchup": FLAG,
    "max_active_runs": COUNT,
    "max_active_tasks": COUNT,
    "max_consecutive_failed_dag_runs": COUNT,
    "dagrun_timeout": SECONDS,
    "fail_fast": FLAG,
    "is_paused_upon_creation": FLAG,
}
TASK_OPTIONS = {
    "display_name": TEXT, "doc_md": TEXT, "owner": TEXT, "queue": (["gpu"], []), "retries": COUNT,
    "retry_delay": SECONDS, "max_retry_delay": SECONDS, "retry_exponential_backoff": ([2.0, 1.5], []),
    "execution_timeout": SECONDS, "trigger_rule": (["all_done", "none_failed"], ["always", "all_succes"]),
    "depends_on_past": FLAG, "wait_for_downstream": FLAG, "pool": (["db"], []), "pool_slots": COUNT,
    "priority_weight": COUNT, "max_active_tis_per_dag": COUNT, "max_active_tis_per_dagrun": COUNT,
}  # fmt: skip


class Generator(random.Random):
    """Generates descriptions from a seed."""

    def pick(self, values: tuple[list[Any], list[Any]], rare: float = 0.03) -> Any:
        """Return a usual value or, with the given probability, a rare one."""
        return self.choice(values[1] if values[1] and self.random() < rare else values[0])

    def options(self, table: dict[str, Any], share: float) -> dict[str, Any]:
        """Return values for some of the options."""
        return {name: self.pick(values, 0.08) for name, values in table.items() if self.random() < share}

    def argument(self, name: str, index: int) -> dict[str, Any]:
        """Return a literal or an upstream result, which may be mapped."""
        literal = {"value": self.pick(([[1, 2], ["a"], [{"k": 1}]], [[], 5, "ab", {"k": 1}]), 0.15)}
        source = {"task": self.randrange(index)} if index and self.random() < 0.5 else literal
        return {"name": name, "expand": self.random() < 0.4, **source}

    def task(self, index: int, count: int) -> dict[str, Any]:
        """Return a task. It occasionally depends on a later one, which can create a cycle."""
        group, options = self.pick(GROUPS), self.options(TASK_OPTIONS, 0.12)
        is_teardown = index and "trigger_rule" not in options and self.random() < 0.15
        return {
            # A group can be named t0, and the SDKs deliberately put a task named t0.v2 into it.
            "id": f"t{index}{self.pick(ID_SUFFIXES, 0.02)}" if index else "t0",
            "group": group,
            "branch": not group and self.random() < 0.2,
            "options": options,
            "args": [self.argument(name, index) for name in ("y", "x") if self.random() < 0.3],
            "after": [n for n in range(count) if self.random() < (0.3 if n < index else 0.01)],
            "setups": [self.randrange(index)] if is_teardown else [],
            **{side: [self.pick(ASSETS)] * (self.random() < 0.2) for side in ("inlets", "outlets")},
        }

    def dag(self, number: int) -> dict[str, Any]:
        """Return a Dag."""
        schedule, count = self.pick(SCHEDULES, 0.15), self.randrange(5)
        params = {name: self.pick(PARAMS, 0.1) for name in ("q", "p") if self.random() < 0.3}
        return {
            "id": f"d{number:05}{self.pick(ID_SUFFIXES)}",
            "schedule": [self.pick(ASSETS), "orders"] if schedule == "assets" else schedule,
            "timezone": self.pick(TIMEZONES),
            "options": self.options(DAG_OPTIONS, 0.25),
            "params": [
                {"name": name, "default": value, "schema": schema} for name, (value, schema) in params.items()
            ],
            "tasks": [self.task(index, count) for index in range(count)],
        }


def _arguments(options: dict[str, Any], owner: str, zone: Any = None) -> dict[str, Any]:
    arguments = {}
    for name, value in options.items():
        if name.endswith(("_delay", "_timeout")):
            value = timedelta(seconds=value)
        elif name.endswith("_date"):
            value = pendulum.parse(value, tz=zone).in_timezone(zone)
        arguments[f"{owner}_{name}" if name == "display_name" else name] = value
    return arguments


def _add_task(dag: Any, spec: dict[str, Any], earlier: list[Any]) -> Any:
    from airflow.sdk import Asset, TaskGroup, task

    def body(x=None, y=None): ...

    group = dag.task_group
    for name in spec["group"]:
        existing = group.children.get(group.child_id(name))
        group = existing if isinstance(existing, TaskGroup) else TaskGroup(name, parent_group=group, dag=dag)
    assets = {side: [Asset(name) for name in spec[side]] for side in ("inlets", "outlets")}
    decorator = task.branch if spec["branch"] else task
    function = decorator(
        task_id=spec["id"], task_group=group, **assets, **_arguments(spec["options"], "task")
    )(body)
    fixed, mapped = {}, {}
    for arg in spec["args"]:
        (mapped if arg["expand"] else fixed)[arg["name"]] = (
            earlier[arg["task"]] if "task" in arg else arg["value"]
        )
    node = function.partial(**fixed).expand(**mapped) if mapped else function(**fixed)
    return node.as_teardown(setups=[earlier[n] for n in spec["setups"]]) if spec["setups"] else node


def with_airflow(spec: dict[str, Any]) -> dict[str, Any]:
    """Build, validate and serialize a Dag as the Dag processor does for a Python file."""
    from unittest.mock import patch

    from airflow.sdk import DAG, Asset, BaseOperator, Param
    from airflow.serialization.serialized_objects import DagSerialization

    schedule, zone = spec["schedule"], pendulum.timezone(spec["timezone"])
    if isinstance(schedule, list):
        schedule = [Asset(name) for name in schedule]
    elif isinstance(schedule, int):
        schedule = timedelta(seconds=schedule)
    params = {each["name"]: Param(each["default"], **each["schema"]) for each in spec["params"]}
    # A Python Dag without a start date uses the default time zone.
    with patch("airflow.settings.TIMEZONE", zone):
        dag = DAG(spec["id"], schedule=schedule, params=params, **_arguments(spec["options"], "dag", zone))
    nodes: list[Any] = []
    with dag:
        for task in spec["tasks"]:
            nodes.append(_add_task(dag, task, nodes))
    for node, task in zip(nodes, spec["tasks"], strict=True):
        node.set_upstream([nodes[n] for n in task["after"]])
    for task in dag.tasks:  # for a mapped task, Airflow postpones these checks until it runs
        BaseOperator(task_id=task.task_id, trigger_rule=task.trigger_rule)
    dag.validate()
    dag.check_cycle()
    serialized = DagSerialization.to_dict(dag)
    DagSerialization.from_dict(DagSerialization.to_dict(dag)).timetable.validate()
    return serialized
