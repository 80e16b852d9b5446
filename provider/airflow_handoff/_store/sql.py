"""SQL helpers that behave the same on PostgreSQL, MySQL and SQLite."""

from __future__ import annotations

import contextlib
import json
import re
import zlib
from collections.abc import Collection, Iterator
from contextvars import ContextVar
from datetime import datetime
from typing import Any

from pydantic_core import from_json

#: The size of text columns such as ``log.extra`` on MySQL.
MYSQL_MAX_BYTES = 65_535
_BORROWED: ContextVar[Any] = ContextVar("airflow_handoff_session", default=None)
_KEYS = (
    *("body", "values", "types", "body_is_result", "truncated", "value", "description", "source", "schema"),
    *("type", "title", "format", "const", "items", "properties", "required", "comment"),
    *("cells", "file", "table", "attachments", "name", "size", "sha256", "label", "before", "rows"),
)
#: The JSON in which questions and forms are stored, which a search must not find.
_SYNTAX = (
    *(f'"{key}":' for key in _KEYS),
    *(f'"{name}"' for name in ("string", "integer", "number", "boolean", "array", "object", "null", "task")),
    *(f": {literal}" for literal in ("null", "true", "false")),
    # The form fields that hold the corrections of a table.
    *(
        '"row_changes":',
        '"excluded_rows":',
        '"All corrections, as',
        '"All excluded rows, as',
        "Editable columns:",
    ),
)


def dialect() -> str:
    """Return the name of the metadata database's dialect."""
    from airflow import settings

    return str(settings.engine.dialect.name) if settings.engine else ""


@contextlib.contextmanager
def borrowing(session: Any) -> Iterator[None]:
    """Make the reads in this context use an open session, without flushing or ending its transaction.

    Concurrent requests that each hold one connection and wait for a second would exhaust the pool. A second
    session on the same connection is no alternative: on SQLAlchemy 1.4, it ends the first one's savepoint.
    """
    token = _BORROWED.set(session)
    try:
        yield
    finally:
        _BORROWED.reset(token)


def reading() -> Any:
    """Return a session for reads, as a context manager. It is a new one, except within :func:`borrowing`."""
    from airflow.utils.session import create_session

    borrowed = _BORROWED.get()
    return create_session(scoped=False) if borrowed is None else borrowed.no_autoflush


def fetch(query: Any) -> list[Any]:
    """Return all rows of a query; see :func:`reading`."""
    with reading() as session:
        return list(session.execute(query).all())


def ordered(query: Any, *columns: Any) -> Any:
    """Sort a query that selects or searches a JSON column.

    MySQL fails if a JSON value does not fit in its sort buffer. It allocates only as much as the sort needs.
    """
    return query.order_by(*columns).prefix_with("/*+ SET_VAR(sort_buffer_size = 64M) */", dialect="mysql")


def serialized_dags(dag_ids: Collection[str]) -> Iterator[str]:
    """Yield the JSON of every version of these Dags. This needs none of Airflow's models."""
    from airflow import settings
    from sqlalchemy import Text, cast, column, select, table

    stored = table("serialized_dag", column("dag_id"), column("data"), column("data_compressed"))
    query = select(cast(stored.c.data, Text), stored.c.data_compressed).where(stored.c.dag_id.in_(dag_ids))
    engine: Any = settings.engine
    with engine.connect() as connection:
        for text, compressed in connection.execute(query):
            yield zlib.decompress(compressed).decode() if compressed else str(text)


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
    from sqlalchemy import false, func, or_

    if dialect() == "postgresql" and text.isascii():
        # ILIKE is slow, because it converts every character by the database's locale. It is needed only
        # for the planner, which would expect a third of the rows to match the first condition.
        position = func.strpos(func.lower(column.collate("C")), text.lower())
        return (position > 0) & _match_substring(column, text)
    # SQLite ignores the case of ASCII letters only.
    spellings = _cases(text) if dialect() == "sqlite" and not text.isascii() else (text,)
    matches = (_match_substring(column, spelling) for spelling in spellings)
    return or_(*matches) if is_storable(column, text) else false()


def _match_substring(column: Any, text: str) -> Any:
    """Like ``icontains`` with ``autoescape``, which SQLAlchemy 1.4 lacks."""
    escaped = re.sub(r"[/%_]", r"/\g<0>", text)
    return column.ilike(f"%{escaped}%", escape="/")


def equals(column: Any, text: str) -> Any:
    """Match a string from user input."""
    from sqlalchemy import false

    return column == text if is_storable(column, text) else false()


def within(column: Any, since: datetime | None, until: datetime | None) -> list[Any]:
    """Return the conditions for a time range, whose bounds are inclusive and optional."""
    return ([column >= since] if since else []) + ([column <= until] if until else [])


def contains_json(text: Any, word: str) -> Any:
    """Match a case-insensitive substring of the strings in JSON text, whether or not they are escaped."""
    from sqlalchemy import Text, func, or_

    for token in _SYNTAX:
        if word.lower() in token.lower():  # Removing all of them would be slow.
            text = func.replace(text, token, "", type_=Text)
    # Escaped characters have no case in SQL, so try the common spellings.
    escaped = (json.dumps(one)[1:-1].lower() for one in _cases(word))
    return or_(*(contains(text, spelling) for spelling in sorted({word.lower(), *escaped})))


def _cases(word: str) -> tuple[str, ...]:
    return word, word.lower(), word.capitalize(), word.upper()


def text_after(column: Any, marker: str, *length: int) -> Any:
    """Select the text after the first *marker*, or an empty string. Invalid JSON cannot make this fail."""
    from sqlalchemy import Text, case, func

    position = (func.strpos if dialect() == "postgresql" else func.instr)(column, marker)
    return case((position > 0, func.substr(column, position + len(marker), *length, type_=Text)), else_="")


def ascii_json(column: Any) -> Any:
    """Select a JSON column as text for :func:`contains_json`."""
    from sqlalchemy import Text, cast

    return cast(column, Text).collate("C") if dialect() == "postgresql" else cast(column, Text)


def json_between(column: Any, start: str, end: str) -> Any:
    """Select the JSON text after the first *start*, up to *end* if it occurs."""
    from sqlalchemy import Text, func

    if dialect() == "postgresql":
        # JSON is stored as ASCII there, and ignoring case is several times faster with this collation.
        return func.split_part(func.split_part(column, start, 2), end, 1, type_=Text).collate("C")
    rest = text_after(column, start)
    return func.substr(rest, 1, func.instr(rest + end, end) - 1, type_=Text)
