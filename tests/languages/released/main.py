"""Reports the values that a program receives. It uses only the API of commit 769aa2f."""

from airflow_handoff_sdk import task


@task("d", "read")
def read(ctx):
    """Describe each XCom."""
    return {f"{name} as pull": repr(ctx.xcom.pull(name)) for name in ctx.variables.get("names").split()}


@task("d", "write")
def write():
    """Return values that JSON does not represent directly."""
    return {"tuple": (1, 2), "whole": 2.0, "large": 2**64 - 1, "text": "é"}


@task("d", "bind")
def bind(anything, order: dict, limit=5):
    """Describe each argument."""
    return {"anything": repr(anything), "order": repr(order), "limit": repr(limit)}


@task("d", "read_undecoded")
def read_undecoded(ctx):
    """Describe each XCom in its stored form. The released SDKs cannot run this task."""
    names = ctx.variables.get("names").split()
    return {f"{name} as pull": repr(ctx.xcom.pull(name, decode=False)) for name in names}
