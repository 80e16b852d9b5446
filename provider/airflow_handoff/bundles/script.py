"""
Read Node.js bundles and Python scripts, which embed their manifest in a comment.

* Node.js, published SDK: the first line is ``//# airflowMetadata=`` followed by the base64 manifest.
* Node.js, next revision: the first line is ``//# airflowBundle=`` followed by a JSON layout with the byte
  range and SHA-256 of the manifest, each embedded source and the code. The second line contains the manifest
  as JSON.
* Python: one of the first five lines is ``# airflowMetadata=`` followed by the base64 or JSON manifest.
"""

from __future__ import annotations

import base64
import itertools
import os
from collections.abc import Mapping
from typing import Any, BinaryIO, NamedTuple

from airflow_handoff._utils.textfile import load_json
from airflow_handoff.bundles.hashing import hash_range
from airflow_handoff.bundles.metadata import MAX_MANIFEST, BundleMetadata, InvalidBundle, parse_manifest

NODE_MANIFEST_PREFIX = b"//# airflowMetadata="
#: The checks that ``handoff bundle verify`` shows, in order.
LINE_RULES = ("line-length", "manifest-base64", "manifest-valid")
LAYOUT_RULES = ("line-length", "layout-valid", "manifest-place", "regions-cover")
NODE_LAYOUT_PREFIX = b"//# airflowBundle="
PYTHON_MANIFEST_PREFIX = b"# airflowMetadata="
#: The number of lines to search, which allows for a shebang, an encoding and a license line.
MAX_PYTHON_HEADER_LINES = 5


class Region(NamedTuple):
    """
    A byte range and its digest.

    :param start: The start offset.
    :param end: The end offset, exclusive.
    :param sha256: The lowercase hex digest.
    """

    name: str
    start: int
    end: int
    sha256: str


def read_node_manifest(stream: BinaryIO) -> tuple[BundleMetadata, Mapping[str, str] | None] | None:
    """
    Read a Node.js bundle in either version of the format.

    :param stream: The file, positioned at its start.
    :returns: The manifest and the verified hex digests by region (``None`` in the older format), or ``None``
        if the file is not a bundle.
    :raises InvalidBundle: If the bundle is invalid.
    """
    line = stream.readline(MAX_MANIFEST + 1)
    if line.startswith(NODE_MANIFEST_PREFIX):
        encoded_manifest = _validate_and_strip_line(line).removeprefix(NODE_MANIFEST_PREFIX)
        return parse_manifest(_decode_base64(encoded_manifest)), None
    if not line.startswith(NODE_LAYOUT_PREFIX):
        return None
    regions = _parse_layout(_validate_and_strip_line(line).removeprefix(NODE_LAYOUT_PREFIX))
    manifest_line = _validate_and_strip_line(stream.readline(MAX_MANIFEST + 1))
    if not manifest_line.startswith(NODE_MANIFEST_PREFIX):
        raise InvalidBundle("the line after the layout must be the manifest", "manifest-place")
    start = len(line) + len(NODE_MANIFEST_PREFIX)
    manifest = manifest_line.removeprefix(NODE_MANIFEST_PREFIX)
    if (regions[0].start, regions[0].end) != (start, start + len(manifest)):
        raise InvalidBundle("the manifest is not at the offset given in the layout", "manifest-place")
    _check_regions_cover_file(stream, regions)
    digests = {region.name: _verify_region_digest(stream, region) for region in regions}
    return parse_manifest(manifest), digests


def read_python_manifest(stream: BinaryIO) -> BundleMetadata | None:
    """
    Read the manifest of a Python script, or return ``None`` if it has none.

    :param stream: The file, positioned at its start.
    :raises InvalidBundle: If the manifest is invalid.
    """
    for _ in range(MAX_PYTHON_HEADER_LINES):
        line = stream.readline(MAX_MANIFEST + 1)
        if line.startswith(PYTHON_MANIFEST_PREFIX):
            content = _validate_and_strip_line(line).removeprefix(PYTHON_MANIFEST_PREFIX).strip()
            if not content.startswith(b"{"):
                content = _decode_base64(content)
            return parse_manifest(content)
    return None


def _validate_and_strip_line(line: bytes) -> bytes:
    if len(line) > MAX_MANIFEST:
        message = f"a manifest line must be at most {MAX_MANIFEST} bytes"
        raise InvalidBundle(message, "line-length")
    return line.rstrip(b"\r\n")


def _decode_base64(content: bytes) -> bytes:
    try:
        return base64.b64decode(content.strip(), validate=True)
    except ValueError as error:
        raise InvalidBundle(f"the manifest is not base64: {error}", "manifest-base64") from error


def _parse_layout(content: bytes) -> list[Region]:
    try:
        data = load_json(content)
    except (ValueError, RecursionError) as error:
        raise InvalidBundle(f"the layout is not JSON: {error}", "layout-valid") from error
    if not isinstance(data, dict) or not isinstance(data.get("sources"), list):
        raise InvalidBundle("the layout must be a mapping with metadata, sources and code", "layout-valid")
    sources = []
    for source in data["sources"]:
        path = source.get("path") if isinstance(source, dict) else "?"
        sources.append(_parse_region(f"source {path}", source))
    return [
        _parse_region("manifest", data.get("metadata")),
        *sources,
        _parse_region("code", data.get("code")),
    ]


def _parse_region(name: str, data: Any) -> Region:
    try:
        region = Region(name, int(data["start"], 16), int(data["end"], 16), str(data["sha256"]))
    except (TypeError, KeyError, ValueError) as error:
        message = f"the layout's {name} needs start and end in hexadecimal, and sha256"
        raise InvalidBundle(message, "layout-valid") from error
    if not 0 <= region.start < region.end or len(region.sha256) != 64:
        raise InvalidBundle(f"the layout's {name} is not a byte range with a SHA-256", "layout-valid")
    return region


def _check_regions_cover_file(stream: BinaryIO, regions: list[Region]) -> None:
    """Check that the regions are contiguous up to the end of the file, so that digests cover all code."""
    size = stream.seek(0, os.SEEK_END)
    if regions[-1].end != size or any(region.end > size for region in regions):
        raise InvalidBundle("the layout's code does not reach to the end of the file", "regions-cover")
    for previous, current in itertools.pairwise(regions):
        if current.start <= previous.end:
            raise InvalidBundle(f"the layout's {current.name} overlaps {previous.name}", "regions-cover")
        gap = _read_range(stream, previous.end, current.start)
        opener = b""
        if current.name != "code":
            source_path = current.name.removeprefix("source ")
            opener = f"/*# airflowSource:{source_path}\n".encode()
        closer = b"\n" if previous.name == "manifest" else b"\n#*/\n"
        if gap != closer + opener:
            raise InvalidBundle(
                f"no digest covers the content between {previous.name} and {current.name}",
                "regions-cover",
            )
        if current.name != "code" and b"*/" in _read_range(stream, current.start, current.end):
            message = f"{current.name} closes its comment early and would be executed"
            raise InvalidBundle(message, "regions-cover")


def _read_range(stream: BinaryIO, start: int, end: int) -> bytes:
    stream.seek(start)
    return stream.read(end - start)


def _verify_region_digest(stream: BinaryIO, region: Region) -> str:
    if hash_range(stream, region.start, region.end) != region.sha256:
        raise InvalidBundle(
            f"the {region.name} was changed after packing: its SHA-256 differs; pack it again",
            f"{region.name}-digest",
        )
    return region.sha256
