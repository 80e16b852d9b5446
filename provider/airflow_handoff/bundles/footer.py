"""
The AFBNDL01 format: an executable followed by its source, its manifest and a digest.

This is the format that Airflow 3.3 reads. Handoff adds two digests that Airflow ignores: a manifest field for
the embedded source, and a comment on the manifest's last line for the manifest itself.
"""

from __future__ import annotations

import hashlib
import re
import struct
from collections.abc import Mapping
from typing import BinaryIO, NamedTuple

from airflow_handoff.bundles.hashing import hash_range
from airflow_handoff.bundles.metadata import (
    MAX_MANIFEST,
    BundleMetadata,
    InvalidBundle,
    parse_manifest,
    write_manifest,
)

MAGIC = b"AFBNDL01"
VERSION = 1
TRAILER = struct.Struct("<III32s12s8s")
MANIFEST_DIGEST_PATTERN = re.compile(rb"(?:\A|\n)# manifest-sha256: ([0-9a-f]{64})\n?\Z")


class Footer(NamedTuple):
    """
    The byte offsets of the regions of a bundle.

    :param source_start: The end of the binary.
    :param metadata_start: The end of the source.
    :param trailer_start: The end of the manifest.
    :param binary_sha256: The digest recorded in the trailer.
    """

    source_start: int
    metadata_start: int
    trailer_start: int
    binary_sha256: bytes


def read_footer(stream: BinaryIO, size: int) -> Footer | None:
    """
    Read the trailer of a file, or return ``None`` if the file is not a bundle.

    :param stream: The file, at any position.
    :param size: The file size in bytes.
    :raises InvalidBundle: If the trailer is invalid.
    """
    if size < TRAILER.size:
        return None
    stream.seek(size - TRAILER.size)
    trailer = stream.read(TRAILER.size)
    if len(trailer) != TRAILER.size or not trailer.endswith(MAGIC):
        return None
    source_length, metadata_length, version, digest, reserved, _ = TRAILER.unpack(trailer)
    if version != VERSION:
        raise InvalidBundle(f"expected footer version {VERSION}, got {version}")
    if any(reserved):
        raise InvalidBundle("the reserved bytes of the trailer must be zero")
    content_length = size - TRAILER.size
    if source_length + metadata_length > content_length:
        declared_length = source_length + metadata_length
        raise InvalidBundle(
            f"the source and manifest lengths total {declared_length} bytes, "
            f"but only {content_length} precede the trailer"
        )
    if source_length + metadata_length == content_length:
        raise InvalidBundle("there is no executable before the source and the manifest")
    metadata_start = content_length - metadata_length
    return Footer(metadata_start - source_length, metadata_start, content_length, digest)


def read_verified_manifest(stream: BinaryIO, footer: Footer) -> tuple[BundleMetadata, Mapping[str, str]]:
    """
    Verify all digests in a bundle and read its manifest.

    :returns: The manifest and the verified hex digests by region.
    :raises InvalidBundle: On the first error.
    """
    binary_digest = hash_range(stream, 0, footer.source_start)
    digests = {"binary": _verify_digest("binary", footer.binary_sha256.hex(), binary_digest)}
    length = footer.trailer_start - footer.metadata_start
    if length > MAX_MANIFEST:
        raise InvalidBundle(f"the manifest must be at most {MAX_MANIFEST} bytes, got {length}")
    stream.seek(footer.metadata_start)
    manifest = stream.read(length)
    digest_match = MANIFEST_DIGEST_PATTERN.search(manifest)
    if digest_match:
        body = manifest[: digest_match.start(1) - len(b"# manifest-sha256: ")]
        recorded_digest = digest_match[1].decode()
        digests["manifest"] = _verify_digest("manifest", recorded_digest, hashlib.sha256(body).hexdigest())
    metadata = parse_manifest(manifest)
    if metadata.source_sha256:
        if not digest_match:
            raise InvalidBundle(
                "the manifest was changed after packing: the digest on its last line is missing"
            )
        actual = hash_range(stream, footer.source_start, footer.metadata_start)
        digests["source"] = _verify_digest("source", metadata.source_sha256, actual)
    return metadata, digests


def build_bundle_tail(binary_sha256: bytes, metadata: BundleMetadata, source: bytes = b"") -> bytes:
    """
    Return the source, manifest and trailer to append to a binary.

    :param binary_sha256: The 32-byte digest of the binary.
    :param source: The UTF-8 source to embed.
    :raises InvalidBundle: If the metadata is invalid or the source is not UTF-8.
    """
    try:
        source.decode()
    except UnicodeDecodeError as error:
        raise InvalidBundle(f"the source is not UTF-8: {error}") from error
    digest = hashlib.sha256(source).hexdigest()
    region = {"path": metadata.entrypoint_path, "offset": 0, "length": len(source), "sha256": digest}
    sources = (region,) if source and metadata.defines_dags else ()
    packed_metadata = metadata.model_copy(update={"source_sha256": digest, "sources": sources})
    body = write_manifest(packed_metadata)
    manifest = body + b"# manifest-sha256: " + hashlib.sha256(body).hexdigest().encode() + b"\n"
    parse_manifest(manifest)
    trailer = TRAILER.pack(len(source), len(manifest), VERSION, binary_sha256, bytes(12), MAGIC)
    return source + manifest + trailer


def _verify_digest(region: str, expected: str, actual: str) -> str:
    if actual != expected:
        raise InvalidBundle(
            f"the {region} was changed after packing: expected SHA-256 {expected[:16]}..., got "
            f"{actual[:16]}...; pack it again"
        )
    return actual
