"""The form field that takes a file."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff.hitl.fields.base import FieldType, Formats, InvalidInput, Path, dump_sorted_json
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.files import OBJECT_LIMITS, format_size
from airflow_handoff.hitl.uploads import Upload, parse_upload

FILE_SCHEMA = {"type": "object", "format": "file"}
#: A phone chooses the extension of a photo.
_JPEG_EXTENSIONS = (".jpg", ".jpeg")
_NOT_A_FILE = "upload a file, for example on the request page"


class FileType(FieldType):
    """An uploaded file. Its control has the value as JSON, which users never see."""

    control = "file"

    @property
    def extensions(self) -> list[str]:
        """The allowed endings of the name, in lower case. If there are none, any name is allowed."""
        extensions = [extension.lower() for extension in self.schema.get("extensions", ())]
        if not set(extensions).isdisjoint(_JPEG_EXTENSIONS):
            extensions += _JPEG_EXTENSIONS
        return list(dict.fromkeys(extensions))

    @property
    def max_bytes(self) -> int:
        """The size of the largest file."""
        return min(int(self.schema.get("maxBytes", OBJECT_LIMITS.file_bytes)), OBJECT_LIMITS.file_bytes)

    @property
    def size_problem(self) -> str:
        """The clause for a file that is too large."""
        return f"the file exceeds the limit of {format_size(self.max_bytes)}"

    def find_name_problem(self, name: str) -> str | None:
        """Return a clause if the field does not take a file of this name."""
        if self.extensions and not name.lower().endswith(tuple(self.extensions)):
            *others, last = (extension.lstrip(".").upper() for extension in self.extensions)
            names = f"{', '.join(others)} or {last}" if others else last
            return f"the field takes only {names} files"
        return None

    def find_size_problem(self, size: int) -> str | None:
        """Return a clause if the field does not take a file of this size."""
        if size == 0:
            return "the file is empty"
        return self.size_problem if size > self.max_bytes else None

    def format_hint(self, formats: Formats) -> str:
        """Return the allowed extensions and size."""
        return f"{', '.join(self.extensions) or 'Any file'}, up to {format_size(self.max_bytes)}."

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Yield the error of a value that is no file, or one that this field does not take."""
        if value is None and self.nullable:
            return
        upload = parse_upload(value)
        if upload is None:
            yield (), _NOT_A_FILE
        elif problem := self.find_name_problem(upload.name) or self.find_size_problem(upload.size):
            yield (), problem

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        return dump_sorted_json(value)

    def _parse(self, text: str, formats: Formats) -> Any:
        if (upload := parse_control_text(text)) is None:
            raise InvalidInput("Choose the file again")
        return upload.model_dump()


def parse_control_text(text: str) -> Upload | None:
    """Return the file in a file's control, or ``None`` if it has none."""
    try:
        return parse_upload(json.loads(text))
    except (ValueError, RecursionError):
        return None


def iter_leaf_types(types: Mapping[str, FieldType], prefix: str = "") -> Iterator[tuple[str, FieldType]]:
    """Yield the fields of a form. Those of nested models have names such as ``contract.signed``."""
    for name, kind in types.items():
        if isinstance(kind, Record):
            yield from iter_leaf_types(kind.members, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", kind
