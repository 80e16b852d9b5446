"""Tasks for the bundled Python SDK."""

import logging

from airflow_handoff_sdk import current_context, task

log = logging.getLogger(__name__)


def double():
    """Double the numbers of a Python task."""
    log.info("doubling in python")
    return [2 * n for n in current_context().xcom.pull("numbers")]


def flaky():
    """Fail once."""
    if current_context().try_number == 1:
        raise RuntimeError("the first try never works")
    return current_context().try_number


for dag_id in ("language_python", "language_python_hosted"):
    for function in (double, flaky):
        task(dag_id=dag_id, task_id=function.__name__)(function)


@task("runtime_values", "pair")
def pair():
    """Return a dict."""
    log.info("pairing in python")
    return {"first": 1, "second": "two"}


@task("runtime_values", "listed")
def listed():
    """Return what a mapped task expands over."""
    return [5, 6]


@task("runtime_values", "scale")
def scale(number, by):
    """Multiply one item of a mapped task."""
    log.info("scaling %d by %d", number, by)
    return number * by


@task("runtime_values", "emit")
def emit(ctx):
    """Emit an asset event and log a secret."""
    ctx.assets.emit(name="runtime_values_report", extra={"rows": 3})
    log.info("the password is %s", ctx.connection("runtime_values_db").password)
    log.info("the key is %s", ctx.variables.get("runtime_values_api_key"))
