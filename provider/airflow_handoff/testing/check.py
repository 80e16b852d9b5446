"""``handoff check``: explain the approvals in Dag files, and report probable mistakes."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import click

from airflow_handoff._utils.output import json_option, reserve_stdout
from airflow_handoff.exceptions import HandoffError


@click.command(
    epilog="""\b
Examples:
  handoff check dags/
  handoff check dags/payments.py --ignore silent-reminder
  handoff check dags/ --quiet --ignore runs-after-rejection:payments.report
  handoff check dags/ --quiet --allow-missing-modules
  handoff check dags/ --json | jq .findings

\b
Exit codes:
  0   there are no findings
  1   there are findings
  2   a path is missing, a file cannot be imported, or there is no Dag"""
)
@click.argument("paths", metavar="PATH...", nargs=-1, required=True, type=click.Path(path_type=Path))
@click.option(
    "--ignore",
    multiple=True,
    metavar="NAME[:DAG.TASK]",
    help="Omit a finding, everywhere or for one task. Repeat it, or separate names with commas.",
)
@click.option(
    "--allow-missing-modules",
    is_flag=True,
    help="Only warn about a file that imports a missing module, unless it mentions Handoff or HITL.",
)
@click.option("--quiet", "-q", is_flag=True, help="Print only findings, warnings and errors.")
@click.option(
    "--verbose", "-v", is_flag=True, help="Show the output of Airflow and of the Dag files on stderr."
)
@json_option
def check(
    *,
    paths: tuple[Path, ...],
    ignore: tuple[str, ...],
    allow_missing_modules: bool,
    quiet: bool,
    verbose: bool,
    as_json: bool,
) -> None:
    """Explain what each approval protects, and report probable mistakes.

    Each PATH is a Python file or a folder. The files are imported as in Airflow, with cluster policies. No
    task runs, and no database is needed.
    """
    if missing := [str(path) for path in paths if not path.exists()]:
        raise HandoffError(f"No such file or folder: {', '.join(missing)}.")
    with reserve_stdout(quiet=not verbose):
        _initialize_airflow()
        from airflow_handoff.testing.report import check_paths

        ignored = [name.strip() for names in ignore for name in names.split(",")]
        report = check_paths(paths, ignored, allow_missing_modules=allow_missing_modules)
    if as_json:
        click.echo(json.dumps(report.serialize()))
    else:
        if not quiet:
            for explanation in report.explanations:
                click.echo(explanation)
        for finding in report.format_findings():
            click.echo(finding)
        for error in report.format_errors():
            click.echo(error, err=True)
        if not quiet:
            click.echo(report.format_summary())
    sys.exit(2 if report.errors else int(bool(report.findings)))


def _initialize_airflow() -> None:
    """Load Airflow's settings before Handoff's operators, which a cluster policy may import."""
    from airflow_handoff.compat.versions import require_airflow

    require_airflow("handoff check")
    try:
        import airflow.configuration  # noqa: F401
    except Exception as error:
        raise HandoffError(
            f"Airflow cannot load its settings or airflow_local_settings.py: {type(error).__name__}: {error}"
        ) from error
