"""SQL helpers that behave the same on PostgreSQL, MySQL and SQLite."""

from __future__ import annotations

import json
from typing import Any

from pydantic_core import from_json


def dialect() -> str:
    """Return the name of the metadata database's dialect."""
    from airflow import settings

    return str(settings.engine.dialect.name) if settings.engine else ""


def fetch(query: Any, *, parallel: bool = True) -> list[Any]:
    """Return all rows of a query, using a separate session.

    :param parallel: Whether PostgreSQL may start worker processes, which can cost more than a short query.
    """
    from airflow.utils.session import create_session
    from sqlalchemy import text

    with create_session(scoped=False) as session:
        if not parallel and dialect() == "postgresql":
            session.execute(text("SET LOCAL max_parallel_workers_per_gather = 0"))
        return list(session.execute(query).all())


def parse_json(text: str | None) -> Any:
    """Parse a JSON column that was selected as text."""
    try:
        return from_json(text) if text else None
    except (TypeError, ValueError):  # Only the slower parser accepts lone surrogates and deep nesting.
        return json.loads(str(text))


def is_storable(column: Any, text: str) -> bool:
    """Return whether *text* can be compared with a column. On MySQL, ID columns cannot hold emoji."""
    return (
        "utf8mb3" not in (getattr(column.type, "collation", None) or "") or max(text, default="") <= "\uffff"
    )


def contains(column: Any, text: str) -> Any:
    """Match a case-insensitive substring."""
    from sqlalchemy import false

    return column.icontains(text, autoescape=True) if is_storable(column, text) else false()


def equals(column: Any, text: str) -> Any:
    """Match a string from user input."""
    from sqlalchemy import false

    return column == text if is_storable(column, text) else false()


def text_after(column: Any, marker: str, *length: int) -> Any:
    """Select the text after the first *marker*, or an empty string. Invalid JSON cannot make this fail."""
    from sqlalchemy import Text, case, func

    position = (func.strpos if dialect() == "postgresql" else func.instr)(column, marker)
    return case((position > 0, func.substr(column, position + len(marker), *length, type_=Text)), else_="")


def json_between(column: Any, start: str, end: str) -> Any:
    """Select the JSON text after the first *start*, up to *end* if it occurs."""
    from sqlalchemy import Text, func

    if dialect() == "postgresql":
        # JSON is stored as ASCII there, and ignoring case is several times faster with this collation.
        return func.split_part(func.split_part(column, start, 2), end, 1, type_=Text).collate("C")
    rest = text_after(column, start)
    return func.substr(rest, 1, func.instr(rest + end, end) - 1, type_=Text)
