"""Test version ordering across languages."""

from __future__ import annotations

from itertools import pairwise

import pytest

from airflow_handoff.capabilities.versions import (
    find_newest_version,
    is_older,
    parse_release,
    parse_version,
)

ASCENDING = [
    "0.9",
    "1.0.0-alpha.2",
    "1.0.0b3",
    "1.0.0-beta10",
    "1.0.0-rc.1",
    "1.0",
    "1.0.1",
]


def test_versions_are_ordered() -> None:
    """Pre-releases come before their release, and ten after three."""
    for one, other in pairwise(ASCENDING):
        assert is_older(one, other), (one, other)
        assert not is_older(other, one)


@pytest.mark.parametrize(
    "ascending",
    [
        "1.2.0.dev1 1.2.0a1.dev1 1.2.0a1 1.2.0b1 1.2.0rc1 1.2.0 1.2.0.post1.dev1 1.2.0.post1 1.2.1",
        "1.2.0-alpha-1 1.2.0-beta-2-SNAPSHOT 1.2.0-beta-2 1.2.0-M1 1.2.0-RC1 1.2.0-SNAPSHOT 1.2.0 1.2.0-sp1",
        "1.2.0-alpha 1.2.0-alpha.1 1.2.0-beta.2 1.2.0-beta.11 1.2.0-rc.1 1.2.0",
    ],
    ids=["PEP 440", "Maven", "semver"],
)
def test_version_order(ascending: str) -> None:
    """Each ecosystem's own example of its order."""
    for one, other in pairwise(ascending.split()):
        assert is_older(one, other), (one, other)
        assert not is_older(other, one), (one, other)
    assert parse_version("1.2.0.Final") == parse_version("1.2")


def test_spellings_of_one_version_are_equal() -> None:
    """Maven, npm, Python and Go write the same release in four ways."""
    keys = {
        parse_version(text)
        for text in ("1.0.0-beta3", "1.0.0-beta.3", "1.0.0b3", "v1.0.0-beta3", "1.0-beta3+exp")
    }
    assert len(keys) == 1


def test_unparseable_version_is_older_if_different() -> None:
    """Evidence for an unknown version does not apply to another."""
    assert is_older("nightly", "1.0")
    assert not is_older("nightly", "nightly")
    assert find_newest_version(["nightly"]) is None
    assert parse_version("1.0" + "a" * 10_000 + "!") is None
    assert find_newest_version(["1.9", "1.10", "nightly"]) == "1.10"


def test_release_of_an_airflow_version() -> None:
    """A pre-release counts as its release."""
    assert [parse_release(text) for text in ("3.3", "3.10.2", "3.4rc1")] == [(3, 3), (3, 10, 2), (3, 4)]
