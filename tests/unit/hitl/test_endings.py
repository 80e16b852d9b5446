"""Which links were ended for a person: by any of their names, until they get a new one."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

import pytest

from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.revocations import InvalidRevocationList, add_revocation, ended_at

NOW = datetime(2026, 12, 24, 9, tzinfo=timezone.utc)
CAROL = Respondent(id="4", name="carol")


def test_links_end_by_each_name_and_later_ones_do_not() -> None:
    """A link that does not say when it was made ends, too; somebody else's does not."""
    for name in ("carol", "4"):
        stored = add_revocation(None, name, NOW)
        for made_at in (None, NOW - timedelta(days=3), NOW):
            assert ended_at(stored, [CAROL], made_at) == NOW
        assert ended_at(stored, [CAROL], NOW + timedelta(seconds=1)) is None
        assert ended_at(stored, [Respondent(id="5", name="dora")], None) is None
    assert ended_at(None, [CAROL], None) is None


def test_what_concerns_no_link_any_more_is_forgotten() -> None:
    """After a year no link from before can still be good."""
    stored = add_revocation(add_revocation(None, "carol", NOW), "bob", NOW + timedelta(days=366))
    assert "carol" not in stored


@pytest.mark.parametrize(
    "written", ["nonsense", "[]", '{"carol": "yesterday"}', '{"carol": "2026-12-24T09:00"}']
)
def test_where_nobody_can_tell_no_link_answers(written: str) -> None:
    """The Variable is anybody's who may edit Variables."""
    with pytest.raises(InvalidRevocationList, match="handoff_ended_links"):
        ended_at(written, [CAROL], NOW)
