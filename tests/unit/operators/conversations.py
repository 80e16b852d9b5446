"""Drives a ``@task.asking`` function through answers and retries, without a database."""

from __future__ import annotations

from datetime import timedelta
from types import SimpleNamespace

from airflow.sdk import DAG, task
from dev.harness import ADA, SUSPENDED, WHEN, build_event

from airflow_handoff._schema.keys import Call
from airflow_handoff.hitl.replay import hash_name, parse_progress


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
    drop_passed_digests(kwargs)
    for record in (kwargs["asked"], *kwargs["answered"]):
        del record["subject"], record["digest"]
    for answer in kwargs["known"]:
        del answer["digest"]
    return kwargs


def drop_passed_digests(kwargs):
    """Remove from resume kwargs what 0.13 has added to a question."""
    for record in (kwargs["asked"], *kwargs["answered"]):
        for key in ("passed_digest", "form_digest", "assignees"):
            record.pop(key, None)


class AskingRun:
    """A started task, and the answers that the plugin would recover for a retry."""

    def __init__(self, driver, function, **arguments):
        with DAG("invoices"):
            self.task = task.asking(task_id="settle", retries=9, **arguments)(function)().operator
        self.driver = driver
        self.supervisor = driver.supervisor
        self.saved_answers = []
        self.saved_calls = []
        self.outcome = driver.start(self.task)

    @property
    def is_waiting(self):
        return self.outcome.state == SUSPENDED

    @property
    def result(self):
        assert self.outcome.state == "success", self.outcome.error
        return self.supervisor.xcom("settle")

    def answer(self, option="OK", **values):
        assert self.is_waiting, self.outcome.error
        asked = self.outcome.kwargs["asked"]
        self.saved_calls.append(
            {
                "try_number": self.driver.try_number,
                "question_number": len(parse_progress(self.outcome.kwargs)["answered"]) + 1,
                "call_name": hash_name(asked["name"]),
                "once_names": asked.get("once_names"),
                "is_repeated": asked.get("is_repeated", False),
            }
        )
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

    def change_stored_kwargs(self, change):
        """Let a function modify the resume kwargs, to imitate an earlier release."""
        kwargs = self.outcome.kwargs
        change(kwargs)
        self.outcome = SimpleNamespace(state=SUSPENDED, error=None, kwargs=kwargs, handoff=kwargs["handoff"])

    def resume(self, kwargs):
        self.outcome = self.driver.resume_with(self.task, reorder_keys(kwargs))

    def retry(self, records_calls=True):
        """Start the next try, by default with answers whose entries say which call each was for."""
        self.driver.try_number += 1
        events = list(self.saved_answers)
        if records_calls:
            events = [answer | call for answer, call in zip(events, self.saved_calls, strict=True)]
        self.supervisor.xcoms["settle", -1, f"{Call.PAST_EVENTS}0"] = {"events": events}
        self.outcome = self.driver.start(self.task)
