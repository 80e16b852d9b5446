"""Results that ordinary pandas, SQL and LLM code produces.

``python -m tests.unit.results.corpus FILE`` writes what the Handoff on ``PYTHONPATH`` releases of each.
"""

from __future__ import annotations

import csv
import dataclasses
import io
import sqlite3
import uuid
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Literal

import numpy as np
import pandas as pd
from airflow.sdk import DAG, task
from pydantic import BaseModel, RootModel

ORDERS = """\
id,shop,day,units,amount,note
4711,Bern,2027-01-04,0,100.50,
4712,Bern,2027-01-05,5,200.25,urgent
4713,Köln,2027-02-01,2,75.00,
"""
KEYED = {"row_key": "id", "edit": True, "allow_exclude": True}
USAGE = {"prompt_tokens": 12, "total_tokens": 40, "prompt_tokens_details": {"cached_tokens": 0}}


class Finding(BaseModel):
    """A row of structured output."""

    id: int
    label: Literal["spam", "ham"]
    confidence: float
    token_count: int = 7
    tags: list[str] = []


class Findings(RootModel[list[Finding]]):
    """A list as structured output."""


class Report(BaseModel):
    """Structured output with rows."""

    summary: str
    findings: list[Finding]


@dataclasses.dataclass
class Usage:
    """What an agent framework reports."""

    input_tokens: int
    output_tokens: int


class Case:
    """A function, with its annotation and the arguments of ``@task.approval``."""

    def __init__(self, function: Callable[[], Any], returns: Any = None, **arguments: Any):
        self.function = function
        self.returns = returns
        self.arguments = arguments


def read_orders(**options):
    """Read the orders with pandas."""
    return pd.read_csv(io.StringIO(ORDERS), parse_dates=["day"], **options)


def derive_column(calculate):
    """Return the case of the orders with one more column."""
    return Case(lambda: read_orders().assign(derived=calculate), **KEYED)


def query_orders(sql, read=lambda sql, database: list(map(dict, database.execute(sql)))):
    """Run a query in SQLite."""
    with closing(sqlite3.connect(":memory:")) as database:
        read_orders().to_sql("orders", database, index=False)
        database.row_factory = sqlite3.Row
        return read(sql, database)


def list_findings():
    """Parse the answer of a language model."""
    text = '[{"id":1,"label":"spam","confidence":0.93,"tags":["ad"]},{"id":2,"label":"ham","confidence":1}]'
    return Findings.model_validate_json(text).root


CORPUS = {
    "read_csv": Case(read_orders, **KEYED),
    "read_csv with Arrow": Case(lambda: read_orders(dtype_backend="pyarrow"), **KEYED),
    "convert_dtypes": Case(lambda: read_orders().convert_dtypes(), **KEYED),
    "filtered": Case(lambda: read_orders().query("units > 0"), **KEYED),
    "sorted": Case(lambda: read_orders().sort_values("amount"), **KEYED),
    "no match": Case(lambda: read_orders().query("units > 99"), **KEYED),
    "empty frame": Case(pd.DataFrame, **KEYED),
    "no columns": Case(lambda: read_orders()[[]]),
    "concat": Case(lambda: pd.concat([read_orders(), read_orders()]), edit=True),
    "merge": Case(
        lambda: read_orders().merge(read_orders()[:1], on="id", how="left", indicator=True), **KEYED
    ),
    "groupby": Case(lambda: read_orders().groupby("shop")[["amount"]].sum(), row_key="shop"),
    "agg": Case(lambda: read_orders().groupby("shop").agg({"amount": ["sum", "std"]})),
    "agg of the key": Case(lambda: read_orders().groupby("shop").agg({"shop": "count"})),
    "agg to lists": Case(lambda: read_orders().groupby("shop").agg(list)),
    "margins": Case(lambda: read_orders().pivot_table("amount", "shop", aggfunc="sum", margins=True)),
    "crosstab": Case(lambda: pd.crosstab(read_orders().shop, read_orders().units)),
    "describe": Case(lambda: read_orders()[["units", "amount"]].describe()),
    "describe with dates": Case(lambda: read_orders().describe()),
    "value_counts": Case(lambda: read_orders().shop.value_counts().to_frame()),
    "resample": Case(lambda: read_orders().resample("W", on="day")[["amount"]].mean(), row_key="day"),
    "melt": Case(lambda: read_orders().melt("id", ["units", "amount"]), row_key=["id", "variable"]),
    "get_dummies": Case(lambda: pd.get_dummies(read_orders(), columns=["shop"]), **KEYED),
    "from_dict": Case(lambda: pd.DataFrame.from_dict({4711: {"n": 1}, 4712: {"n": 2}}, orient="index")),
    "reset_index and filter": Case(lambda: read_orders().reset_index()[1:], **KEYED),
    "pct_change": Case(lambda: pd.DataFrame({"sales": [0, 5]}).pct_change()),
    "division by zero": derive_column(lambda frame: -frame.amount / frame.units),
    "epoch floats": derive_column(lambda _: pd.to_datetime([1799056800.1234567, 1.5, None], unit="s")),
    "divided durations": derive_column(lambda frame: frame.day.diff().astype("timedelta64[ns]") / 7),
    "tz_localize": derive_column(lambda frame: frame.day.dt.tz_localize("Europe/Berlin")),
    "to_period": derive_column(lambda frame: frame.day.dt.to_period("M")),
    "dates": derive_column(lambda frame: frame.day.dt.date),
    "cut": derive_column(lambda frame: pd.cut(frame.amount, 2)),
    "cut with labels": derive_column(lambda frame: pd.cut(frame.amount, 2, labels=["low", "high"])),
    "encode": derive_column(lambda frame: frame.shop.str.encode("latin-1")),
    "hashes": derive_column(lambda frame: pd.util.hash_pandas_object(frame.id)),
    "UUIDs": derive_column(lambda frame: [uuid.UUID(int=number) for number in frame.id]),
    "embeddings": derive_column(lambda _: list(np.eye(3, dtype="float32") / 3)),
    "two frames": Case(lambda: {"new": read_orders(), "old": read_orders()[1:], "by": "ada"}, edit=True),
    "statistics": Case(
        lambda: {"n": read_orders().units.sum(), "mean": read_orders().amount.mean()}, edit=True
    ),
    "to_dict": Case(lambda: read_orders()[["id", "amount"]].to_dict()),
    "Series": Case(lambda: read_orders().amount),
    "SQL rows": Case(lambda: query_orders("select * from orders"), **KEYED),
    "SQL without rows": Case(lambda: query_orders("select * from orders where 0"), **KEYED),
    "SQL aggregates": Case(lambda: query_orders("select note, count(*), sum(amount) from orders group by 1")),
    "SQL tuples": Case(lambda: [tuple(row.values()) for row in query_orders("select * from orders")]),
    "read_sql": Case(lambda: query_orders("select *, null as paid from orders", pd.read_sql), **KEYED),
    "read_sql with blobs": Case(lambda: query_orders("select x'ff00' as hash", pd.read_sql), body="Load?"),
    "PostgreSQL types": Case(
        lambda: [{"id": 1, "amount": Decimal("0.25"), "until": date.max, "term": timedelta(30), "json": {}}],
        **KEYED,
    ),
    "timestamps": Case(
        lambda: [{"id": 1, "at": datetime(2027, 1, 4, 1, 2, 3, 456789, UTC), "day": datetime(2027, 1, 4)}],
        **KEYED,
    ),
    "accounts": Case(lambda: [{"token_id": 7, "has_password": False}], row_key="token_id"),
    "DictReader": Case(lambda: list(csv.DictReader(io.StringIO(ORDERS))), **KEYED),
    "text": Case(lambda: "# Reply\n\n```sql\nselect 1\n```\nThanks 😀", edit=True),
    "completion": Case(lambda: {"choices": [{"message": {"content": "Hi"}}], "usage": USAGE}, edit=True),
    "messages": Case(lambda: [{"role": "user", "content": "Hi"}, {"role": "assistant", "tool_calls": [{}]}]),
    "json_normalize": Case(lambda: pd.json_normalize([{"id": "a", "usage": USAGE}]), **KEYED),
    "tool arguments": Case(lambda: pd.DataFrame({"arguments": [{"city": "Bern"}, {"query": "rain"}]})),
    "models": Case(list_findings, list[Finding], **KEYED),
    "RootModel": Case(lambda: Findings(list_findings()), Findings),
    "editable RootModel": Case(lambda: Findings(list_findings()), Findings, edit=True),
    "report": Case(
        lambda: Report(summary="Two", findings=list_findings()), Report, row_key="findings.id", edit=True
    ),
    "empty report": Case(lambda: Report(summary="", findings=[]), Report, row_key="findings.id", edit=True),
    "usage": Case(lambda: Usage(12, 28), Usage, edit=True),
}


def describe_value(value):
    """Return text that differs if a value or a type does."""
    if isinstance(value, pd.DataFrame):
        # pandas 2.1 changes the storage of Arrow strings on each of two passes. The task warns about it.
        dtypes = [str(dtype) if isinstance(dtype, pd.StringDtype) else dtype for dtype in value.dtypes]
        return repr((value.to_dict("tight"), dtypes, value.index))
    if isinstance(value, dict):
        return repr({key: describe_value(item) for key, item in value.items()})
    return repr(value)


def pass_plainly(driver, case):
    """Describe what a plain ``@task`` passes downstream, or return ``None`` if Airflow cannot pass it."""
    with DAG("d"):
        operator = task(task_id="plain")(lambda: case.function())().operator
    if driver.start(operator).state != "success":
        return _pass_as_parquet(case.function())
    try:
        return describe_value(driver.supervisor.xcom("plain"))
    except (TypeError, ValueError):
        return None


def _pass_as_parquet(value):
    """Describe a DataFrame as other Airflow versions pass it. Airflow 3.2 does not recognize pandas 3."""
    if not isinstance(value, pd.DataFrame):
        return None
    try:
        return describe_value(pd.read_parquet(io.BytesIO(value.to_parquet())))
    except (TypeError, ValueError, NotImplementedError):
        return None
