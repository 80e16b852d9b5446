"""The ``handoff download`` command."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path

import click

from airflow_handoff.client import calls, present, profile
from airflow_handoff.client.cli import WRITE_ONLY_EXIT_CODES, build_epilog, create_client, pass_connection
from airflow_handoff.client.errors import RequestNotFound, ServerUnreachable
from airflow_handoff.client.reference import RequestRef

_MAX_FILE_NAME_BYTES = 200


@click.command(
    epilog=build_epilog(
        """\
  handoff download payment_run/manual__1/review --to evidence
  handoff download payment_run/manual__1/review bank-statement.pdf
""",
        *WRITE_ONLY_EXIT_CODES,
    )
)
@click.argument("request_name", metavar="REQUEST")
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option(
    "--to", "folder", type=click.Path(file_okay=False, path_type=Path), default=".", help="Target directory."
)
@click.option("--try", "try_number", type=click.IntRange(min=1), help="An earlier attempt.")
@pass_connection
def download(
    connection: profile.Connection,
    *,
    request_name: str,
    names: tuple[str, ...],
    folder: Path,
    try_number: int | None,
) -> None:
    """Download the attachments and rows of a request, or only the named files, and print their paths.

    Each file is checked against its SHA-256. Existing files are never overwritten.
    """
    ref = RequestRef.parse(request_name)
    errors = []
    with create_client(connection) as client:
        files = client.run(calls.list_files(ref, try_number))
        available_names = [file["name"] for file in files]
        if not files or set(names) - set(available_names):
            name_list = ", ".join(available_names) or "none"
            raise RequestNotFound(present.replace_control_characters(f"The files of {ref} are: {name_list}."))
        for file in files:
            if names and file["name"] not in names:
                continue
            try:
                content = client.run(calls.download_file(ref, file["sha256"]))
            except RequestNotFound as error:
                errors.append(str(error))
                continue
            if hashlib.sha256(content).hexdigest() != file["sha256"]:
                raise ServerUnreachable(f"The download of {file['name']!r} does not match its SHA-256.")
            click.echo(_save_file(folder, file["name"], content))
    if errors:
        raise RequestNotFound(" ".join(errors))


def _save_file(folder: Path, name: str, content: bytes) -> Path:
    """Write a visible file inside *folder*, whatever the name that the Dag has given it."""
    safe_name = re.sub(r"\A[.\s]|[^\w. ()+,=@-]", "_", name)
    short_name = safe_name.encode()[-_MAX_FILE_NAME_BYTES:].decode(errors="ignore")
    path = folder / short_name.lstrip(".")
    folder.mkdir(parents=True, exist_ok=True)
    if path.exists() and not _has_content(path, content):
        path = path.with_name(f"{hashlib.sha256(content).hexdigest()[:8]}-{path.name}")
    if not _has_content(path, content):
        with path.open("xb") as file:
            file.write(content)
    return path


def _has_content(path: Path, content: bytes) -> bool:
    return path.is_file() and path.read_bytes() == content
