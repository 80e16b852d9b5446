"""Compare version strings from different language ecosystems."""

from __future__ import annotations

import re

#: Version qualifiers in ascending order. One list covers PEP 440 (``dev`` to ``post``), Maven (``alpha`` to
#: ``SNAPSHOT`` and ``sp``) and semantic versioning.
_QUALIFIER_ORDER = (
    ("dev",),
    ("a", "alpha"),
    ("b", "beta"),
    ("m", "milestone"),
    ("rc", "c", "cr", "pre", "preview"),
    ("snapshot",),
    ("", "final", "ga", "release"),
    ("post", "rev", "r", "sp"),
)
_RANK_BY_QUALIFIER = {
    qualifier: rank for rank, qualifiers in enumerate(_QUALIFIER_ORDER) for qualifier in qualifiers
}
_RELEASE_STAGE = (_RANK_BY_QUALIFIER[""], 0)
# The lookahead matches each run of letters as a unit, which prevents catastrophic backtracking.
_VERSION_PATTERN = re.compile(
    r"v?(?P<release>\d+(?:\.\d+)*)(?P<stages>(?:[-._]?[a-z]+(?![a-z])(?:[-._]?\d+)?)*)", re.IGNORECASE
)
_STAGE_PATTERN = re.compile(r"([a-z]+)[-._]?(\d*)")

Version = tuple[tuple[int, ...], tuple[tuple[int, int], ...]]


def parse_version(text: str) -> Version | None:
    """
    Return a sort key for a version, or ``None`` if it cannot be parsed.

    ``1.0.0-beta3`` (Maven), ``1.0.0-beta.3`` (npm, Cargo), ``1.0.0b3`` (Python) and ``v1.0.0-beta3`` (Go) are
    equal. Build metadata after ``+`` is ignored.
    """
    match = _VERSION_PATTERN.fullmatch(text.strip().split("+")[0])
    if match is None or len(match[0]) > 1000:  # int() refuses thousands of digits.
        return None
    release = [int(part) for part in match["release"].split(".")]
    while len(release) > 1 and release[-1] == 0:
        release.pop()
    stages = _STAGE_PATTERN.findall(match["stages"].lower())
    if any(qualifier not in _RANK_BY_QUALIFIER for qualifier, _ in stages):
        return None
    stage_keys = ((_RANK_BY_QUALIFIER[qualifier], int(number or 0)) for qualifier, number in stages)
    # The release itself comes last, so that 1.0rc1.dev2 is before 1.0rc1, and 1.0 before 1.0.post1.
    return tuple(release), (*(stage for stage in stage_keys if stage != _RELEASE_STAGE), _RELEASE_STAGE)


def is_older(version: str, other: str) -> bool:
    """Return whether a version is older than ``other``. Unparsable ones count as older if they differ."""
    version_key = parse_version(version)
    other_key = parse_version(other)
    if version_key is None or other_key is None:
        return version != other
    return version_key < other_key


def find_newest_version(versions: list[str]) -> str | None:
    """Return the newest version that can be parsed, or ``None``."""
    valid_versions = filter(parse_version, versions)
    return max(valid_versions, key=lambda text: (parse_version(text), text), default=None)


def parse_release(airflow_version: str) -> tuple[int, ...]:
    """Return ``(major, minor)`` or ``(major, minor, patch)`` for a valid ``AIRFLOW_VERSION_PATTERN``."""
    numbers = re.match(r"\d+\.\d+(\.\d+)?", airflow_version)[0]  # type: ignore[index]
    return tuple(map(int, numbers.split(".")))
