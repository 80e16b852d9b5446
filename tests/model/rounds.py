"""Run a review in rounds, with a model that never repeats itself."""

from __future__ import annotations

from tests.model.reviews import Review

from airflow_handoff.decorators import Question


class Rounds(Review):
    """A review of numbered drafts.

    :param build: Returns the result for the text of a draft.
    """

    def __init__(self, airflow, build=str, returns=None, **arguments):
        self.build = build
        self.calls = 0
        self.reviews = []
        self.failures = 0
        # Airflow copies arguments, and with a bound method also its object.
        defaults = {"revise": lambda context, comment, review: self.revise(review), "retries": 5}
        super().__init__(airflow, self.generate, returns, retry_delay=0, **defaults | arguments)

    def generate(self):
        """Return the next draft."""
        self.calls += 1
        return self.build(f"Draft {self.calls}")

    def revise(self, review):
        """Return the next draft, or fail while failures are left."""
        if self.failures:
            self.failures -= 1
            raise ConnectionError("429 Too Many Requests")
        self.reviews.append(review)
        draft = self.generate()
        return draft if isinstance(draft, Question) else Question(result=draft)

    def request_changes(self, user, **data):
        """Ask for another draft."""
        response = self.send(user, "Reject", **data)
        assert response.status_code == 200, response.text
