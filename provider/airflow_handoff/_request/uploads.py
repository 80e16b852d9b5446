"""Store the attachments and tables of a request as XComs, which need no configuration and no shared disk."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._schema import formats, keys
from airflow_handoff._schema.file_parts import join_file_parts
from airflow_handoff.compat import comms
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.files import (
    MAX_ATTACHMENTS,
    MAX_FILE_BYTES,
    MAX_TOTAL_BYTES,
    MB,
    File,
    pack_content,
    unpack_content,
)
from airflow_handoff.hitl.question import find_json_problems

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

_MAX_NAME_CHARS = 200
#: The Base64 characters in one XCom. By default, nginx accepts 1 MB, and MySQL sorts rows of 256 KB.
_PART_CHARS = 100_000


def push_file(
    ti: RuntimeTaskInstanceProtocol, name: str, content: bytes, *, is_table: bool = False, cells: str = ""
) -> File:
    """Store a file. The plugin copies tables and small attachments to the audit log.

    :param cells: The text in which the inbox searches its rows.
    """
    file = File.from_content(name, content)
    data = pack_content(content)
    parts = [data[start : start + _PART_CHARS] for start in range(0, len(data), _PART_CHARS)]
    first_part = {"version": 1, "data": parts[0], "is_table": is_table, "name": name}
    if cells:
        first_part["cells"] = cells
    if len(parts) > 1:
        first_part |= {"version": formats.FILE.version, "parts": len(parts)}
    for number, part in enumerate(parts[1:], 1):
        value = {"version": formats.FILE.version, "data": part}
        comms.push_to_database(ti, keys.build_file_part_key(file.sha256, number), value)
    # The first part comes last, because the plugin reads the whole file when it sees that one.
    comms.push_to_database(ti, keys.build_file_part_key(file.sha256, 0), first_part)
    return file


def pull_file(ti: RuntimeTaskInstanceProtocol, file: File) -> bytes | None:
    """Return a file that this attempt has stored, or ``None`` if a part of it was deleted or changed."""
    data = join_file_parts(
        lambda number: comms.pull_from_database(ti, keys.build_file_part_key(file.sha256, number))
    )
    return unpack_content(data, file.sha256)


def store_attachments(ti: RuntimeTaskInstanceProtocol, attachments: object) -> tuple[File, ...]:
    """Read and store attachments.

    :raises InvalidQuestion: If one cannot be read, or they exceed a limit.
    """
    if attachments is None:
        return ()
    if not isinstance(attachments, Mapping):
        raise InvalidQuestion(
            f'"attachments" must map file names to their content, got {type(attachments).__name__}.'
        )
    if len(attachments) > MAX_ATTACHMENTS:
        raise InvalidQuestion(f"There are {len(attachments)} attachments. The limit is {MAX_ATTACHMENTS}.")
    contents = {}
    total_bytes = 0
    for name, source in attachments.items():
        if (
            not isinstance(name, str)
            or not 0 < len(name.strip()) <= _MAX_NAME_CHARS
            or find_json_problems(name)
        ):
            raise InvalidQuestion(
                f"The attachment name {name!r} must be text of 1 to {_MAX_NAME_CHARS} characters."
            )
        content = _read_attachment(name, source)
        contents[name] = content
        total_bytes += len(content)
        if len(content) > MAX_FILE_BYTES:
            raise InvalidQuestion(f"The attachment {name!r} exceeds the limit of {MAX_FILE_BYTES // MB} MB.")
        if total_bytes > MAX_TOTAL_BYTES:
            raise InvalidQuestion(
                f"With {name!r}, the attachments exceed the limit of {MAX_TOTAL_BYTES // MB} MB in all."
            )
    return tuple(push_file(ti, name, content) for name, content in contents.items())


def _read_attachment(name: str, source: Any) -> bytes:
    if isinstance(source, str):
        return source.encode(errors="replace")
    if isinstance(source, bytes | bytearray | memoryview):
        return bytes(source)
    if not hasattr(source, "open"):
        raise InvalidQuestion(
            f"The attachment {name!r} must be bytes, a string or a path object, got {type(source).__name__}."
        )
    try:
        with source.open("rb") as file:
            return bytes(file.read(MAX_FILE_BYTES + 1))
    except (FileNotFoundError, IsADirectoryError) as error:
        raise InvalidQuestion(f"The attachment {name!r} was not found: {source} is not a file.") from error
