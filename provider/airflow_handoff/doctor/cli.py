"""The ``handoff doctor`` command."""

from __future__ import annotations

import json
import os
from dataclasses import asdict
from warnings import catch_warnings, simplefilter

import click

from airflow_handoff._utils.output import json_option, reserve_stdout
from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.doctor.finding import UPGRADE_ADVICE, DoctorFinding

_DATABASE_URL_VARIABLE = "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"


@click.command("doctor")
@json_option
@click.option("--no-probe", is_flag=True, help="Check the configuration and bundles without starting them.")
@click.option("--all", "everything", is_flag=True, help="Also show the checks that passed.")
def doctor(as_json: bool, no_probe: bool, everything: bool) -> None:
    """Check this deployment's runtimes, bundles, queues, keys and versions. Run it on a worker.

    Each bundle is started and then stopped as soon as it connects, so no task runs.

    Exit codes: 0 if there are no errors, 1 if a check failed, 2 if the checks could not be run.

    \b
    Examples:
      handoff doctor
      handoff doctor --no-probe --json
    """
    from airflow_handoff.compat.versions import require_airflow

    require_airflow("handoff doctor")
    if os.environ.get(_DATABASE_URL_VARIABLE, "").startswith("airflow-db-not-allowed:"):
        # In a task, Airflow sets a URL with which it cannot be imported. This one parses, but opens nothing.
        os.environ[_DATABASE_URL_VARIABLE] = f"sqlite:///{os.devnull}/no-database"
    with catch_warnings(), reserve_stdout(quiet=True):
        import airflow  # noqa: F401 - it enables deprecation warnings, which its own API server then causes

        simplefilter("ignore")
        try:
            from airflow_handoff.doctor.examination import run_all_checks
        except ImportError as error:
            message = f"Dags with approvals cannot run, but other Dags can: {error}"
            findings = [DoctorFinding("airflow-incompatible", "error", "plugin", message, UPGRADE_ADVICE)]
        else:
            findings = run_all_checks(
                probing=not no_probe, progress=lambda line: click.echo(f"... {line}", err=True)
            )
    error_count = sum(finding.level == "error" for finding in findings)
    warning_count = sum(finding.level == "warning" for finding in findings)
    if as_json:
        rows = [asdict(finding) for finding in findings]
        click.echo(json.dumps({"errors": error_count, "warnings": warning_count, "findings": rows}))
    else:
        visible_findings = [finding for finding in findings if everything or finding.level != "ok"]
        width = max((len(finding.check) for finding in visible_findings), default=0)
        for finding in visible_findings:
            click.echo(f"{finding.level:<7}  {finding.check:<{width}}  {finding.subject}: {finding.said}")
            if finding.advice:
                click.echo(f"{'':<7}  {'':<{width}}  -> {finding.advice}")
        errors = format_count_with_noun(error_count, "error")
        warnings = format_count_with_noun(warning_count, "warning")
        click.echo(f"{len(findings)} checks: {errors}, {warnings}.")
    raise SystemExit(1 if error_count else 0)
