"""A program that multiplies the XCom of the task ``values``."""

from airflow_handoff_sdk import task


@task("programs", "as_stub")
def as_stub(ctx):
    """Double each value."""
    return [2 * value for value in ctx.xcom.pull("values")]


@task("programs", "as_runtime")
def as_runtime(ctx):
    """Triple each value."""
    return [3 * value for value in ctx.xcom.pull("values")]
