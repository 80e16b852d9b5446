"""Record how many rows PostgreSQL reads for each of Handoff's statements."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple

from sqlalchemy import event
from sqlalchemy.engine import Engine

_STORE = "airflow_handoff._store"
#: PostgreSQL rightly reads the others whole while they are small.
_LARGE_TABLES = ("task_instance", "task_instance_history", "log", "xcom", "xcom_v1", "xcom_v2")


class Statement(NamedTuple):
    """A statement that has run.

    :param origin: The functions of ``_store`` that sent it, innermost first.
    :param rows_read: The most rows or index entries of a large table that one step of its plan has read.
    :param blocks: The most blocks of such a step. Only these show an index that is read from end to end.
    """

    origin: str
    rows_returned: int
    rows_read: int
    blocks: int
    plan: dict[str, Any]


@contextlib.contextmanager
def record_statements() -> Iterator[list[Statement]]:
    """Run each statement of ``_store`` under ``EXPLAIN ANALYZE`` first, and roll that back."""
    statements = []

    def explain(connection, cursor, statement, parameters, context, is_batch):
        origin = _find_origin()
        if not origin or is_batch or statement.split()[0] not in ("SELECT", "WITH", "UPDATE", "DELETE"):
            return
        cursor.execute("SAVEPOINT plan")
        cursor.execute(f"EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) {statement}", parameters)
        plan = cursor.fetchone()[0][0]["Plan"]
        cursor.execute("ROLLBACK TO SAVEPOINT plan")
        scans = list(_iter_large_scans(plan))
        rows_read = max(map(_count_rows_read, scans), default=0)
        blocks = max((scan["Shared Hit Blocks"] + scan["Shared Read Blocks"] for scan in scans), default=0)
        statements.append(Statement(origin, plan["Actual Rows"], rows_read, blocks, plan))

    event.listen(Engine, "before_cursor_execute", explain)
    try:
        yield statements
    finally:
        event.remove(Engine, "before_cursor_execute", explain)


def _find_origin() -> str:
    names = []
    frame = sys._getframe()
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_STORE) and module != f"{_STORE}.sql":
            names.append(f"{module.rpartition('.')[2]}.{frame.f_code.co_name}")
        frame = frame.f_back
    return " < ".join(names)


def _iter_large_scans(step: dict[str, Any], table: str = "") -> Iterator[dict[str, Any]]:
    """Yield the steps that read a large table. Only its parent names the table of a bitmap."""
    table = step.get("Relation Name", table)
    if table in _LARGE_TABLES and ("Relation Name" in step or "Index Name" in step):
        yield step
    for child in step.get("Plans", ()):
        yield from _iter_large_scans(child, table)


def _count_rows_read(step: dict[str, Any]) -> int:
    return (step["Actual Rows"] + _count_removed_rows(step)) * step["Actual Loops"]


def _count_removed_rows(step: dict[str, Any]) -> int:
    return sum(count for name, count in step.items() if name.startswith("Rows Removed"))


def format_plan(step: dict[str, Any], depth: int = 0) -> str:
    """Describe a plan with one line for each step."""
    source = step.get("Index Name") or step.get("Relation Name", "")
    line = f"{'  ' * depth}{step['Node Type']} {source}: {step['Actual Loops']} x {step['Actual Rows']} rows"
    if removed := _count_removed_rows(step):
        line += f" and {removed} removed"
    return "\n".join([line, *(format_plan(child, depth + 1) for child in step.get("Plans", ()))])
