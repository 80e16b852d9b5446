"""The ``handoff bundle`` commands."""

from __future__ import annotations

import json
import re
from dataclasses import asdict
from pathlib import Path

import click

from airflow_handoff._utils.output import json_option
from airflow_handoff.bundles import AIRFLOW_3_3_SCHEMA, NATIVE_DAG_SCHEMA

# Commands import their dependencies lazily to keep the CLI fast.

_PATH = click.Path(path_type=Path)


@click.group("bundle")
def bundle() -> None:
    """Build, pack and inspect bundles, the files that contain non-Python tasks.

    \b
    Examples:
      handoff bundle build sales
      handoff bundle pack target/release/sales --metadata sales.yaml -o bundles/sales
      handoff bundle verify bundles/sales
      handoff bundle list bundles
    """


@bundle.command(short_help="Build a Go, Rust or Python project into a bundle.")
@click.argument("directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=".")
@click.option(
    "--platform",
    metavar="OS/ARCH",
    help="The workers' platform, such as linux/arm64. Defaults to this machine's.",
)
@click.option("--program", metavar="NAME", help="The program to build, if a Go or Rust project has several.")
@click.option(
    "--include", metavar="PATTERN", multiple=True, help="Also pack these paths of a Python project."
)
@click.option(
    "--exclude", metavar="PATTERN", multiple=True, help="Leave out these paths of a Python project."
)
@click.option(
    "-o",
    "--output",
    metavar="PATH",
    help="The bundle file to write, or its directory. A new directory must end with /.",
)
@click.option(
    "--schema",
    type=click.Choice([AIRFLOW_3_3_SCHEMA, NATIVE_DAG_SCHEMA]),
    default=NATIVE_DAG_SCHEMA,
    show_default=True,
    help="The supervisor schema to declare. Airflow 3.3's own coordinator needs the older one.",
)
@json_option
def build(
    *,
    directory: Path,
    platform: str | None,
    program: str | None,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    output: str | None,
    schema: str,
    as_json: bool,
) -> None:
    """Build the project in DIRECTORY with go or cargo, run it to read its manifest, and pack it.

    A Python project is imported with $AIRFLOW_HANDOFF_PYTHON, or else Handoff's interpreter, and packed with
    its modules and data files. The bundle goes into the project's directory `bundles`, or `dags` for a native
    Dag, and replaces the earlier one atomically. If a step fails, that one is unchanged, and the exit code
    is 2.

    \b
    Examples:
      handoff bundle build
      handoff bundle build cmd/refunds
      handoff bundle build --include checks --exclude data
      handoff bundle build sales --platform linux/arm64 -o /opt/airflow/bundles/
    """
    from airflow_handoff._utils.platforms import normalize_platform, read_program_platform
    from airflow_handoff.bundles.build import build_bundle, find_conflicting_bundles

    if platform is not None:
        platform = normalize_platform(platform)
        if not re.fullmatch(r"\w+/\w+", platform):
            raise click.UsageError(f"--platform expects OS/ARCH, such as linux/arm64, got {platform!r}.")
    if output and output.endswith("/"):
        Path(output).mkdir(parents=True, exist_ok=True)
    output_path = Path(output) if output else None
    built = build_bundle(
        directory,
        platform,
        output_path,
        lambda step: click.echo(step, err=True),
        program,
        include=include,
        exclude=exclude,
        schema=schema,
    )
    if built.metadata.defines_dags:
        _warn_about_extension(built.path)
    for path in find_conflicting_bundles(built):
        click.echo(f"Warning: {path} has the same Dag, so its tasks will fail; remove one bundle", err=True)
    built_platform = read_program_platform(built.path)
    dag_ids = list(built.metadata.dags)
    size = built.path.stat().st_size
    if as_json:
        document = {"path": str(built.path), "platform": built_platform, "dags": dag_ids, "size": size}
        click.echo(json.dumps({**document, "digests": dict(built.digests)}))
    else:
        click.echo(
            f"{built.path}: for {built_platform or 'any platform'}, with the Dags {', '.join(dag_ids)} "
            f"({size:,} bytes)"
        )


def _warn_about_extension(output: Path) -> None:
    if output.suffix:
        text = (
            f"Airflow ignores native Dag files with an extension; remove {output.suffix!r} before deploying"
        )
        click.echo(f"Warning: {output}: {text}", err=True)


@bundle.command(short_help="Pack a program into a bundle.")
@click.argument("binary", type=_PATH)
@click.option("--metadata", "manifest", type=_PATH, required=True, help="The bundle manifest, in YAML.")
@click.option("--source", type=_PATH, help="A UTF-8 source file to show in Airflow's code view.")
@click.option("-o", "--output", type=_PATH, required=True, help="The bundle file to write.")
@click.option("--force", is_flag=True, help="Overwrite an existing output file.")
@json_option
def pack(binary: Path, manifest: Path, source: Path | None, output: Path, force: bool, as_json: bool) -> None:
    """Pack a native program, or a script that starts with #!, into a bundle.

    The output is reproducible, written atomically, and marked as executable.

    \b
    Example:
      handoff bundle pack target/release/sales --metadata sales.yaml --source src/main.rs -o bundles/sales
    """
    from airflow_handoff.bundles.metadata import rejected
    from airflow_handoff.bundles.readers import last_line, pack_executable, program_kind
    from airflow_handoff.bundles.schema import read_user_manifest

    program_kind(binary)
    metadata, warnings = read_user_manifest(manifest)
    for warning in warnings:
        click.echo(f"Warning: {manifest}: {warning}", err=True)
    if output.is_dir():
        raise rejected(output, "is a directory; specify an output file")
    input_paths = [path for path in (manifest, source) if path is not None]
    if output.exists() and any(path.exists() and output.samefile(path) for path in input_paths):
        raise rejected(output, "is also an input file and would be overwritten; specify a different output")
    if output.exists() and not force:
        raise rejected(output, "already exists; use --force to overwrite it")
    if metadata.defines_dags:
        _warn_about_extension(output)
    content = b""
    if source is not None:
        content = source.read_bytes()
        if metadata.source is None:
            metadata = metadata.model_copy(update={"source": source.name})
    if last_line(binary) is None:
        text = "the interpreter may try to run the appended manifest; use a shell script as a wrapper"
        click.echo(f"Warning: {binary}: {text}", err=True)
    packed_bundle = pack_executable(binary, output, metadata, content)
    if as_json:
        click.echo(json.dumps({"path": str(packed_bundle.path), "digests": dict(packed_bundle.digests)}))
    else:
        dag_ids = ", ".join(packed_bundle.metadata.dags)
        click.echo(f"{packed_bundle.path}: {output.stat().st_size} bytes, for the Dags {dag_ids}")


@bundle.command()
@click.argument("path", type=_PATH)
@json_option
def inspect(path: Path, as_json: bool) -> None:
    """Show a bundle's manifest, digests and Python files.

    \b
    Example:
      handoff bundle inspect bundles/sales --json
    """
    from airflow_handoff.bundles.metadata import VerifiedBundle, write_manifest
    from airflow_handoff.bundles.python_files import list_python_files
    from airflow_handoff.bundles.readers import read_any

    inspected_bundle = read_any(path)
    files = list_python_files(inspected_bundle)
    digests = {}
    if isinstance(inspected_bundle, VerifiedBundle):
        digests = dict(inspected_bundle.digests)
    if as_json:
        manifest = inspected_bundle.metadata.model_dump(mode="json", exclude_defaults=True)
        document = {
            "path": str(path),
            "kind": inspected_bundle.kind,
            "manifest": manifest,
            "digests": digests,
        }
        if files:
            document["files"] = files
        click.echo(json.dumps(document))
        return
    click.echo(f"{path}: {inspected_bundle.kind}")
    for region, digest in digests.items():
        click.echo(f"  {region} sha256 {digest}")
    for name, size in files.items():
        click.echo(f"  file {name} ({size:,} bytes)")
    click.echo(write_manifest(inspected_bundle.metadata).decode(), nl=False)


@bundle.command(short_help="Verify the format and integrity of bundles.")
@click.argument("paths", type=_PATH, nargs=-1, required=True)
@json_option
def verify(paths: tuple[Path, ...], as_json: bool) -> None:
    """Verify the format and integrity of bundles. Exits with code 1 if a check fails.

    \b
    Example:
      handoff bundle verify bundles/*
    """
    from airflow_handoff.bundles import rules

    results = [(path, *rules.verify_bundle(path)) for path in paths]
    if as_json:
        rows = [
            {"path": str(path), "kind": kind, "rules": [asdict(check) for check in checks]}
            for path, kind, checks in results
        ]
        click.echo(json.dumps(rows))
    else:
        labels = {True: "passed", False: "FAILED", None: "not checked"}
        for path, kind, checks in results:
            click.echo(f"{path}: {kind}")
            for check in checks:
                line = f"  {check.rule:<17} {labels[check.kept]}"
                if check.reason:
                    line += f": {check.reason}"
                click.echo(line)
    if any(check.kept is False for _, _, checks in results for check in checks):
        raise SystemExit(1)


@bundle.command("list", short_help="List the bundle that each Dag would use.")
@click.argument("roots", type=_PATH, nargs=-1, required=True)
@json_option
def list_(roots: tuple[Path, ...], as_json: bool) -> None:
    """List the bundle that each Dag would use, and any invalid bundles.

    Exits with code 1 if a bundle is invalid or two bundles contain the same Dag.

    \b
    Example:
      handoff bundle list /opt/bundles
    """
    from airflow_handoff.bundles.listing import list_bundles

    contents = list_bundles(roots)
    if as_json:
        click.echo(json.dumps(asdict(contents), default=str))
    else:
        # A packed Python program is both an executable and a Python bundle.
        for row in {(row.dag_id, row.paths): row for row in contents.dags}.values():
            locations = " and ".join(row.paths)
            if len(row.paths) > 1:
                locations = f"CONFLICT, in more than one bundle: {locations}"
            tasks = f" ({', '.join(row.tasks)})" if row.tasks else ""
            click.echo(f"{row.dag_id}{tasks}  {row.kind}  {locations}")
        for program in contents.programs:
            click.echo(f"any Dag  jar  {program}")
        for path in contents.native:
            click.echo(f"only native Dags  {path}")
        for message in contents.rejected:
            click.echo(f"invalid: {message}")
        for message in contents.unpacked:
            click.echo(f"ignored: {message}")
        if not (contents.dags or contents.programs or contents.native or contents.rejected):
            click.echo("No bundles found.")
    if contents.rejected or any(len(row.paths) > 1 for row in contents.dags):
        raise SystemExit(1)


@bundle.command(short_help="Write an index of the bundles in a directory.")
@click.argument("root", type=click.Path(path_type=Path, exists=True, file_okay=False))
@json_option
def index(root: Path, as_json: bool) -> None:
    """Write an index into a bundle directory, so that workers do not have to read every bundle.

    Run this when you build a container image. Bundles that change later are read again.

    \b
    Example:
      RUN handoff bundle index /opt/bundles
    """
    from airflow_handoff.bundles.index import BundleIndex
    from airflow_handoff.bundles.readers import READERS

    counts = {}
    for kind, reader in READERS.items():
        bundle_index = BundleIndex([root], reader, kind)
        index_paths = bundle_index.ship()
        counts[kind] = len(bundle_index.scan().entries)
    if as_json:
        click.echo(json.dumps({"path": str(index_paths[0]), "bundles": counts}))
    else:
        summary = ", ".join(f"{count} {kind}" for kind, count in counts.items() if count) or "no bundles"
        click.echo(f"{index_paths[0]}: {summary}")


@bundle.command()
@json_option
def schema(as_json: bool) -> None:
    """Print the JSON Schema of a bundle's manifest.

    \b
    Example:
      handoff bundle schema > manifest.schema.json
    """
    from airflow_handoff.bundles.schema import load_manifest_schema

    click.echo(json.dumps(load_manifest_schema(), indent=2))
