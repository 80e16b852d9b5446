"""Store the files of a request as XComs, which need no configuration, or else in ``[handoff] files_path``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff._schema import formats, keys
from airflow_handoff._schema.file_parts import join_file_parts
from airflow_handoff.compat import comms, secrets, settings
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.files import (
    DATABASE_LIMITS,
    MAX_ATTACHMENTS,
    MB,
    OBJECT_LIMITS,
    File,
    SizeLimits,
    pack_content,
    unpack_content,
)
from airflow_handoff.hitl.question import find_json_problems

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

_MAX_NAME_CHARS = 200
#: The Base64 characters in one XCom. By default, nginx accepts 1 MB, and MySQL sorts rows of 256 KB.
_PART_CHARS = 100_000
#: A string up to this length stays in the database, so that a review of texts never needs the store.
_MAX_SHORT_TEXT_CHARS = 20_000


class _Attachment(NamedTuple):
    """An attachment that has been read.

    :param label: Its name for error messages, with its source if that is a path.
    """

    name: str
    label: str
    content: bytes
    is_text: bool = False
    is_short_text: bool = False


class StoredAttachments(NamedTuple):
    """The attachments of a request.

    :param real_hashes: For the SHA-256 of each text with a masked secret, that of the real text.
    """

    files: tuple[File, ...]
    real_hashes: dict[str, str]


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


def store_attachments(ti: RuntimeTaskInstanceProtocol, attachments: object) -> StoredAttachments:
    """Read and store the attachments that a Dag has given. Known secrets in a string are masked.

    :raises InvalidQuestion: If one cannot be read, or they exceed a limit.
    :raises StoreUnavailable: If ``[handoff] files_path`` does not work.
    """
    if attachments is None:
        return StoredAttachments((), {})
    real_attachments = _read_attachments(attachments)
    loaded = list(map(_mask_text, real_attachments))
    has_store = bool(settings.get_text("files_path"))
    if excess := _describe_excess(loaded, OBJECT_LIMITS if has_store else DATABASE_LIMITS):
        if not _describe_excess(loaded, OBJECT_LIMITS):
            excess += (
                f" With the setting [handoff] files_path, the limits are {OBJECT_LIMITS.file_bytes // MB} MB "
                f"for a file and {OBJECT_LIMITS.total_bytes // MB} MB in all."
            )
        raise InvalidQuestion(excess)
    files = tuple(_push_attachment(ti, attachment, has_store=has_store) for attachment in loaded)
    real_hashes = {
        file.sha256: File.from_content(real.name, real.content).sha256
        for file, shown, real in zip(files, loaded, real_attachments, strict=True)
        if shown.content != real.content
    }
    return StoredAttachments(files, real_hashes)


def _mask_text(attachment: _Attachment) -> _Attachment:
    if not attachment.is_text:
        return attachment
    return attachment._replace(content=secrets.redact_in_task(attachment.content.decode()).encode())


def store_comparison_files(ti: RuntimeTaskInstanceProtocol, texts: Mapping[str, str]) -> tuple[File, ...]:
    """Store the attachments that show ``before``. They are always in the database.

    :raises InvalidQuestion: If they exceed a limit.
    """
    loaded = _read_attachments(texts)
    if excess := _describe_excess(loaded, DATABASE_LIMITS):
        raise InvalidQuestion(excess)
    return tuple(push_file(ti, attachment.name, attachment.content) for attachment in loaded)


def _push_attachment(ti: RuntimeTaskInstanceProtocol, attachment: _Attachment, *, has_store: bool) -> File:
    if attachment.is_short_text or not has_store:
        return push_file(ti, attachment.name, attachment.content)
    from airflow_handoff._request.files.object_uploads import push_object

    return push_object(ti, attachment.name, attachment.content)


def _describe_excess(attachments: Sequence[_Attachment], limits: SizeLimits) -> str | None:
    total_bytes = 0
    for attachment in attachments:
        total_bytes += len(attachment.content)
        if len(attachment.content) > limits.file_bytes:
            return f"The attachment {attachment.label} exceeds the limit of {limits.file_bytes // MB} MB."
        if total_bytes > limits.total_bytes:
            return (
                f"With {attachment.label}, the attachments exceed the limit of "
                f"{limits.total_bytes // MB} MB in all."
            )
    return None


def _read_attachments(attachments: object) -> list[_Attachment]:
    """Read attachments, but none after the one that exceeds the highest limits."""
    if not isinstance(attachments, Mapping):
        raise InvalidQuestion(
            f'"attachments" must map file names to their content, got {type(attachments).__name__}.'
        )
    if len(attachments) > MAX_ATTACHMENTS:
        raise InvalidQuestion(f"There are {len(attachments)} attachments. The limit is {MAX_ATTACHMENTS}.")
    loaded = []
    for name, source in attachments.items():
        if (
            not isinstance(name, str)
            or not 0 < len(name.strip()) <= _MAX_NAME_CHARS
            or find_json_problems(name)
        ):
            raise InvalidQuestion(
                f"The attachment name {name!r} must be text of 1 to {_MAX_NAME_CHARS} characters."
            )
        loaded.append(_read_attachment(name, source))
        if _describe_excess(loaded, OBJECT_LIMITS):
            break
    return loaded


def _read_attachment(name: str, source: Any) -> _Attachment:
    if isinstance(source, str):
        is_short = len(source) <= _MAX_SHORT_TEXT_CHARS
        content = source.encode(errors="replace")
        return _Attachment(name, repr(name), content, is_text=True, is_short_text=is_short)
    if isinstance(source, bytes | bytearray | memoryview):
        return _Attachment(name, repr(name), bytes(source))
    if not hasattr(source, "open"):
        raise InvalidQuestion(
            f"The attachment {name!r} must be bytes, a string or a path object, got {type(source).__name__}."
        )
    try:
        with source.open("rb") as file:
            content = bytes(file.read(OBJECT_LIMITS.file_bytes + 1))
    except (FileNotFoundError, IsADirectoryError) as error:
        raise InvalidQuestion(f"The attachment {name!r} was not found: {source} is not a file.") from error
    return _Attachment(name, f"{name!r} (from {source})", content)
