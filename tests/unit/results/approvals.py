"""Run one ``@task.approval`` without a database, and read what it shows, releases and records."""

from __future__ import annotations

import json
from types import SimpleNamespace

from airflow.sdk import DAG, task
from dev.harness import SUSPENDED, build_event

from airflow_handoff._request.files import uploads
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.state import RequestState, ShownResult
from airflow_handoff.hitl.tables.review import TableReview


class Approval:
    """A started task.

    :param result: The function's result, or a function that returns it.
    :param returns: Its annotation.
    """

    def __init__(self, driver, result, returns=None, **arguments):
        def review():
            return result() if callable(result) else result

        review.__annotations__ = {"return": returns} if returns else {}
        with DAG("d"):
            self.task = task.approval(**arguments)(review)().operator
        self.driver = driver
        driver.supervisor.xcoms.clear()
        driver.supervisor.messages.clear()
        self.outcome = driver.start(self.task)

    @property
    def is_open(self):
        """Whether the task is waiting for an answer."""
        return self.outcome.state == SUSPENDED

    @property
    def problem(self):
        """Why the task failed before it asked."""
        assert isinstance(self.outcome.error, InvalidQuestion), (self.outcome.state, self.outcome.error)
        assert not self.driver.supervisor.list_messages("CreateHITLDetailPayload")
        return str(self.outcome.error)

    @property
    def state(self):
        """The state of the open request."""
        assert self.is_open, (self.outcome.state, self.outcome.error)
        return RequestState.from_kwargs(self.outcome.kwargs)

    @property
    def shown(self):
        """The rows on the page, or the result if it has no table."""
        return self._content(self.state.result)

    @property
    def attachments(self):
        """The content of each attachment, by name."""
        return {file.name: self._file(file) for file in self.state.attachments}

    @property
    def review(self):
        """The table as the API server loads it."""
        return TableReview.load(self.state.table, self._file)

    def approve(self, user="ada", **values):
        """Approve as the page does, which sends every field of the form."""
        defaults = {name: one.value for name, one in self.state.question.form.items() if one.has_default}
        answer = build_event("Approve", user={"id": user, "name": user}, **(defaults | values))
        self.outcome = self.driver.resume(self.task, self.outcome, answer)
        return self

    @property
    def refusal(self):
        """Why the last answer was not accepted."""
        assert self.xcom("return_value") is None
        return " ".join(self.state.refused[-1].reasons)

    @property
    def released(self):
        """What a downstream task receives."""
        assert self.outcome.state == "success", self.outcome.error or self.state.refused
        return self.xcom("return_value")

    @property
    def recorded(self):
        """The released rows or result, as the audit log has them for the export."""
        return self._content(ShownResult.model_validate(self.xcom("handoff")["result"]))

    def xcom(self, key):
        """Return an XCom of the task."""
        return self.driver.supervisor.xcom("review", key)

    def _content(self, result):
        return json.loads(self._file(result.table.released) if result.table else result.value)

    def _file(self, file):
        ti = SimpleNamespace(dag_id="d", task_id="review", run_id="manual__1", map_index=-1)
        return uploads.pull_file(ti, file)
