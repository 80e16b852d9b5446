"""Time filters lose no rows, whether a script assumes UTC or local time."""

from __future__ import annotations

import time

import httpx
import pytest
from tests.unit.client.commands import run

NEW_YORK, TOKYO = "America/New_York", "Asia/Tokyo"
SINCE = ("audit", "--since", "since")
AFTER = ("pending", "--created-after", "created_at_gte")
BEFORE = ("pending", "--created-before", "created_at_lte")


@pytest.fixture
def zone(request):
    """Set the local time zone."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("zone", "option", "value", "sent", "warns"),
    [
        (NEW_YORK, SINCE, "2026-01-15T12:00:00", "2026-01-15T12:00:00", True),
        (TOKYO, SINCE, "2026-01-15T12:00:00", "2026-01-15T03:00:00", True),
        ("UTC", SINCE, "2026-01-15T12:00:00", "2026-01-15T12:00:00", False),
        (NEW_YORK, SINCE, "2026-01-15T12:00+01:00", "2026-01-15T11:00:00", False),
        (NEW_YORK, SINCE, "1700000000", "2023-11-14T22:13:20", False),
        (NEW_YORK, SINCE, "1701010112000", "2023-11-26T14:48:32", False),
        (NEW_YORK, SINCE, "0", "1970-01-01T00:00:00", False),
        (NEW_YORK, AFTER, "2026-01-15", "2026-01-15T00:00:00", True),
        (NEW_YORK, BEFORE, "2026-01-15", "2026-01-16T04:59:59", True),
        (TOKYO, BEFORE, "2026-01-15T12:00", "2026-01-15T12:00:00", True),
    ],
    indirect=["zone"],
)
def test_ambiguous_time_uses_the_wider_range(server, zone, option, value, sent, warns):
    """A warning appears on stderr only if the two interpretations differ."""
    command, flag, parameter = option
    server.details = []
    server.script("GET", "/handoff/v1/audit", httpx.Response(200, json={"entries": []}))
    result = run(command, flag, value, "--json")
    assert (result.exit_code, result.stdout) == (0, "[]\n")
    assert server.calls[-1].url.params[parameter] == f"{sent}+00:00"
    assert (sent in result.stderr) == warns


@pytest.mark.parametrize("value", ["yesterday", "", "20270115", "9" * 30, "0001-01-01T00:00+14:00"])
def test_invalid_time_is_a_usage_error(server, value):
    """The server is not called."""
    assert run("audit", "--since", value).exit_code == 2
    assert not server.calls
