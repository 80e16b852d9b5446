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
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

from airflow_handoff.bundles.footer import build_bundle_tail, read_footer, read_verified_manifest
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
from airflow_handoff.bundles.script import read_node_manifest, read_python_manifest
from airflow_handoff.exceptions import BundleError

Reader = Callable[[Path], "Bundle | None"]
#: The name of the manifest file in a Python archive.
ARCHIVE_MANIFEST = "airflow-metadata.yaml"


def read_executable(path: Path) -> Bundle | None:
    """Read an AFBNDL01 file and verify its digests."""
    return _read_bundle_file(path, _parse_executable)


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
    if not path.name.endswith(".mjs"):
        return None
    return _read_bundle_file(path, _parse_node_bundle)


def read_python_bundle(path: Path) -> Bundle | None:
    """Read a Python script, a ``.pyz`` archive with an ``airflow-metadata.yaml``, or an AFBNDL01 file."""
    if path.suffix == ".py":
        return _read_bundle_file(path, _parse_python_script)
    if path.suffix == ".pyz":
        return _read_bundle_file(path, _parse_python_archive)
    return _read_bundle_file(path, _parse_packed_python)


def read_jar_file(path: Path) -> Bundle | None:
    """Read a jar."""
    if path.suffix != ".jar":
        return None
    return _read_bundle_file(path, lambda stream, _: Bundle(path, "jar", read_jar(stream)))


#: The reader for each kind. The CLI and the coordinators use the same ones, so they share a cache.
READERS: Mapping[str, Reader] = {
    "executable": read_executable,
    "node": read_node_bundle,
    "python": read_python_bundle,
    "jar": read_jar_file,
}


def _read_bundle_file(path: Path, parse_stream: Callable[[BinaryIO, Path], Bundle | None]) -> Bundle | None:
    try:
        with path.open("rb") as stream:
            before = os.fstat(stream.fileno())
            bundle = parse_stream(stream, path)
            after = os.fstat(stream.fileno())
            # The ctime also changes if another process makes the file executable, or renames one over it.
            if (after.st_size, after.st_mtime_ns) != (before.st_size, before.st_mtime_ns):
                raise InvalidBundle("the file changed while it was read", "unchanged-while-read")
            return bundle
    except (InvalidBundle, OSError) as error:
        raise rejected(path, error) from error


def identity(found: os.stat_result) -> tuple[int, int, int, int, int]:
    """Return a key that changes when a file changes, without reading its content."""
    return (found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns)


def _parse_executable(stream: BinaryIO, path: Path) -> Bundle | None:
    file_stat = os.fstat(stream.fileno())
    footer = read_footer(stream, file_stat.st_size)
    if footer is None:
        return None
    metadata, digests = read_verified_manifest(stream, footer)
    return VerifiedBundle(path, "executable", metadata, digests)


def _parse_node_bundle(stream: BinaryIO, path: Path) -> Bundle | None:
    contents = read_node_manifest(stream)
    if contents is None:
        return None
    metadata, digests = contents
    if digests is None:
        return Bundle(path, "node", metadata)
    return VerifiedBundle(path, "node", metadata, digests)


def _parse_python_script(stream: BinaryIO, path: Path) -> Bundle | None:
    metadata = read_python_manifest(stream)
    if metadata is None:
        return None
    return Bundle(path, "python", metadata)


def _parse_packed_python(stream: BinaryIO, path: Path) -> Bundle | None:
    bundle = _parse_executable(stream, path)
    # Ignore executables in other languages that share the directory.
    if bundle is None or bundle.metadata.sdk.language != "python":
        return None
    return replace(bundle, kind="python")


def _parse_python_archive(stream: BinaryIO, path: Path) -> Bundle | None:
    try:
        with zipfile.ZipFile(stream) as archive, archive.open(ARCHIVE_MANIFEST) as member:
            content = member.read(MAX_MANIFEST + 1)
    except KeyError:
        return None
    except Exception as error:  # Each decompressor raises different exceptions.
        message = f"not a readable archive: {str(error) or type(error).__name__}"
        raise InvalidBundle(message, "archive-readable") from error
    return Bundle(path, "python", parse_manifest(content))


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
_STOP_LINES = {
    "perl": b"__END__",
    "ruby": b"__END__",
    **dict.fromkeys(("sh", "bash", "dash", "ksh", "zsh"), b"exit"),
}
_BINARY_MAGIC_NUMBERS = (b"\x7fELF", b"MZ", b"\xcf\xfa\xed\xfe", b"\xce\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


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
    if head.startswith(_BINARY_MAGIC_NUMBERS):
        return "native"
    if head.startswith(b"#!"):
        return "script"
    raise rejected(path, "not a program: expected a native binary or a script that starts with #!")


def is_program(path: Path) -> bool:
    """Return whether a file looks like something to pack, as opposed to a library or a Dag file."""
    if path.suffix in (".py", ".pyz", ".mjs", ".class", ".dylib", ".o") or ".so" in path.suffixes:
        return False
    try:
        return program_kind(path) == "native" or os.access(path, os.X_OK)
    except BundleError:
        return False


def last_line(path: Path) -> bytes | None:
    """
    Return the line to append to a script so that its interpreter stops before the manifest.

    :returns: Empty bytes for a binary, an archive or a script that already has the line, or ``None`` if the
        interpreter is unknown.
    """
    with path.open("rb") as stream:
        if stream.read(2) != b"#!" or zipfile.is_zipfile(path):
            return b""
        shebang_words = os.fsdecode(stream.readline()).split()
        interpreters = (Path(word).name.rstrip("0123456789.") for word in shebang_words)
        stop_line = next((_STOP_LINES[name] for name in interpreters if name in _STOP_LINES), None)
        if stop_line is None:
            return None
        line = b""
        for line in stream:
            if stop_line in line.splitlines():
                return b""
    return b"" if line.startswith(stop_line) else stop_line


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
    sdk_fields = {"language": sdk.language.lower() or "unknown", "version": sdk.version or "unknown"}
    required_fields = {"sdk": sdk.model_copy(update=sdk_fields), "source": metadata.source or binary.name}
    metadata = metadata.model_copy(update=required_fields)
    target.parent.mkdir(parents=True, exist_ok=True)
    descriptor, name = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    temporary_path = Path(name)
    try:
        with os.fdopen(descriptor, "wb+") as output:
            with binary.open("rb") as stream:
                shutil.copyfileobj(stream, output)
                footer = read_footer(stream, output.tell())
            if footer:
                output.truncate(footer.source_start)
            if stop_line := last_line(binary):
                output.seek(0, os.SEEK_END)
                output.write(b"\n" + stop_line + b"\n")
            output.seek(0)
            digest = hashlib.file_digest(output, "sha256")
            output.write(build_bundle_tail(digest.digest(), metadata, source))
        mode = binary.stat().st_mode
        temporary_path.chmod(0o755 | stat.S_IMODE(mode) & 0o777)
        temporary_path.replace(target)
    except (InvalidBundle, OSError) as error:
        temporary_path.unlink(missing_ok=True)
        raise rejected(target, error) from error
    bundle = read_executable(target)
    if not isinstance(bundle, VerifiedBundle):
        raise rejected(target, "the packed bundle could not be read back")
    return bundle
