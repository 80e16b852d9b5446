"""The ``handoff to-standard`` command."""

from __future__ import annotations

import click


@click.command(
    "to-standard",
    epilog="""\b
Examples:
  handoff to-standard
  handoff to-standard --now
""",
)
@click.option("--now", is_flag=True, help="Migrate the requests. Without this flag, they are only listed.")
def to_standard(now: bool) -> None:
    """Migrate pending requests to the standard provider.

    Run this before you switch imports back or uninstall Handoff, on a host with access to the metadata
    database. Migrated requests resume with the standard operators. Exits with code 1 if any request cannot be
    migrated.
    """
    from airflow_handoff.compat.versions import require_airflow
    from airflow_handoff.output import reserve_stdout

    require_airflow("handoff to-standard")
    failure_count = 0
    with reserve_stdout() as out:
        from airflow_handoff._store import answers
        from airflow_handoff.exceptions import HandoffError
        from airflow_handoff.hitl.policy import Rules
        from airflow_handoff.hitl.state import RequestState
        from airflow_handoff.server.services.request import StoredRequest

        for record in answers.iter_pending_requests():
            try:
                request = StoredRequest.from_record(record)
            except HandoffError as error:
                failure_count += 1
                print(f"{record.task_key}: not migrated: {error}", file=out)
                continue
            if (state := request.state) is None:
                continue  # Created by another provider.
            if state.policy is not None and state.policy.model_copy(update={"first": ()}) != Rules():
                problem = "it has a policy. Answer it first, or clear it after the switch."
            elif state.callback is not None or (record.operator or "").startswith("@"):
                problem = f"the standard provider has no {record.operator}. Answer it first."
            elif not now:
                print(f"{request.task_key}: can be migrated with --now", file=out)
                continue
            else:
                kwargs = RequestState.remove_from_kwargs(record.next_kwargs)
                if answers.convert_to_standard(record, kwargs, state.defaults, state.deadline):
                    print(f"{request.task_key}: migrated", file=out)
                    continue
                problem = "the request has changed. Run the command again."
            failure_count += 1
            print(f"{request.task_key}: not migrated: {problem}", file=out)
    raise SystemExit(bool(failure_count))
