"""Dags whose task ``load`` is broken. The fix puts ``validate`` at the start of its path."""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import DAG, task, task_group

from airflow_handoff.operators.hitl import ApprovalOperator, HITLBranchOperator

IS_FIXED = False
JOIN = "none_failed_min_one_success"


def add_step(task_id, **arguments):
    return task(task_id=task_id, **arguments)(lambda: None)()


def add_approval(task_id="ask"):
    return ApprovalOperator(task_id=task_id, subject="Pay 1,250.50 EUR?")


def add_loading(branch, add_first=add_step, **arguments):
    @task(**arguments)
    def load():
        if not IS_FIXED:
            raise ValueError("The file has an unknown column.")

    if IS_FIXED:
        branch >>= add_first("validate")
    return branch >> add_step("fetch") >> load()


def add_threshold(*arguments, **loading):
    choose = task.branch(task_id="choose")(lambda *_: "validate" if IS_FIXED else "fetch")(*arguments)
    [choose >> add_approval(), add_loading(choose, **loading)] >> add_step("pay", trigger_rule=JOIN)


with DAG("threshold"):
    add_threshold()

with DAG("retried"):
    add_threshold(retries=20, retry_delay=timedelta(seconds=60))

with DAG("new_approval"):
    add_threshold(add_first=add_approval)

with DAG("per_item"):

    @task_group(prefix_group_id=False)
    def each(invoice):
        add_threshold(invoice)

    each.expand(invoice=["A", "B"])

with DAG("short_circuit"):
    needed = task.short_circuit(task_id="choose")(lambda: True)()
    add_loading(needed) >> add_approval() >> add_step("pay", trigger_rule=JOIN)

with DAG("person"):
    mapping = {"Work": "validate" if IS_FIXED else "fetch", "Archive": "archive"}
    choose = HITLBranchOperator(
        task_id="choose", subject="What next?", options=[*mapping], options_mapping=mapping
    )
    add_loading(choose) >> add_step("pay")
    choose >> add_step("archive")

with DAG("pending"):
    choose = task.branch(task_id="choose")(lambda: "validate" if IS_FIXED else "ask")()
    first = choose >> add_step("validate") if IS_FIXED else choose
    [first >> add_approval(), choose >> add_step("auto")] >> add_step("pay", trigger_rule=JOIN)
