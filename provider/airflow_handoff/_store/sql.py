"""SQL helpers that behave the same on PostgreSQL, MySQL and SQLite."""

from __future__ import annotations

import contextlib
import functools
import json
import re
import zlib
from collections.abc import Callable, Collection, Iterator
from contextvars import ContextVar
from datetime import datetime
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar

from pydantic_core import from_json

if TYPE_CHECKING:
    from sqlalchemy.engine import Row
    from sqlalchemy.orm import Session
    from sqlalchemy.sql import Select

    AnySelect = Select[*tuple[Any, ...]]
    AnyRow = Row[*tuple[Any, ...]]

P = ParamSpec("P")
T = TypeVar("T")

#: The size of text columns such as ``log.extra`` on MySQL.
MYSQL_MAX_BYTES = 65_535
_BORROWED_SESSION: ContextVar[Any] = ContextVar("airflow_handoff_session", default=None)
_JSON_KEYS = (
    "body",
    "body_file",
    "dag_name",
    "values",
    "types",
    "body_is_result",
    "truncated",
    "value",
    "description",
    "source",
    "schema",
    "type",
    "title",
    "format",
    "const",
    "items",
    "properties",
    "required",
    "comment",
    "cells",
    "file",
    "table",
    "attachments",
    "name",
    "size",
    "sha256",
    "uploaded_to",
    "label",
    "before",
    "rows",
)
#: The JSON in which questions and forms are stored, which a search must not find.
_JSON_SYNTAX = (
    *(f'"{key}":' for key in _JSON_KEYS),
    *(f'"{name}"' for name in ("string", "integer", "number", "boolean", "array", "object", "null", "task")),
    *(f": {literal}" for literal in ("null", "true", "false")),
    # The form fields that hold the corrections of a table.
    '"row_changes":',
    '"excluded_rows":',
    '"All corrections, as',
    '"All excluded rows, as',
    "Editable columns:",
)


def get_dialect() -> str:
    """Return the name of the metadata database's dialect."""
    from airflow import settings

    return str(settings.engine.dialect.name) if settings.engine else ""


def cache_by_dialect(build: Callable[P, T]) -> Callable[P, T]:
    """Build an SQL expression only once. That can take longer than running it."""

    @functools.cache
    def build_for_dialect(_dialect: str, *args: Any, **kwargs: Any) -> T:
        return build(*args, **kwargs)

    return functools.wraps(build)(lambda *args, **kwargs: build_for_dialect(get_dialect(), *args, **kwargs))


@contextlib.contextmanager
def borrow_session(session: Session | None) -> Iterator[None]:
    """Make the reads in this context use an open session, without flushing or ending its transaction.

    Concurrent requests that each hold one connection and wait for a second would exhaust the pool. A second
    session on the same connection is no alternative: on SQLAlchemy 1.4, it ends the first one's savepoint.
    """
    token = _BORROWED_SESSION.set(session)
    try:
        yield
    finally:
        _BORROWED_SESSION.reset(token)


def open_read_session() -> Any:
    """Return a session for reads, as a context manager. It is new, except within :func:`borrow_session`."""
    from airflow.utils.session import create_session

    borrowed_session = _BORROWED_SESSION.get()
    if borrowed_session is None:
        return create_session(scoped=False)
    return borrowed_session.no_autoflush


def fetch_rows(query: AnySelect) -> list[Any]:
    """Return all rows of a query; see :func:`open_read_session`."""
    with open_read_session() as session:
        return list(session.execute(query).all())


def fetch_scalar(query: Select[T]) -> T | None:
    """Return the value in the first row of a query, or ``None`` if there is no row."""
    rows = fetch_rows(query)
    return rows[0][0] if rows else None


def sort_query(query: AnySelect, *columns: Any) -> AnySelect:
    """Sort a query that selects or searches a JSON column.

    MySQL fails if a JSON value does not fit in its sort buffer. It allocates only as much as the sort needs.
    """
    return query.order_by(*columns).prefix_with("/*+ SET_VAR(sort_buffer_size = 64M) */", dialect="mysql")


def list_dag_hashes(dag_ids: Collection[str]) -> list[tuple[str, str]]:
    """Return the Dag ID and the hash of every version of these Dags. This needs none of Airflow's models."""
    from sqlalchemy import select

    columns = _build_serialized_dag_table().c
    return fetch_rows(select(columns.dag_id, columns.dag_hash).where(columns.dag_id.in_(dag_ids)))


def read_dag_json(dag_id: str, dag_hash: str) -> str:
    """Return the JSON of a Dag version, which must exist. This needs none of Airflow's models."""
    from sqlalchemy import Text, cast, select

    columns = _build_serialized_dag_table().c
    query = select(cast(columns.data, Text), columns.data_compressed)
    query = query.where(columns.dag_id == dag_id, columns.dag_hash == dag_hash)
    text, compressed = fetch_rows(query.limit(1))[0]
    return zlib.decompress(compressed).decode() if compressed else str(text)


def _build_serialized_dag_table() -> Any:
    from sqlalchemy import column, table

    return table("serialized_dag", *map(column, ("dag_id", "dag_hash", "data", "data_compressed")))


def parse_json(text: str | None) -> Any:
    """Parse a JSON column that was selected as text."""
    try:
        return from_json(text) if text else None
    except (TypeError, ValueError):  # Only the slower parser accepts lone surrogates and deep nesting.
        return json.loads(str(text))


def is_storable(column: Any, text: str) -> bool:
    """Return whether *text* can be compared with a column. On MySQL, ID columns cannot hold emoji."""
    collation = getattr(column.type, "collation", None) or ""
    return "utf8mb3" not in collation or max(text, default="") <= "\uffff"


def match_substring(column: Any, text: str) -> Any:
    """Match a case-insensitive substring."""
    from sqlalchemy import false, func, or_

    if get_dialect() == "postgresql" and text.isascii():
        # ILIKE is slow, because it converts every character by the database's locale. It is needed only
        # for the planner, which would expect a third of the rows to match the first condition.
        position = func.strpos(func.lower(column.collate("C")), text.lower())
        return (position > 0) & _match_with_ilike(column, text)
    if not is_storable(column, text):
        return false()
    if get_dialect() == "sqlite" and not text.isascii():
        # SQLite ignores the case of ASCII letters only.
        return or_(*(_match_with_ilike(column, variant) for variant in _list_case_variants(text)))
    return _match_with_ilike(column, text)


def _match_with_ilike(column: Any, text: str) -> Any:
    """Like ``icontains`` with ``autoescape``, which SQLAlchemy 1.4 lacks."""
    escaped_text = re.sub(r"[/%_]", r"/\g<0>", text)
    return column.ilike(f"%{escaped_text}%", escape="/")


def match_exactly(column: Any, text: str) -> Any:
    """Match a string from user input."""
    from sqlalchemy import false

    if not is_storable(column, text):
        return false()
    return column == text


def match_time_range(column: Any, since: datetime | None, until: datetime | None) -> list[Any]:
    """Return the conditions for a time range, whose bounds are inclusive and optional."""
    conditions = []
    if since:
        conditions.append(column >= since)
    if until:
        conditions.append(column <= until)
    return conditions


def match_json_substring(text: Any, word: str) -> Any:
    """Match a case-insensitive substring of the strings in JSON text, whether or not they are escaped."""
    from sqlalchemy import Text, func, or_

    # A single letter is in so many tokens that their nested calls would overflow SQLite's parser.
    tokens = () if len(word) == 1 and get_dialect() == "sqlite" else _JSON_SYNTAX
    for token in tokens:
        if word.lower() in token.lower():  # Removing all of them would be slow.
            text = func.replace(text, token, "", type_=Text)
    # Escaped characters have no case in SQL, so try the common spellings.
    escaped_text = (json.dumps(variant)[1:-1].lower() for variant in _list_case_variants(word))
    return or_(*(match_substring(text, spelling) for spelling in sorted({word.lower(), *escaped_text})))


def _list_case_variants(word: str) -> tuple[str, ...]:
    return word, word.lower(), word.capitalize(), word.upper()


def select_text_after(column: Any, marker: str, *length: int) -> Any:
    """Select the text after the first *marker*, or an empty string. Invalid JSON cannot make this fail."""
    from sqlalchemy import Text, case, func

    find_position = func.strpos if get_dialect() == "postgresql" else func.instr
    position = find_position(column, marker)
    return case((position > 0, func.substr(column, position + len(marker), *length, type_=Text)), else_="")


def select_json_as_text(column: Any) -> Any:
    """Select a JSON column as text for :func:`match_json_substring`."""
    from sqlalchemy import Text, cast

    if get_dialect() == "postgresql":
        return cast(column, Text).collate("C")
    return cast(column, Text)


def select_json_between(column: Any, start: str, end: str) -> Any:
    """Select the JSON text after the first *start*, up to *end* if it occurs."""
    from sqlalchemy import Text, func

    if get_dialect() == "postgresql":
        # JSON is stored as ASCII there, and ignoring case is several times faster with this collation.
        return func.split_part(func.split_part(column, start, 2), end, 1, type_=Text).collate("C")
    rest = select_text_after(column, start)
    return func.substr(rest, 1, func.instr(rest + end, end) - 1, type_=Text)
