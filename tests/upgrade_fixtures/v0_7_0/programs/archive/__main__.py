"""The program of the Dag ``retries``, for a ``.pyz``."""

from airflow_handoff_sdk import ask_human, task


@task("retries", "program")
def choose_color():
    """Ask one question."""
    return ask_human("Which color?", ["red", "blue"]).choice
