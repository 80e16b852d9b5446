"""
Readers for each bundle format, and the packer for executables.

A reader takes a path and returns a :class:`~airflow_handoff.bundles.metadata.Bundle`, or ``None`` if the file
is not a bundle of its kind. It raises :class:`~airflow_handoff.exceptions.BundleError` if the bundle is
invalid.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
import tempfile
import zipfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import BinaryIO

from airflow_handoff.bundles.footer import read_footer, read_verified, write_tail
from airflow_handoff.bundles.jar import read_jar
from airflow_handoff.bundles.metadata import (
    MAX_MANIFEST,
    Bundle,
    BundleMetadata,
    InvalidBundle,
    VerifiedBundle,
    parse_manifest,
    rejected,
)
from airflow_handoff.bundles.script import read_node, read_python

Reader = Callable[[Path], "Bundle | None"]
#: The name of the manifest file in a Python archive.
ARCHIVE_MANIFEST = "airflow-metadata.yaml"
_CHUNK = 1024 * 1024


def read_executable(path: Path) -> Bundle | None:
    """Read an AFBNDL01 file and verify its digests."""
    return _open(path, _executable)


def make_executable(path: Path) -> None:
    """
    Add the execute permission if it is missing, because object stores do not preserve it.

    :raises BundleError: If the mode cannot be changed.
    """
    try:
        if not os.access(path, os.X_OK):
            path.chmod(path.stat().st_mode | stat.S_IXUSR)
    except OSError as error:
        raise rejected(path, f"the file is not executable ({error.strerror}): run chmod +x") from error


def read_node_bundle(path: Path) -> Bundle | None:
    """Read a Node.js bundle (``.mjs``) in either version of the format."""
    return _open(path, _node) if path.name.endswith(".mjs") else None


def read_python_bundle(path: Path) -> Bundle | None:
    """Read a Python script, a ``.pyz`` archive with an ``airflow-metadata.yaml``, or an AFBNDL01 file."""
    return _open(path, {".py": _python, ".pyz": _archive}.get(path.suffix, _packed_python))


def read_jar_file(path: Path) -> Bundle | None:
    """Read a jar."""
    return _open(path, _jar) if path.suffix == ".jar" else None


#: The reader for each kind. The CLI and the coordinators use the same ones, so they share a cache.
READERS: Mapping[str, Reader] = {
    "executable": read_executable,
    "node": read_node_bundle,
    "python": read_python_bundle,
    "jar": read_jar_file,
}


def _open(path: Path, read: Callable[[BinaryIO, Path], Bundle | None]) -> Bundle | None:
    try:
        with path.open("rb") as stream:
            before = identity(os.fstat(stream.fileno()))
            bundle = read(stream, path)
            if identity(os.fstat(stream.fileno())) != before:
                raise InvalidBundle("the file changed while it was read", "unchanged-while-read")
            return bundle
    except (InvalidBundle, OSError) as error:
        raise rejected(path, error) from error


def identity(found: os.stat_result) -> tuple[int, int, int, int, int]:
    """Return a key that changes when a file changes, without reading its content."""
    return (found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns)


def _executable(stream: BinaryIO, path: Path) -> Bundle | None:
    found = os.fstat(stream.fileno())
    footer = read_footer(stream, found.st_size)
    if footer is None:
        return None
    metadata, digests = read_verified(stream, footer)
    return VerifiedBundle(path, "executable", metadata, digests)


def _node(stream: BinaryIO, path: Path) -> Bundle | None:
    found = read_node(stream)
    if found is None:
        return None
    metadata, digests = found
    return (
        Bundle(path, "node", metadata) if digests is None else VerifiedBundle(path, "node", metadata, digests)
    )


def _python(stream: BinaryIO, path: Path) -> Bundle | None:
    metadata = read_python(stream)
    return None if metadata is None else Bundle(path, "python", metadata)


def _packed_python(stream: BinaryIO, path: Path) -> Bundle | None:
    footer = read_footer(stream, os.fstat(stream.fileno()).st_size)
    if footer is None:
        return None
    metadata, digests = read_verified(stream, footer)
    # Ignore executables in other languages that share the directory.
    return VerifiedBundle(path, "python", metadata, digests) if metadata.sdk.language == "python" else None


def _archive(stream: BinaryIO, path: Path) -> Bundle | None:
    try:
        with zipfile.ZipFile(stream) as archive, archive.open(ARCHIVE_MANIFEST) as member:
            content = member.read(MAX_MANIFEST + 1)
    except KeyError:
        return None
    except Exception as error:  # Each decompressor raises different exceptions.
        message = f"not a readable archive: {error or type(error).__name__}"
        raise InvalidBundle(message, "archive-readable") from error
    return Bundle(path, "python", parse_manifest(content))


def _jar(stream: BinaryIO, path: Path) -> Bundle | None:
    return Bundle(path, "jar", read_jar(stream))


def read_any(path: Path) -> Bundle:
    """
    Read a bundle of any kind.

    :raises BundleError: If the file is not a valid bundle.
    """
    for reader in READERS.values():
        bundle = reader(path)
        if bundle is not None:
            return bundle
    raise rejected(path, "not a bundle; create one with `handoff bundle pack`")


#: The line that stops each interpreter before it reaches the appended manifest.
_LAST_LINES = {
    "perl": b"__END__",
    "ruby": b"__END__",
    **dict.fromkeys(("sh", "bash", "dash", "ksh", "zsh"), b"exit"),
}
_NATIVE = (b"\x7fELF", b"MZ", b"\xcf\xfa\xed\xfe", b"\xce\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def program_kind(path: Path) -> str:
    """
    Return ``native`` for a binary, or ``script`` for a file with a shebang line.

    :raises BundleError: If the file is neither.
    """
    try:
        with path.open("rb") as stream:
            head = stream.read(4)
    except OSError as error:
        raise rejected(path, f"cannot be read: {error.strerror}") from error
    if head.startswith(_NATIVE):
        return "native"
    if head.startswith(b"#!"):
        return "script"
    raise rejected(path, "not a program: expected a native binary or a script that starts with #!")


def last_line(path: Path) -> bytes | None:
    """
    Return the line to append to a script so that its interpreter stops before the manifest.

    :returns: Empty bytes for a binary, an archive or a script that already has the line, or ``None`` if the
        interpreter is unknown.
    """
    with path.open("rb") as stream:
        if stream.read(2) != b"#!" or zipfile.is_zipfile(path):
            return b""
        words = os.fsdecode(stream.readline()).split()
        lines = stream.read().splitlines()
    names = (Path(word).name.rstrip("0123456789.") for word in words)
    line = next((_LAST_LINES[name] for name in names if name in _LAST_LINES), None)
    return b"" if line and (line in lines or (lines[-1:] and lines[-1].startswith(line))) else line


def pack_executable(
    binary: Path, target: Path, metadata: BundleMetadata, source: bytes = b""
) -> VerifiedBundle:
    """
    Pack a native binary, or a script that starts with ``#!``, into an AFBNDL01 file.

    If the binary is already packed, its source and manifest are replaced. Fields that Airflow's manifest
    schema requires get defaults if *metadata* omits them.

    :param target: The output file, which is replaced atomically and marked as executable.
    :param source: The UTF-8 source to show in Airflow's code view.
    :returns: The bundle, read back from the output.
    :raises BundleError: If the output cannot be written or verified.
    """
    sdk = metadata.sdk
    named = {"language": sdk.language.lower() or "unknown", "version": sdk.version or "unknown"}
    complete = {"sdk": sdk.model_copy(update=named), "source": metadata.source or binary.name}
    metadata = metadata.model_copy(update=complete)
    target.parent.mkdir(parents=True, exist_ok=True)
    descriptor, name = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    temporary = Path(name)
    try:
        with os.fdopen(descriptor, "wb+") as out:
            with binary.open("rb") as stream:
                shutil.copyfileobj(stream, out)
                footer = read_footer(stream, out.tell())
            if footer:
                out.truncate(footer.source_start)
            if line := last_line(binary):
                out.seek(0, os.SEEK_END)
                out.write(b"\n" + line + b"\n")
            out.seek(0)
            digest = hashlib.sha256()
            while chunk := out.read(_CHUNK):
                digest.update(chunk)
            out.write(write_tail(digest.digest(), metadata, source))
        mode = binary.stat().st_mode
        temporary.chmod(0o755 | stat.S_IMODE(mode) & 0o777)
        temporary.replace(target)
    except (InvalidBundle, OSError) as error:
        temporary.unlink(missing_ok=True)
        raise rejected(target, error) from error
    bundle = read_executable(target)
    if not isinstance(bundle, VerifiedBundle):
        raise rejected(target, "the packed bundle could not be read back")
    return bundle
