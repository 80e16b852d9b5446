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
    from airflow_handoff._utils.output import reserve_stdout
    from airflow_handoff.compat.versions import require_airflow

    require_airflow("handoff to-standard")
    success_count = 0
    problems = []
    with reserve_stdout() as out:
        from airflow_handoff._store import answers
        from airflow_handoff.exceptions import HandoffError
        from airflow_handoff.server.services.migration import migrate_request

        success_text = "migrated" if now else "can be migrated with --now"
        for record in answers.iter_active_tasks():
            try:
                if migrate_request(record, is_dry_run=not now):
                    success_count += 1
                    print(f"{record.task_key}: {success_text}", file=out)
            except HandoffError as error:
                problems.append(f"{record.task_key}: not migrated: {error}")
            except Exception as error:  # One request must not keep the others from being migrated.
                cause = f"{type(error).__name__}: {error}"
                problems.append(f"{record.task_key}: not migrated: unexpected {cause}. Answer it first.")
        for problem in sorted(problems):
            print(problem, file=out)
    click.echo(f"Requests: {success_count} {success_text}, {len(problems)} not migrated.", err=True)
    raise SystemExit(1 if problems else 0)
