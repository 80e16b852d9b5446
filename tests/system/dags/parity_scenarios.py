"""One table of scenarios as Python tasks, as stubs and with ``@task.runtime``.

The task IDs are ``<form>_<scenario>``. The programs are in ``tests/languages/differential``.
"""

from __future__ import annotations

import time
from datetime import date, timedelta
from decimal import Decimal

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, Connection, Param, Variable, get_current_context, task, task_group

from airflow_handoff.compat.versions import get_airflow_version


def pull(task_id, key="return_value"):
    return get_current_context()["ti"].xcom_pull(task_ids=task_id, key=key)


def secrets(name):
    found = Connection.get(name)
    return [Variable.get(name), [found.host, found.port, found.schema, found.extra]]


def backend():
    rows = pull("rows")
    return [len(rows), str(rows[0]["amount"]), str(rows[0]["due"]), rows[0]["note"]]


def timeout(ti):
    try:
        time.sleep(600)
    finally:
        ti.xcom_push("first", True)
        ti.xcom_push("second", True)


def retry(ti):
    if ti.try_number == 1:
        ti.xcom_push("stale", True)
        raise RuntimeError("the first try fails")
    return [ti.try_number, pull(ti.task_id, "stale")]


def not_deployed():
    raise ImportError("the code of this task is not deployed")


def record_callback(context):
    context["ti"].xcom_push("callback", True)


#: The Python task of each scenario, and the options of the task in every form.
SCENARIOS = {
    "worker_secrets": (lambda: secrets("differential_worker"), {}),
    "environment": (lambda: secrets("differential_environment"), {}),
    "database": (lambda: secrets("differential_database"), {}),
    "mapped": (lambda: [pull("square")], {}),
    "sibling": (lambda: [pull("member")], {}),
    "absent": (lambda: [pull("nothing")], {}),
    "params": (lambda params: [params["limit"], params["region"], params["note"]], {}),
    "run": (lambda dag_run: [dag_run.conf, dag_run.logical_date, dag_run.run_after.year > 2000], {}),
    "backend": (backend, {}),
    "backend_argument": (lambda value: [value], {}),
    "backend_mapped": (lambda: [pull("repeat")], {}),
    "timeout": (timeout, {"execution_timeout": timedelta(seconds=8)}),
    "retry": (retry, {"retries": 1, "retry_delay": timedelta(seconds=1)}),
    "callback": (lambda: [None], {"on_success_callback": record_callback}),
    "template": (lambda value: [value], {}),
    "group_argument": (lambda value: [value if isinstance(value, int) else list(value)], {}),
    "outputs": (lambda: {"total": Decimal("19.99"), "count": 2}, {"multiple_outputs": True}),
    "check_limit": (not_deployed, {}),
    "no_program": (not_deployed, {}),
}


@task
def square(x):
    return x * x


@task
def rows():
    return [{"amount": Decimal("19.99"), "due": date(2027, 1, 15), "note": None}] * 20


@task
def letters():
    return ["a" * 60, "b" * 60]


@task
def repeat(text):
    return text * 2


@task
def member(x):
    return x + 1


@task
def read_output(count):
    return count


def without_argument(): ...


def with_argument(value): ...


def add(form, name, *arguments):
    reference, options = SCENARIOS[name]
    options = {"task_id": f"{form}_{name}", **options}
    runtime = "differential-" + ("none" if name == "no_program" else form.removeprefix("runtime_"))
    declaration = with_argument if arguments else without_argument
    if form == "python":
        return task(**options)(reference)(*arguments)
    if form.startswith("runtime_"):
        return task.runtime(runtime, **options)(declaration)(*arguments)
    return task.stub(queue=runtime, **options)(declaration)(*arguments)


def build(dag_id, forms):
    params = {"limit": 3, "region": "eu", "note": Param(None, type=["null", "string"])}
    with DAG(dag_id, schedule=None, params=params) as dag:

        @task_group(prefix_group_id=False)
        def group(x):
            result = member(x)
            result >> [add(form, "sibling") for form in forms]

        group.expand(x=[4])
        upstream = {"mapped": square.expand(x=[2, 3]), "backend": rows()}
        texts = letters()
        upstream["backend_mapped"] = repeat.expand(text=texts)
        arguments = {"template": ["{{ params.region }}"], "group_argument": [dag.get_task("member").output]}
        arguments["backend_argument"] = [texts]
        outputs = []
        for form in forms:
            for name in [name for name in SCENARIOS if name != "sibling"]:
                added = add(form, name, *arguments.get(name, ()))
                if name in upstream:
                    upstream[name] >> added
                if name in ("check_limit", "no_program"):
                    added >> EmptyOperator(task_id=f"{form}_{name}_downstream")
                if name == "outputs":
                    outputs.append(added["count"])
        read_output(outputs)
    return dag


STUBS = ["go", "rust", "sdk"] if get_airflow_version() >= (3, 3) else []
differential = build("differential", ["python", *STUBS, "runtime_go"])
differential_runtimes = build("differential_runtimes", ["python", "runtime_rust", "runtime_sdk"])
