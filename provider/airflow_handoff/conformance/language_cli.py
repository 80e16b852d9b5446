"""``handoff new-language`` and ``handoff init``."""

from __future__ import annotations

import json
from pathlib import Path

import click

from airflow_handoff.output import json_option


@click.command("new-language")
@click.argument("name")
@click.option("--title", help="The language's name for readers, such as C++; NAME with a capital by default.")
@click.option(
    "--check",
    "only_check",
    is_flag=True,
    help="Write nothing; name what is missing or unwritten, exit code 1.",
)
@json_option
def new_language(name: str, title: str | None, only_check: bool, as_json: bool) -> None:
    """Write what a new language needs beside its SDK into this checkout: NAME is its name in small letters.

    \b
    Examples:
      handoff new-language zig
      handoff new-language cpp --title C++
      handoff new-language --check zig
    """
    from airflow_handoff.conformance.language import find_repository, missing, unwritten, write_language

    root = find_repository(Path.cwd())
    written = [] if only_check else write_language(root, name, title)
    lacking = missing(root, name)
    left = unwritten(root, name)
    if as_json:
        click.echo(json.dumps({"written": written, "missing": lacking, "unwritten": left}, indent=2))
    else:
        for path in written:
            click.echo(f"wrote    {path}")
        for line in lacking:
            click.echo(f"missing  {line}")
        for line in left if only_check else ():
            click.echo(f"to write {line}")
        if not lacking and not only_check:
            click.echo("What is left is the SDK itself: docs/language-sdks/new-language.md leads there.")
        elif not lacking and not left:
            click.echo(f"{name} has everything that a language needs.")
    raise SystemExit(1 if lacking or (left and only_check) else 0)


@click.command("init")
@click.argument("language")
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@click.option("--sdk", help="A folder of the SDK to build with, instead of a copy in the project.")
@click.option("--dag", "whole_dag", is_flag=True, help="Write the whole Dag in LANGUAGE, for Airflow 3.4.")
@json_option
def init(language: str, folder: Path, sdk: str | None, whole_dag: bool, as_json: bool) -> None:
    """Write a working starter project in LANGUAGE (python, rust, go) into FOLDER.

    \b
    Examples:
      handoff init rust numbers
      handoff init rust sales --dag
      handoff init go numbers --sdk ../sdks/go
    """
    from airflow_handoff.conformance.starter import write_starter

    written = [str(path) for path in write_starter(language, folder, sdk=sdk, whole_dag=whole_dag)]
    if as_json:
        click.echo(json.dumps({"written": written}, indent=2))
        return
    for path in written:
        click.echo(f"wrote  {path}")
    click.echo(f"Go on with {folder / 'README.md'}.")
