"""Drives a ``@task.asking`` function through answers and retries, without a database."""

from __future__ import annotations

from datetime import timedelta

from airflow.sdk import DAG, task
from dev.harness import ADA, SUSPENDED, WHEN, build_event

from airflow_handoff._schema.keys import Call, XCom


def reorder_keys(value):
    """Order the keys of all objects as PostgreSQL's ``jsonb`` does."""
    if isinstance(value, dict):
        return {key: reorder_keys(value[key]) for key in sorted(value, key=lambda key: (len(key), key))}
    if isinstance(value, list):
        return [reorder_keys(item) for item in value]
    return value


def convert_to_first_format(kwargs):
    """Remove from resume kwargs what format version 2 has added."""
    del kwargs["conversation"]
    for record in (kwargs["asked"], *kwargs["answered"]):
        del record["subject"], record["digest"]
    for answer in kwargs["known"]:
        del answer["digest"]
    return kwargs


class AskingRun:
    """A started task, and the answers that the plugin would recover for a retry."""

    def __init__(self, driver, function, **arguments):
        with DAG("invoices"):
            self.task = task.asking(task_id="settle", retries=9, **arguments)(function)().operator
        self.driver = driver
        self.supervisor = driver.supervisor
        self.saved_answers = []
        self.outcome = driver.start(self.task)

    @property
    def is_waiting(self):
        return self.outcome.state == SUSPENDED

    @property
    def result(self):
        assert self.outcome.state == "success", self.outcome.error
        return self.supervisor.xcom("settle")

    @property
    def notes(self):
        messages = self.supervisor.list_messages("SetXCom")
        return [message.value for message in messages if message.key == XCom.RUN_NOTE]

    def answer(self, option="OK", **values):
        assert self.is_waiting, self.outcome.error
        self.saved_answers.append(
            {
                "chosen_options": [option],
                "params_input": values,
                "respondent": ADA,
                "responded_at": (WHEN + timedelta(seconds=len(self.saved_answers))).isoformat(),
                "digest": self.outcome.handoff["digest"],
            }
        )
        self.resume({**self.outcome.kwargs, "event": build_event(option, **values)})

    def resume(self, kwargs):
        self.outcome = self.driver.resume_with(self.task, reorder_keys(kwargs))

    def retry(self):
        self.driver.try_number += 1
        self.supervisor.xcoms["settle", -1, f"{Call.ANSWERS}0"] = list(self.saved_answers)
        self.outcome = self.driver.start(self.task)
