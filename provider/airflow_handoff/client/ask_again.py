"""The ``handoff ask-again`` command."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click

from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.client import profile
from airflow_handoff.client.cli import build_epilog, create_client, json_option, pass_connection, print_result
from airflow_handoff.client.reference import RequestRef

_MAX_INDEXES = 10


@click.command(
    "ask-again",
    epilog=build_epilog(
        """\
  handoff ask-again invoices/manual__1/settle.review/7
  handoff ask-again invoices/manual__1/settle.review/7 --rerun report --yes
  handoff ask-again expense_approval/manual__1/manager_approval --dry-run --json
"""
    ),
)
@click.argument("request_name", metavar="REQUEST")
@click.option(
    "--rerun", multiple=True, metavar="TASK", help="Repeat a later task that has run. Can be repeated."
)
@click.option("--dry-run", is_flag=True, help="Only show what would be cleared.")
@click.option("--yes", "-y", "is_confirmed", is_flag=True, help="Do not ask for confirmation.")
@json_option
@pass_connection
def ask_again(
    connection: profile.Connection,
    *,
    request_name: str,
    rerun: tuple[str, ...],
    dry_run: bool,
    is_confirmed: bool,
    as_json: bool,
) -> None:
    """Reopen an approval that was rejected, expired, withdrawn or marked as skipped.

    REQUEST is dag/run/task, or dag/run/task/map_index for one item. This clears the request and the tasks
    that it has kept from running. It requires permission to clear tasks.
    """
    ref = RequestRef.parse(request_name)
    with create_client(connection) as client:
        plan = client.ask_again(ref, rerun=rerun, dry_run=True)
        description = "\n".join(_describe_plan(plan))
        if dry_run:
            print_result(plan, as_json, description)
            return
        click.echo(description, err=as_json)
        if not is_confirmed:
            click.confirm("Ask again?", abort=True, err=True)
        print_result(client.ask_again(ref, rerun=rerun), as_json, f"Asked {ref} again.")


def _describe_plan(plan: Mapping[str, Any]) -> Iterator[str]:
    yield "To be cleared:"
    yield from _list_tasks(plan["cleared"])
    if plan["kept"]:
        yield "Already run, and repeated only with --rerun:"
        yield from _list_tasks(plan["kept"])


def _list_tasks(instances: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    indexes_by_task: dict[str, list[str]] = {}
    for instance in instances:
        indexes = indexes_by_task.setdefault(instance["task_id"], [])
        if instance["map_index"] >= 0:
            indexes.append(str(instance["map_index"]))
    for task_id, indexes in indexes_by_task.items():
        yield f"  {task_id} [{abbreviate_names(indexes, _MAX_INDEXES)}]" if indexes else f"  {task_id}"
