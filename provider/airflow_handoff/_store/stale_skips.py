"""Delete the skip decisions of cleared items, which Airflow keeps until they start again before 3.4.

The scheduler reads them as soon as any instance of the task has finished, and would skip the item's work
while its new request is pending.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from airflow.models.xcom import XComModel
from sqlalchemy import and_, delete, select
from sqlalchemy.orm import Session

from airflow_handoff._schema.keys import XCom


def delete_stale_skips(
    session: Session, dag_id: str, run_id: str, task_id: str, map_indexes: Collection[int]
) -> None:
    """Delete Airflow's record for those instances that also have Handoff's, which the guards still read."""
    model: Any = XComModel
    of_task = and_(model.dag_id == dag_id, model.run_id == run_id, model.task_id == task_id)
    # MySQL cannot delete from a table that a subquery reads.
    routed_indexes = session.scalars(select(model.map_index).where(of_task, model.key == XCom.ROUTING))
    if stale_indexes := set(routed_indexes).intersection(map_indexes):
        statement = delete(model).where(
            of_task, model.key == XCom.SKIPPED, model.map_index.in_(stale_indexes)
        )
        session.execute(statement.execution_options(synchronize_session=False))
