"""The commands and the client against a real Airflow, as their users run them."""

from __future__ import annotations

import csv
import io
import json
from typing import Any

import pytest
from tests.system.commands import environment, handoff

from airflow_handoff.client import HandoffClient, RunInterrupted
from airflow_handoff.client.errors import RunFailed


@pytest.mark.run("client_form")
def test_a_form_is_answered_from_the_terminal(run: Any) -> None:
    """List, show, then submit an invalid, a valid and a duplicate answer."""
    name = f"client_form/{run.run_id}/fill"
    listed = json.loads(handoff(run.stack, "pending", "--dag-id", "client_form", "--json").stdout)
    assert [entry["request"] for entry in listed] == [name]
    assert "--set amount=<integer>" in handoff(run.stack, "show", name).stdout
    refused = handoff(run.stack, "answer", name, "north", "--set", "amount=1")
    assert (refused.returncode, "amount" in refused.stderr) == (1, True), refused.stderr
    not_offered = handoff(run.stack, "answer", name, "east")
    assert (not_offered.returncode, "north" in not_offered.stderr) == (1, True), not_offered.stderr
    taken = handoff(
        run.stack, "answer", name, "north", "west", "--set", "amount=7", "--comment", "by hand", "--json"
    )
    assert taken.returncode == 0, taken.stderr
    assert json.loads(taken.stdout)["chosen_options"] == ["north", "west"]
    again = handoff(run.stack, "answer", name, "south")
    assert again.returncode == 5, again.stderr
    assert run.wait_run() == "success"
    result = run.xcom("fill")
    assert (result["chosen_options"], result["params_input"]) == (["north", "west"], {"amount": 7})
    assert result["comment"] == "by hand"


@pytest.mark.run("client_gate")
@pytest.mark.journey
def test_approval_is_rejected_by_key_and_audited(run: Any) -> None:
    """The audit log has the user, option, comment and channel."""
    done = handoff(run.stack, "reject", run.run_id, "gate", "--comment", "no receipt")
    assert done.returncode == 0, done.stderr
    assert run.wait_run() == "failed"
    text = handoff(run.stack, "audit", "--run-id", run.run_id, "--format", "csv").stdout
    (line,) = csv.DictReader(io.StringIO(text))
    assert (line["who"], line["chosen_options"], line["comment"]) == ("admin", "Reject", "no receipt")
    assert (line["channel"], line["approval_key"], line["try_number"]) == ("approve", "gate", "1")
    assert line["digest"]


@pytest.mark.run("client_gate", until={})
def test_python_client_follows_a_run_through_its_approval(run: Any) -> None:
    """Trigger, wait, RunInterrupted, approve, wait: the result arrives; a rejected run raises RunFailed."""
    env = environment(run.stack)
    with HandoffClient(env["HANDOFF_URL"], env["HANDOFF_TOKEN"]) as client:
        other = client.trigger("client_gate")
        for run_id in (run.run_id, other):
            with pytest.raises(RunInterrupted) as caught:
                client.wait(run_id, "client_gate", timeout=120)
            assert (caught.value.run_id, caught.value.approval_key) == (run_id, "gate")
        client.approve(run.run_id, "gate", dag_id="client_gate")
        client.reject(other, "gate", dag_id="client_gate")
        status = client.wait(run.run_id, "client_gate", timeout=120)
        assert (status["outcome"], status["result"]) == ("approved", {"post": "posted"})
        with pytest.raises(RunFailed) as failed:
            client.wait(other, "client_gate", timeout=120)
        assert failed.value.code == "HumanRejected"
