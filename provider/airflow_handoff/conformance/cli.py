"""The ``handoff conformance`` commands."""

from __future__ import annotations

import json
import sys
import textwrap
from pathlib import Path
from typing import TYPE_CHECKING

import click

from airflow_handoff._utils.output import json_option

if TYPE_CHECKING:
    from airflow_handoff.conformance.runner import CaseResult

_FILE = click.Path(path_type=Path, dir_okay=False)
_EXISTING_FILE = click.Path(path_type=Path, dir_okay=False, exists=True)


@click.group("conformance")
def conformance() -> None:
    """Test a language SDK against a simulated supervisor, without Airflow.

    \b
    Examples:
      handoff conformance run -- ./target
      handoff conformance run --manifest capabilities.yaml --bundle target --write-evidence -- ./target
      handoff conformance explain xcom/text
    """


@conformance.command("run", context_settings={"ignore_unknown_options": True})
@click.option("--only", multiple=True, metavar="AREA|DIMENSION|TIER|CASE", help="Select cases. Repeatable.")
@click.option("--manifest", type=_EXISTING_FILE, help="Compare the results with this capabilities.yaml.")
@click.option("--bundle", type=_EXISTING_FILE, help="The target's bundle, required by cases that inspect it.")
@click.option(
    "--known",
    type=_EXISTING_FILE,
    help="List of known failures. Defaults to known_failing.txt next to the manifest.",
)
@click.option("--schema", help="Supervisor schema version. Defaults to the version in the manifest.")
@click.option(
    "--env",
    "env",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set an environment variable for the target. Repeatable.",
)
@click.option(
    "--pass-env",
    multiple=True,
    metavar="NAME",
    help="Pass an environment variable to the target. `*` is a wildcard.",
)
@click.option(
    "--jobs", type=click.IntRange(1, 64), help="Number of parallel cases. Defaults to twice the CPU count."
)
@click.option(
    "--timeout-factor",
    "--patience",
    "timeout_factor",
    type=click.FloatRange(1),
    default=1.0,
    metavar="FACTOR",
    help="Multiply all timeouts by this factor, for slow machines.",
)
@click.option("--junit", type=_FILE, help="Also write JUnit XML to this file.")
@click.option("--html", "html_file", type=_FILE, help="Also write an HTML report to this file.")
@click.option("--write-evidence", is_flag=True, help="Save the results next to the manifest.")
@click.option("--quiet", is_flag=True, help="Print only the summary.")
@json_option
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def run(
    command: tuple[str, ...],
    only: tuple[str, ...],
    manifest: Path | None,
    bundle: Path | None,
    known: Path | None,
    schema: str | None,
    env: tuple[str, ...],
    pass_env: tuple[str, ...],
    jobs: int | None,
    timeout_factor: float,
    junit: Path | None,
    html_file: Path | None,
    write_evidence: bool,
    quiet: bool,
    as_json: bool,
) -> None:
    """Run the conformance cases against COMMAND, an SDK's test target.

    All cases run, including those for capabilities that the manifest does not claim.

    Exit codes: 0 if the SDK conforms, 1 if a claim is failing, stale or unproven, 2 if the cases could not
    be run, 3 for an internal error in the test suite.

    \b
    Examples:
      handoff conformance run -- ./target
      handoff conformance run --only xcom --only states/skipped -- python target.py
      handoff conformance run --manifest capabilities.yaml --bundle target --junit out.xml -- ./target
    """
    from airflow_handoff.conformance import report as reports
    from airflow_handoff.conformance import session

    if write_evidence and manifest is None:
        raise click.UsageError("--write-evidence requires --manifest.")
    progress = _Progress(enabled=not quiet and not as_json)
    report = session.run_conformance_suite(
        command,
        manifest=manifest,
        only=only,
        known_failures_file=known,
        bundle=bundle,
        env=parse_assignments(env, "--env"),
        pass_env=pass_env,
        schema=schema,
        jobs=jobs,
        timeout_factor=timeout_factor,
        on_result=progress.count_result,
    )
    progress.finish()
    for path, render_report in ((junit, reports.render_junit), (html_file, reports.render_html)):
        if path is not None:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(render_report(report), encoding="utf-8")
    if as_json:
        click.echo(reports.render_json(report), nl=False)
    else:
        if not quiet:
            for line in reports.format_failures(report):
                click.echo(line)
        click.echo("\n".join(reports.format_summary(report)))
    if write_evidence and manifest is not None:
        evidence_path = session.write_evidence(report, manifest)
        click.echo(f"Evidence written to {evidence_path}.", err=as_json)
    raise SystemExit(report.exit_code)


@conformance.command("list")
@click.option("--only", multiple=True, metavar="AREA|DIMENSION|TIER|CASE", help="Select cases. Repeatable.")
@json_option
def list_(only: tuple[str, ...], as_json: bool) -> None:
    """List the cases with their tier and dimension. Negative cases are marked with `-`.

    \b
    Examples:
      handoff conformance list
      handoff conformance list --only variable-read-write --json
    """
    from airflow_handoff.capabilities.dimensions import load_known_dimensions
    from airflow_handoff.conformance.case import load_cases, select_cases

    cases = select_cases(load_cases(), only)
    if as_json:
        summaries = [
            {
                "case": case.name, "proves": case.proves, "tier": case.tier, "negative": case.negative,
                "task": case.task or None, "why": " ".join(case.why.split()),
            }
            for case in cases
        ]  # fmt: skip
        click.echo(json.dumps({"cases": summaries}, indent=2, ensure_ascii=False))
        return
    width = max(len(case.name) for case in cases)
    newest = load_known_dimensions().newest
    for case in cases:
        sign = "-" if case.negative else " "
        click.echo(f"{case.name:{width}}  {sign} {case.tier:6}  {case.convert_to_format(newest).proves}")
    click.echo(f"{len(cases)} cases")


@conformance.command("explain", short_help="Show the purpose and expected result of a case.")
@click.argument("case", metavar="CASE")
@json_option
def explain(case: str, as_json: bool) -> None:
    """Show the purpose of a case, the target task that it runs, and the expected result.

    \b
    Example:
      handoff conformance explain xcom/text
    """
    from airflow_handoff.capabilities.dimensions import load_known_dimensions
    from airflow_handoff.conformance.case import load_cases, select_cases
    from airflow_handoff.conformance.target import TASKS

    matches = select_cases(load_cases(), (case,))
    if len(matches) != 1:
        names = ", ".join(match.name for match in matches)
        raise click.UsageError(f"{case!r} matches several cases. Specify one of: {names}")
    (selected_case,) = matches
    task_description = TASKS.get(selected_case.task, "")
    if as_json:
        document = {**selected_case.model_dump(mode="json"), "task_does": task_description or None}
        click.echo(json.dumps(document, indent=2))
        return
    proves = selected_case.convert_to_format(load_known_dimensions().newest).proves
    heading = f"{selected_case.name} tests {proves} ({selected_case.tier})."
    click.echo(f"{heading} Documentation: {selected_case.spec}\n")
    if task_description:
        click.echo(f"Target task `{selected_case.task}`: {' '.join(task_description.split())}\n")
    click.echo(selected_case.text, nl=False)


@conformance.command("tasks")
@json_option
def tasks(as_json: bool) -> None:
    """List the tasks that a target must implement for each tier."""
    from airflow_handoff.capabilities.dimensions import TIERS
    from airflow_handoff.conformance.case import group_tasks_by_tier, load_cases
    from airflow_handoff.conformance.session import DEFAULT_SCHEMA
    from airflow_handoff.conformance.target import TASKS

    tasks_by_tier = group_tasks_by_tier(load_cases(), DEFAULT_SCHEMA)
    tiers = {name: tier for tier, task_names in tasks_by_tier.items() for name in task_names}
    if as_json:
        document = {"dag": "conformance", "tasks": TASKS, "tiers": {name: tiers[name] for name in TASKS}}
        click.echo(json.dumps(document, indent=2, ensure_ascii=False))
        return
    for name, text in TASKS.items():
        tier = tiers[name]
        if tier not in TIERS:
            tier = f"schema {tier}"
        click.echo(f"{name}  ({tier})\n{textwrap.indent(text, '    ')}")


def parse_assignments(assignments: tuple[str, ...], option: str) -> dict[str, str]:
    """
    Parse the NAME=VALUE pairs of a repeatable option.

    :raises click.UsageError: If an item has no name or no equals sign.
    """
    values = {}
    for assignment in assignments:
        name, sign, value = assignment.partition("=")
        if not sign or not name:
            raise click.UsageError(f"{option} expects NAME=VALUE, got {assignment!r}.")
        values[name] = value
    return values


class _Progress:
    """Report progress on stderr: a live line on a terminal, otherwise a line every 25 cases."""

    def __init__(self, *, enabled: bool) -> None:
        self.enabled = enabled
        self.count = 0
        self.is_terminal = sys.stderr.isatty()

    def count_result(self, result: CaseResult) -> None:
        """Count one case."""
        self.count += 1
        if not self.enabled:
            return
        if self.is_terminal:
            click.echo(f"\r{self.count} cases, {result.case.name:40}", err=True, nl=False)
        elif self.count % 25 == 0:
            click.echo(f"{self.count} cases done", err=True)

    def finish(self) -> None:
        """Clear the progress line."""
        if self.enabled and self.is_terminal:
            click.echo("\r" + " " * 60 + "\r", err=True, nl=False)
