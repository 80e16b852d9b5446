"""Keep attachments in a directory."""

from __future__ import annotations

from random import Random

from tests.model.reviews import Review

from airflow_handoff._request.files import file_checks
from airflow_handoff._store import objects
from airflow_handoff.decorators import Question

SETTING = "AIRFLOW__HANDOFF__FILES_PATH"
SCAN = b"\xff\xd8\xff" + Random(1).randbytes(1_300_000)


class Store:
    """The directory, with the reads of the API server."""

    def __init__(self, root, monkeypatch):
        self.root, self.reads, self.is_down = root, [], False
        read_object, read_beginning = objects.read_object, objects._read_beginning

        def read_unless_down(*arguments):
            if self.is_down:
                raise ConnectionRefusedError("secret-host.example.org")
            return read_beginning(*arguments)

        monkeypatch.setenv(SETTING, f"file://{root}")
        monkeypatch.setattr(objects, "_read_beginning", read_unless_down)
        monkeypatch.setattr(objects, "read_object", lambda *a: self.reads.append(a) or read_object(*a))
        monkeypatch.setattr(file_checks, "_PAUSE_SECONDS", 0)

    def list_files(self):
        """Return the stored files."""
        return [path for path in self.root.rglob("*") if path.is_file()]


def review_scan(airflow, **arguments):
    """Start a review with a large attachment."""
    return Review(airflow, Question(result="Pay", attachments={"scan.jpg": SCAN}), **arguments)
