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
from airflow_handoff.bundles.footer import MAGIC, SEAL, TRAILER, VERSION
from airflow_handoff.bundles.metadata import MAX_MANIFEST, InvalidBundle, parse_manifest
from airflow_handoff.bundles.readers import READERS
from airflow_handoff.exceptions import BundleError

_CHUNK = 1 << 20


@dataclass(frozen=True)
class Verdict:
    """
    The result of one check.

    :param rule: The name of the check.
    :param kept: Whether it passed, or None if it could not be run.
    :param reason: A description of the problem.
    """

    rule: str
    kept: bool | None
    reason: str = ""


def verify(path: Path) -> tuple[str, list[Verdict]]:
    """
    Return the kind of a bundle and the result of each check.

    :raises BundleError: If the file cannot be opened or is not a bundle.
    """
    try:
        with path.open("rb") as stream:
            if _is_packed(stream):
                return "executable", list(_packed(stream, path))
    except OSError as error:
        raise BundleError(str(path), f"cannot be read: {error.strerror}") from error
    for kind in ("node", "python", "jar"):
        try:
            bundle = READERS[kind](path)
        except BundleError as error:
            cause = error.__cause__
            broken = cause.rule if isinstance(cause, InvalidBundle) else f"{kind}-readable"
            return kind, _broken(_rules(kind, path), broken, error.reason)
        if bundle is not None:
            digests = [f"{region}-digest" for region in getattr(bundle, "digests", {})]
            return kind, [Verdict(rule, True) for rule in _rules(kind, path, digests)]
    raise BundleError(
        str(path),
        "not a bundle: expected an AFBNDL01 file, a .jar, or a .mjs, .py or .pyz file with a manifest; "
        "create one with `handoff bundle pack`",
    )


def _rules(kind: str, path: Path, digests: Sequence[str] = ()) -> list[str]:
    """Return the ordered checks for a format that is read sequentially."""
    if kind == "jar":
        return list(jar.RULES)
    with path.open("rb") as stream:
        head = stream.read(len(script.NODE_LAYOUT))
    if head == script.NODE_LAYOUT:
        return [*script.LAYOUT_RULES, *(digests or ("manifest-digest", "code-digest")), "manifest-valid"]
    return ["archive-readable", "manifest-valid"] if head.startswith(b"PK") else list(script.LINE_RULES)


def _broken(rules: Sequence[str], broken: str, reason: str) -> list[Verdict]:
    """Mark the checks before a failed one as passed, and those after it as not run."""
    position = rules.index(broken) if broken in rules else len(rules) - 1 if broken.endswith("-digest") else 0
    unknown = f"skipped because {broken} failed"
    return [
        *(Verdict(rule, True) for rule in rules[:position]),
        Verdict(broken, False, reason),
        *(Verdict(rule, None, unknown) for rule in rules[position:] if rule != broken),
    ]


def _is_packed(stream: BinaryIO) -> bool:
    size = stream.seek(0, os.SEEK_END)
    stream.seek(max(0, size - len(MAGIC)))
    return stream.read() == MAGIC


def _packed(stream: BinaryIO, path: Path) -> Iterator[Verdict]:
    found = os.fstat(stream.fileno())
    runnable = os.access(path, os.X_OK)
    yield Verdict("execute-bit", runnable, "" if runnable else f"chmod +x: {stat.filemode(found.st_mode)}")
    stream.seek(max(0, found.st_size - TRAILER.size))
    trailer = stream.read()
    if len(trailer) < TRAILER.size:
        yield Verdict("trailer-complete", False, f"expected 64 bytes, got {len(trailer)}")
        return
    yield Verdict("trailer-complete", True)
    source, manifest, version, digest, reserved, _ = TRAILER.unpack(trailer)
    yield _rule("footer-version", version == VERSION, f"expected {VERSION}, got {version}")
    yield _rule("reserved-zero", not any(reserved), "the 12 reserved bytes of the trailer must be zero")
    available = found.st_size - TRAILER.size
    inside = source + manifest <= available
    yield _rule(
        "regions-inside", inside, f"{source + manifest} bytes are declared, but only {available} exist"
    )
    yield _rule("binary-not-empty", source + manifest != available, "the executable region is empty")
    if not inside:
        for rule in ("binary-digest", "manifest-size", "manifest-seal", "manifest-valid", "source-digest"):
            yield Verdict(rule, None, "the region offsets are invalid")
        return
    start = available - manifest
    actual = _digest(stream, 0, start - source)
    yield _rule(
        "binary-digest", actual == digest.hex(), f"expected {digest.hex()[:16]}..., got {actual[:16]}..."
    )
    yield _rule(
        "manifest-size", manifest <= MAX_MANIFEST, f"expected at most {MAX_MANIFEST} bytes, got {manifest}"
    )
    if manifest > MAX_MANIFEST:
        return
    stream.seek(start)
    yield from _manifest(stream, stream.read(manifest), start - source, start)


def _manifest(stream: BinaryIO, text: bytes, source_start: int, source_end: int) -> Iterator[Verdict]:
    seal = SEAL.search(text)
    if seal:
        body = text[: seal.start(1) - len(b"# manifest-sha256: ")]
        same = hashlib.sha256(body).hexdigest() == seal[1].decode()
        yield _rule("manifest-seal", same, "the manifest was changed after packing: pack it again")
    else:
        yield Verdict("manifest-seal", None, "no digest recorded; `handoff bundle pack` adds one")
    try:
        metadata = parse_manifest(text)
    except InvalidBundle as error:
        yield Verdict("manifest-valid", False, str(error))
        return
    yield Verdict("manifest-valid", True)
    if metadata.source_sha256 is None:
        yield Verdict("source-digest", None, "no digest recorded; `handoff bundle pack` adds one")
        return
    same = _digest(stream, source_start, source_end) == metadata.source_sha256
    yield _rule("source-digest", same, "the source was changed after packing: pack it again")


def _rule(name: str, passed: bool, reason: str) -> Verdict:
    return Verdict(name, passed, "" if passed else reason)


def _digest(stream: BinaryIO, start: int, end: int) -> str:
    digest = hashlib.sha256()
    stream.seek(start)
    left = end - start
    while left > 0 and (chunk := stream.read(min(_CHUNK, left))):
        digest.update(chunk)
        left -= len(chunk)
    return digest.hexdigest()
