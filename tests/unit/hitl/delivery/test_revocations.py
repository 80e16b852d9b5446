"""Revocation of a user's signed links."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff.hitl.delivery.revocations import (
    InvalidRevocationList,
    add_revocation,
    find_revocation_time,
)
from airflow_handoff.hitl.question import Respondent

NOW = datetime(2026, 12, 24, 9, tzinfo=UTC)
CAROL = Respondent(id="4", name="carol")


def test_revocation_covers_earlier_links_under_any_name() -> None:
    """Links without a creation time are revoked too. Other users are unaffected."""
    for name in ("carol", "4"):
        stored = add_revocation(None, name, NOW)
        for made_at in (None, NOW - timedelta(days=3), NOW):
            assert find_revocation_time(stored, [CAROL], made_at) == NOW
        assert find_revocation_time(stored, [CAROL], NOW + timedelta(seconds=1)) is None
        assert find_revocation_time(stored, [Respondent(id="5", name="dora")], None) is None
    assert find_revocation_time(None, [CAROL], None) is None


def test_old_revocations_are_dropped() -> None:
    """After a year, all affected links have expired."""
    stored = add_revocation(add_revocation(None, "carol", NOW), "bob", NOW + timedelta(days=366))
    assert "carol" not in stored


@pytest.mark.parametrize(
    "written", ["nonsense", "[]", '{"carol": "yesterday"}', '{"carol": "2026-12-24T09:00"}']
)
def test_unreadable_revocations_block_all_links(written: str) -> None:
    """Any user who can edit Variables can corrupt them."""
    with pytest.raises(InvalidRevocationList, match="handoff_ended_links"):
        find_revocation_time(written, [CAROL], NOW)
