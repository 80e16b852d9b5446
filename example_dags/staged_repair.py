"""Repair a table of any size: write it to a staging table, approve only the differences, and publish them.

The connection ``warehouse`` is a PostgreSQL database with this table::

    create table prices (sku text primary key, price numeric(12, 2), valid_from date not null)
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Any

from airflow.sdk import BaseHook, dag
from sqlalchemy import create_engine, text
from sqlalchemy.engine import URL

from airflow_handoff.decorators import Question, task

Rows = list[dict[str, Any]]
#: Stands in for your own job. Some prices were loaded in cents, and some products have none.
REPAIR = """
    create table prices_staging as
    select sku, case when price > 5000 then round(price / 100, 2) else price end as price, valid_from
    from prices where price is not null
"""


def transaction() -> AbstractContextManager[Any]:
    """Connect to the warehouse. ``PostgresHook.get_sqlalchemy_engine()`` does the same."""
    found = BaseHook.get_connection("warehouse")
    url = URL.create("postgresql+psycopg2", found.login, found.password, found.host, found.port, found.schema)
    return create_engine(url).begin()


def rows_of(connection: Any, query: str, **parameters: Any) -> Rows:
    """Run a query."""
    return [dict(row) for row in connection.execute(text(query), parameters).mappings()]


# There is one staging table, so runs must not overlap.
@dag(
    schedule=None,
    description="Approve only the differences of a large table.",
    max_active_runs=1,
    tags=["handoff", "example"],
)
def staged_repair() -> None:
    @task(multiple_outputs=True)
    def stage() -> dict[str, Rows]:
        """Write the repaired table, and return the rows that differ."""
        with transaction() as connection:
            connection.execute(text("drop table if exists prices_staging"))
            connection.execute(text(REPAIR))
            return {
                "new": rows_of(connection, "table prices_staging except table prices order by sku"),
                "old": rows_of(connection, "table prices except table prices_staging order by sku"),
            }

    @task.approval(row_key="sku", edit=["price"], allow_exclude=True)
    def review(new: Rows, old: Rows) -> Question:
        """Publish the repaired prices?"""
        return Question(result=new, before=old)

    @task
    def publish(approved: Rows, old: Rows) -> int:
        """Replace the old rows with the approved ones. The staging table lacks the approver's changes."""
        skus = [row["sku"] for row in old]
        with transaction() as connection:
            removed = rows_of(connection, "delete from prices where sku = any(:skus) returning *", skus=skus)
            if {row["sku"]: row for row in removed} != {row["sku"]: row for row in old}:
                raise ValueError("These prices have changed since they were reviewed. Start a new run.")
            if approved:
                connection.execute(text("insert into prices values (:sku, :price, :valid_from)"), approved)
        return len(approved)

    differences = stage()
    publish(review(differences["new"], differences["old"]), differences["old"])


staged_repair()
