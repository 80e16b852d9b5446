"""List the files in a Python bundle, for ``handoff bundle inspect``."""

from __future__ import annotations

import mmap
import re
import zipfile
from typing import BinaryIO, cast

from airflow_handoff.bundles.footer import read_footer
from airflow_handoff.bundles.metadata import Bundle, rejected

#: The launcher of a bundle with several files, and the line that has the length of their archive.
_HEADER = re.compile(rb"(?:.*\n){3}# airflow-handoff-files 1 \S+ (\d+) \w+\n")
_MAX_HEADER_BYTES = 1024


def list_python_files(bundle: Bundle) -> dict[str, int]:
    """
    Return the unpacked size of each file by its path. A bundle of another language has none.

    :raises BundleError: If its archive is damaged.
    """
    if "python" not in (bundle.kind, bundle.metadata.sdk.language):
        return {}
    size = bundle.path.stat().st_size
    with bundle.path.open("rb") as stream:
        if header := _HEADER.match(stream.read(_MAX_HEADER_BYTES)):
            return _list_archive(bundle, stream, end=header.end() + int(header[1]))
        if footer := read_footer(stream, size):
            size = footer.metadata_start - footer.source_start
        elif bundle.path.suffix == ".pyz":
            return _list_archive(bundle, stream, end=size)
    return {bundle.metadata.source or bundle.path.name: size}


def _list_archive(bundle: Bundle, stream: BinaryIO, end: int) -> dict[str, int]:
    try:
        # A zip archive is read from its end, so the source and the manifest that follow must be hidden.
        with mmap.mmap(stream.fileno(), end, access=mmap.ACCESS_READ) as region:
            members = zipfile.ZipFile(cast("BinaryIO", region)).infolist()
    except (zipfile.BadZipFile, ValueError, OverflowError) as error:
        raise rejected(bundle.path, f"its files cannot be listed: {error}") from error
    return {member.filename: member.file_size for member in members if not member.is_dir()}
