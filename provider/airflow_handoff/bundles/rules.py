"""Run the individual checks that ``handoff bundle verify`` reports."""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from airflow_handoff.bundles import jar, script
from airflow_handoff.bundles.footer import MAGIC, MANIFEST_DIGEST_PATTERN, TRAILER, VERSION
from airflow_handoff.bundles.hashing import hash_range
from airflow_handoff.bundles.metadata import MAX_MANIFEST, InvalidBundle, parse_manifest
from airflow_handoff.bundles.readers import READERS
from airflow_handoff.exceptions import BundleError


@dataclass(frozen=True)
class CheckResult:
    """
    The result of one check.

    :param rule: The name of the check.
    :param kept: Whether it passed, or None if it could not be run.
    :param reason: A description of the problem.
    """

    rule: str
    kept: bool | None
    reason: str = ""


def verify_bundle(path: Path) -> tuple[str, list[CheckResult]]:
    """
    Return the kind of a bundle and the result of each check.

    :raises BundleError: If the file cannot be opened or is not a bundle.
    """
    try:
        with path.open("rb") as stream:
            if _is_packed(stream):
                return "executable", list(_check_packed_executable(stream, path))
    except OSError as error:
        raise BundleError(str(path), f"cannot be read: {error.strerror}") from error
    for kind in ("node", "python", "jar"):
        try:
            bundle = READERS[kind](path)
        except BundleError as error:
            cause = error.__cause__
            failed_rule = cause.rule if isinstance(cause, InvalidBundle) else f"{kind}-readable"
            return kind, _build_failure_results(_list_rules(kind, path), failed_rule, error.reason)
        if bundle is not None:
            digests = [f"{region}-digest" for region in getattr(bundle, "digests", {})]
            return kind, [CheckResult(rule, kept=True) for rule in _list_rules(kind, path, digests)]
    raise BundleError(
        str(path),
        "not a bundle: expected an AFBNDL01 file, a .jar, or a .mjs, .py or .pyz file with a manifest; "
        "create one with `handoff bundle pack`",
    )


def _list_rules(kind: str, path: Path, digests: Sequence[str] = ()) -> list[str]:
    """Return the ordered checks for a format that is read sequentially."""
    if kind == "jar":
        return list(jar.RULES)
    with path.open("rb") as stream:
        head = stream.read(len(script.NODE_LAYOUT_PREFIX))
    if head == script.NODE_LAYOUT_PREFIX:
        return [*script.LAYOUT_RULES, *(digests or ("manifest-digest", "code-digest")), "manifest-valid"]
    if head.startswith(b"PK"):  # A ZIP archive.
        return ["archive-readable", "manifest-valid"]
    return list(script.LINE_RULES)


def _build_failure_results(rules: Sequence[str], failed_rule: str, reason: str) -> list[CheckResult]:
    """Mark the checks before a failed one as passed, and those after it as not run."""
    if failed_rule in rules:
        position = rules.index(failed_rule)
    elif failed_rule.endswith("-digest"):
        position = len(rules) - 1
    else:
        position = 0
    skip_reason = f"skipped because {failed_rule} failed"
    return [
        *(CheckResult(rule, kept=True) for rule in rules[:position]),
        CheckResult(failed_rule, kept=False, reason=reason),
        *(
            CheckResult(rule, kept=None, reason=skip_reason)
            for rule in rules[position:]
            if rule != failed_rule
        ),
    ]


def _is_packed(stream: BinaryIO) -> bool:
    size = stream.seek(0, os.SEEK_END)
    stream.seek(max(0, size - len(MAGIC)))
    return stream.read() == MAGIC


def _check_packed_executable(stream: BinaryIO, path: Path) -> Iterator[CheckResult]:
    file_stat = os.fstat(stream.fileno())
    is_executable = os.access(path, os.X_OK)
    yield _build_result("execute-bit", is_executable, f"chmod +x: {stat.filemode(file_stat.st_mode)}")
    stream.seek(max(0, file_stat.st_size - TRAILER.size))
    trailer = stream.read()
    if len(trailer) < TRAILER.size:
        yield CheckResult("trailer-complete", kept=False, reason=f"expected 64 bytes, got {len(trailer)}")
        return
    yield CheckResult("trailer-complete", kept=True)
    source_length, manifest_length, version, digest, reserved, _ = TRAILER.unpack(trailer)
    yield _build_result("footer-version", version == VERSION, f"expected {VERSION}, got {version}")
    yield _build_result(
        "reserved-zero", not any(reserved), "the 12 reserved bytes of the trailer must be zero"
    )
    available = file_stat.st_size - TRAILER.size
    regions_fit = source_length + manifest_length <= available
    yield _build_result(
        "regions-inside",
        regions_fit,
        f"{source_length + manifest_length} bytes are declared, but only {available} exist",
    )
    yield _build_result(
        "binary-not-empty", source_length + manifest_length != available, "the executable region is empty"
    )
    if not regions_fit:
        for rule in ("binary-digest", "manifest-size", "manifest-seal", "manifest-valid", "source-digest"):
            yield CheckResult(rule, kept=None, reason="the region offsets are invalid")
        return
    manifest_start = available - manifest_length
    actual = hash_range(stream, 0, manifest_start - source_length)
    yield _build_result(
        "binary-digest", actual == digest.hex(), f"expected {digest.hex()[:16]}..., got {actual[:16]}..."
    )
    yield _build_result(
        "manifest-size",
        manifest_length <= MAX_MANIFEST,
        f"expected at most {MAX_MANIFEST} bytes, got {manifest_length}",
    )
    if manifest_length > MAX_MANIFEST:
        return
    stream.seek(manifest_start)
    yield from _check_manifest(
        stream, stream.read(manifest_length), manifest_start - source_length, manifest_start
    )


def _check_manifest(
    stream: BinaryIO, text: bytes, source_start: int, source_end: int
) -> Iterator[CheckResult]:
    try:
        metadata = parse_manifest(text)
    except InvalidBundle as error:
        yield _check_manifest_digest(text, is_required=False)
        yield CheckResult("manifest-valid", kept=False, reason=str(error))
        return
    # Packing records both digests, so a coordinator refuses a manifest with only that of the source.
    yield _check_manifest_digest(text, is_required=bool(metadata.source_sha256))
    yield CheckResult("manifest-valid", kept=True)
    if metadata.source_sha256 is None:
        yield CheckResult(
            "source-digest", kept=None, reason="no digest recorded; `handoff bundle pack` adds one"
        )
        return
    digest_matches = hash_range(stream, source_start, source_end) == metadata.source_sha256
    yield _build_result(
        "source-digest", digest_matches, "the source was changed after packing: pack it again"
    )


def _check_manifest_digest(text: bytes, *, is_required: bool) -> CheckResult:
    failure_reason = "the manifest was changed after packing: pack it again"
    digest_match = MANIFEST_DIGEST_PATTERN.search(text)
    if digest_match:
        body = text[: digest_match.start(1) - len(b"# manifest-sha256: ")]
        digest_matches = hashlib.sha256(body).hexdigest() == digest_match[1].decode()
        return _build_result("manifest-seal", digest_matches, failure_reason)
    if is_required:
        return CheckResult("manifest-seal", kept=False, reason=failure_reason)
    return CheckResult(
        "manifest-seal", kept=None, reason="no digest recorded; `handoff bundle pack` adds one"
    )


def _build_result(name: str, passed: bool, failure_reason: str) -> CheckResult:
    if passed:
        return CheckResult(name, kept=True)
    return CheckResult(name, kept=False, reason=failure_reason)
