"""Find the files that belong in a backup, and add them to its archive."""

from __future__ import annotations

import hashlib
import zipfile
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from airflow_handoff import _workbook
from airflow_handoff._schema import entries
from airflow_handoff._schema.snapshot_extras import read_extras
from airflow_handoff.client import calls
from airflow_handoff.client.client import HandoffClient
from airflow_handoff.client.errors import RequestNotFound, ServerUnreachable
from airflow_handoff.client.reference import RequestRef
from airflow_handoff.hitl.files import unpack_content
from airflow_handoff.hitl.uploads import Upload, find_uploads, list_withheld_fields

_INDEX_COLUMNS = ("name", "request", "path", "sha256")


@dataclass
class _FileSources:
    """What the audit log says about one file.

    :param names: Its names in each request that has it. A copy in the audit log may have none.
    :param parts: The temporary file of each part of that copy.
    """

    names: dict[RequestRef, set[str]] = field(default_factory=dict)
    parts: dict[int, Path] = field(default_factory=dict)

    def list_names(self) -> list[tuple[str, RequestRef]]:
        names_and_requests = [(name, ref) for ref, names in self.names.items() for name in sorted(names)]
        return names_and_requests or [("(unnamed)", ref) for ref in self.names]


class FileCollector:
    """Collects the files that audit log entries mention or contain.

    :param folder: For temporary files.
    """

    def __init__(self, client: HandoffClient, folder: Path) -> None:
        self._client = client
        self._folder = folder
        self._files = defaultdict[str, _FileSources](_FileSources)
        self._pending_requests: dict[RequestRef, None] = {}
        #: A sentence about each file that could not be saved.
        self.warnings: list[str] = []

    def read_entry(self, entry: Mapping[str, Any]) -> None:
        """Note the files of an entry of ``/v1/audit/entries``."""
        if entry["event"] not in entries.MODELS_BY_EVENT or not (entry["run_id"] and entry["task_id"]):
            return
        details = entries.parse_details(entry["event"], entry["extra"])
        map_index = -1 if entry["map_index"] is None else entry["map_index"]
        iteration = details.iteration if isinstance(details, entries.AboutRequest) else None
        ref = RequestRef(entry["dag_id"], entry["run_id"], entry["task_id"], map_index, iteration)
        if isinstance(details, entries.FilePart):
            self._add_file(ref, details.sha256, details.name)
            path = self._folder / f"part-{int(entry['id'])}"
            path.write_text(details.data, encoding="ascii", errors="replace")
            self._files[details.sha256].parts[details.part] = path
        elif isinstance(details, entries.AboutRequest):
            for file in _list_files(details):
                self._add_file(ref, file.sha256, file.name)
            values = [getattr(details, "params_input", None), details.question and details.question.values]
            for name in list_withheld_fields(values):
                warning = f"The file in {name!r} of {ref} is omitted, because that name marks a secret."
                if warning not in self.warnings:
                    self.warnings.append(warning)
        if isinstance(details, entries.Requested):
            self._pending_requests[ref] = None
        elif isinstance(details, entries.Closing):
            self._pending_requests.pop(ref, None)

    def write_files(self, archive: zipfile.ZipFile) -> Iterator[str]:
        """Add the files and their index, and yield the path of each file."""
        self._add_pending_files()
        index = []
        for sha256, sources in self._files.items():
            names = sources.list_names()
            path = None
            content = self._read_content(sha256, sources)
            if content is None:
                name, ref = names[0]
                self.warnings.append(f"{name!r} of {ref} cannot be read. Check its store.")
            else:
                path = f"files/{sha256}"
                archive.writestr(path, content)
                yield path
            index += [
                {"name": name, "request": str(ref), "path": path, "sha256": sha256} for name, ref in names
            ]
        archive.writestr("files.csv", _workbook.render_csv(dict.fromkeys(_INDEX_COLUMNS), index))

    def _add_file(self, ref: RequestRef, sha256: str, name: str | None) -> None:
        names = self._files[sha256].names.setdefault(ref, set())
        if name is not None:
            names.add(name)

    def _add_pending_files(self) -> None:
        """Ask the API server, because the entry of a new request does not list its files."""
        for ref in self._pending_requests:
            try:
                files = self._client.run(calls.list_files(ref))
            except RequestNotFound:
                continue
            for file in files:
                self._add_file(ref, file["sha256"], file["name"])

    def _read_content(self, sha256: str, sources: _FileSources) -> bytes | None:
        data = "".join(path.read_text(encoding="ascii") for _, path in sorted(sources.parts.items()))
        content = unpack_content(data, sha256)
        if content is not None:
            return content
        # The database has a large attachment only for the runs that still exist, which are the latest.
        for ref in reversed(sources.names):
            try:
                content = self._client.run(calls.download_file(ref, sha256))
            except RequestNotFound:
                continue
            if hashlib.sha256(content).hexdigest() != sha256:
                raise ServerUnreachable(f"The download of a file of {ref} does not match its SHA-256.")
            return content
        return None


def _list_files(details: entries.AboutRequest) -> list[entries.StoredFile | Upload]:
    files: list[entries.StoredFile | Upload | None] = []
    if isinstance(details, entries.Answer):
        files += [details.changes_file, *find_uploads(details.params_input)]
    if snapshot := details.question:
        files += [*snapshot.attachments, snapshot.file, read_extras(snapshot).body_file]
        if table := snapshot.table:
            files += [table.proposed, table.before]
            if table.patch or isinstance(details, entries.Closing):
                files += [table.released, table.patch]
    return [file for file in files if file is not None]
