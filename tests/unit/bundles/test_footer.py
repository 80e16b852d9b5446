"""Test packing and reading the AFBNDL01 format."""

from __future__ import annotations

import io
import struct
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.bundles.artifacts import executable, metadata

from airflow_handoff.bundles.footer import (
    MAGIC,
    TRAILER,
    build_bundle_tail,
    read_footer,
    read_verified_manifest,
)
from airflow_handoff.bundles.metadata import InvalidBundle, VerifiedBundle
from airflow_handoff.bundles.readers import pack_executable, read_executable, read_python_bundle
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.exceptions import BundleError


def test_trailer_has_the_documented_layout(tmp_path: Path) -> None:
    """Every field lies at its offset, and the digest is of the binary alone."""
    data = executable(tmp_path / "b", "d").read_bytes()
    trailer = data[-64:]
    source_length, manifest_length, version = struct.unpack_from("<III", trailer)
    assert (source_length, version, trailer[44:56], trailer[56:]) == (10, 1, bytes(12), b"AFBNDL01")
    assert data[-64 - manifest_length - source_length :].startswith(b"int main;\n")
    assert b"supervisor_schema_version: '2026-06-16'" in data[-64 - manifest_length :]


def test_round_trip(tmp_path: Path) -> None:
    """The metadata is preserved, and all three digests are verified."""
    bundle = read_executable(executable(tmp_path / "b", "d", "e"))
    assert isinstance(bundle, VerifiedBundle)
    assert sorted(bundle.digests) == ["binary", "manifest", "source"]
    assert bundle.metadata.dags == metadata("d", "e").dags
    assert (bundle.kind, bundle.metadata.schema_version, bundle.metadata.source) == (
        "executable",
        "2026-06-16",
        "main.c",
    )


def test_packing_again_replaces_the_old_regions(tmp_path: Path) -> None:
    """A bundle can be packed from a bundle, in place, and does not grow."""
    path = executable(tmp_path / "b", "d")
    before = path.read_bytes()
    pack_executable(path, path, metadata("e"), b"int main;\n")
    bundle = read_executable(path)
    assert bundle is not None
    assert list(bundle.metadata.dags) == ["e"]
    assert len(path.read_bytes()) == len(before)
    assert path.stat().st_mode & 0o111 == 0o111
    assert [entry.name for entry in tmp_path.iterdir()] == ["b"]


def rewrite(path: Path, change: Callable[[bytes], bytes]) -> None:
    """Change the bytes of a file."""
    path.write_bytes(change(path.read_bytes()))


def trailer(data: bytes, offset: int, new: bytes) -> bytes:
    """Return the file with some bytes of its trailer replaced."""
    at = len(data) - 64 + offset
    return data[:at] + new + data[at + len(new) :]


def with_manifest(data: bytes, manifest: bytes) -> bytes:
    """Return the file with another manifest."""
    old = struct.unpack_from("<I", data, len(data) - 60)[0]
    moved = data[: len(data) - 64 - old] + manifest + data[-64:]
    return trailer(moved, 4, struct.pack("<I", len(manifest)))


UNQUOTED = b"sdk: {supervisor_schema_version: 2026-06-16}\ndags: {d: {tasks: [one]}}\n"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda data: b"?" + data[1:], "the binary was changed after packing"),
        (lambda data: trailer(data, 12, b"\0\0"), "the binary was changed after packing"),
        (lambda data: trailer(data, 8, struct.pack("<I", 2)), "footer version 1, got 2"),
        (lambda data: trailer(data, 44, b"\1"), "reserved bytes"),
        (lambda data: trailer(data, 0, b"\xff\xff\xff\xff"), "precede the trailer"),
        (lambda data: trailer(data[-64 - 80 :], 0, struct.pack("<II", 40, 40)), "no executable before"),
        (lambda data: with_manifest(data, b"[1]"), "got a list"),
        (lambda data: with_manifest(data, b"{"), "not YAML"),
        (lambda data: with_manifest(data, b"\xff"), "not UTF-8"),
        (lambda data: with_manifest(data, b""), "got nothing"),
        (lambda data: with_manifest(data, UNQUOTED), "quotes, got 2026-06-16"),
        (lambda data: with_manifest(data, b"dags: {d: {}}"), "no sdk.supervisor_schema_version"),
        (lambda data: with_manifest(data, b"sdk: {supervisor_schema_version: '2026-06-16'}"), "no Dags"),
        (
            lambda data: with_manifest(data, b"airflow_bundle_metadata_version: '2.0'"),
            "1.0, got 2.0",
        ),
    ],
)
def test_rejected_bundle(tmp_path: Path, change: Callable[[bytes], bytes], reason: str) -> None:
    """Every error names the file and the reason."""
    path = executable(tmp_path / "b", "d")
    rewrite(path, change)
    with pytest.raises(BundleError, match=reason) as caught:
        read_executable(path)
    assert caught.value.path == str(path)


def test_bundle_without_execute_bit_is_readable(tmp_path: Path) -> None:
    """Object stores do not preserve the file mode."""
    path = executable(tmp_path / "b", "d")
    path.chmod(0o644)
    assert list(read_executable(path).metadata.dags) == ["d"]


@pytest.mark.parametrize("region", [b"int main", b"language: c", b"# manifest-sha256: "])
def test_edits_are_detected_in_every_region(tmp_path: Path, region: bytes) -> None:
    """This covers the binary, the source and the manifest."""
    path = executable(tmp_path / "b", "d")
    data = path.read_bytes()
    at = data.index(region) + len(region)
    edited = data[: at - 1] + bytes([data[at - 1] ^ 1]) + data[at:]
    path.write_bytes(edited)
    with pytest.raises(BundleError):
        read_executable(path)


def test_bundle_without_handoff_digests_is_accepted(tmp_path: Path) -> None:
    """Other packers record the binary's digest only."""
    path = executable(tmp_path / "b", "d")
    manifest = (
        b'sdk: {supervisor_schema_version: "2026-06-16", x: 1}\ndags: {d: {tasks: [one], y: 2}}\nz: 3\n'
    )
    rewrite(path, lambda data: with_manifest(data, manifest))
    bundle = read_executable(path)
    assert isinstance(bundle, VerifiedBundle)
    assert list(bundle.digests) == ["binary"]


@settings(deadline=None, max_examples=150)
@given(at=st.integers(0, 10_000), bit=st.integers(0, 7))
def test_bit_flips_are_detected(at: int, bit: int) -> None:
    """The file is either rejected or no longer recognized as a bundle."""
    import hashlib

    binary = b"#!/bin/sh\nexit 0\n"
    data = bytearray(binary + build_bundle_tail(hashlib.sha256(binary).digest(), metadata("d"), b"source\n"))
    at %= len(data)
    data[at] ^= 1 << bit
    stream = io.BytesIO(bytes(data))
    try:
        footer = read_footer(stream, len(data))
        accepted = footer is not None and bool(read_verified_manifest(stream, footer))
    except InvalidBundle:
        accepted = False
    assert not accepted


@settings(deadline=None, max_examples=200)
@given(
    head=st.binary(max_size=80),
    fields=st.tuples(st.integers(0, 2**32 - 1), st.integers(0, 100)),
    version=st.integers(0, 2),
)
def test_arbitrary_trailer(head: bytes, fields: tuple[int, int], version: int) -> None:
    """The reader raises only the documented error, and its reads are bounded."""
    data = head + TRAILER.pack(*fields, version, bytes(32), bytes(12), MAGIC)
    stream = io.BytesIO(data)
    try:
        footer = read_footer(stream, len(data))
        if footer:
            read_verified_manifest(stream, footer)
    except InvalidBundle as error:
        text = str(error)
    else:
        text = "read"
    assert text


@pytest.mark.parametrize("data", [b"", b"#!/bin/sh\n", MAGIC, b"x" * 200])
def test_other_files_are_ignored(tmp_path: Path, data: bytes) -> None:
    """A bundle must end with the magic bytes."""
    path = tmp_path / "f"
    path.write_bytes(data)
    path.chmod(0o755)
    assert read_executable(path) is None


def test_python_bundle_is_recognized_by_language(tmp_path: Path) -> None:
    """The Python coordinator ignores bundles in other languages."""
    path = executable(tmp_path / "b", "d")
    assert read_python_bundle(path) is None
    python = metadata("d").model_copy(
        update={"sdk": metadata().sdk.model_copy(update={"language": "python"})}
    )
    pack_executable(path, path, python)
    bundle = read_python_bundle(path)
    assert isinstance(bundle, VerifiedBundle)
    assert bundle.kind == "python"


def test_source_must_be_text(tmp_path: Path) -> None:
    """The packer rejects a binary source and leaves no partial file."""
    binary = tmp_path / "in"
    binary.write_bytes(b"#!/bin/sh\n")
    with pytest.raises(BundleError, match="not UTF-8"):
        pack_executable(binary, tmp_path / "out", metadata("d"), b"\xff")
    assert [path.name for path in tmp_path.iterdir()] == ["in"]


@pytest.mark.skipif(not HAS_COORDINATORS, reason="Airflow reads bundles from 3.3 on")
def test_airflow_reads_handoff_bundles(tmp_path: Path) -> None:
    """Airflow ignores the additional digests."""
    from airflow.sdk.coordinators.executable import coordinator

    path = executable(tmp_path / "b", "d")
    found = coordinator._Bundle.find([tmp_path], "d")
    assert (found.path, found.schema_version) == (path.resolve(), "2026-06-16")
    rewrite(path, lambda data: with_manifest(data, UNQUOTED))
    with pytest.raises(FileNotFoundError, match="supervisor_schema_version"):
        coordinator._Bundle.find([tmp_path], "d")
