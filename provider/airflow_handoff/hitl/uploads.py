"""The value that stands for an uploaded file in an answer or a result."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Annotated

from pydantic import Field, ValidationError

from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl.files import MAX_ATTACHMENTS, MB, OBJECT_LIMITS, File

_MAX_NAME_BYTES = 200
_MAX_EXTENSION_CHARS = 12
RUN_KEY = "uploaded_to"
_KEYS = {"name", "size", "sha256", RUN_KEY}
#: Control characters, line separators, surrogates, and the characters that change the direction of text.
_UNSAFE_CHARS = re.compile(r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


class Upload(File):
    """A file that a user has uploaded. It is always in ``[handoff] files_path``.

    :param uploaded_to: The run that has the object, as ``DAG_ID/RUN_ID``.
    """

    sha256: Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
    uploaded_to: str

    @classmethod
    def from_upload(cls, dag_id: str, run_id: str, name: str, content: bytes) -> Upload:
        """Describe *content*. The name must be the result of :func:`clean_name`."""
        return cls(**dict(File.from_content(name, content)), uploaded_to=f"{dag_id}/{run_id}")

    @property
    def run(self) -> tuple[str, str]:
        """The Dag ID and the run ID. Only the second can contain a slash."""
        dag_id, _, run_id = self.uploaded_to.partition("/")
        return dag_id, run_id

    @property
    def label(self) -> str:
        """The name, with enough to tell it from another file of that name."""
        return f"{clean_name(self.name)} ({self.readable_size}, SHA-256 {self.sha256[:8]})"


def clean_name(name: str) -> str:
    """Return a label for the name that a client has sent. A long one keeps its extension."""
    last_segment = re.split(r"[/\\]", name)[-1]
    name = re.sub(r"\A[\s.-]+", "", _UNSAFE_CHARS.sub("", last_segment)).rstrip()
    if len(name.encode()) <= _MAX_NAME_BYTES:
        return name or "file"
    _, dot, extension = name[-_MAX_EXTENSION_CHARS:].partition(".")
    ending = dot + extension
    return name.encode()[: _MAX_NAME_BYTES - len(ending.encode())].decode(errors="ignore") + ending


def parse_upload(value: object) -> Upload | None:
    """Return the file that a JSON value stands for, if it does."""
    if not isinstance(value, dict) or RUN_KEY not in value or value.keys() != _KEYS:
        return None
    try:
        return Upload.model_validate(value, strict=True)
    except ValidationError:
        return None


def format_upload(value: object) -> str | None:
    """Return the text for a JSON value that stands for a file, even a masked one, and otherwise ``None``."""
    if upload := parse_upload(value):
        return upload.label
    return MASK if _is_masked(value) else None


def _is_masked(value: object) -> bool:
    return isinstance(value, dict) and value.get("sha256") == MASK and value.keys() == _KEYS


def list_withheld_fields(value: object, name: str = "value") -> list[str]:
    """Return the keys in a JSON value whose file is masked as a secret, at any depth."""
    if _is_masked(value):
        return [name]
    if isinstance(value, dict):
        return [found for key, item in value.items() for found in list_withheld_fields(item, key)]
    items = value if isinstance(value, list) else ()
    return [found for item in items for found in list_withheld_fields(item, name)]


def is_upload(value: object) -> bool:
    """Return whether a Python value is an uploaded file, as a model or as JSON."""
    return isinstance(value, Upload) or parse_upload(value) is not None


def find_uploads(*values: object) -> list[Upload]:
    """Return the distinct files in JSON values, at any depth."""
    return list(dict.fromkeys(_iter_uploads(values)))


def _iter_uploads(value: object) -> Iterator[Upload]:
    if upload := parse_upload(value):
        yield upload
    elif isinstance(value, dict | list | tuple):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _iter_uploads(item)


def describe_excess(uploads: Sequence[Upload]) -> str | None:
    """Return a clause if the uploaded files of one request exceed the limits of its attachments."""
    if len(uploads) > MAX_ATTACHMENTS:
        return f"a request can have {MAX_ATTACHMENTS} uploaded files, but this one has {len(uploads)}"
    if sum(upload.size for upload in uploads) > OBJECT_LIMITS.total_bytes:
        return f"the uploaded files exceed the limit of {OBJECT_LIMITS.total_bytes // MB} MB in all"
    return None
