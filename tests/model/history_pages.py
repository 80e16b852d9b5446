"""Read the history and the record of a request."""

from __future__ import annotations

import html
import re


def strip_markup(markup):
    """Return the text of an HTML fragment."""
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", markup)).split())


def read_list_rows(run, page="history", user="admin", **query):
    """Return the text of the run's rows in a list."""
    response = run.airflow.call(user, "GET", f"/handoff/{page}", params={"dag": run.dag_id, **query})
    assert response.status_code == 200, response.text
    found = re.findall(r"<tr.*?</tr>", response.text, re.DOTALL)
    return [strip_markup(row) for row in found if f"dag_id={run.dag_id}&" in row]


def open_request_page(run, user="admin"):
    """Open the page of the task ``ask``."""
    query = {"dag_id": run.dag_id, "run_id": "R", "task_id": "ask"}
    return run.airflow.call(user, "GET", "/handoff/answer", params=query, follow_redirects=True)
