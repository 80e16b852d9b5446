"""The scenarios of ``tests/system/dags/parity_scenarios.py`` with the Python SDK."""

import time
from decimal import Decimal

from airflow_handoff_sdk import NotFound, task


def secrets(ctx, name):
    """Read a Variable and a connection."""
    try:
        found = ctx.connection(name)
    except NotFound:
        return [ctx.variables.get(name), None]
    return [ctx.variables.get(name), [found.host, found.port, found.schema, found.extra]]


def backend(ctx):
    """Read a value that the XCom backend has offloaded."""
    rows = ctx.xcom.pull("rows")
    return [len(rows), str(rows[0]["amount"]), str(rows[0]["due"]), rows[0]["note"]]


def timeout(ctx):
    """Send two requests while cleaning up."""
    try:
        time.sleep(600)
    finally:
        ctx.xcom.push("first", True)
        ctx.xcom.push("second", True)


def retry(ctx):
    """Fail once, and look for the XCom of that try."""
    if ctx.try_number == 1:
        ctx.xcom.push("stale", True)
        raise RuntimeError("the first try fails")
    return [ctx.try_number, ctx.xcom.pull(key="stale")]


FUNCTIONS = {
    "worker_secrets": lambda ctx: secrets(ctx, "differential_worker"),
    "environment": lambda ctx: secrets(ctx, "differential_environment"),
    "database": lambda ctx: secrets(ctx, "differential_database"),
    "mapped": lambda ctx: [ctx.xcom.pull("square")],
    "sibling": lambda ctx: [ctx.xcom.pull("member")],
    "absent": lambda ctx: [ctx.xcom.pull("nothing")],
    "params": lambda ctx: [ctx.params.get(name) for name in ("limit", "region", "note")],
    "run": lambda ctx: [ctx.conf, ctx.logical_date, ctx.dag_run["run_after"].year > 2000],
    "backend": backend,
    "backend_argument": lambda value: [value],
    "backend_mapped": lambda ctx: [ctx.xcom.pull("repeat")],
    "timeout": timeout,
    "retry": retry,
    "callback": lambda: [None],
    "template": lambda value: [value],
    "group_argument": lambda value: [value],
    "outputs": lambda: {"total": Decimal("19.99"), "count": 2},
    "check_limits": lambda: [None],
}
for dag_id, form in (("differential", "sdk"), ("differential_runtimes", "runtime_sdk")):
    for name, function in FUNCTIONS.items():
        task(dag_id, f"{form}_{name}")(function)
