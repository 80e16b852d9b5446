"""Dags in which a rejected item could run, or honest work could be stopped."""

import os
from pathlib import Path

from airflow.exceptions import AirflowSkipException
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task, task_group

from airflow_handoff.operators.hitl import ApprovalOperator

REGIONS, APPS, ITEMS = ["eu", "us"], ["web", "db"], ["A", "B", "C"]


class PaymentApproval(ApprovalOperator):
    """A subclass whose name does not end like that of its base."""


@task
def listed(values):
    return values


@task
def pay(value=None):
    return value


@task
def deploy(region, app=None, application=None):
    return f"{region}/{app or application}"


# Airflow 3.1 fails a sensor that is scheduled again before its worker has exited.
@task.sensor(mode="reschedule", poke_interval=20)
def settled(run_id=None):
    return Path(os.environ["AIRFLOW_HOME"], f"settled_{run_id}").exists()


def step(task_id, **arguments):
    return pay.override(task_id=task_id, **arguments)()


def approval(task_id="ask"):
    return ApprovalOperator(task_id=task_id, subject="Pay?")


def approvals(**inputs):
    return ApprovalOperator.partial(task_id="ask").expand(**inputs)


def skip_small(item):
    if item == "B":
        raise AirflowSkipException
    return item


with DAG("guards_swapped_product"):
    approvals(subject=REGIONS, body=APPS) >> deploy.expand(app=APPS, region=REGIONS)

with DAG("guards_products"):
    regions, apps = listed(REGIONS), listed(APPS)
    # PostgreSQL sorts keys by length: body before subject, region before application, and app before region.
    approvals(subject=regions, body=apps) >> [
        deploy.expand(region=regions, application=apps),
        deploy.override(task_id="swapped").expand(app=apps, region=regions),
    ]

with DAG("guards_subclass"):
    PaymentApproval(task_id="ask", subject="Pay?") >> pay()

with DAG("guards_teardown"):
    create = step("create")
    approval() >> create >> step("work") >> step("drop").as_teardown(setups=create) >> pay()

with DAG("guards_empty"):

    @task_group(prefix_group_id=False)
    def each(item):
        EmptyOperator(task_id="begin") >> pay.override(trigger_rule="none_skipped")(item)

    items = listed(ITEMS)
    approvals(subject=items) >> each.expand(item=items)

with DAG("guards_none_failed"):
    approval() >> step("pay", trigger_rule="none_failed")

with DAG("guards_cleanup"):

    @task
    def work(ti=None):
        if ti.try_number == 1:
            raise ConnectionError("The service is down.")

    done, ask = work(), approval()
    [done, settled()] >> step("cleanup", trigger_rule="all_done") >> ask >> pay()
    done >> ask

with DAG("guards_deputy"):
    [approval(), approval("deputy")] >> step("pay", trigger_rule="one_success") >> settled() >> step("book")

with DAG("guards_subjects"):
    items = listed(ITEMS)
    subjects = task(task_id="subject")(lambda item: f"Pay {item}?").expand(item=items)
    approvals(subject=subjects) >> pay.expand(value=items)

with DAG("guards_small_items"):
    paying = pay.override(trigger_rule="none_failed_min_one_success")
    approvals(subject=listed(ITEMS).map(skip_small)) >> paying.expand(value=REGIONS)

with DAG("guards_edited"):
    extract = step("extract")
    extract >> step("transform") >> settled() >> approval() >> pay()
    # The test adds a task here.

with DAG("guards_renamed"):
    approval("ask") >> step("prepare") >> settled() >> pay()
