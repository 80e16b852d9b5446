"""Random outages and bounces, compared with the documented retries of each single message."""

from __future__ import annotations

import random
from itertools import accumulate

import pytest

pytest.importorskip("airflow.sdk", reason="needs Airflow")

from tests.tiers import mark_full
from tests.unit.notifications.outages import MINUTE, USERS, Courier, Message, Service, simulate_request

from airflow_handoff.hitl.policy import EscalationStep

#: The minutes from an event to each attempt.
ATTEMPTS = list(accumulate((0, 1, 5, 30, 120, 480)))
END = 900


def create_service(rng, event_minutes):
    outages = [(start, start + rng.choice((0, 0, 1, 4, 20, 100))) for start in event_minutes]
    bounces_until = {
        address: rng.choice((3, 50, END)) for address in rng.sample((*USERS, "list"), rng.randrange(3))
    }

    def is_down(minute, address):
        return minute < bounces_until.get(address, 0) or any(start <= minute < end for start, end in outages)

    return Service(is_down)


def predict_messages(service, address, events, needed_until):
    """Yield the first attempt of each message at which the service is up, unless it is outdated by then."""
    for sent, event in events:
        replaced = min((minute for minute, other in events if other == event and minute > sent), default=END)
        attempts = [sent + delay for delay in ATTEMPTS if sent + delay < min(replaced, needed_until)]
        if successes := [minute for minute in attempts if not service.is_down(minute, address)]:
            yield Message(successes[0], address, event)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(8), *mark_full(*range(8, 80))])
def test_each_current_message_arrives_once_per_notifier(seed):
    rng = random.Random(seed)
    first_reminder = rng.choice((6, 20, 70))
    reminder_interval = rng.choice((156, 400))
    escalation = rng.choice((3, 36, 90))
    vote = rng.choice((2, 30, 200)) + 0.5
    reminders = [(minute, "reminded") for minute in range(first_reminder, END, reminder_interval)]
    all_events = [(0, "asked"), (escalation, "escalated"), *reminders]
    services = [create_service(rng, [minute for minute, _ in all_events]) for _ in range(rng.choice((2, 3)))]
    custom = rng.choice([None, *services])

    with simulate_request() as request:
        request.start(
            assigned_users=["ada", "bob", "cleo"],
            required_approvals=2,
            notifiers=[
                service.post if service is custom else Courier(service, shared="list") for service in services
            ],
            remind_after=first_reminder * MINUTE,
            remind_every=reminder_interval * MINUTE,
            escalation=[EscalationStep(after=escalation * MINUTE, users=["dan"])],
        )
        request.wait_until(vote)
        request.approve("ada")
        request.wait_until(END - 0.5)

    events_by_address = dict.fromkeys(("ada", "bob", "cleo"), ((0, "asked"), *reminders))
    events_by_address["dan"] = [(minute, event) for minute, event in all_events if minute >= escalation]
    events_by_address["list"] = all_events
    for service in services:
        expected = []
        for address, events in ({"hook": all_events} if service is custom else events_by_address).items():
            expected += predict_messages(service, address, events, vote if address == "ada" else END)
        assert sorted(service.messages) == sorted(expected)
