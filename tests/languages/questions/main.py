"""Asks the questions in the XCom of ``script``, and pushes the bodies for which it gets an answer."""

from airflow_handoff_sdk import Fail, ask_human, task


@task("questions", "ask")
def ask_questions(ctx):
    """Ask each question in turn."""
    script = ctx.xcom.pull("script")
    for item in script["questions"]:
        form = {"value": item["value"]}
        try:
            ask_human(
                item["subject"], item["options"], body=item["body"], params=form, strict=script["strict"]
            )
        except Fail:
            if script["catches"]:
                continue
            raise
        ctx.xcom.push("used", item["body"])
