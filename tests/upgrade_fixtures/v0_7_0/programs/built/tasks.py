"""The program of the Dag ``program``, for ``handoff bundle build``."""

from airflow_handoff_sdk import ask_human, task


@task("program", "settle")
def settle():
    """Ask about three invoices, and fail if an answered question seems to have changed."""
    return {name: ask_human("Pay?", ["Approve", "Reject"], body=name, strict=True).choice for name in "ABC"}
