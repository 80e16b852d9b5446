"""Periods for one delegate that touch become one."""

from __future__ import annotations

from datetime import UTC, datetime, time

import pytest

from airflow_handoff.hitl.delegation import DelegationGrant, join_periods

NOW = datetime(2027, 1, 10, 12, tzinfo=UTC)


def build_grant(first, last, receiver="ben"):
    """Return a delegation for these days of January."""
    start = first and datetime(2027, 1, first, tzinfo=UTC)
    until = datetime.combine(NOW.replace(day=last), time.max, UTC)
    return DelegationGrant(delegator="ada", receiver=receiver, start=start, until=until)


@pytest.mark.parametrize(
    ("old", "new", "expected", "parts", "shortened"),
    [
        ([(20, 25)], (25, 29), (20, 29), 1, 0),
        ([(20, 25)], (26, 29), (20, 29), 1, 0),
        ([(20, 25)], (27, 29), (27, 29), 0, 0),
        ([(20, 25)], (15, 19), (15, 25), 1, 0),
        ([(20, 25)], (None, 22), (None, 25), 1, 0),
        ([(12, 14), (20, 25)], (15, 19), (12, 25), 2, 0),
        ([(20, 25)], (20, 25), (20, 25), 1, 0),
        ([(20, 25)], (21, 22), (21, 22), 1, 1),
        ([(5, 25)], (24, 29), (None, 29), 1, 0),
        ([(None, 25)], (None, 12), (None, 12), 1, 1),
        ([(None, 25)], (20, 22), (None, 22), 1, 1),
        ([(20, 25, "cleo")], (25, 29), (25, 29), 0, 0),
    ],
)
def test_a_new_period_joins_those_that_it_touches_and_shortens_one_that_contains_it(
    old, new, expected, parts, shortened
):
    """A period without a first day begins now."""
    joined = join_periods(build_grant(*new), [build_grant(*period) for period in old], NOW)
    assert (joined.grant, len(joined.parts), len(joined.shortened)) == (
        build_grant(*expected),
        parts,
        shortened,
    )
