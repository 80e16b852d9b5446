"""After each step of a history, every channel states the facts that follow from that history."""

from __future__ import annotations

from random import Random

import pytest
from tests.model.channels.history import History, play_history
from tests.model.channels.story import DELEGATE, Plan
from tests.tiers import list_seeds


def test_every_channel_follows_a_corrected_payment(airflow, cli):
    history = History(airflow, cli, Plan("groups", has_table=True))
    history.take_step("pause", "bob", "cleo")
    history.take_step("delegate")
    history.take_step("correct", DELEGATE)
    history.take_step("approve", "dan")
    history.take_step("kill_worker", "approve", "cleo")
    assert history.story.outcome == "approved"
    history.take_step("clear")
    history.take_step("change_question", "approve", "bob")
    assert not history.disagreements, "\n".join(history.disagreements)


@pytest.mark.parametrize("seed", list_seeds(ci=[], full=12, matrix=60))
def test_every_channel_follows_a_generated_history(airflow, cli, seed):
    random = Random(seed)
    history = play_history(airflow, cli, Plan.choose(random), random, step_count=6)
    assert not history.disagreements, history.describe_failure()


@pytest.mark.full
@pytest.mark.parametrize("action", ["correct", "reject"])
def test_every_channel_follows_silence_after_a_clear(airflow, cli, action):
    history = History(airflow, cli, Plan("anyone", has_table=True, on_timeout="auto_approve"))
    history.take_step(action, "ada")
    history.take_step("clear")
    history.take_step("time_out")
    assert history.story.outcome == "timed out"
    assert not history.disagreements, history.describe_failure()
