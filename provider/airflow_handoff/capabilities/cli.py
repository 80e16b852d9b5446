"""The ``handoff capabilities`` commands."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING

import click

from airflow_handoff._utils.output import ErrorHandlingGroup, json_option
from airflow_handoff._utils.text import format_count_with_noun

if TYPE_CHECKING:
    from airflow_handoff.capabilities.checks import ManifestFinding
    from airflow_handoff.capabilities.config import Config, MatrixTarget
    from airflow_handoff.capabilities.project import Project

# Commands import their dependencies lazily so that pre-commit hooks start quickly.

_FILE = click.Path(path_type=Path, dir_okay=False)
_EXISTING_FILE = click.Path(path_type=Path, dir_okay=False, exists=True)


_config_option = click.option(
    "--config",
    "config_path",
    type=_EXISTING_FILE,
    help="Path to handoff.toml, or to a pyproject.toml with [tool.handoff]. Defaults to the nearest one.",
)


def _read_config(path: Path | None) -> Config | None:
    from airflow_handoff.capabilities.config import find_config, read_config

    if path:
        return read_config(path)
    return find_config(Path.cwd())


@click.group("capabilities", cls=ErrorHandlingGroup)
def capabilities() -> None:
    """Validate SDK capability manifests and generate compatibility matrices.

    \b
    Examples:
      handoff capabilities check sdks/rust/capabilities.yaml
      handoff capabilities matrix
      handoff capabilities diff old.yaml new.yaml
    """


@capabilities.command("check", short_help="Validate capability manifests.")
@click.argument("files", nargs=-1, type=_FILE)
@click.option(
    "--require-evidence/--without-evidence",
    default=True,
    help="Require up-to-date conformance evidence for each claim. Enabled by default.",
)
@click.option(
    "--build-file", type=click.Path(path_type=Path), help="The SDK's build file. Requires a single FILE."
)
@click.option(
    "--key", help="The key of the schema version in the build file. Detected automatically by default."
)
@click.option(
    "--unmet",
    multiple=True,
    metavar="DIMENSION",
    help="Allow this MUST dimension to be unsupported. Repeatable.",
)
@click.option("--fix", is_flag=True, help="Remove dimensions that are now supported from `unmet`.")
@click.option(
    "--changed", is_flag=True, hidden=True, help="Treat FILES as the changed files passed to a hook."
)
@click.option(
    "--every-commit", is_flag=True, hidden=True, help="Like --changed, and also ask Git for deleted files."
)
@_config_option
@json_option
def check(
    files: tuple[Path, ...],
    require_evidence: bool,
    build_file: Path | None,
    key: str | None,
    unmet: tuple[str, ...],
    fix: bool,
    changed: bool,
    every_commit: bool,
    config_path: Path | None,
    as_json: bool,
) -> None:
    """Validate capability manifests, and report every error with its line and a suggested fix.

    Without FILES, all configured SDKs are checked.

    Exit codes: 0 if the manifests are valid or have only warnings, 1 if there are errors, 2 if nothing could
    be checked.

    \b
    Examples:
      handoff capabilities check
      handoff capabilities check --fix
      handoff capabilities check go.yaml --build-file go-sdk/pkg/schema.go
      handoff capabilities check capabilities.yaml --without-evidence --json
    """
    from dataclasses import replace

    from airflow_handoff.capabilities.changes import complete_changed_files, find_affected_manifests
    from airflow_handoff.capabilities.locate import BuildFile
    from airflow_handoff.capabilities.project import (
        check_sdk,
        remove_stale_unmet_entries,
        select_sdk_sources,
    )

    config = _read_config(config_path)
    if every_commit:
        files = complete_changed_files(files, config, needs_single_sdk=bool(build_file or unmet))
    if every_commit or (changed and files):
        files = find_affected_manifests(files, config, build_file)
        if not files:
            return
    if fix and config:
        config, removal_messages = remove_stale_unmet_entries(config, files)
        for line in removal_messages:
            click.echo(line, err=as_json)
    sources = select_sdk_sources(files, config)
    if not sources:  # A missing configuration must not make CI pass.
        raise click.UsageError("There is nothing to check: specify a FILE, or list `sdks` in handoff.toml.")
    if (build_file or unmet) and len(sources) != 1:
        raise click.UsageError("--build-file and --unmet require a single FILE.")
    if build_file:
        sources = (replace(sources[0], build_file=BuildFile(build_file, key)),)
    if unmet:
        sources = (replace(sources[0], unmet=unmet),)
    findings = [
        finding for source in sources for finding in check_sdk(source, require_evidence=require_evidence)
    ]
    _print_findings(findings, len(sources), as_json)
    has_errors = any(not finding.warning for finding in findings)
    raise SystemExit(1 if has_errors else 0)


def _print_findings(findings: list[ManifestFinding], manifest_count: int, as_json: bool) -> None:
    errors = [finding for finding in findings if not finding.warning]
    warnings = [finding for finding in findings if finding.warning]
    if as_json:
        document = {
            "findings": [_dump_finding(error) for error in errors],
            "warnings": [_dump_finding(warning) for warning in warnings],
        }
        click.echo(json.dumps(document, indent=2))
        return
    for finding in findings:
        click.echo(str(finding))
    manifests = format_count_with_noun(manifest_count, "manifest")
    summary = f"{manifests} checked: {format_count_with_noun(len(errors), 'error')}"
    if warnings:
        summary += f", {format_count_with_noun(len(warnings), 'warning')}"
    click.echo(f"{summary}.")


def _dump_finding(finding: ManifestFinding) -> dict[str, object]:
    return {
        "path": finding.path,
        "line": finding.line,
        "rule": finding.rule,
        "message": finding.message,
        "write": finding.fix,
    }


@capabilities.command("matrix")
@click.argument("files", nargs=-1, type=_FILE)
@click.option(
    "--target",
    "targets",
    multiple=True,
    type=_FILE,
    help="A file with markers to update, or a file to create. Repeatable.",
)
@click.option(
    "--format",
    "form",
    type=click.Choice(["md", "rst", "html", "json"]),
    help="The output format. Defaults to the target's extension, or md for standard output.",
)
@click.option(
    "--style",
    type=click.Choice(["compact", "detailed"]),
    help="compact shows one mark per cell, and detailed repeats the evidence in each cell. "
    "Defaults to `style` in the configuration, or detailed.",
)
@click.option("--check", "only_check", is_flag=True, help="Do not write, and exit 1 if a file is outdated.")
@click.option("--fail-on-change", is_flag=True, help="Exit 1 if a file was changed, as the hook does.")
@_config_option
@json_option
def matrix(
    files: tuple[Path, ...],
    targets: tuple[Path, ...],
    form: str | None,
    style: str | None,
    only_check: bool,
    fail_on_change: bool,
    config_path: Path | None,
    as_json: bool,
) -> None:
    """Write the compatibility matrix between each file's markers.

    Without FILES and --target, the configured SDKs and targets are used. With FILES but no --target, the
    matrix is printed.

    Exit codes: 0 on success, 1 if a file changed (--fail-on-change) or is outdated (--check), 2 on error.

    \b
    Examples:
      handoff capabilities matrix
      handoff capabilities matrix --check
      handoff capabilities matrix go.yaml java.yaml --target README.md --style compact
    """
    from airflow_handoff.capabilities.config import DEFAULT_STYLE, MatrixTarget, build_target
    from airflow_handoff.capabilities.project import Project, select_sdk_sources

    config = _read_config(config_path)
    features = None
    default_style = DEFAULT_STYLE
    if config:
        features = config.features
        default_style = config.style
    project = Project(select_sdk_sources(files, config), features, style or default_style)
    selected_targets = tuple(build_target(path, form) for path in targets)
    if not selected_targets and not files and config and not form:
        selected_targets = config.targets
    if not selected_targets:
        if not project.sources:
            raise click.UsageError(
                "There is nothing to render: specify a FILE, or list `sdks` in handoff.toml."
            )
        if as_json:
            form = "json"
        _print_matrix(project, MatrixTarget(Path("-"), form or "md"))
        return
    changed_paths = project.update_targets(selected_targets, write=not only_check)
    _report_changes(changed_paths, len(selected_targets), only_check, as_json)
    should_fail = changed_paths and (only_check or fail_on_change)
    if should_fail and not as_json:
        command = ["handoff capabilities matrix", *map(str, files), *(f"--target {path}" for path in targets)]
        if style:
            command.append(f"--style {style}")
        click.echo(f"Run `{' '.join(command)}` and commit the result.")
    raise SystemExit(1 if should_fail else 0)


@capabilities.command("diff", short_help="Compare two capability manifests.")
@click.argument("old", type=_EXISTING_FILE)
@click.argument("new", type=_EXISTING_FILE)
@json_option
def diff(old: Path, new: Path, as_json: bool) -> None:
    """Compare two capability manifests, and print the changes as Markdown for release notes.

    \b
    Examples:
      git show v1.0.0:sdks/rust/capabilities.yaml > old.yaml
      handoff capabilities diff old.yaml sdks/rust/capabilities.yaml
    """
    from dataclasses import asdict

    from airflow_handoff.capabilities.config import SdkSource
    from airflow_handoff.capabilities.difference import list_changes, render_release_notes
    from airflow_handoff.capabilities.project import read_claims

    old_claims = read_claims(SdkSource(old))
    new_claims = read_claims(SdkSource(new))
    if as_json:
        changes = [asdict(change) for change in list_changes(old_claims, new_claims)]
        click.echo(json.dumps({"sdk": new_claims.sdk, "changes": changes}, indent=2, ensure_ascii=False))
    else:
        click.echo(render_release_notes(old_claims, new_claims), nl=False)


@capabilities.command("schema", short_help="Print the JSON Schema for capability manifests.")
@click.option("--output", type=_FILE, help="Write to this file instead of the terminal.")
@json_option
def schema(output: Path | None, as_json: bool) -> None:
    """Print the JSON Schema for capability manifests, for use in editors.

    \b
    Example:
      handoff capabilities schema --output .handoff/capabilities.schema.json
    """
    from airflow_handoff.capabilities.manifest import SCHEMA_FILE

    text = SCHEMA_FILE.read_text(encoding="utf-8")
    if output is None:
        click.echo(text, nl=False)
        return
    output.parent.mkdir(parents=True, exist_ok=True)
    output.write_text(text, encoding="utf-8")
    if as_json:
        click.echo(json.dumps({"written": str(output)}))
    else:
        click.echo(f"Wrote {output}.")


def _print_matrix(project: Project, stdout_target: MatrixTarget) -> None:
    render_file = project.build_file_renderer(stdout_target)
    if render_file:
        click.echo(render_file(), nl=False)
    else:
        render_region = project.build_region_renderer(stdout_target)
        click.echo(render_region("matrix"))


def _report_changes(changed_paths: list[Path], target_count: int, only_check: bool, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({"targets": target_count, "changed": [str(path) for path in changed_paths]}))
        return
    status = "is out of date" if only_check else "rewritten"
    for path in changed_paths:
        click.echo(f"{path}: {status}")
    if not changed_paths:
        click.echo(f"{format_count_with_noun(target_count, 'target')} up to date.")
