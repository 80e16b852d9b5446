"""Builds the Dags that are described on standard input, for the comparison with Airflow's Python SDK."""

import json
import sys
from contextlib import ExitStack
from datetime import timedelta
from functools import partial

from airflow_handoff_sdk import Asset, Param, TaskGroup, dag, task


def _add_task(spec, earlier):
    assets = {side: [Asset(name) for name in spec[side]] for side in ("inlets", "outlets")}
    decorator = task.branch if spec["branch"] else task
    function = decorator(task_id=spec["id"], **spec["options"], **assets)(lambda **_: None)
    fixed, mapped = {}, {}
    for arg in spec["args"]:
        (mapped if arg["expand"] else fixed)[arg["name"]] = (
            earlier[arg["task"]] if "task" in arg else arg["value"]
        )
    with ExitStack() as groups:
        for name in spec["group"]:
            groups.enter_context(TaskGroup(name))
        node = function.partial(**fixed).expand(**mapped) if mapped else function(**fixed)
    return node.as_teardown(setups=[earlier[n] for n in spec["setups"]]) if spec["setups"] else node


def _add_tasks(specs):
    nodes = []
    for spec in specs:
        nodes.append(_add_task(spec, nodes))
    for index, spec in enumerate(specs):
        [nodes[n] for n in spec["after"]] >> nodes[index]


for spec in json.load(sys.stdin):
    schedule = spec["schedule"]
    if isinstance(schedule, list):
        schedule = [Asset(name) for name in schedule]
    elif isinstance(schedule, (int, float)):
        schedule = timedelta(seconds=schedule)
    params = {each["name"]: Param(each["default"], **each["schema"]) for each in spec["params"]}
    define = dag(
        dag_id=spec["id"], schedule=schedule, timezone=spec["timezone"], params=params, **spec["options"]
    )
    define(partial(_add_tasks, spec["tasks"]))()
