"""Compare version strings from different language ecosystems."""

from __future__ import annotations

import re

#: Version qualifiers in ascending order. One list covers PEP 440 (``dev`` to ``post``), Maven (``alpha`` to
#: ``SNAPSHOT`` and ``sp``) and semantic versioning.
_ORDER = (
    ("dev",),
    ("a", "alpha"),
    ("b", "beta"),
    ("m", "milestone"),
    ("rc", "c", "cr", "pre", "preview"),
    ("snapshot",),
    ("", "final", "ga", "release"),
    ("post", "rev", "r", "sp"),
)
_STAGES = {mark: place for place, marks in enumerate(_ORDER) for mark in marks}
_RELEASE = (_STAGES[""], 0)
# The lookahead matches each run of letters as a unit, which prevents catastrophic backtracking.
_VERSION = re.compile(
    r"v?(?P<release>\d+(?:\.\d+)*)(?P<stages>(?:[-._]?[a-z]+(?![a-z])(?:[-._]?\d+)?)*)", re.IGNORECASE
)
_STAGE = re.compile(r"([a-z]+)[-._]?(\d*)")

Version = tuple[tuple[int, ...], tuple[tuple[int, int], ...]]


def parse_version(text: str) -> Version | None:
    """
    Return a sort key for a version, or ``None`` if it cannot be parsed.

    ``1.0.0-beta3`` (Maven), ``1.0.0-beta.3`` (npm, Cargo), ``1.0.0b3`` (Python) and ``v1.0.0-beta3`` (Go) are
    equal. Build metadata after ``+`` is ignored.
    """
    match = _VERSION.fullmatch(text.strip().split("+")[0])
    if match is None or len(match[0]) > 1000:  # int() refuses thousands of digits.
        return None
    release = [int(part) for part in match["release"].split(".")]
    while len(release) > 1 and release[-1] == 0:
        release.pop()
    stages = _STAGE.findall(match["stages"].lower())
    if any(mark not in _STAGES for mark, _ in stages):
        return None
    found = ((_STAGES[mark], int(number or 0)) for mark, number in stages)
    # The release itself comes last, so that 1.0rc1.dev2 is before 1.0rc1, and 1.0 before 1.0.post1.
    return tuple(release), (*(one for one in found if one != _RELEASE), _RELEASE)


def is_older(one: str, other: str) -> bool:
    """Return whether ``one`` is older than ``other``. Unparsable versions count as older if they differ."""
    first = parse_version(one)
    second = parse_version(other)
    if first is None or second is None:
        return one != other
    return first < second


def newest(versions: list[str]) -> str | None:
    """Return the newest version that can be parsed, or ``None``."""
    found = [(key, text) for text in versions if (key := parse_version(text)) is not None]
    return max(found)[1] if found else None


def release_of(airflow_version: str) -> tuple[int, int]:
    """Return ``(major, minor)`` for a version that matches ``patterns.AIRFLOW_VERSION``."""
    major, minor = airflow_version.split(".")[:2]
    return int(major), int(re.match(r"\d+", minor)[0])  # type: ignore[index]
