"""The programs of the Dag ``lenient``, for ``handoff bundle build``. Their questions have no ``strict``."""

import os

from airflow_handoff_sdk import ask_human, task


def ask_to_pay(amount):
    """Return the choice with the amount that it would pay."""
    return [ask_human("Pay?", ["Approve", "Reject"], body=f"{amount} EUR").choice, amount]


@task("lenient", "unchanged_program")
def ask_the_same():
    """Ask the same question after the upgrade."""
    return ask_to_pay(42)


@task("lenient", "changed_program")
def ask_about_more():
    """Ask about another amount after the upgrade."""
    return ask_to_pay(42 if os.environ.get("RECORDING") else 4200)
