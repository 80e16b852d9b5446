"""Open a question in a browser, and finish its run."""

from __future__ import annotations

from dev.payments import Payments, pay
from tests.model.browser.tab import Tab


def open_question(airflow, site, browser, operator, **arguments):
    """Open the request of an operator, whose result ``pay`` receives."""
    run = Payments(airflow, lambda: pay(operator(task_id="ask", subject="Pay?", **arguments).output))
    return run, Tab(browser, site, f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")


def finish(run, site):
    """Let the tasks run, and return what ``pay`` has received."""
    with site.lock:
        run.airflow.advance(run.dag_id)
    return run.paid
