"""Asks the questions in the XCom of ``script``, and pushes the bodies for which it gets an answer."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from airflow_handoff_sdk import Fail, Skip, ask_human, reschedule, task


@task("questions", "ask")
def ask_questions(ctx):
    """Ask each question in turn."""
    script = ctx.xcom.pull("script")
    for item in script["questions"]:
        form = {"value": {"value": item["value"], "description": item["description"], "schema": {}}}
        try:
            ask_human(
                item["subject"],
                item["options"],
                body=item["body"],
                params=form,
                defaults=["Approve"],
                assigned_users=[{"id": name, "name": name} for name in item["users"]] or None,
                strict=script["strict"],
            )
        except Fail:
            if script["catches"]:
                continue
            raise
        ctx.xcom.push("used", item["body"])
    if script["ending"] == "skip":
        raise Skip("nothing to pay")
    if script["ending"] == "reschedule":
        reschedule(60)


TOOLS = ("delete", "read")


def run_tool(ctx, name):
    """Push the name of a tool if a user allows it."""
    if ask_human(f"Allow {name}?", ["Yes", "No"]).choice == "Yes":
        ctx.xcom.push("used", name)


@task("questions", "race")
def race_tools(ctx):
    """Run each tool in its own thread."""
    with ThreadPoolExecutor() as pool:
        futures = [pool.submit(run_tool, ctx, name) for name in TOOLS]
    for future in futures:
        future.result()


@task("questions", "group")
def run_task_group(ctx):
    """Run the tools in a TaskGroup."""

    async def run_one(name):
        run_tool(ctx, name)

    async def run_all():
        async with asyncio.TaskGroup() as group:
            for name in TOOLS:
                group.create_task(run_one(name))

    asyncio.run(run_all())


@task("questions", "forget")
def forget_question(ctx):
    """Ask in a thread, and ignore how it ends."""
    with ThreadPoolExecutor() as pool:
        pool.submit(run_tool, ctx, "read")
