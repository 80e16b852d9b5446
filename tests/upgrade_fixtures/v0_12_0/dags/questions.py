"""Questions that release 0.12.0 opened with its default settings."""

from __future__ import annotations

import os
from decimal import Decimal

from airflow.sdk import DAG
from pydantic import BaseModel, SecretStr

from airflow_handoff.decorators import ask, once, task

IS_RECORDING = bool(os.environ.get("RECORDING"))
ORIGIN = "Recorded" if IS_RECORDING else "New"


def ask_to_pay(amount):
    """Return the reservation, the choice and the amount that it would pay."""
    reservation = once("reserve", lambda: ORIGIN)
    answer = ask("Pay?", body=f"{amount} EUR", options=["Approve", "Reject"])
    return [reservation, answer.choice, amount]


@task.asking
def unchanged():
    """Ask the same question after the upgrade."""
    return ask_to_pay(42)


@task.asking
def changed():
    """Ask about another amount after the upgrade."""
    return ask_to_pay(42 if IS_RECORDING else 4200)


@task.asking
def decimal():
    """Describe a decimal that was stored before the upgrade."""
    total = once("total", lambda: Decimal("42.50") if IS_RECORDING else None)
    ask("Pay?", body=f"{total} EUR")
    return repr(total)


@task.runtime("python")
def unchanged_program():
    """Ask the same question after the upgrade."""


@task.stub(queue="python")
def changed_program(): ...  # noqa: D103


with DAG("lenient", schedule=None):
    unchanged()
    changed()
    decimal()
    unchanged_program()
    changed_program()


class Login(BaseModel):
    """A form with a secret."""

    user: str
    password: SecretStr


with DAG("secret", schedule=None):

    @task.hitl_entry(form=Login)
    def entered() -> Login:
        """Which login?"""

    @task.asking
    def asked():
        """Return the length of the password."""
        return len(ask("Which login?", form=Login).form.password.get_secret_value())

    @task
    def measure(login):
        """Return the length of the password."""
        return len(login.password.get_secret_value())

    measure(entered())
    asked()
