"""Read Airflow's own list of audit log entries."""

from __future__ import annotations

from urllib.parse import urlencode


def list_event_logs(airflow, user, **filters):
    """Return the entries of all pages, or none if the user may not read them.

    Airflow 3.1 repeats an entry for each task instance with its task ID, in any Dag. There, the number of
    copies and of pages depends on the earlier tests.
    """
    entries = []
    while True:
        query = urlencode({**filters, "offset": len(entries)})
        response = airflow.call(user, "GET", f"/api/v2/eventLogs?{query}")
        assert response.status_code in (200, 403), response.text
        page = response.json().get("event_logs")
        if not page:
            return entries
        entries += page
