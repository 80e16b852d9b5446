"""Fail with an error in which a password crosses character 500, after a NUL."""

from airflow_handoff_sdk import Retry, task


@task("d", "t")
def leak(ctx):
    """Put the password into the reason."""
    raise Retry("\0" + "x" * 480 + ctx.connection("db").password + " was refused")
