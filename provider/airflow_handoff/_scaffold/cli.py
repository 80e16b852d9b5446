"""``handoff new-language`` and ``handoff init``."""

from __future__ import annotations

import json
import os
import shlex
from pathlib import Path

import click

from airflow_handoff._utils.output import json_option


@click.command("new-language")
@click.argument("name")
@click.option("--title", help="Display name, such as C++. Defaults to NAME, capitalized.")
@click.option(
    "--check",
    "only_check",
    is_flag=True,
    help="Only list the remaining steps, and exit with code 1 if there are any.",
)
@json_option
def new_language(name: str, title: str | None, only_check: bool, as_json: bool) -> None:
    """Write the files that a new language SDK needs into the current directory. NAME must be lowercase.

    These are the capability manifest, the description of the conformance target, a README with the
    compatibility matrix, and the hooks and CI workflow that update it. No file is overwritten. In a checkout
    of Handoff, the SDK is added under sdks/ instead.

    \b
    Examples:
      handoff new-language zig
      handoff new-language cpp --title C++
      handoff new-language --check zig
    """
    from airflow_handoff._scaffold import language, standalone

    checkout = language.find_checkout(Path.cwd())
    root = checkout or Path.cwd()
    layout = language if checkout else standalone
    written_paths = [] if only_check else layout.write_sdk_files(root, name, title)
    missing_files = layout.list_missing_files(root, name)
    remaining_steps = layout.list_remaining_steps(root, name)
    if as_json:
        click.echo(
            json.dumps(
                {"written": written_paths, "missing": missing_files, "unwritten": remaining_steps}, indent=2
            )
        )
    else:
        for path in written_paths:
            click.echo(f"wrote    {path}")
        for line in missing_files:
            click.echo(f"missing  {line}")
        if only_check or not checkout:
            for line in remaining_steps:
                click.echo(f"to write {line}")
        if checkout and not missing_files and not only_check:
            click.echo("Next, implement the SDK. See docs/language-sdks/new-language.md.")
        elif not missing_files and not remaining_steps:
            click.echo(f"All files for {name} are complete.")
    is_incomplete = missing_files or (remaining_steps and only_check)
    raise SystemExit(1 if is_incomplete else 0)


@click.command("init")
@click.argument("language")
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@click.option("--sdk", help="Build with the SDK in this directory instead of copying it into the project.")
@click.option("--dag", "native_dag", is_flag=True, help="Create a native Dag in LANGUAGE (Airflow 3.4+).")
@click.option(
    "--only-sdk", is_flag=True, help="Write only a copy of the SDK to FOLDER, to upgrade a project."
)
@json_option
def init(
    language: str, folder: Path, sdk: str | None, native_dag: bool, only_sdk: bool, as_json: bool
) -> None:
    """Create a starter project for LANGUAGE (python, rust or go) in FOLDER.

    In a Cargo workspace or below a go.work, it uses the copy of the SDK that another project has.

    \b
    Examples:
      handoff init rust numbers
      handoff init rust sales --dag
      handoff init go numbers --sdk ../sdks/go
    """
    from airflow_handoff._scaffold.starter import (
        SDK_COPY_PATH,
        find_shared_sdk,
        write_sdk_copy,
        write_starter,
    )
    from airflow_handoff.bundles.sdk_copies import find_workspace

    if only_sdk and (sdk or native_dag):
        raise click.UsageError("--only-sdk cannot be combined with --sdk or --dag.")
    shared_sdk = None if sdk or only_sdk else find_shared_sdk(language, folder)
    if only_sdk:
        paths = write_sdk_copy(language, folder)
    else:
        paths = write_starter(language, folder, sdk=sdk, native_dag=native_dag)
    written_paths = list(map(str, paths))
    if as_json:
        click.echo(json.dumps({"written": written_paths}, indent=2))
        return
    sdk_folder = folder if only_sdk else folder / SDK_COPY_PATH
    own_paths = [path for path in written_paths if not Path(path).is_relative_to(sdk_folder)]
    for path in own_paths:
        click.echo(f"wrote  {path}")
    if own_paths != written_paths:
        click.echo(f"wrote  {sdk_folder}/ (a copy of the SDK)")
    if only_sdk:
        return
    if shared_sdk:
        click.echo(f"It shares the workspace's copy of the SDK, {shared_sdk}.")
    if workspace := find_workspace(language, folder):
        step = (
            f"run `go work use {shlex.quote(str(folder))}`" if language == "go" else "add it to the members"
        )
        click.echo(f"If {os.path.relpath(workspace)} does not include it yet, {step}.")
    click.echo(f"Build it with `handoff bundle build {shlex.quote(str(folder))}`.")
    click.echo(f"See {folder / 'README.md'} for the next steps.")
