"""The program of ``dags/continued.py``, for ``handoff bundle build``."""

from airflow_handoff_sdk import ask_human, task
from rates import read_rates


def choose_rate():
    """Ask for a currency of the data file, and return its rate."""
    rates = read_rates()
    return rates[ask_human("Which currency?", list(rates)).choice]


for dag_id in ("resumed", "retried", "cleared"):
    task(dag_id, "program")(choose_rate)
