"""Submit the out-of-office form, and read the delegations."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from tests.model.run import Forms

PAGE = "/handoff/out-of-office"


def day(offset):
    """Return the date that is this many days from today."""
    return str(datetime.now(UTC).date() + timedelta(days=offset))


def submit(airflow, user="ada", **values):
    """Send the form of the page with these values."""
    _, fields = Forms(airflow.call(user, "GET", PAGE).text).forms[-1]
    return airflow.call(user, "POST", PAGE, data=fields | values)


def delegations(run):
    """Return Ada's delegations."""
    return run.ok("ada", "GET", "/handoff/v1/delegations")["delegations"]
