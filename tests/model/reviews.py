"""Run a Dag in which ``pay`` receives the result of the approval ``review``."""

from __future__ import annotations

from urllib.parse import urlencode

from airflow.sdk import task
from tests.model.payments import Payments, pay

INVOICES = {"row_key": "invoices.number", "edit": ["invoices.due", "invoices.amount"], "allow_exclude": True}


class Review(Payments):
    """The only run of such a Dag.

    :param result: The function's result, or a function that returns it.
    :param returns: Its annotation.
    """

    def __init__(self, airflow, result, returns=None, **arguments):
        def review():
            """Approve the payment run of 4 January"""
            return result() if callable(result) else result

        review.__annotations__ = {"return": returns} if returns else {}
        super().__init__(airflow, lambda: pay(task.approval(**arguments)(review)()))
        self.api = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self.url = f"/handoff/answer?{urlencode({'dag_id': self.dag_id, 'run_id': 'R', 'task_id': 'review'})}"

    def send(self, user, option="Approve", **data):
        """Answer through the REST API."""
        return self.call(user, "POST", f"{self.api}/answer/review", options=[option], data=data)

    def approve(self, user, **data):
        """Approve, which must succeed."""
        response = self.send(user, **data)
        assert response.status_code == 200, response.text

    def request(self):
        """Return Handoff's details of the pending request."""
        return self.airflow.call("admin", "GET", f"{self.api}/requests/review").json()["handoff"]

    def xcom(self, key):
        """Return an XCom of the approval as it is stored."""
        from airflow_handoff._store.envelopes import unwrapped
        from airflow_handoff._store.xcoms import read_xcoms

        return unwrapped(next(iter(read_xcoms(self.dag_id, "R", key, ["review"]).values()), None))
