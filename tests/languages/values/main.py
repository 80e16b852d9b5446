"""Describes a value that a Python task has stored, for ``tests/unit/sdks/test_stored_values.py``."""

import asyncio

from airflow_handoff_sdk import task


@task(dag_id="values", task_id="read")
async def read(ctx):
    """Return the text of the value, and pass the value on."""
    await asyncio.sleep(0)
    value = ctx.xcom.pull("upstream")
    ctx.xcom.push("passed", value)
    kind = ctx.xcom.pull("upstream", "kind")
    if kind == "bool":
        return "true" if value else "false"
    if kind == "time":
        return f"{value:%Y-%m-%d %H:%M %z}"
    return str(value["amount"] if kind == "record" else sum(value) if kind == "list" else value)
