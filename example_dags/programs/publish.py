"""The ``publish`` task of the Dag ``handoff_sdks``, implemented with the Python SDK."""

from airflow_handoff_sdk import Context, Skip, ask_human, task


@task("handoff_sdks", "publish")
def publish(ctx: Context) -> None:
    """Update the report's asset if a user agrees."""
    answer = ask_human("Publish the report?", ["yes", "no"])
    if answer.choice == "no":
        raise Skip("publication was declined")
    ctx.assets.emit(name="report")
