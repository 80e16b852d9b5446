"""The ``handoff backup`` command."""

from __future__ import annotations

import json
import sys
import tempfile
import zipfile
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any

import click

from airflow_handoff import _workbook
from airflow_handoff.client import audit, present, profile
from airflow_handoff.client.backup_files import FileCollector
from airflow_handoff.client.calls import Call, require_field, send_call
from airflow_handoff.client.cli import WRITE_ONLY_EXIT_CODES, build_epilog, create_client, pass_connection
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import InvalidUse, NotAllowed, RequestNotFound

#: An entry with a part of a file has 60 KB.
_PAGE_SIZE = 500


@click.command(
    epilog=build_epilog(
        """\
  handoff backup handoff-2027-03-31.zip && airflow db clean --clean-before-timestamp 2026-03-31
  handoff backup payment_run.zip --dag-id payment_run
""",
        *WRITE_ONLY_EXIT_CODES,
    )
)
@click.argument("target", metavar="FILE", type=click.Path(dir_okay=False, path_type=Path))
@click.option("--dag-id", help="Save only the record of this Dag.")
@click.option("--json", "as_json", is_flag=True, help="Print the summary as JSON.")
@pass_connection
def backup(connection: profile.Connection, *, target: Path, dag_id: str | None, as_json: bool) -> None:
    """Save Handoff's audit log entries, decisions, released rows and files as a ZIP archive.

    Run it before `airflow db clean`. It requires permission to read the audit log and the requests of every
    Dag. FILE must not exist. If a permission withholds some entries, FILE has the others, and the exit code
    is 3. After any other failure, FILE is not created.
    """
    if target.exists():
        raise InvalidUse(f"{target} already exists. Choose another name, so that no earlier backup is lost.")
    try:
        with (
            tempfile.TemporaryDirectory(prefix=".handoff-backup-", dir=target.parent) as folder,
            create_client(connection) as client,
        ):
            partial_path = Path(folder, target.name)
            with zipfile.ZipFile(partial_path, "w", zipfile.ZIP_DEFLATED) as archive:
                writer = _BackupWriter(client, archive, dag_id)
                summary = writer.write(Path(folder))
            partial_path.rename(target)
    except OSError as error:
        raise InvalidUse(f"Cannot write {target}: {error.strerror}.") from None
    for text in summary["incomplete"]:
        click.echo(f"handoff: {present.replace_control_characters(text)}", err=True)
    counts = (
        f"{name.replace('_', ' ')}: {summary[name]:,}"
        for name in ("entries", "decisions", "released_rows", "files")
    )
    click.echo(json.dumps(summary, indent=2) if as_json else f"Saved {target} ({', '.join(counts)}).")
    if writer.has_withheld_entries:
        raise NotAllowed("The backup lacks entries that you may not read. Do not clean the audit log yet.")


class _BackupWriter:
    """Fills an archive."""

    def __init__(self, client: HandoffClient, archive: zipfile.ZipFile, dag_id: str | None) -> None:
        self._client = client
        self._archive = archive
        self._dag_id = dag_id
        self._counts = dict.fromkeys(("entries", "decisions", "released_rows", "files"), 0)
        self._warnings: list[str] = []
        self._truncated_entry_ids: list[int] = []
        self.has_withheld_entries = False

    def write(self, folder: Path) -> dict[str, Any]:
        """Write everything, and return the summary.

        :param folder: For temporary files.
        """
        started_at = datetime.now(UTC).replace(microsecond=0)
        file_collector = FileCollector(self._client, folder)
        with self._archive.open("audit-log.jsonl", "w", force_zip64=True) as member:
            for entry in self._fetch_log_entries():
                member.write(json.dumps(entry).encode() + b"\n")
                file_collector.read_entry(entry)
        workbook_path = folder / "decisions.xlsx"
        with (
            self._archive.open("decisions.jsonl", "w", force_zip64=True) as member,
            workbook_path.open("wb") as file,
        ):
            self._write_decisions(member, file)
        self._archive.write(workbook_path, workbook_path.name)
        for _ in file_collector.write_files(self._archive):
            self._counts["files"] += 1
            self._show_progress()
        self._warnings += file_collector.warnings
        if self._truncated_entry_ids:
            ids = ", ".join(map(str, self._truncated_entry_ids))
            self._warnings.append(f"Part of the text, values or rows is missing in these entries: {ids}.")
        self._show_progress(is_done=True)
        summary = {
            "version": 1,
            "created_at": started_at.isoformat(),
            "dag_id": self._dag_id,
            **self._counts,
            "incomplete": self._warnings,
        }
        self._archive.writestr("summary.json", json.dumps(summary, indent=2))
        return summary

    def _fetch_log_entries(self) -> Iterator[Any]:
        query: dict[str, Any] = {"limit": _PAGE_SIZE, "cursor": 0}
        if self._dag_id is not None:
            query["dag_id"] = self._dag_id
        while query["cursor"] is not None:
            try:
                page = self._client.run(send_call(Call("GET", "/handoff/v1/audit/entries", query)))
            except RequestNotFound:
                text = "A backup requires Handoff's plugin on the API server, in a version that supports it."
                raise RequestNotFound(text, status=404) from None
            entries = require_field(page, "entries", list)
            yield from entries
            self._warnings += [text for text in page.get("incomplete", ()) if text not in self._warnings]
            self.has_withheld_entries |= bool(page.get("incomplete"))
            self._counts["entries"] += len(entries)
            self._show_progress()
            query["cursor"] = page.get("next_cursor")

    def _write_decisions(self, jsonl_file: IO[bytes], workbook_file: IO[bytes]) -> None:
        export_metadata: dict[str, Any] = {"dag_id": self._dag_id}
        pages = audit.fetch_pages(
            self._client,
            warn=self._warnings.append,
            export_metadata=export_metadata,
            dag_id=self._dag_id,
            full=True,
            rows=True,
        )
        with _workbook.open_audit_workbook(workbook_file) as book:
            for page in pages:
                book.add_decisions(page)
                for decision in page:
                    jsonl_file.write(json.dumps(decision).encode() + b"\n")
                    self._count_decision(decision)
                self._show_progress()
            book.add_about_sheet(export_metadata, self._warnings)

    def _count_decision(self, decision: Mapping[str, Any]) -> None:
        self._counts["decisions"] += 1
        self._counts["released_rows"] += sum(len(table["rows"]) for table in decision["tables"])
        if decision["truncated"]:
            self._truncated_entry_ids.append(decision["id"])

    def _show_progress(self, *, is_done: bool = False) -> None:
        """Show a running count in the terminal."""
        if sys.stderr.isatty():
            text = "Saved {entries:,} entries, {decisions:,} decisions and {files:,} files".format(
                **self._counts
            )
            click.echo(f"\r{text}", err=True, nl=is_done)
