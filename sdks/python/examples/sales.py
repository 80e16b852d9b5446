"""A native Dag with an approval task. The Rust and Go SDKs contain the same example."""

import logging
from datetime import timedelta

from airflow_handoff_sdk import Asset, TaskGroup, approval, dag, task

log = logging.getLogger(__name__)


@dag(schedule="@daily", start_date="2026-01-01", tags=["example"], params={"limit": 3})
def sales_python():
    """Request an approval before paying."""

    @task(retries=2, retry_delay=timedelta(seconds=5))
    def extract(ctx):
        return list(range(1, ctx.params["limit"] + 1))

    @task
    def scale(row: int, factor: int, plus: int):
        return row * factor + plus

    @task
    def total(rows: list):
        return sum(rows)

    @task.branch
    def choose(amount: int):
        return "approve" if amount > 5 else "small"

    @task
    def small():
        log.info("nothing to approve")

    @task
    def unlock():
        log.info("books are open")

    @task(outlets=[Asset("books")])
    def pay(amount: int):
        return amount

    @task
    def lock():
        log.info("books are closed")

    amount = total(scale.partial(plus=1).expand(row=extract(), factor=[1, 10]))
    choice = choose(amount)
    approved = choice >> approval("approve", subject="Pay this total?", value=amount)
    choice >> small()
    with TaskGroup("books"):
        opened = approved >> unlock()
        opened >> pay(approved) >> lock().as_teardown(setups=opened)


sales_python()
