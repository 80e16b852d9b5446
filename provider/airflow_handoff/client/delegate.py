"""The ``handoff delegate`` and ``handoff reassign`` commands."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date
from typing import Any

import click

from airflow_handoff.client import profile, times
from airflow_handoff.client.calls import (
    NO_ENDPOINTS_MESSAGE,
    Call,
    Operation,
    build_request_path,
    require_field,
    send_call,
)
from airflow_handoff.client.cli import build_epilog, create_client, json_option, pass_connection, print_result
from airflow_handoff.client.errors import InvalidUse, RequestNotFound
from airflow_handoff.client.reference import RequestRef

DELEGATIONS_PATH = "/handoff/v1/delegations"

#: For the examples, because a delegation must end in the future.
_NEXT_YEAR = date.today().year + 1


def list_delegations() -> Operation[list[dict[str, Any]]]:
    """Return the active and scheduled delegations.

    :raises RequestNotFound: If the plugin is not loaded.
    """
    try:
        page = yield from send_call(Call("GET", DELEGATIONS_PATH))
    except RequestNotFound:
        raise RequestNotFound(NO_ENDPOINTS_MESSAGE, status=404) from None
    return [dict(entry) for entry in require_field(page, "delegations", list) if isinstance(entry, Mapping)]


def _build_body(delegator: str | None, receiver: str, **optional: str | None) -> dict[str, str]:
    """Omit the fields that are not set. The delegator then defaults to the caller."""
    fields = {"from": delegator, **optional}
    return {"to": receiver} | {name: value for name, value in fields.items() if value}


@click.command(
    epilog=build_epilog(
        f"""\
  handoff delegate --to bob --until {_NEXT_YEAR}-08-24
  handoff delegate --to bob --start {_NEXT_YEAR}-08-20 --until {_NEXT_YEAR}-08-24
  handoff delegate --from ada --to bob --until {_NEXT_YEAR}-08-24T18:00+01:00
  handoff delegate --to bob --revoke
  handoff delegate --list --json
"""
    )
)
@click.option("--from", "delegator", help="ID or name of the user who is away. Defaults to you.")
@click.option("--to", "receiver", help="ID or name of the delegate.")
@click.option("--start", type=times.Timestamp(), help="Start date or time, in local time. Defaults to now.")
@click.option(
    "--until", type=times.Timestamp(end_of_day=True), help="End date (inclusive) or time, in local time."
)
@click.option("--revoke", is_flag=True, help="Revoke the delegation.")
@click.option("--list", "show", is_flag=True, help="List active and scheduled delegations.")
@json_option
@pass_connection
def delegate(
    connection: profile.Connection,
    *,
    delegator: str | None,
    receiver: str | None,
    start: str | None,
    until: str | None,
    revoke: bool,
    show: bool,
    as_json: bool,
) -> None:
    """Let another user answer on your behalf while you are out of office.

    The delegation also applies to pending requests, and the audit log records both users. Delegating for
    another user requires permission to edit Variables.
    """
    with create_client(connection) as client:
        if show:
            delegations = client.run(list_delegations())
            print_result(delegations, as_json, _format_delegations(delegations))
            return
        is_creation = until is not None and not revoke
        is_revocation = revoke and until is None and not start
        if receiver is None or not (is_creation or is_revocation):
            raise InvalidUse("Specify --to USER --until TIME, --to USER --revoke, or --list.")
        body = _build_body(delegator, receiver, until=until, start=start)
        if revoke:
            result = client.run(send_call(Call("POST", f"{DELEGATIONS_PATH}/end", json=body)))
            summary = f"{receiver} can no longer answer for {delegator or 'you'}"
        else:
            result = client.run(send_call(Call("POST", DELEGATIONS_PATH, json=body)))
            delegation = result.get("delegation") or {}
            summary = f"{receiver} can answer for {delegation.get('from')} {_format_period(delegation)}"
            _warn_if_unverified(result, receiver, f"run `handoff delegate --to {receiver} --revoke`")
    summary = f"{summary}. Pending requests affected: {result.get('open_requests')}."
    replaced = [f"It replaces the longer one {_format_period(old)}." for old in result.get("replaced", ())]
    print_result(result, as_json, " ".join([summary, *replaced, *result.get("limits", ())]))


def _warn_if_unverified(result: Mapping[str, Any], receiver: str, remedy: str) -> None:
    if result.get("checked") is False:
        text = f"The auth manager cannot verify that user {receiver} exists. If the name is wrong,"
        click.echo(f"handoff: {text} {remedy}.", err=True)


def _format_period(delegation: Mapping[str, Any]) -> str:
    period = f"until {times.format_time_with_age(delegation.get('until'))}"
    if delegation.get("start"):
        return f"from {times.format_time_with_age(delegation['start'])} {period}"
    return period


def _format_delegations(delegations: list[dict[str, Any]]) -> str:
    lines = []
    for delegation in delegations:
        parties = f"{delegation.get('to')} for {delegation.get('from')}"
        lines.append(f"{parties} {_format_period(delegation)}, created by {delegation.get('by')}")
    return "\n".join(lines) or "No active delegations."


@click.command(
    epilog=build_epilog(
        """\
  handoff reassign expense_approval/manual__1/manager_approval --to bob --note "Bob's order"
  handoff reassign expense_approval/manual__1/manager_approval --from carol --to bob
"""
    ),
)
@click.argument("request_name", metavar="REQUEST")
@click.option("--to", "receiver", required=True, help="ID or name of the new assignee.")
@click.option("--from", "delegator", help="ID or name of the current assignee. Defaults to you.")
@click.option("--note", default="", help="Note for the audit log.")
@json_option
@pass_connection
def reassign(
    connection: profile.Connection,
    *,
    request_name: str,
    receiver: str,
    delegator: str | None,
    note: str,
    as_json: bool,
) -> None:
    """Reassign a request to another user.

    REQUEST is dag/run/task, or dag/run/task/map_index for a mapped task. If the assignee can no longer log
    in, any user who can edit Variables can reassign the request. To take a reassignment back, reassign it
    to the original assignee.
    """
    ref = RequestRef.parse(request_name)
    body = _build_body(delegator, receiver, note=note)
    with create_client(connection) as client:
        result = client.run(
            send_call(Call("POST", f"{build_request_path(ref)}/hand-over", ref.instance, body))
        )
    _warn_if_unverified(result, receiver, "run the command again with the correct name")
    summary = f"Reassigned {ref} from {result.get('from')} to {result.get('to')}."
    if result.get("from") == result.get("to"):
        summary = f"Took back the reassignment of {ref}."
    print_result(result, as_json, summary)
