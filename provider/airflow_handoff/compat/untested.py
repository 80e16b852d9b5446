"""Keep non-Python tasks from starting on an untested Airflow, whose replies could mean something else."""

from __future__ import annotations

from airflow_handoff._schema.envelopes import find_answer_event
from airflow_handoff.compat import settings, versions


def describe_untested_version(next_kwargs: object = None) -> str | None:
    """Return why a program must not start, if so.

    :param next_kwargs: The kwargs with which the task resumes. An answer in them must not be lost.
    """
    if not versions.IS_UNTESTED or find_answer_event(next_kwargs):
        return None
    version = ".".join(map(str, versions.get_airflow_version() or ()))
    if settings.get_text("untested_airflow") == version:
        return None
    return (
        f"Non-Python tasks do not start, because Handoff was not tested with Airflow {version}. "
        f"Upgrade Handoff. To run them anyway, set [handoff] untested_airflow = {version} on the workers."
    )
