"""The ``handoff wire`` commands."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import click

_FILE = click.Path(path_type=Path, dir_okay=False, allow_dash=True)


@click.group("wire")
def wire() -> None:
    """Inspect the wire protocol between a task and its supervisor.

    \b
    Examples:
      handoff wire schema --output messages.schema.json
      handoff wire decode frames.bin
      echo 00000008920a81a474797065a0 | handoff wire decode -
    """


@wire.command("schema")
@click.option(
    "--output", type=click.Path(path_type=Path, dir_okay=False), help="Write to this file, not stdout."
)
def schema(output: Path | None) -> None:
    """Print the JSON Schema of all messages.

    \b
    Example:
      handoff wire schema --output messages.schema.json
    """
    from airflow_handoff.wire.reference import build_json_schema

    text = json.dumps(build_json_schema(), indent=2, ensure_ascii=False) + "\n"
    if output is None:
        click.echo(text, nl=False)
    else:
        output.parent.mkdir(parents=True, exist_ok=True)
        output.write_text(text, encoding="utf-8")
        click.echo(f"Wrote {output}.")


@wire.command("decode")
@click.argument("file", type=_FILE)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON array per frame.")
def decode(file: Path, as_json: bool) -> None:
    """Decode and print the frames in FILE. Use `-` for standard input.

    FILE contains binary frames, hex-encoded frames, or a trace from `handoff run --trace`.

    Exit codes: 0 if all frames are valid, 1 if a frame is invalid (earlier frames are still printed), 2 if
    the file cannot be read.

    \b
    Examples:
      handoff wire decode capture.bin
      handoff wire decode trace.jsonl --json
    """
    from airflow_handoff.exceptions import WireError
    from airflow_handoff.wire.readable import read_frames, to_json_value

    try:
        data = sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes()
    except OSError as error:
        click.echo(f"Error: Cannot read {file}: {error.strerror}.", err=True)
        raise SystemExit(2) from None
    frame_count = 0
    try:
        for sender, content in read_frames(data):
            frame_count += 1
            parts = [to_json_value(part) for part in content]
            if as_json:
                click.echo(json.dumps(parts, ensure_ascii=False))
            else:
                _print_frame(sender, parts)
    except WireError as error:
        click.echo(f"Error after {frame_count} valid frames: {error}.", err=True)
        raise SystemExit(1) from None


def _print_frame(sender: str, parts: list[object]) -> None:
    request_id, body, *extras = parts
    prefix = f"{sender}: " if sender else ""
    if isinstance(body, dict):
        click.echo(f"{prefix}#{request_id} {body.get('type', '(no type)')}")
        for key, value in body.items():
            if key != "type":
                click.echo(f"    {key}: {json.dumps(value, ensure_ascii=False)}")
    else:
        click.echo(f"{prefix}#{request_id} (empty)")
    error_or_trace_context = extras[0] if extras else None
    if error_or_trace_context:
        click.echo(f"    third element: {json.dumps(error_or_trace_context, ensure_ascii=False)}")


@wire.command("reference", short_help="Print the message reference as Markdown.")
def reference() -> None:
    """Print every message with its fields, its reply and an example, as Markdown."""
    from airflow_handoff.wire.reference import render_index, render_sections

    click.echo(f"{render_index()}\n{render_sections()}")
