"""Run a request that two users answer, and whose worker can be lost."""

from __future__ import annotations

from dev.payments import Payments
from tests.model.exports import die_after_the_outcome
from tests.model.reviews import Review

from airflow_handoff.operators.hitl import ApprovalOperator

RETRY = {"retries": 1, "retry_delay": 0}


class Asking(Review):
    """A run whose task ``review`` is added by *build*."""

    def __init__(self, airflow, build):
        Payments.__init__(self, airflow, build)
        self.api = f"/handoff/v1/dags/{self.dag_id}/runs/R"
        self.url = f"/handoff/answer?dag_id={self.dag_id}&run_id=R&task_id=review"

    def approve_and_lose_worker(self, user):
        """Approve, and lose the worker once it has recorded the outcome."""
        self.airflow.call(user, "POST", f"{self.api}/answer/review", json={"options": ["Approve"]})
        die_after_the_outcome(self)

    def read_effects(self):
        """Return each decision of the API, which has one on each page."""
        rows, query = [], {"dag_id": self.dag_id, "full": True, "limit": 1}
        while query.get("cursor", "") is not None:
            page = self.airflow.call("admin", "GET", "/handoff/v1/audit", params=query).json()
            rows += [(row["who"], row["counted"], row["outcome"]) for row in page["entries"]]
            query["cursor"] = page["next_cursor"]
        return rows


def build_retried_operator():
    """Add an approval whose question changes with its retry."""
    ApprovalOperator(
        task_id="review", subject="Pay?", body="Account {{ ['', 'Alpha', 'Omega'][ti.try_number] }}", **RETRY
    )
