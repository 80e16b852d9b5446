"""The target program for the conformance test suite. ``handoff conformance tasks`` describes each task."""

from __future__ import annotations

import logging
import os
import sys
import threading
import time
from datetime import date, timedelta
from decimal import Decimal

from airflow_handoff_sdk import (
    Asset,
    Fail,
    NotFound,
    Retry,
    Skip,
    TaskGroup,
    ask_human,
    dag,
    defer,
    reschedule,
    task,
)

DAG = "conformance"
logging.getLogger("conformance.load").info("loading")


@task(DAG)
def typed_values(ctx):
    """Convert the upstream XCom as an annotated argument would be, and return it."""
    from dataclasses import make_dataclass
    from datetime import date, datetime, timedelta
    from decimal import Decimal
    from typing import List, Optional
    from uuid import UUID

    from airflow_handoff_sdk.conversion import convert

    types = {
        "datetime": datetime, "date": date, "timedelta": timedelta, "decimal": Decimal, "uuid": UUID,
        "integers": List[int], "unsigned": int, "string": str,
        "order": make_dataclass("Order", [("amount", int), ("price", Decimal), ("due", date)]),
    }  # fmt: skip
    return {name: convert(value, Optional[types[name]]) for name, value in ctx.xcom.pull("upstream").items()}


@task(DAG)
def succeed():
    """Return nothing."""


@task(DAG)
def fail():
    """Raise an exception."""
    raise RuntimeError("broken on purpose")


@task(DAG)
def fail_for_good():
    """Fail without retries."""
    raise Fail("never again")


@task(DAG)
def skip():
    """Skip the task."""
    raise Skip("nothing to do")


@task(DAG)
def retry_later():
    """Request a retry."""
    raise Retry("busy", after=90)


def policy(error, ctx):
    """Decide by the text of the error."""
    decisions = {"later": Retry("later", after=5), "never": Fail("never")}
    return decisions.get(str(error))


@task(DAG, retry_policy=policy)
def retry_policy(ctx):
    """Fail with the text that a variable holds."""
    raise RuntimeError(ctx.variables.get("error"))


@task(DAG, "defer")
def defer_once():
    """Wait for a trigger."""
    defer("example.Trigger", {"moment": 1}, resume="woken", kwargs={"kept": [1, 2]}, timeout=5)


@defer_once.resume("woken")
def woken(event, kept):
    """Resume after the trigger."""
    return [kept, event]


@task(DAG, "reschedule")
def reschedule_once(ctx):
    """Reschedule once."""
    if ctx.reschedule_count == 0:
        reschedule(60)
    return [ctx.try_number, ctx.reschedule_count]


@task(DAG)
def ask():
    """Request human input."""
    return ask_human("Publish?", ["yes", "no"], body="The report is ready.", params={"reason": "none"}).choice


@task(DAG)
def ask_typed():
    """Return the values of a form with Python's types."""
    form = {"decimal": Decimal("1.50"), "date": date(2027, 1, 15), "timedelta": timedelta(seconds=90)}
    return ask_human("Pay?", params=form).params_input


@task(DAG)
def identity(ctx):
    """Identify this task instance."""
    return [ctx.dag_id, ctx.task_id, ctx.run_id, ctx.try_number, ctx.map_index]


@task(DAG)
def xcom_roundtrip(ctx):
    """Copy an XCom."""
    value = ctx.xcom.pull("upstream")
    if value is not None:
        ctx.xcom.push("copy", value)
    return value


@task(DAG)
def xcom_key(ctx):
    """Read another key."""
    return ctx.xcom.pull("upstream", "part")


@task(DAG)
def xcom_instance(ctx):
    """Read one instance's XCom."""
    return ctx.xcom.pull("mapped", map_index=2)


@task(DAG)
def return_list():
    """Return a list."""
    return [1, 2, 3]


@task(DAG)
def return_number():
    """Return a number."""
    return 5


@task(DAG)
def variable_roundtrip(ctx):
    """Read, write, read and remove a variable."""
    ctx.variables.set("target", ctx.variables.get("source"))
    value = ctx.variables.get("target")
    ctx.variables.delete("source")
    return value


@task(DAG)
def variable_default(ctx):
    """Take a default for a missing variable."""
    return ctx.variables.get("missing", "none")


@task(DAG)
def variable_get(ctx):
    """Read a variable."""
    return ctx.variables.get("source")


@task(DAG)
def variable_two(ctx):
    """Read two variables."""
    return [ctx.variables.get("first"), ctx.variables.get("second")]


@task(DAG)
def parallel(ctx):
    """Read four variables at the same time."""
    values = [None] * 4
    errors = []

    def read(number):
        try:
            values[number] = ctx.variables.get(f"v{number}")
        except Exception as error:
            errors.append(error)

    threads = [threading.Thread(target=read, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]
    return values


@task(DAG)
def connection(ctx):
    """Read a connection."""
    db = ctx.connection("db")
    return [db.conn_type, db.host, db.login, db.password, db.port, db.schema]


@task(DAG)
def connection_missing(ctx):
    """Handle a missing connection."""
    try:
        return ctx.connection("missing").conn_type
    except NotFound:
        return "none"


def _count(store, key):
    store.set(key, store.get(key, 0) + 1)
    store.set("gone", True)
    store.delete("gone")
    return store.get(key)


@task(DAG)
def task_store(ctx):
    """Count in the task's store."""
    return _count(ctx.state, "cursor")


@task(DAG)
def task_store_get(ctx):
    """Read the task's store."""
    return ctx.state.get("cursor", "none")


@task(DAG)
def task_store_clear(ctx):
    """Clear the task's store."""
    ctx.state.clear()


@task(DAG)
def asset_store(ctx):
    """Count in the asset's store."""
    return _count(ctx.asset_state(name="report"), "mark")


@task(DAG)
def asset_store_get(ctx):
    """Read the asset's store."""
    return ctx.asset_state(name="report").get("mark", "none")


@task(DAG)
def asset_store_clear(ctx):
    """Clear the asset's store."""
    ctx.asset_state(name="report").clear()


@task(DAG)
def asset_emit(ctx):
    """Emit an asset event."""
    ctx.assets.emit(name="report", extra={"rows": 3})


@task(DAG)
def asset_read(ctx):
    """Read events."""
    return [event["extra"]["rows"] for event in ctx.assets.events(name="report")]


@task(DAG)
def log_levels():
    """Write a record at each level."""
    log = logging.getLogger("conformance.levels")
    for level in ("debug", "info", "warning", "error", "critical"):
        getattr(log, level)(level)


@task(DAG)
def log_fields():
    """Write a record with fields."""
    logging.getLogger("conformance.fields").info("fields", extra={"rows": 3, "who": "Grüße"})


@task(DAG)
def log_text():
    """Log non-ASCII and multi-line messages."""
    log = logging.getLogger("conformance.text")
    log.info("Grüße, 世界 \N{ROCKET}")
    log.info("two\nlines")


@task(DAG)
def log_order():
    """Write many records."""
    log = logging.getLogger("conformance.order")
    for number in range(500):
        log.info("record %d", number)


@task(DAG)
def log_long():
    """Write a long record."""
    logging.getLogger("conformance.long").info("x" * 200_000)


@task(DAG)
def log_output():
    """Print."""
    print("to stdout")
    print("to stderr", file=sys.stderr)


@task(DAG)
def sleep(ctx):
    """Work for a minute."""
    ctx.variables.get("ready")
    time.sleep(60)


@task(DAG)
def arguments(name: str, count: int, ratio: float = 0.5):
    """Return the arguments."""
    return [name, count, ratio]


def to_milliseconds(timestamp):
    """Convert a datetime or None."""
    return None if timestamp is None else round(timestamp.timestamp() * 1000)


def from_milliseconds(milliseconds):
    """Return a datetime in UTC."""
    from datetime import datetime, timezone

    return datetime.fromtimestamp(milliseconds / 1000, timezone.utc)


def read_events(ctx, name, after, before, **options):
    """Return the timestamp and extra of each event."""
    window = {"after": from_milliseconds(after), "before": from_milliseconds(before)}
    events = ctx.assets.events(name=name, **window, **options)
    return [[to_milliseconds(event["timestamp"]), event["extra"]] for event in events]


def ask_question(**question):
    """Return the chosen options and the form values."""
    answer = ask_human(**question)
    return [answer.chosen_options, answer.params_input]


@task(DAG)
def probe(ctx):
    """Call the part of the SDK that the instruction names."""
    dates = ("data_interval_start", "data_interval_end", "run_after")
    handlers = {
        "run_dates": lambda: [
            to_milliseconds(date) for date in (ctx.logical_date, *map(ctx.dag_run.get, dates))
        ],
        "conf": lambda: ctx.conf,
        "pull": ctx.xcom.pull,
        "pull_all": ctx.xcom.pull_all,
        "connection_extra": lambda conn_id: ctx.connection(conn_id).extra_json(),
        "log": lambda message, **fields: logging.getLogger("conformance.probe").info(message, extra=fields),
        "task_store_set": lambda key, value, expires_at: ctx.state.set(
            key, value, expires=from_milliseconds(expires_at)
        ),
        "task_store_get": ctx.state.get,
        "asset_store_set": lambda name, key, value: ctx.asset_state(name=name).set(key, value),
        "asset_store_get": lambda name, key: ctx.asset_state(name=name).get(key),
        "emit": ctx.assets.emit,
        "events": lambda **query: read_events(ctx, **query),
        "ask": ask_question,
        "ask_multiple": lambda **question: ask_question(multiple=True, **question),
    }
    instruction = ctx.xcom.pull("instruction")
    handler = handlers.get(instruction.pop("do"))
    return "unknown" if handler is None else {"result": handler(**instruction)}


@dag(schedule="@daily", start_date="2026-01-01", tags=["kit"], params={"limit": 3})
def conformance_dag():
    """Define a native Dag."""

    @task(retries=2, pool="kit")
    def extract(ctx):
        return list(range(1, ctx.params["limit"] + 1))

    @task
    def scale(row: int, factor: int):
        return row * factor

    @task
    def total(rows: list):
        return sum(rows)

    @task.branch
    def choose(ctx):
        return "large" if (ctx.xcom.pull("total") or 0) > 5 else "small"

    @task
    def large(): ...

    @task
    def small(): ...

    @task(outlets=[Asset("report")])
    def close(): ...

    choice = total(scale.partial(factor=2).expand(row=extract())) >> choose()
    chosen = choice >> large()
    choice >> small()
    with TaskGroup("end"):
        chosen >> close()


@dag(schedule=Asset("report"))
def conformance_assets():
    """Define a Dag that waits for an asset."""

    @task
    def read():
        return [5, 6, 7]

    @task
    def pair(letter: str, number: int, ctx):
        ctx.set_map_index_label(f"{letter}{number}")
        return [letter, number]

    pair.expand(letter=["a", "b"], number=read())


conformance_dag()
conformance_assets()


def generated():
    """Define an approval that is followed by a three-way branch."""

    @task.branch
    def approve():
        return ["route"] if ask_human("Route?", ["Approve", "Reject"]).choice == "Approve" else []

    @task.branch
    def route():
        return "b"

    approve() >> route() >> [task(task_id=name)(lambda: None)() for name in "abc"]


if "CONFORMANCE_DAG" in os.environ:
    dag(generated, dag_id=os.environ["CONFORMANCE_DAG"])()
