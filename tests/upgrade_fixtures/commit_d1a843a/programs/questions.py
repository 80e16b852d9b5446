"""The Python SDK tasks of the Dag ``upgrade``."""

from airflow_handoff_sdk import ask_human, task


def interview():
    """Ask two questions, so that the first answer is stored while the second is pending."""
    color = ask_human("Which color?", ["red", "blue"]).choice
    return [color, ask_human(f"Confirm {color}?", ["yes", "no"]).choice]


for task_id in ("hosted", "stub"):
    task("upgrade", task_id)(interview)
