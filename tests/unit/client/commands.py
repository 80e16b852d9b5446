"""Run CLI commands against a mock server."""

from __future__ import annotations

from click.testing import CliRunner, Result

from airflow_handoff import cli as root

ANSWER = "/api/v2/dags/expenses/dagRuns/run-1/taskInstances/review/-1/hitlDetails"


def run(*arguments: str, stdin: str | None = None) -> Result:
    """Run ``handoff`` with these arguments."""
    return CliRunner().invoke(root.handoff, list(arguments), input=stdin)
