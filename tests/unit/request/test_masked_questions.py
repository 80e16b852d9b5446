"""The subject and body are shown without known secrets. Digests and ``revise`` get the real text."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG, task
from airflow.sdk._shared.secrets_masker import SecretsMasker
from dev.harness import build_event
from tests.unit.operators.callbacks import posted, waits
from tests.unit.operators.conversations import AskingRun

from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import Masker
from airflow_handoff.decorators import Question, ask
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.operators.hitl import ApprovalOperator


@pytest.fixture
def know(monkeypatch):
    """Return a function that replaces the secrets which the task's process knows."""

    def replace_secrets(*texts):
        masker = SecretsMasker()
        for text in texts:
            masker.add_mask(text)
        monkeypatch.setattr(secrets, "build_task_masker", lambda names=(): Masker(masker.redact, names))

    replace_secrets("p@ss word")
    return replace_secrets


@pytest.mark.parametrize("password", ["p@ss word", "p%40ss%20word", "p%40ss+word"])
def test_only_the_characters_of_a_secret_are_masked(driver, know, password):
    """A connection's URI encodes its password."""
    AskingRun(driver, lambda: ask(f"Use {password}?", body=f"pg://me:{password}@db/a%20b").choice)
    assert (driver.supervisor.row.subject, driver.supervisor.row.body) == ("Use ***?", "pg://me:***@db/a%20b")


def test_the_digest_has_the_real_text(driver, know):
    """It does not depend on which secrets a process knows."""
    with DAG("d"):
        operator = task.hitl(task_id="ask", options=["OK"])(lambda: "It is p@ss word")().operator
    masked = RequestState.from_kwargs(driver.start(operator).kwargs)
    know()
    plain = RequestState.from_kwargs(driver.start(operator).kwargs)
    assert (masked.question.body, plain.question.body) == ("It is ***", "It is p@ss word")
    assert masked.digest == plain.digest
    assert masked.has_digest(plain.digest)


def test_an_operator_with_standard_arguments_masks_nothing(driver, know):
    """Neither does the standard provider."""
    with DAG("d"):
        operator = ApprovalOperator(task_id="ask", subject="Go?", body="p@ss word")
    driver.start(operator)
    assert driver.supervisor.row.body == "p@ss word"


def test_a_later_process_masks_the_next_draft(driver, know):
    """It has not read the secret itself."""
    bodies = []

    def revise(context, comment):
        bodies.append(context["task"].body)
        return Question(body=f"{bodies[-1]}, again")

    with DAG("d"):
        operator = ApprovalOperator(task_id="ask", subject="Go?", body="It is p@ss word", revise=revise)
    outcome = driver.start(operator)
    know()
    driver.resume(operator, outcome, build_event("Reject", comment="Again"))
    assert (bodies, driver.supervisor.row.body) == (["It is p@ss word"], "It is ***, again")


def test_a_fatal_payload_is_masked_but_identified(driver):
    """A vote on one token must not count for another."""
    digests = set()
    for token in ("first-value", "second-value"):
        operator = waits(on_fatal="hitl_escalate", escalate_to=["ada"])
        asked = driver.resume(operator, driver.start(operator), posted("fatal", {"token": token}))
        assert token not in driver.supervisor.row.body
        digests.add(asked.handoff["digest"])
        driver.supervisor.variables.clear()  # It keeps the callback for a restart.
    assert len(digests) == 2
