"""The ``handoff doctor`` command."""

from __future__ import annotations

import json
import os
from dataclasses import asdict
from warnings import catch_warnings, simplefilter

import click

from airflow_handoff.doctor.finding import Finding
from airflow_handoff.output import json_option, own_output

_DATABASE = "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"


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
    if os.environ.get(_DATABASE, "").startswith("airflow-db-not-allowed:"):
        # In a task, Airflow sets a URL with which it cannot be imported. This one parses, but opens nothing.
        os.environ[_DATABASE] = f"sqlite:///{os.devnull}/no-database"
    with catch_warnings(), own_output(quiet=True):
        import airflow  # noqa: F401 - it enables deprecation warnings, which its own API server then causes

        simplefilter("ignore")
        try:
            from airflow_handoff.doctor.examination import examine
        except ImportError as error:
            message = f"Dags with approvals cannot run, but other Dags can: {error}"
            advice = "upgrade Handoff, or use a supported Airflow version"
            findings = [Finding("airflow-incompatible", "error", "plugin", message, advice)]
        else:
            findings = examine(
                probing=not no_probe, progress=lambda line: click.echo(f"... {line}", err=True)
            )
    errors = sum(one.level == "error" for one in findings)
    warnings = sum(one.level == "warning" for one in findings)
    if as_json:
        rows = [asdict(one) for one in findings]
        click.echo(json.dumps({"errors": errors, "warnings": warnings, "findings": rows}))
    else:
        shown = [one for one in findings if everything or one.level != "ok"]
        width = max((len(one.check) for one in shown), default=0)
        for one in shown:
            click.echo(f"{one.level:<7}  {one.check:<{width}}  {one.subject}: {one.said}")
            if one.advice:
                click.echo(f"{'':<7}  {'':<{width}}  -> {one.advice}")
        click.echo(f"{len(findings)} checks: {_counted(errors, 'error')}, {_counted(warnings, 'warning')}.")
    raise SystemExit(1 if errors else 0)


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
