"""A request in Airflow's task runner, with notifiers whose services can be down."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import time_machine
from airflow.sdk import DAG
from dev.harness import SUSPENDED, TIMEOUT, WHEN, Driver, build_event, mock_supervisor
from tests.rules.play import suspended_with

from airflow_handoff.hitl.state import RequestState
from airflow_handoff.notifications.base import RequestNotifier
from airflow_handoff.operators.hitl import ApprovalOperator

MINUTE = timedelta(minutes=1)
USERS = ("ada", "bob", "cleo", "dan")
MAX_WAKES = 200


class Message(NamedTuple):
    """A message that has arrived."""

    minute: float
    address: str
    event: str


class Service:
    """Accepts a message unless ``is_down(minute, address)``."""

    def __init__(self, is_down: Callable[[float, str], bool] = lambda minute, address: False) -> None:
        self.is_down = is_down
        self.messages: list[Message] = []
        self.letters: list[Any] = []

    def deliver(self, address: str, event: str) -> None:
        """Accept a message, or raise."""
        minute = (datetime.now(UTC) - WHEN) / MINUTE
        if self.is_down(minute, address):
            raise ConnectionError
        self.messages.append(Message(minute, address, event))

    def post(self, context: Any) -> None:
        """Act as a custom notifier."""
        self.deliver("hook", context.get("handoff", {"event": "asked"})["event"])


class Courier(RequestNotifier):
    """Sends each user's message to a service."""

    def __init__(self, service: Service, **arguments: Any) -> None:
        super().__init__(base_url="https://airflow.example", **arguments)
        self.service = service

    def address_of(self, person: Any) -> str:
        """Return the user's name."""
        return str(person.name)

    def send(self, letter: Any, subject: str, context: Any) -> None:
        """Send one message."""
        self.service.deliver(letter.address, letter.event)
        self.service.letters.append(letter)


class Request:
    """One request, on a clock that only moves to its timers."""

    def __init__(self, driver: Driver, clock: Any) -> None:
        self.driver = driver
        self.clock = clock

    def deploy(self, **arguments: Any) -> None:
        """Replace the task."""
        with DAG("d"):
            self.task = ApprovalOperator(
                task_id="pay", subject="Pay?", **{"assigned_users": ["ada"], **arguments}
            )

    def start(self, **arguments: Any) -> None:
        """Open the request."""
        self.deploy(**arguments)
        self.outcome = self.driver.start(self.task)

    @property
    def state(self) -> RequestState:
        """The stored state."""
        return suspended_with(self.outcome)

    def resume(self, event: dict[str, Any], **stored: Any) -> None:
        """Resume the task, optionally with other fields in its stored state."""
        kwargs = {"handoff": self.outcome.handoff | stored, "event": event}
        self.outcome = self.driver.resume_with(self.task, kwargs)

    def wait_until(self, minute: float) -> None:
        """Run each timer that is due by then."""
        until = WHEN + minute * MINUTE
        for _ in range(MAX_WAKES):
            wakes_at = self.state.wakes_at if self.outcome.state == SUSPENDED else None
            if wakes_at is None or wakes_at > until:
                self.clock.move_to(until)
                return
            self.clock.move_to(wakes_at.timestamp())
            self.resume(TIMEOUT)
        raise AssertionError("The task is woken endlessly.")

    def approve(self, name: str, **values: Any) -> None:
        """Approve as a user."""
        event = build_event("Approve", user={"id": name, "name": name}, **values)
        self.resume(event | {"responded_at": datetime.now(UTC)})


@contextmanager
def simulate_request() -> Iterator[Request]:
    """Stop the clock, and yield a request that has yet to start."""
    with time_machine.travel(WHEN, tick=False) as clock, mock_supervisor() as driver:
        yield Request(driver, clock)
